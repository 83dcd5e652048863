/** Picks the next tables to compact, using LevelDB's level scores. */
import { LIMITS } from "../../base/limits.ts";
import { compareBytes } from "../../bytes/compare_bytes.ts";
import { isInRange } from "./table_meta.ts";
import type { TableReader } from "./table_reader.ts";
import type { LsmOptions } from "./options.ts";
import type { Version } from "./version.ts";

export interface Compaction {
  readonly level: number;
  readonly inputs: readonly TableReader[];
  /** The tables in the next level that overlap the inputs. */
  readonly overlapping: readonly TableReader[];
  /** The levels below the output level, which may contain older entries of a key. */
  readonly older: readonly (readonly TableReader[])[];
}

/** The largest key of each level's last compaction. The next one starts after it, to rotate through the key space. */
export type CompactionPointers = Map<number, Uint8Array>;

/** Picks a compaction for the level with the highest score. Returns null if all levels are below their targets. */
export function pickCompaction(
  version: Version,
  settings: LsmOptions,
  pointers: CompactionPointers,
): Compaction | null {
  let best = -1;
  let bestScore = 1;
  for (const [level, tables] of version.levels.entries()) {
    // `levelsMax` may have been lowered. Tables at or below the last level stay where they are.
    if (level + 1 >= settings.levelsMax) break;
    const score = level === 0
      ? tables.length / settings.level0Trigger
      : bytesOf(tables) / (settings.levelBytesBase * settings.levelMultiplier ** (level - 1));
    if (tables.length > 0 && score >= bestScore && (best < 0 || score > bestScore)) {
      best = level;
      bestScore = score;
    }
  }
  return best < 0 ? null : compactionOf(version, best, inputsOf(version, best, pointers));
}

/**
 * Estimates the bytes that compaction will read until level 0 is empty. As in `pickCompaction`, deeper levels with a
 * higher score are compacted first.
 */
export function bytesBeforeLevel0({ levels }: Pick<Version, "levels">, settings: LsmOptions): number {
  const { level0Trigger, levelBytesBase, levelMultiplier, levelsMax, tableBytes } = settings;
  const bytes = levels.map(bytesOf);
  const level0Score = levels[0]!.length / level0Trigger;
  let work = 0;
  for (let step = 0; step < LIMITS.lsmThrottleStepsMax; step++) {
    let best = 0;
    let bestScore = level0Score;
    for (let level = 1; level + 1 < levelsMax; level++) {
      const score = bytes[level]! / (levelBytesBase * levelMultiplier ** (level - 1));
      if (score <= bestScore) continue;
      best = level;
      bestScore = score;
    }
    if (best === 0) break;
    const moved = Math.min(tableBytes, bytes[best]!);
    const overlap = moved * bytes[best + 1]! / Math.max(1, bytes[best]!);
    work += moved + overlap;
    bytes[best]! -= moved;
    bytes[best + 1]! += moved;
  }
  return work + bytes[0]! + bytes[1]!;
}

/** Builds the compaction of `inputs` into the next level. */
export function compactionOf(version: Version, level: number, inputs: readonly TableReader[]): Compaction {
  const overlapping: TableReader[] = [];
  const [min, max] = keyRangeOf(inputs);
  for (const table of version.levels[level + 1]!) {
    if (isInRange(table.meta, min, null) && compareBytes(table.meta.minKey, max) <= 0) overlapping.push(table);
  }
  return { level, inputs, overlapping, older: version.levels.slice(level + 2) };
}

/** Level 0 is compacted entirely, because its tables overlap and an older entry must not stay above a newer one. */
function inputsOf(version: Version, level: number, pointers: CompactionPointers): readonly TableReader[] {
  const tables = version.levels[level]!;
  if (level === 0) return tables;
  const pointer = pointers.get(level);
  const next = pointer === undefined ? undefined : tables.find(({ meta }) => compareBytes(meta.minKey, pointer) > 0);
  return [next ?? tables[0]!];
}

export function keyRangeOf(tables: readonly TableReader[]): readonly [min: Uint8Array, max: Uint8Array] {
  let min = tables[0]!.meta.minKey;
  let max = tables[0]!.meta.maxKey;
  for (const { meta } of tables) {
    if (compareBytes(meta.minKey, min) < 0) min = meta.minKey;
    if (compareBytes(meta.maxKey, max) > 0) max = meta.maxKey;
  }
  return [min, max];
}

export function bytesOf(tables: readonly TableReader[]): number {
  return tables.reduce((sum, { meta }) => sum + meta.sizeBytes, 0);
}
