/**
 * One pass of compaction over a log (Kafka's Cleaner.doClean), in either storage engine: first the newest offset of each
 * key of the dirty part goes into a map, as far as that has room; then all segments up to there are written anew, without
 * what the map knows to be superseded, and each takes the place of its sources.
 *
 * A batch is never merged with another and keeps its offsets, its producer and its sequences, also when it has fewer
 * records. The last batch of each segment stays, if need be without records, so that a segment always ends where the next
 * begins. Damage ends the pass: a record that is not seen may be one that counts.
 *
 * - The key map holds the keys themselves, not a hash of them as Kafka's does: two keys with one hash would lose a
 *   record, and whoever chooses keys can make MD5 collide. It is bounded (2,000,000 keys, 64 MiB); the rest is left for
 *   the next pass. The hash that finds the place in the table is seeded, so that nobody can prepare keys for it.
 * - A batch's checksum covers no offset, so where gaps are allowed nothing tells a gap from a flipped bit. Therefore
 *   `cleaner-checkpoint`: size, count of batches and a checksum over the uncovered header bytes of each segment that
 *   compaction wrote. A compacted segment is checked as a whole before its first read; a gap of anybody else's making
 *   is damage, everywhere. The file has a twin, so that one rotten sector does not take the partition.
 * - A compacted segment is written as `.cleaned`, synced, renamed to `.swap`, named in the checkpoint (the commit), and
 *   takes its sources' place then. A start finishes what the checkpoint names and removes what it does not. Readers
 *   keep their files, or try again. The active segment is never touched, appends do not wait.
 * - The last batch of each segment and of each active producer stays, without records if need be; an emptied batch has
 *   no time for indexes and searches. A damaged batch ends the pass and is told; nothing is dropped that was not read.
 * - Tombstones stay for `delete.retention.ms` after their first pass, by the delete horizon in the batch (KIP-534).
 *   Records without a key, from before a topic was compacted, go, as in Kafka.
 */
import type { Offset, ProducerId } from "../../base/ids.ts";
import type { RecordBatch } from "../../records/record_batch.ts";
import { LIMITS } from "../../base/limits.ts";
import { RecordCursor } from "../../records/record_cursor.ts";
import type { CompactionBounds, CompactionResult, CompactionSettings, CompactionTools } from "../log_compaction.ts";
import type { CompactableLog, CompactableSegment } from "./compactable_log.ts";
import type { CompactionThrottle } from "./log_compactor.ts";
import { type CompactionPlan, groupSegments } from "./compaction_plan.ts";
import {
  type BatchFilter,
  filterBatch,
  type OpenedRecords,
  openRecords,
  unreadable,
  withoutRecords,
} from "./filter_batch.ts";
import { OffsetMap } from "./offset_map.ts";

/** A horizon lies so far away at most: as a number it and every delta from it are exact. */
const DELETE_HORIZON_MS_MAX = 2 ** 52;

export interface PassOptions<Kind extends CompactableSegment> {
  readonly log: CompactableLog<Kind>;
  readonly settings: CompactionSettings;
  readonly plan: CompactionPlan<Kind>;
  readonly bounds: CompactionBounds;
  /** Last offsets of the producers that are active: those batches survive, for their sequences' sake. */
  readonly producers: ReadonlyMap<ProducerId, Offset>;
  readonly tools: CompactionTools;
  readonly pace: CompactionThrottle;
}

export class CompactionPass<Kind extends CompactableSegment> {
  readonly #options: PassOptions<Kind>;
  readonly #keys: OffsetMap;
  #readBytes = 0;
  #writtenBytes = 0;
  #removedRecords = 0;

  constructor(options: PassOptions<Kind>) {
    this.#options = options;
    const { keysMax = LIMITS.compactionKeysMax, keyBytesMax = LIMITS.compactionKeyBytesMax, seed } = options.tools;
    const { firstDirty, segments } = options.plan;
    const dirtyCount = Math.max(0, segments.at(-1)!.endOffset - firstDirty);
    const marked = { from: firstDirty, count: Math.min(dirtyCount, LIMITS.compactionMarksMax) };
    this.#keys = new OffsetMap({ keysMax, bytesMax: keyBytesMax, marked }, seed);
  }

  /** Of what is done so far. */
  result(outcome: CompactionResult["outcome"]): CompactionResult {
    return {
      outcome,
      compactedOffset: this.#options.log.compactedOffset,
      readBytes: this.#readBytes,
      writtenBytes: this.#writtenBytes,
      removedRecords: this.#removedRecords,
    };
  }

