/**
 * Log compaction for a partition in an LSM store, one batch at a time. The retained records of a batch are rewritten
 * under the same key, and fully removed batches are deleted. The changes are applied in atomic writes of a few
 * megabytes, interleaved with appends. Each write also updates the segment metadata and `rewrittenEnd`. A crash
 * therefore leaves each batch either in its original or its compacted form, and the next pass handles both. The
 * segments of a group are merged only after the entire group is done, and the compacted offset is recorded only with
 * the last group.
 */
import { assert } from "../../base/assert.ts";
import type { Offset, TimestampMs } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import type { RecordBatch } from "../../records/record_batch.ts";
import type { CompactableLog, GroupRewriter, SegmentTimes } from "../compaction/compactable_log.ts";
import type { CompactionThrottle } from "../compaction/log_compactor.ts";
import type { OpenLog } from "../log_storage.ts";
import type { LogSettings } from "../partition_log.ts";
import type { WriteBatch } from "../write_batch.ts";
import type { LsmLogStorage } from "./lsm_log_storage.ts";
import { encodeTimeEntry, type TimeIndexEntry } from "./time_index.ts";
import { emptySegment, encodeVirtualSegment, type VirtualSegment, withBatch } from "./virtual_segments.ts";

export class LsmLogCompaction implements CompactableLog<VirtualSegment> {
  readonly log: OpenLog;
  readonly #storage: LsmLogStorage;

  constructor(storage: LsmLogStorage, log: OpenLog) {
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

  get segments(): readonly VirtualSegment[] {
    return this.#storage.segments;
  }

  get compactedOffset(): Offset {
    return this.#storage.compactedOffset;
  }

  async timesOf({ firstTimestamp, maxTimestamp }: VirtualSegment): Promise<SegmentTimes> {
    return { first: firstTimestamp, newest: maxTimestamp };
  }

  /** Snapshots producer state first, because recovery cannot rebuild it from batches that compaction removes. */
  prepare(endOffset: Offset): Promise<void> {
    return this.log.checkpointAt(endOffset);
  }

  /** Scans in chunks, because an open scan pins the tables that it reads. */
  async scan(
    { baseOffset, endOffset }: VirtualSegment,
    throttle: CompactionThrottle,
    onBatch: (batch: RecordBatch) => Promise<void>,
  ): Promise<void> {
    const { stored, startOffset } = this.#storage;
    for (let next = Math.max(baseOffset, startOffset); next < endOffset;) {
      throttle.check();
      const chunk: RecordBatch[] = [];
      let bytes = 0;
      await stored.forEach(next, endOffset, (batch) => {
        chunk.push(batch);
        bytes += batch.sizeBytes;
        return bytes < LIMITS.compactionSliceBytes;
      });
      const last = chunk.at(-1);
      // An aborted pass may have removed all remaining batches of this segment. Only a group's last batch is always
      // retained.
      if (last === undefined) return;
      for (const batch of chunk) await onBatch(batch);
      // Most of the cost is in iterating over records, which is charged separately.
      const pause = throttle.spend(LIMITS.compactionSliceBytes / 8);
      if (pause !== null) await pause;
      next = last.endOffset;
    }
  }

  async rewrite(group: readonly VirtualSegment[], throttle: CompactionThrottle): Promise<GroupRewriter> {
    return new LsmSegmentRewriter(this.#storage, group, {
      apply: (change, onWritten) => this.#change(throttle, change, onWritten),
      sync: () => this.#sync(),
    });
  }

