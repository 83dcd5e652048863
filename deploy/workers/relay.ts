/**
 * Shows a topic to browsers as it grows. The broker's token stays here, and a page sees this topic only. EventSource
 * reconnects by itself and names the last event that it saw, so that no record is missed.
 */
import { env } from "node:process";

const PAGE = `<!doctype html><meta charset="utf-8"><title>Prices</title><ul id="prices"></ul><script type="module">
new EventSource("/").addEventListener("records", (event) => {
  for (const { value } of JSON.parse(event.data).records) prices.append(value, document.createElement("br"));
});</script>`;
const accept = "text/event-stream";
const STREAM = { "content-type": accept, "cache-control": "no-store" };

export default {
  async fetch({ headers: asked }: Request): Promise<Response> {
    if (asked.get("accept") !== accept) return new Response(PAGE, { headers: { "content-type": "text/html" } });
    const headers = new Headers([...asked].filter(([name]) => name === "accept" || name === "last-event-id"));
    if (env["SENTINEL_TOKEN"] !== undefined) headers.set("authorization", `Bearer ${env["SENTINEL_TOKEN"]}`);
    for (const node of env["SENTINEL_URL"]!.split(",")) {
      const answer = await fetch(`${node}/v1/topics/prices/records?from=latest`, { headers }).catch(() => null);
      if (answer === null || answer.status >= 429) await answer?.body?.cancel();
      else return new Response(answer.body, { status: answer.status, headers: STREAM });
    }
    // After an error EventSource gives up for good. After an empty stream it asks again.
    return new Response("retry: 1000\n\n", { headers: STREAM });
  },
};
