/**
 * Merges tables into the next level. Keeps the newest entry of each key, and older entries that are visible to a live
 * snapshot. Drops a tombstone if no deeper level can contain its key. Works in slices and yields between them.
 */
import { LIMITS } from "../../base/limits.ts";
import { compareBytes } from "../../bytes/compare_bytes.ts";
import { type EntryCursor, MergeCursor } from "./cursor.ts";
import type { LiveSnapshots } from "./live_snapshots.ts";
import type { PlacedTable } from "./manifest_edit.ts";
import type { Compaction } from "./pick_compaction.ts";
import { TableCursor } from "./table_cursor.ts";
import { findTable } from "./table_meta.ts";
import type { TableReader, TableSource } from "./table_reader.ts";
import { entryBytes, type TableLocation, TableWriter } from "./table_writer.ts";
import { finishTable } from "./flush.ts";

export interface CompactionContext {
  readonly location: TableLocation;
  readonly source: TableSource;
  readonly snapshots: LiveSnapshots;
  readonly orFail: (sync: () => Promise<void>) => Promise<void>;
  readonly tableBytes: number;
  readonly newFileNumber: () => number;
  /** Yields to the event loop after `bytes` were processed. Returns false if the store is closing. */
  readonly yieldAfter: (bytes: number) => Promise<boolean>;
}

/**
 * Returns the output tables, synced and verified, or null if the compaction was aborted. Leaves no files on failure.
 */
export async function compactTables(compaction: Compaction, context: CompactionContext): Promise<PlacedTable[] | null> {
  const run = new CompactionJob(compaction, context);
  let isDone = false;
  try {
    isDone = await run.run();
    return isDone ? run.outputs : null;
  } finally {
    if (!isDone) await run.abandon();
  }
}

class CompactionJob {
  readonly outputs: PlacedTable[] = [];
  readonly #compaction: Compaction;
  readonly #context: CompactionContext;
  readonly #writers: TableWriter[] = [];
  #writer: TableWriter | null = null;
  #key: Uint8Array | null = null;
  /** The sequence number of the previous (newer) entry of the current key. */
  #newerSequence = Infinity;
  #sliceBytes = 0;

  constructor(compaction: Compaction, context: CompactionContext) {
    this.#compaction = compaction;
    this.#context = context;
  }

  async run(): Promise<boolean> {
    const { level, inputs, overlapping } = this.#compaction;
    const upper = level === 0 ? inputs.map((table) => [table]) : [inputs];
    const cursors = [...upper, overlapping].map((tables) => new TableCursor(tables, false));
    for (const cursor of cursors) await cursor.seek(null);
    const merge = MergeCursor.over(cursors, "up");
    for (let current = merge.current; current !== null; current = merge.current) {
      await this.#addEntry(current);
      if (this.#sliceBytes >= LIMITS.lsmSliceBytes) {
        const bytes = this.#sliceBytes;
        this.#sliceBytes = 0;
        await this.#writer?.flush();
        if (!await this.#context.yieldAfter(bytes)) return false;
      }
      const moved = merge.step();
      if (moved !== undefined) await moved;
    }
    await this.#finish();
    return true;
  }

  /** Deletes all output files. */
  async abandon(): Promise<void> {
    for (const writer of this.#writers) await writer.abandon();
  }

  async #addEntry(entry: EntryCursor): Promise<void> {
    const key = entry.key!;
    const { sequence, timestamp } = entry;
    const isNewest = this.#key === null || compareBytes(this.#key, key) !== 0;
    const value = entry.value();
    this.#sliceBytes += entryBytes(key, value);
    const isKept = isNewest
      ? value !== null || !this.#canDrop(key, sequence)
      : this.#context.snapshots.hasSnapshotBetween(sequence, this.#newerSequence);
    this.#newerSequence = sequence;
    if (isNewest) {
      this.#key = key;
      // Switch tables only between keys, so that all entries of a key are in the same table.
      if (this.#writer !== null && this.#writer.sizeBytes >= this.#context.tableBytes) await this.#finish();
    }
    if (!isKept) return;
    if (this.#writer === null) {
      const { location, newFileNumber } = this.#context;
      this.#writer = new TableWriter(location, newFileNumber(), this.#compaction.level + 1);
      this.#writers.push(this.#writer);
    }
    this.#writer.add(key, value, timestamp, sequence);
  }

  /**
   * Whether a key's newest entry, a tombstone, is obsolete: no deeper level contains the key and no snapshot is older.
   */
  #canDrop(key: Uint8Array, sequence: number): boolean {
    if (this.#context.snapshots.oldest(Infinity) < sequence) return false;
    return this.#compaction.older.every((tables) => !mayContain(tables, key));
  }

  async #finish(): Promise<void> {
    if (this.#writer === null) return;
    const meta = await finishTable(this.#writer, this.#context.source, this.#context.orFail);
    this.#writer = null;
    this.outputs.push({ level: this.#compaction.level + 1, meta });
  }
}

function mayContain(tables: readonly TableReader[], key: Uint8Array): boolean {
  const at = findTable(tables, key);
  return at < tables.length && compareBytes(tables[at]!.meta.minKey, key) <= 0;
}
