/**
 * The node's shared LSM store: one key-value store for all users on the node, so that they share one WAL and one sync.
 * A node that does not need it has no store directory and uses no memory for it.
 *
 * Every key starts with a topic id and a partition (see `PartitionKeys`). Cleanup uses that prefix to delete data that
 * belongs to no topic.
 *
 * - The store is in `<data>/tree/` and is bound to the data directory's id. It is opened at startup if it exists,
 *   created on first use, and closed after all logs. It runs in sync mode `written`, so a caller that promises
 *   durability must request a sync. Corruption takes only the partitions in the store offline. In a cluster the store
 *   is then replaced, and the lost replicas are rebuilt. So is a store that holds only indexes, on any node.
 * - A topic's engine is fixed at creation, like its id. The metadata stores it alongside the topic config, so changing
 *   the default does not affect existing topics, and altering it is rejected. Internal topics always use segments.
 * - An LSM partition has no directory. It exists if the store has its state entry; a missing partition is offline, not
 *   empty.
 * - Deleting a topic first commits the metadata record, then deletes one key range. Startup finds what a crash left
 *   behind with one seek per partition, and metadata snapshots keep the deleted topic until then. Records of a topic
 *   that the metadata never knew are kept and reported, like stray directories.
 */
import { SentinelError } from "../base/errors.ts";
import { parseUuid } from "../base/ids.ts";
import { LIMITS } from "../base/limits.ts";
import type { Clock } from "../platform/clock.ts";
import type { Disk } from "../platform/disk.ts";
import { isCorruption } from "../storage/corruption.ts";
import { readIdentity } from "../storage/data_directory.ts";
import type { KeyValueStore } from "../storage/key_value_store.ts";
import { lockLsmDirectory } from "../storage/lsm/directory.ts";
import { LsmStore } from "../storage/lsm/lsm_store.ts";
import type { LsmOptions } from "../storage/lsm/options.ts";
import { type LsmVerifySummary, verifyLsm } from "../storage/lsm/verify.ts";
import type { RecoveryGuard } from "../storage/recovery_guard.ts";
import type { Scrubbing, VerifyOptions } from "../storage/scrub.ts";
import { isTransient } from "../storage/write_errors.ts";

export const LSM_DIRECTORY = "tree";
const SALVAGE_SUFFIX = ".salvage";

/** Writes do not wait for the disk. A caller that needs durability requests a sync. */
function settings(memtableBytes: number): Partial<LsmOptions> {
  return {
    syncMode: "written",
    memtableBytes,
    blockCacheBytes: LIMITS.sharedLsmBlockCacheBytes,
    levelBytesBase: 4 * memtableBytes,
  };
}

export interface SharedLsmStoreOptions {
  readonly disk: Disk;
  readonly clock: Clock;
  /** The data directory and its id. */
  readonly path: string;
  readonly directoryId: string;
  /** Default: `sharedLsmMemtableBytes`. Only tests use a smaller value. */
  readonly memtableBytes?: number;
  /** Called when the store's background work starts failing. */
  readonly onError?: (error: SentinelError) => void;
}

export class SharedLsmStore {
  /** Called when a read, a compaction or the scrubber finds a corrupt table. The node then runs `salvage` if it can. */
  onCorruption: () => void = () => {};
  /** How often the store was replaced. Data read from an earlier generation is stale. */
  generation = 0;
  readonly #options: SharedLsmStoreOptions;
  readonly #directory: string;
  #store: LsmStore | null = null;
  #opening: Promise<LsmStore> | null = null;
  #failure: SentinelError | null = null;
  #replacing: Promise<void> | null = null;
  /** Set while the store that existed at startup could not be opened, for a reason that may pass. */
  #reopen: (() => Promise<void>) | null = null;
  #isClosed = false;

  constructor(options: SharedLsmStoreOptions) {
    this.#options = options;
    this.#directory = `${options.path}/${LSM_DIRECTORY}`;
  }

