/**
 * An immutable set of live tables. A reader pins the version that it starts with, which keeps compaction from deleting
 * the version's files until the reader unpins it.
 */
import { assert } from "../../base/assert.ts";
import { compareBytes } from "../../bytes/compare_bytes.ts";
import type { PlacedTable } from "./manifest_edit.ts";
import { LEVELS_MAX } from "./manifest_edit.ts";
import type { TableReader } from "./table_reader.ts";

export class Version {
  /**
   * Level 0 is sorted newest first, and its tables may overlap. The other levels are sorted by key and do not overlap.
   */
  readonly levels: readonly (readonly TableReader[])[];
  /** The number of readers that have pinned this version. */
  pins = 0;

  constructor(levels: readonly (readonly TableReader[])[]) {
    this.levels = levels;
    this.assertInvariants();
  }

  get tableCount(): number {
    return this.levels.reduce((sum, tables) => sum + tables.length, 0);
  }

  placedTables(): PlacedTable[] {
    return this.levels.flatMap((tables, level) => tables.map(({ meta }) => ({ level, meta })));
  }

  contains(table: TableReader): boolean {
    return this.levels.some((tables) => tables.includes(table));
  }

  assertInvariants(): void {
    const error = validateLevels(this.levels);
    assert(error === null, error ?? "");
  }
}

/** Returns an error message if the tables of a level are out of order, otherwise null. */
export function validateLevels(levels: readonly (readonly Pick<TableReader, "meta">[])[]): string | null {
  for (const [level, tables] of levels.entries()) {
    for (let at = 1; at < tables.length; at++) {
      const before = tables[at - 1]!.meta;
      const { number, minKey } = tables[at]!.meta;
      const isInOrder = level === 0 ? before.number > number : compareBytes(before.maxKey, minKey) < 0;
      if (!isInOrder) return `tables ${before.number} and ${number} of level ${level} are out of order`;
    }
  }
  return null;
}

/** Groups tables by level, in the order that `Version` requires. */
export function groupByLevel<Table extends Pick<TableReader, "meta">>(
  placed: readonly { readonly level: number; readonly table: Table }[],
): Table[][] {
  const levels: Table[][] = Array.from({ length: LEVELS_MAX }, () => []);
  for (const { level, table } of placed) levels[level]!.push(table);
  levels[0]!.sort((left, right) => right.meta.number - left.meta.number);
  for (const tables of levels.slice(1)) {
    tables.sort((left, right) => compareBytes(left.meta.minKey, right.meta.minKey));
  }
  return levels;
}
