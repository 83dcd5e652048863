/**
 * A partition's batches in segment files, as Kafka has them. What is where:
 *
 * - The last segment is written to. Before the next one takes a byte it is synced, so that everything before the active
 *   segment is durable.
 * - `recovery-point` is the checkpoint: everything below it is durable and will never be cut. A start takes a bad batch
 *   there for damage, and the partition goes offline with file and position. Above it the log ends at the first bad
 *   batch. Epochs, and the producers every 128 MiB and after each new segment, are stored before it.
 * - After a clean stop it tells the next run that there is nothing behind it. That is taken back before a cut.
 * - A trim is durable with the recovery point, and then the files go.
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
import { ProducerBudget, type ProducerState, type ProducerStates } from "../producer_states.ts";
import { isCleanShutdownOf, ONE_RUN, type RecoveryPoint, RecoveryPointFile } from "../recovery_point.ts";
import { replaceFile } from "../file_io.ts";
import { TailCache, type TailCacheBudget } from "../tail_cache.ts";
import { ignoreDiskFull, isFull, logFailedError } from "../write_errors.ts";
import { CompactionCheckpointFiles } from "./compaction_checkpoint.ts";
import { LogScrubber } from "./log_scrubber.ts";
import { ProducerSnapshots } from "./producer_snapshots.ts";
import { recoverSegments, type RecoveryReport } from "./recover_segments.ts";
import { finishReset, type LogLocation, writeResetMarker } from "./create_log.ts";
import { Segment } from "./segment.ts";
import { segmentFileName } from "./segment_file_name.ts";
import { SegmentCompaction } from "./segment_compaction.ts";

/** What a start has found in a log's directory. */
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

/** Opens the log of a directory that `createWal` made. Fails with a `storage_error` that names file and position when it is damaged. */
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
  return { log, storage, report };
}

export class SegmentStorage implements LogStorage {
  readonly name: string;
  readonly disk: Disk;
  readonly directory: string;
  epochs: LeaderEpochs;
  compactionCheckpoint: CompactionCheckpointFiles;
  /** Each one's base offset is the end offset of the one before it. */
  readonly segments: Segment[];
  /** Held by whoever takes segments out of the list: a compacted one must not take the place of what is gone. */
  readonly segmentsMutex = new Mutex();
  settings: LogSettings;
  startOffset: Offset;
  failure: SentinelError | null = null;
  /** Raised when a cut begins and when it ends: bytes that were read in between may be neither old nor new. */
  cuts = 0;

  readonly #location: LogLocation;
  readonly #runId: number;
  readonly #clock: Clock;
  readonly #producers: ProducerStates;
  #snapshots: ProducerSnapshots;
  #pointFile: RecoveryPointFile;
  /** As it stands in the file. */
  #point: RecoveryPoint;
  #pointMs: number;
  #bytesAbovePoint = 0;
  /** A segment was begun since the last checkpoint. */
  #hasRolled = false;
  #storedEpochs: string;
  /** One sync at a time: of two syncs of one file the system tells only one that a write was lost. */
  readonly #syncMutex = new Mutex();
  /** Sealed segments whose files are open, in the order of their last use. */
  readonly #openSealed = new Set<Segment>();
  #isOpen = true;

