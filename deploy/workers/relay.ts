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

export default {
  async fetch({ headers: incoming }: Request): Promise<Response> {
    if (incoming.get("accept") !== accept) return new Response(PAGE, { headers: { "content-type": "text/html" } });
    const headers = new Headers([...incoming].filter(([name]) => name === "accept" || name === "last-event-id"));
    if (env["SENTINEL_TOKEN"] !== undefined) headers.set("authorization", `Bearer ${env["SENTINEL_TOKEN"]}`);
    for (const node of env["SENTINEL_URL"]!.split(",")) {
      const response = await fetch(`${node}/v1/topics/prices/records?from=latest`, { headers }).catch(() => null);
      if (response === null || response.status >= 429) await response?.body?.cancel();
      else return new Response(response.body, { status: response.status, headers: STREAM });
    }
    // EventSource stops permanently after an error status, but reconnects after an empty stream.
    return new Response("retry: 1000\n\n", { headers: STREAM });
  },
};
