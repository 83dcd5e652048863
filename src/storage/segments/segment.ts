/**
 * One log segment: its `.log` file and two indexes. Only the active segment is appended to. A sealed segment is
 * immutable, and its files are opened on demand.
 *
 * The files use Kafka's names and formats: `<data>/<topic>-<partition>/<20 digits>.{log,index,timeindex}`,
 * `leader-epoch-checkpoint`, `partition.metadata`, and `meta.properties` (with the extra line `sentinel.format`).
 * `npm run test:interop` verifies them with Kafka's `DumpLogSegments`.
 *
 * Indexes are derived data. They are validated on load, checked against the batch that an entry points to, and rebuilt
 * from the log if they are wrong. The v2 batch CRC does not cover the offset, length or epoch, so offsets must be
 * contiguous and epochs must match the leader epoch checkpoint. One case is undetectable: a stale sector that holds an
 * older batch with the same offset and epoch, which requires a truncation followed by a rewrite.
 */
import { type Offset, OFFSET_MAX, type TimestampMs } from "../../base/ids.ts";
import { assert } from "../../base/assert.ts";
import { PlatformError } from "../../base/errors.ts";
import type { Disk, DiskFile } from "../../platform/disk.ts";
import { BATCH_HEADER_BYTES, type RecordBatch } from "../../records/record_batch.ts";
import { checkCompacted } from "./check_segment.ts";
import type { CompactedSegment } from "./compaction_checkpoint.ts";
import { corruption } from "../corruption.ts";
import { ignoreDiskFull } from "../write_errors.ts";
import { scanSegment } from "./scan_segment.ts";
import { segmentFileName } from "./segment_file_name.ts";
import { SegmentIndexes } from "./segment_indexes.ts";
import { SegmentReader } from "./segment_reader.ts";

/**
 * Kafka's default `index.interval.bytes`. Used when a reader, which does not know the topic config, rebuilds an index.
 */
const INDEX_INTERVAL_BYTES_DEFAULT = 4_096;

/** Where a replay starts. */
export interface ReplayStart {
  readonly from: number;
  /** The expected base offset of the first batch. Null at an index entry, which does not store it. */
  readonly offset: Offset | null;
  /** The expected last offset of the first batch. Null at the start of the file. */
  readonly lastOffset: Offset | null;
}

export class Segment {
  readonly directory: string;
  readonly baseOffset: Offset;
  readonly indexes: SegmentIndexes;
  readonly reader: SegmentReader;
  /** The size of the complete batches in the file. */
  sizeBytes = 0;
  /** Offset after the last batch in the file. */
  endOffset: Offset;
  /** The max timestamp so far and the last offset of the batch that contains it. -1 if there are no records. */
  maxTimestamp: TimestampMs = -1;
  maxTimestampOffset: Offset = -1;
  /** The max timestamp of the first batch, from which `segment.ms` is measured. -1 if there are no records. */
  firstTimestamp: TimestampMs = -1;
  /** The checkpoint entry of a segment that compaction wrote, otherwise null. */
  compacted: CompactedSegment | null = null;
  /** True once another segment has replaced this one. Reads from it are then invalid. */
  isRetired = false;

  readonly #disk: Disk;
  #file: DiskFile | null = null;
  #isWritable = false;
  /** Whether the in-memory indexes are complete. Those of a sealed segment are loaded on demand. */
  #loaded = false;
  #loading: Promise<void> | null = null;
  /**
   * A compacted segment is verified in full before its first read, which is the only way to tell its gaps from
   * corruption.
   */
  #isCompactedChecked = false;
  /** The number of active readers. The file stays open while there are any. */
  #readers = 0;
  #onNoReaders: (() => void)[] = [];

  constructor(disk: Disk, directory: string, baseOffset: Offset, endOffset: Offset = baseOffset) {
    this.#disk = disk;
    this.directory = directory;
    this.baseOffset = baseOffset;
    this.endOffset = endOffset;
    this.indexes = new SegmentIndexes(disk, directory, baseOffset);
    this.reader = new SegmentReader(this);
  }

  get logPath(): string {
    return `${this.directory}/${segmentFileName(this.baseOffset, "log")}`;
  }

