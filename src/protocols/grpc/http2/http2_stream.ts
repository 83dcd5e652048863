import { assert } from "../../../base/assert.ts";
import type { HeaderField } from "./hpack.ts";
import { FLAGS, type Http2ErrorName } from "./http2_frame.ts";
import type { DataSource, Http2Output } from "./http2_output.ts";

/** The handler of a request. */
export interface StreamReceiver {
  /** Receives the next bytes of the request body. The view is valid only during the call. */
  onData(bytes: Uint8Array): void;
  /** Called when the request is complete. */
  onEnd(): void;
  /** Called when the stream is aborted and nothing more can be sent. Not called after `end` or `reset`. */
  onAbort(): void;
}

/** A receiver that ignores all events. */
export const NULL_RECEIVER: StreamReceiver = { onData: () => {}, onEnd: () => {}, onAbort: () => {} };

/** One request and its response. A response consists of headers, any number of messages, and trailers. */
export class Http2Stream implements DataSource {
  readonly id: number;
  readonly headers: readonly HeaderField[];
  /** The size of the request's header list, including fields that were dropped for exceeding the limit. */
  readonly headerBytes: number;
  receiver: StreamReceiver = NULL_RECEIVER;
  /** Whether the peer may still send. */
  isRemoteOpen = true;
  isOpen = true;
  /** The number of bytes that the peer may currently send. */
  receiveWindow: number;
  readonly #output: Http2Output;
  readonly #onClosed: (stream: Http2Stream) => void;
  /** The WINDOW_UPDATE increments received, minus the bytes sent. The send window is this plus the initial window. */
  #credit = 0;
  #bodyBytes = 0;
  #message: Uint8Array | null = null;
  #sentBytes = 0;
  #settle: (isSent: boolean) => void = () => {};
  /** Trailers that are waiting for a partially sent message to complete. */
  #trailers: readonly HeaderField[] | null = null;

  constructor(
    options: {
      readonly id: number;
      readonly headers: readonly HeaderField[];
      readonly headerBytes: number;
      readonly windowBytes: number;
      readonly output: Http2Output;
      readonly onClosed: (stream: Http2Stream) => void;
    },
  ) {
    this.id = options.id;
    this.headers = options.headers;
    this.headerBytes = options.headerBytes;
    this.receiveWindow = options.windowBytes;
    this.#output = options.output;
    this.#onClosed = options.onClosed;
  }

  get window(): number {
    return this.#output.streamWindow + this.#credit;
  }

  /** The bytes of the current message that have not been sent yet. */
  get unsentBytes(): number {
    return this.#message === null ? 0 : this.#message.length - this.#sentBytes;
  }

  respond(fields: readonly HeaderField[]): void {
    if (this.isOpen) this.#output.headers(this.id, fields, false);
  }

  /**
   * Resolves to true once the last byte is passed to the socket, or to false if the stream closes first. Only one
   * `send` may be pending.
   */
  send(message: Uint8Array): Promise<boolean> {
    assert(this.#message === null && message.length > 0, "A send is already pending, or the message is empty");
    if (!this.isOpen || this.#trailers !== null) return Promise.resolve(false);
    this.#message = message;
    this.#sentBytes = 0;
    return new Promise((resolve) => {
      this.#settle = resolve;
      this.#output.add(this);
    });
  }

  /**
   * Ends the response, with optional trailers. A partially sent message is completed first, and an unsent one is
   * dropped.
   */
  end(trailers: readonly HeaderField[]): void {
    if (!this.isOpen || this.#trailers !== null) return;
    if (this.#message !== null && this.#sentBytes > 0) {
      this.#trailers = trailers;
      return;
    }
    if (trailers.length > 0) this.#output.headers(this.id, trailers, true);
    else this.#output.frame("data", FLAGS.endStream, this.id, new Uint8Array(0));
    // Stop the client from sending the rest of the request (RFC 9113, section 8.1).
    if (this.isRemoteOpen) this.#output.reset(this.id, "NO_ERROR");
    this.close();
  }

  reset(error: Http2ErrorName): void {
    if (!this.isOpen) return;
    this.#output.reset(this.id, error);
    this.close();
  }

  /** Counts request body bytes. Returns false if they do not match the `content-length` header. */
  countBody(bytes: number, isLast: boolean): boolean {
    this.#bodyBytes += bytes;
    const declared = this.headers.find(([name]) => name === "content-length")?.[1];
    if (declared === undefined) return true;
    return isLast ? this.#bodyBytes === Number(declared) : this.#bodyBytes <= Number(declared);
  }

  /** Raises the receive window to `bytes`. */
  allow(bytes: number): void {
    if (!this.isOpen || !this.isRemoteOpen || this.receiveWindow >= bytes) return;
    this.#output.numberFrame("windowUpdate", this.id, bytes - this.receiveWindow);
    this.receiveWindow = bytes;
  }

  /** Applies a WINDOW_UPDATE. Returns false if the window overflows. */
  widen(bytes: number): boolean {
    this.#credit += bytes;
    this.wake();
    return this.window <= 0x7fff_ffff;
  }

  /** Reschedules the current message after the window may have grown. */
  wake(): void {
    if (this.#message !== null && this.window > 0) this.#output.add(this);
  }

  nextChunk(bytesMax: number): Uint8Array | null {
    const bytes = Math.min(bytesMax, this.window, this.unsentBytes);
    if (bytes <= 0) return null;
    const start = this.#sentBytes;
    this.#sentBytes += bytes;
    this.#credit -= bytes;
    return this.#message!.subarray(start, start + bytes);
  }

  advance(): boolean {
    if (this.unsentBytes > 0) return this.window > 0;
    this.#message = null;
    const trailers = this.#trailers;
    this.#trailers = null;
    this.#settle(true);
    if (trailers !== null) this.end(trailers);
    return false;
  }

  /** Closes the stream and resolves a pending `send` to false. */
  close(): void {
    if (!this.isOpen) return;
    this.isOpen = false;
    this.#output.remove(this);
    this.#message = null;
    this.#settle(false);
    this.#onClosed(this);
  }
}
