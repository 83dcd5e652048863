/**
 * Caches the latest batches of a log in memory, so that tailing readers are served synchronously and without file I/O.
 * The cache holds one reference to each batch's buffer, and each read takes another. A reader releases its reference if
 * it knows when it is done, and otherwise leaves the buffer to the garbage collector.
 */
import type { Offset } from "../base/ids.ts";
import { LIMITS } from "../base/limits.ts";
import { RecordBatch } from "../records/record_batch.ts";

/**
 * A batch that occupies less than this share of its buffer is copied, because a view would retain the entire buffer.
 */
const SHARE_MIN = 0.2;
/**
 * A batch up to this size is always copied, because the request objects that a view retains are larger than the batch.
 */
const SMALL_BYTES_MAX = 1_000;
/** The object overhead of such a copy. */
export const SMALL_BATCH_OVERHEAD_BYTES = 256;

/**
 * A cached batch and the memory charged to it. Consecutive batches that share a buffer (frames from one socket read)
 * are charged for the entire buffer once, on the last of them.
 */
interface CachedBatch {
  readonly batch: RecordBatch;
  heldBytes: number;
}

/** The memory limit for all tail caches of a broker. Evicts from the least recently appended log first. */
export class TailCacheBudget {
  readonly bytesMax: number;
  usedBytes = 0;
  /** Least recently appended first. */
  readonly #caches = new Set<TailCache>();
  #newest: TailCache | null = null;

  constructor(bytesMax: number = LIMITS.brokerTailCacheBytesMax) {
    this.bytesMax = bytesMax;
  }

  onAppend(cache: TailCache, bytes: number): void {
    this.usedBytes += bytes;
    if (cache !== this.#newest) {
      this.#caches.delete(cache);
      this.#caches.add(this.#newest = cache);
    }
    if (this.usedBytes <= this.bytesMax) return;
    for (const oldest of this.#caches) {
      if (this.usedBytes <= this.bytesMax) break;
      oldest.evict(this.usedBytes - this.bytesMax);
      if (oldest.isEmpty) this.forget(oldest);
    }
  }

  forget(cache: TailCache): void {
    if (cache === this.#newest) this.#newest = null;
    this.#caches.delete(cache);
  }
}

export class TailCache {
  readonly #budget: TailCacheBudget;
  readonly #bytesMax: number;
  /** Contiguous in offset. A ring buffer would avoid the shifts, but they cost less than one map entry per batch. */
  #batches: CachedBatch[] = [];
  /** The index of the first live batch, so that an eviction does not have to shift the array. */
  #first = 0;
  #bytes = 0;

  constructor(budget: TailCacheBudget, bytesMax: number = LIMITS.tailCacheBytesMax) {
    this.#budget = budget;
    this.#bytesMax = bytesMax;
  }

  get isEmpty(): boolean {
    return this.#first === this.#batches.length;
  }

  /** The first cached offset, or null. */
  get startOffset(): Offset | null {
    return this.#batches[this.#first]?.batch.baseOffset ?? null;
  }

