/**
 * Implements `sentinel log verify`: reads every byte of a data directory that is not in use and reports its problems,
 * without modifying it. Corruption below the recovery point is reported with the file and position. A torn tail above
 * it is normal after a crash, and the next startup truncates it.
 */
import { isPlatformError, SentinelError } from "../../base/errors.ts";
import { type Offset, parseUuid } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import type { Disk } from "../../platform/disk.ts";
import type { RecordBatch } from "../../records/record_batch.ts";
import { markerOutcome } from "../../records/transaction_marker.ts";
import { hasJournal, readIdentity } from "../data_directory.ts";
import { corruptionOf, isCorruption } from "../corruption.ts";
import { readSmallFile } from "../file_io.ts";
import { LEADER_EPOCH_FILE, type LeaderEpochs, loadLeaderEpochs } from "../leader_epochs.ts";
import { NodeState } from "../node_state.ts";
import { loadPartitionMetadata, PARTITION_METADATA_FILE } from "../partition_metadata.ts";
import { decodeProducerSnapshot } from "../producer_snapshot.ts";
import { decodeSlot, isCleanShutdownOf, RECOVERY_POINT_FILE, type RecoveryPoint } from "../recovery_point.ts";
import type { VerifyOptions } from "../scrub.ts";
import {
  type CompactedSegment,
  CompactedSummary,
  COMPACTION_CHECKPOINT_FILES,
  CompactionCheckpointFiles,
  decodeCompactionCheckpoint,
} from "./compaction_checkpoint.ts";
import { OFFSET_INDEX_ENTRY_BYTES, OffsetIndex } from "./offset_index.ts";
import { hasResetMarker } from "./create_log.ts";
import { JOURNAL_FILE, readJournal } from "./journal_format.ts";
import { entriesByLog, planReplay } from "./replay_journal.ts";
import { scanSegment } from "./scan_segment.ts";
import {
  parseCompactedFileName,
  parseSegmentFileName,
  parseSnapshotFileName,
  segmentFileName,
} from "./segment_file_name.ts";
import { isCompacted } from "./swap_compacted.ts";
import { TimeIndex } from "./time_index.ts";

export interface VerifySummary {
  partitions: number;
  segments: number;
  batches: number;
  records: number;
  bytes: number;
  corruptions: number;
}

const INDEX_BYTES_MAX = 64 * 1024 * 1024;
const PARTITION_DIRECTORY_REGEXP = /^.+-\d{1,10}$/;

/** Rejects with `storage_error` if the directory does not exist or a broker is using it. */
export async function verifyDataDirectory(disk: Disk, path: string, options: VerifyOptions): Promise<VerifySummary> {
  const status = await disk.status(path);
  if (status?.kind !== "directory") throw new SentinelError("storage_error", `Data directory not found: ${path}`);
  const lock = await lockFor(disk, path);
  try {
    const summary: VerifySummary = { partitions: 0, segments: 0, batches: 0, records: 0, bytes: 0, corruptions: 0 };
    const runId = await lastBootIdOf(disk, path);
    const replayed = await verifyJournal(disk, path, summary, options);
    for (const name of await disk.list(path)) {
      if (!PARTITION_DIRECTORY_REGEXP.test(name) || (await disk.status(`${path}/${name}`))?.kind !== "directory") {
        continue;
      }
      await new PartitionVerifier(disk, `${path}/${name}`, summary, { ...options, runId, replayed }).run();
    }
    return summary;
  } finally {
    await lock.release();
  }
}

/** Returns the last boot id, or null if it is unknown. An invalid identity is reported at startup, not here. */
async function lastBootIdOf(disk: Disk, path: string): Promise<number | null> {
  const identity = await readIdentity(disk, path).catch(() => null);
  return identity === null ? null : await NodeState.readBootId(disk, { path, ...identity });
}

/** Verifies the journal that a crash has left, if any. Returns the segments that the next startup writes to. */
async function verifyJournal(
  disk: Disk,
  path: string,
  summary: VerifySummary,
  { onFinding }: VerifyOptions,
): Promise<Set<string>> {
  const replayed = new Set<string>();
  const identity = await readIdentity(disk, path).catch(() => null);
  if (identity === null || !await hasJournal(disk, path)) return replayed;
  const journalPath = `${path}/${JOURNAL_FILE}`;
  const report = (thrown: unknown): null => {
    if (!isCorruption(thrown)) throw thrown;
    const { path: file, position, detail } = corruptionOf(thrown, journalPath);
    summary.corruptions += 1;
    onFinding({ severity: "corruption", path: file, position, detail });
    return null;
  };
  const { entries, tornPosition, corruption } = await readJournal({ disk, path, ...identity });
  if (corruption !== null) report(corruption);
  if (tornPosition !== null) {
    const detail = "the last group is invalid, as after a torn write; the next startup ignores it";
    onFinding({ severity: "note", path: journalPath, position: tornPosition, detail });
  }
  for (const ofLog of entriesByLog(entries)) {
    const plan = await planReplay(disk, `${path}/${ofLog[0].name}`, ofLog).catch(report);
    if (plan === null) continue;
    replayed.add(plan.segmentPath);
    const bytes = plan.writes.reduce((sum, write) => sum + write.bytes.length, 0);
    const detail = `the next startup restores ${bytes} bytes from the journal, which this file may lack until then`;
    onFinding({ severity: "note", path: plan.segmentPath, position: plan.writes[0]!.position, detail });
  }
  return replayed;
}

