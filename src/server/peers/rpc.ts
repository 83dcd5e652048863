import { LIMITS } from "../../base/limits.ts";
import { type PendingCall, RpcError } from "../../cluster/peers.ts";
import type { Cancel, Clock } from "../../platform/clock.ts";
import { BODY_HEADER_BYTES, type Frame } from "../../protocols/native/wire/frame.ts";
import type { FrameStream } from "./frame_stream.ts";
import { PEER_FRAMES } from "./peer_frames.ts";

interface InFlightRequest {
  readonly bytes: number;
  readonly position: number;
  readonly resolve: (response: Uint8Array) => void;
  readonly reject: (failure: RpcError) => void;
  readonly cancelTimeout: Cancel;
}

/** Sends RPC requests over one peer connection and matches the responses. */
export class RpcClient {
  readonly #stream: FrameStream;
  readonly #clock: Clock;
  readonly #requests = new Map<number, InFlightRequest>();
  #bytes = 0;
  #lastId = 0;

  constructor(stream: FrameStream, clock: Clock) {
    this.#stream = stream;
    this.#clock = clock;
  }

  call(request: Uint8Array, timeoutMs: number): PendingCall {
    const rejection = this.#limitError(request.length);
    if (rejection !== null) return failedCall(rejection);
    const id = this.#lastId = (this.#lastId + 1) >>> 0;
    const { promise, resolve, reject } = Promise.withResolvers<Uint8Array>();
    // Avoid an unhandled rejection if the caller cancels and never awaits the result.
    promise.catch(() => {});
    const cancel = (): void => {
      if (this.#requests.has(id)) this.#stream.send(PEER_FRAMES.cancel, id);
    };
    const cancelTimeout = this.#clock.after(timeoutMs, () => {
      cancel();
      this.#fail(id, `${this.#stream.peer} did not respond within ${timeoutMs} ms`);
    });
    const position = this.#stream.send(PEER_FRAMES.request, id, [request]);
    this.#requests.set(id, { bytes: request.length, position, resolve, reject, cancelTimeout });
    this.#bytes += request.length;
    return { result: promise, cancel };
  }

  #limitError(bytes: number): string | null {
    const bytesMax = LIMITS.frameBytesMax - BODY_HEADER_BYTES;
    if (bytes > bytesMax) return `RPC request of ${bytes} bytes exceeds the limit of ${bytesMax}`;
    if (this.#requests.size >= LIMITS.peerCallsMax) return `Too many RPCs in flight: ${this.#requests.size}`;
    const isFull = this.#bytes > 0 && this.#bytes + bytes > LIMITS.peerCallsBytesMax;
    return isFull ? `Too many RPC bytes in flight: ${this.#bytes}` : null;
  }

  /** Handles a frame from the peer. A response that arrives after its timeout is ignored. */
  handleFrame({ type, correlationId, payload }: Frame): void {
    if (type === PEER_FRAMES.response) this.#end(correlationId)?.resolve(payload);
    else if (type === PEER_FRAMES.failure) this.#fail(correlationId, new TextDecoder().decode(payload));
  }

  /** Fails all requests in flight because the connection closed. */
  end(reason: string): void {
    for (const id of [...this.#requests.keys()]) this.#fail(id, `Connection closed: ${reason}`);
  }

  #fail(id: number, detail: string): void {
    const request = this.#end(id);
    request?.reject(new RpcError(detail, this.#stream.mayHaveBeenSent(request.position)));
  }

  #end(id: number): InFlightRequest | undefined {
    const request = this.#requests.get(id);
    if (request === undefined) return undefined;
    this.#requests.delete(id);
    this.#bytes -= request.bytes;
    request.cancelTimeout();
    return request;
  }
}

/** Returns a call that failed before it was sent. */
export function failedCall(detail: string): PendingCall {
  const result = Promise.reject(new RpcError(detail, false));
  result.catch(() => {});
  return { result, cancel: () => {} };
}

/**
 * Serves a peer's RPC requests on one connection. Requests are queued until a handler is set, and while the write queue
 * is full. The sending `RpcClient` limits their number.
 */
export class RpcServer {
  readonly #stream: FrameStream;
  readonly #waiting = new Map<number, Uint8Array>();
  readonly #inFlight = new Map<number, PendingCall>();
  #handler: ((request: Uint8Array) => PendingCall) | null = null;

  constructor(stream: FrameStream) {
    this.#stream = stream;
    stream.onDrain = () => this.#startWaiting();
  }

  /** Sets the handler and starts serving requests. */
  begin(handler: (request: Uint8Array) => PendingCall): void {
    this.#handler = handler;
    this.#startWaiting();
  }

  handleFrame({ type, correlationId, payload }: Frame): void {
    if (type === PEER_FRAMES.request) {
      this.#waiting.set(correlationId, payload);
      this.#startWaiting();
    } else if (type === PEER_FRAMES.cancel) {
      this.#inFlight.get(correlationId)?.cancel();
      if (this.#waiting.delete(correlationId)) {
        this.#sendFailure(correlationId, "The request was canceled before it started");
      }
    }
  }

  /** Cancels all requests because the connection closed. */
  end(): void {
    this.#waiting.clear();
    for (const call of [...this.#inFlight.values()]) call.cancel();
  }

  #startWaiting(): void {
    if (this.#handler === null) return;
    for (const [id, request] of this.#waiting) {
      if (!this.#stream.hasCapacity) return;
      this.#waiting.delete(id);
      const call = this.#handler(request);
      this.#inFlight.set(id, call);
      void this.#send(id, call);
    }
  }

  async #send(id: number, call: PendingCall): Promise<void> {
    const response = await call.result.catch(() => null);
    this.#inFlight.delete(id);
    if (response === null) return this.#sendFailure(id, "The node failed to handle the request");
    const bytesMax = LIMITS.frameBytesMax - BODY_HEADER_BYTES;
    if (response.length <= bytesMax) this.#stream.send(PEER_FRAMES.response, id, [response]);
    else this.#sendFailure(id, `RPC response of ${response.length} bytes exceeds the limit of ${bytesMax}`);
  }

  #sendFailure(id: number, reason: string): void {
    this.#stream.send(PEER_FRAMES.failure, id, [new TextEncoder().encode(reason)]);
  }
}
