/**
 * How segments in a store are compacted: batch by batch. What stays of a batch is put under the same key, what vanishes is
 * deleted, in atomic writes of some megabytes that go between those of appends; the records of the segments, and that
 * compaction has been there, are part of the same write. So a crash leaves each batch as it was or as it is to be, and
 * both are right: the next pass meets what this one has done as it meets any compacted batch. Only when all of a group is
 * done do its segments become one, and only with the last group is it noted up to where the log is clean.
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
import { encodeTimeEntry, type StoredTime } from "./time_index.ts";
import { emptySegment, encodeTreeSegment, grown, type VirtualSegment } from "./virtual_segments.ts";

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

  /** A start could not learn the producers from batches that are about to go. */
  prepare(endOffset: Offset): Promise<void> {
    return this.log.checkpointAt(endOffset);
  }

  /** In pieces: a walk over the store keeps what it sees from being removed. */
  async scan(
    { baseOffset, endOffset }: VirtualSegment,
    pace: CompactionThrottle,
    onBatch: (batch: RecordBatch) => Promise<void>,
  ): Promise<void> {
    const { stored, startOffset } = this.#storage;
    for (let next = Math.max(baseOffset, startOffset); next < endOffset;) {
      pace.check();
      const piece: RecordBatch[] = [];
      let bytes = 0;
      await stored.forEach(next, endOffset, (batch) => {
        piece.push(batch);
        bytes += batch.sizeBytes;
        return bytes < LIMITS.compactionSliceBytes;
      });
      const last = piece.at(-1);
      // A pass that was stopped may have left nothing up to the segment's end: only a group's last batch stays for sure.
      if (last === undefined) return;
      for (const batch of piece) await onBatch(batch);
      // Walking records is the work, and is counted where it is done.
      const pause = pace.spend(LIMITS.compactionSliceBytes / 8);
      if (pause !== null) await pause;
      next = last.endOffset;
    }
  }

  async rewrite(group: readonly VirtualSegment[], pace: CompactionThrottle): Promise<GroupRewriter> {
    return new LsmSegmentRewriter(this.#storage, group, {
      apply: (change, onWritten) => this.#change(pace, change, onWritten),
      sync: () => this.#sync(),
    });
  }

  async storeCompactedOffset(compactedOffset: Offset, pace: CompactionThrottle): Promise<void> {
    const storage = this.#storage;
    await this.#change(
      pace,
      (write) => void write.put(storage.keys.state, storage.encode({ compactedOffset })),
      () => storage.compactedOffset = compactedOffset,
    );
    await this.#sync();
  }

  async settle(): Promise<void> {}

  /** A store without room has changed nothing; when the store has failed, the log has. */
  async #change(
    pace: CompactionThrottle,
    change: (write: WriteBatch) => Promise<void> | void,
    onWritten: () => void,
  ): Promise<void> {
    const { store } = this.#storage.place;
    try {
      await this.#storage.change((write) => {
        pace.check();
        return change(write);
      }, onWritten);
    } catch (thrown) {
      throw store.failure === null ? thrown : this.log.fail(store.failure);
    }
  }

  /** A range that is reported as compacted stays compacted. After a failed sync the disk's content is unknown. */
  async #sync(): Promise<void> {
    try {
      await this.#storage.sync();
    } catch (thrown) {
      throw this.log.fail(thrown);
    }
  }
}

/** Entries by time of a compacted segment: they are written together with its record. */
const TIME_ENTRIES_MAX = 4_096;
/** Batches that one write changes. */
const CHANGES_MAX = 10_000;

/** How a pass changes the log in the store. */
export interface LogChanges {
  /** One atomic write between those of appends. The change counts in memory once it is written. */
  apply(change: (write: WriteBatch) => Promise<void> | void, onWritten: () => void): Promise<void>;
  /** Everything that was applied is durable when it resolves. */
  sync(): Promise<void>;
}

