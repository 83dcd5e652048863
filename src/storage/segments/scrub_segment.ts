/**
 * Verifies every batch of a sealed segment and compares the indexes with them, regardless of earlier checks. After a
 * corrupt batch the scan resumes at the next indexed batch, so that one bad sector does not hide another.
 */
import type { Epoch, Offset } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import type { DiskFile } from "../../platform/disk.ts";
import type { RecordBatch } from "../../records/record_batch.ts";
import { CompactedSummary } from "./compaction_checkpoint.ts";
import type { CompactedSegment } from "./compaction_checkpoint.ts";
import type { OffsetIndex } from "./offset_index.ts";
import { SegmentScanner } from "./scan_segment.ts";
import type { TimeIndex } from "./time_index.ts";

/** The expected properties of a sealed segment. */
export interface SealedSegment {
  readonly baseOffset: Offset;
  readonly endOffset: Offset;
  readonly sizeBytes: number;
  readonly compacted: CompactedSegment | null;
  /** Returns the expected epoch of a batch, or null if it is no longer known. */
  readonly epochOf: (batch: RecordBatch) => Epoch | null;
}

/** The indexes as stored on disk. Null if the file is missing or invalid. */
export interface StoredIndexes {
  readonly offsets: OffsetIndex | null;
  readonly times: TimeIndex | null;
}

interface SegmentError {
  readonly position: number;
  readonly detail: string;
}

export interface ScrubbedSegment {
  /** The corrupt locations in the `.log` file, in ascending order. */
  readonly errors: readonly SegmentError[];
  /** The first mismatch between each index and the batches, or null. */
  readonly offsetIndexError: string | null;
  readonly timeIndexError: string | null;
}

/** `fileBytes` is the actual size of the file. */
export async function scrubSegment(
  file: Pick<DiskFile, "readAt">,
  fileBytes: number,
  segment: SealedSegment,
  indexes: StoredIndexes,
): Promise<ScrubbedSegment> {
  return await new SegmentScrub(file, segment, indexes).run(fileBytes);
}

class SegmentScrub {
  readonly #file: Pick<DiskFile, "readAt">;
  readonly #segment: SealedSegment;
  readonly #indexes: StoredIndexes;
  readonly #summary = new CompactedSummary();
  readonly #errors: SegmentError[] = [];
  /** The next index entries to match against a batch. */
  #offsetEntry = 0;
  #timeEntry = 0;
  #offsetIndexError: string | null = null;
  #timeIndexError: string | null = null;

  constructor(file: Pick<DiskFile, "readAt">, segment: SealedSegment, indexes: StoredIndexes) {
    this.#file = file;
    this.#segment = segment;
    this.#indexes = indexes;
  }

  async run(fileBytes: number): Promise<ScrubbedSegment> {
    const { baseOffset, compacted, sizeBytes } = this.#segment;
    let from: { readonly position: number; readonly lastOffset: Offset | null } | null = {
      position: 0,
      lastOffset: null,
    };
    // Report a truncated file once, not again for each index entry beyond its end.
    while (from !== null && from.position < sizeBytes && (from.position === 0 || from.position < fileBytes)) {
      const error: SegmentError | null = await this.#scan(
        from.position,
        from.position === 0 ? baseOffset : null,
        from.lastOffset,
      );
      if (error === null) break;
      this.#errors.push(error);
      from = this.#errors.length < LIMITS.scrubCorruptionsPerFileMax ? this.#nextIndexedBatch(error.position) : null;
    }
    if (this.#errors.length > 0) return this.#result;
    if (compacted !== null && !this.#summary.matches(compacted)) {
      this.#errors.push({ position: 0, detail: "the batches do not match the compaction checkpoint" });
    }
    const { offsets } = this.#indexes;
    if (offsets !== null && this.#offsetEntry < offsets.count) {
      this.#offsetIndexError ??= `index entry ${offsets.last()!.lastOffset} points past the last batch`;
    }
    return this.#result;
  }

