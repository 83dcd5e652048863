/**
 * In format 1 a node of a cluster had its rows in the file `votes`. Without them all its replicas would become others, and
 * when that happens on each node, nobody can be elected.
 *
 * Text: a version, the CRC-32 of what follows, how far the metadata were known, then a line for each replica: its group, its
 * epoch, its vote, its incarnation and the voters. Replicas are written as `node.incarnation,…`, and none as `-`.
 */
import { SentinelError } from "../base/errors.ts";
import type { ReplicaId } from "../base/ids.ts";
import { LIMITS } from "../base/limits.ts";
import { crc32 } from "../bytes/crc32.ts";
import { decodeUtf8 } from "../bytes/utf8.ts";
import type { Disk } from "../platform/disk.ts";
import type { Random } from "../platform/random.ts";
import type { DataDirectory } from "./data_directory.ts";
import { NodeState, type ReplicaRow } from "./node_state.ts";
import { readSmallFile } from "./file_io.ts";

const LINE = /^([\w-]{1,32}) (\d{1,9}) (-|[\d.]+) (\d{1,16}) (-|[\d.,]+)$/;

/**
 * Moves the rows to `node-state`, if there is such a file. It is gone for good when this resolves, so that it never takes back
 * a later vote. Fails with `storage_error` when it is damaged.
 */
export async function migrateV1Votes(
  disk: Disk,
  random: Random,
  { path, directoryId }: Pick<DataDirectory, "path" | "directoryId">,
): Promise<void> {
  const bytes = await readSmallFile(disk, `${path}/votes`, LIMITS.slotFileBytesMax);
  if (bytes !== null) {
    const rows = rowsIn(decodeUtf8(bytes) ?? "");
    if (rows === null) throw new SentinelError("storage_error", `The file ${path}/votes is damaged`);
    const state = await NodeState.open(disk, random, { path, directoryId, isNew: true });
    await state.putRows(rows);
    await state.close();
    await disk.remove(`${path}/votes`);
  }
  // Also after a process that was killed just here.
  await disk.syncDirectory(path);
}

function rowsIn(text: string): ReplicaRow[] | null {
  const [version, checksum, ...lines] = text.split("\n");
  if (version !== "2" || checksum !== String(crc32(new TextEncoder().encode(lines.join("\n"))))) return null;
  const since = Number(lines[0]);
  const rows: ReplicaRow[] = [];
  for (const line of lines.slice(1, -1)) {
    const [, group, epoch, vote = "", incarnation, voters = ""] = LINE.exec(line) ?? [];
    if (group === undefined || !Number.isSafeInteger(since)) return null;
    const replicas = { votedFor: replicasIn(vote)[0] ?? null, voters: replicasIn(voters) };
    rows.push({ group, since, isRemoved: false, epoch: Number(epoch), incarnation: Number(incarnation), ...replicas });
  }
  return rows;
}

function replicasIn(text: string): ReplicaId[] {
  return [...text.matchAll(/(\d{1,10})\.(\d{1,16})/g)].map(([, node, incarnation]) => ({
    node: Number(node),
    incarnation: Number(incarnation),
  }));
}
