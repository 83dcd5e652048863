/** Answers that are handed over piece by piece, as their callers take them; until then they count as held. */
import { encodeUtf8 } from "../bytes/utf8.ts";
import type { ResponseMemory } from "./response_memory.ts";
import { SentinelError } from "../base/errors.ts";
import type { Exchange } from "./exchange.ts";

export interface BodySource {
  /** The next part, or null behind the last one. */
  next(): Promise<Uint8Array | null>;
  /** All was taken, or the caller has left. Called once. */
  end(): void;
}

/** The buffers of a socket hold as much, whether its caller reads or not. */
const SENT_AT_ONCE_BYTES_MAX = 64 * 1024;
const PIECE_BYTES_MAX = 128 * 1024;
const NOTHING = new Uint8Array(0);

/** The answer itself, or the same with a paced body when it is whole and large. */
export function withBackpressure(exchange: Exchange, response: Response, memory: ResponseMemory): Response {
  const { body } = exchange;
  // Not by `response.body`: to ask for it makes a copy.
  if (body === null || body.length <= SENT_AT_ONCE_BYTES_MAX || exchange.isHead || response.status === 304) {
    return response;
  }
  let unsent = typeof body === "string" ? encodeUtf8(body) : body;
  exchange.body = null;
  exchange.context.keepOpen();
  const { status, headers } = response;
  headers.set("content-length", String(unsent!.length));
  const next = async (): Promise<Uint8Array | null> => {
    const whole = unsent;
    unsent = null;
    return whole;
  };
  return new Response(streamingBody(memory, { next, end: () => {} }), { status, headers });
}

export function streamingBody(memory: ResponseMemory, source: BodySource): ReadableStream<Uint8Array<ArrayBuffer>> {
  let part: Uint8Array = NOTHING;
  let at = 0;
  let isEnded = false;
  let isCut = false;
  const unsent = {
    cut(): void {
      isCut = true;
      end();
    },
  };
  /** The server asks for more when it has sent what it got: then the last part is gone. */
  const replace = (next: Uint8Array): void => {
    memory.hold(next.length - part.length);
    if (next.length === 0) memory.noteSent(unsent);
    part = next;
    at = 0;
  };
  const end = (): void => {
    if (isEnded) return;
    isEnded = true;
    replace(NOTHING);
    source.end();
  };
  return new ReadableStream({
    async pull(controller) {
      if (isCut) throw new SentinelError("overloaded", "The answer was not taken, and others needed its memory");
      if (at === part.length) {
        replace(NOTHING);
        const next = await source.next();
        if (isEnded) return;
        if (next === null) {
          end();
          return controller.close();
        }
        replace(next);
      }
      const piece = part.subarray(at, at + PIECE_BYTES_MAX);
      at += piece.length;
      memory.noteTaken(unsent);
      controller.enqueue(piece as Uint8Array<ArrayBuffer>);
    },
    cancel: end,
  }, { highWaterMark: 0 });
}
