/**
 * Compaction for the segment engine. Each segment group is rewritten to a new file, which then replaces the group
 * atomically (`swap_compacted.ts`).
 */
import { assert } from "../../base/assert.ts";
import { SentinelError } from "../../base/errors.ts";
import type { Offset } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import { ByteWriter } from "../../bytes/byte_writer.ts";
import type { DiskFile } from "../../platform/disk.ts";
import type { RecordBatch } from "../../records/record_batch.ts";
import type { CompactableLog, GroupRewriter, SegmentTimes } from "../compaction/compactable_log.ts";
import type { CompactionThrottle } from "../compaction/log_compactor.ts";
import { corruption } from "../corruption.ts";
import type { OpenLog } from "../log_storage.ts";
import type { LogSettings } from "../partition_log.ts";
import { type CompactedSegment, CompactedSummary } from "./compaction_checkpoint.ts";
import { SegmentScanner } from "./scan_segment.ts";
import { Segment } from "./segment.ts";
import { compactedFileName } from "./segment_file_name.ts";
import type { SegmentStorage } from "./segment_storage.ts";
import { compactedOf, storeOrFail, swapCompacted } from "./swap_compacted.ts";

export class SegmentCompaction implements CompactableLog<Segment> {
  readonly log: OpenLog;
  readonly #storage: SegmentStorage;
  readonly #retiring = new Set<Promise<void>>();

  constructor(storage: SegmentStorage, log: OpenLog) {
    this.#storage = storage;
    this.log = log;
  }

  get name(): string {
    return this.#storage.name;
  }

  get settings(): LogSettings {
    return this.#storage.settings;
  }

  get startOffset(): Offset {
    return this.#storage.startOffset;
  }

  get segments(): readonly Segment[] {
    return this.#storage.segments;
  }

  get compactedOffset(): Offset {
    return this.#storage.compactionCheckpoint.current.compactedOffset;
  }

  async timesOf(segment: Segment): Promise<SegmentTimes> {
    if (segment.isRetired) return { first: -1, newest: -1 };
    if (segment.firstTimestamp < 0 || segment.maxTimestamp < 0) {
      await segment.withReader(() => segment.loadFirstTimestamp());
      this.#storage.markUsed(segment);
    }
    return { first: segment.firstTimestamp, newest: segment.maxTimestamp };
  }

  /** Neither recovery point slot may refer to a segment that is about to be merged into another. */
  prepare(endOffset: Offset): Promise<void> {
    return this.log.checkpointAt(endOffset);
  }

  /** Also verifies the offsets, epochs, gaps and end offset of the segment. */
  async scan(
    segment: Segment,
    throttle: CompactionThrottle,
    onBatch: (batch: RecordBatch) => Promise<void>,
  ): Promise<void> {
    const { disk, epochs, startOffset } = this.#storage;
    const { compacted, baseOffset, endOffset, sizeBytes, logPath } = segment;
    throttle.check();
    const file = await disk.open(logPath, "read");
    try {
      const options = { from: 0, to: sizeBytes, expectedOffset: baseOffset, epochMin: -1 };
      const scanner = new SegmentScanner(file, {
        ...options,
        contiguous: compacted === null,
        reusesBuffer: true,
      });
      const summary = new CompactedSummary();
      for (let chunk = await scanner.next(); chunk !== null; chunk = await scanner.next()) {
        throttle.check();
        for (const { batch, position } of chunk) {
          const known = epochs.epochAt(Math.max(batch.baseOffset, startOffset));
          if (batch.leaderEpoch !== known && batch.endOffset > startOffset) {
            throw corruption(
              logPath,
              position,
              `epoch ${batch.leaderEpoch}, but the leader epoch checkpoint expects ${known}`,
            );
          }
          summary.add(batch);
          await onBatch(batch);
        }
        // Parsing records dominates the cost and is charged separately. Charge only a little for the checksum.
        const pause = throttle.spend(LIMITS.compactionSliceBytes / 8);
        if (pause !== null) await pause;
      }
      const { error, position, nextOffset } = scanner.end;
      if (error !== null) throw corruption(logPath, position, error);
      if (nextOffset !== endOffset) {
        throw corruption(logPath, position, `the segment ends at offset ${nextOffset}, expected ${endOffset}`);
      }
      if (compacted !== null && !summary.matches(compacted)) {
        throw corruption(logPath, 0, "the batches do not match the compaction checkpoint");
      }
    } finally {
      await file.close();
    }
  }