type PartitionOptions = VerifyOptions & { readonly runId: number | null; readonly replayed: ReadonlySet<string> };

async function lockFor(disk: Disk, path: string) {
  try {
    return await disk.lock(`${path}/.lock`);
  } catch (thrown) {
    if (!isPlatformError(thrown, "locked")) throw thrown;
    throw new SentinelError("storage_error", `The data directory ${path} is in use. Stop the broker first`, {
      cause: thrown,
    });
  }
}

class PartitionVerifier {
  readonly #disk: Disk;
  readonly #directory: string;
  readonly #summary: VerifySummary;
  readonly #options: PartitionOptions;
  #point: RecoveryPoint | null = null;
  #epochs: LeaderEpochs | null = null;
  #compaction: InspectedCompaction = { compacted: new Map(), paths: new Map(), replaced: new Set() };

  constructor(disk: Disk, directory: string, summary: VerifySummary, options: PartitionOptions) {
    this.#disk = disk;
    this.#directory = directory;
    this.#summary = summary;
    this.#options = options;
  }

  async run(): Promise<void> {
    if (await this.#isUnfinished()) {
      return this.#reportNote(
        this.#directory,
        0,
        "partition creation was interrupted; the directory has no metadata file and no records",
      );
    }
    this.#summary.partitions += 1;
    if (await hasResetMarker(this.#disk, this.#directory)) {
      return this.#reportNote(this.#directory, 0, "a log reset was interrupted; the next startup completes it");
    }
    await this.#loadMetadata();
    await this.#verifySnapshots();
    const bases = (await this.#disk.list(this.#directory))
      .map(parseSegmentFileName)
      .filter((parsed) => parsed?.kind === "log")
      .map((parsed) => parsed!.baseOffset)
      .filter((base) => !this.#compaction.replaced.has(base));
    if (bases.length === 0) return this.#reportCorruption(this.#directory, 0, "the log has no segments");
    const point = this.#point;
    if (point !== null && !bases.includes(point.segmentBaseOffset)) {
      this.#reportCorruption(
        this.#directory,
        0,
        `segment ${point.segmentBaseOffset}, which contains the recovery point, is missing`,
      );
    }
    if (point !== null && bases[0]! > point.logStartOffset) {
      this.#reportCorruption(
        this.#directory,
        0,
        `the segment that contains log start offset ${point.logStartOffset} is missing`,
      );
    }
    // Segments entirely below the log start offset were trimmed. A crash may have left any subset of them.
    const firstKept = bases.findLastIndex((base) => base <= (point?.logStartOffset ?? 0));
    for (const base of bases.splice(0, Math.max(0, firstKept))) {
      this.#reportNote(this.#path(base), 0, "the segment is below the log start offset; the next startup deletes it");
    }
    let expectedBase: Offset | null = null;
    for (const [at, base] of bases.entries()) {
      if (expectedBase !== null && base !== expectedBase) {
        this.#reportCorruption(this.#path(base), 0, `the previous segment ends at offset ${expectedBase}`);
      }
      expectedBase = await this.#verifySegment(base, bases[at + 1] ?? null);
    }
  }

