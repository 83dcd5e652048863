/**
 * How a log's directory is emptied for a log that begins anew, so that a crash at any moment leaves the old log or the new one:
 *
 *   1. `log-snapshot` is written. Once its name is durable, a start finishes what follows.
 *   2. All files of the old log go, and those of the new one are made.
 *   3. `log-snapshot` goes.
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
import { Segment } from "./segment.ts";
import {
  parseCompactedFileName,
  parseSegmentFileName,
  parseSnapshotFileName,
  snapshotFileName,
} from "./segment_file_name.ts";

const LOG_SNAPSHOT_FILE = "log-snapshot";

/** The first step. Until it is done nothing has changed; from then on there is no way back. */
export function writeResetMarker({ disk, directory }: LogLocation, snapshot: LogSnapshot): Promise<void> {
  return replaceFile(disk, directory, LOG_SNAPSHOT_FILE, encodeLogSnapshot(snapshot));
}

export async function isResetAnnounced(disk: Disk, directory: string): Promise<boolean> {
  return await disk.status(`${directory}/${LOG_SNAPSHOT_FILE}`) !== null;
}

/** The other steps, where the first one is done. Durable when it resolves; may be called again after a failure. */
export async function finishReset(location: LogLocation): Promise<void> {
  const { disk, directory } = location;
  if (!await isResetAnnounced(disk, directory)) return;
  const path = `${directory}/${LOG_SNAPSHOT_FILE}`;
  const bytes = await readSmallFile(disk, path, LIMITS.producerSnapshotFileBytesMax);
  const snapshot = bytes === null ? null : decodeLogSnapshot(bytes);
  if (snapshot === null) throw corruption(path, 0, "the log was about to begin anew, and the file does not say where");
  for (const name of await disk.list(directory)) if (isOfOldLog(name)) await disk.remove(`${directory}/${name}`);
  await createWal(location, snapshot);
  await disk.remove(path);
  await disk.syncDirectory(directory);
}

/** The other files are written over. */
function isOfOldLog(name: string): boolean {
  return parseSegmentFileName(name) !== null || parseSnapshotFileName(name) !== null ||
    parseCompactedFileName(name) !== null || COMPACTION_CHECKPOINT_FILES.some((file) => file === name);
}

export interface LogLocation {
  readonly disk: Disk;
  readonly clock: Clock;
  /** `<data>/<topic>-<partition>`. */
  readonly directory: string;
  /** Topic id and partition: what the log's own files are bound to. */
  readonly identity: Uint8Array;
  /** Left out: `ONE_RUN`. */
  readonly run?: BootId;
  /** Absent for a log that has no other replica. */
  readonly guard?: RecoveryGuard | undefined;
}

/** Makes the directory and files of an empty log that begins where the snapshot says. Durable but for the directory's own entry. */
export async function createWal(location: LogLocation, snapshot: LogSnapshot = NEW_LOG): Promise<void> {
  const { disk, directory, identity } = location;
  const { startOffset, producers } = snapshot;
  await disk.makeDirectory(directory);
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
