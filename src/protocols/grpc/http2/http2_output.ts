import { ByteWriter } from "../../../bytes/byte_writer.ts";
import { encodeHeaders, type HeaderField } from "./hpack.ts";
import { FLAGS, type FrameTypeName, HTTP2_ERRORS, type Http2ErrorName, writeFrameHeader } from "./http2_frame.ts";

/** Both windows and frames begin with these (RFC 9113, sections 6.5.2 and 6.9.2). */
const WINDOW_BYTES = 65_535;
const FRAME_BYTES = 16_384;

/** A stream with bytes for the peer. */
export interface DataSource {
  readonly id: number;
  /** The next bytes, at most so many; null: the stream's window is used up. */
  cut(bytesMax: number): Uint8Array | null;
  /** Whether more is to come at once; false also when all was sent. */
  advance(): boolean;
}

/**
 * What goes out on one connection. Nothing is cut into frames before the socket wants it: messages wait in their streams,
 * which take turns, frame by frame. Other frames are small and go first; `unsentBytes` are theirs.
 */
export class Http2Output {
  /** What the peer takes of all streams together, and of a new stream; the largest frame that it takes. */
  window: number = WINDOW_BYTES;
  streamWindow: number = WINDOW_BYTES;
  frameBytesMax: number = FRAME_BYTES;
  #frames = new ByteWriter(64);
  readonly #ready = new Set<DataSource>();
  readonly #onOutput: () => void;

  /** `onOutput`: there is something to take. */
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

  /** A frame whose payload is one number. */
  numberFrame(type: "windowUpdate" | "reset", streamId: number, value: number): void {
    writeFrameHeader(this.#frames, type, 0, streamId, 4);
    this.#frames.uint32(value);
    this.#onOutput();
  }

  /** Our header blocks are shorter than the smallest frame. */
  headers(streamId: number, fields: readonly HeaderField[], isLast: boolean): void {
    this.frame("headers", FLAGS.endHeaders | (isLast ? FLAGS.endStream : 0), streamId, encodeHeaders(fields));
  }

  reset(streamId: number, error: Http2ErrorName): void {
    this.numberFrame("reset", streamId, HTTP2_ERRORS[error]);
  }

  /** The stream has bytes, and may have room for them. */
  add(source: DataSource): void {
    this.#ready.add(source);
    if (this.window > 0) this.#onOutput();
  }

  remove(source: DataSource): void {
    this.#ready.delete(source);
  }

  /** The peer takes more. */
  widen(bytes: number): void {
    this.window += bytes;
    if (this.#ready.size > 0) this.#onOutput();
  }

  /** The next frames, about `bytesMax` of them at most; empty: there is nothing that the peer would take. */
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
      // Behind the others, if it has more.
      this.#ready.delete(source);
      const payload = source.cut(Math.min(left, this.window, this.frameBytesMax));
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
