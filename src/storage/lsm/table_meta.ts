/** The manifest's metadata for a table: enough to select the tables for a key and to detect a swapped file. */
import { compareBytes } from "../../bytes/compare_bytes.ts";

export interface TableMeta {
  readonly number: number;
  /** The level that the table was written for, which is part of its file name. */
  readonly writtenLevel: number;
  readonly sizeBytes: number;
  readonly entryCount: number;
  readonly lastSequence: number;
  readonly footerCrc: number;
  readonly minKey: Uint8Array;
  readonly maxKey: Uint8Array;
}

/** Whether a table may contain keys in [from, to). Null means unbounded. */
export function isInRange(table: TableMeta, from: Uint8Array | null, to: Uint8Array | null): boolean {
  if (from !== null && compareBytes(table.maxKey, from) < 0) return false;
  return to === null || compareBytes(table.minKey, to) < 0;
}

/**
 * Returns the index of the first table in a sorted level whose largest key is at or after `key`, or `tables.length`.
 */
export function findTable(tables: readonly { readonly meta: TableMeta }[], key: Uint8Array): number {
  let low = 0;
  let high = tables.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (compareBytes(tables[middle]!.meta.maxKey, key) < 0) low = middle + 1;
    else high = middle;
  }
  return low;
}