  async rewrite(group: readonly Segment[], throttle: CompactionThrottle): Promise<GroupRewriter> {
    const writer = new CompactedSegmentWriter(this.#storage, group[0]!.baseOffset, group.at(-1)!.endOffset);
    try {
      await writer.open();
    } catch (thrown) {
      await writer.discard().catch(ignore);
      throw thrown;
    }
    return {
      put: async (_batch, kept) => {
        if (kept !== null) await writer.append(kept);
      },
      finish: async () => {
        await writer.finish();
        return writer.sizeBytes;
      },
      swapIn: (compactedOffset) => this.#swapIn(group, writer, compactedOffset, throttle),
      discard: () => writer.discard(),
    };
  }

  async #swapIn(
    sources: readonly Segment[],
    written: CompactedSegmentWriter,
    compactedOffset: Offset,
    throttle: CompactionThrottle,
  ): Promise<void> {
    const storage = this.#storage;
    await storage.segmentsMutex.run(async () => {
      try {
        throttle.check();
      } catch (thrown) {
        await written.discard().catch(ignore);
        throw thrown;
      }
      await swapCompacted(storage, sources, written, compactedOffset, {
        orFail: (work) => this.#orFail(work),
        onReplaced: (replaced) => this.#retire(replaced),
      });
      storage.assertContiguous();
    });
  }

  async storeCompactedOffset(compactedOffset: Offset, throttle: CompactionThrottle): Promise<void> {
    const storage = this.#storage;
    await storage.segmentsMutex.run(async () => {
      throttle.check();
      const checkpoint = { compactedOffset, segments: compactedOf(storage.segments) };
      await storeOrFail(storage, checkpoint, { orFail: (work) => this.#orFail(work) });
    });
  }

  async settle(): Promise<void> {
    await Promise.all(this.#retiring);
  }

  async #orFail(work: () => Promise<void>): Promise<void> {
    try {
      await work();
    } catch (thrown) {
      throw this.log.fail(thrown);
    }
  }

  #retire(sources: readonly Segment[]): void {
    this.#storage.forget(sources);
    for (const source of sources) {
      const retiring: Promise<void> = source.retire().then(ignore, ignore).then(() => {
        this.#retiring.delete(retiring);
      });
      this.#retiring.add(retiring);
    }
  }
}

function ignore(): void {}

/** Writes the replacement for a segment group to a `.cleaned` file, which recovery deletes. */
export class CompactedSegmentWriter {
  readonly segment: Segment;
  readonly path: string;
  readonly #storage: SegmentStorage;
  readonly #endOffset: Offset;
  readonly #summary = new CompactedSummary();
  #file: DiskFile | null = null;
  /** Copies of the batches that are not written yet, because the scanner reuses its buffer. */
  readonly #unwritten = new ByteWriter();
  #writtenBytes = 0;

  constructor(storage: SegmentStorage, baseOffset: Offset, endOffset: Offset) {
    this.#storage = storage;
    this.#endOffset = endOffset;
    this.segment = new Segment(storage.disk, storage.directory, baseOffset);
    this.path = `${storage.directory}/${compactedFileName(baseOffset, "cleaned")}`;
  }

  get sizeBytes(): number {
    return this.#summary.sizeBytes;
  }

  async open(): Promise<void> {
    this.#file = await this.#storage.disk.open(this.path, "write");
    // Remove the file that a stopped pass left under this name.
    await this.#file.truncate(0);
  }

  async append(batch: RecordBatch): Promise<void> {
    if (this.sizeBytes + batch.sizeBytes > LIMITS.segmentBytesMax) {
      const detail = `Cannot compact ${this.path}: the recompressed batches exceed ${LIMITS.segmentBytesMax} bytes`;
      throw new SentinelError("storage_error", detail);
    }
    this.#summary.add(batch);
    this.segment.recordAppended(batch, this.#storage.settings.indexIntervalBytes);
    this.#unwritten.bytes(batch.bytes);
    if (this.#unwritten.at >= LIMITS.segmentReadBytes) await this.#write();
  }

  /** Writes and syncs the remaining batches, and opens the segment for reading under its temporary name. */
  async finish(): Promise<void> {
    await this.#write();
    await this.#file!.sync();
    await this.#closeFile();
    const { endOffset, batches, checksum, sizeBytes } = this.#summary;
    assert(
      endOffset === this.#endOffset,
      () => `compacted segment ends at offset ${endOffset}, expected ${this.#endOffset}`,
    );
    const reader = await this.#storage.disk.open(this.path, "read");
    const compacted: CompactedSegment = {
      baseOffset: this.segment.baseOffset,
      endOffset,
      sizeBytes,
      batches,
      checksum,
    };
    this.segment.adoptCompacted(reader, compacted);
  }

  /** Closes and deletes the temporary file. If that fails, recovery deletes it. */
  async discard(): Promise<void> {
    await this.#closeFile();
    await this.segment.closeFile();
    await this.#storage.disk.remove(this.path);
  }

  async #closeFile(): Promise<void> {
    const file = this.#file;
    this.#file = null;
    await file?.close();
  }

  async #write(): Promise<void> {
    if (this.#unwritten.at === 0) return;
    await this.#file!.writeAt(this.#writtenBytes, [this.#unwritten.written]);
    this.#writtenBytes += this.#unwritten.at;
    this.#unwritten.at = 0;
  }
}
