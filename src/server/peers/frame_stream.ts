import { LIMITS } from "../../base/limits.ts";
import type { BufferPool } from "../../bytes/buffer_pool.ts";
import { RefCount } from "../../bytes/ref_count.ts";
import type { Clock } from "../../platform/clock.ts";
import type { Connection } from "../../platform/network.ts";
import { encodeFrameHead, type Frame, readFrame } from "../../protocols/native/wire/frame.ts";
import { FrameDecoder, isFrameError } from "../../protocols/native/wire/frame_decoder.ts";
import type { PauseAwareClock } from "./pause_aware_clock.ts";

/**
 * Sends and receives frames on a connection between two nodes. Until `trust` is called, the peer can send at most
 * `peerHelloBytesMax` bytes. Frames that are sent in the same tick are written together.
 */
export class FrameStream {
  readonly peer: string;
  /** When data was last received, according to the `PauseAwareClock`. */
  lastReceivedMs: number;
  /** Called whenever the write queue shrinks, and on close. */
  onDrain: (() => void) | null = null;
  readonly #connection: Connection;
  readonly #clock: Clock;
  readonly #time: PauseAwareClock;
  readonly #decoder: FrameDecoder;
  /** How many more bytes the peer can send before it must be trusted. */
  #handshakeBytesLeft: number = LIMITS.peerHelloBytesMax;
  #unsent: Uint8Array[] = [];
  /** Callbacks to call once the stream has been written up to `endBytes`. */
  #waiting: { readonly endBytes: number; readonly onSent: () => void }[] = [];
  #isWriting = false;
  /** Stream positions: the end of completed writes, of started writes, and of queued data. */
  #flushedBytes = 0;
  #writtenBytes = 0;
  #queuedBytes = 0;
  #closeReason: string | null = null;

  constructor(connection: Connection, clock: Clock, time: PauseAwareClock, buffers: BufferPool) {
    this.#decoder = new FrameDecoder({ bodyBytesMax: LIMITS.frameBytesMax, buffers });
    this.#connection = connection;
    this.peer = connection.peer;
    this.#clock = clock;
    this.#time = time;
    this.lastReceivedMs = time.now();
  }

  /** The reason why the connection was closed, or null while it is open. */
  get closeReason(): string | null {
    return this.#closeReason;
  }

  /** True if any data has been received. */
  get hasReceived(): boolean {
    return this.#handshakeBytesLeft !== LIMITS.peerHelloBytesMax;
  }

  get hasCapacity(): boolean {
    return this.#closeReason === null && this.unsentBytes < LIMITS.peerUnsentBytesMax;
  }

  /** One reference to the memory of the frame that `next` last returned. */
  get refCount(): RefCount | null {
    return this.#decoder.refCount;
  }

  /** Lifts the handshake size limit, once the peer has identified itself as a node. */
  trust(): void {
    this.#handshakeBytesLeft = Infinity;
  }

  /** Returns the next frame, or null once the connection is closed (see `closeReason`). Calls must not overlap. */
  async next(): Promise<Frame | null> {
    while (true) {
      const frame = this.nextBuffered();
      if (frame !== null || this.#closeReason !== null) return frame;
      await this.#readChunk();
    }
  }

  /** Like `next`, but also returns null if no complete frame has been received yet. */
  nextBuffered(): Frame | null {
    const body = this.#closeReason === null ? this.#decoder.next() : null;
    if (!isFrameError(body)) return body === null ? null : readFrame(body);
    this.close(body.error);
    return null;
  }

  async #readChunk(): Promise<void> {
    try {
      const chunk = await this.#connection.read();
      if (chunk === null) return this.close("the peer closed the connection");
      this.lastReceivedMs = this.#time.now();
      this.#handshakeBytesLeft -= chunk.length;
      if (this.#handshakeBytesLeft < 0) return this.close("the peer sent too much data before the handshake");
      this.#decoder.push(chunk, new RefCount(() => this.#connection.recycle(chunk)));
    } catch (thrown) {
      this.close(describe(thrown));
    }
  }

  /**
   * Queues a frame and returns its stream position, for `mayHaveBeenSent`. Does nothing if the connection is closed.
   * `onSent` is called when the payload's memory can be reused; it is never called if the connection closes first.
   */
  send(type: number, correlationId: number, payload: readonly Uint8Array[] = [], onSent?: () => void): number {
    if (this.#closeReason !== null) return Infinity;
    const position = this.#queuedBytes;
    const payloadBytes = payload.reduce((bytes, slice) => bytes + slice.length, 0);
    const head = encodeFrameHead(type, correlationId, payloadBytes);
    this.#unsent.push(head, ...payload);
    this.#queuedBytes += head.length + payloadBytes;
    if (onSent !== undefined) this.#waiting.push({ endBytes: this.#queuedBytes, onSent });
    if (!this.#isWriting) void this.#write();
    return position;
  }

  /** Returns true if the peer may have received any part of the frame at this position. */
  mayHaveBeenSent(position: number): boolean {
    return position < this.#writtenBytes;
  }

  /** Closes the connection after all queued frames have been written. */
  async finish(): Promise<void> {
    while (this.unsentBytes > 0 && this.#closeReason === null) {
      await new Promise<void>((resolve) => this.onDrain = resolve);
    }
    this.close("the response was sent");
  }

  /** Closes the connection. `isLost` aborts it, for a dead peer that will never close its side. Idempotent. */
  close(reason: string, { isLost = false } = {}): void {
    if (this.#closeReason !== null) return;
    this.#closeReason = reason;
    this.#unsent = [];
    this.#waiting = [];
    this.#connection.close({ abort: isLost });
    this.onDrain?.();
  }

  get unsentBytes(): number {
    return this.#queuedBytes - this.#flushedBytes;
  }

  async #write(): Promise<void> {
    this.#isWriting = true;
    // Not a microtask: every disk completion and socket read has its own, and would cause a system call per peer.
    await new Promise<void>((resolve) => void this.#clock.after(0, resolve));
    try {
      while (this.#unsent.length > 0) {
        const slices = this.#nextSlices();
        await this.#connection.write(slices);
        this.#flushedBytes = this.#writtenBytes;
        while ((this.#waiting[0]?.endBytes ?? Infinity) <= this.#flushedBytes) this.#waiting.shift()!.onSent();
        this.onDrain?.();
      }
    } catch (thrown) {
      this.close(describe(thrown));
    }
    this.#isWriting = false;
  }

  /** Dequeues about `peerWriteBytesMax` bytes, so that capacity is freed gradually during a long backlog. */
  #nextSlices(): Uint8Array[] {
    const startBytes = this.#writtenBytes;
    let count = 0;
    while (count < this.#unsent.length && this.#writtenBytes - startBytes < LIMITS.peerWriteBytesMax) {
      this.#writtenBytes += this.#unsent[count]!.length;
      count += 1;
    }
    return this.#unsent.splice(0, count);
  }
}

function describe(thrown: unknown): string {
  return thrown instanceof Error ? thrown.message : String(thrown);
}