  /**
   * Whether a crash or a full disk interrupted creation. `partition.metadata` is written last, but before any record.
   */
  async #isUnfinished(): Promise<boolean> {
    if (await this.#disk.status(`${this.#directory}/${PARTITION_METADATA_FILE}`) !== null) return false;
    for (const name of await this.#disk.list(this.#directory)) {
      if (parseSegmentFileName(name)?.kind !== "log") continue;
      if ((await this.#disk.status(`${this.#directory}/${name}`))?.sizeBytes !== 0) return false;
    }
    return true;
  }

  async #verifySnapshots(): Promise<void> {
    for (const name of await this.#disk.list(this.#directory)) {
      const offset = parseSnapshotFileName(name);
      if (offset === null) continue;
      const path = `${this.#directory}/${name}`;
      const bytes = await readSmallFile(this.#disk, path, LIMITS.producerSnapshotFileBytesMax);
      if (bytes === null || decodeProducerSnapshot(bytes, offset) === null) {
        this.#reportNote(path, 0, "the producer snapshot is corrupt; producer state is rebuilt from the log");
      }
    }
  }

  async #loadMetadata(): Promise<void> {
    const topicId = await loadPartitionMetadata(this.#disk, this.#directory);
    if (topicId === null) {
      this.#reportCorruption(`${this.#directory}/${PARTITION_METADATA_FILE}`, 0, "the file is missing or corrupt");
    }
    const identity = new Uint8Array(20);
    identity.set(parseUuid(topicId ?? "") ?? new Uint8Array(16));
    const partition = Number(this.#directory.slice(this.#directory.lastIndexOf("-") + 1));
    new DataView(identity.buffer).setUint32(16, partition);
    const bytes = await readSmallFile(this.#disk, `${this.#directory}/${RECOVERY_POINT_FILE}`, 1024 * 1024);
    let newest = -1;
    for (const slot of [0, 1]) {
      const decoded = decodeSlot((bytes ?? new Uint8Array()).subarray(slot * 4096, slot * 4096 + 64), slot, identity);
      if (decoded === null) {
        this.#reportNote(`${this.#directory}/${RECOVERY_POINT_FILE}`, slot * 4096, `slot ${slot} is corrupt`);
      } else if (decoded.sequence > newest) {
        newest = decoded.sequence;
        this.#point = decoded.point;
      }
    }
    this.#compaction = await inspectCompaction(
      this.#disk,
      this.#directory,
      identity,
      (path, detail) => this.#reportNote(path, 0, detail),
    );
    this.#epochs = await loadLeaderEpochs(this.#disk, this.#directory);
    if (this.#epochs === null) {
      this.#reportNote(`${this.#directory}/${LEADER_EPOCH_FILE}`, 0, "the file is missing or corrupt");
    }
  }

  /** Returns the expected base offset of the next segment, or null if it is unknown. */
  async #verifySegment(base: Offset, next: Offset | null): Promise<Offset | null> {
    const path = this.#compaction.paths.get(base) ?? this.#path(base);
    const compacted = next === null ? undefined : this.#compaction.compacted.get(base);
    const summary = new CompactedSummary();
    const sizeBytes = (await this.#disk.status(path))?.sizeBytes ?? 0;
    const trustedBytes = this.#trustedBytes(base, sizeBytes, next);
    if (sizeBytes < trustedBytes) {
      this.#reportCorruption(path, sizeBytes, `the file ends below its recovery point ${trustedBytes}`);
    }
    this.#summary.segments += 1;
    const ends = new Map<number, { lastOffset: Offset; maxTimestamp: number }>();
    const file = await this.#disk.open(path, "read");
    let maxTimestamp = -1;
    try {
      const end = await scanSegment(
        file,
        { from: 0, to: sizeBytes, expectedOffset: base, epochMin: -1, contiguous: compacted === undefined },
        (batch, position) => {
          summary.add(batch);
          maxTimestamp = Math.max(maxTimestamp, batch.maxTimestamp);
          ends.set(position, { lastOffset: batch.lastOffset, maxTimestamp });
          return this.#count(batch, position < trustedBytes);
        },
      );
      if (end.error !== null) {
        const isCorrupt = end.position < trustedBytes;
        const text = isCorrupt
          ? end.error
          : this.#options.replayed.has(path)
          ? `${end.error}; the next startup truncates what the journal does not restore`
          : `${end.error}; ${
            sizeBytes - end.position
          } bytes from here were never acknowledged, and the next startup truncates them`;
        if (isCorrupt) this.#reportCorruption(path, end.position, text);
        else this.#reportNote(path, end.position, text);
        return null;
      }
      if (compacted !== undefined && !summary.matches(compacted)) {
        this.#reportCorruption(path, 0, "the batches do not match the compaction checkpoint");
        return null;
      }
      if (!this.#compaction.paths.has(base)) await this.#verifyIndexes(base, sizeBytes, end.nextOffset, ends);
      return end.nextOffset;
    } finally {
      await file.close();
    }
  }

  #count(batch: RecordBatch, isTrusted: boolean): string | null {
    this.#summary.batches += 1;
    if (markerOutcome(batch) === null) this.#summary.records += batch.recordCount;
    this.#summary.bytes += batch.sizeBytes;
    this.#options.onProgress?.(this.#summary.bytes);
    const logStartOffset = this.#point?.logStartOffset ?? 0;
    // Epochs below the log start offset have been trimmed, and those records are never read.
    if (batch.endOffset <= logStartOffset) return null;
    const known = this.#epochs?.epochAt(Math.max(batch.baseOffset, logStartOffset));
    if (known === undefined || known === batch.leaderEpoch || !isTrusted) return null;
    return `epoch ${batch.leaderEpoch}, but the leader epoch checkpoint expects ${known}`;
  }

  /** An invalid index is only a note, because readers detect it and rebuild it. */
  async #verifyIndexes(
    base: Offset,
    sizeBytes: number,
    endOffset: Offset,
    batches: ReadonlyMap<number, { lastOffset: Offset; maxTimestamp: number }>,
  ): Promise<void> {
    const indexPath = `${this.#directory}/${segmentFileName(base, "index")}`;
    const bytes = await readSmallFile(this.#disk, indexPath, INDEX_BYTES_MAX);
    const index = bytes === null ? null : OffsetIndex.decode(base, bytes, sizeBytes);
    if (bytes !== null && index === null) {
      this.#reportNote(indexPath, 0, "invalid offset index; it is rebuilt on demand");
    }
    for (const [at, entry] of (index?.entries() ?? []).entries()) {
      if (batches.get(entry.position)?.lastOffset === entry.lastOffset) continue;
      this.#reportNote(
        indexPath,
        at * OFFSET_INDEX_ENTRY_BYTES,
        `index entry ${entry.lastOffset}@${entry.position} does not match a batch; the index is rebuilt on demand`,
      );
      break;
    }
    const timePath = `${this.#directory}/${segmentFileName(base, "timeindex")}`;
    const timeBytes = await readSmallFile(this.#disk, timePath, INDEX_BYTES_MAX);
    if (timeBytes !== null && TimeIndex.decode(base, timeBytes, endOffset) === null) {
      this.#reportNote(timePath, 0, "invalid time index; it is rebuilt on demand");
    }
  }

  /** Returns how many bytes of a segment are known to be synced. */
  #trustedBytes(base: Offset, sizeBytes: number, next: Offset | null): number {
    const point = this.#point;
    if (point === null) return next === null ? 0 : sizeBytes;
    if (base < point.segmentBaseOffset) return sizeBytes;
    if (base > point.segmentBaseOffset) return 0;
    return isCleanShutdownOf(this.#options.runId, point) ? Math.max(sizeBytes, point.position) : point.position;
  }

  #path(base: Offset): string {
    return `${this.#directory}/${segmentFileName(base, "log")}`;
  }

  #reportCorruption(path: string, position: number, detail: string): void {
    this.#summary.corruptions += 1;
    this.#options.onFinding({ severity: "corruption", path, position, detail });
  }

  #reportNote(path: string, position: number, detail: string): void {
    this.#options.onFinding({ severity: "note", path, position, detail });
  }
}

