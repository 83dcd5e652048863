/**
 * One compaction pass over a log (Kafka's Cleaner.doClean), for either storage engine. The pass first builds an offset
 * map with the latest offset of each key in the dirty section, until the map is full. It then rewrites all segments up
 * to that point without the superseded records, and swaps each new segment in for its source segments.
 *
 * Batches are never merged. A batch keeps its offsets, producer and sequence numbers even if it loses records.
 * Corruption aborts the pass, because a record that cannot be read might be the latest one for its key.
 *
 * - The offset map stores full keys, not hashes as Kafka's does: a hash collision would lose a record, and a client
 *   that chooses keys can construct MD5 collisions. The map is bounded (2,000,000 keys, 64 MiB), and the remaining keys
 *   are left for the next pass. The table's hash function is seeded to prevent hash flooding.
 * - A batch's CRC does not cover its base offset, so in a log with gaps a flipped bit looks like a gap. For each
 *   segment that compaction wrote, `cleaner-checkpoint` therefore records the size, the batch count and a checksum of
 *   the header bytes that the CRC omits. A compacted segment is verified in full before its first read. Any gap that
 *   compaction did not create is corruption. The checkpoint has a second copy, so that one bad sector does not take the
 *   partition offline.
 * - A compacted segment is written as `.cleaned`, synced, renamed to `.swap`, recorded in the checkpoint (the commit
 *   point), and then replaces its source segments. Recovery completes the swaps that the checkpoint lists and deletes
 *   the others. Readers keep their open files or retry. The active segment is never modified, so appends are not
 *   blocked.
 * - The last batch of each segment is retained, as an empty batch if necessary, so that a segment always ends where the
 *   next one starts. So is the last batch of each active producer. Time indexes and timestamp lookups ignore empty
 *   batches. A corrupt batch aborts the pass and is reported, so nothing is dropped without having been read.
 * - Tombstones are retained for `delete.retention.ms` after their first pass, using the batch's delete horizon
 *   (KIP-534). As in Kafka, records without a key, written before the topic became compacted, are dropped.
 * - Aborted batches are dropped. A transaction marker is dropped only if the input of the pass had no records of its
 *   transaction, so never together with them, and only once every replica has it.
 */
import type { Offset, ProducerId } from "../../base/ids.ts";
import type { RecordBatch } from "../../records/record_batch.ts";
import { LIMITS } from "../../base/limits.ts";
import { RecordCursor } from "../../records/record_cursor.ts";
import { hasTransactionalRecords, isTrimmedGap, markerOutcome } from "../../records/transaction_marker.ts";
import { TransactionScanner } from "../committed_reader.ts";
import type { CompactionBounds, CompactionResult, CompactionSettings, CompactionTools } from "../log_compaction.ts";
import type { CompactableLog, CompactableSegment } from "./compactable_log.ts";
import type { CompactionThrottle } from "./log_compactor.ts";
import { type CompactionPlan, groupSegments } from "./compaction_plan.ts";
import {
  type BatchFilter,
  type DecompressedRecords,
  filterBatch,
  tryDecompress,
  unreadableBatchError,
  withoutRecords,
} from "./filter_batch.ts";
import { OffsetMap } from "./offset_map.ts";

/** The largest delete horizon. It keeps the horizon and every timestamp delta from it exact as a JavaScript number. */
const DELETE_HORIZON_MS_MAX = 2 ** 52;

export interface PassOptions<Kind extends CompactableSegment> {
  readonly log: CompactableLog<Kind>;
  readonly settings: CompactionSettings;
  readonly plan: CompactionPlan<Kind>;
  readonly bounds: CompactionBounds;
  /**
   * The last offset of each active producer. Those batches are retained to preserve the producers' sequence numbers.
   */
  readonly producers: ReadonlyMap<ProducerId, Offset>;
  readonly tools: CompactionTools;
  readonly throttle: CompactionThrottle;
}

export class CompactionPass<Kind extends CompactableSegment> {
  readonly #options: PassOptions<Kind>;
  readonly #keys: OffsetMap;
  /** Follows the input of the rewrite, from the first segment on. */
  readonly #transactions = new TransactionScanner();
  #readBytes = 0;
  #writtenBytes = 0;
  #removedRecords = 0;

  constructor(options: PassOptions<Kind>) {
    this.#options = options;
    const { keysMax = LIMITS.compactionKeysMax, keyBytesMax = LIMITS.compactionKeyBytesMax, seed } = options.tools;
    const { firstDirty, segments } = options.plan;
    const dirtyCount = Math.max(0, segments.at(-1)!.endOffset - firstDirty);
    // Marks require that every record is put into the map.
    const marksMax = options.settings.keepsHistory === true ? 0 : LIMITS.compactionMarksMax;
    const marked = { from: firstDirty, count: Math.min(dirtyCount, marksMax) };
    this.#keys = new OffsetMap({ keysMax, bytesMax: keyBytesMax, marked }, seed);
  }

