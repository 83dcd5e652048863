/**
 * A partition's batches in a key-value store. One store serves all partitions of a node, so that one write-ahead log and
 * one sync serve them all.
 *
 * - Each batch is a value under topic id, partition and last offset. The log's state (`partition_state.ts`) goes into the
 *   same atomic write, so the bounds are always those of the batches. The store loses no write before a later one: a cut
 *   needs no sync.
 * - New bounds are written before what lies outside of them is removed. What a crash leaves there goes when the log is
 *   opened.
 * - It has segments, too, as records of 32 bytes. Both engines roll by the same rule, so retention and compaction are
 *   decided alike, from times and sizes that no batch is read for.
 * - A snapshot of the producers follows every segment's worth of bytes: a start reads what is above it.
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
import { type ProducerBudget, type ProducerState, ProducerStates } from "../producer_states.ts";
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
  decodeTreeSegment,
  emptySegment,
  encodeTreeSegment,
  grown,
  SegmentGrowth,
  type VirtualSegment,
  VirtualSegments,
} from "./virtual_segments.ts";

/** Records of an old tree's segments go into the store in steps of so many operations. */
const REBUILD_STEP_OPERATIONS = 1_000;

export interface TreeLogPlace {
  readonly store: KeyValueStore;
  readonly clock: Clock;
  /** What errors and logs call it: `orders-0`. */
  readonly name: string;
  /** The 16 bytes of the incarnation's id. */
  readonly topicId: Uint8Array;
  readonly partition: PartitionId;
}

export interface TreeLogBudgets {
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

/** Opens a partition's log, a new one when the store has nothing of it. Fails with `storage_error` when it is damaged. */
export async function openLsmLog(
  place: TreeLogPlace,
  settings: LogSettings,
  budgets: TreeLogBudgets,
): Promise<PartitionLog> {
  const bytes = await place.store.get(new PartitionKeys(place.topicId, place.partition).state);
  const stored = bytes === null ? { ...NEW_LOG, isOld: false } : decodePartitionState(bytes);
  if (stored === null) throw new SentinelError("storage_error", `The state of ${place.name} in the store is damaged`);
  const producers = new ProducerStates(budgets.producers);
  const storage = new LsmLogStorage(place, settings, producers, stored);
  const committedOffset = await storage.recover(stored.isOld);
  const epochs = stored.epochs.copy();
  const { endOffset } = stored;
  return await PartitionLog.open(
    { storage, clock: place.clock, epochs, producers, endOffset, committedOffset },
    new TailCache(budgets.tail),
  );
}

export class LsmLogStorage implements LogStorage {
  readonly name: string;
  readonly place: TreeLogPlace;
  readonly keys: PartitionKeys;
  readonly stored: StoredBatches;
  readonly times: LsmTimeIndex;
  readonly parts: VirtualSegments;
  settings: LogSettings;
  /** Compacted up to this offset. */
  compactedOffset: Offset;
  /** Below it compaction has written: nothing is cut there. */
  rewrittenEnd: Offset;
  startOffset: Offset;
  #endOffset: Offset;
  /** Of what is in the store. */
  #epochs: LeaderEpochs;
  /** Below it nothing is left of what was trimmed. */
  #removedTo: Offset;
  /** Nothing is left of segments that begin below it. */
  #removedBase: Offset = 0;
  readonly #producers: ProducerStates;
  readonly #snapshots: LsmProducerSnapshots;
  /** Bytes above the producers' snapshot: a start reads them. */
  #bytesAboveSnapshot = 0;
  /** A reset has not yet removed all keys of the log before it. */
  #hasOldLog = false;
  #hasCutRest = false;
  #failure: SentinelError | null = null;
  /** One change of the state at a time: appends, cuts, trims and compaction. */
  readonly #mutex = new Mutex();

  constructor(place: TreeLogPlace, settings: LogSettings, producers: ProducerStates, state: PartitionState) {
    this.place = place;
    this.name = place.name;
    this.settings = settings;
    this.keys = new PartitionKeys(place.topicId, place.partition);
    this.stored = new StoredBatches(place.store, this.keys, place.name);
    this.stored.gapsEnd = state.rewrittenEnd;
    this.times = new LsmTimeIndex(place.store, this.keys, place.name);
    this.parts = new VirtualSegments([], state.active);
    this.startOffset = state.startOffset;
    this.compactedOffset = state.compactedOffset;
    this.rewrittenEnd = state.rewrittenEnd;
    this.#endOffset = state.endOffset;
    this.#epochs = state.epochs;
    this.#removedTo = state.removedTo;
    this.#producers = producers;
    this.#snapshots = new LsmProducerSnapshots(place.store, this.keys, place.name);
  }

