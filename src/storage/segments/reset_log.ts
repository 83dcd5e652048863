/**
 * How a log's directory is emptied for a log that begins anew, so that a crash at any moment leaves the old log or the new one:
 *
 *   1. `log-snapshot` is written. Once its name is durable, a start finishes what follows.
 *   2. All files of the old log go, and those of the new one are made.
 *   3. `log-snapshot` goes.
 */
import { LIMITS } from "../../base/limits.ts";
import type { Disk } from "../../platform/disk.ts";
import { corruption } from "../corruption.ts";
import { decodeLogSnapshot, encodeLogSnapshot, type LogSnapshot } from "../log_snapshot.ts";
import { readSmallFile, replaceFile } from "../file_io.ts";
import { COMPACTION_CHECKPOINT_FILES } from "./compaction_checkpoint.ts";
import { createLog, type LogLocation } from "./recover_segments.ts";
import { parseCompactedFileName, parseSegmentFileName, parseSnapshotFileName } from "./segment_file_name.ts";

const LOG_SNAPSHOT_FILE = "log-snapshot";

/** The first step. Until it is done nothing has changed; from then on there is no way back. */
export function announceReset({ disk, directory }: LogLocation, snapshot: LogSnapshot): Promise<void> {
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
  await createLog(location, snapshot);
  await disk.remove(path);
  await disk.syncDirectory(directory);
}

/** The other files are written over. */
function isOfOldLog(name: string): boolean {
  return parseSegmentFileName(name) !== null || parseSnapshotFileName(name) !== null ||
    parseCompactedFileName(name) !== null || COMPACTION_CHECKPOINT_FILES.some((file) => file === name);
}