  /**
   * Opens the store if it exists. An error is recorded in `failure` instead of being thrown, so the rest of the node
   * keeps working.
   */
  async openExisting(guard?: RecoveryGuard): Promise<void> {
    if (await this.#options.disk.status(this.#directory) === null || this.#isClosed) return;
    try {
      await this.#open(guard);
      this.#failure = this.#reopen = null;
    } catch (thrown) {
      this.#failure = failureOf(thrown, this.#directory);
      this.#reopen = isTransient(thrown) ? () => this.openExisting(guard) : null;
    }
  }

  /** Repeats `openExisting` if it failed with a transient error, such as a full disk or too many open files. */
  async retryOpen(): Promise<void> {
    if (!this.#isClosed) await this.#reopen?.();
  }

  /** The store, or null if it is not open. */
  get existing(): KeyValueStore | null {
    return this.#store;
  }

  /** Scrubs the store's cold files. Null if the store is not open. */
  get scrubbing(): Scrubbing | null {
    return this.#store?.scrubbing ?? null;
  }

  /**
   * The error that prevented opening the store, or for which it rejects writes until a restart. Null if there is none.
   */
  get failure(): SentinelError | null {
    return this.#failure ?? this.#store?.failure ?? null;
  }

  /** Returns the store, creating it if necessary. Fails if it cannot be opened. */
  async store(): Promise<KeyValueStore> {
    if (this.#reopen !== null) await this.retryOpen();
    if (this.#failure !== null) throw this.#failure;
    if (this.#isClosed) throw new SentinelError("storage_error", `The LSM store ${this.#directory} is closed`);
    if (this.#store !== null) return this.#store;
    try {
      return await this.#open();
    } catch (thrown) {
      throw failureOf(thrown, this.#directory);
    }
  }

  /**
   * Replaces an open store that has a corrupt table. Partitions share tables, so the table can be neither repaired nor
   * dropped. Instead `copy` writes what is still readable to a new store, and `quarantine` moves the old one away.
   * Meanwhile the store is unavailable. If `copy` fails, the old store is used again.
   */
  async salvage(
    copy: (from: KeyValueStore, to: KeyValueStore) => Promise<void>,
    quarantine: (directory: string) => Promise<void>,
  ): Promise<void> {
    const { disk, path } = this.#options;
    const [old, directory] = [this.#store!, `${this.#directory}${SALVAGE_SUFFIX}`];
    const cause = new Error("a corrupt table was found");
    this.#failure = new SentinelError("storage_error", `The LSM store ${this.#directory} is being salvaged`, { cause });
    this.#store = this.#opening = null;
    try {
      await this.#copyTo(directory, (to) => copy(old, to));
    } catch (thrown) {
      [this.#store, this.#failure] = [old, null];
      throw thrown;
    }
    this.generation += 1;
    // Everything readable was copied, so an error of the last flush does not matter.
    await old.close().catch(() => {});
    try {
      // A crash in between leaves no store, and all replicas are rebuilt from their leaders.
      await quarantine(this.#directory);
      await disk.rename(directory, this.#directory);
      await disk.syncDirectory(path);
      await this.#open();
      this.#failure = null;
    } catch (thrown) {
      throw this.#failure = failureOf(thrown, this.#directory);
    }
  }

  async #copyTo(directory: string, copy: (to: KeyValueStore) => Promise<void>): Promise<void> {
    const { disk } = this.#options;
    const remove = async (): Promise<void> => {
      if (await disk.status(directory) === null) return;
      for (const name of await disk.list(directory)) await disk.remove(`${directory}/${name}`);
      await disk.remove(directory);
    };
    await remove();
    let store: LsmStore | null = null;
    try {
      store = await this.#openAt(directory);
      await copy(store);
      await store.sync();
      await store.close();
    } catch (thrown) {
      await store?.close().catch(() => {});
      await remove();
      throw thrown;
    }
  }

  /** If the store could not be opened because it is corrupt, `quarantine` moves it away. `store()` then creates one. */
  async replaceIfCorrupt(quarantine: (directory: string) => Promise<void>): Promise<void> {
    if (!isCorruption(this.#failure)) return;
    const replacing = this.#replacing ??= quarantine(this.#directory).then(() => void (this.#failure = null));
    try {
      await replacing;
    } finally {
      if (this.#replacing === replacing) this.#replacing = null;
    }
  }

  /** Call this after all users of the store are closed. Idempotent. */
  async close(): Promise<void> {
    this.#isClosed = true;
    // A failed open has already reported its error to its caller.
    await this.#opening?.catch(() => {});
    await this.#store?.close();
  }

  #open(guard?: RecoveryGuard): Promise<LsmStore> {
    this.#opening ??= this.#openStore(guard);
    return this.#opening;
  }

  async #openStore(guard?: RecoveryGuard): Promise<LsmStore> {
    try {
      return this.#store = await this.#openAt(this.#directory, guard);
    } catch (thrown) {
      // Allow a retry: a full disk may have free space next time.
      this.#opening = null;
      throw thrown;
    }
  }

  #openAt(directory: string, guard?: RecoveryGuard): Promise<LsmStore> {
    const { disk, clock, directoryId, memtableBytes = LIMITS.sharedLsmMemtableBytes, onError } = this.#options;
    const identity = parseUuid(directoryId) ?? new Uint8Array(16);
    const onBackgroundError = (error: SentinelError): void => {
      onError?.(error);
      if (isCorruption(error)) this.onCorruption();
    };
    return LsmStore.open({ disk, clock, directory, identity, guard, onBackgroundError }, settings(memtableBytes));
  }
}

function failureOf(thrown: unknown, directory: string): SentinelError {
  if (thrown instanceof Error && thrown.name === "AssertionError") throw thrown;
  if (thrown instanceof SentinelError) return thrown;
  const reason = thrown instanceof Error ? thrown.message : String(thrown);
  return new SentinelError("storage_error", `The LSM store ${directory} cannot be opened: ${reason}`, {
    cause: thrown,
  });
}

/**
 * Verifies the LSM store of a data directory offline. Returns null if there is no store. Fails with `storage_error` if
 * a broker has it open. A missing directory id is reported as corruption, because the store's checksums are seeded with
 * it.
 */
export async function verifySharedLsmStore(
  disk: Disk,
  dataPath: string,
  options: VerifyOptions,
): Promise<LsmVerifySummary | null> {
  const directory = `${dataPath}/${LSM_DIRECTORY}`;
  if ((await disk.status(directory))?.kind !== "directory") return null;
  const identity = parseUuid((await readIdentity(disk, dataPath))?.directoryId ?? "");
  if (identity === null) {
    const path = `${dataPath}/meta.properties`;
    options.onFinding({
      severity: "corruption",
      path,
      position: 0,
      detail: "the file is missing, so the LSM store cannot be verified",
    });
    return { tables: 0, logs: 0, bytes: 0, corruptions: 1 };
  }
  const lock = await lockLsmDirectory({ disk, directory });
  try {
    return await verifyLsm({ disk, directory, identity }, options);
  } finally {
    await lock.release();
  }
}