  constructor(recovered: RecoveredSegments, settings: LogSettings) {
    this.name = this.directory = recovered.directory;
    this.disk = recovered.disk;
    this.epochs = recovered.epochs;
    this.compactionCheckpoint = recovered.compactionCheckpoint;
    this.segments = recovered.segments;
    this.settings = settings;
    this.startOffset = recovered.startOffset;
    const { disk, clock, directory, identity } = recovered;
    this.#location = { disk, clock, directory, identity };
    this.#runId = (recovered.run ?? ONE_RUN).id;
    this.#clock = clock;
    this.#producers = recovered.producers;
    this.#snapshots = recovered.snapshots;
    this.#pointFile = recovered.recoveryPointFile;
    this.#point = recovered.recoveryPoint;
    this.#pointMs = this.#clock.monotonicMs();
    // What was found above it would be written again by the next start, too.
    if (this.#point.endOffset < this.active.endOffset) this.#bytesAbovePoint = LIMITS.recoveryPointBytesMax;
    this.#storedEpochs = this.#epochsBelow(this.#point.endOffset).text;
    this.assertContiguous();
  }

  get active(): Segment {
    const active = this.segments.at(-1);
    assert(active !== undefined, "a log has an active segment");
    return active;
  }

  /** The segment that holds `offset`, or would. */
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
        () => `segment ${segment.baseOffset} does not follow the one that ends at ${before?.endOffset}`,
      );
    }
    assert(this.active.compacted === null, "the active segment is never a compacted one");
  }

  // -- Writing ------------------------------------------------------------------------------------------------------

  async write(batches: readonly RecordBatch[]): Promise<number> {
    // The next run would believe a mark that names this one.
    if (isCleanShutdownOf(this.#runId, this.#point)) await this.#exclusively(() => this.#takeBackCleanMark());
    if (shouldRoll(batches[0]!, this.active, this.settings)) await this.#exclusively(() => this.#roll());
    const { active } = this;
    const group = batches.slice(0, this.#countOf(batches, active));
    await active.file.writeAt(active.sizeBytes, group.map((batch) => batch.bytes));
    // A sync that has failed meanwhile may have been told of this write.
    if (this.failure !== null) throw this.failure;
    const { sizeBytes } = active;
    for (const batch of group) active.noteAppended(batch, this.settings.indexIntervalBytes);
    this.#bytesAbovePoint += active.sizeBytes - sizeBytes;
    this.#snapshots.bytesAbove += active.sizeBytes - sizeBytes;
    return group.length;
  }

  /** As many batches from the first on as fit into one write and into the active segment. */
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
      await this.#takeBackCleanMark();
      await this.#roll();
    });
  }

  /** Seals the active segment and begins the next. */
  async #roll(): Promise<void> {
    const sealed = this.active;
    await this.#orFail(() => sealed.file.sync());
    await sealed.finishIndexes();
    this.segments.push(await this.#createSegment(sealed.endOffset));
    this.#hasRolled = true;
    if (!sealed.hasReaders) await sealed.unload();
  }

  /** A file that is made only half must go: the active segment may grow past the offset that its name says. */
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
    return this.#exclusively(() => this.#orFail(() => this.active.file.sync()));
  }

  // -- Cutting and trimming -------------------------------------------------------------------------------------------

  async cutTo(endOffset: Offset): Promise<void> {
    await this.segmentsMutex.run(() =>
      this.#exclusively(async () => {
        this.cuts += 1;
        await this.#orFail(() => this.#cutTo(endOffset));
        this.cuts += 1;
        this.assertContiguous();
      })
    );
  }

  /** A power loss inside leaves what was there before, or less, but never less than was durable below `endOffset`. */
  async #cutTo(endOffset: Offset): Promise<void> {
    const { active } = this;
    await this.#takeBackCleanMark();
    if (endOffset === active.endOffset) {
      // A write that failed may have left a part of itself.
      await active.file.truncate(active.sizeBytes);
      await active.file.sync();
      return;
    }
    const target = this.#segmentOf(endOffset);
    assert(target.compacted === null, () => `${target.logPath} is compacted and cannot be cut at ${endOffset}`);
    await target.openForWriting();
    const position = await this.#positionOf(target, endOffset);
    while (this.active !== target) {
      const removed = this.segments.pop()!;
      this.#openSealed.delete(removed);
      await removed.remove();
    }
    await target.truncateFrom(position, endOffset);
    // Before anything new stands there: a new batch must not be followed by an old one.
    await target.file.sync();
    await this.disk.syncDirectory(this.directory);
    this.#openSealed.delete(target);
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
    // What goes could not be read for the producers' sake any more.
    const goneOffset = isEmptied || isSplit ? startOffset : first.baseOffset;
    const producers = (this.#snapshots.newest ?? -1) < goneOffset ? this.#producers.statesAt(checkpointOffset) : null;
    await this.segmentsMutex.run(() =>
      this.#exclusively(async () => {
        await this.#orFailUnlessFull(async () => {
          await this.#orFail(() => this.active.file.sync());
          await ignoreDiskFull(() => this.#storeProducers(checkpointOffset, producers));
          const knownOffset = this.#snapshots.newest ?? 0;
          if (knownOffset < goneOffset && producers !== null && producers.length > 0) {
            // The disk is full. What may go without the snapshot makes room for it.
            if (knownOffset > this.startOffset) await this.#beginAt(knownOffset, checkpointOffset);
            await this.#storeProducers(checkpointOffset, producers);
          }
          // Nothing of the active segment is left: it goes, too, when there is another one.
          if (isEmptied) {
            await this.#takeBackCleanMark();
            await ignoreDiskFull(() => this.#roll());
          }
          await this.#beginAt(startOffset, checkpointOffset);
          if (isSplit) await ignoreDiskFull(() => this.#splitFirstSegment());
        });
        this.assertContiguous();
      })
    );
  }

  async #beginAt(startOffset: Offset, checkpointOffset: Offset): Promise<void> {
    // In both slots: the older one would ask for segments that are removed now.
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
   * control batches would keep a whole segment of deleted records on disk until the next segment expires.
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
    if (count < bytes.length) throw corruption(first.logPath, position + count, "the file is shorter than it was");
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

  /** Removes the segments that end at or before the log start. A power loss brings any of them back; recovery removes those. */
  async #removeTrimmed(): Promise<void> {
    while (this.segments.length > 1 && this.segments[1]!.baseOffset <= this.startOffset) {
      const removed = this.segments.shift()!;
      this.#openSealed.delete(removed);
      await removed.remove();
    }
  }

  // -- Beginning anew -------------------------------------------------------------------------------------------------

  async resetTo(snapshot: LogSnapshot, epochs: LeaderEpochs): Promise<void> {
    await this.segmentsMutex.run(() =>
      this.#exclusively(async () => {
        this.cuts += 1;
        await this.#orFailUnlessFull(() => this.#resetTo(snapshot, epochs));
        this.cuts += 1;
      })
    );
  }

  async #resetTo(snapshot: LogSnapshot, epochs: LeaderEpochs): Promise<void> {
    const { disk, directory, identity } = this.#location;
    await writeResetMarker(this.#location, snapshot);
    // Readers that are inside keep their files, and then hear that the log has changed.
    for (const segment of this.segments.splice(0)) segment.retire().catch(ignore);
    this.#openSealed.clear();
    await finishReset(this.#location);
    const { file, point } = await RecoveryPointFile.open(disk, directory, identity);
    assert(point !== null, () => `${directory} has no recovery point after a reset`);
    await this.#pointFile.close();
    this.#pointFile = file;
    this.#point = point;
    this.#snapshots = await ProducerSnapshots.open(disk, directory);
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
    const isWanted = neededOffset >= 0;
    const isDue = this.#hasRolled || this.#bytesAbovePoint >= LIMITS.recoveryPointBytesMax ||
      this.#clock.monotonicMs() - this.#pointMs >= LIMITS.recoveryPointMsMax;
    if (isDue || isWanted) await this.#checkpoint(endOffset, neededOffset);
  }

  async checkpointIdle(endOffset: Offset): Promise<void> {
    if (endOffset > this.#point.endOffset) await this.#checkpoint(endOffset, -1);
  }

  async #checkpoint(endOffset: Offset, neededOffset: Offset): Promise<void> {
    const isWanted = neededOffset >= 0;
    const needsSnapshot = this.#hasRolled || this.#snapshots.isDue || (this.#snapshots.newest ?? -1) < neededOffset;
    // Taken now: later the log may not know any more how they were at this offset.
    const producers = needsSnapshot ? this.#producers.statesAt(endOffset) : null;
    const store = async (): Promise<void> => {
      if (this.active.indexes.shouldStore) await this.active.indexes.store({ durable: false });
      await this.#storeProducers(endOffset, producers);
      await this.#storeCheckpoint(endOffset, {}, isWanted ? "both" : "next");
    };
    // If the disk is full, the next one tries again.
    await this.#exclusively(() => this.#orFailUnlessFull(isWanted ? store : () => ignoreDiskFull(store)));
  }

  async #storeProducers(endOffset: Offset, producers: readonly ProducerState[] | null): Promise<void> {
    if (producers === null || endOffset === (this.#snapshots.newest ?? this.segments[0]!.baseOffset)) return;
    await this.#snapshots.store(endOffset, producers);
    await this.#snapshots.removeOld();
  }

  /** Everything that the recovery point speaks of is durable before it is. It never goes back. */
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
      ...changes,
    }, slots);
    this.#hasRolled = false;
    this.#bytesAbovePoint = 0;
  }

  #epochsBelow(offset: Offset): { readonly epochs: LeaderEpochs; readonly text: string } {
    const epochs = this.epochs.below(offset);
    return { epochs, text: encodeLeaderEpochs(epochs).join() };
  }

  async #takeBackCleanMark(): Promise<void> {
    if (this.#point.clean) await this.#orFail(() => this.#storePoint({ ...this.#point, clean: false }, "both"));
  }

  /** `both`: the older slot's content must not come back when the newer one rots, see `RecoveryPointFile.writeBoth`. */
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

  /** No checksum covers a batch's epoch: a stale or misdirected sector of the same offsets shows there alone. */
  async #checkEpochs(segment: Segment, batches: readonly RecordBatch[]): Promise<void> {
    for (const { baseOffset, leaderEpoch } of batches) {
      const known = this.epochs.epochAt(Math.max(baseOffset, this.startOffset));
      if (leaderEpoch === known) continue;
      const position = await segment.reader.positionOf(baseOffset) ?? 0;
      throw corruption(segment.logPath, position, `epoch ${leaderEpoch} where the checkpoint says ${known}`);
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

  async newestOf(segment: Segment): Promise<TimestampMs | null> {
    try {
      return await this.#inSegment(segment, async () => segment.maxTimestamp);
    } catch (thrown) {
      if (thrown instanceof LogChanged) return null;
      throw thrown;
    }
  }

  async #inSegment<Found>(segment: Segment, read: () => Promise<Found>): Promise<Found> {
    const { cuts } = this;
    const isGone = (): boolean => cuts !== this.cuts || segment.isRetired || !this.segments.includes(segment);
    let found: Found;
    try {
      found = await segment.withReader(read);
    } catch (thrown) {
      if (isGone()) throw await this.#changed();
      if (!(thrown instanceof PlatformError)) throw thrown;
      // While segments are being swapped, a file may be missing for a moment.
      const isMissing = thrown.code === "not_found" &&
        await this.segmentsMutex.run(async () => !isGone() && await this.disk.status(segment.logPath) === null);
      if (isMissing) throw corruption(segment.logPath, 0, "the file is missing");
      // A process without free descriptors, or a device that does not answer: the next read may succeed.
      const detail = `The log ${this.name} could not be read: ${thrown.message}`;
      throw new SentinelError("storage_error", detail, { cause: thrown });
    }
    if (segment.isRetired) throw new LogChanged();
    this.noteRead(segment);
    return found;
  }

  /** The caller should retry only after the change is over. */
  async #changed(): Promise<LogChanged> {
    await this.segmentsMutex.run(async () => {});
    return new LogChanged();
  }

  /** A sealed segment's file stays open until others were read: descriptors and indexes are bounded. */
  noteRead(segment: Segment): void {
    if (segment.isRetired || segment === this.active || !this.#isOpen) return;
    this.#openSealed.delete(segment);
    this.#openSealed.add(segment);
    for (const oldest of this.#openSealed) {
      if (this.#openSealed.size <= LIMITS.sealedSegmentsOpenMax) break;
      if (oldest.hasReaders) continue;
      this.#openSealed.delete(oldest);
      // Nothing is lost with a descriptor that was only read from.
      oldest.unload().catch(ignore);
    }
  }

  compaction(log: OpenLog): LogCompactor<Segment> {
    return new LogCompactor(new SegmentCompaction(this, log));
  }

  scrubbing(log: OpenLog): LogScrubber {
    return new LogScrubber(this, log);
  }

  /** Others stand in their place. */
  forget(segments: readonly Segment[]): void {
    for (const segment of segments) this.#openSealed.delete(segment);
  }

  // -- End ----------------------------------------------------------------------------------------------------------

  async close(checkpointOffset: Offset | null): Promise<void> {
    this.#isOpen = false;
    await this.segmentsMutex.run(() =>
      this.#syncMutex.run(async () => {
        try {
          if (checkpointOffset !== null && this.failure === null) await this.#finish(checkpointOffset);
        } finally {
          this.failure ??= new SentinelError("storage_error", `The log ${this.name} is closed`);
          await this.#pointFile.close();
          for (const segment of this.segments) await segment.closeAfterReaders();
        }
      })
    );
  }

  /** Clean shutdown: stores indexes, producers and the clean mark. */
  async #finish(checkpointOffset: Offset): Promise<void> {
    await this.active.finishIndexes();
    const mark = { clean: checkpointOffset === this.active.endOffset, runId: this.#runId };
    await ignoreDiskFull(() => this.#storeProducers(checkpointOffset, this.#producers.statesAt(checkpointOffset)));
    await this.#storeCheckpoint(checkpointOffset, mark, "next");
  }

  /** While a segment is sealed or cut, and while small files are written, nothing is synced. */
  async #exclusively<Result>(work: () => Promise<Result>): Promise<Result> {
    return await this.#syncMutex.run(async () => {
      if (this.failure !== null) throw this.failure;
      return await work();
    });
  }

  /** Runs what may not fail without ending the log's writes. */
  async #orFail(work: () => Promise<void>): Promise<void> {
    try {
      await work();
    } catch (thrown) {
      throw this.failure ??= logFailedError(this.name, thrown);
    }
  }

  /** The same, but a full disk or process only refuses what is being written now. */
  async #orFailUnlessFull(work: () => Promise<void>): Promise<void> {
    try {
      await work();
    } catch (thrown) {
      throw isFull(thrown) ? thrown : this.failure ??= logFailedError(this.name, thrown);
    }
  }
}

function ignore(): void {}
