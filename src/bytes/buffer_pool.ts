import { LIMITS } from "../base/limits.ts";
import { RefCount } from "./ref_count.ts";

/**
 * Buffer size classes. A frame wastes at most half of its buffer. The largest class fits a request with one batch of
 * Kafka's default maximum size. Smaller buffers are cheap to get from the runtime's allocator.
 */
const SIZES = [64, 128, 256, 512, 1_088].map((kib) => kib * 1024);
const POOLED_BYTES_MIN = 32 * 1024;
const LARGEST = SIZES.at(-1)!;

/** Fill byte for released memory, to expose use after release. It forms no valid length, offset or UTF-8 string. */
export const POISON_BYTE = 0xdb;

export interface PooledBuffer {
  /** At least the requested size. The contents are left over from the previous use. */
  readonly bytes: Uint8Array<ArrayBuffer>;
  /** Starts at 1, for the caller of `take`. */
  readonly refCount: RefCount;
}

/** Reuses buffers once their reference count drops to zero. Only free buffers count toward the size limit. */
export class BufferPool {
  readonly #free: Uint8Array<ArrayBuffer>[][] = SIZES.map(() => []);
  readonly #freeBytesMax: number;
  readonly #poisons: boolean;
  #freeBytes = 0;

  /** With `poisons`, released buffers are overwritten to expose use after release. */
  constructor(options: { readonly freeBytesMax?: number; readonly poisons?: boolean } = {}) {
    this.#freeBytesMax = options.freeBytesMax ?? LIMITS.receiveBuffersFreeBytesMax;
    this.#poisons = options.poisons ?? false;
  }

  get freeBytes(): number {
    return this.#freeBytes;
  }

  /**
   * Returns a free buffer that fits `wantedBytes` if there is one, and otherwise a buffer for `neededBytes`. A size
   * that a peer has only declared therefore allocates nothing. Returns null if `wantedBytes` is outside the pooled
   * range.
   */
  take(neededBytes: number, wantedBytes: number): PooledBuffer | null {
    if (wantedBytes < POOLED_BYTES_MIN || wantedBytes > LARGEST) return null;
    const bytes = this.#takeFree(sizeIndexFor(wantedBytes)) ?? this.#takeFree(sizeIndexFor(neededBytes)) ??
      new Uint8Array(SIZES[sizeIndexFor(neededBytes)]!);
    return { bytes, refCount: new RefCount(() => this.#put(bytes)) };
  }

  #takeFree(sizeIndex: number): Uint8Array<ArrayBuffer> | null {
    const bytes = this.#free[sizeIndex]!.pop();
    if (bytes === undefined) return null;
    this.#freeBytes -= bytes.length;
    return bytes;
  }

  #put(bytes: Uint8Array<ArrayBuffer>): void {
    if (this.#poisons) bytes.fill(POISON_BYTE);
    if (this.#freeBytes + bytes.length > this.#freeBytesMax) return;
    this.#freeBytes += bytes.length;
    this.#free[sizeIndexFor(bytes.length)]!.push(bytes);
  }
}

function sizeIndexFor(bytes: number): number {
  return SIZES.findIndex((size) => size >= bytes);
}