  /** Returns the statistics of the work done so far. */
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
    const { log, settings, plan, bounds, tools, throttle } = this.#options;
    const mapEnd = await this.#fillMap();
    const filter: BatchFilter = {
      keys: this.#keys,
      mapEnd,
      nowMs: bounds.nowMs,
      tombstonesBelow: bounds.tombstonesBelow ?? Infinity,
      deleteHorizonMs: Math.min(DELETE_HORIZON_MS_MAX, (bounds.latestMs ?? bounds.nowMs) + settings.deleteRetentionMs),
      dedupWindowMs: settings.dedupWindowMs,
      compression: tools.compression,
      throttle,
    };
    const groups = groupSegments(plan.segments.filter((segment) => segment.baseOffset < mapEnd), log.settings);
    let isStored = false;
    for (const [at, group] of groups.entries()) {
      const compactedOffset = at === groups.length - 1 ? mapEnd : log.compactedOffset;
      isStored = await this.#compactGroup(group, filter, compactedOffset);
    }
    if (!isStored) await log.storeCompactedOffset(mapEnd, throttle);
  }

  /**
   * Builds the offset map. Returns the offset of the first record that did not fit, or the end of the dirty section.
   */
  async #fillMap(): Promise<Offset> {
    const { plan } = this.#options;
    let fullAt: Offset | null = null;
    for (const segment of plan.segments) {
      if (segment.endOffset <= plan.firstDirty) continue;
      await this.#scan(segment, async (batch) => {
        if (fullAt !== null || batch.isControl || batch.endOffset <= plan.firstDirty) return;
        if (!hasTransactionalRecords(batch) || !await this.#isAborted(batch)) fullAt = await this.#putKeys(batch);
      });
      if (fullAt !== null) return fullAt;
    }
    return plan.segments.at(-1)!.endOffset;
  }

  async #putKeys(batch: RecordBatch): Promise<Offset | null> {
    const { plan, settings, tools, throttle } = this.#options;
    const decompressed = await tryDecompress(batch, tools.compression);
    // A key in an unreadable batch must not supersede an older record.
    if (decompressed === null || !(await this.#isReadable(batch, decompressed))) return null;
    const cursor = new RecordCursor(batch, decompressed.plain);
    while (cursor.next()) {
      const { keyStart, keyBytes, offset } = cursor;
      const isPut = keyBytes < 0 || offset < plan.firstDirty ||
        (settings.keepsHistory === true && !cursor.isTombstone) ||
        this.#keys.put(cursor.bytes, keyStart, keyStart + keyBytes, offset);
      if (!isPut) return offset;
      const pause = throttle.spend(cursor.end - cursor.start);
      if (pause !== null) await pause;
    }
    if (cursor.error !== null) throw unreadableBatchError(batch, cursor.error);
    return null;
  }

  /** Whether the decompressed records match the batch header. Uncompressed records were validated earlier. */
  async #isReadable(batch: RecordBatch, { plain }: DecompressedRecords): Promise<boolean> {
    if (plain === null) return true;
    const cursor = new RecordCursor(batch, plain);
    while (cursor.next()) {
      const pause = this.#options.throttle.spend(cursor.end - cursor.start);
      if (pause !== null) await pause;
    }
    return cursor.error === null;
  }

  /** Rewrites a group and swaps it in. Returns false, without storing anything, if the group would not change. */
  async #compactGroup(group: readonly Kind[], filter: BatchFilter, compactedOffset: Offset): Promise<boolean> {
    const { log, throttle } = this.#options;
    const { endOffset } = group.at(-1)!;
    const rewriter = await log.rewrite(group, throttle);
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
    log.log.invalidateCache(endOffset);
    return true;
  }

  #scan(segment: Kind, onBatch: (batch: RecordBatch) => Promise<void>): Promise<void> {
    const { log, throttle } = this.#options;
    return log.scan(segment, throttle, async (batch) => {
      this.#readBytes += batch.sizeBytes;
      await onBatch(batch);
    });
  }

  /** Returns the retained part of a batch, or null if the batch is dropped. */
  async #filter(batch: RecordBatch, groupEnd: Offset, filter: BatchFilter): Promise<RecordBatch | null> {
    const { producers } = this.#options;
    const retainIfEmpty = batch.endOffset === groupEnd || producers.get(batch.producerId) === batch.lastOffset;
    const endsRecords = this.#transactions.add(batch).length > 0;
    if (markerOutcome(batch) !== null || isTrimmedGap(batch)) {
      return endsRecords || batch.endOffset === groupEnd || batch.endOffset > filter.tombstonesBelow ? batch : null;
    }
    if (hasTransactionalRecords(batch) && await this.#isAborted(batch)) {
      this.#removedRecords += batch.recordCount;
      return retainIfEmpty ? withoutRecords(batch) : null;
    }
    const { batch: kept, removedRecords } = await filterBatch(batch, retainIfEmpty, filter);
    this.#removedRecords += removedRecords;
    return kept;
  }

  #isAborted({ producerId, lastOffset }: RecordBatch): boolean | Promise<boolean> {
    return this.#options.log.log.committed.isAborted(producerId, lastOffset);
  }
}

function ignore(): void {}