/** The compaction state of a log directory. */
export interface InspectedCompaction {
  readonly compacted: ReadonlyMap<Offset, CompactedSegment>;
  /** The paths of committed segments that still have their `.swap` name. The next startup renames them. */
  readonly paths: ReadonlyMap<Offset, string>;
  /** The source segments of a committed swap. The next startup deletes them. */
  readonly replaced: ReadonlySet<Offset>;
}

/** Reports what `recoverSwap` would do, without modifying anything. */
async function inspectCompaction(
  disk: Disk,
  directory: string,
  identity: Uint8Array,
  onNote: (path: string, detail: string) => void,
): Promise<InspectedCompaction> {
  for (const name of COMPACTION_CHECKPOINT_FILES) {
    const path = `${directory}/${name}`;
    const bytes = await readSmallFile(disk, path, 64 * 1024 * 1024);
    if (bytes !== null && decodeCompactionCheckpoint(bytes, identity) === null) {
      onNote(path, "the file is corrupt");
    }
  }
  const { current } = await CompactionCheckpointFiles.load(disk, directory, identity);
  const compacted = new Map(current.segments.map((segment) => [segment.baseOffset, segment]));
  const paths = new Map<Offset, string>();
  const replaced = new Set<Offset>();
  const names = await disk.list(directory);
  for (const name of names) {
    const parsed = parseCompactedFileName(name);
    if (parsed === null) continue;
    const path = `${directory}/${name}`;
    const segment = compacted.get(parsed.baseOffset);
    if (parsed.suffix === "swap" && segment !== undefined && await isCompacted(disk, path, segment)) {
      paths.set(parsed.baseOffset, path);
      onNote(path, "a compaction swap was interrupted; the next startup completes it");
    } else onNote(path, "left over from an interrupted compaction; the next startup deletes it");
  }
  for (const name of names) {
    const parsed = parseSegmentFileName(name);
    if (parsed?.kind !== "log") continue;
    const base = parsed.baseOffset;
    if (current.segments.every(({ baseOffset, endOffset }) => base <= baseOffset || base >= endOffset)) continue;
    replaced.add(base);
    onNote(`${directory}/${name}`, "replaced by a compacted segment; the next startup deletes it");
  }
  return { compacted, paths, replaced };
}