  async storeCompactedOffset(compactedOffset: Offset, throttle: CompactionThrottle): Promise<void> {
    const storage = this.#storage;
    await this.#change(
      throttle,
      (write) => void write.put(storage.keys.state, storage.encode({ compactedOffset })),
      () => storage.compactedOffset = compactedOffset,
    );
    await this.#sync();
  }

  async settle(): Promise<void> {}

  /** Applies one atomic change. A full disk leaves the log unchanged. If the store has failed, the log fails too. */
  async #change(
    throttle: CompactionThrottle,
    change: (write: WriteBatch) => Promise<void> | void,
    onWritten: () => void,
  ): Promise<void> {
    const { store } = this.#storage.location;
    try {
      await this.#storage.change((write) => {
        throttle.check();
        return change(write);
      }, onWritten);
    } catch (thrown) {
      throw store.failure === null ? thrown : this.log.fail(store.failure);
    }
  }

  /**
   * Makes reported compaction progress durable. A failed sync fails the log, because the state on disk is then unknown.
   */
  async #sync(): Promise<void> {
    try {
      await this.#storage.sync();
    } catch (thrown) {
      throw this.log.fail(thrown);
    }
  }
}

/** The maximum number of time index entries for a compacted segment. They share one write with its metadata. */
const TIME_ENTRIES_MAX = 4_096;
/** The maximum number of batches changed by one write. */
const CHANGES_MAX = 10_000;

/** The interface through which a compaction pass modifies the log. */
export interface LogChanges {
  /** Applies one atomic write, serialized with appends. `onWritten` then updates the in-memory state. */
  apply(change: (write: WriteBatch) => Promise<void> | void, onWritten: () => void): Promise<void>;
  /** Makes all applied changes durable. */
  sync(): Promise<void>;
}

/** Rewrites a group of adjacent segments in place and merges them into one segment. */
class LsmSegmentRewriter implements GroupRewriter {
  readonly #storage: LsmLogStorage;
  readonly #log: LogChanges;
  /** The current metadata of the source segments, whose sizes shrink with each write. */
  #sources: readonly VirtualSegment[];
  readonly #endOffset: Offset;
  #rewritten: VirtualSegment;
  readonly #times: TimeIndexEntry[] = [];
  readonly #timesIntervalBytes: number;
  #bytesSinceTimeEntry = 0;
  /** Pending changes, by the batch's last offset. `kept` is the rewritten batch, or null to delete it. */
  #changes: { readonly lastOffset: Offset; readonly kept: RecordBatch | null; readonly removedBytes: number }[] = [];
  #changeBytes = 0;

  constructor(storage: LsmLogStorage, group: readonly VirtualSegment[], log: LogChanges) {
    this.#storage = storage;
    this.#log = log;
    this.#sources = group;
    this.#endOffset = group.at(-1)!.endOffset;
    this.#rewritten = emptySegment(group[0]!.baseOffset);
    const sizeBytes = group.reduce((sum, segment) => sum + segment.sizeBytes, 0);
    this.#timesIntervalBytes = Math.max(storage.settings.indexIntervalBytes, Math.ceil(sizeBytes / TIME_ENTRIES_MAX));
  }

  async put(batch: RecordBatch, kept: RecordBatch | null): Promise<void> {
    if (kept !== null) this.#addRetained(kept);
    if (kept === batch) return;
    const { lastOffset } = batch;
    assert(
      kept === null || kept.lastOffset === lastOffset,
      () => `Compaction changed the last offset ${lastOffset} of a batch`,
    );
    this.#changes.push({ lastOffset, kept, removedBytes: batch.sizeBytes - (kept?.sizeBytes ?? 0) });
    this.#changeBytes += kept?.sizeBytes ?? 0;
    const isFull = this.#changeBytes >= LIMITS.logWriteBytesMax || this.#changes.length >= CHANGES_MAX;
    if (isFull) await this.#writeChanges();
  }

  async finish(): Promise<number> {
    await this.#writeChanges();
    // The segment keeps the group's end offset, even if its last records were removed.
    this.#rewritten = { ...this.#rewritten, endOffset: this.#endOffset };
    return this.#rewritten.sizeBytes;
  }

