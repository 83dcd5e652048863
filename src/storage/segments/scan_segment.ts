import type { Epoch, Offset } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import type { DiskFile } from "../../platform/disk.ts";
import { BATCH_LENGTH_END, isBatchParseError, parseRecordBatch, type RecordBatch } from "../../records/record_batch.ts";

/** Where a scan stopped, with the reason if it stopped before `to`. */
export interface ScanEnd {
  /** The position after the last valid batch. */
  readonly position: number;
  /** The offset that the next batch must have. */
  readonly nextOffset: Offset;
  readonly error: string | null;
}

export interface ScanOptions {
  readonly from: number;
  readonly to: number;
  /** The expected base offset of the first batch, or null to accept any. */
  readonly expectedOffset: Offset | null;
  /** The scan stops at a batch with a lower epoch, because epochs never decrease. */
  readonly epochMin: Epoch;
  /** False where compaction may have left gaps. */
  readonly contiguous: boolean;
  /** The size of one read. Default: `segmentReadBytes`. */
  readonly chunkBytes?: number;
  /**
   * Reads every chunk into the same buffer, so batches are valid only until the next chunk is requested. A new buffer
   * per chunk causes page faults that cost more than the checksum. Default: false.
   */
  readonly reusesBuffer?: boolean;
}

/** A batch and its position in the file. */
export interface PositionedBatch {
  readonly batch: RecordBatch;
  readonly position: number;
}

/**
 * Iterates over the batches of a segment between two positions. Verifies each CRC, and also that offsets are contiguous
 * and epochs do not decrease, because a stale or misdirected sector has a valid CRC. Reads in chunks and holds one
 * chunk, or one larger batch, in memory.
 */
export class SegmentScanner {
  readonly #file: Pick<DiskFile, "readAt">;
  readonly #options: ScanOptions;
  readonly #chunkBytesDefault: number;
  #chunkBytes: number;
  #buffer: Uint8Array = new Uint8Array(0);
  #position: number;
  #expectedOffset: Offset | null;
  #epochMin: Epoch;
  #error: string | null = null;

  constructor(file: Pick<DiskFile, "readAt">, options: ScanOptions) {
    this.#file = file;
    this.#options = options;
    this.#chunkBytesDefault = options.chunkBytes ?? LIMITS.segmentReadBytes;
    this.#chunkBytes = this.#chunkBytesDefault;
    this.#position = options.from;
    this.#expectedOffset = options.expectedOffset;
    this.#epochMin = options.epochMin;
  }

  /** The position after the last batch that `next` returned, and the error found there, if any. */
  get end(): ScanEnd {
    return { position: this.#position, nextOffset: this.#expectedOffset ?? 0, error: this.#error };
  }

  /**
   * Returns the next batches, or null at the end or at an invalid batch. The valid batches before it are returned
   * first.
   */
  async next(): Promise<readonly PositionedBatch[] | null> {
    while (this.#error === null && this.#position < this.#options.to) {
      const chunk = this.#allocateChunk(Math.min(this.#chunkBytes, this.#options.to - this.#position));
      const count = await this.#file.readAt(this.#position, chunk);
      const found = this.#parse(chunk, count);
      if (found.length > 0) return found;
    }
    return null;
  }

  #allocateChunk(bytes: number): Uint8Array {
    if (this.#options.reusesBuffer !== true || bytes > this.#buffer.length) this.#buffer = new Uint8Array(bytes);
    return this.#buffer.subarray(0, bytes);
  }

  #parse(chunk: Uint8Array, count: number): PositionedBatch[] {
    const found: PositionedBatch[] = [];
    const filled = chunk.subarray(0, count);
    const isLast = this.#position + count >= this.#options.to || count < chunk.length;
    let at = 0;
    while (at < count && this.#error === null) {
      const batch = parseRecordBatch(filled, at, {
        verifyCrc: true,
        batchBytesMax: LIMITS.batchBytesMax,
      });
      if (isBatchParseError(batch)) {
        if (batch.reason === "short" && !isLast) break;
        this.#error = batch.detail;
        break;
      }
      this.#error = this.#validateBatch(batch);
      if (this.#error !== null) break;
      found.push({ batch, position: this.#position });
      this.#epochMin = batch.leaderEpoch;
      this.#expectedOffset = batch.endOffset;
      this.#position += batch.sizeBytes;
      at += batch.sizeBytes;
    }
    if (count === 0) this.#error ??= "unexpected end of file";
    this.#chunkBytes = at === 0 && count >= BATCH_LENGTH_END ? batchBytesAt(chunk) : this.#chunkBytesDefault;
    return found;
  }

  #validateBatch(batch: RecordBatch): string | null {
    const offset = batch.baseOffset;
    const expected = this.#expectedOffset;
    if (expected !== null && (this.#options.contiguous ? offset !== expected : offset < expected)) {
      return `base offset ${offset}, expected ${expected}`;
    }
    return batch.leaderEpoch < this.#epochMin
      ? `epoch ${batch.leaderEpoch} follows the higher epoch ${this.#epochMin}`
      : null;
  }
}

/**
 * Scans batches like `SegmentScanner`. Stops at the first invalid batch, or when `onBatch` returns a reason to stop. A
 * batch is valid only until `onBatch` returns, because the buffer is reused.
 */
export async function scanSegment(
  file: Pick<DiskFile, "readAt">,
  options: ScanOptions,
  onBatch: (batch: RecordBatch, position: number) => string | null,
): Promise<ScanEnd> {
  const scanner = new SegmentScanner(file, { ...options, reusesBuffer: true });
  let nextOffset = options.expectedOffset ?? 0;
  for (let chunk = await scanner.next(); chunk !== null; chunk = await scanner.next()) {
    for (const { batch, position } of chunk) {
      const error = onBatch(batch, position);
      if (error !== null) return { position, nextOffset, error };
      nextOffset = batch.endOffset;
    }
  }
  return scanner.end;
}

/**
 * Returns the size of a batch that did not fit into the chunk. Its length field has been read and checked against the
 * limit.
 */
function batchBytesAt(chunk: Uint8Array): number {
  return new DataView(chunk.buffer).getInt32(8) + BATCH_LENGTH_END;
}
