/**
 * Tracks the current version and the pinned older ones. Applies edits one at a time, making each durable in the
 * manifest before it becomes visible, and deletes the files of obsolete tables.
 */
import type { Disk } from "../../platform/disk.ts";
import { LIMITS } from "../../base/limits.ts";
import { SentinelError } from "../../base/errors.ts";
import { Mutex } from "../../base/async.ts";
import type { Manifest, ManifestState } from "./manifest.ts";
import type { ManifestEdit, PlacedTable } from "./manifest_edit.ts";
import { TableReader, type TableSource } from "./table_reader.ts";
import { groupByLevel, Version } from "./version.ts";

/** The changes of one edit. Omitted fields keep their values. */
export interface Change {
  readonly removed: readonly TableReader[];
  readonly added: readonly PlacedTable[];
  readonly flushedSequence?: number;
  readonly logNumber?: number;
}

export class VersionSet {
  readonly source: TableSource;
  readonly #disk: Disk;
  readonly #manifest: Manifest;
  readonly #mutex = new Mutex();
  readonly #orFail: (sync: () => Promise<void>) => Promise<void>;
  /** The current version and all pinned versions. */
  readonly #live = new Set<Version>();
  readonly #obsolete = new Set<TableReader>();
  #removing: Promise<void> = Promise.resolve();
  #numbers: Omit<ManifestState, "tables">;
  current: Version;

  constructor(
    parts: {
      readonly disk: Disk;
      readonly source: TableSource;
      readonly manifest: Manifest;
      readonly orFail: (sync: () => Promise<void>) => Promise<void>;
    },
    state: ManifestState,
  ) {
    this.#disk = parts.disk;
    this.source = parts.source;
    this.#manifest = parts.manifest;
    this.#orFail = parts.orFail;
    const { tables, ...numbers } = state;
    this.#numbers = numbers;
    const placed = tables.map(({ level, meta }) => ({ level, table: new TableReader(parts.source, meta) }));
    this.current = new Version(groupByLevel(placed));
    this.#live.add(this.current);
  }

  /**
   * Allocates an unused file number. The next edit persists the counter. Until then, recovery derives it from file
   * names.
   */
  newFileNumber(): number {
    const number = this.#numbers.nextFileNumber;
    this.#numbers = { ...this.#numbers, nextFileNumber: number + 1 };
    return number;
  }

  /** Returns the current version and keeps its files until `unpin`. */
  pin(): Version {
    this.current.pins += 1;
    return this.current;
  }

  unpin(version: Version): void {
    version.pins -= 1;
    this.#releaseIfUnused(version);
  }

  /**
   * Makes a change durable, then visible. `onInstalled` runs in the same tick, so that readers always find either the
   * new tables or the data they replace. `lastSequence` is the last sequence number assigned so far.
   */
  async commit(change: Change, lastSequence: number, onInstalled: () => void = () => {}): Promise<void> {
    await this.#mutex.run(async () => {
      const edit: ManifestEdit = {
        flushedSequence: change.flushedSequence ?? this.#numbers.flushedSequence,
        lastSequence: Math.max(lastSequence, this.#numbers.lastSequence),
        logNumber: change.logNumber ?? this.#numbers.logNumber,
        nextFileNumber: this.#numbers.nextFileNumber,
        removed: change.removed.map(({ meta }) => meta.number),
        added: change.added,
      };
      if (this.current.tableCount + edit.added.length > LIMITS.lsmTablesMax) {
        throw new SentinelError(
          "storage_error",
          `The LSM store has reached its limit of ${LIMITS.lsmTablesMax} tables`,
        );
      }
      await this.#manifest.append(edit, this.#orFail);
      this.#numbers = {
        flushedSequence: edit.flushedSequence,
        lastSequence: edit.lastSequence,
        logNumber: edit.logNumber,
        nextFileNumber: this.#numbers.nextFileNumber,
      };
      this.#install(change);
      onInstalled();
      if (this.#manifest.sizeBytes > LIMITS.lsmManifestRewriteBytes) await this.#maybeRewrite();
    });
  }

  /** Resolves when the pending deletions of obsolete files have finished. */
  async idle(): Promise<void> {
    await this.#removing;
  }

  /** Ignores a non-fatal failure, because a long manifest only slows down the next recovery. */
  async #maybeRewrite(): Promise<void> {
    try {
      await this.#manifest.rewrite({ ...this.#numbers, tables: this.current.placedTables() }, this.#orFail);
    } catch (thrown) {
      if (thrown instanceof SentinelError) throw thrown;
    }
  }

  #install({ removed, added }: Change): void {
    const before = this.current;
    const moved = new Map(removed.map((table) => [table.meta.number, table]));
    const placed = before.levels.flatMap((tables, level) =>
      tables.filter((table) => !removed.includes(table)).map((table) => ({ level, table }))
    );
    for (const { level, meta } of added) {
      const known = moved.get(meta.number);
      moved.delete(meta.number);
      placed.push({ level, table: known ?? new TableReader(this.source, meta) });
    }
    this.current = new Version(groupByLevel(placed));
    this.#live.add(this.current);
    for (const table of moved.values()) this.#obsolete.add(table);
    this.#releaseIfUnused(before);
  }

  #releaseIfUnused(version: Version): void {
    if (version.pins > 0 || version === this.current || !this.#live.delete(version)) return;
    for (const table of this.#obsolete) {
      if ([...this.#live].some((other) => other.contains(table))) continue;
      this.#obsolete.delete(table);
      this.#removing = this.#removing.then(() => this.#remove(table));
    }
  }

  async #remove(table: TableReader): Promise<void> {
    try {
      await table.release();
      await this.#disk.remove(table.path);
    } catch {
      // The file is now an orphan, which the next recovery deletes.
    }
  }
}
