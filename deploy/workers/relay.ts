/**
 * Streams a topic to browsers as server-sent events. The broker token never reaches the browser, which can read only
 * this topic. EventSource reconnects automatically with `Last-Event-ID`, so no record is missed.
 */
import { env } from "node:process";

const PAGE = `<!doctype html><meta charset="utf-8"><title>Prices</title><ul id="prices"></ul><script type="module">
new EventSource("/").addEventListener("records", (event) => {
  for (const { value } of JSON.parse(event.data).records) prices.append(value, document.createElement("br"));
});</script>`;
const accept = "text/event-stream";
const STREAM = { "content-type": accept, "cache-control": "no-store" };
/** EventSource stops permanently after an error status, but reconnects after an empty stream. */
const RETRY = "retry: 1000\n\n";
/** The event id of a browser that connected before the topic existed. It must receive the topic's first record too. */
const NO_TOPIC_YET = "no-topic-yet";

export default {
  async fetch({ headers: incoming }: Request): Promise<Response> {
    if (incoming.get("accept") !== accept) return new Response(PAGE, { headers: { "content-type": "text/html" } });
    const lastId = incoming.get("last-event-id");
    const headers = new Headers({ accept });
    if (lastId !== null && lastId !== NO_TOPIC_YET) headers.set("last-event-id", lastId);
    if (env["SENTINEL_TOKEN"] !== undefined) headers.set("authorization", `Bearer ${env["SENTINEL_TOKEN"]}`);
    const from = lastId === NO_TOPIC_YET ? "earliest" : "latest";
    for (const node of env["SENTINEL_URL"]!.split(",")) {
      const response = await fetch(`${node}/v1/topics/prices/records?from=${from}`, { headers }).catch(() => null);
      if (response === null) continue;
      const { status, body } = response;
      if (status !== 404 && status < 429) return new Response(body, { status, headers: STREAM });
      await body?.cancel();
      if (status === 404) return new Response(`id: ${NO_TOPIC_YET}\n${RETRY}`, { headers: STREAM });
    }
    return new Response(RETRY, { headers: STREAM });
  },
};
