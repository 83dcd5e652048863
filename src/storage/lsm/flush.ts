import { LIMITS } from "../../base/limits.ts";
import type { LiveSnapshots } from "./live_snapshots.ts";
import type { Memtable } from "./memtable.ts";
import type { TableMeta } from "./table_meta.ts";
import { TableReader, type TableSource } from "./table_reader.ts";
import { type TableLocation, TableWriter } from "./table_writer.ts";

type OrFail = (sync: () => Promise<void>) => Promise<void>;

/**
 * Writes an immutable memtable to a level-0 table, syncs it and reads it back, because only a verified table may
 * replace the WAL. Keeps the newest version of each key, and older versions that are visible to a live snapshot. Leaves
 * no file on failure.
 */
export async function flushMemtable(
  memtable: Memtable,
  number: number,
  context: {
    readonly location: TableLocation;
    readonly source: TableSource;
    readonly snapshots: LiveSnapshots;
    readonly orFail: OrFail;
    /** Reports the number of bytes written. */
    readonly onWritten: (bytes: number) => void;
  },
): Promise<TableMeta> {
  const { list } = memtable;
  const writer = new TableWriter(context.location, number, 0);
  try {
    for (let node = list.first(); node !== 0; node = list.next(node)) {
      const key = list.keyOf(node);
      let newer = Infinity;
      for (let version = list.versionAt(node, Infinity); version !== 0; version = list.olderThan(version)) {
        const sequence = list.sequenceOf(version);
        if (newer === Infinity || context.snapshots.hasSnapshotBetween(sequence, newer)) {
          writer.add(key, list.valueOf(version), list.timestampOf(version), sequence);
        }
        newer = sequence;
      }
      // Awaiting the write yields to the event loop.
      if (writer.pendingBytes < LIMITS.lsmSliceBytes) continue;
      context.onWritten(writer.pendingBytes);
      await writer.flush();
    }
    return await finishTable(writer, context.source, context.orFail);
  } catch (thrown) {
    await writer.abandon();
    throw thrown;
  }
}

/** Finishes a table and verifies it by reading it back. */
export async function finishTable(writer: TableWriter, source: TableSource, orFail: OrFail): Promise<TableMeta> {
  const meta = await writer.finish(orFail);
  const reader = new TableReader(source, meta);
  try {
    await reader.verify();
  } finally {
    await reader.release();
  }
  return meta;
}