  get #result(): ScrubbedSegment {
    return { errors: this.#errors, offsetIndexError: this.#offsetIndexError, timeIndexError: this.#timeIndexError };
  }

  /** Scans to the end of the segment or to the first corruption. */
  async #scan(from: number, expectedOffset: Offset | null, lastOffset: Offset | null): Promise<SegmentError | null> {
    const { sizeBytes, endOffset, compacted } = this.#segment;
    const scanner = new SegmentScanner(this.#file, {
      from,
      to: sizeBytes,
      expectedOffset,
      epochMin: -1,
      contiguous: compacted === null,
      chunkBytes: LIMITS.scrubSliceBytes,
      reusesBuffer: true,
    });
    for (let chunk = await scanner.next(); chunk !== null; chunk = await scanner.next()) {
      for (const { batch, position } of chunk) {
        if (position === from && lastOffset !== null && batch.lastOffset !== lastOffset) {
          return { position, detail: `last offset ${batch.lastOffset}, but the index expects ${lastOffset}` };
        }
        const detail = this.#visit(batch, position);
        if (detail !== null) return { position, detail };
      }
    }
    const { position, nextOffset, error } = scanner.end;
    if (error !== null) return { position, detail: error };
    if (nextOffset === endOffset) return null;
    return {
      position,
      detail: `the segment ends at offset ${nextOffset}, but the next segment starts at ${endOffset}`,
    };
  }

  #visit(batch: RecordBatch, position: number): string | null {
    const { baseOffset, endOffset, epochOf } = this.#segment;
    if (batch.baseOffset < baseOffset || batch.endOffset > endOffset) {
      return `base offset ${batch.baseOffset} is outside the segment's range ${baseOffset}–${endOffset}`;
    }
    const epoch = epochOf(batch);
    if (epoch !== null && epoch !== batch.leaderEpoch) {
      return `epoch ${batch.leaderEpoch}, but the leader epoch checkpoint expects ${epoch}`;
    }
    this.#summary.add(batch);
    this.#checkOffsets(batch, position);
    this.#checkTimes(batch);
    return null;
  }

  #checkOffsets({ lastOffset }: RecordBatch, position: number): void {
    const { offsets } = this.#indexes;
    if (offsets === null || this.#offsetIndexError !== null) return;
    while (this.#offsetEntry < offsets.count) {
      const entry = offsets.at(this.#offsetEntry);
      if (entry.position > position) return;
      this.#offsetEntry += 1;
      // Entries that point into a corrupt region cannot be checked.
      const isMatch = entry.position === position && entry.lastOffset === lastOffset;
      if (isMatch || this.#errors.length > 0) continue;
      this.#offsetIndexError = `index entry ${entry.lastOffset}@${entry.position} does not match a batch`;
      return;
    }
  }

  #checkTimes({ lastOffset, maxTimestamp }: RecordBatch): void {
    const { times } = this.#indexes;
    if (times === null || this.#timeIndexError !== null) return;
    while (this.#timeEntry < times.count) {
      const entry = times.at(this.#timeEntry);
      if (entry.lastOffset > lastOffset) return;
      this.#timeEntry += 1;
      const isMatch = entry.lastOffset === lastOffset && entry.timestamp === maxTimestamp;
      if (isMatch || this.#errors.length > 0) continue;
      this.#timeIndexError = `index entry ${entry.timestamp}@${entry.lastOffset} does not match a batch`;
      return;
    }
  }

  /** Returns the first indexed batch after `position`. */
  #nextIndexedBatch(position: number): { readonly position: number; readonly lastOffset: Offset } | null {
    const { offsets } = this.#indexes;
    if (offsets === null || this.#offsetIndexError !== null) return null;
    for (let entry = this.#offsetEntry; entry < offsets.count; entry++) {
      const next = offsets.at(entry);
      if (next.position > position) return next;
    }
    return null;
  }
}