  get segments(): readonly VirtualSegment[] {
    return this.parts.all;
  }

  get failure(): SentinelError | null {
    return this.#failure ?? this.place.store.failure;
  }

  /** The log's state to store, including the pending change. */
  encode(changes: Partial<PartitionState> = {}): Uint8Array {
    return encodePartitionState({
      startOffset: this.startOffset,
      endOffset: this.#endOffset,
      compactedOffset: this.compactedOffset,
      rewrittenEnd: this.rewrittenEnd,
      removedTo: this.#removedTo,
      active: this.parts.active,
      epochs: this.#epochs,
      ...changes,
    });
  }

  // -- Writing ------------------------------------------------------------------------------------------------------

  write(batches: readonly RecordBatch[]): Promise<number> {
    return this.#mutex.run(async () => {
      const write = new WriteBatch(batches[0]!.sizeBytes);
      const growth = new SegmentGrowth(this.parts, this.settings, this.keys);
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
      await this.place.store.write(write);
      this.#endOffset = endOffset;
      this.#epochs = epochs;
      this.parts.adopt(growth);
      this.#bytesAboveSnapshot += bytes;
      return count;
    });
  }

  async sync(): Promise<void> {
    await this.place.store.sync();
  }

  // -- Cutting and trimming -------------------------------------------------------------------------------------------

  async truncateTo(endOffset: Offset): Promise<void> {
    await this.#mutex.run(async () => {
      if (this.#hasCutRest) await this.#removeCutRest();
      // A write that failed has left nothing.
      if (endOffset === this.#endOffset) return;
      const { place: { store }, keys } = this;
      const active = await this.#cutSegment(endOffset);
      const last = await this.times.lastBelow(active.baseOffset, endOffset);
      const epochs = this.#epochs.below(endOffset);
      await store.write(new WriteBatch().put(keys.state, this.encode({ endOffset, active, epochs })));
      this.#endOffset = endOffset;
      this.#epochs = epochs;
      this.parts.truncateTo(active, last?.timestamp ?? -1);
      await this.#removeCutRest();
    });
  }

  /** Removes what lies behind the end. A full disk may refuse it: the log then takes no records, and cuts again. */
  async #removeCutRest(): Promise<void> {
    const { place: { store }, keys, parts: { active } } = this;
    this.#hasCutRest = true;
    await store.deleteRange(keys.batches(this.#endOffset));
    await store.deleteRange(keys.segments(active.baseOffset));
    await this.times.truncateFrom(active.baseOffset, this.#endOffset);
    this.#hasCutRest = false;
  }

  /** What a cut at `boundary` leaves of the segment that holds it. */
  async #cutSegment(boundary: Offset): Promise<VirtualSegment> {
    const segment = this.parts.of(boundary);
    if (boundary === segment.baseOffset) return emptySegment(boundary);
    let goneBytes = 0;
    await this.stored.forEach(boundary, segment.endOffset, (batch) => {
      goneBytes += batch.sizeBytes;
      return true;
    });
    const last = await this.times.lastBelow(segment.baseOffset, boundary);
    let cut: VirtualSegment = { ...segment, maxTimestamp: last?.timestamp ?? -1 };
    const from = Math.max(this.startOffset, segment.baseOffset, (last?.lastOffset ?? -1) + 1);
    if (from < boundary) {
      await this.stored.forEach(from, boundary, (batch) => {
        cut = grown(cut, batch);
        return true;
      });
    }
    const sizeBytes = segment.sizeBytes - goneBytes;
    return sizeBytes === 0
      ? { ...emptySegment(segment.baseOffset), endOffset: boundary }
      : { ...cut, endOffset: boundary, sizeBytes };
  }

  async trimTo(startOffset: Offset, checkpointOffset: Offset): Promise<void> {
    // What goes could not be read for the producers' sake any more.
    const producers = this.#snapshots.newest < startOffset ? this.#producers.statesAt(checkpointOffset) : null;
    await this.#mutex.run(async () => {
      if (producers !== null) await this.#storeProducers(checkpointOffset, producers);
      const { place: { store }, keys, parts } = this;
      const first = await this.#trimmedSegment(startOffset);
      const epochs = this.#epochs.copy();
      epochs.trimBefore(first.baseOffset);
      const isActive = first.baseOffset === parts.active.baseOffset;
      const changes = { startOffset, epochs, ...(isActive ? { active: first } : {}) };
      const write = new WriteBatch().put(keys.state, this.encode(changes));
      if (!isActive) write.put(keys.segment(first.baseOffset), encodeTreeSegment(first));
      await store.write(write);
      await this.#orFail(async () => await store.sync());
      this.startOffset = startOffset;
      this.#epochs = epochs;
      parts.trimTo(first);
      await this.#removeTrimmed();
    });
  }

  /** The segment that holds `offset`, without the batches that end at or before it. */
  async #trimmedSegment(offset: Offset): Promise<VirtualSegment> {
    const segment = this.parts.of(offset);
    const from = Math.max(this.startOffset, segment.baseOffset);
    let goneBytes = 0;
    if (from < offset) {
      await this.stored.forEach(from, offset, (batch) => {
        if (batch.endOffset > offset) return false;
        goneBytes += batch.sizeBytes;
        return true;
      });
    }
    return { ...segment, sizeBytes: segment.sizeBytes - goneBytes };
  }

  /** If the disk is full, trimmed data is removed at the next trim or start. */
  async #removeTrimmed(): Promise<void> {
    const { place: { store }, keys, parts, startOffset } = this;
    try {
      if (this.#removedTo !== startOffset) {
        const trimmed = keys.batches(this.#removedTo, startOffset);
        // Most of it lies in tables of its own: to read a gigabyte in order to delete it would be the work of many appends.
        await store.discardRange(trimmed);
        await store.deleteRange(trimmed);
        this.#removedTo = startOffset;
        await store.put(keys.state, this.encode());
      }
      const { baseOffset } = parts.sealed[0] ?? parts.active;
      if (this.#removedBase === baseOffset) return;
      await store.deleteRange(keys.segments(this.#removedBase, baseOffset));
      await store.deleteRange(keys.times(this.#removedBase, baseOffset));
      this.#removedBase = baseOffset;
    } catch (thrown) {
      if (store.failure !== null || !(thrown instanceof SentinelError)) throw thrown;
    }
  }

  // -- Beginning anew -------------------------------------------------------------------------------------------------

  async resetTo(snapshot: LogSnapshot): Promise<void> {
    await this.#mutex.run(async () => {
      if (this.#hasOldLog) await this.#removeOldLog();
      const { place: { store }, keys, parts } = this;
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
      // A start removes all others by itself. This one would seem to reach into the new log.
      write.delete(keys.segment(parts.of(startOffset).baseOffset));
      this.#snapshots.restart(write, startOffset, producers);
      await store.write(write);
      this.#adopt(state);
      await this.#removeOldLog();
    });
  }

  /** A full disk may refuse it. The log then takes no records, and tries the reset again. */
  async #removeOldLog(): Promise<void> {
    const { place: { store }, keys } = this;
    this.#hasOldLog = true;
    // Tables go at once and for good. A power loss must not bring back the old bounds without them.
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
    this.parts.restart(active);
    this.#snapshots.restarted(startOffset);
    this.#bytesAboveSnapshot = 0;
  }

  // -- Producers ------------------------------------------------------------------------------------------------------

  async checkpoint(endOffset: Offset, neededOffset = -1): Promise<void> {
    const { settings: { segmentBytes }, place: { store } } = this;
    const isDue = this.#bytesAboveSnapshot >= Math.min(segmentBytes, LIMITS.producerSnapshotBytesMax);
    if (!isDue && this.#snapshots.newest >= neededOffset) return;
    const producers = this.#producers.statesAt(endOffset);
    try {
      await this.#mutex.run(() => this.#storeProducers(endOffset, producers));
    } catch (thrown) {
      // Where there was no room for it, the next one tries again.
      if (neededOffset >= 0 || store.failure !== null || !(thrown instanceof SentinelError)) throw thrown;
    }
  }

  async checkpointIdle(): Promise<void> {
    await this.place.store.checkpoint?.();
  }

  async #storeProducers(offset: Offset, states: readonly ProducerState[]): Promise<void> {
    await this.#snapshots.store(offset, states);
    this.#bytesAboveSnapshot = 0;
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

  /** Goes by segments, whose newest times are known, and inside one by the index. */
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

  /** The tree's files are scrubbed as a whole. */
  scrubbing(): null {
    return null;
  }

  // -- Changes by others, and the end -----------------------------------------------------------------------------------

  /** One atomic write between those of appends; what it changes counts in memory once it is written. */
  change(fill: (write: WriteBatch) => Promise<void> | void, onWritten: () => void): Promise<void> {
    return this.#mutex.run(async () => {
      const write = new WriteBatch();
      await fill(write);
      await this.place.store.write(write);
      onWritten();
    });
  }

  /** The store stays open: it is others' too. */
  async close(checkpointOffset: Offset | null): Promise<void> {
    if (checkpointOffset === null) return;
    const producers = this.#producers.statesAt(checkpointOffset);
    if (this.#bytesAboveSnapshot > 0) await this.#mutex.run(() => this.#storeProducers(checkpointOffset, producers));
    await this.place.store.sync();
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
   * Removes what is outside the bounds, and fills in segments and producers. Returns up to where the log is committed.
   * `isOld`: the store knows nothing but bounds and epochs.
   */
  async recover(isOld: boolean): Promise<Offset> {
    const { place: { store }, keys, parts } = this;
    await store.deleteRange(keys.batches(this.#endOffset));
    if (isOld) await this.#rebuildSegments();
    else parts.sealed = await this.#loadSegments();
    await this.#removeTrimmed();
    await store.deleteRange(keys.segments(parts.active.baseOffset));
    const last = await this.times.truncateFrom(parts.active.baseOffset, this.#endOffset);
    parts.timed = { timestamp: last?.timestamp ?? -1, bytesAbove: 0 };
    return await this.#restoreProducers();
  }

  /** The sealed segments that are not trimmed. */
  async #loadSegments(): Promise<VirtualSegment[]> {
    const { place, keys, parts: { active }, startOffset } = this;
    const found: VirtualSegment[] = [];
    const damage = (): SentinelError =>
      new SentinelError("storage_error", `The segments of ${this.name} in the store are damaged`);
    const scan = place.store.scan(keys.segments(0, active.baseOffset));
    try {
      for (let pair = await scan.next(); pair !== null; pair = await scan.next()) {
        const segment = decodeTreeSegment(PartitionKeys.numbersOf(pair.key)[0] ?? -1, pair.value);
        if (segment === null) throw damage();
        if (segment.endOffset <= startOffset) continue;
        if (found.length > 0 && found.at(-1)!.endOffset !== segment.baseOffset) throw damage();
        found.push(segment);
      }
    } finally {
      scan.close();
    }
    const isComplete = (found[0] ?? active).baseOffset <= startOffset &&
      (found.at(-1)?.endOffset ?? active.baseOffset) === active.baseOffset;
    if (!isComplete) throw damage();
    return found;
  }

  /** A tree from a version without segments: they are built from its batches, with the current settings. */
  async #rebuildSegments(): Promise<void> {
    const { place: { store }, keys, parts, startOffset } = this;
    const endOffset = this.#endOffset;
    await store.deleteRange(keys.segments(0));
    await store.deleteRange(keys.times(0));
    let write = new WriteBatch();
    const growth = new SegmentGrowth(parts, this.settings, keys);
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
    parts.adopt(growth);
  }

  /**
   * From the newest snapshot and what lies above it. Returns up to where the store says that the log is committed: a snapshot
   * speaks of nothing else, and only committed batches lose their records.
   */
  async #restoreProducers(): Promise<Offset> {
    const nowMs = this.place.clock.monotonicMs();
    const snapshot = await this.#snapshots.restore(this.#endOffset);
    this.#producers.restore(snapshot?.states ?? [], nowMs);
    const from = Math.max(this.startOffset, snapshot?.offset ?? 0);
    if (from >= this.#endOffset) return from;
    let committedOffset = from;
    await this.stored.forEach(from, this.#endOffset, (batch) => {
      // Records above the snapshot may still be taken back.
      if (batch.baseOffset >= from) this.#producers.append(batch, nowMs);
      if (batch.baseOffset < from || batch.recordCount === 0) committedOffset = batch.endOffset;
      this.#bytesAboveSnapshot += batch.sizeBytes;
      return true;
    });
    return committedOffset;
  }
}
