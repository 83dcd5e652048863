/**
 * Recovers a segment log: scans the directory, loads the indexes, replays the batches that they do not cover, and makes
 * the last segment active.
 *
 * - An invalid batch below the recovery point, or anywhere after a clean shutdown, is corruption. Nothing is truncated,
 *   and the partition goes offline.
 * - Above the recovery point, the log is truncated at the first invalid batch even if valid batches follow, because a
 *   power loss can persist unsynced pages out of order. Corruption looks the same there, so the `RecoveryGuard` is
 *   notified first.
 * - The retained data above the recovery point is rewritten and synced, because after a kill or a failed sync the page
 *   cache may hold bytes that are not on disk. The recovery point does not advance, because the files do not record
 *   whether that data is committed.
 */
import type { Offset } from "../../base/ids.ts";
import type { Disk } from "../../platform/disk.ts";
import type { RecordBatch } from "../../records/record_batch.ts";
import { corruption } from "../corruption.ts";
import { LEADER_EPOCH_FILE, LeaderEpochs, loadLeaderEpochs, storeLeaderEpochs } from "../leader_epochs.ts";
import type { LogSettings } from "../partition_log.ts";
import { type ProducerBudget, ProducerStates } from "../producer_states.ts";
import { isCleanShutdownOf, NO_BOOT_ID, type RecoveryPoint, RecoveryPointFile } from "../recovery_point.ts";
import { hasCorruptEpoch } from "../voters_batch.ts";
import { checkSegmentEnd } from "./check_segment.ts";
import { CompactionCheckpointFiles } from "./compaction_checkpoint.ts";
import { ProducerSnapshots } from "./producer_snapshots.ts";
import { finishReset, LOG_SNAPSHOT_FILE, type LogLocation } from "./create_log.ts";
import { rewriteRange } from "../file_io.ts";
import { type ScanEnd, scanSegment } from "./scan_segment.ts";
import { type ReplayStart, Segment } from "./segment.ts";
import { parseSegmentFileName } from "./segment_file_name.ts";
import type { RecoveredSegments } from "./segment_storage.ts";
import { recoverSwap } from "./swap_compacted.ts";

/** What recovery did, for the startup log. */
export interface RecoveryReport {
  readonly segments: number;
  /** Bytes truncated after the last valid batch. 0 after a clean shutdown. */
  readonly truncatedBytes: number;
  /** Bytes above the recovery point that were retained, rewritten and synced. */
  readonly rewrittenBytes: number;
}

/** Opens an existing log. On corruption, rejects with a `storage_error` that names the file and position. */
export async function recoverSegments(
  location: LogLocation,
  settings: LogSettings,
  producerBudget: ProducerBudget,
): Promise<{ readonly recovered: RecoveredSegments; readonly report: RecoveryReport }> {
  const { disk, directory } = location;
  await location.journal?.ensureReplayed(directory);
  // With thousands of logs, startup time depends on the number of file operations, so the steps share one listing.
  let names = await disk.list(directory);
  if (names.includes(LOG_SNAPSHOT_FILE)) {
    await finishReset(location);
    names = await disk.list(directory);
  }
  const compactionCheckpoint = await CompactionCheckpointFiles.load(disk, directory, location.identity, names);
  if (await recoverSwap(disk, directory, names, compactionCheckpoint)) names = await disk.list(directory);
  const segments = await scanDirectory(disk, directory, names, compactionCheckpoint);
  // The process may have been killed before the last sync of a reset. A power loss would then repeat the reset.
  if (segments[0]?.sizeBytes === 0 && segments[0].baseOffset > 0) await disk.syncDirectory(directory);
  const { file: recoveryPointFile, point } = await RecoveryPointFile.open(disk, directory, location.identity);
  const producers = new ProducerStates(producerBudget);
  try {
    const recovery = new SegmentRecovery(location, settings, segments, recoveryPointFile, point);
    const report = await recovery.run();
    const snapshots = new ProducerSnapshots(disk, directory, names);
    const { epochs, startOffset, point: recoveryPoint } = recovery;
    const recovered = {
      ...location,
      segments,
      startOffset,
      epochs,
      producers,
      snapshots,
      compactionCheckpoint,
      recoveryPointFile,
      recoveryPoint,
    };
    const committedOffset = await restoreProducers(recovered);
    return { recovered: { ...recovered, committedOffset }, report };
  } catch (thrown) {
    producers.clear();
    await recoveryPointFile.close();
    for (const segment of segments) await segment.closeFile();
    throw thrown;
  }
}

