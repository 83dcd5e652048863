import { ByteWriter } from "../../../bytes/byte_writer.ts";
import { encodeHeaders, type HeaderField } from "./hpack.ts";
import { FLAGS, type FrameTypeName, HTTP2_ERRORS, type Http2ErrorName, writeFrameHeader } from "./http2_frame.ts";

/** The initial window size and maximum frame size (RFC 9113, sections 6.5.2 and 6.9.2). */
const WINDOW_BYTES = 65_535;
const FRAME_BYTES = 16_384;

/** A stream that has data to send. */
export interface DataSource {
  readonly id: number;
  /** Returns up to `bytesMax` bytes, or null if the stream's window is exhausted. */
  nextChunk(bytesMax: number): Uint8Array | null;
  /** Called after a chunk was framed. Returns whether more data can be sent immediately. */
  advance(): boolean;
}

/**
 * The output queue of one connection. Messages stay in their streams until the socket can accept data, and are then
 * split into DATA frames round-robin. All other frames are small and are sent first. `unsentBytes` counts only those.
 */
export class Http2Output {
  /** The peer's limits: its connection window, its initial stream window and its maximum frame size. */
  window: number = WINDOW_BYTES;
  streamWindow: number = WINDOW_BYTES;
  frameBytesMax: number = FRAME_BYTES;
  #frames = new ByteWriter(64);
  readonly #ready = new Set<DataSource>();
  readonly #onOutput: () => void;

  /** `onOutput` is called when data is available from `take`. */
  constructor(onOutput: () => void) {
    this.#onOutput = onOutput;
  }

  get unsentBytes(): number {
    return this.#frames.at;
  }

  frame(type: FrameTypeName, flags: number, streamId: number, payload: Uint8Array): void {
    writeFrameHeader(this.#frames, type, flags, streamId, payload.length);
    this.#frames.bytes(payload);
    this.#onOutput();
  }

  /** Queues a frame whose payload is a single u32. */
  numberFrame(type: "windowUpdate" | "reset", streamId: number, value: number): void {
    writeFrameHeader(this.#frames, type, 0, streamId, 4);
    this.#frames.uint32(value);
    this.#onOutput();
  }

  /** Queues a HEADERS frame. The server's header blocks always fit in one frame. */
  headers(streamId: number, fields: readonly HeaderField[], isLast: boolean): void {
    this.frame("headers", FLAGS.endHeaders | (isLast ? FLAGS.endStream : 0), streamId, encodeHeaders(fields));
  }

  reset(streamId: number, error: Http2ErrorName): void {
    this.numberFrame("reset", streamId, HTTP2_ERRORS[error]);
  }

  /** Schedules a stream that has data to send. Its window may still be exhausted. */
  add(source: DataSource): void {
    this.#ready.add(source);
    if (this.window > 0) this.#onOutput();
  }

  remove(source: DataSource): void {
    this.#ready.delete(source);
  }

  /** Applies a WINDOW_UPDATE for the connection. */
  widen(bytes: number): void {
    this.window += bytes;
    if (this.#ready.size > 0) this.#onOutput();
  }

  /** Returns up to about `bytesMax` bytes of frames. The result is empty if nothing can be sent now. */
  take(bytesMax: number): Uint8Array[] {
    const slices: Uint8Array[] = [];
    let left = bytesMax;
    if (this.#frames.at > 0) {
      slices.push(this.#frames.written);
      left -= this.#frames.at;
      this.#frames = new ByteWriter(64);
    }
    for (const source of this.#ready) {
      if (left <= 0 || this.window <= 0) break;
      // A stream with more data is re-added at the back of the queue.
      this.#ready.delete(source);
      const payload = source.nextChunk(Math.min(left, this.window, this.frameBytesMax));
      if (payload === null) continue;
      const header = new ByteWriter(16);
      writeFrameHeader(header, "data", 0, source.id, payload.length);
      slices.push(header.written, payload);
      left -= payload.length;
      this.window -= payload.length;
      if (source.advance()) this.#ready.add(source);
    }
    return slices;
  }
}
