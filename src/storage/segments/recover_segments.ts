/**
 * Opening a log: scan the directory, load what the indexes say, replay what they do not cover, rebuild, mark the last
 * segment active. The rules:
 *
 * - Below the recovery point, or anywhere after a clean stop, bytes must be right: anything else is corruption. Nothing
 *   is cut, the partition goes offline.
 * - Above it the log ends at the first batch that is wrong, whatever follows: a power loss leaves good pages behind bad
 *   ones inside one unsynced group. Corruption there looks the same, so the `RecoveryGuard` is notified first.
 * - What is kept above it is written again and synced before it counts: what the page cache shows after a kill or a
 *   failed sync need not be on the disk. The recovery point stays where it is: whether the rest is committed is not for
 *   the files to say.
 */
import type { Offset } from "../../base/ids.ts";
import type { Disk } from "../../platform/disk.ts";
import type { RecordBatch } from "../../records/record_batch.ts";
import { corruption } from "../corruption.ts";
import { LEADER_EPOCH_FILE, LeaderEpochs, loadLeaderEpochs, storeLeaderEpochs } from "../leader_epochs.ts";
import type { LogSettings } from "../partition_log.ts";
import { type ProducerBudget, ProducerStates } from "../producer_states.ts";
import { isCleanShutdownOf, ONE_RUN, type RecoveryPoint, RecoveryPointFile } from "../recovery_point.ts";
import { hasCorruptEpoch } from "../voters_batch.ts";
import { checkSegmentEnd } from "./check_segment.ts";
import { CompactionCheckpointFiles } from "./compaction_checkpoint.ts";
import { ProducerSnapshots } from "./producer_snapshots.ts";
import { finishReset, type LogLocation } from "./create_log.ts";
import { rewriteRange } from "./rewrite_range.ts";
import { type ScanEnd, scanSegment } from "./scan_segment.ts";
import { type ReplayStart, Segment } from "./segment.ts";
import { parseSegmentFileName } from "./segment_file_name.ts";
import type { RecoveredSegments } from "./segment_storage.ts";
import { recoverSwap } from "./swap_compacted.ts";

/** What recovery did, for the start's report. */
export interface RecoveryReport {
  readonly segments: number;
  /** Bytes behind the last good batch that were cut off; 0 after a clean stop. */
  readonly cutBytes: number;
  /** Bytes above the recovery point that were kept, and written and synced again. */
  readonly rewrittenBytes: number;
}

