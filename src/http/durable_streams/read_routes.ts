/** `HEAD` and `GET` of a durable stream: catch-up reads, long polls and server-sent events. */
import { asSentinelError } from "../../base/errors.ts";
import { STREAM_LIMITS } from "../../base/stream_limits.ts";
import { encodeBase64 } from "../../bytes/base64.ts";
import { decodeUtf8Leniently, encodeUtf8 } from "../../bytes/utf8.ts";
import { isJson, mediaTypeOf } from "../../coordinator/streams/stream_rules.ts";
import type { StreamInfo, StreamPage } from "../../coordinator/streams/types.ts";
import { runWithinQuota } from "../../security/quotas.ts";
import { asBody, commonHeaders, type Exchange, streamHeaders } from "../exchange.ts";
import type { HttpAppContext, PathParameters } from "../http_app_context.ts";
import { type BodySource, streamingBody } from "../streaming_body.ts";
import { endHeaders, formatOffset, invalid, nextCursor, parseOffset } from "./stream_headers.ts";
import { respondEmpty } from "./write_routes.ts";

/** Writers choose the content type, so a browser must not run or embed a stream with the dashboard's origin. */
const ISOLATION = {
  "content-security-policy": "default-src 'none'; sandbox",
  "cross-origin-resource-policy": "same-origin",
};

export async function readStream(app: HttpAppContext, exchange: Exchange, path: PathParameters): Promise<Response> {
  const name = path["stream"]!;
  if (exchange.isHead) return respondEmpty(exchange, 200, describeHeaders(await app.broker.streams.describe(name)));
  const query = new URL(exchange.request.url).searchParams;
  const [offsets, live, cursor] = [query.getAll("offset"), query.get("live"), query.get("cursor")];
  if (live !== null && live !== "long-poll" && live !== "sse") throw invalid("live mode", live, "long-poll or sse");
  if (offsets.length > 1 || (live !== null && offsets.length === 0)) {
    throw invalid("offset", offsets.join(), "one offset parameter");
  }
  const from = parseOffset("offset", offsets[0] ?? "-1");
  const reader = new StreamReader(app, name, from);
  if (live === "sse") return await startEvents(app, exchange, reader, cursor);
  if (live === null) return respondPage(app, exchange, await reader.read(0), from === null, null);

  const { signal } = exchange.request;
  const cancel = (): void => reader.cancel();
  app.admission.beginWait(exchange.reservation, cancel);
  exchange.context.keepOpen();
  signal.addEventListener("abort", cancel);
  try {
    const waitMs = app.admission.isStopping || signal.aborted ? 0 : app.streamLongPollMs ?? STREAM_LIMITS.longPollMs;
    return respondPage(app, exchange, await reader.read(waitMs), from === null, nextCursor(app, cursor));
  } finally {
    signal.removeEventListener("abort", cancel);
  }
}

function describeHeaders(stream: StreamInfo): Record<string, string> {
  const { contentType, ttlSeconds, expiresAtMs } = stream;
  return {
    ...ISOLATION,
    "content-type": contentType,
    ...endHeaders(stream),
    ...(ttlSeconds === undefined ? {} : { "stream-ttl": `${ttlSeconds}` }),
    ...(expiresAtMs === undefined ? {} : { "stream-expires-at": new Date(expiresAtMs).toISOString() }),
  };
}

/** `cursor` is null unless the request is a long poll. */
function respondPage(
  app: HttpAppContext,
  exchange: Exchange,
  page: StreamPage,
  isFromNow: boolean,
  cursor: string | null,
): Response {
  const { id, from, next, end, body } = page;
  const isClosed = page.isClosed && next === end;
  const headers: Record<string, string> = { ...ISOLATION, ...endHeaders({ end: next, isClosed }) };
  if (next === end) headers["stream-up-to-date"] = "true";
  if (cursor !== null && !isClosed) headers["stream-cursor"] = cursor;
  if (cursor !== null && next === from) return respondEmpty(exchange, 204, headers);
  if (!isFromNow) {
    const tag = `${id}:${from}:${next}:${isClosed ? "closed" : next === end ? "end" : "more"}`;
    headers["etag"] = `"${tag}"`;
    // A catch-up read that reaches the end of an open stream is revalidated, so that it shows every acknowledged append.
    const isFinal = next > from && (cursor !== null || next < end || isClosed);
    const scope = app.brokerFor === undefined ? "public" : "private";
    headers["cache-control"] = `${scope}, ${isFinal ? "max-age=60, stale-while-revalidate=300" : "no-cache"}`;
    if (exchange.request.headers.get("if-none-match")?.includes(tag)) return respondEmpty(exchange, 304, headers);
  }
  exchange.body = body;
  const all = { ...commonHeaders(exchange), "content-type": page.contentType, ...headers };
  return new Response(asBody(body), { status: 200, headers: all });
}

/** Reads consecutive pages of one stream for one request. */
class StreamReader {
  readonly name: string;
  readonly #app: HttpAppContext;
  #from: number | null;
  #streamId: string | null = null;
  #cancel: (() => void) | null = null;