  /** Replaces the metadata of the source segments with that of the merged segment. */
  async swapIn(compactedOffset: Offset): Promise<void> {
    const storage = this.#storage;
    const { keys, location: { store } } = storage;
    const { baseOffset } = this.#rewritten;
    const rewrittenEnd = Math.max(storage.rewrittenEnd, this.#endOffset);
    await this.#log.apply(async (write) => {
      // This deletion need not be atomic. Time index entries are independent, so missing ones only make a lookup read
      // more.
      await store.deleteRange(keys.times(baseOffset, this.#endOffset));
      for (const { timestamp, lastOffset } of this.#times) {
        write.put(keys.time(baseOffset, timestamp), encodeTimeEntry(lastOffset));
      }
      for (const source of this.#sources.slice(1)) write.delete(keys.segment(source.baseOffset));
      write.put(keys.segment(baseOffset), encodeVirtualSegment(this.#rewritten));
      write.put(keys.state, storage.encode({ compactedOffset, rewrittenEnd }));
    }, () => {
      storage.compactedOffset = compactedOffset;
      storage.rewrittenEnd = storage.stored.gapsEnd = rewrittenEnd;
      storage.virtualSegments.replace(this.#sources, [this.#rewritten]);
    });
    await this.#log.sync();
  }

  async discard(): Promise<void> {
    this.#changes = [];
  }

  /** Adds a retained batch to the merged segment's metadata and time index. */
  #addRetained(batch: RecordBatch): void {
    this.#rewritten = withBatch(this.#rewritten, batch);
    const { maxTimestamp } = this.#rewritten;
    const last: TimestampMs = this.#times.at(-1)?.timestamp ?? -1;
    const isDue = this.#bytesSinceTimeEntry > this.#timesIntervalBytes && maxTimestamp > last;
    if (isDue) this.#times.push({ timestamp: maxTimestamp, lastOffset: batch.lastOffset });
    this.#bytesSinceTimeEntry = batch.sizeBytes + (isDue ? 0 : this.#bytesSinceTimeEntry);
  }

  async #writeChanges(): Promise<void> {
    const changes = this.#changes;
    if (changes.length === 0) return;
    this.#changes = [];
    this.#changeBytes = 0;
    const storage = this.#storage;
    const { keys, stored } = storage;
    const sources = this.#sources;
    const shrunk = shrunkBy(sources, changes);
    const rewrittenEnd = Math.max(storage.rewrittenEnd, this.#endOffset);
    // Set this first, because a reader may see the gaps before the write's promise resolves.
    stored.gapsEnd = rewrittenEnd;
    const put = (write: WriteBatch): void => {
      for (const { lastOffset, kept } of changes) {
        if (kept === null) write.delete(keys.batch(lastOffset));
        else write.put(keys.batch(lastOffset), kept.bytes);
      }
      for (const [at, segment] of shrunk.entries()) {
        if (segment !== sources[at]) write.put(keys.segment(segment.baseOffset), encodeVirtualSegment(segment));
      }
      write.put(keys.state, storage.encode({ rewrittenEnd }));
    };
    try {
      await this.#log.apply(put, () => {
        storage.rewrittenEnd = rewrittenEnd;
        storage.virtualSegments.replace(sources, shrunk);
        this.#sources = shrunk;
      });
    } catch (thrown) {
      stored.gapsEnd = storage.rewrittenEnd;
      throw thrown;
    }
  }
}

/** Returns the segments with their sizes reduced by `changes`, which must be sorted by offset. */
function shrunkBy(
  segments: readonly VirtualSegment[],
  changes: readonly { readonly lastOffset: Offset; readonly removedBytes: number }[],
): VirtualSegment[] {
  let at = 0;
  return segments.map((segment) => {
    let removedBytes = 0;
    for (; at < changes.length && changes[at]!.lastOffset < segment.endOffset; at += 1) {
      removedBytes += changes[at]!.removedBytes;
    }
    return removedBytes === 0 ? segment : { ...segment, sizeBytes: segment.sizeBytes - removedBytes };
  });
}
