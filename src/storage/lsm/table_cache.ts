/** An LRU cache of open table files. Files are opened on first read, and their number is limited. */
import { PlatformError } from "../../base/errors.ts";
import { LIMITS } from "../../base/limits.ts";
import type { Disk, DiskFile } from "../../platform/disk.ts";

interface OpenTable {
  readonly file: Promise<DiskFile>;
  /** The number of reads in flight. */
  users: number;
}

export class TableCache {
  readonly #disk: Disk;
  readonly #openMax: number;
  #isClosed = false;
  /** Keyed by path, least recently used first. */
  readonly #open = new Map<string, OpenTable>();

  constructor(disk: Disk, openMax: number = LIMITS.lsmOpenTablesMax) {
    this.#disk = disk;
    this.#openMax = openMax;
  }

  /** Has the same contract as `DiskFile.readAt`. */
  async readAt(path: string, position: number, into: Uint8Array): Promise<number> {
    if (this.#isClosed) throw new PlatformError("closed", "read", path);
    const table = this.#use(path);
    try {
      return await (await table.file).readAt(position, into);
    } finally {
      table.users -= 1;
    }
  }

  async close(path: string): Promise<void> {
    const table = this.#open.get(path);
    this.#open.delete(path);
    if (table !== undefined) await closeQuietly(table);
  }

  /** Closes all files. Subsequent reads fail. */
  async closeAll(): Promise<void> {
    this.#isClosed = true;
    for (const path of [...this.#open.keys()]) await this.close(path);
  }

  #use(path: string): OpenTable {
    let table = this.#open.get(path);
    if (table === undefined) {
      const file = this.#disk.open(path, "read");
      table = { file, users: 0 };
      // Evict a failed open so that the next read retries it. The current caller receives the error.
      file.catch(() => {
        if (this.#open.get(path)?.file === file) this.#open.delete(path);
      });
      this.#closeIdle();
    }
    table.users += 1;
    this.#open.delete(path);
    this.#open.set(path, table);
    return table;
  }

  #closeIdle(): void {
    for (const [path, table] of this.#open) {
      if (this.#open.size < this.#openMax) return;
      if (table.users > 0) continue;
      this.#open.delete(path);
      void closeQuietly(table);
    }
  }
}

/** Ignores errors, because a failed close of a read-only file loses no data. */
async function closeQuietly(table: OpenTable): Promise<void> {
  try {
    await (await table.file).close();
  } catch {
    // The file was never opened, or its close failed.
  }
}
