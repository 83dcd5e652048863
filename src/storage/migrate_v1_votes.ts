/**
 * Migrates the `votes` file, in which format 1 stored a cluster node's replica state. Without this state every replica
 * would get a new incarnation, and if that happened on all nodes, no leader could be elected.
 *
 * The file is text: a version, the CRC-32 of the remaining lines, the known metadata offset, and then one line per
 * replica with its group, epoch, vote, incarnation and voters. Replica lists are written as `node.incarnation,…`, or
 * `-` if empty.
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
 * Moves the entries of `votes`, if it exists, to `node-state`. The file is durably deleted when this resolves, so that
 * it can never overwrite a later vote. Rejects with `storage_error` if the file is corrupt.
 */
export async function migrateV1Votes(
  disk: Disk,
  random: Random,
  { path, directoryId }: Pick<DataDirectory, "path" | "directoryId">,
): Promise<void> {
  const bytes = await readSmallFile(disk, `${path}/votes`, LIMITS.slotFileBytesMax);
  if (bytes !== null) {
    const rows = parseRows(decodeUtf8(bytes) ?? "");
    if (rows === null) throw new SentinelError("storage_error", `The file ${path}/votes is corrupt`);
    const state = await NodeState.open(disk, random, { path, directoryId, isNew: true });
    await state.putRows(rows);
    await state.close();
    await disk.remove(`${path}/votes`);
  }
  // Sync even if the file is missing: the previous process may have been killed between the removal and the sync.
  await disk.syncDirectory(path);
}

function parseRows(text: string): ReplicaRow[] | null {
  const [version, checksum, ...lines] = text.split("\n");
  if (version !== "2" || checksum !== String(crc32(new TextEncoder().encode(lines.join("\n"))))) return null;
  const since = Number(lines[0]);
  const rows: ReplicaRow[] = [];
  for (const line of lines.slice(1, -1)) {
    const [, group, epoch, vote = "", incarnation, voters = ""] = LINE.exec(line) ?? [];
    if (group === undefined || !Number.isSafeInteger(since)) return null;
    const replicas = { votedFor: parseReplicas(vote)[0] ?? null, voters: parseReplicas(voters) };
    rows.push({ group, since, isRemoved: false, epoch: Number(epoch), incarnation: Number(incarnation), ...replicas });
  }
  return rows;
}

function parseReplicas(text: string): ReplicaId[] {
  return [...text.matchAll(/(\d{1,10})\.(\d{1,16})/g)].map(([, node, incarnation]) => ({
    node: Number(node),
    incarnation: Number(incarnation),
  }));
}