  constructor(app: HttpAppContext, name: string, from: number | null) {
    this.#app = app;
    this.name = name;
    this.#from = from;
  }

  /** Ends the current wait. */
  cancel(): void {
    this.#cancel?.();
  }

  /** A waiting reader holds no response memory. It reserves some only when it has found more than a small page. */
  async read(waitMs: number): Promise<StreamPage> {
    let page = await this.#request(STREAM_LIMITS.smallReadBytes, false, waitMs);
    if (page.next < page.end) {
      const { memory } = this.#app;
      const reservation = memory.waitForCapacity(STREAM_LIMITS.readBytesMax);
      const grantedBytes = reservation === null ? memory.reserve(STREAM_LIMITS.readBytesMax) : await reservation.result;
      try {
        page = await this.#request(grantedBytes, true, 0);
      } finally {
        memory.release(grantedBytes);
      }
      memory.ensureCapacityFor(page.body.length);
    }
    this.#from = page.next;
    return page;
  }

  async #request(bytesMax: number, mayExceed: boolean, waitMs: number): Promise<StreamPage> {
    const request = { from: this.#from, streamId: this.#streamId, bytesMax, mayExceed, waitMs };
    const pending = this.#app.broker.streams.read(this.name, request);
    this.#cancel = () => pending.cancel();
    const page = await pending.result;
    [this.#from, this.#streamId] = [page.from, page.id];
    return page;
  }
}

/** Reads the first page before responding, so that an initial error is reported with its HTTP status. */
async function startEvents(
  app: HttpAppContext,
  exchange: Exchange,
  reader: StreamReader,
  cursor: string | null,
): Promise<Response> {
  const first = await reader.read(0);
  const headers = {
    ...streamHeaders(exchange, "text/event-stream"),
    ...ISOLATION,
    "cache-control": "no-cache, no-store, no-transform",
    ...(isText(first) ? {} : { "stream-sse-data-encoding": "base64" }),
  };
  app.admission.beginWait(exchange.reservation, () => reader.cancel());
  exchange.context.keepOpen();
  exchange.isStreaming = true;
  const source = new EventBody(app, exchange, reader, first, nextCursor(app, cursor));
  return new Response(streamingBody(app.memory, source), { status: 200, headers });
}

/** The protocol has no error event. After an error the response ends, and the client's next request reports it. */
class EventBody implements BodySource {
  readonly #app: HttpAppContext;
  readonly #exchange: Exchange;
  readonly #reader: StreamReader;
  readonly #cursor: string;
  readonly #endMs: number;
  #first: StreamPage | null;
  #isEnded = false;

  constructor(app: HttpAppContext, exchange: Exchange, reader: StreamReader, first: StreamPage, cursor: string) {
    this.#app = app;
    this.#exchange = exchange;
    this.#reader = reader;
    this.#first = first;
    this.#cursor = cursor;
    this.#endMs = app.clock.monotonicMs() + STREAM_LIMITS.sseMsMax;
  }

  end(): void {
    this.#isEnded = true;
    this.#reader.cancel();
    this.#app.admission.leave(this.#exchange.reservation);
  }

  async next(): Promise<Uint8Array | null> {
    const { admission, broker, clock, limits, onInternalError } = this.#app;
    const first = this.#first;
    this.#first = null;
    try {
      if (first !== null) {
        // The first page has waited for the connection since it was read.
        broker.security.authorize("read", "stream", this.#reader.name);
        return this.#encode(first);
      }
      const waitMs = Math.ceil(Math.min(limits.httpStreamPingMs, this.#endMs - clock.monotonicMs()));
      if (this.#isEnded || admission.isStopping || waitMs <= 0) return null;
      const page = await runWithinQuota(broker.security.quota, () => this.#reader.read(waitMs));
      return page.next === page.from && !page.isClosed ? encodeUtf8(":\n\n") : this.#encode(page);
    } catch (thrown) {
      if (asSentinelError(thrown).code === "internal") onInternalError?.(this.#exchange.id, thrown);
      return null;
    }
  }

  #encode(page: StreamPage): Uint8Array {
    const { from, next, end, body } = page;
    const isClosed = page.isClosed && next === end;
    this.#isEnded ||= isClosed;
    const control = JSON.stringify({
      streamNextOffset: formatOffset(next),
      ...(isClosed ? { streamClosed: true } : { streamCursor: this.#cursor }),
      ...(next === end ? { upToDate: true } : {}),
    });
    const data = next === from ? "" : eventText("data", isText(page) ? decodeUtf8Leniently(body) : encodeBase64(body));
    return encodeUtf8(data + eventText("control", control))!;
  }
}

function isText({ contentType }: StreamInfo): boolean {
  return isJson(contentType) || mediaTypeOf(contentType).startsWith("text/");
}

/** Every line break starts a new `data:` line, so a payload cannot inject an event. Clients strip one leading space. */
function eventText(type: string, payload: string): string {
  const lines = payload.split(/\r\n|\r|\n/).map((line) => `data:${line.startsWith(" ") ? " " : ""}${line}\n`);
  return `event: ${type}\n${lines.join("")}\n`;
}
