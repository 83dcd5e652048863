/** A live reader of a durable JSON stream. It uses `node:http`, because Bun's `fetch` queues all but 256 requests. */
import { get, type IncomingMessage } from "node:http";

/**
 * Reads one SSE response from `position.offset`, which it advances. Resolves to whether the stream is closed, and rejects
 * if the request fails.
 */
export async function followStream(
  url: string,
  position: { offset: string },
  onMessage: (message: unknown) => void,
): Promise<boolean> {
  const response = await new Promise<IncomingMessage>((resolve, reject) => {
    get(`${url}?live=sse&offset=${position.offset}`, { agent: false }, resolve).on("error", reject);
  });
  if (response.statusCode !== 200) throw new Error(`${url} returned ${response.resume().statusCode}`);
  let [rest, pending] = ["", [] as unknown[]];
  for await (const chunk of response.setEncoding("utf8")) {
    const events = (rest + chunk).split("\n\n");
    rest = events.pop()!;
    for (const event of events.filter((each) => each.startsWith("event:"))) {
      const payload = JSON.parse(event.slice(event.indexOf("\ndata:")).replaceAll("\ndata:", ""));
      if (Array.isArray(payload)) {
        pending = payload;
        continue;
      }
      for (const message of pending.splice(0)) onMessage(message);
      position.offset = payload.streamNextOffset;
      if (payload.streamClosed === true) return true;
    }
  }
  return false;
}
