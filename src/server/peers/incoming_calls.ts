import { LIMITS } from "../../base/limits.ts";
import type { PendingCall } from "../../cluster/peers.ts";
import { BODY_HEADER_BYTES, type Frame } from "../../protocols/native/wire/frame.ts";
import type { FrameStream } from "./frame_stream.ts";
import { PEER_FRAMES } from "./peer_frames.ts";

/**
 * Another node's questions over one connection, and their answers. A call waits while there is no handler, and while
 * many earlier answers are unread. How many there are is bounded where they come from.
 */
export class IncomingCalls {
  readonly #stream: FrameStream;
  readonly #waiting = new Map<number, Uint8Array>();
  readonly #inWork = new Map<number, PendingCall>();
  #answer: ((request: Uint8Array) => PendingCall) | null = null;

  constructor(stream: FrameStream) {
    this.#stream = stream;
    stream.onRoom = () => this.#startWaiting();
  }

  /** From now on questions are answered. */
  begin(answer: (request: Uint8Array) => PendingCall): void {
    this.#answer = answer;
    this.#startWaiting();
  }

  take({ type, correlationId, payload }: Frame): void {
    if (type === PEER_FRAMES.question) {
      this.#waiting.set(correlationId, payload);
      this.#startWaiting();
    } else if (type === PEER_FRAMES.cancel) {
      this.#inWork.get(correlationId)?.cancel();
      if (this.#waiting.delete(correlationId)) this.#refuse(correlationId, "It was cancelled before it was looked at");
    }
  }

  /** The connection has ended: its calls need no answers. */
  end(): void {
    this.#waiting.clear();
    for (const call of [...this.#inWork.values()]) call.cancel();
  }

  #startWaiting(): void {
    if (this.#answer === null) return;
    for (const [id, request] of this.#waiting) {
      if (!this.#stream.hasRoom) return;
      this.#waiting.delete(id);
      const call = this.#answer(request);
      this.#inWork.set(id, call);
      void this.#send(id, call);
    }
  }

  async #send(id: number, call: PendingCall): Promise<void> {
    const answer = await call.result.catch(() => null);
    this.#inWork.delete(id);
    if (answer === null) return this.#refuse(id, "The node failed while it looked for an answer");
    const bytesMax = LIMITS.frameBytesMax - BODY_HEADER_BYTES;
    if (answer.length <= bytesMax) this.#stream.send(PEER_FRAMES.answer, id, [answer]);
    else this.#refuse(id, `The answer has ${answer.length} bytes, and ${bytesMax} is the limit`);
  }

  #refuse(id: number, reason: string): void {
    this.#stream.send(PEER_FRAMES.noAnswer, id, [new TextEncoder().encode(reason)]);
  }
}
