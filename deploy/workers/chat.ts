/**
 * A chat page whose response survives a reload and a broker restart. The Worker writes each response to its own durable
 * stream, and the page follows that stream. The chat's id is in the page's URL, and is the only secret needed to read it.
 */
import { env } from "node:process";

const PAGE = `<!doctype html><meta charset="utf-8"><title>Chat</title>
<form id="form"><input id="question" aria-label="Question" required autofocus> <button>Ask</button></form>
<p id="reply"></p><script type="module">
let source;
function follow(id, offset) {
  let pending = [];
  source = new EventSource("/chats/" + id + "?live=sse&offset=" + offset);
  source.addEventListener("data", ({ data }) => pending = JSON.parse(data));
  // Show data only together with its offset, so that a reconnect neither repeats nor skips any.
  source.addEventListener("control", ({ data }) => {
    const { streamNextOffset, streamClosed } = JSON.parse(data);
    reply.append(...pending.splice(0));
    offset = streamNextOffset;
    reply.ariaBusy = !streamClosed;
    if (streamClosed) source.close();
  });
  // EventSource itself would reconnect with the old offset.
  source.onerror = ({ target }) => {
    target.close();
    setTimeout(() => source === target && follow(id, offset), 1000);
  };
}
onhashchange = () => {
  source?.close();
  reply.textContent = "";
  if (location.hash) follow(location.hash.slice(1), "-1");
};
onhashchange();
form.onsubmit = async (event) => {
  event.preventDefault();
  const id = crypto.randomUUID();
  if ((await fetch("/chats/" + id, { method: "POST", body: question.value })).ok) location.hash = id;
};</script>`;
const JSON_TYPE = { "content-type": "application/json" };
const ATTEMPTS = 100;

/** Stands in for a language model. */
async function* generate(question: string): AsyncGenerator<string> {
  for (const word of `You asked: ${question}`.split(/(?= )/)) {
    await new Promise((resolve) => setTimeout(resolve, 100));
    yield word;
  }
}

/** Repeats a request while the broker is unavailable. The producer headers make that safe for appends. */
async function send(path: string, init: { method?: string; body?: string; headers?: object }): Promise<Response> {
  const token = env["SENTINEL_TOKEN"];
  const headers = { ...init.headers, ...(token === undefined ? {} : { authorization: `Bearer ${token}` }) };
  for (let attempt = 0; attempt < ATTEMPTS; attempt++) {
    const response = await fetch(`${env["SENTINEL_URL"]}/v1/stream${path}`, { ...init, headers }).catch(() => null);
    if (response !== null && response.status < 429) return response;
    await response?.body?.cancel();
    await new Promise((resolve) => setTimeout(resolve, 250));
  }
  return new Response("The broker is unavailable", { status: 503 });
}

async function writeReply(path: string, question: string): Promise<void> {
  let seq = 0;
  const append = async (body: string, more = {}): Promise<void> => {
    const producer = { "producer-id": "model", "producer-epoch": "0", "producer-seq": `${seq++}` };
    const response = await send(path, { method: "POST", body, headers: { ...JSON_TYPE, ...producer, ...more } });
    if (!response.ok) throw new Error(`Cannot append to ${path}: ${await response.text()}`);
  };
  for await (const word of generate(question)) await append(JSON.stringify(word));
  await append("", { "stream-closed": "true" });
}

export default {
  async fetch(request: Request, _: unknown, context: { waitUntil(work: Promise<void>): void }): Promise<Response> {
    const { pathname, search } = new URL(request.url);
    if (!/^\/chats\/[\w-]+$/.test(pathname)) return new Response(PAGE, { headers: { "content-type": "text/html" } });
    if (request.method !== "POST") return await send(pathname + search, {});
    const created = await send(pathname, { method: "PUT", headers: { ...JSON_TYPE, "stream-ttl": "86400" } });
    if (!created.ok) return created;
    // The response is written even if the page is closed. Cloudflare allows 30 seconds for that.
    context.waitUntil(writeReply(pathname, await request.text()));
    return new Response(null, { status: 202 });
  },
};
