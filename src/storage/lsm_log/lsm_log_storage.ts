/**
 * Stores a partition's batches in a key-value store. All partitions of a node share one store, and therefore one WAL
 * and one sync.
 *
 * - Each batch is a value keyed by topic id, partition and last offset. The partition state (`partition_state.ts`) is
 *   part of the same atomic write, so the log's bounds always match its batches. The store persists writes in order, so
 *   a truncation needs no sync.
 * - New bounds are written before the data outside them is deleted. If a crash interrupts the deletion, opening the log
 *   completes it.
 * - The log has virtual segments, each a 32-byte metadata record. Both storage engines roll by the same rule, so
 *   retention and compaction make the same decisions, from timestamps and sizes and without reading batches.
 * - A producer snapshot is written after each segment's worth of bytes. Recovery replays the batches after it.
 */
import { SentinelError } from "../../base/errors.ts";
import type { Offset, PartitionId, TimestampMs } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import type { Clock } from "../../platform/clock.ts";
import type { RecordBatch } from "../../records/record_batch.ts";
import { LogCompactor } from "../compaction/log_compactor.ts";
import type { KeyValueStore } from "../key_value_store.ts";
import { LeaderEpochs } from "../leader_epochs.ts";
import type { LogSnapshot } from "../log_snapshot.ts";
import type { LogStorage, OpenLog } from "../log_storage.ts";
import { Mutex } from "../../base/async.ts";
import { type LogSettings, PartitionLog } from "../partition_log.ts";
import { type ProducerBudget, type ProducerSnapshot, ProducerStates } from "../producer_states.ts";
import { TailCache, type TailCacheBudget } from "../tail_cache.ts";
import { WriteBatch } from "../write_batch.ts";
import { logFailedError } from "../write_errors.ts";
import { PartitionKeys } from "./partition_keys.ts";
import { decodePartitionState, encodePartitionState, type PartitionState } from "./partition_state.ts";
import { StoredBatches } from "./stored_batches.ts";
import { LsmProducerSnapshots } from "./producer_snapshots.ts";
import { LsmTimeIndex } from "./time_index.ts";
import { LsmLogCompaction } from "./compaction.ts";
import {
  decodeVirtualSegment,
  emptySegment,
  encodeVirtualSegment,
  SegmentGrowth,
  type VirtualSegment,
  VirtualSegments,
  withBatch,
} from "./virtual_segments.ts";

/** The number of operations per write when rebuilding the segments of a log in the old format. */
const REBUILD_STEP_OPERATIONS = 1_000;

export interface LsmLogLocation {
  readonly store: KeyValueStore;
  readonly clock: Clock;
  /** The name used in errors and log messages, such as `orders-0`. */
  readonly name: string;
  /** The 16-byte topic id. */
  readonly topicId: Uint8Array;
  readonly partition: PartitionId;
}

export interface LsmLogBudgets {
  readonly tail: TailCacheBudget;
  readonly producers: ProducerBudget;
}

const NEW_LOG: PartitionState = {
  startOffset: 0,
  endOffset: 0,
  compactedOffset: 0,
  rewrittenEnd: 0,
  removedTo: 0,
  active: emptySegment(0),
  epochs: new LeaderEpochs(),
};

/**
 * Opens a partition's log, or an empty log if the store has no state for it. Throws `storage_error` if it is corrupt.
 */
export async function openLsmLog(
  location: LsmLogLocation,
  settings: LogSettings,
  budgets: LsmLogBudgets,
): Promise<PartitionLog> {
  const bytes = await location.store.get(new PartitionKeys(location.topicId, location.partition).state);
  const stored = bytes === null ? { ...NEW_LOG, isOld: false } : decodePartitionState(bytes);
  if (stored === null) {
    throw new SentinelError("storage_error", `The partition state of ${location.name} in the LSM store is corrupt`);
  }
  const producers = new ProducerStates(budgets.producers);
  const storage = new LsmLogStorage(location, settings, producers, stored);
  const committedOffset = await storage.recover(stored.isOld);
  const epochs = stored.epochs.copy();
  const { endOffset } = stored;
  return await PartitionLog.open(
    { storage, clock: location.clock, epochs, producers, endOffset, committedOffset },
    new TailCache(budgets.tail),
  );
}

