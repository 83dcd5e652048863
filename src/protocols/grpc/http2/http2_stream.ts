import { assert } from "../../../base/assert.ts";
import type { HeaderField } from "./hpack.ts";
import { FLAGS, type Http2ErrorName } from "./http2_frame.ts";
import type { DataSource, Http2Output } from "./http2_output.ts";

/** The handler of a request. */
export interface StreamReceiver {
  /** The next bytes of the request; a view that is valid during the call. */
  onData(bytes: Uint8Array): void;
  /** The request is complete. */
  onEnd(): void;
  /** The peer has given it up, or is gone: nothing can be sent any more. Not told after `end` or `reset`. */
  onGone(): void;
}

/** Its handler has ended. */
export const NOBODY: StreamReceiver = { onData: () => {}, onEnd: () => {}, onGone: () => {} };

/** One request and its answer. The answer is headers, any number of messages one at a time, and trailers. */
export class Http2Stream implements DataSource {
  readonly id: number;
  readonly headers: readonly HeaderField[];
  /** Of `headers`, those beyond the bound too. */
  readonly headerBytes: number;
  receiver: StreamReceiver = NOBODY;
  /** Whether the peer may still send. */
  isRemoteOpen = true;
  isOpen = true;
  /** Bytes that the peer may send now. */
  receiveWindow: number;
  readonly #output: Http2Output;
  readonly #onClosed: (stream: Http2Stream) => void;
  /** What the peer has let us send beyond the first window, less what we have sent. */
  #credit = 0;
  #bodyBytes = 0;
  #message: Uint8Array | null = null;
  #sentBytes = 0;
  #settle: (isSent: boolean) => void = () => {};
  /** They follow the message that is on its way. */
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

  /** Bytes of the message that the peer has not taken. */
  get unsentBytes(): number {
    return this.#message === null ? 0 : this.#message.length - this.#sentBytes;
  }

  respond(fields: readonly HeaderField[]): void {
    if (this.isOpen) this.#output.headers(this.id, fields, false);
  }

  /** Resolves when the socket got the last byte, to false when that will never be. One at a time. */
  send(message: Uint8Array): Promise<boolean> {
    assert(this.#message === null && message.length > 0, "One message at a time, and none without a byte");
    if (!this.isOpen || this.#trailers !== null) return Promise.resolve(false);
    this.#message = message;
    this.#sentBytes = 0;
    return new Promise((resolve) => {
      this.#settle = resolve;
      this.#output.add(this);
    });
  }

  /** The end of the answer, and trailers if any. A message of which nothing was sent is dropped; one that was begun goes first. */
  end(trailers: readonly HeaderField[]): void {
    if (!this.isOpen || this.#trailers !== null) return;
    if (this.#message !== null && this.#sentBytes > 0) {
      this.#trailers = trailers;
      return;
    }
    if (trailers.length > 0) this.#output.headers(this.id, trailers, true);
    else this.#output.frame("data", FLAGS.endStream, this.id, new Uint8Array(0));
    // The rest of the request is not wanted.
    if (this.isRemoteOpen) this.#output.reset(this.id, "NO_ERROR");
    this.close();
  }

  reset(error: Http2ErrorName): void {
    if (!this.isOpen) return;
    this.#output.reset(this.id, error);
    this.close();
  }

  /** Counts the request's body; false when the peer has said another length than it sends. */
  countBody(bytes: number, isLast: boolean): boolean {
    this.#bodyBytes += bytes;
    const declared = this.headers.find(([name]) => name === "content-length")?.[1];
    if (declared === undefined) return true;
    return isLast ? this.#bodyBytes === Number(declared) : this.#bodyBytes <= Number(declared);
  }

  /** Lets the peer send up to `bytes` from now on. */
  allow(bytes: number): void {
    if (!this.isOpen || !this.isRemoteOpen || this.receiveWindow >= bytes) return;
    this.#output.numberFrame("windowUpdate", this.id, bytes - this.receiveWindow);
    this.receiveWindow = bytes;
  }

  /** The peer takes so much more; false when that is beyond what a window can be. */
  widen(bytes: number): boolean {
    this.#credit += bytes;
    this.wake();
    return this.window <= 0x7fff_ffff;
  }

  /** The window may have grown. */
  wake(): void {
    if (this.#message !== null && this.window > 0) this.#output.add(this);
  }

  cut(bytesMax: number): Uint8Array | null {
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

  /** It is over, for whatever reason. */
  close(): void {
    if (!this.isOpen) return;
    this.isOpen = false;
    this.#output.remove(this);
    this.#message = null;
    this.#settle(false);
    this.#onClosed(this);
  }
}