/** Opens the files of an existing log. Fails with a `storage_error` that names file and position when it is damaged. */
export async function recoverSegments(
  location: LogLocation,
  settings: LogSettings,
  producerBudget: ProducerBudget,
): Promise<{ readonly recovered: RecoveredSegments; readonly report: RecoveryReport }> {
  const { disk, directory } = location;
  await finishReset(location);
  const compactionCheckpoint = await CompactionCheckpointFiles.load(disk, directory, location.identity);
  const segments = await scanDirectory(disk, directory, compactionCheckpoint);
  // A kill may have ended a reset before its last sync. A power loss would then have the next start empty the log again.
  if (segments[0]?.sizeBytes === 0 && segments[0].baseOffset > 0) await disk.syncDirectory(directory);
  const { file: recoveryPointFile, point } = await RecoveryPointFile.open(disk, directory, location.identity);
  const producers = new ProducerStates(producerBudget);
  try {
    const recovery = new SegmentRecovery(location, settings, segments, point);
    const report = await recovery.run(recoveryPointFile);
    const snapshots = await ProducerSnapshots.open(disk, directory);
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
 * Fills `producers` from the newest whole snapshot and the batches above it. Returns up to where the files say that the log
 * is committed: a producer snapshot speaks of nothing else, and only committed batches lose their records.
 */
async function restoreProducers(
  { segments, snapshots, ...recovered }: Omit<RecoveredSegments, "committedOffset">,
): Promise<Offset> {
  const { disk, directory, clock, producers, recoveryPoint } = recovered;
  const { endOffset } = segments.at(-1)!;
  // Gone for good before anything can be appended: the log would grow past them with other batches.
  if (await snapshots.removeAbove(endOffset)) await disk.syncDirectory(directory);
  const loaded = await snapshots.loadNewest({ isStrict: recovered.guard?.hasPeers === true });
  const nowMs = clock.monotonicMs();
  producers.restore(loaded?.states ?? [], nowMs);
  const from = loaded?.offset ?? 0;
  let committedOffset = Math.max(from, recoveryPoint.endOffset);
  for (const segment of segments) {
    if (segment.endOffset <= from || segment.sizeBytes === 0) continue;
    await segment.withReader(async () => {
      const start = from > segment.baseOffset ? await segment.reader.positionOf(from) ?? 0 : 0;
      const end = await scanSegment(
        segment.file,
        { from: start, to: segment.sizeBytes, expectedOffset: null, epochMin: -1, contiguous: false },
        (batch) => {
          // Records above the recovery point may still be taken back.
          if (batch.baseOffset >= recoveryPoint.endOffset) producers.append(batch, nowMs);
          else if (batch.baseOffset >= from) producers.replay(batch, nowMs);
          if (batch.recordCount === 0) committedOffset = Math.max(committedOffset, batch.endOffset);
          return null;
        },
      );
      if (end.fault !== null) throw corruption(segment.logPath, end.position, end.fault);
      snapshots.bytesAbove += end.position - start;
    });
    // The active segment's file stays open; the others' do only while somebody reads them.
    if (segment !== segments.at(-1)) await segment.unload();
  }
  return committedOffset;
}

/** Up to where a segment is known to have been synced. */
interface TrustedEnd {
  readonly bytes: number;
  readonly endOffset: Offset;
}

class SegmentRecovery {
  readonly #location: LogLocation;
  readonly #settings: LogSettings;
  readonly #segments: Segment[];
  /** Where recovery may begin; the log below is known to have been synced. */
  #trusted: RecoveryPoint;
  readonly #pointWasLost: boolean;
  /** Segments that a trim has freed and that are still there. */
  readonly #trimmed: Segment[] = [];
  #cutBytes = 0;
  #rewrittenBytes = 0;
  epochs = new LeaderEpochs();
  endOffset: Offset = 0;
  startOffset: Offset = 0;

  constructor(location: LogLocation, settings: LogSettings, segments: Segment[], point: RecoveryPoint | null) {
    this.#location = location;
    this.#settings = settings;
    this.#segments = segments;
    this.#pointWasLost = point === null;
    const active = segments.at(-1);
    if (active === undefined) throw corruption(location.directory, 0, "the log has no segment");
    this.#trusted = point ?? {
      segmentBaseOffset: active.baseOffset,
      position: 0,
      endOffset: active.baseOffset,
      logStartOffset: segments[0]!.baseOffset,
      clean: false,
    };
  }

  /** The recovery point as it stands in the file. */
  get point(): RecoveryPoint {
    return this.#trusted;
  }

  async run(file: RecoveryPointFile): Promise<RecoveryReport> {
    this.#setTrimmedApart();
    await this.#checkSizes();
    await this.#checkCleanMark(file);
    if (this.#pointWasLost) await this.#location.guard?.onSuspectedLoss();
    await this.#loadEpochs();
    await this.#replay();
    await this.#rewriteKeptTail();
    this.startOffset = Math.min(this.#trusted.logStartOffset, this.endOffset);
    this.#takeSegmentsBefore(this.startOffset);
    this.epochs.trimBefore(this.#segments[0]!.baseOffset);
    // The slot may not be synced yet. Nothing is appended, and nothing below the log start goes, before
    // it is on the disk.
    if (this.#pointWasLost) await file.writeBoth(this.#trusted);
    else if (this.#trimmed.length > 0 || !this.#trusted.clean) await file.write(this.#trusted);
    for (const segment of this.#trimmed) await segment.remove();
    return { segments: this.#segments.length, cutBytes: this.#cutBytes, rewrittenBytes: this.#rewrittenBytes };
  }

  /**
   * Segments wholly below the log start are obsolete: a trim that a crash cut short was removing them. Names come back in
   * any order after a power loss, so there may be holes between them. The recovery point's own segment stays.
   */
  #setTrimmedApart(): void {
    const { logStartOffset, segmentBaseOffset } = this.#trusted;
    this.#takeSegmentsBefore(Math.min(logStartOffset, segmentBaseOffset));
  }

  /** Takes segments that end at or before an offset out of the list. */
  #takeSegmentsBefore(offset: Offset): void {
    while (this.#segments.length > 1 && this.#segments[1]!.baseOffset <= offset) {
      this.#trimmed.push(this.#segments.shift()!);
    }
  }

  /** What can be known without walking a whole file. */
  async #checkSizes(): Promise<void> {
    const { segmentBaseOffset, position, logStartOffset } = this.#trusted;
    const at = this.#segments.findIndex((segment) => segment.baseOffset === segmentBaseOffset);
    const { directory } = this.#location;
    if (at < 0) throw corruption(directory, 0, `the segment ${segmentBaseOffset} of the recovery point is missing`);
    const trusted = this.#segments[at]!;
    if (trusted.sizeBytes < position) {
      throw corruption(trusted.logPath, trusted.sizeBytes, `the file ends below its recovery point ${position}`);
    }
    if (trusted.compacted !== null) {
      throw corruption(trusted.logPath, position, "the recovery point is in a compacted segment");
    }
    if (this.#segments[0]!.baseOffset > logStartOffset) {
      throw corruption(directory, 0, `the segment that holds the log start ${logStartOffset} is missing`);
    }
    // A sealed segment that is missing or cut leaves a hole that no single file shows.
    for (const sealed of this.#segments.slice(0, at)) await checkSegmentEnd(this.#location.disk, sealed);
  }

  /** Bytes behind the mark of the last run are damage. Behind an older one they are what a later run has appended. */
  async #checkCleanMark(file: RecoveryPointFile): Promise<void> {
    const { segmentBaseOffset, position, clean } = this.#trusted;
    const marked = this.#segments.find((segment) => segment.baseOffset === segmentBaseOffset)!;
    if (!clean || (marked === this.#segments.at(-1) && marked.sizeBytes === position)) return;
    if (isCleanShutdownOf((this.#location.run ?? ONE_RUN).previousId, this.#trusted)) {
      throw corruption(marked.logPath, position, "there are bytes behind the end that the clean stop noted");
    }
    // Before anything is cut: a log that ends at its mark is taken to be on the disk as it is.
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
    // The checkpoint is gone or not one: what is below the recovery point tells; the replay adds the rest.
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
      if (end.fault !== null) throw corruption(segment.logPath, end.position, end.fault);
    } finally {
      await segment.closeFile();
    }
  }

  /** Walks from the last indexed batch below the recovery point to the first bad batch or the end. */
  async #replay(): Promise<void> {
    const { segmentBaseOffset, position: trustedPosition, endOffset: trustedEnd } = this.#trusted;
    let at = this.#segments.findIndex((segment) => segment.baseOffset === segmentBaseOffset);
    let trusted: TrustedEnd = { bytes: trustedPosition, endOffset: trustedEnd };
    // The file's entries above this point may describe batches that were truncated.
    this.epochs.truncateFrom(trustedEnd);
    while (true) {
      const segment = this.#segments[at]!;
      const wasCut = await this.#replaySegment(segment, trusted);
      const next = this.#segments[at + 1];
      if (next === undefined) break;
      if (wasCut || next.baseOffset !== segment.endOffset) {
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

  /** True when the segment was cut. */
  async #replaySegment(segment: Segment, trusted: TrustedEnd): Promise<boolean> {
    const fileBytes = segment.sizeBytes;
    await segment.openForWriting();
    let begin = await segment.beginReplay(fileBytes, trusted.bytes);
    let end = await this.#walk(segment, fileBytes, begin, trusted);
    if (end.fault !== null && end.position < trusted.bytes && begin.from > 0) {
      // Perhaps only the index lies about where a batch starts: the log itself is asked before it is called damaged.
      begin = segment.beginReplayWithoutIndexes();
      end = await this.#walk(segment, fileBytes, begin, trusted);
    }
    if (end.fault !== null && end.position < trusted.bytes) throw corruption(segment.logPath, end.position, end.fault);
    if (end.position === 0) segment.becomeEmpty();
    if (end.fault === null) return false;
    await this.#location.guard?.onSuspectedLoss();
    this.#cutBytes += fileBytes - end.position;
    await segment.truncateFrom(end.position, segment.endOffset);
    return true;
  }

  #walk(segment: Segment, fileBytes: number, begin: ReplayStart, trusted: TrustedEnd): Promise<ScanEnd> {
    return scanSegment(
      segment.file,
      {
        from: begin.from,
        to: fileBytes,
        expectedOffset: begin.offset,
        epochMin: begin.from === 0 ? this.epochs.epochAt(segment.baseOffset - 1) : -1,
        contiguous: true,
      },
      (batch, position) => {
        const fault = this.#faultOf(batch, position, begin, trusted);
        if (fault === null) {
          segment.noteReplayed(batch, position, this.#settings.indexIntervalBytes);
          this.epochs.noteVoters(batch);
        }
        return fault;
      },
    );
  }

  /** What the checksum does not cover: the place, and the epoch. */
  #faultOf(batch: RecordBatch, position: number, begin: ReplayStart, trusted: TrustedEnd): string | null {
    if (position === begin.from && begin.lastOffset !== null && batch.lastOffset !== begin.lastOffset) {
      return `last offset ${batch.lastOffset} where the index says ${begin.lastOffset}`;
    }
    const endPosition = position + batch.sizeBytes;
    if (position < trusted.bytes && endPosition >= trusted.bytes) {
      if (endPosition !== trusted.bytes || batch.endOffset !== trusted.endOffset) {
        return `the batch ends at ${endPosition} with offset ${batch.endOffset}, ` +
          `the recovery point is ${trusted.bytes} with ${trusted.endOffset}`;
      }
    } else if (position === trusted.bytes && batch.baseOffset !== trusted.endOffset) {
      return `offset ${batch.baseOffset} where ${trusted.endOffset} is due`;
    }
    return this.#epochFaultOf(batch, position < trusted.bytes && !this.#pointWasLost);
  }

  /** Below the recovery point the checkpoint knows every epoch; above it, a batch may bring a new one, never an older. */
  #epochFaultOf(batch: RecordBatch, isTrusted: boolean): string | null {
    const epoch = batch.leaderEpoch;
    const { logStartOffset } = this.#trusted;
    // A trim has taken the history below the log start, and those records are never read.
    if (batch.endOffset <= logStartOffset) return null;
    if (hasCorruptEpoch(batch)) return `epoch ${epoch} in a control batch of epoch ${batch.baseSequence}`;
    const known = this.epochs.epochAt(Math.max(batch.baseOffset, logStartOffset));
    if (epoch === known) return null;
    if (isTrusted || epoch < this.epochs.latest) return `epoch ${epoch} where the checkpoint says ${known}`;
    if (this.#location.guard?.mayStartEpoch?.(batch) === false) return `epoch ${epoch} cannot start with this batch`;
    this.epochs.assign(epoch, batch.baseOffset);
    return null;
  }

  /** Removes the segments that follow a truncation or a gap. */
  async #dropFrom(at: number): Promise<void> {
    await this.#location.guard?.onSuspectedLoss();
    for (const segment of this.#segments.splice(at)) {
      this.#cutBytes += segment.sizeBytes;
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
      await rewriteRange(segment, start);
      this.#rewrittenBytes += segment.sizeBytes - start;
      if (segment !== this.#segments.at(-1)) await segment.unload();
    }
    await this.#location.disk.syncDirectory(this.#location.directory);
  }
}

/**
 * All segments of a directory by base offset. Files that a crash left half made are removed; they never counted. What the
 * compactor was about to swap in is there, or gone, and what it has written is marked so.
 */
async function scanDirectory(
  disk: Disk,
  directory: string,
  checkpoint: CompactionCheckpointFiles,
): Promise<Segment[]> {
  await recoverSwap(disk, directory, checkpoint);
  const names = await disk.list(directory);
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
  // The last one never is: writers go on in it.
  for (const segment of segments.slice(0, -1)) segment.compacted = compacted.get(segment.baseOffset) ?? null;
  return segments;
}