  /** The `.log` file. Only the log that owns the segment writes to it. */
  get file(): DiskFile {
    assert(this.#file !== null, () => `segment ${this.logPath} is not open`);
    return this.#file;
  }

  get hasReaders(): boolean {
    return this.#readers > 0;
  }

  /**
   * Creates the file of an empty segment, or truncates one left by an earlier attempt. The caller must sync the
   * directory.
   */
  async create(): Promise<void> {
    await this.openForWriting();
    await this.file.truncate(0);
    this.#loaded = true;
  }

  /** Opens the file of the active segment for writing. Does not load the indexes. */
  async openForWriting(): Promise<void> {
    if (this.#file !== null && this.#isWritable) return;
    const opened = await this.#disk.open(this.logPath, "write");
    const previous = this.#file;
    this.#file = opened;
    this.#isWritable = true;
    if (previous === null) return;
    // Active readers may still be using the previous descriptor.
    if (this.#readers === 0) await previous.close();
    else this.#onNoReaders.push(() => void previous.close().catch(ignore));
  }

  /** Runs `work` while holding the file open. Loads a sealed segment first. */
  async withReader<Result>(work: () => Promise<Result>): Promise<Result> {
    this.#readers += 1;
    try {
      await this.#load();
      return await work();
    } finally {
      this.#readers -= 1;
      if (this.#readers === 0) { for (const noReaders of this.#onNoReaders.splice(0)) noReaders(); }
    }
  }

  // -- Appending --------------------------------------------------------------------------------------------------

  /** Updates the size, timestamps and indexes after a batch was written at the end of the file. */
  recordAppended(batch: RecordBatch, indexIntervalBytes: number): void {
    const position = this.sizeBytes;
    const { lastOffset, maxTimestamp } = batch;
    if (position === 0) this.firstTimestamp = maxTimestamp;
    // A batch that compaction has emptied keeps its timestamp for the producer state, but no record has that timestamp.
    if (maxTimestamp > this.maxTimestamp && batch.hasVisibleRecords) {
      this.maxTimestamp = maxTimestamp;
      this.maxTimestampOffset = lastOffset;
    }
    this.indexes.maybeAppend({ lastOffset, position }, indexIntervalBytes, this.#largest);
    this.sizeBytes = position + batch.sizeBytes;
    this.endOffset = batch.endOffset;
  }

  /** Adds the final time index entry and syncs both index files, so that recovery can trust them. */
  async finishIndexes(): Promise<void> {
    this.indexes.appendFinalTimeEntry(this.#largest);
    await this.indexes.store({ durable: true });
  }

  // -- Recovery ---------------------------------------------------------------------------------------------------

  /**
   * Loads the index entries below `trustedBytes` and returns where the replay must start: at the last indexed batch, or
   * at position 0.
   */
  async beginReplay(fileBytes: number, trustedBytes: number): Promise<ReplayStart> {
    this.sizeBytes = fileBytes;
    this.endOffset = OFFSET_MAX;
    if (!(await this.indexes.load(fileBytes, OFFSET_MAX))) return this.beginReplayWithoutIndexes();
    const { offsets } = this.indexes;
    // Validate the last time entry before truncating the index too. Otherwise an entry with a corrupt offset beyond the
    // end would be dropped silently, along with the segment's max timestamp.
    if (!(await this.#isLastTimeEntryValid())) return this.beginReplayWithoutIndexes();
    offsets.truncateFrom(trustedBytes);
    this.indexes.truncateFrom(trustedBytes, (offsets.last()?.lastOffset ?? -1) + 1);
    this.#loaded = true;
    if (!(await this.#isLastTimeEntryValid())) return this.beginReplayWithoutIndexes();
    return this.#replayStart();
  }

  async #isLastTimeEntryValid(): Promise<boolean> {
    const time = this.indexes.times.last();
    return time === null || await this.reader.hasBatch(time.lastOffset, time.timestamp);
  }

  /** Like `beginReplay`, but discards the indexes and starts at position 0. */
  beginReplayWithoutIndexes(): ReplayStart {
    this.indexes.clear();
    this.#loaded = true;
    return this.#replayStart();
  }

  #replayStart(): ReplayStart {
    this.#loadMaxTimestamp();
    this.firstTimestamp = -1;
    const last = this.indexes.offsets.last();
    if (last === null) return { from: 0, offset: this.baseOffset, lastOffset: null };
    return { from: last.position, offset: null, lastOffset: last.lastOffset };
  }

  /** Called if the replay found no valid batch. */
  becomeEmpty(): void {
    this.sizeBytes = 0;
    this.endOffset = this.baseOffset;
  }

  /** Records a replayed batch. The first one may already be in the index. */
  recordReplayed(batch: RecordBatch, position: number, indexIntervalBytes: number): void {
    this.sizeBytes = position;
    this.recordAppended(batch, indexIntervalBytes);
  }

  /** Reads the max timestamp of the first batch, which `segment.ms` needs, if the replay started after that batch. */
  async loadFirstTimestamp(): Promise<void> {
    if (this.firstTimestamp >= 0 || this.sizeBytes === 0) return;
    const header = new Uint8Array(BATCH_HEADER_BYTES);
    if (await this.file.readAt(0, header) < header.length) return;
    this.firstTimestamp = Number(new DataView(header.buffer).getBigInt64(35));
  }

  // -- Reading ----------------------------------------------------------------------------------------------------

  async openForReading(): Promise<void> {
    if (this.#file !== null) return;
    const opened = await this.#disk.open(this.logPath, "read");
    if (this.#file === null) {
      this.#file = opened;
      this.#isWritable = false;
    } else await opened.close();
  }

  /** Takes over the open file that compaction wrote, before it is renamed. All its batches must have been recorded. */
  adoptCompacted(file: DiskFile, compacted: CompactedSegment): void {
    assert(
      this.#file === null && this.sizeBytes === compacted.sizeBytes,
      "a compacted segment must be adopted once, after all its batches are recorded",
    );
    this.#file = file;
    this.#loaded = true;
    this.compacted = compacted;
  }

  /** The scrubber has found corruption: the next read checks a compacted segment against its summary again. */
  invalidateChecks(): void {
    this.reader.clearHints();
    if (this.compacted === null) return;
    this.#isCompactedChecked = false;
    this.#loaded = false;
  }

  /** Marks the segment as replaced. Resolves when the last reader has finished and the file is closed. */
  async retire(): Promise<void> {
    this.isRetired = true;
    await this.closeAfterReaders();
  }

  /** Opens a sealed segment's file and loads or rebuilds its indexes. */
  #load(): Promise<void> {
    if (this.#loaded && this.#file !== null) return Promise.resolve();
    this.#loading ??= this.#openAndLoad();
    return this.#loading;
  }

  async #openAndLoad(): Promise<void> {
    try {
      await this.openForReading();
      if (this.compacted !== null && !this.#isCompactedChecked) {
        await checkCompacted(this);
        this.#isCompactedChecked = true;
      }
      if (!this.#loaded && !(await this.#loadIndexes())) await this.rebuildIndexes();
      this.#loaded = true;
    } catch (thrown) {
      await this.closeFile();
      throw thrown;
    } finally {
      this.#loading = null;
    }
  }

  /**
   * Returns false if the index files do not match the log. Verifies the last time entry, because retention and
   * timestamp lookups rely on it.
   */
  async #loadIndexes(): Promise<boolean> {
    if (!(await this.indexes.load(this.sizeBytes, this.endOffset))) return false;
    const time = this.indexes.times.last();
    if (time === null || !(await this.reader.hasBatch(time.lastOffset, time.timestamp))) return false;
    if (await this.#hasNewerBatchAfterIndex(time.timestamp)) return false;
    this.#loadMaxTimestamp();
    return true;
  }

  /**
   * Whether a batch after the last index entry has a larger timestamp, which means that the time index is incomplete.
   */
  async #hasNewerBatchAfterIndex(timestamp: TimestampMs): Promise<boolean> {
    const from = this.indexes.offsets.last()?.position ?? 0;
    const options = { from, to: this.sizeBytes, expectedOffset: null, epochMin: -1, contiguous: false };
    const end = await scanSegment(
      this.file,
      options,
      (batch) => batch.maxTimestamp > timestamp && batch.hasVisibleRecords ? "newer" : null,
    );
    return end.error !== null;
  }

  /** Scans the entire file and rewrites both indexes. Used when they are missing or wrong. */
  async rebuildIndexes(indexIntervalBytes = INDEX_INTERVAL_BYTES_DEFAULT): Promise<void> {
    const rebuilt = new Segment(this.#disk, this.directory, this.baseOffset);
    do {
      // The active segment can grow during the scan, and the new index must reach its end.
      const end = await scanSegment(
        this.file,
        { from: rebuilt.sizeBytes, to: this.sizeBytes, expectedOffset: null, epochMin: -1, contiguous: false },
        (batch, position) => {
          rebuilt.recordReplayed(batch, position, indexIntervalBytes);
          return null;
        },
      );
      if (end.error !== null) throw corruption(this.logPath, end.position, end.error);
    } while (rebuilt.sizeBytes < this.sizeBytes);
    this.indexes.adopt(rebuilt.indexes);
    this.maxTimestamp = rebuilt.maxTimestamp;
    this.maxTimestampOffset = rebuilt.maxTimestampOffset;
    this.reader.clearHints();
    this.#loaded = true;
    try {
      await this.finishIndexes();
    } catch (thrown) {
      // The in-memory indexes are enough for the reader. The next append reports a full disk.
      if (!(thrown instanceof PlatformError)) throw thrown;
    }
  }

  // -- Truncating and closing ---------------------------------------------------------------------------------------

  /** Truncates the file and the indexes at `position`, where `endOffset` starts. Does not sync the file. */
  async truncateFrom(position: number, endOffset: Offset): Promise<void> {
    await this.file.truncate(position);
    this.indexes.truncateFrom(position, endOffset);
    this.reader.clearHints();
    this.sizeBytes = position;
    this.endOffset = endOffset;
    this.#loadMaxTimestamp();
    if (position === 0) this.firstTimestamp = -1;
    // A sealed segment that becomes active again needs its first timestamp for time-based rolls.
    else await this.loadFirstTimestamp();
    const from = this.indexes.offsets.last()?.position ?? 0;
    await scanSegment(
      this.file,
      { from, to: position, expectedOffset: null, epochMin: -1, contiguous: false },
      (batch) => {
        if (batch.maxTimestamp > this.maxTimestamp && batch.hasVisibleRecords) {
          this.maxTimestamp = batch.maxTimestamp;
          this.maxTimestampOffset = batch.lastOffset;
        }
        return null;
      },
    );
    await this.indexes.truncateOffsetFile();
    await ignoreDiskFull(() => this.indexes.store({ durable: false }));
  }

  get #largest(): { readonly timestamp: TimestampMs; readonly lastOffset: Offset } {
    return { timestamp: this.maxTimestamp, lastOffset: this.maxTimestampOffset };
  }

  /** Takes the max timestamp from the last time index entry. */
  #loadMaxTimestamp(): void {
    const time = this.indexes.times.last();
    this.maxTimestamp = time?.timestamp ?? -1;
    this.maxTimestampOffset = time?.lastOffset ?? -1;
  }

  /** Closes the file and drops the in-memory indexes. The next read reloads them. */
  async unload(): Promise<void> {
    // Clear before the first await, so that a concurrent reader reloads instead of seeing partial state.
    this.#loaded = false;
    this.indexes.clear();
    this.reader.clearHints();
    await this.closeFile();
  }

  async closeFile(): Promise<void> {
    const file = this.#file;
    this.#file = null;
    if (file !== null) await file.close();
  }

  /** Closes the file after the last reader has finished. */
  async closeAfterReaders(): Promise<void> {
    if (this.#readers > 0) await new Promise<void>((resolve) => this.#onNoReaders.push(resolve));
    await this.closeFile();
  }

  /**
   * Closes and deletes all three files after the last reader has finished. The caller must already have removed the
   * segment from its list. The `.log` file is deleted last. Recovery deletes indexes that have no `.log` file.
   */
  async remove(): Promise<void> {
    await this.closeAfterReaders();
    for (const path of [this.indexes.path("timeindex"), this.indexes.path("index"), this.logPath]) {
      if (await this.#disk.status(path) !== null) await this.#disk.remove(path);
    }
  }
}

function ignore(): void {}
