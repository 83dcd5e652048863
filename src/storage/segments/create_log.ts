/**
 * Creates and resets log directories. A reset has three steps, so that a crash at any point leaves either the old log
 * or the new one:
 *
 *   1. Write `log-snapshot`. Once its directory entry is durable, recovery completes the remaining steps.
 *   2. Delete all files of the old log and create those of the new one.
 *   3. Delete `log-snapshot`.
 */
import { LIMITS } from "../../base/limits.ts";
import type { Clock } from "../../platform/clock.ts";
import type { Disk } from "../../platform/disk.ts";
import { corruption } from "../corruption.ts";
import { LeaderEpochs, storeLeaderEpochs } from "../leader_epochs.ts";
import { decodeLogSnapshot, encodeLogSnapshot, type LogSnapshot, NEW_LOG } from "../log_snapshot.ts";
import { readSmallFile, replaceFile } from "../file_io.ts";
import { encodeProducerSnapshot } from "../producer_snapshot.ts";
import type { RecoveryGuard } from "../recovery_guard.ts";
import { type BootId, RecoveryPointFile } from "../recovery_point.ts";
import { COMPACTION_CHECKPOINT_FILES } from "./compaction_checkpoint.ts";
import type { Journal } from "./journal.ts";
import { Segment } from "./segment.ts";
import {
  parseCompactedFileName,
  parseSegmentFileName,
  parseSnapshotFileName,
  snapshotFileName,
} from "./segment_file_name.ts";

export const LOG_SNAPSHOT_FILE = "log-snapshot";

export interface LogLocation {
  readonly disk: Disk;
  readonly clock: Clock;
  /** `<data>/<topic>-<partition>`. */
  readonly directory: string;
  /** The topic id and partition. The log's checkpoint files include it in their checksums. */
  readonly identity: Uint8Array;
  /** Default: `NO_BOOT_ID`. */
  readonly run?: BootId;
  /** Absent for a log that has no other replica. */
  readonly guard?: RecoveryGuard | undefined;
  /** Absent for a log that always syncs its own segments. */
  readonly journal?: Journal | undefined;
}

/** Step 1 of a reset, and its commit point. Nothing changes before it completes. */
export function writeResetMarker({ disk, directory }: LogLocation, snapshot: LogSnapshot): Promise<void> {
  return replaceFile(disk, directory, LOG_SNAPSHOT_FILE, encodeLogSnapshot(snapshot));
}

export async function hasResetMarker(disk: Disk, directory: string): Promise<boolean> {
  return await disk.status(`${directory}/${LOG_SNAPSHOT_FILE}`) !== null;
}

/** Durably completes steps 2 and 3 if the reset marker exists. Can be retried after a failure. */
export async function finishReset(location: LogLocation): Promise<void> {
  const { disk, directory } = location;
  if (!await hasResetMarker(disk, directory)) return;
  const path = `${directory}/${LOG_SNAPSHOT_FILE}`;
  const bytes = await readSmallFile(disk, path, LIMITS.producerSnapshotFileBytesMax);
  const snapshot = bytes === null ? null : decodeLogSnapshot(bytes);
  if (snapshot === null) throw corruption(path, 0, "the snapshot of an interrupted log reset is invalid");
  for (const name of await disk.list(directory)) if (isOldLogFile(name)) await disk.remove(`${directory}/${name}`);
  await createLog(location, snapshot);
  await disk.remove(path);
  await disk.syncDirectory(directory);
}

/** The remaining files are overwritten instead of deleted. */
function isOldLogFile(name: string): boolean {
  return parseSegmentFileName(name) !== null || parseSnapshotFileName(name) !== null ||
    parseCompactedFileName(name) !== null || COMPACTION_CHECKPOINT_FILES.some((file) => file === name);
}

/**
 * Creates the directory and files of an empty log that starts at the snapshot's offset. Everything is durable except
 * the directory's entry in its parent.
 */
export async function createLog(location: LogLocation, snapshot: LogSnapshot = NEW_LOG): Promise<void> {
  const { disk, directory, identity } = location;
  const { startOffset, producers } = snapshot;
  await disk.createDirectory(directory);
  const segment = new Segment(disk, directory, startOffset);
  await segment.create();
  await segment.closeFile();
  const { file } = await RecoveryPointFile.open(disk, directory, identity);
  try {
    await file.writeBoth({
      segmentBaseOffset: startOffset,
      position: 0,
      endOffset: startOffset,
      logStartOffset: startOffset,
      clean: true,
      // The journal may hold entries of an earlier log with the same identity.
      generation: location.journal?.newGeneration() ?? 0,
    });
  } finally {
    await file.close();
  }
  await storeLeaderEpochs(disk, directory, LeaderEpochs.before(snapshot));
  if (producers.length > 0) {
    await replaceFile(disk, directory, snapshotFileName(startOffset), encodeProducerSnapshot(producers));
  }
  await disk.syncDirectory(directory);
}