/** Writes neighbours among a log's segments anew, in their places, and makes one segment of them. */
class LsmSegmentRewriter implements GroupRewriter {
  readonly #storage: LsmLogStorage;
  readonly #log: LogChanges;
  /** As the log has them now: their sizes shrink with each write. */
  #sources: readonly VirtualSegment[];
  readonly #endOffset: Offset;
  #rewritten: VirtualSegment;
  readonly #times: StoredTime[] = [];
  readonly #timesIntervalBytes: number;
  #bytesAboveTime = 0;
  /** What is to be put in place: a batch, or null under the last offset of one that goes. */
  #changes: { readonly lastOffset: Offset; readonly kept: RecordBatch | null; readonly goneBytes: number }[] = [];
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
    if (kept !== null) this.#take(kept);
    if (kept === batch) return;
    const { lastOffset } = batch;
    assert(kept === null || kept.lastOffset === lastOffset, () => `the batch that ends at ${lastOffset} has moved`);
    this.#changes.push({ lastOffset, kept, goneBytes: batch.sizeBytes - (kept?.sizeBytes ?? 0) });
    this.#changeBytes += kept?.sizeBytes ?? 0;
    const isFull = this.#changeBytes >= LIMITS.logWriteBytesMax || this.#changes.length >= CHANGES_MAX;
    if (isFull) await this.#writeChanges();
  }

  async finish(): Promise<number> {
    await this.#writeChanges();
    // Its record says where it ends, whatever is left at its end.
    this.#rewritten = { ...this.#rewritten, endOffset: this.#endOffset };
    return this.#rewritten.sizeBytes;
  }

  /** The sources' records make place for one. */
  async swapIn(compactedOffset: Offset): Promise<void> {
    const storage = this.#storage;
    const { keys, place: { store } } = storage;
    const { baseOffset } = this.#rewritten;
    const rewrittenEnd = Math.max(storage.rewrittenEnd, this.#endOffset);
    await this.#log.apply(async (write) => {
      // Without any of them a search only reads more: each entry stands for itself.
      await store.deleteRange(keys.times(baseOffset, this.#endOffset));
      for (const { timestamp, lastOffset } of this.#times) {
        write.put(keys.time(baseOffset, timestamp), encodeTimeEntry(lastOffset));
      }
      for (const source of this.#sources.slice(1)) write.delete(keys.segment(source.baseOffset));
      write.put(keys.segment(baseOffset), encodeTreeSegment(this.#rewritten));
      write.put(keys.state, storage.encode({ compactedOffset, rewrittenEnd }));
    }, () => {
      storage.compactedOffset = compactedOffset;
      storage.rewrittenEnd = storage.stored.gapsEnd = rewrittenEnd;
      storage.parts.replace(this.#sources, [this.#rewritten]);
    });
    await this.#log.sync();
  }

  async discard(): Promise<void> {
    this.#changes = [];
  }

  /** A batch of the segment that is being made. */
  #take(batch: RecordBatch): void {
    this.#rewritten = grown(this.#rewritten, batch);
    const { maxTimestamp } = this.#rewritten;
    const last: TimestampMs = this.#times.at(-1)?.timestamp ?? -1;
    const isDue = this.#bytesAboveTime > this.#timesIntervalBytes && maxTimestamp > last;
    if (isDue) this.#times.push({ timestamp: maxTimestamp, lastOffset: batch.lastOffset });
    this.#bytesAboveTime = batch.sizeBytes + (isDue ? 0 : this.#bytesAboveTime);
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
    // A reader may meet the gaps before this write has told that it is done.
    stored.gapsEnd = rewrittenEnd;
    const put = (write: WriteBatch): void => {
      for (const { lastOffset, kept } of changes) {
        if (kept === null) write.delete(keys.batch(lastOffset));
        else write.put(keys.batch(lastOffset), kept.bytes);
      }
      for (const [at, segment] of shrunk.entries()) {
        if (segment !== sources[at]) write.put(keys.segment(segment.baseOffset), encodeTreeSegment(segment));
      }
      write.put(keys.state, storage.encode({ rewrittenEnd }));
    };
    try {
      await this.#log.apply(put, () => {
        storage.rewrittenEnd = rewrittenEnd;
        storage.parts.replace(sources, shrunk);
        this.#sources = shrunk;
      });
    } catch (thrown) {
      stored.gapsEnd = storage.rewrittenEnd;
      throw thrown;
    }
  }
}

/** The segments' records when these changes, which come in the order of their offsets, are in place. */
function shrunkBy(
  segments: readonly VirtualSegment[],
  changes: readonly { readonly lastOffset: Offset; readonly goneBytes: number }[],
): VirtualSegment[] {
  let at = 0;
  return segments.map((segment) => {
    let goneBytes = 0;
    for (; at < changes.length && changes[at]!.lastOffset < segment.endOffset; at += 1) {
      goneBytes += changes[at]!.goneBytes;
    }
    return goneBytes === 0 ? segment : { ...segment, sizeBytes: segment.sizeBytes - goneBytes };
  });
}
