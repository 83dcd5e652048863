/** Corrupts data that a host has already synced to disk. */
import { flipBit, overwrite, truncateOnVolume } from "../../../adapters/simulation/disk_corruption.ts";
import { METADATA_TOPIC } from "../../../src/cluster/partition_store.ts";
import type { SimulatedRandom } from "../../../adapters/simulation/random.ts";
import type { FileNode, Volume } from "../../../adapters/simulation/volume.ts";
import { RECORD_HEADER_BYTES, WAL_HEADER_BYTES } from "../../../src/storage/lsm/wal_format.ts";
import { BLOCK_BYTES, JOURNAL_FILE } from "../../../src/storage/segments/journal_format.ts";
import { powerLoss } from "../nemesis.ts";
import { DATA_PATH } from "./host.ts";
import type { Injection } from "./host_faults.ts";

export const CORRUPTION = "storage corruption";

export const CORRUPTION_PROBES = [
  "a bit was flipped",
  "a tail was lost",
  "the journal was corrupted",
  "a corrupt replica was rebuilt",
];

/** Base offset and length of a record batch. */
const BATCH_PREFIX_BYTES = 12;
/** The end position of the leader epoch field in a batch. The batch checksum does not cover that field. */
const EPOCH_END = 16;

/** Corrupts one of the host's files, either while its process runs or while it is down. */
export async function corruptHost({ world, host, random }: Injection, onCorrupt: () => void): Promise<void> {
  const how = random.pick(["running", "kill", "kill", "power", "stop"] as const);
  if (how === "kill") host.kill();
  else if (how === "power") host.losePower(powerLoss(random));
  else if (how === "stop") await host.stop();
  // Skip meta.properties. A node that cannot read its identity fails to start and must be replaced by the operator.
  const paths = host.volume.filePaths().filter((path) =>
    !path.endsWith("meta.properties") && bytesOf(host.volume, path).length > 0
  );
  const logs = paths.filter((path) => path.endsWith(".log"));
  const journalPath = `${DATA_PATH}/${JOURNAL_FILE}`;
  const ofJournal = random.stream("journal");
  if (paths.includes(journalPath) && ofJournal.chance(1, 3)) {
    onCorrupt();
    corruptJournal(host.volume, journalPath, ofJournal, { isDown: host.process === null });
    world.probes.sometimes("the journal was corrupted");
  } else if (logs.length > 0) {
    // The newest file of a directory has the records that the recovery point may not cover yet.
    const newest = logs.filter((path, at) => directoryOf(path) !== directoryOf(logs[at + 1] ?? ""));
    const tables = paths.filter((path) => path.endsWith(".sst"));
    const path = random.pick(random.pick([newest, newest, logs, paths, tables.length > 0 ? tables : logs]));
    const losesTail = host.process === null && logs.includes(path) && random.chance(1, 2);
    onCorrupt();
    (losesTail ? loseTail : flipOneBit)(host.volume, path, random);
    world.probes.sometimes(losesTail ? "a tail was lost" : "a bit was flipped");
  }
  await world.sleep(random.between(1, random.pick([100, 4_000])));
  host.start();
}

/** Kills the host, and corrupts the newest producer snapshot of some logs. They can rebuild it without another replica. */
export async function corruptSnapshots({ world, host, random }: Injection): Promise<void> {
  host.kill();
  const paths = host.volume.filePaths().filter((path) =>
    /\d{20}\.snapshot$/.test(path) && !path.includes(METADATA_TOPIC)
  );
  for (const [at, path] of paths.entries()) {
    const isNewest = directoryOf(path) !== directoryOf(paths[at + 1] ?? "");
    if (isNewest && bytesOf(host.volume, path).length > 0 && random.chance(2, 3)) flipOneBit(host.volume, path, random);
  }
  await world.sleep(random.between(1, 300));
  host.start();
}

/** Corrupts one of the newest groups, which may hold the only synced copy of a record, or the whole file. */
function corruptJournal(volume: Volume, path: string, random: SimulatedRandom, { isDown }: { isDown: boolean }): void {
  const bytes = bytesOf(volume, path);
  if (isDown && random.chance(1, 6)) return truncateOnVolume(volume, path, random.below(bytes.length));
  const view = new DataView(bytes.buffer);
  const blocks = Array.from({ length: Math.floor(bytes.length / BLOCK_BYTES) }, (_, at) => at * BLOCK_BYTES)
    .map((position) => ({ position, length: view.getUint32(position + 4), address: view.getUint32(position + 12) }))
    .filter(({ position, length }) => length > 0 && length <= bytes.length - position)
    .sort((one, other) => other.address - one.address || one.position - other.position);
  if (blocks.length === 0) return;
  const { position, length } = random.pick(blocks.slice(0, 4));
  flipBit(volume, path, position + random.below(length), random.below(8));
}

function flipOneBit(volume: Volume, path: string, random: SimulatedRandom): void {
  const bytes = bytesOf(volume, path);
  const batches = /\d{20}\.log$/.test(path) ? boundariesOf(bytes, path).slice(0, -1) : [];
  const position = batches.length > 0 && random.chance(1, 6)
    ? random.pick(batches.slice(-3)) + EPOCH_END - 1
    : nearEnd(bytes.length, random);
  flipBit(volume, path, position, random.below(8));
}

/**
 * Shortens a log or zeroes its end. A log that ends between two records is an intact old copy, which nothing local can
 * detect above the recovery point. That fault is injected separately, under the conditions in which it is survivable.
 */
function loseTail(volume: Volume, path: string, random: SimulatedRandom): void {
  const bytes = bytesOf(volume, path);
  const position = nearEnd(bytes.length, random);
  if (random.chance(1, 3)) overwrite(volume, path, position, new Uint8Array(bytes.length - position));
  else truncateOnVolume(volume, path, boundariesOf(bytes, path).includes(position) ? position + 1 : position);
}

function nearEnd(sizeBytes: number, random: SimulatedRandom): number {
  return sizeBytes - 1 - random.below(Math.min(sizeBytes, random.pick([200, 2_000, sizeBytes])));
}

/** The positions between the batches of a segment, or between the records of a WAL. */
function boundariesOf(bytes: Uint8Array, path: string): number[] {
  const view = new DataView(bytes.buffer);
  const isWal = path.includes("/wal_");
  const found = [isWal ? WAL_HEADER_BYTES : 0];
  for (let at = found[0]!; at + RECORD_HEADER_BYTES <= bytes.length; found.push(at)) {
    at += isWal ? RECORD_HEADER_BYTES + view.getUint32(at + 4, true) : BATCH_PREFIX_BYTES + view.getUint32(at + 8);
  }
  return found;
}

function bytesOf(volume: Volume, path: string): Uint8Array {
  const { visible } = volume.find(path) as FileNode;
  const bytes = new Uint8Array(visible.sizeBytes);
  visible.read(0, bytes);
  return bytes;
}

function directoryOf(path: string): string {
  return path.slice(0, path.lastIndexOf("/"));
}

/** Enables corruption in half of the runs. It uses its own random stream, so that it does not affect the other runs. */
export function drawCorruption(random: SimulatedRandom): string[] {
  return random.stream("corruption").chance(1, 2) ? [CORRUPTION, CORRUPTION] : [];
}