/**
 * Restores `producers` from the latest valid snapshot and the batches above it. Returns the offset below which the log
 * is known to be committed: snapshots cover only committed batches, and compaction empties only committed batches.
 */
async function restoreProducers(
  { segments, snapshots, ...recovered }: Omit<RecoveredSegments, "committedOffset">,
): Promise<Offset> {
  const { disk, directory, clock, producers, recoveryPoint } = recovered;
  const { endOffset } = segments.at(-1)!;
  // Delete them durably before any append, because the log would grow past them with different batches.
  if (await snapshots.removeAbove(endOffset)) await disk.syncDirectory(directory);
  const loaded = await snapshots.loadNewest({ isStrict: recovered.guard?.hasPeers === true });
  const nowMs = clock.monotonicMs();
  const from = loaded?.offset ?? 0;
  // If the newest snapshot was lost, trimming or compaction may have removed markers above this one. Its open
  // transactions would then never close, so the transaction state is rebuilt from the entire log.
  const isStale =
    from < (segments.findLast(({ compacted }) => compacted !== null)?.endOffset ?? segments[0]!.baseOffset);
  producers.restore(loaded?.states ?? [], nowMs, isStale ? undefined : loaded?.transactions);
  const scanFrom = isStale ? 0 : from;
  let committedOffset = Math.max(from, recoveryPoint.endOffset);
  for (const segment of segments) {
    if (segment.endOffset <= scanFrom || segment.sizeBytes === 0) continue;
    await segment.withReader(async () => {
      const start = scanFrom > segment.baseOffset ? await segment.reader.positionOf(scanFrom) ?? 0 : 0;
      const end = await scanSegment(
        segment.file,
        { from: start, to: segment.sizeBytes, expectedOffset: null, epochMin: -1, contiguous: false },
        (batch) => {
          if (batch.baseOffset < from) {
            if (isStale) producers.transactions.replay(batch);
          } else if (batch.baseOffset < recoveryPoint.endOffset) producers.replay(batch, nowMs);
          // Records above the recovery point can still be truncated.
          else producers.append(batch, nowMs);
          if (batch.recordCount === 0) committedOffset = Math.max(committedOffset, batch.endOffset);
          return null;
        },
      );
      if (end.error !== null) throw corruption(segment.logPath, end.position, end.error);
      snapshots.bytesAbove += end.position - start;
    });
    // The active segment stays open. Sealed segments are open only while they are being read.
    if (segment !== segments.at(-1)) await segment.unload();
  }
  return committedOffset;
}

/** The position and offset up to which a segment is known to be synced. */
interface TrustedEnd {
  readonly bytes: number;
  readonly endOffset: Offset;
}

class SegmentRecovery {
  readonly #location: LogLocation;
  readonly #settings: LogSettings;
  readonly #segments: Segment[];
  readonly #pointFile: RecoveryPointFile;
  /** The point at which the replay starts. The log below it is known to be synced. */
  #trusted: RecoveryPoint;
  readonly #pointWasLost: boolean;
  /** Segments below the log start offset whose files have not been deleted yet. */
  readonly #trimmed: Segment[] = [];
  #truncatedBytes = 0;
  #rewrittenBytes = 0;
  epochs = new LeaderEpochs();
  endOffset: Offset = 0;
  startOffset: Offset = 0;