  async run(): Promise<void> {
    const { log, settings, plan, bounds, tools, pace } = this.#options;
    const mapEnd = await this.#fillMap();
    const filter: BatchFilter = {
      keys: this.#keys,
      mapEnd,
      nowMs: bounds.nowMs,
      tombstonesBelow: bounds.tombstonesBelow ?? Infinity,
      deleteHorizonMs: Math.min(DELETE_HORIZON_MS_MAX, bounds.nowMs + settings.deleteRetentionMs),
      compression: tools.compression,
      pace,
    };
    const groups = groupSegments(plan.segments.filter((segment) => segment.baseOffset < mapEnd), log.settings);
    let isStored = false;
    for (const [at, group] of groups.entries()) {
      const compactedOffset = at === groups.length - 1 ? mapEnd : log.compactedOffset;
      isStored = await this.#compactGroup(group, filter, compactedOffset);
    }
    if (!isStored) await log.storeCompactedOffset(mapEnd, pace);
  }

  /** Returns the offset of the first record that found no room, or where the dirty part ends. */
  async #fillMap(): Promise<Offset> {
    const { plan } = this.#options;
    let fullAt: Offset | null = null;
    for (const segment of plan.segments) {
      if (segment.endOffset <= plan.firstDirty) continue;
      await this.#scan(segment, async (batch) => {
        if (fullAt === null && this.#mayHaveKeys(batch)) fullAt = await this.#putKeys(batch);
      });
      if (fullAt !== null) return fullAt;
    }
    return plan.segments.at(-1)!.endOffset;
  }

  #mayHaveKeys(batch: RecordBatch): boolean {
    return !batch.isControl && batch.endOffset > this.#options.plan.firstDirty && !this.#isAborted(batch);
  }

  async #putKeys(batch: RecordBatch): Promise<Offset | null> {
    const { plan, tools, pace } = this.#options;
    const opened = await openRecords(batch, tools.compression);
    // A key of an unreadable batch must not take an older record away.
    if (opened === null || !(await this.#isReadable(batch, opened))) return null;
    const cursor = new RecordCursor(batch, opened.plain);
    while (cursor.next()) {
      const { keyStart, keyBytes, offset } = cursor;
      const isPut = keyBytes < 0 || offset < plan.firstDirty ||
        this.#keys.put(cursor.bytes, keyStart, keyStart + keyBytes, offset);
      if (!isPut) return offset;
      const pause = pace.spend(cursor.end - cursor.start);
      if (pause !== null) await pause;
    }
    if (cursor.fault !== null) throw unreadable(batch, cursor.fault);
    return null;
  }

  /** Whether an opened block holds the records that its batch says. Uncompressed records were checked before. */
  async #isReadable(batch: RecordBatch, { plain }: OpenedRecords): Promise<boolean> {
    if (plain === null) return true;
    const cursor = new RecordCursor(batch, plain);
    while (cursor.next()) {
      const pause = this.#options.pace.spend(cursor.end - cursor.start);
      if (pause !== null) await pause;
    }
    return cursor.fault === null;
  }

  /** Writes a group anew and swaps it in. False: everything stays as it is, and nothing was stored. */
  async #compactGroup(group: readonly Kind[], filter: BatchFilter, compactedOffset: Offset): Promise<boolean> {
    const { log, pace } = this.#options;
    const { endOffset } = group.at(-1)!;
    const rewriter = await log.rewrite(group, pace);
    try {
      let isChanged = group.length > 1;
      for (const segment of group) {
        await this.#scan(segment, async (batch) => {
          const kept = await this.#filter(batch, endOffset, filter);
          if (kept !== batch) isChanged = true;
          await rewriter.put(batch, kept);
        });
      }
      if (!isChanged) {
        await rewriter.discard();
        return false;
      }
      this.#writtenBytes += await rewriter.finish();
    } catch (thrown) {
      await rewriter.discard().catch(ignore);
      throw thrown;
    }
    await rewriter.swapIn(compactedOffset);
    log.log.forgetCached(endOffset);
    return true;
  }

  #scan(segment: Kind, onBatch: (batch: RecordBatch) => Promise<void>): Promise<void> {
    const { log, pace } = this.#options;
    return log.scan(segment, pace, async (batch) => {
      this.#readBytes += batch.sizeBytes;
      await onBatch(batch);
    });
  }

  /** What stays of a batch. */
  async #filter(batch: RecordBatch, groupEnd: Offset, filter: BatchFilter): Promise<RecordBatch | null> {
    const { producers } = this.#options;
    const survives = batch.endOffset === groupEnd || producers.get(batch.producerId) === batch.lastOffset;
    if (this.#isAborted(batch)) {
      this.#removedRecords += batch.recordCount;
      return survives ? withoutRecords(batch) : null;
    }
    const { batch: kept, removedRecords } = await filterBatch(batch, survives, filter);
    this.#removedRecords += removedRecords;
    return kept;
  }

  #isAborted({ isTransactional, isControl, producerId, baseOffset }: RecordBatch): boolean {
    if (!isTransactional || isControl) return false;
    return this.#options.bounds.abortedTransactions.some((aborted) =>
      aborted.producerId === producerId && baseOffset >= aborted.firstOffset && baseOffset < aborted.lastOffset
    );
  }
}

function ignore(): void {}
