/**
 * The segment engine: stores a partition's batches in Kafka-format segment files.
 *
 * - Writes go to the last (active) segment. A segment is synced before the next one is written, so all sealed segments
 *   are durable.
 * - Everything below the recovery point (`recovery-point`) is durable and is never truncated. Recovery treats an
 *   invalid batch there as corruption and takes the partition offline, reporting the file and position. Above it, the
 *   log is truncated at the first invalid batch. Leader epochs, and a producer snapshot every 128 MiB and after each
 *   roll, are stored before the recovery point advances.
 * - After a clean shutdown, the recovery point carries a marker that shows the next boot that no data follows it. The
 *   marker is cleared before a truncation.
 * - A small write can be durable in the node's journal (`journal.ts`) before the segment is synced. The segment is
 *   therefore synced before the recovery point, an index or a snapshot refers to it.
 * - A trim becomes durable through the recovery point. The files are deleted afterwards.
 */
import { assert } from "../../base/assert.ts";
import { PlatformError, SentinelError } from "../../base/errors.ts";
import type { Offset, TimestampMs } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import type { Clock } from "../../platform/clock.ts";
import type { Disk } from "../../platform/disk.ts";
import type { RecordBatch } from "../../records/record_batch.ts";
import { LogCompactor } from "../compaction/log_compactor.ts";
import { corruption } from "../corruption.ts";
import { encodeLeaderEpochs, type LeaderEpochs, storeLeaderEpochs } from "../leader_epochs.ts";
import type { LogSnapshot } from "../log_snapshot.ts";
import { LogChanged, type LogStorage, type OpenLog } from "../log_storage.ts";
import { shouldRoll } from "../roll_policy.ts";
import { Mutex } from "../../base/async.ts";
import { type LogSettings, PartitionLog } from "../partition_log.ts";
import { ProducerBudget, type ProducerSnapshot, type ProducerStates } from "../producer_states.ts";
import { isCleanShutdownOf, NO_BOOT_ID, type RecoveryPoint, RecoveryPointFile } from "../recovery_point.ts";
import { replaceFile } from "../file_io.ts";
import { TailCache, type TailCacheBudget } from "../tail_cache.ts";
import { ignoreDiskFull, isFull, logFailedError } from "../write_errors.ts";
import { CompactionCheckpointFiles } from "./compaction_checkpoint.ts";
import { JournaledWrites } from "./journaled_writes.ts";
import { LogScrubber } from "./log_scrubber.ts";
import { isEmptySnapshot } from "../transaction_states.ts";
import { ProducerSnapshots } from "./producer_snapshots.ts";
import { recoverSegments, type RecoveryReport } from "./recover_segments.ts";
import { finishReset, type LogLocation, writeResetMarker } from "./create_log.ts";
import { Segment } from "./segment.ts";
import { segmentFileName } from "./segment_file_name.ts";
import { SegmentCompaction } from "./segment_compaction.ts";

/** The state of a log directory after recovery. */
export interface RecoveredSegments extends LogLocation {
  readonly segments: Segment[];
  readonly startOffset: Offset;
  readonly epochs: LeaderEpochs;
  readonly producers: ProducerStates;
  readonly snapshots: ProducerSnapshots;
  readonly compactionCheckpoint: CompactionCheckpointFiles;
  readonly recoveryPointFile: RecoveryPointFile;
  readonly recoveryPoint: RecoveryPoint;
  /** Records below it are known to be committed. */
  readonly committedOffset: Offset;
}

/**
 * Opens a log that `createLog` created. On corruption, rejects with a `storage_error` that names the file and position.
 */
export async function openSegmentLog(
  location: LogLocation,
  settings: LogSettings,
  budget: TailCacheBudget,
  producerBudget = new ProducerBudget(),
): Promise<{ readonly log: PartitionLog; readonly storage: SegmentStorage; readonly report: RecoveryReport }> {
  const { recovered, report } = await recoverSegments(location, settings, producerBudget);
  const storage = new SegmentStorage(recovered, settings);
  const { clock, epochs, producers, committedOffset } = recovered;
  const { endOffset } = storage.active;
  const log = await PartitionLog.open(
    { storage, clock, epochs, producers, endOffset, committedOffset },
    new TailCache(budget),
  );
  storage.log = log;
  return { log, storage, report };
}