export class LsmLogStorage implements LogStorage {
  readonly name: string;
  readonly location: LsmLogLocation;
  readonly keys: PartitionKeys;
  readonly stored: StoredBatches;
  readonly times: LsmTimeIndex;
  readonly virtualSegments: VirtualSegments;
  settings: LogSettings;
  /** The log is compacted up to this offset. */
  compactedOffset: Offset;
  /** Compaction has rewritten batches below this offset, so the log is never truncated below it. */
  rewrittenEnd: Offset;
  startOffset: Offset;
  #endOffset: Offset;
  /** The leader epochs of the stored batches. */
  #epochs: LeaderEpochs;
  /** All trimmed batches below this offset have been deleted. */
  #removedTo: Offset;
  /** The metadata of all segments with a lower base offset has been deleted. */
  #removedBase: Offset = 0;
  readonly #producers: ProducerStates;
  readonly #snapshots: LsmProducerSnapshots;
  /** The bytes appended since the last producer snapshot, which recovery must replay. */
  #bytesSinceSnapshot = 0;
  /** Whether a reset still has to delete keys of the previous log. */
  #hasOldLog = false;
  #hasTruncatedData = false;
  #failure: SentinelError | null = null;
  /** Serializes state changes: appends, truncations, trims and compaction. */
  readonly #mutex = new Mutex();

  constructor(location: LsmLogLocation, settings: LogSettings, producers: ProducerStates, state: PartitionState) {
    this.location = location;
    this.name = location.name;
    this.settings = settings;
    this.keys = new PartitionKeys(location.topicId, location.partition);
    this.stored = new StoredBatches(location.store, this.keys, location.name);
    this.stored.gapsEnd = state.rewrittenEnd;
    this.times = new LsmTimeIndex(location.store, this.keys, location.name);
    this.virtualSegments = new VirtualSegments([], state.active);
    this.startOffset = state.startOffset;
    this.compactedOffset = state.compactedOffset;
    this.rewrittenEnd = state.rewrittenEnd;
    this.#endOffset = state.endOffset;
    this.#epochs = state.epochs;
    this.#removedTo = state.removedTo;
    this.#producers = producers;
    this.#snapshots = new LsmProducerSnapshots(location.store, this.keys, location.name);
  }

  get segments(): readonly VirtualSegment[] {
    return this.virtualSegments.all;
  }

  get failure(): SentinelError | null {
    return this.#failure ?? this.location.store.failure;
  }

  /** Encodes the partition state with the pending `changes` applied. */
  encode(changes: Partial<PartitionState> = {}): Uint8Array {
    return encodePartitionState({
      startOffset: this.startOffset,
      endOffset: this.#endOffset,
      compactedOffset: this.compactedOffset,
      rewrittenEnd: this.rewrittenEnd,
      removedTo: this.#removedTo,
      active: this.virtualSegments.active,
      epochs: this.#epochs,
      ...changes,
    });
  }

  // -- Writing ------------------------------------------------------------------------------------------------------

