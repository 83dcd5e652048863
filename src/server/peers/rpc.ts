import { LIMITS } from "../../base/limits.ts";
import { type PendingCall, RpcError } from "../../cluster/peers.ts";
import type { Cancel, Clock } from "../../platform/clock.ts";
import { BODY_HEADER_BYTES, type Frame } from "../../protocols/native/wire/frame.ts";
import type { FrameStream } from "./frame_stream.ts";
import { PEER_FRAMES } from "./peer_frames.ts";

interface Question {
  readonly bytes: number;
  readonly place: number;
  readonly resolve: (answer: Uint8Array) => void;
  readonly reject: (failure: RpcError) => void;
  readonly cancelTimeout: Cancel;
}

/** Questions over one connection to another node, until it ends. */
export class RpcClient {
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
    question?.reject(new RpcError(detail, this.#stream.mayHaveLeft(question.place)));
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
  const result = Promise.reject(new RpcError(detail, false));
  result.catch(() => {});
  return { result, cancel: () => {} };
}

/**
 * Another node's questions over one connection, and their answers. A call waits while there is no handler, and while
 * many earlier answers are unread. How many there are is bounded where they come from.
 */
export class RpcServer {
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
