/**
 * Copies one log's journal entries back into its active segment, before the log is recovered. Replay creates and
 * truncates nothing, and can be repeated.
 */
import { formatUuid } from "../../base/ids.ts";
import type { Disk, DiskFile } from "../../platform/disk.ts";
import { corruption } from "../corruption.ts";
import { loadPartitionMetadata } from "../partition_metadata.ts";
import { readRecoveryPoint, RECOVERY_POINT_FILE, type RecoveryPoint } from "../recovery_point.ts";
import { hasResetMarker } from "./create_log.ts";
import type { JournalEntry } from "./journal_format.ts";
import { parseSegmentFileName, segmentFileName } from "./segment_file_name.ts";

/** The entries that have the same directory name and identity, oldest first. */
export type LogEntries = readonly [JournalEntry, ...JournalEntry[]];

export function entriesByLog(entries: readonly JournalEntry[]): LogEntries[] {
  const logs = new Map<string, [JournalEntry, ...JournalEntry[]]>();
  for (const entry of entries) {
    const key = `${entry.name} ${entry.identity.join()}`;
    if (logs.get(key)?.push(entry) === undefined) logs.set(key, [entry]);
  }
  return [...logs.values()];
}

export function topicIdOf({ identity }: Pick<JournalEntry, "identity">): string {
  return formatUuid(identity.subarray(0, 16));
}

/** The writes that a segment may have lost. */
export interface ReplayPlan {
  readonly segmentPath: string;
  readonly writes: readonly { readonly position: number; readonly bytes: Uint8Array }[];
}

/** Returns null if no entry applies to the log in `directory`. Rejects on corruption. Modifies nothing. */
export async function planReplay(disk: Disk, directory: string, all: LogEntries): Promise<ReplayPlan | null> {
  if (await hasResetMarker(disk, directory)) return null;
  // The checksum of the recovery point covers the identity, so a topic that reuses the name does not match.
  const point = await readRecoveryPoint(disk, directory, all[0].identity);
  if (point === null && await loadPartitionMetadata(disk, directory) !== topicIdOf(all[0])) return null;
  const generation = point === null ? all.at(-1)!.generation : point.generation ?? 0;
  const entries = all.filter((entry) => entry.generation === generation);
  if (entries.length === 0) return null;

  const newest = (await disk.list(directory)).map(parseSegmentFileName).findLast((parsed) => parsed?.kind === "log");
  const { baseOffset } = entries.at(-1)!;
  const segmentPath = `${directory}/${segmentFileName(baseOffset, "log")}`;
  // A segment is synced before the next one is created. Compaction and retention may have replaced it since.
  if (Math.max(newest?.baseOffset ?? -1, point?.segmentBaseOffset ?? -1) > baseOffset) return null;
  if (newest?.baseOffset !== baseOffset) throw corruption(segmentPath, 0, "the file is missing");
  const writes = writesAbove(point, entries.filter((entry) => entry.baseOffset === baseOffset));
  if (point === null && !await hasAll(disk, { segmentPath, writes })) {
    const detail = "the file is missing or corrupt, so the log cannot be restored from the journal";
    throw corruption(`${directory}/${RECOVERY_POINT_FILE}`, 0, detail);
  }
  return writes.length === 0 ? null : { segmentPath, writes };
}

/** Everything below the recovery point is synced, and writing it again would put it at risk. */
function writesAbove(point: RecoveryPoint | null, entries: readonly JournalEntry[]): ReplayPlan["writes"] {
  return entries.flatMap(({ baseOffset, position, bytes }) => {
    const from = point?.segmentBaseOffset === baseOffset ? Math.max(position, point.position) : position;
    return from < position + bytes.length ? [{ position: from, bytes: bytes.subarray(from - position) }] : [];
  });
}

/** Without a recovery point, entries that the segment lacks may be lost writes or truncated ones. */
function hasAll(disk: Disk, { segmentPath, writes }: ReplayPlan): Promise<boolean> {
  return withFile(disk.open(segmentPath, "read"), async (file) => {
    for (const { position, bytes } of writes) {
      const found = new Uint8Array(bytes.length);
      const count = await file.readAt(position, found);
      if (count < bytes.length || !found.every((byte, at) => byte === bytes[at])) return false;
    }
    return true;
  });
}

/**
 * Durably applies the plan. Bytes that seem to be there already are written too, because after a failed sync the page
 * cache can hold data that is not on the disk.
 */
export function replay(disk: Disk, { segmentPath, writes }: ReplayPlan): Promise<void> {
  return withFile(disk.open(segmentPath, "write"), async (file) => {
    for (let next = 0; next < writes.length;) {
      const { position } = writes[next]!;
      const slices: Uint8Array[] = [];
      for (let end = position; writes[next]?.position === end; next += 1) {
        slices.push(writes[next]!.bytes);
        end += writes[next]!.bytes.length;
      }
      await file.writeAt(position, slices);
    }
    await file.sync();
  });
}

async function withFile<Result>(opening: Promise<DiskFile>, use: (file: DiskFile) => Promise<Result>): Promise<Result> {
  const file = await opening;
  try {
    return await use(file);
  } finally {
    await file.close();
  }
}