  /**
   * Batches from `unsentOffset` on will be read soon, so they may exceed the size limit by up to
   * `tailCacheUnsentBytesMax`.
   */
  append(batch: RecordBatch, unsentOffset: Offset = Infinity): void {
    const { bytes } = batch;
    const before = this.isEmpty ? undefined : this.#batches.at(-1);
    const isSmall = bytes.length <= SMALL_BYTES_MAX;
    let heldBytes = isSmall ? bytes.length + SMALL_BATCH_OVERHEAD_BYTES : bytes.buffer.byteLength;
    let addedBytes = heldBytes;
    let kept = batch;
    if (isSmall) {
      kept = new RecordBatch(new Uint8Array(bytes));
    } else if (before !== undefined && before.batch.bytes.buffer === bytes.buffer) {
      before.heldBytes = addedBytes = 0;
    } else if (bytes.length < heldBytes * SHARE_MIN) {
      kept = new RecordBatch(bytes.slice());
      heldBytes = addedBytes = bytes.length;
    }
    kept.refCount?.hold();
    this.#batches.push({ batch: kept, heldBytes });
    this.#bytes += addedBytes;
    this.#budget.onAppend(this, addedBytes);
    if (this.#bytes > this.#bytesMax) this.evict(this.#bytes - this.#bytesMax, unsentOffset);
    const excessBytes = this.#bytes - this.#bytesMax - LIMITS.tailCacheUnsentBytesMax;
    if (excessBytes > 0) this.evict(excessBytes);
  }

  /**
   * Returns complete batches below `upTo`, starting with the one that contains `from`, up to `maxBytes`. Returns null
   * if `from` is not cached. Takes a reference to each batch for the caller.
   */
  read(from: Offset, maxBytes: number, upTo: Offset): RecordBatch[] | null {
    const startOffset = this.startOffset;
    if (startOffset === null || from < startOffset) return null;
    // Followers and tailing consumers read near the end. Each probe is a CPU cache miss, so search from there.
    let high = this.#batches.length;
    let low = high;
    for (let step = 1; low > this.#first; step *= 2) {
      low = Math.max(this.#first, low - step);
      if (this.#batches[low]!.batch.baseOffset <= from) break;
      high = low;
    }
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (this.#batches[middle]!.batch.lastOffset < from) low = middle + 1;
      else high = middle;
    }
    const found: RecordBatch[] = [];
    let bytes = 0;
    for (let at = low; at < this.#batches.length; at += 1) {
      const { batch } = this.#batches[at]!;
      if (batch.endOffset > upTo || (bytes > 0 && bytes + batch.sizeBytes > maxBytes)) break;
      bytes += batch.sizeBytes;
      batch.refCount?.hold();
      found.push(batch);
    }
    return found;
  }

  /**
   * Returns the bytes from the batch that contains `from` to the end, or Infinity if they exceed `bytesMax` or are not
   * all cached.
   */
  bytesFrom(from: Offset, bytesMax: number): number {
    let bytes = 0;
    for (let at = this.#batches.length - 1; at >= this.#first; at -= 1) {
      const { batch } = this.#batches[at]!;
      bytes += batch.sizeBytes;
      if (bytes > bytesMax) break;
      if (batch.baseOffset <= from) return bytes;
    }
    return Infinity;
  }

  /** Evicts the oldest batches until `bytes` are freed. Never evicts a batch that ends above `upTo`. */
  evict(bytes: number, upTo: Offset = Infinity): void {
    let freed = 0;
    let first = this.#first;
    for (; freed < bytes && first < this.#batches.length; first += 1) {
      const { batch, heldBytes } = this.#batches[first]!;
      if (upTo !== Infinity && batch.endOffset > upTo) break;
      freed += heldBytes;
    }
    this.#dropTo(first, freed);
  }

  /** Evicts the batches that end at or before `offset`, after compaction has rewritten them. */
  dropBefore(offset: Offset): void {
    let freed = 0;
    let first = this.#first;
    for (; first < this.#batches.length && this.#batches[first]!.batch.endOffset <= offset; first += 1) {
      freed += this.#batches[first]!.heldBytes;
    }
    this.#dropTo(first, freed);
  }

  #dropTo(first: number, freed: number): void {
    for (let at = this.#first; at < first; at += 1) this.#batches[at]!.batch.refCount?.release();
    this.#first = first;
    this.#release(freed);
    if (this.#first === this.#batches.length) {
      this.#batches = [];
      this.#first = 0;
    } else if (this.#first > 64 && this.#first * 2 > this.#batches.length) {
      this.#batches.splice(0, this.#first);
      this.#first = 0;
    } else {
      // Overwrite the evicted slots so that their buffers can be collected.
      for (let at = this.#first - 1; at >= 0 && this.#batches[at] !== EVICTED; at -= 1) this.#batches[at] = EVICTED;
    }
  }

  truncateFrom(offset: Offset): void {
    let freed = 0;
    while (!this.isEmpty && this.#batches.at(-1)!.batch.endOffset > offset) {
      const { batch, heldBytes } = this.#batches.pop()!;
      batch.refCount?.release();
      const before = this.isEmpty ? undefined : this.#batches.at(-1)!;
      if (before !== undefined && before.batch.bytes.buffer === batch.bytes.buffer) before.heldBytes = heldBytes;
      else freed += heldBytes;
    }
    this.#release(freed);
  }

  clear(): void {
    this.#dropTo(this.#batches.length, this.#bytes);
    this.#budget.forget(this);
  }

  #release(bytes: number): void {
    this.#bytes -= bytes;
    this.#budget.usedBytes -= bytes;
  }
}

const EVICTED: CachedBatch = { batch: new RecordBatch(new Uint8Array(61)), heldBytes: 0 };