  constructor(
    location: LogLocation,
    settings: LogSettings,
    segments: Segment[],
    pointFile: RecoveryPointFile,
    point: RecoveryPoint | null,
  ) {
    this.#pointFile = pointFile;
    this.#location = location;
    this.#settings = settings;
    this.#segments = segments;
    this.#pointWasLost = point === null;
    const active = segments.at(-1);
    if (active === undefined) throw corruption(location.directory, 0, "the log has no segments");
    this.#trusted = point ?? {
      segmentBaseOffset: active.baseOffset,
      position: 0,
      endOffset: active.baseOffset,
      logStartOffset: segments[0]!.baseOffset,
      clean: false,
      generation: location.journal?.newGeneration() ?? 0,
    };
  }

  /** The recovery point as stored in the file. */
  get point(): RecoveryPoint {
    return this.#trusted;
  }

  async run(): Promise<RecoveryReport> {
    const file = this.#pointFile;
    this.#excludeTrimmed();
    await this.#checkSizes();
    await this.#checkShutdownMarker(file);
    if (this.#pointWasLost) await this.#location.guard?.onSuspectedLoss();
    await this.#loadEpochs();
    await this.#replay();
    if (!this.#trusted.clean) await this.#segments.at(-1)!.indexes.truncateOffsetFile();
    await this.#rewriteKeptTail();
    this.startOffset = Math.min(this.#trusted.logStartOffset, this.endOffset);
    this.#excludeSegmentsBefore(this.startOffset);
    this.epochs.trimBefore(this.#segments[0]!.baseOffset);
    // The slot may not be synced yet. It must be durable before any append, and before segments are deleted.
    if (this.#pointWasLost) await file.writeBoth(this.#trusted);
    else if (this.#trimmed.length > 0 || !this.#trusted.clean) await file.write(this.#trusted);
    for (const segment of this.#trimmed) await segment.remove();
    return {
      segments: this.#segments.length,
      truncatedBytes: this.#truncatedBytes,
      rewrittenBytes: this.#rewrittenBytes,
    };
  }

  /**
   * Excludes the segments entirely below the log start offset, which an interrupted trim was deleting. A power loss can
   * undo any subset of the deletions, so there may be gaps between them. The segment of the recovery point is retained.
   */
  #excludeTrimmed(): void {
    const { logStartOffset, segmentBaseOffset } = this.#trusted;
    this.#excludeSegmentsBefore(Math.min(logStartOffset, segmentBaseOffset));
  }

  /** Moves the segments that end at or before `offset` to `#trimmed`. */
  #excludeSegmentsBefore(offset: Offset): void {
    while (this.#segments.length > 1 && this.#segments[1]!.baseOffset <= offset) {
      this.#trimmed.push(this.#segments.shift()!);
    }
  }

  /** Runs the checks that do not need to scan an entire file. */
  async #checkSizes(): Promise<void> {
    const { segmentBaseOffset, position, logStartOffset } = this.#trusted;
    const at = this.#segments.findIndex((segment) => segment.baseOffset === segmentBaseOffset);
    const { directory } = this.#location;
    if (at < 0) {
      throw corruption(directory, 0, `segment ${segmentBaseOffset}, which contains the recovery point, is missing`);
    }
    const trusted = this.#segments[at]!;
    if (trusted.sizeBytes < position) {
      throw corruption(trusted.logPath, trusted.sizeBytes, `the file ends below its recovery point ${position}`);
    }
    if (trusted.compacted !== null) {
      throw corruption(trusted.logPath, position, "the recovery point is in a compacted segment");
    }
    if (this.#segments[0]!.baseOffset > logStartOffset) {
      throw corruption(directory, 0, `the segment that contains log start offset ${logStartOffset} is missing`);
    }
    // A missing or truncated sealed segment leaves a gap that is visible only by comparing adjacent segments.
    for (const sealed of this.#segments.slice(0, at)) await checkSegmentEnd(this.#location.disk, sealed);
  }

  /**
   * Data after the previous boot's clean shutdown marker is corruption. After an older marker, a later boot appended
   * it.
   */
  async #checkShutdownMarker(file: RecoveryPointFile): Promise<void> {
    const { segmentBaseOffset, position, clean } = this.#trusted;
    const marked = this.#segments.find((segment) => segment.baseOffset === segmentBaseOffset)!;
    if (!clean || (marked === this.#segments.at(-1) && marked.sizeBytes === position)) return;
    if (isCleanShutdownOf((this.#location.run ?? NO_BOOT_ID).previousId, this.#trusted)) {
      throw corruption(marked.logPath, position, "unexpected data after the clean shutdown marker");
    }
    // Clear the marker before truncating, because a log that ends at its marker is assumed to be synced.
    this.#trusted = { ...this.#trusted, clean: false };
    await file.write(this.#trusted);
  }

  async #loadEpochs(): Promise<void> {
    const { disk, directory } = this.#location;
    const loaded = await loadLeaderEpochs(disk, directory);
    if (loaded !== null) {
      this.epochs = loaded;
      return;
    }
    if (this.#location.guard?.hasPeers === true) {
      throw corruption(`${directory}/${LEADER_EPOCH_FILE}`, 0, "the file is missing or corrupt");
    }
    // The checkpoint is missing or invalid. Rebuild it up to the recovery point. The replay adds the rest.
    const { segmentBaseOffset, position } = this.#trusted;
    for (const segment of this.#segments) {
      if (segment.baseOffset > segmentBaseOffset) break;
      await this.#collectEpochs(segment, segment.baseOffset === segmentBaseOffset ? position : segment.sizeBytes);
    }
    await storeLeaderEpochs(disk, directory, this.epochs);
  }

  async #collectEpochs(segment: Segment, to: number): Promise<void> {
    await segment.openForReading();
    try {
      const end = await scanSegment(
        segment.file,
        {
          from: 0,
          to,
          expectedOffset: segment.baseOffset,
          epochMin: this.epochs.latest,
          contiguous: segment.compacted === null,
        },
        (batch) => {
          this.epochs.append(batch);
          return null;
        },
      );
      if (end.error !== null) throw corruption(segment.logPath, end.position, end.error);
    } finally {
      await segment.closeFile();
    }
  }

  /** Replays from the last indexed batch below the recovery point to the first invalid batch or the end of the log. */
  async #replay(): Promise<void> {
    const { segmentBaseOffset, position: trustedPosition, endOffset: trustedEnd } = this.#trusted;
    let at = this.#segments.findIndex((segment) => segment.baseOffset === segmentBaseOffset);
    let trusted: TrustedEnd = { bytes: trustedPosition, endOffset: trustedEnd };
    // The file's entries above this point may describe batches that were truncated.
    this.epochs.truncateFrom(trustedEnd);
    while (true) {
      const segment = this.#segments[at]!;
      const wasTruncated = await this.#replaySegment(segment, trusted);
      const next = this.#segments[at + 1];
      if (next === undefined) break;
      if (wasTruncated || next.baseOffset !== segment.endOffset) {
        await this.#dropFrom(at + 1);
        break;
      }
      await segment.finishIndexes();
      await segment.unload();
      at += 1;
      trusted = { bytes: 0, endOffset: next.baseOffset };
    }
    const active = this.#segments.at(-1)!;
    await active.loadFirstTimestamp();
    this.endOffset = active.endOffset;
  }

  /** Returns true if the segment was truncated. */
  async #replaySegment(segment: Segment, trusted: TrustedEnd): Promise<boolean> {
    const fileBytes = segment.sizeBytes;
    await segment.openForWriting();
    let start = await segment.beginReplay(fileBytes, trusted.bytes);
    let end = await this.#scan(segment, fileBytes, start, trusted);
    if (end.error !== null && end.position < trusted.bytes && start.from > 0) {
      // The index may be wrong about where a batch starts. Rescan without it before reporting corruption.
      start = segment.beginReplayWithoutIndexes();
      end = await this.#scan(segment, fileBytes, start, trusted);
    }
    if (end.error !== null && end.position < trusted.bytes) throw corruption(segment.logPath, end.position, end.error);
    if (end.position === 0) segment.becomeEmpty();
    if (end.error === null) return false;
    await this.#prepareTruncation();
    this.#truncatedBytes += fileBytes - end.position;
    await segment.truncateFrom(end.position, segment.endOffset);
    return true;
  }

  #scan(segment: Segment, fileBytes: number, start: ReplayStart, trusted: TrustedEnd): Promise<ScanEnd> {
    return scanSegment(
      segment.file,
      {
        from: start.from,
        to: fileBytes,
        expectedOffset: start.offset,
        epochMin: start.from === 0 ? this.epochs.epochAt(segment.baseOffset - 1) : -1,
        contiguous: true,
      },
      (batch, position) => {
        const error = this.#validateBatch(batch, position, start, trusted);
        if (error === null) {
          segment.recordReplayed(batch, position, this.#settings.indexIntervalBytes);
          this.epochs.recordVoters(batch);
        }
        return error;
      },
    );
  }

  /** Validates the fields that the batch CRC does not cover: the offset and the epoch. */
  #validateBatch(batch: RecordBatch, position: number, start: ReplayStart, trusted: TrustedEnd): string | null {
    if (position === start.from && start.lastOffset !== null && batch.lastOffset !== start.lastOffset) {
      return `last offset ${batch.lastOffset}, but the index expects ${start.lastOffset}`;
    }
    const endPosition = position + batch.sizeBytes;
    if (position < trusted.bytes && endPosition >= trusted.bytes) {
      if (endPosition !== trusted.bytes || batch.endOffset !== trusted.endOffset) {
        return `the batch ends at position ${endPosition} and offset ${batch.endOffset}, ` +
          `but the recovery point is at position ${trusted.bytes} and offset ${trusted.endOffset}`;
      }
    } else if (position === trusted.bytes && batch.baseOffset !== trusted.endOffset) {
      return `base offset ${batch.baseOffset}, expected ${trusted.endOffset}`;
    }
    return this.#validateEpoch(batch, position < trusted.bytes && !this.#pointWasLost);
  }

  /** Below the recovery point, the epoch must match the checkpoint. Above it, a batch may start a higher epoch. */
  #validateEpoch(batch: RecordBatch, isTrusted: boolean): string | null {
    const epoch = batch.leaderEpoch;
    const { logStartOffset } = this.#trusted;
    // Epochs below the log start offset have been trimmed, and those records are never read.
    if (batch.endOffset <= logStartOffset) return null;
    if (hasCorruptEpoch(batch)) return `epoch ${epoch} in a control batch of epoch ${batch.baseSequence}`;
    const known = this.epochs.epochAt(Math.max(batch.baseOffset, logStartOffset));
    if (epoch === known) return null;
    if (isTrusted || epoch < this.epochs.latest) {
      return `epoch ${epoch}, but the leader epoch checkpoint expects ${known}`;
    }
    if (this.#location.guard?.mayStartEpoch?.(batch) === false) return `epoch ${epoch} cannot start with this batch`;
    this.epochs.assign(epoch, batch.baseOffset);
    return null;
  }

  async #prepareTruncation(): Promise<void> {
    const { guard, journal } = this.#location;
    await guard?.onSuspectedLoss();
    if (journal?.isInUse !== true) return;
    // The journal was kept for another log, and will be replayed again. This log's entries are synced in its segment.
    this.#trusted = { ...this.#trusted, generation: journal.newGeneration() };
    await this.#pointFile.writeBoth(this.#trusted);
  }

  /** Removes the segments that follow a truncation or a gap. */
  async #dropFrom(at: number): Promise<void> {
    await this.#prepareTruncation();
    for (const segment of this.#segments.splice(at)) {
      this.#truncatedBytes += segment.sizeBytes;
      await segment.remove();
    }
    await this.#location.disk.syncDirectory(this.#location.directory);
  }

  async #rewriteKeptTail(): Promise<void> {
    if (this.#trusted.clean) return;
    const from = this.#segments.findIndex((segment) => segment.baseOffset === this.#trusted.segmentBaseOffset);
    for (const segment of this.#segments.slice(from)) {
      const start = segment.baseOffset === this.#trusted.segmentBaseOffset ? this.#trusted.position : 0;
      await segment.openForWriting();
      await rewriteRange(segment.file, start, segment.sizeBytes);
      await segment.file.sync();
      this.#rewrittenBytes += segment.sizeBytes - start;
      if (segment !== this.#segments.at(-1)) await segment.unload();
    }
    await this.#location.disk.syncDirectory(this.#location.directory);
  }
}

/**
 * Returns the segments of a directory, sorted by base offset. Deletes files that a crash left incomplete, and marks the
 * compacted segments. `names` lists the directory.
 */
async function scanDirectory(
  disk: Disk,
  directory: string,
  names: readonly string[],
  checkpoint: CompactionCheckpointFiles,
): Promise<Segment[]> {
  const bases = new Set<Offset>();
  for (const name of names) {
    const parsed = parseSegmentFileName(name);
    if (parsed?.kind === "log") bases.add(parsed.baseOffset);
    if (name.endsWith(".tmp")) await disk.remove(`${directory}/${name}`);
  }
  for (const name of names) {
    const parsed = parseSegmentFileName(name);
    if (parsed !== null && !bases.has(parsed.baseOffset)) await disk.remove(`${directory}/${name}`);
  }
  const sorted = [...bases].sort((left, right) => left - right);
  const segments: Segment[] = [];
  for (const [at, baseOffset] of sorted.entries()) {
    const segment = new Segment(disk, directory, baseOffset, sorted[at + 1] ?? baseOffset);
    segment.sizeBytes = (await disk.status(segment.logPath))?.sizeBytes ?? 0;
    segments.push(segment);
  }
  const compacted = new Map(checkpoint.current.segments.map((each) => [each.baseOffset, each]));
  // The active segment is never compacted.
  for (const segment of segments.slice(0, -1)) segment.compacted = compacted.get(segment.baseOffset) ?? null;
  return segments;
}