  write(batches: readonly RecordBatch[]): Promise<number> {
    return this.#mutex.run(async () => {
      const write = new WriteBatch(batches[0]!.sizeBytes);
      const growth = new SegmentGrowth(this.virtualSegments, this.settings, this.keys);
      const epochs = this.#epochs.copy();
      let count = 0;
      let bytes = 0;
      for (const batch of batches) {
        if (count > 0 && bytes + batch.sizeBytes > LIMITS.logWriteBytesMax) break;
        write.put(this.keys.batch(batch.lastOffset), batch.bytes);
        growth.add(batch, write);
        epochs.append(batch);
        count += 1;
        bytes += batch.sizeBytes;
      }
      const { endOffset } = growth.active;
      write.put(this.keys.state, this.encode({ endOffset, active: growth.active, epochs }));
      await this.location.store.write(write);
      this.#endOffset = endOffset;
      this.#epochs = epochs;
      this.virtualSegments.adopt(growth);
      this.#bytesSinceSnapshot += bytes;
      return count;
    });
  }

  async sync(): Promise<void> {
    await this.location.store.sync();
  }

  // -- Truncating and trimming --------------------------------------------------------------------------------------

  async truncateTo(endOffset: Offset): Promise<void> {
    await this.#mutex.run(async () => {
      if (this.#hasTruncatedData) await this.#removeTruncated();
      // A failed write is atomic and leaves nothing to truncate.
      if (endOffset === this.#endOffset) return;
      const { location: { store }, keys } = this;
      const active = await this.#truncatedSegment(endOffset);
      const last = await this.times.lastBelow(active.baseOffset, endOffset);
      const epochs = this.#epochs.below(endOffset);
      await store.write(new WriteBatch().put(keys.state, this.encode({ endOffset, active, epochs })));
      this.#endOffset = endOffset;
      this.#epochs = epochs;
      this.virtualSegments.truncateTo(active, last?.timestamp ?? -1);
      await this.#removeTruncated();
    });
  }

  /** Deletes the data past the end offset. If the disk is full, the log rejects appends and retries the truncation. */
  async #removeTruncated(): Promise<void> {
    const { location: { store }, keys, virtualSegments: { active } } = this;
    this.#hasTruncatedData = true;
    await store.deleteRange(keys.batches(this.#endOffset));
    await store.deleteRange(keys.segments(active.baseOffset));
    await this.times.truncateFrom(active.baseOffset, this.#endOffset);
    this.#hasTruncatedData = false;
  }

  /** Returns the metadata of the segment that contains `boundary`, as it will be after truncating there. */
  async #truncatedSegment(boundary: Offset): Promise<VirtualSegment> {
    const segment = this.virtualSegments.of(boundary);
    if (boundary === segment.baseOffset) return emptySegment(boundary);
    let removedBytes = 0;
    await this.stored.forEach(boundary, segment.endOffset, (batch) => {
      removedBytes += batch.sizeBytes;
      return true;
    });
    const last = await this.times.lastBelow(segment.baseOffset, boundary);
    let truncated: VirtualSegment = { ...segment, maxTimestamp: last?.timestamp ?? -1 };
    const from = Math.max(this.startOffset, segment.baseOffset, (last?.lastOffset ?? -1) + 1);
    if (from < boundary) {
      await this.stored.forEach(from, boundary, (batch) => {
        truncated = withBatch(truncated, batch);
        return true;
      });
    }
    const sizeBytes = segment.sizeBytes - removedBytes;
    return sizeBytes === 0
      ? { ...emptySegment(segment.baseOffset), endOffset: boundary }
      : { ...truncated, endOffset: boundary, sizeBytes };
  }

  async trimTo(startOffset: Offset, checkpointOffset: Offset): Promise<void> {
    // Snapshot producer state first, because it cannot be rebuilt from trimmed batches.
    const producers = this.#snapshots.newest < startOffset ? this.#producers.snapshotAt(checkpointOffset) : null;
    await this.#mutex.run(async () => {
      if (producers !== null) await this.#storeProducers(checkpointOffset, producers);
      const { location: { store }, keys, virtualSegments } = this;
      const first = await this.#trimmedSegment(startOffset);
      const epochs = this.#epochs.copy();
      epochs.trimBefore(first.baseOffset);
      const isActive = first.baseOffset === virtualSegments.active.baseOffset;
      const changes = { startOffset, epochs, ...(isActive ? { active: first } : {}) };
      const write = new WriteBatch().put(keys.state, this.encode(changes));
      if (!isActive) write.put(keys.segment(first.baseOffset), encodeVirtualSegment(first));
      await store.write(write);
      await this.#orFail(async () => await store.sync());
      this.startOffset = startOffset;
      this.#epochs = epochs;
      virtualSegments.trimTo(first);
      await this.#removeTrimmed();
    });
  }

  /** Returns the metadata of the segment that contains `offset`, without the batches that end at or before it. */
  async #trimmedSegment(offset: Offset): Promise<VirtualSegment> {
    const segment = this.virtualSegments.of(offset);
    const from = Math.max(this.startOffset, segment.baseOffset);
    let removedBytes = 0;
    if (from < offset) {
      await this.stored.forEach(from, offset, (batch) => {
        if (batch.endOffset > offset) return false;
        removedBytes += batch.sizeBytes;
        return true;
      });
    }
    return { ...segment, sizeBytes: segment.sizeBytes - removedBytes };
  }

  /** If the disk is full, the trimmed data is deleted by the next trim or recovery. */
  async #removeTrimmed(): Promise<void> {
    const { location: { store }, keys, virtualSegments, startOffset } = this;
    try {
      if (this.#removedTo !== startOffset) {
        const trimmed = keys.batches(this.#removedTo, startOffset);
        // Drop fully covered tables first. They hold most of the data, and reading it just to delete it would be
        // expensive.
        await store.discardRange(trimmed);
        await store.deleteRange(trimmed);
        this.#removedTo = startOffset;
        await store.put(keys.state, this.encode());
      }
      const { baseOffset } = virtualSegments.sealed[0] ?? virtualSegments.active;
      if (this.#removedBase === baseOffset) return;
      await store.deleteRange(keys.segments(this.#removedBase, baseOffset));
      await store.deleteRange(keys.times(this.#removedBase, baseOffset));
      this.#removedBase = baseOffset;
    } catch (thrown) {
      if (store.failure !== null || !(thrown instanceof SentinelError)) throw thrown;
    }
  }

  // -- Resetting ----------------------------------------------------------------------------------------------------

  async resetTo(snapshot: LogSnapshot): Promise<void> {
    await this.#mutex.run(async () => {
      if (this.#hasOldLog) await this.#removeOldLog();
      const { location: { store }, keys, virtualSegments } = this;
      const { startOffset, producers } = snapshot;
      const active = emptySegment(startOffset);
      const removedTo = Math.min(this.#removedTo, startOffset);
      const state: PartitionState = {
        ...NEW_LOG,
        startOffset,
        endOffset: startOffset,
        removedTo,
        active,
        epochs: LeaderEpochs.before(snapshot),
      };
      const write = new WriteBatch().put(keys.state, encodePartitionState(state));
      // Recovery deletes the other stale segments, but this one would appear to extend into the new log.
      write.delete(keys.segment(virtualSegments.of(startOffset).baseOffset));
      this.#snapshots.restart(write, startOffset, producers);
      await store.write(write);
      this.#adopt(state);
      await this.#removeOldLog();
    });
  }

  /** Deletes the keys of the previous log. If the disk is full, the log rejects appends and retries the reset. */
  async #removeOldLog(): Promise<void> {
    const { location: { store }, keys } = this;
    this.#hasOldLog = true;
    // Dropping tables is immediately durable. Sync first, so that a power loss cannot restore the old bounds without
    // their data.
    await this.#orFail(async () => await store.sync());
    await store.discardRange(keys.batches(0));
    for (const range of [keys.batches(0), keys.segments(0), keys.times(0)]) await store.deleteRange(range);
    this.#hasOldLog = false;
  }

  #adopt({ startOffset, compactedOffset, rewrittenEnd, removedTo, active, epochs }: PartitionState): void {
    this.startOffset = this.#endOffset = startOffset;
    this.compactedOffset = compactedOffset;
    this.rewrittenEnd = this.stored.gapsEnd = rewrittenEnd;
    this.#epochs = epochs;
    this.#removedTo = removedTo;
    this.#removedBase = 0;
    this.virtualSegments.restart(active);
    this.#snapshots.restarted(startOffset);
    this.#bytesSinceSnapshot = 0;
  }

  // -- Producers ------------------------------------------------------------------------------------------------------

  async checkpoint(endOffset: Offset, neededOffset = -1): Promise<void> {
    const { settings: { segmentBytes }, location: { store } } = this;
    const isDue = this.#bytesSinceSnapshot >= Math.min(segmentBytes, LIMITS.producerSnapshotBytesMax);
    if (!isDue && this.#snapshots.newest >= neededOffset) return;
    const producers = this.#producers.snapshotAt(endOffset);
    try {
      await this.#mutex.run(() => this.#storeProducers(endOffset, producers));
    } catch (thrown) {
      // If the disk was full, the next checkpoint retries.
      if (neededOffset >= 0 || store.failure !== null || !(thrown instanceof SentinelError)) throw thrown;
    }
  }

  async checkpointIdle(): Promise<void> {
    await this.location.store.checkpoint?.();
  }

  async #storeProducers(offset: Offset, snapshot: ProducerSnapshot): Promise<void> {
    await this.#snapshots.store(offset, snapshot);
    this.#bytesSinceSnapshot = 0;
  }

  // -- Reading ------------------------------------------------------------------------------------------------------

  async read(from: Offset, upTo: Offset, maxBytes: number): Promise<RecordBatch[]> {
    const found: RecordBatch[] = [];
    let bytes = 0;
    await this.stored.forEach(from, upTo, (batch) => {
      if (batch.endOffset > upTo || (bytes > 0 && bytes + batch.sizeBytes > maxBytes)) return false;
      found.push(batch);
      bytes += batch.sizeBytes;
      return bytes < maxBytes;
    });
    return found;
  }

  /** Selects segments by their maximum timestamp, then uses the time index within a segment. */
  async batchForTimestamp(timestamp: TimestampMs, fromOffset: Offset, upTo: Offset): Promise<RecordBatch | null> {
    for (const segment of this.segments) {
      if (segment.maxTimestamp < timestamp || segment.endOffset <= fromOffset) continue;
      if (segment.baseOffset >= upTo) break;
      const indexed = await this.times.offsetBefore(segment.baseOffset, timestamp);
      const from = Math.max(fromOffset, segment.baseOffset, indexed ?? 0);
      const end = Math.min(upTo, segment.endOffset);
      if (from >= end) continue;
      let found: RecordBatch | null = null;
      await this.stored.forEach(from, end, (batch) => {
        if (batch.maxTimestamp >= timestamp && batch.hasVisibleRecords) found = batch;
        return found === null;
      });
      if (found !== null) return found;
    }
    return null;
  }

  async maxTimestampOf({ maxTimestamp }: VirtualSegment): Promise<TimestampMs> {
    return maxTimestamp;
  }

  compaction(log: OpenLog): LogCompactor<VirtualSegment> {
    return new LogCompactor(new LsmLogCompaction(this, log));
  }

  /** Returns null, because the shared LSM store is scrubbed as a unit. */
  scrubbing(): null {
    return null;
  }

  // -- Compaction writes and closing --------------------------------------------------------------------------------

  /** Applies one atomic write, serialized with appends. `onWritten` then updates the in-memory state. */
  change(fill: (write: WriteBatch) => Promise<void> | void, onWritten: () => void): Promise<void> {
    return this.#mutex.run(async () => {
      const write = new WriteBatch();
      await fill(write);
      await this.location.store.write(write);
      onWritten();
    });
  }

  /** Leaves the store open, because other partitions share it. */
  async close(checkpointOffset: Offset | null): Promise<void> {
    if (checkpointOffset === null) return;
    const producers = this.#producers.snapshotAt(checkpointOffset);
    if (this.#bytesSinceSnapshot > 0) await this.#mutex.run(() => this.#storeProducers(checkpointOffset, producers));
    await this.location.store.sync();
  }

  async #orFail(work: () => Promise<void>): Promise<void> {
    try {
      await work();
    } catch (thrown) {
      throw this.#failure ??= logFailedError(this.name, thrown);
    }
  }

  // -- Opening --------------------------------------------------------------------------------------------------------

  /**
   * Deletes data outside the log's bounds, and loads the segments and producer state. Returns the offset up to which
   * the log is known to be committed. `isOld` means that the stored state has only the bounds and leader epochs.
   */
  async recover(isOld: boolean): Promise<Offset> {
    const { location: { store }, keys, virtualSegments } = this;
    await store.deleteRange(keys.batches(this.#endOffset));
    if (isOld) await this.#rebuildSegments();
    else virtualSegments.sealed = await this.#loadSegments();
    await this.#removeTrimmed();
    await store.deleteRange(keys.segments(virtualSegments.active.baseOffset));
    const last = await this.times.truncateFrom(virtualSegments.active.baseOffset, this.#endOffset);
    virtualSegments.timeIndexProgress = { timestamp: last?.timestamp ?? -1, bytesSinceEntry: 0 };
    return await this.#restoreProducers();
  }

  /** Loads the sealed segments that have not been trimmed. */
  async #loadSegments(): Promise<VirtualSegment[]> {
    const { location, keys, virtualSegments: { active }, startOffset } = this;
    const found: VirtualSegment[] = [];
    const corruptionError = (): SentinelError =>
      new SentinelError("storage_error", `The segment metadata of ${this.name} in the LSM store is corrupt`);
    const scan = location.store.scan(keys.segments(0, active.baseOffset));
    try {
      for (let pair = await scan.next(); pair !== null; pair = await scan.next()) {
        const segment = decodeVirtualSegment(PartitionKeys.numbersOf(pair.key)[0] ?? -1, pair.value);
        if (segment === null) throw corruptionError();
        if (segment.endOffset <= startOffset) continue;
        if (found.length > 0 && found.at(-1)!.endOffset !== segment.baseOffset) throw corruptionError();
        found.push(segment);
      }
    } finally {
      scan.close();
    }
    const isComplete = (found[0] ?? active).baseOffset <= startOffset &&
      (found.at(-1)?.endOffset ?? active.baseOffset) === active.baseOffset;
    if (!isComplete) throw corruptionError();
    return found;
  }

  /** Builds the segments of a log written by a version without them, from its batches and the current settings. */
  async #rebuildSegments(): Promise<void> {
    const { location: { store }, keys, virtualSegments, startOffset } = this;
    const endOffset = this.#endOffset;
    await store.deleteRange(keys.segments(0));
    await store.deleteRange(keys.times(0));
    let write = new WriteBatch();
    const growth = new SegmentGrowth(virtualSegments, this.settings, keys);
    if (startOffset < endOffset) {
      await this.stored.forEach(startOffset, endOffset, (batch) => {
        if (growth.active.sizeBytes === 0) growth.active = emptySegment(batch.baseOffset);
        growth.add(batch, write);
        if (write.count < REBUILD_STEP_OPERATIONS) return true;
        const full = write;
        write = new WriteBatch();
        return Promise.resolve(store.write(full)).then(() => true);
      });
    } else growth.active = emptySegment(endOffset);
    await store.write(write.put(keys.state, this.encode({ active: growth.active })));
    virtualSegments.adopt(growth);
  }

  /**
   * Restores producer state from the newest snapshot and the batches after it. Returns the offset up to which the log
   * is known to be committed: snapshots cover only committed batches, and only committed batches are emptied by
   * compaction.
   */
  async #restoreProducers(): Promise<Offset> {
    const nowMs = this.location.clock.monotonicMs();
    const snapshot = await this.#snapshots.restore(this.#endOffset);
    // A snapshot is written before each trim and compaction, so no marker above it has been removed.
    this.#producers.restore(snapshot?.states ?? [], nowMs, snapshot?.transactions);
    const from = Math.max(this.startOffset, snapshot?.offset ?? 0);
    if (from >= this.#endOffset) return from;
    let committedOffset = from;
    await this.stored.forEach(from, this.#endOffset, (batch) => {
      // Batches after the snapshot may still be truncated.
      if (batch.baseOffset >= from) this.#producers.append(batch, nowMs);
      if (batch.baseOffset < from || batch.recordCount === 0) committedOffset = batch.endOffset;
      this.#bytesSinceSnapshot += batch.sizeBytes;
      return true;
    });
    return committedOffset;
  }
}