export class SegmentStorage implements LogStorage {
  readonly name: string;
  readonly disk: Disk;
  readonly directory: string;
  epochs: LeaderEpochs;
  compactionCheckpoint: CompactionCheckpointFiles;
  /** Contiguous: each segment's base offset is the end offset of the previous one. */
  readonly segments: Segment[];
  /** Held while segments are removed from the list, so that a compacted segment cannot replace one that was deleted. */
  readonly segmentsMutex = new Mutex();
  settings: LogSettings;
  startOffset: Offset;
  failure: SentinelError | null = null;
  /** Incremented at the start and at the end of a truncation or reset. Bytes read in between may be inconsistent. */
  truncations = 0;
  /** The log above this storage, once it is open. */
  log: Pick<PartitionLog, "backgroundCheckpointOffset" | "fail"> | null = null;

  readonly #journaled: JournaledWrites | null;
  readonly #location: LogLocation;
  readonly #runId: number;
  readonly #clock: Clock;
  readonly #producers: ProducerStates;
  #snapshots: ProducerSnapshots;
  #pointFile: RecoveryPointFile;
  /** The recovery point as stored in the file. */
  #point: RecoveryPoint;
  #pointMs: number;
  #bytesAbovePoint = 0;
  /** True if the log has rolled since the last checkpoint. */
  #hasRolled = false;
  #storedEpochs: string;
  /** Serializes syncs. If two syncs of one file overlap, the kernel reports a lost write to only one of them. */
  readonly #syncMutex = new Mutex();
  /** The sealed segments with open files, least recently used first. */
  readonly #openSealed = new Set<Segment>();
  /** The segment that a truncation in progress makes active. Reads of other segments must not unload it. */
  #truncationTarget: Segment | null = null;
  #isOpen = true;

