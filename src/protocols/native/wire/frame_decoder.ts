import { assert } from "../../../base/assert.ts";
import { int32At } from "../../../bytes/big_endian.ts";
import type { BufferPool } from "../../../bytes/buffer_pool.ts";
import type { RefCount } from "../../../bytes/ref_count.ts";
import { isBytes } from "../../../bytes/is_bytes.ts";
import { BODY_HEADER_BYTES, FRAME_LENGTH_BYTES } from "./frame.ts";

/** A framing error. The next frame boundary is unknown, so the connection must be closed. */
export interface FrameError {
  readonly error: string;
}

/**
 * The initial buffer size for a frame that spans chunks. The buffer grows fourfold as data arrives. Most frames fit and
 * are copied only once, and a peer that merely declares a large length cannot allocate more than this.
 */
const FIRST_BUFFER_BYTES = 256 * 1024;
const GROWTH = 4;
const EMPTY = new Uint8Array(0);

/**
 * Splits a byte stream into frames, regardless of chunk boundaries. Call `push` with a chunk, then call `next` until it
 * returns null.
 *
 * An invalid length is rejected before anything is allocated, and buffers grow with the bytes received rather than with
 * the declared length. A body that is contained in one chunk is returned as a view of it. Other bodies are assembled in
 * a buffer from the pool, if one is available.
 */
export class FrameDecoder {
  readonly #bodyBytesMax: number;
  readonly #buffers: BufferPool | null;
  #chunkRefCount: RefCount | null = null;
  #bodyRefCount: RefCount | null = null;
  #refCount: RefCount | null = null;
  #chunk: Uint8Array = EMPTY;
  #at = 0;
  /** The current frame's length field. It is filled byte by byte because it can span chunks. */
  readonly #lengthBytes: Uint8Array = new Uint8Array(FRAME_LENGTH_BYTES);
  #lengthFilled = 0;
  /** The current frame's body size, or −1 until its length field is complete. */
  #bodyBytes = -1;
  #body: Uint8Array = EMPTY;
  #bodyFilled = 0;
  #error: FrameError | null = null;

  /** `bodyBytesMax` is the maximum value of the length field. */
  constructor(options: { readonly bodyBytesMax: number; readonly buffers?: BufferPool }) {
    assert(options.bodyBytesMax >= BODY_HEADER_BYTES, "bodyBytesMax is smaller than the frame header");
    this.#bodyBytesMax = options.bodyBytesMax;
    this.#buffers = options.buffers ?? null;
  }

  /** Whether a frame has been partially received. */
  get isInsideFrame(): boolean {
    return this.#lengthFilled > 0 || this.#bodyBytes >= 0;
  }

  /** The memory allocated for the partially received frame. */
  get heldBytes(): number {
    return this.#body.length;
  }

  /**
   * The reference count of the buffer that holds the body last returned by `next`. The caller owns one reference for
   * that body. Null if the buffer is never reused.
   */
  get refCount(): RefCount | null {
    return this.#refCount;
  }

  /**
   * Adds the next chunk of the stream. The decoder takes ownership of the chunk and of the caller's reference to it.
   */
  push(chunk: Uint8Array, refCount: RefCount | null = null): void {
    assert(this.#at === this.#chunk.length, "push() was called before the previous chunk was consumed");
    this.#dropChunk();
    this.#chunk = chunk;
    this.#chunkRefCount = refCount;
  }

  /** Returns the next frame body, or null if more bytes are needed. After an error, always returns that error. */
  next(): Uint8Array | FrameError | null {
    if (this.#error !== null) return this.#error;
    if (this.#bodyBytes < 0) {
      if (!this.#readLength()) return null;
      if (this.#error !== null) return this.#error;
    }
    return this.#readBody();
  }

  /** Returns whether the length field is complete. */
  #readLength(): boolean {
    while (this.#lengthFilled < FRAME_LENGTH_BYTES) {
      if (this.#at === this.#chunk.length) {
        this.#dropChunk();
        return false;
      }
      this.#lengthBytes[this.#lengthFilled++] = this.#chunk[this.#at++]!;
    }
    const length = int32At(this.#lengthBytes, 0) >>> 0;
    if (length < BODY_HEADER_BYTES) {
      this.#fail(`frame of ${length} bytes is below the minimum of ${BODY_HEADER_BYTES}`);
    } else if (length > this.#bodyBytesMax) {
      this.#fail(`frame of ${length} bytes exceeds the limit of ${this.#bodyBytesMax}`);
    } else {
      this.#bodyBytes = length;
    }
    return true;
  }

  #readBody(): Uint8Array | null {
    const missing = this.#bodyBytes - this.#bodyFilled;
    const available = this.#chunk.length - this.#at;
    if (this.#bodyFilled === 0 && available >= missing) {
      const body = this.#chunk.subarray(this.#at, this.#at + missing);
      this.#at += missing;
      this.#chunkRefCount?.hold();
      this.#refCount = this.#chunkRefCount;
      this.#reset();
      return body;
    }
    const taken = Math.min(missing, available);
    if (taken > 0) {
      this.#ensureCapacity(this.#bodyFilled + taken);
      this.#body.set(this.#chunk.subarray(this.#at, this.#at + taken), this.#bodyFilled);
      this.#bodyFilled += taken;
      this.#at += taken;
    }
    if (this.#at === this.#chunk.length) this.#dropChunk();
    if (this.#bodyFilled < this.#bodyBytes) return null;
    const body = this.#body.subarray(0, this.#bodyBytes);
    this.#refCount = this.#bodyRefCount;
    this.#reset();
    return body;
  }

  #ensureCapacity(bytes: number): void {
    if (bytes <= this.#body.length) return;
    const size = Math.min(this.#bodyBytes, Math.max(bytes, FIRST_BUFFER_BYTES, this.#body.length * GROWTH));
    const pooled = this.#buffers?.take(size, this.#bodyBytes) ?? null;
    const larger = pooled?.bytes ?? new Uint8Array(size);
    larger.set(this.#body.subarray(0, this.#bodyFilled));
    this.#bodyRefCount?.release();
    this.#body = larger;
    this.#bodyRefCount = pooled?.refCount ?? null;
  }

  /** Releases the consumed chunk. Bodies that point into it hold their own references. */
  #dropChunk(): void {
    this.#chunkRefCount?.release();
    this.#chunkRefCount = null;
    this.#chunk = EMPTY;
    this.#at = 0;
  }

  #reset(): void {
    this.#lengthFilled = 0;
    this.#bodyBytes = -1;
    this.#body = EMPTY;
    this.#bodyRefCount = null;
    this.#bodyFilled = 0;
  }

  #fail(error: string): void {
    this.#error = { error };
    this.#chunk = EMPTY;
    this.#at = 0;
  }
}

export function isFrameError(result: Uint8Array | FrameError | null): result is FrameError {
  return result !== null && !isBytes(result);
}
