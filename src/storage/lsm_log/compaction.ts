/**
 * How segments in a store are compacted: batch by batch. What stays of a batch is put under the same key, what vanishes is
 * deleted, in atomic writes of some megabytes that go between those of appends; the records of the segments, and that
 * compaction has been there, are part of the same write. So a crash leaves each batch as it was or as it is to be, and
 * both are right: the next pass meets what this one has done as it meets any compacted batch. Only when all of a group is
 * done do its segments become one, and only with the last group is it noted up to where the log is clean.
 */
import type { Offset } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import type { RecordBatch } from "../../records/record_batch.ts";
import type { CompactableLog, GroupRewriter, SegmentTimes } from "../compaction/compactable_log.ts";
import type { CompactionPace } from "../compaction/log_compactor.ts";
import type { OpenLog } from "../log_storage.ts";
import type { LogSettings } from "../partition_log.ts";
import type { WriteBatch } from "../write_batch.ts";
import type { TreeSegment } from "./tree_segment.ts";
import { TreeGroupRewriter } from "./tree_group_rewriter.ts";
import type { TreeStorage } from "./lsm_log_storage.ts";

export class TreeCompaction implements CompactableLog<TreeSegment> {
  readonly log: OpenLog;
  readonly #storage: TreeStorage;

  constructor(storage: TreeStorage, log: OpenLog) {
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

  get segments(): readonly TreeSegment[] {
    return this.#storage.segments;
  }

  get compactedOffset(): Offset {
    return this.#storage.compactedOffset;
  }

  async timesOf({ firstTimestamp, maxTimestamp }: TreeSegment): Promise<SegmentTimes> {
    return { first: firstTimestamp, newest: maxTimestamp };
  }

  /** A start could not learn the producers from batches that are about to go. */
  prepare(endOffset: Offset): Promise<void> {
    return this.log.checkpointAt(endOffset);
  }

  /** In pieces: a walk over the store keeps what it sees from being removed. */
  async scan(
    { baseOffset, endOffset }: TreeSegment,
    pace: CompactionPace,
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

  async rewrite(group: readonly TreeSegment[], pace: CompactionPace): Promise<GroupRewriter> {
    return new TreeGroupRewriter(this.#storage, group, {
      apply: (change, onWritten) => this.#change(pace, change, onWritten),
      sync: () => this.#sync(),
    });
  }

  async storeCompactedOffset(compactedOffset: Offset, pace: CompactionPace): Promise<void> {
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
    pace: CompactionPace,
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
