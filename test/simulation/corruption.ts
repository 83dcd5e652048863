/** Corrupts files on the simulated disk while the broker is stopped. */
import {
  flipBit,
  misdirectSector,
  overwrite,
  SECTOR_BYTES,
  sectorOf,
  truncateOnVolume,
} from "../../adapters/simulation/disk_corruption.ts";
import type { SimulatedRandom } from "../../adapters/simulation/random.ts";
import type { FileNode } from "../../adapters/simulation/volume.ts";
import { DATA_PATH } from "./broker_node.ts";
import type { PartitionModel } from "./model.ts";
import type { World } from "./world.ts";

interface FileOfPartition {
  readonly partition: PartitionModel;
  readonly path: string;
  readonly sizeBytes: number;
}

function filesOf(world: World, endings: readonly string[]): FileOfPartition[] {
  const partitions = new Map(
    [...world.model.partitions()].map((each) => [`${each.topic.name}-${each.partition}`, each]),
  );
  const found: FileOfPartition[] = [];
  for (const path of world.volume.filePaths()) {
    const [, directory = ""] = path.slice(DATA_PATH.length).split("/");
    const partition = partitions.get(directory);
    if (partition === undefined || !endings.some((ending) => path.endsWith(ending))) continue;
    const { sizeBytes } = (world.volume.find(path) as FileNode).visible;
    if (sizeBytes > 0) found.push({ partition, path, sizeBytes });
  }
  return found;
}

/** Corrupts a segment below its recovery point with a bit flip, a misdirected sector or a truncation. */
export function corruptLog(world: World, random: SimulatedRandom): void {
  const files = filesOf(world, [".log"]);
  if (files.length === 0) return;
  const { partition, path, sizeBytes } = random.pick(files);
  markCorrupt(world, partition);
  switch (random.below(4)) {
    case 0: {
      const other = random.pick(files);
      const sector = random.below(Math.ceil(sizeBytes / SECTOR_BYTES));
      misdirectSector(world.volume, {
        path: other.path,
        sector: random.below(Math.ceil(other.sizeBytes / SECTOR_BYTES)),
      }, { path, sector });
      return;
    }
    case 1:
      truncateOnVolume(world.volume, path, random.below(sizeBytes));
      return;
    default:
      flipBit(world.volume, path, random.below(sizeBytes), random.below(8));
  }
}

function markCorrupt(world: World, partition: PartitionModel): void {
  partition.isCorrupt = true;
  world.model.corruptDirectories.add(`${partition.topic.name}-${partition.partition}`);
}

/** The earlier contents of one sector of a segment. */
export interface OldSector {
  readonly file: FileOfPartition;
  readonly sector: number;
  readonly bytes: Uint8Array;
}

/**
 * Saves the last sector of a random segment. Only that sector can become stale, because a full sector never changes
 * again.
 */
export function rememberSector(world: World, random: SimulatedRandom): OldSector | null {
  const files = filesOf(world, [".log"]);
  if (files.length === 0) return null;
  const file = random.pick(files);
  const sector = Math.floor((file.sizeBytes - 1) / SECTOR_BYTES);
  return { file, sector, bytes: sectorOf(world.volume, file.path, sector) };
}

/**
 * Writes the saved sector back, padded with zeros. Does nothing if the log was truncated and rewritten in the meantime,
 * because an old batch with the same offset and epoch is indistinguishable from its replacement.
 */
export function restoreSector(world: World, { file, sector, bytes }: OldSector): void {
  const { path, partition } = file;
  if (!filesOf(world, [".log"]).some((other) => other.path === path && other.partition === partition)) return;
  const now = sectorOf(world.volume, path, sector);
  if (!bytes.every((byte, at) => byte === now[at])) return;
  const old = new Uint8Array(now.length);
  old.set(bytes);
  if (old.every((byte, at) => byte === now[at])) return;
  markCorrupt(world, partition);
  world.probes.sometimes("a sector reverted to stale contents");
  overwrite(world.volume, path, sector * SECTOR_BYTES, old);
}

/**
 * Corrupts an index file. Indexes are derived data, so the broker must detect this and rebuild the index without
 * failing requests.
 */
export function corruptIndex(world: World, random: SimulatedRandom): void {
  const files = filesOf(world, [".index", ".timeindex"]);
  if (files.length === 0) return;
  const { path, sizeBytes } = random.pick(files);
  world.probes.sometimes("an index was corrupted");
  world.model.corruptIndexes.add(path);
  if (random.chance(1, 4)) truncateOnVolume(world.volume, path, random.below(sizeBytes));
  else flipBit(world.volume, path, random.below(sizeBytes), random.below(8));
}
