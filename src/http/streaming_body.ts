/** Response bodies that are sent in chunks as the client reads them. Unsent bytes count against the response memory. */
import { encodeUtf8 } from "../bytes/utf8.ts";
import type { ResponseMemory } from "./response_memory.ts";
import { SentinelError } from "../base/errors.ts";
import type { Exchange } from "./exchange.ts";

export interface BodySource {
  /** Returns the next part, or null after the last one. */
  next(): Promise<Uint8Array | null>;
  /** Called once, when the body is complete or the client has disconnected. */
  end(): void;
}

/** A body of this size fits into socket buffers even if the client does not read. */
const UNCHUNKED_BYTES_MAX = 64 * 1024;
const CHUNK_BYTES_MAX = 128 * 1024;
const EMPTY = new Uint8Array(0);

/**
 * Converts a large buffered response into one that is streamed with backpressure. Returns other responses unchanged.
 * Releases the request's cost when the response has been sent. Throws `overloaded` if the cost cannot cover a response
 * that is safe to drop, which is one to a GET request or an error.
 */
export function withBackpressure(exchange: Exchange, response: Response, memory: ResponseMemory): Response {
  const { body } = exchange;
  // Avoid `response.body` here, because accessing it copies the body.
  if (body === null || body.length <= UNCHUNKED_BYTES_MAX || exchange.isHead || response.status === 304) {
    exchange.cost.release();
    return response;
  }
  const { cost, request } = exchange;
  if (request.method === "GET" || response.status >= 400) cost.respond(body.length);
  else cost.set(body.length);
  let unsent = typeof body === "string" ? encodeUtf8(body) : body;
  exchange.body = null;
  exchange.context.keepOpen();
  const { status, headers } = response;
  headers.set("content-length", String(unsent!.length));
  const next = async (): Promise<Uint8Array | null> => {
    const bytes = unsent;
    unsent = null;
    return bytes;
  };
  return new Response(streamingBody(memory, { next, end: () => cost.release() }), { status, headers });
}

export function streamingBody(memory: ResponseMemory, source: BodySource): ReadableStream<Uint8Array<ArrayBuffer>> {
  let part: Uint8Array = EMPTY;
  let at = 0;
  let isEnded = false;
  let isAborted = false;
  const unsent = {
    abort(): void {
      isAborted = true;
      end();
    },
  };
  /**
   * Replaces the current part. The server pulls only after it has sent the previous chunk, so the old part is released.
   */
  const replace = (next: Uint8Array): void => {
    memory.hold(next.length - part.length);
    if (next.length === 0) memory.onSent(unsent);
    part = next;
    at = 0;
  };
  const end = (): void => {
    if (isEnded) return;
    isEnded = true;
    replace(EMPTY);
    source.end();
  };
  return new ReadableStream({
    async pull(controller) {
      if (isAborted) {
        throw new SentinelError(
          "overloaded",
          "Response aborted: the client stopped reading and the response memory limit was reached",
        );
      }
      if (at === part.length) {
        replace(EMPTY);
        const next = await source.next();
        if (isEnded) return;
        if (next === null) {
          end();
          return controller.close();
        }
        replace(next);
      }
      const chunk = part.subarray(at, at + CHUNK_BYTES_MAX);
      at += chunk.length;
      memory.onProgress(unsent);
      controller.enqueue(chunk as Uint8Array<ArrayBuffer>);
    },
    cancel: end,
  }, { highWaterMark: 0 });
}
