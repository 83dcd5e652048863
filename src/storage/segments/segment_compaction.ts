/** How segments in files are compacted: the group is written beside them and takes their place whole (`swap_compacted.ts`). */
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
      this.#storage.noteRead(segment);
    }
    return { first: segment.firstTimestamp, newest: segment.maxTimestamp };
  }

  /** Neither slot of the recovery point may name a segment that is about to become part of another. */
  prepare(endOffset: Offset): Promise<void> {
    return this.log.checkpointAt(endOffset);
  }

  /** Fails unless the batches are what was stored: offsets, epochs, gaps, end. */
  async scan(
    segment: Segment,
    pace: CompactionThrottle,
    onBatch: (batch: RecordBatch) => Promise<void>,
  ): Promise<void> {
    const { disk, epochs, startOffset } = this.#storage;
    const { compacted, baseOffset, endOffset, sizeBytes, logPath } = segment;
    pace.check();
    const file = await disk.open(logPath, "read");
    try {
      const options = { from: 0, to: sizeBytes, expectedOffset: baseOffset, epochMin: -1 };
      const scanner = new SegmentScanner(file, {
        ...options,
        contiguous: compacted === null,
        overwrites: true,
      });
      const summary = new CompactedSummary();
      for (let piece = await scanner.next(); piece !== null; piece = await scanner.next()) {
        pace.check();
        for (const { batch, position } of piece) {
          const known = epochs.epochAt(Math.max(batch.baseOffset, startOffset));
          if (batch.leaderEpoch !== known && batch.endOffset > startOffset) {
            throw corruption(logPath, position, `epoch ${batch.leaderEpoch} where the checkpoint says ${known}`);
          }
          summary.add(batch);
          await onBatch(batch);
        }
        // Walking records is the work, and is counted where it is done; a checksum is little beside it.
        const pause = pace.spend(LIMITS.compactionSliceBytes / 8);
        if (pause !== null) await pause;
      }
      const { fault, position, nextOffset } = scanner.end;
      if (fault !== null) throw corruption(logPath, position, fault);
      if (nextOffset !== endOffset) {
        throw corruption(logPath, position, `it ends at ${nextOffset}, not at ${endOffset}`);
      }
      if (compacted !== null && !summary.isOf(compacted)) {
        throw corruption(logPath, 0, "its batches are not those that compaction wrote");
      }
    } finally {
      await file.close();
    }
  }

  async rewrite(group: readonly Segment[], pace: CompactionThrottle): Promise<GroupRewriter> {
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
      swapIn: (compactedOffset) => this.#swapIn(group, writer, compactedOffset, pace),
      discard: () => writer.discard(),
    };
  }

  async #swapIn(
    sources: readonly Segment[],
    written: CompactedSegmentWriter,
    compactedOffset: Offset,
    pace: CompactionThrottle,
  ): Promise<void> {
    const storage = this.#storage;
    await storage.segmentsMutex.run(async () => {
      try {
        pace.check();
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

  async storeCompactedOffset(compactedOffset: Offset, pace: CompactionThrottle): Promise<void> {
    const storage = this.#storage;
    await storage.segmentsMutex.run(async () => {
      pace.check();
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

/** Writes the segment that takes the place of a group, under a name that the next start removes. */
export class CompactedSegmentWriter {
  readonly segment: Segment;
  readonly path: string;
  readonly #storage: SegmentStorage;
  readonly #endOffset: Offset;
  readonly #summary = new CompactedSummary();
  #file: DiskFile | null = null;
  /** Copies of the batches that are not written yet: the scan reads its next piece over the originals. */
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
    this.segment.noteAppended(batch, this.#storage.settings.indexIntervalBytes);
    this.#unwritten.bytes(batch.bytes);
    if (this.#unwritten.at >= LIMITS.segmentReadBytes) await this.#write();
  }

  /** Everything is on the disk; the segment can be read, under its old name, from now on. */
  async finish(): Promise<void> {
    await this.#write();
    await this.#file!.sync();
    await this.#closeFile();
    const { endOffset, batches, checksum, sizeBytes } = this.#summary;
    assert(endOffset === this.#endOffset, () => `a compacted segment ends at ${endOffset}, not at ${this.#endOffset}`);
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

  /** Leaves nothing behind, as far as the disk lets it; the next start removes the rest. */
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
