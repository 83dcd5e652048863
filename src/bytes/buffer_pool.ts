import { LIMITS } from "../base/limits.ts";
import { RefCount } from "./ref_count.ts";

/**
 * Sizes of buffers. Between them a frame wastes at most half; the largest has room for a batch of Kafka's default
 * maximum with its request around it. A buffer smaller than the first comes cheaply from the runtime's own allocator.
 */
const SIZES = [64, 128, 256, 512, 1_088].map((kib) => kib * 1024);
const POOLED_BYTES_MIN = 32 * 1024;
const LARGEST = SIZES.at(-1)!;

/** Fills released memory to expose late readers. It is no valid length, offset or text. */
export const SPOILED = 0xdb;

export interface PooledBuffer {
  /** At least as large as was asked for; its content is what somebody left there. */
  readonly bytes: Uint8Array<ArrayBuffer>;
  /** Held once, for whoever took it. */
  readonly lease: RefCount;
}

/** Buffers that are used again when their lease has ended. Free buffers are bounded. Buffers in use are not counted. */
export class BufferPool {
  readonly #free: Uint8Array<ArrayBuffer>[][] = SIZES.map(() => []);
  readonly #freeBytesMax: number;
  readonly #spoils: boolean;
  #freeBytes = 0;

  /** `spoils`: a returned buffer is overwritten, to expose use after release. */
  constructor(options: { readonly freeBytesMax?: number; readonly spoils?: boolean } = {}) {
    this.#freeBytesMax = options.freeBytesMax ?? LIMITS.receiveBuffersFreeBytesMax;
    this.#spoils = options.spoils ?? false;
  }

  /** Bytes of the free buffers. */
  get freeBytes(): number {
    return this.#freeBytes;
  }

  /**
   * A free buffer for `wantedBytes`, or a new one for the `neededBytes` that are sure: a size that is only announced
   * allocates nothing. Null: sizes for which there is no use in pooling.
   */
  take(neededBytes: number, wantedBytes: number): PooledBuffer | null {
    if (wantedBytes < POOLED_BYTES_MIN || wantedBytes > LARGEST) return null;
    const bytes = this.#takeFree(sizeIndexFor(wantedBytes)) ?? this.#takeFree(sizeIndexFor(neededBytes)) ??
      new Uint8Array(SIZES[sizeIndexFor(neededBytes)]!);
    return { bytes, lease: new RefCount(() => this.#put(bytes)) };
  }

  #takeFree(sizeIndex: number): Uint8Array<ArrayBuffer> | null {
    const bytes = this.#free[sizeIndex]!.pop();
    if (bytes === undefined) return null;
    this.#freeBytes -= bytes.length;
    return bytes;
  }

  #put(bytes: Uint8Array<ArrayBuffer>): void {
    if (this.#spoils) bytes.fill(SPOILED);
    if (this.#freeBytes + bytes.length > this.#freeBytesMax) return;
    this.#freeBytes += bytes.length;
    this.#free[sizeIndexFor(bytes.length)]!.push(bytes);
  }
}

function sizeIndexFor(bytes: number): number {
  return SIZES.findIndex((size) => size >= bytes);
}
