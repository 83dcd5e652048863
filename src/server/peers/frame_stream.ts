import { LIMITS } from "../../base/limits.ts";
import type { BufferPool } from "../../bytes/buffer_pool.ts";
import { RefCount } from "../../bytes/ref_count.ts";
import type { Connection } from "../../platform/network.ts";
import { encodeFrameHead, type Frame, readFrame } from "../../protocols/native/wire/frame.ts";
import { FrameDecoder, isFrameFault } from "../../protocols/native/wire/frame_decoder.ts";
import type { PauseAwareClock } from "./pause_aware_clock.ts";

/**
 * Frames in both directions of a connection between nodes. The other side is a stranger until `trust`: it may send little.
 * Frames that are sent in one turn of the event loop go out together.
 */
export class FrameStream {
  readonly peer: string;
  /** When something came last, by the running time. */
  heardMs: number;
  /** Called when less waits to be written than before. */
  onRoom: (() => void) | null = null;
  readonly #connection: Connection;
  readonly #time: PauseAwareClock;
  readonly #decoder: FrameDecoder;
  /** What it may still send before it is trusted. */
  #strangerBytes: number = LIMITS.peerHelloBytesMax;
  #unsent: Uint8Array[] = [];
  /** Who waits until the connection has taken the stream up to there. */
  #waiting: { readonly endBytes: number; readonly onSent: () => void }[] = [];
  #isWriting = false;
  /** Positions in the stream: up to where the connection has taken it, was given it, and will be given it. */
  #takenBytes = 0;
  #writtenBytes = 0;
  #queuedBytes = 0;
  #end: string | null = null;

  constructor(connection: Connection, time: PauseAwareClock, buffers: BufferPool) {
    this.#decoder = new FrameDecoder({ bodyBytesMax: LIMITS.frameBytesMax, buffers });
    this.#connection = connection;
    this.peer = connection.peer;
    this.#time = time;
    this.heardMs = time.now();
  }

  /** Why the connection has ended, or null. */
  get end(): string | null {
    return this.#end;
  }

  /** Whether something has come. */
  get hasHeard(): boolean {
    return this.#strangerBytes !== LIMITS.peerHelloBytesMax;
  }

  get hasRoom(): boolean {
    return this.#end === null && this.#unsentBytes < LIMITS.peerUnsentBytesMax;
  }

  /** Of the frame that `next` gave last, held once for it. */
  get lease(): RefCount | null {
    return this.#decoder.lease;
  }

  /** The other side has shown that it is a node. */
  trust(): void {
    this.#strangerBytes = Infinity;
  }

  /** The next frame; null when the connection has ended, and `end` says why. One call at a time. */
  async next(): Promise<Frame | null> {
    while (this.#end === null) {
      const body = this.#decoder.next();
      if (isFrameFault(body)) this.close(body.fault);
      else if (body !== null) return readFrame(body);
      else await this.#readChunk();
    }
    return null;
  }

  async #readChunk(): Promise<void> {
    try {
      const chunk = await this.#connection.read();
      if (chunk === null) return this.close("the other side has closed the connection");
      this.heardMs = this.#time.now();
      this.#strangerBytes -= chunk.length;
      if (this.#strangerBytes < 0) return this.close("it sent too much before it said who it is");
      this.#decoder.push(chunk, new RefCount(() => this.#connection.recycle(chunk)));
    } catch (thrown) {
      this.close(describe(thrown));
    }
  }

  /**
   * Sends a frame, or nothing when the connection has ended. Returns its place in the stream, for `mayHaveLeft`. `onSent`
   * is called when the payload's memory is needed no more, or never.
   */
  send(type: number, correlationId: number, payload: readonly Uint8Array[] = [], onSent?: () => void): number {
    if (this.#end !== null) return Infinity;
    const place = this.#queuedBytes;
    const payloadBytes = payload.reduce((bytes, slice) => bytes + slice.length, 0);
    const head = encodeFrameHead(type, correlationId, payloadBytes);
    this.#unsent.push(head, ...payload);
    this.#queuedBytes += head.length + payloadBytes;
    if (onSent !== undefined) this.#waiting.push({ endBytes: this.#queuedBytes, onSent });
    if (!this.#isWriting) void this.#write();
    return place;
  }

  /** Whether the other side may have read something of the frame at this place. */
  mayHaveLeft(place: number): boolean {
    return place < this.#writtenBytes;
  }

  /** Ends the connection when everything is written. */
  async finish(): Promise<void> {
    while (this.#unsentBytes > 0 && this.#end === null) await new Promise<void>((resolve) => this.onRoom = resolve);
    this.close("it was answered");
  }

  /** Ends the connection. `isLost`: the peer is gone and will not end the other direction. Idempotent. */
  close(reason: string, { isLost = false } = {}): void {
    if (this.#end !== null) return;
    this.#end = reason;
    this.#unsent = [];
    this.#waiting = [];
    this.#connection.close({ abort: isLost });
    this.onRoom?.();
  }

  get #unsentBytes(): number {
    return this.#queuedBytes - this.#takenBytes;
  }

  async #write(): Promise<void> {
    this.#isWriting = true;
    await undefined;
    try {
      while (this.#unsent.length > 0) {
        const slices = this.#nextSlices();
        await this.#connection.write(slices);
        this.#takenBytes = this.#writtenBytes;
        while ((this.#waiting[0]?.endBytes ?? Infinity) <= this.#takenBytes) this.#waiting.shift()!.onSent();
        this.onRoom?.();
      }
    } catch (thrown) {
      this.close(describe(thrown));
    }
    this.#isWriting = false;
  }

  /** About `peerWriteBytesMax`: so `hasRoom` sees the queue shrink in steps. */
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
