import { LIMITS } from "../../base/limits.ts";
import { CallFailed, type PendingCall } from "../../cluster/peers.ts";
import type { Cancel, Clock } from "../../platform/clock.ts";
import { BODY_HEADER_BYTES, type Frame } from "../../protocols/native/wire/frame.ts";
import type { FrameStream } from "./frame_stream.ts";
import { PEER_FRAMES } from "./peer_frames.ts";

interface Question {
  readonly bytes: number;
  readonly place: number;
  readonly resolve: (answer: Uint8Array) => void;
  readonly reject: (failure: CallFailed) => void;
  readonly cancelTimeout: Cancel;
}

/** Questions over one connection to another node, until it ends. */
export class OutgoingCalls {
  readonly #stream: FrameStream;
  readonly #clock: Clock;
  readonly #questions = new Map<number, Question>();
  #bytes = 0;
  #lastId = 0;

  constructor(stream: FrameStream, clock: Clock) {
    this.#stream = stream;
    this.#clock = clock;
  }

  call(request: Uint8Array, timeoutMs: number): PendingCall {
    const refusal = this.#refusalOf(request.length);
    if (refusal !== null) return failedCall(refusal);
    const id = this.#lastId = (this.#lastId + 1) >>> 0;
    const { promise, resolve, reject } = Promise.withResolvers<Uint8Array>();
    // A caller that has cancelled may not look at the result any more.
    promise.catch(() => {});
    const cancel = (): void => {
      if (this.#questions.has(id)) this.#stream.send(PEER_FRAMES.cancel, id);
    };
    const cancelTimeout = this.#clock.after(timeoutMs, () => {
      cancel();
      this.#fail(id, `${this.#stream.peer} did not answer within ${timeoutMs} ms`);
    });
    const place = this.#stream.send(PEER_FRAMES.question, id, [request]);
    this.#questions.set(id, { bytes: request.length, place, resolve, reject, cancelTimeout });
    this.#bytes += request.length;
    return { result: promise, cancel };
  }

  #refusalOf(bytes: number): string | null {
    const bytesMax = LIMITS.frameBytesMax - BODY_HEADER_BYTES;
    if (bytes > bytesMax) return `a question of ${bytes} bytes is above the limit of ${bytesMax}`;
    if (this.#questions.size >= LIMITS.peerCallsMax) return `${this.#questions.size} questions wait for an answer`;
    const isFull = this.#bytes > 0 && this.#bytes + bytes > LIMITS.peerCallsBytesMax;
    return isFull ? `questions of ${this.#bytes} bytes wait for an answer` : null;
  }

  /** What the other node says. An answer that comes after its time is passed over. */
  take({ type, correlationId, payload }: Frame): void {
    if (type === PEER_FRAMES.answer) this.#end(correlationId)?.resolve(payload);
    else if (type === PEER_FRAMES.noAnswer) this.#fail(correlationId, new TextDecoder().decode(payload));
  }

  /** The connection has ended. */
  end(reason: string): void {
    for (const id of [...this.#questions.keys()]) this.#fail(id, `The connection has ended: ${reason}`);
  }

  #fail(id: number, detail: string): void {
    const question = this.#end(id);
    question?.reject(new CallFailed(detail, this.#stream.mayHaveLeft(question.place)));
  }

  #end(id: number): Question | undefined {
    const question = this.#questions.get(id);
    if (question === undefined) return undefined;
    this.#questions.delete(id);
    this.#bytes -= question.bytes;
    question.cancelTimeout();
    return question;
  }
}

/** A question that was never sent. */
export function failedCall(detail: string): PendingCall {
  const result = Promise.reject(new CallFailed(detail, false));
  result.catch(() => {});
  return { result, cancel: () => {} };
}