  constructor(recovered: RecoveredSegments, settings: LogSettings) {
    this.name = this.directory = recovered.directory;
    this.disk = recovered.disk;
    this.epochs = recovered.epochs;
    this.compactionCheckpoint = recovered.compactionCheckpoint;
    this.segments = recovered.segments;
    this.settings = settings;
    this.startOffset = recovered.startOffset;
    const { disk, clock, directory, identity, journal } = recovered;
    this.#location = { disk, clock, directory, identity, journal };
    const client = { directory, checkpoint: () => this.#checkpointForJournal() };
    this.#journaled = journal === undefined ? null : new JournaledWrites(journal, client, identity);
    this.#runId = (recovered.run ?? NO_BOOT_ID).id;
    this.#clock = clock;
    this.#producers = recovered.producers;
    this.#snapshots = recovered.snapshots;
    this.#pointFile = recovered.recoveryPointFile;
    this.#point = recovered.recoveryPoint;
    this.#pointMs = this.#clock.monotonicMs();
    // Make a checkpoint due, or the next recovery would rewrite the data above the recovery point again.
    if (this.#point.endOffset < this.active.endOffset) this.#bytesAbovePoint = LIMITS.recoveryPointBytesMax;
    this.#storedEpochs = this.#epochsBelow(this.#point.endOffset).text;
    this.assertContiguous();
  }

  get active(): Segment {
    const active = this.segments.at(-1);
    assert(active !== undefined, "a log must have an active segment");
    return active;
  }

  /** Returns the segment that contains `offset`, or the nearest one. */
  #segmentOf(offset: Offset): Segment {
    let low = 0;
    let high = this.segments.length - 1;
    while (low < high) {
      const middle = (low + high + 1) >>> 1;
      if (this.segments[middle]!.baseOffset <= offset) low = middle;
      else high = middle - 1;
    }
    return this.segments[low]!;
  }

  assertContiguous(): void {
    for (const [at, segment] of this.segments.entries()) {
      const before = this.segments[at - 1];
      assert(
        before === undefined || before.endOffset === segment.baseOffset,
        () => `segment ${segment.baseOffset} must start at ${before?.endOffset}, where the previous segment ends`,
      );
    }
    assert(this.active.compacted === null, "the active segment must not be compacted");
  }

  // -- Writing ------------------------------------------------------------------------------------------------------

  async write(batches: readonly RecordBatch[], isSyncRequested: boolean): Promise<number> {
    // The next boot would trust a clean shutdown marker that has this boot's id.
    if (isCleanShutdownOf(this.#runId, this.#point)) await this.#exclusively(() => this.#clearShutdownMarker());
    if (shouldRoll(batches[0]!, this.active, this.settings)) await this.#exclusively(() => this.#roll());
    const { active } = this;
    const group = batches.slice(0, this.#countOf(batches, active));
    const slices = group.map((batch) => batch.bytes);
    await active.file.writeAt(active.sizeBytes, slices);
    // A sync that failed in the meantime may have consumed the error of this write.
    if (this.failure !== null) throw this.failure;
    const { sizeBytes, baseOffset } = active;
    const place = { generation: this.#point.generation ?? 0, baseOffset, position: sizeBytes };
    this.#journaled?.onWritten(place, slices, isSyncRequested);
    for (const batch of group) active.recordAppended(batch, this.settings.indexIntervalBytes);
    this.#bytesAbovePoint += active.sizeBytes - sizeBytes;
    this.#snapshots.bytesAbove += active.sizeBytes - sizeBytes;
    return group.length;
  }

  /** Returns how many leading batches fit into one write and into the active segment. */
  #countOf(batches: readonly RecordBatch[], active: Segment): number {
    const { sizeBytes, maxTimestamp: firstTimestamp } = batches[0]!;
    let bytes = sizeBytes;
    let count = 1;
    for (; count < batches.length; count += 1) {
      const next = batches[count]!;
      if (bytes + next.sizeBytes > LIMITS.logWriteBytesMax) break;
      if (shouldRoll(next, active, this.settings, { bytes, firstTimestamp })) break;
      bytes += next.sizeBytes;
    }
    return count;
  }

  seal(): Promise<void> {
    return this.#exclusively(async () => {
      if (this.active.sizeBytes === 0) return;
      await this.#clearShutdownMarker();
      await this.#roll();
    });
  }

  /** Seals the active segment and starts a new one. */
  async #roll(): Promise<void> {
    const sealed = this.active;
    await this.#syncActive();
    await sealed.finishIndexes();
    this.segments.push(await this.#createSegment(sealed.endOffset));
    this.#hasRolled = true;
    if (!sealed.hasReaders) await sealed.unload();
  }

  /** Deletes a partly created segment on failure, because the active segment may later grow past its base offset. */
  async #createSegment(baseOffset: Offset): Promise<Segment> {
    const next = new Segment(this.disk, this.directory, baseOffset);
    try {
      await next.create();
    } catch (thrown) {
      await this.#discard(next);
      throw thrown;
    }
    try {
      await this.#orFail(() => this.disk.syncDirectory(this.directory));
    } catch (thrown) {
      await next.closeFile();
      throw thrown;
    }
    return next;
  }

  /** Durably removes a segment that was never added to the log. */
  #discard(segment: Segment): Promise<void> {
    return this.#orFail(async () => {
      await segment.remove();
      await this.disk.syncDirectory(this.directory);
    });
  }

  sync(): Promise<void> {
    const syncSegment = (): Promise<void> => this.#exclusively(() => this.#syncActive());
    const journaled = this.#journaled?.sync() ?? null;
    if (journaled === null) return syncSegment();
    return journaled.then((isDurable) => isDurable && this.failure === null ? undefined : syncSegment());
  }

  /** The caller must hold `#syncMutex`. */
  #syncActive(): Promise<void> {
    const sync = (): Promise<void> => this.#orFail(() => this.active.file.sync());
    return this.#journaled === null ? sync() : this.#journaled.syncSegment(sync);
  }

  get #isBehindJournal(): boolean {
    return this.#journaled?.isSegmentBehind === true;
  }

  /** Makes the segment hold everything that is durable. The caller must hold `#syncMutex`. */
  async #catchUpWithJournal(): Promise<void> {
    if (this.#isBehindJournal) await this.#syncActive();
  }

  /** Invalidates the log's journal entries, which a replay would write over the batches that replace them. */
  async #startGeneration(): Promise<void> {
    const { journal } = this.#location;
    if (journal?.isInUse !== true) return;
    await this.#catchUpWithJournal();
    await this.#storePoint({ ...this.#point, generation: journal.newGeneration() }, "both");
  }

  // -- Truncating and trimming ----------------------------------------------------------------------------------------

  async truncateTo(endOffset: Offset): Promise<void> {
    await this.segmentsMutex.run(() =>
      this.#exclusively(async () => {
        this.truncations += 1;
        await this.#orFail(() => this.#truncateTo(endOffset));
        this.truncations += 1;
        this.assertContiguous();
      })
    );
  }

  /**
   * A power loss during truncation leaves a prefix of the old log that includes everything durable below `endOffset`.
   */
  async #truncateTo(endOffset: Offset): Promise<void> {
    const { active } = this;
    await this.#clearShutdownMarker();
    if (endOffset === active.endOffset) {
      // A failed write may have left partial data.
      await active.file.truncate(active.sizeBytes);
      await active.file.sync();
      return;
    }
    const target = this.#segmentOf(endOffset);
    assert(
      target.compacted === null,
      () => `cannot truncate compacted segment ${target.logPath} at offset ${endOffset}`,
    );
    this.#truncationTarget = target;
    this.#openSealed.delete(target);
    await this.#startGeneration();
    await target.openForWriting();
    const position = await this.#positionOf(target, endOffset);
    while (this.active !== target) {
      const removed = this.segments.pop()!;
      this.#openSealed.delete(removed);
      await removed.remove();
    }
    await target.truncateFrom(position, endOffset);
    // Sync before the next append, so that old batches cannot reappear after new ones.
    await target.file.sync();
    await this.disk.syncDirectory(this.directory);
    this.#truncationTarget = null;
  }

  async #positionOf(segment: Segment, offset: Offset): Promise<number> {
    if (offset === segment.endOffset) return segment.sizeBytes;
    const position = await segment.withReader(() => segment.reader.positionOf(offset));
    if (position === null) throw corruption(segment.logPath, 0, `no batch starts at offset ${offset}`);
    return position;
  }

  async trimTo(startOffset: Offset, checkpointOffset: Offset): Promise<void> {
    const first = this.#segmentOf(startOffset);
    const isSplit = first.endOffset <= checkpointOffset && this.#hasOnlyRaftBatchesFrom(first, startOffset);
    const isEmptied = isSplit
      ? first === this.active
      : startOffset === this.active.endOffset && this.active.sizeBytes > 0;
    // The deleted batches can no longer be replayed, so the producer state needs a snapshot.
    const deletedOffset = isEmptied || isSplit ? startOffset : first.baseOffset;
    const producers = (this.#snapshots.newest ?? -1) < deletedOffset
      ? this.#producers.snapshotAt(checkpointOffset)
      : null;
    await this.segmentsMutex.run(() =>
      this.#exclusively(async () => {
        await this.#orFailUnlessFull(async () => {
          await this.#syncActive();
          await ignoreDiskFull(() => this.#storeProducers(checkpointOffset, producers));
          const knownOffset = this.#snapshots.newest ?? 0;
          const hasState = producers !== null &&
            (producers.states.length > 0 || !isEmptySnapshot(producers.transactions));
          if (knownOffset < deletedOffset && hasState) {
            // The disk is full. Free space for the snapshot by first deleting what the previous snapshot covers.
            if (knownOffset > this.startOffset) await this.#advanceStartTo(knownOffset, checkpointOffset);
            await this.#storeProducers(checkpointOffset, producers);
          }
          // The entire active segment is trimmed. Roll so that it can be deleted too.
          if (isEmptied) {
            await this.#clearShutdownMarker();
            await ignoreDiskFull(() => this.#roll());
          }
          await this.#advanceStartTo(startOffset, checkpointOffset);
          if (isSplit) await ignoreDiskFull(() => this.#splitFirstSegment());
        });
        this.assertContiguous();
      })
    );
  }

  async #advanceStartTo(startOffset: Offset, checkpointOffset: Offset): Promise<void> {
    // Write both slots, because the older one refers to segments that are about to be deleted.
    await this.#storeCheckpoint(checkpointOffset, { logStartOffset: startOffset }, "both");
    this.startOffset = startOffset;
    await this.#removeTrimmed();
  }

  /** Whether `offset` is inside the segment, and only Raft control batches follow it there. */
  #hasOnlyRaftBatchesFrom({ baseOffset, endOffset }: Segment, offset: Offset): boolean {
    const raftOffsets = this.epochs.raftBatchOffsets();
    let from = endOffset;
    while (from > offset && raftOffsets.has(from - 1)) from -= 1;
    return baseOffset < offset && offset < endOffset && from === offset;
  }

  /**
   * Replaces the first segment with a copy of its batches from the log start offset on. Otherwise a few trailing Raft
   * control batches would keep an entire segment of deleted records on disk until the next segment expires.
   *
   * The new start offset is already durable, so recovery removes the old segment whenever it finds the copy.
   */
  async #splitFirstSegment(): Promise<void> {
    const { disk, directory, startOffset } = this;
    const first = this.segments[0]!;
    // The disk was too full to roll the segment, or compaction has merged it with one that has newer records.
    if (first === this.active || !this.#hasOnlyRaftBatchesFrom(first, startOffset)) return;
    const position = await this.#positionOf(first, startOffset);
    const bytes = new Uint8Array(first.sizeBytes - position);
    const count = await first.withReader(() => first.file.readAt(position, bytes));
    if (count < bytes.length) throw corruption(first.logPath, position + count, "unexpected end of file");
    const copy = new Segment(disk, directory, startOffset, first.endOffset);
    copy.sizeBytes = bytes.length;
    try {
      await replaceFile(disk, directory, segmentFileName(startOffset, "log"), bytes);
      // Loading verifies the copied batches and writes the indexes.
      await copy.withReader(async () => {});
      await copy.unload();
    } catch (thrown) {
      await this.#discard(copy);
      throw thrown;
    }
    this.segments.splice(1, 0, copy);
    await this.#removeTrimmed();
  }

  /**
   * Deletes the segments that end at or before the log start offset. Recovery deletes any that reappear after a power
   * loss.
   */
  async #removeTrimmed(): Promise<void> {
    while (this.segments.length > 1 && this.segments[1]!.baseOffset <= this.startOffset) {
      const removed = this.segments.shift()!;
      this.#openSealed.delete(removed);
      await removed.remove();
    }
  }

  // -- Resetting ----- -------------------------------------------------------------------------------------------------

  async resetTo(snapshot: LogSnapshot, epochs: LeaderEpochs): Promise<void> {
    await this.segmentsMutex.run(() =>
      this.#exclusively(async () => {
        this.truncations += 1;
        await this.#orFailUnlessFull(() => this.#resetTo(snapshot, epochs));
        this.truncations += 1;
      })
    );
  }

  async #resetTo(snapshot: LogSnapshot, epochs: LeaderEpochs): Promise<void> {
    const { disk, directory, identity } = this.#location;
    await this.#catchUpWithJournal();
    await writeResetMarker(this.#location, snapshot);
    // Active readers keep their files open and then get `LogChanged`.
    for (const segment of this.segments.splice(0)) segment.retire().catch(ignore);
    this.#openSealed.clear();
    await finishReset(this.#location);
    const { file, point } = await RecoveryPointFile.open(disk, directory, identity);
    assert(point !== null, () => `${directory} has no recovery point after a reset`);
    await this.#pointFile.close();
    this.#pointFile = file;
    this.#point = point;
    this.#snapshots = new ProducerSnapshots(disk, directory, await disk.list(directory));
    this.compactionCheckpoint = await CompactionCheckpointFiles.load(disk, directory, identity);
    this.epochs = epochs;
    this.#storedEpochs = this.#epochsBelow(point.endOffset).text;
    this.#bytesAbovePoint = 0;
    this.#hasRolled = false;
    this.startOffset = snapshot.startOffset;
    const first = new Segment(disk, directory, snapshot.startOffset);
    await first.create();
    this.segments.push(first);
  }

  // -- Checkpoint -----------------------------------------------------------------------------------------------------

  async checkpoint(endOffset: Offset, neededOffset = -1): Promise<void> {
    const isRequired = neededOffset >= 0;
    // The journal schedules the periodic checkpoints of the logs that use it.
    const isDue = this.#hasRolled || this.#bytesAbovePoint >= LIMITS.recoveryPointBytesMax ||
      (!this.#isBehindJournal && this.#clock.monotonicMs() - this.#pointMs >= LIMITS.recoveryPointMsMax);
    if (isDue || isRequired) await this.#checkpoint(endOffset, neededOffset);
  }

  async checkpointIdle(endOffset: Offset): Promise<void> {
    if (endOffset > this.#point.endOffset && !this.#isBehindJournal) await this.#checkpoint(endOffset, -1);
  }

  /** Syncs the segment even if the recovery point cannot advance, so that uncommitted batches do not fill the journal. */
  async #checkpointForJournal(): Promise<void> {
    const endOffset = this.log?.backgroundCheckpointOffset ?? -1;
    try {
      if (endOffset > this.#point.endOffset) await this.#checkpoint(endOffset, -1);
      else await this.#exclusively(() => this.#catchUpWithJournal());
    } catch (thrown) {
      if (this.#isOpen) this.log?.fail(thrown);
    }
  }

  async #checkpoint(endOffset: Offset, neededOffset: Offset): Promise<void> {
    const isRequired = neededOffset >= 0;
    const needsSnapshot = this.#hasRolled || this.#snapshots.isDue || (this.#snapshots.newest ?? -1) < neededOffset;
    // Capture the producer state now, because its rollback information for this offset may be discarded later.
    const producers = needsSnapshot ? this.#producers.snapshotAt(endOffset) : null;
    const store = async (): Promise<void> => {
      await this.#catchUpWithJournal();
      if (this.active.indexes.shouldStore) await this.active.indexes.store({ durable: false });
      await this.#storeProducers(endOffset, producers);
      await this.#storeCheckpoint(endOffset, {}, isRequired ? "both" : "next");
    };
    // If the disk is full, an optional checkpoint is skipped and retried later.
    await this.#exclusively(() => this.#orFailUnlessFull(isRequired ? store : () => ignoreDiskFull(store)));
  }

  async #storeProducers(endOffset: Offset, producers: ProducerSnapshot | null): Promise<void> {
    if (producers === null || endOffset === (this.#snapshots.newest ?? this.segments[0]!.baseOffset)) return;
    await this.#snapshots.store(endOffset, producers);
    await this.#snapshots.removeOld();
  }

  /** Everything that the recovery point refers to is synced first. The recovery point never moves backwards. */
  async #storeCheckpoint(endOffset: Offset, changes: Partial<RecoveryPoint>, slots: "next" | "both"): Promise<void> {
    const checkpointOffset = Math.max(endOffset, this.#point.endOffset);
    const { epochs, text } = this.#epochsBelow(checkpointOffset);
    if (text !== this.#storedEpochs) {
      await storeLeaderEpochs(this.disk, this.directory, epochs);
      this.#storedEpochs = text;
    }
    const segment = this.#segmentOf(checkpointOffset);
    await this.#storePoint({
      segmentBaseOffset: segment.baseOffset,
      position: await this.#positionOf(segment, checkpointOffset),
      endOffset: checkpointOffset,
      logStartOffset: this.startOffset,
      clean: false,
      generation: this.#point.generation ?? 0,
      ...changes,
    }, slots);
    this.#hasRolled = false;
    this.#bytesAbovePoint = 0;
  }

  #epochsBelow(offset: Offset): { readonly epochs: LeaderEpochs; readonly text: string } {
    const epochs = this.epochs.below(offset);
    return { epochs, text: encodeLeaderEpochs(epochs).join() };
  }

  async #clearShutdownMarker(): Promise<void> {
    if (this.#point.clean) await this.#orFail(() => this.#storePoint({ ...this.#point, clean: false }, "both"));
  }

  /**
   * Use `both` if the older slot must not take effect when the newer one is corrupt. See `RecoveryPointFile.writeBoth`.
   */
  async #storePoint(point: RecoveryPoint, slots: "next" | "both"): Promise<void> {
    await (slots === "both" ? this.#pointFile.writeBoth(point) : this.#pointFile.write(point));
    this.#point = point;
    this.#pointMs = this.#clock.monotonicMs();
  }

  // -- Reading ------------------------------------------------------------------------------------------------------

  async read(from: Offset, upTo: Offset, maxBytes: number): Promise<RecordBatch[]> {
    const segment = this.#segmentOf(from);
    return await this.#inSegment(segment, async () => {
      const found = await segment.reader.read(from, maxBytes, Math.min(upTo, segment.endOffset));
      await this.#checkEpochs(segment, found);
      return found;
    });
  }

  /** The CRC does not cover the epoch. Only this check detects a stale or misdirected sector with the same offsets. */
  async #checkEpochs(segment: Segment, batches: readonly RecordBatch[]): Promise<void> {
    for (const { baseOffset, leaderEpoch } of batches) {
      const known = this.epochs.epochAt(Math.max(baseOffset, this.startOffset));
      if (leaderEpoch === known) continue;
      const position = await segment.reader.positionOf(baseOffset) ?? 0;
      throw corruption(
        segment.logPath,
        position,
        `epoch ${leaderEpoch}, but the leader epoch checkpoint expects ${known}`,
      );
    }
  }

  async batchForTimestamp(timestamp: TimestampMs, from: Offset, upTo: Offset): Promise<RecordBatch | null> {
    let next = from;
    while (next < upTo) {
      const segment = this.#segmentOf(next);
      const end = Math.min(upTo, segment.endOffset);
      const start = next;
      const found = await this.#inSegment(
        segment,
        async () => segment.maxTimestamp < timestamp ? null : segment.reader.batchForTimestamp(timestamp, start, end),
      );
      if (found !== null) return found;
      next = segment.endOffset;
    }
    return null;
  }

  async maxTimestampOf(segment: Segment): Promise<TimestampMs | null> {
    try {
      return await this.#inSegment(segment, async () => segment.maxTimestamp);
    } catch (thrown) {
      if (thrown instanceof LogChanged) return null;
      throw thrown;
    }
  }

  async #inSegment<Found>(segment: Segment, read: () => Promise<Found>): Promise<Found> {
    const { truncations } = this;
    const isStale = (): boolean =>
      truncations !== this.truncations || segment.isRetired || !this.segments.includes(segment);
    let found: Found;
    try {
      found = await segment.withReader(read);
    } catch (thrown) {
      if (isStale()) throw await this.#changed();
      if (!(thrown instanceof PlatformError)) throw thrown;
      // A file can be missing briefly during a compaction swap.
      const isMissing = thrown.code === "not_found" &&
        await this.segmentsMutex.run(async () => !isStale() && await this.disk.status(segment.logPath) === null);
      if (isMissing) throw corruption(segment.logPath, 0, "the file is missing");
      // Possibly transient, such as running out of file descriptors or an unresponsive device.
      const detail = `Cannot read log ${this.name}: ${thrown.message}`;
      throw new SentinelError("storage_error", detail, { cause: thrown });
    }
    if (segment.isRetired) throw new LogChanged();
    this.markUsed(segment);
    return found;
  }

  /** Waits for the change in progress, so that the caller does not retry too early. */
  async #changed(): Promise<LogChanged> {
    await this.segmentsMutex.run(async () => {});
    return new LogChanged();
  }

  /**
   * Marks a sealed segment as recently used and unloads the least recently used ones, to limit descriptors and index
   * memory.
   */
  markUsed(segment: Segment): void {
    if (segment.isRetired || segment === this.active || segment === this.#truncationTarget || !this.#isOpen) return;
    this.#openSealed.delete(segment);
    this.#openSealed.add(segment);
    for (const oldest of this.#openSealed) {
      if (this.#openSealed.size <= LIMITS.sealedSegmentsOpenMax) break;
      if (oldest.hasReaders) continue;
      this.#openSealed.delete(oldest);
      // Closing a read-only descriptor cannot lose data.
      oldest.unload().catch(ignore);
    }
  }

  compaction(log: OpenLog): LogCompactor<Segment> {
    return new LogCompactor(new SegmentCompaction(this, log));
  }

  scrubbing(log: OpenLog): LogScrubber {
    return new LogScrubber(this, log);
  }

  /** Stops tracking segments that have been replaced. */
  forget(segments: readonly Segment[]): void {
    for (const segment of segments) this.#openSealed.delete(segment);
  }

  // -- Closing ------------------------------------------------------------------------------------------------------

  async close(checkpointOffset: Offset | null): Promise<void> {
    this.#isOpen = false;
    await this.segmentsMutex.run(() =>
      this.#syncMutex.run(async () => {
        try {
          if (this.failure === null) await this.#catchUpWithJournal();
          if (checkpointOffset !== null && this.failure === null) await this.#finish(checkpointOffset);
        } finally {
          this.failure ??= new SentinelError("storage_error", `The log ${this.name} is closed`);
          await this.#pointFile.close();
          for (const segment of this.segments) await segment.closeAfterReaders();
        }
      })
    );
  }

  /**
   * Clean shutdown: stores the clean shutdown marker. The indexes and a producer snapshot cost six more syncs, so they are
   * stored only if that saves the next startup enough reading.
   */
  async #finish(checkpointOffset: Offset): Promise<void> {
    const { active } = this;
    const unindexedBytes = active.sizeBytes - (active.indexes.storedUpTo ?? -Infinity);
    if (unindexedBytes > LIMITS.cleanStartupScanBytesMax) await active.finishIndexes();
    if (this.#snapshots.bytesAbove > LIMITS.cleanStartupScanBytesMax) {
      await ignoreDiskFull(() => this.#storeProducers(checkpointOffset, this.#producers.snapshotAt(checkpointOffset)));
    }
    const mark = { clean: checkpointOffset === active.endOffset, runId: this.#runId };
    await this.#storeCheckpoint(checkpointOffset, mark, "next");
  }

  /** Runs `work` without a concurrent sync. Used for rolls, truncations and checkpoint writes. */
  async #exclusively<Result>(work: () => Promise<Result>): Promise<Result> {
    return await this.#syncMutex.run(async () => {
      if (this.failure !== null) throw this.failure;
      return await work();
    });
  }

  /** Runs `work` and fails the log if it throws. */
  async #orFail(work: () => Promise<void>): Promise<void> {
    try {
      await work();
    } catch (thrown) {
      throw this.failure ??= logFailedError(this.name, thrown);
    }
  }

  /** Like `#orFail`, but running out of disk space or file descriptors rejects only the current operation. */
  async #orFailUnlessFull(work: () => Promise<void>): Promise<void> {
    try {
      await work();
    } catch (thrown) {
      throw isFull(thrown) ? thrown : this.failure ??= logFailedError(this.name, thrown);
    }
  }
}

function ignore(): void {}
