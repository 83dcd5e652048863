/**
 * The node's tree: one key-value store in the data directory for everything that asks for one, so that one write-ahead log
 * and one sync serve it all. A node that needs none has no such directory and keeps nothing in memory.
 *
 * Every key in it begins as `PartitionKeys` says, with a topic's id and a partition: what belongs to no topic is swept away
 * by that.
 *
 * - A node has one tree, in `<data>/tree/` (`cluster/node_tree.ts`), bound to the directory's id: opened at the start
 *   where it is, made when something first asks for it, closed behind all logs. It runs in mode `written`: a caller
 *   that promises a sync asks for one. Corruption takes only the partitions in the store offline. In a cluster
 *   it is then replaced, and the replicas that it lost are rebuilt.
 * - A topic's engine is chosen when it is made and part of what it is, like its id: the metadata keep it beside the
 *   settings, so that another default changes nothing, and a change of it is refused. A partition in the tree has no
 *   directory; its state there says that it is there, and one that is missing is offline, not empty. The metadata
 *   record that deletes a topic comes first, then one range of keys goes; what a crash leaves is found at the start by
 *   one look at each partition in the tree, and no metadata snapshot forgets a deleted topic before. Records of a
 *   topic that the metadata never knew stay and are told, as directories are. Internal topics are segments always.
 */
import { SentinelError } from "../base/errors.ts";
import { parseUuid } from "../base/ids.ts";
import { LIMITS } from "../base/limits.ts";
import type { Clock } from "../platform/clock.ts";
import type { Disk } from "../platform/disk.ts";
import { isCorruption } from "../storage/corruption.ts";
import { readIdentity } from "../storage/data_directory.ts";
import type { KeyValueStore } from "../storage/key_value_store.ts";
import { lockTree } from "../storage/lsm/directory.ts";
import { LsmStore } from "../storage/lsm/lsm_store.ts";
import type { LsmOptions } from "../storage/lsm/options.ts";
import { type TreeSummary, verifyLsm } from "../storage/lsm/verify.ts";
import type { RecoveryGuard } from "../storage/recovery_guard.ts";
import type { Scrubbing, VerifyOptions } from "../storage/scrub.ts";

export const LSM_DIRECTORY = "tree";
const SALVAGE_SUFFIX = ".salvage";

/** A caller that must wait for the disk asks for a sync; the others do not wait. */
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
  /** The data directory, and the id that it has. */
  readonly path: string;
  readonly directoryId: string;
  /** Default `sharedLsmMemtableBytes`; less only in tests. */
  readonly memtableBytes?: number;
  /** Told when what the tree does in the background has begun to fail. */
  readonly onError?: (error: SentinelError) => void;
}

export class SharedLsmStore {
  /** Called when a read, a compaction or the scrubber finds a corrupt table. A cluster node then runs `salvage`. */
  onCorruption: () => void = () => {};
  /** How often the store was replaced. Whatever was read from an earlier one is stale. */
  generation = 0;
  readonly #options: SharedLsmStoreOptions;
  readonly #directory: string;
  #store: LsmStore | null = null;
  #opening: Promise<LsmStore> | null = null;
  #failure: SentinelError | null = null;
  #replacing: Promise<void> | null = null;
  #isClosed = false;

  constructor(options: SharedLsmStoreOptions) {
    this.#options = options;
    this.#directory = `${options.path}/${LSM_DIRECTORY}`;
  }

  /** Opens the tree if there is one. Its error is kept in `failure`: everything else on the node goes on. */
  async openExisting(guard?: RecoveryGuard): Promise<void> {
    if (await this.#options.disk.status(this.#directory) === null) return;
    try {
      await this.#open(guard);
    } catch (thrown) {
      this.#failure = failureOf(thrown, this.#directory);
    }
  }

  /** The store, when it is open. */
  get existing(): KeyValueStore | null {
    return this.#store;
  }

  /** Its cold files; null: it is not open. */
  get scrubbing(): Scrubbing | null {
    return this.#store?.scrubbing ?? null;
  }

  /** Why the tree that is there could not be opened, or takes no more writes until a restart; null: neither. */
  get failure(): SentinelError | null {
    return this.#failure ?? this.#store?.failure ?? null;
  }

  /** The store; made now where there is none. Fails with why it cannot be opened. */
  async store(): Promise<KeyValueStore> {
    if (this.#failure !== null) throw this.#failure;
    if (this.#isClosed) throw new SentinelError("storage_error", `The tree ${this.#directory} is closed`);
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

  /** To be called when everything that uses it is closed. Idempotent. */
  async close(): Promise<void> {
    this.#isClosed = true;
    // One that fails has told its caller.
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
      // On a disk that is full now there may be room the next time.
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
  return new SentinelError("storage_error", `The tree ${directory} cannot be opened: ${reason}`, { cause: thrown });
}

/**
 * Checks the tree of a data directory that no broker has open; null: it has none. Fails with `storage_error` when a broker
 * has it, or when the directory does not say whose it is, since a tree's checksums begin with that.
 */
export async function verifySharedLsmStore(
  disk: Disk,
  dataPath: string,
  options: VerifyOptions,
): Promise<TreeSummary | null> {
  const directory = `${dataPath}/${LSM_DIRECTORY}`;
  if ((await disk.status(directory))?.kind !== "directory") return null;
  const identity = parseUuid((await readIdentity(disk, dataPath))?.directoryId ?? "");
  if (identity === null) {
    const path = `${dataPath}/meta.properties`;
    options.onFinding({
      severity: "corruption",
      path,
      position: 0,
      detail: "the file is missing, and there is a tree",
    });
    return { tables: 0, logs: 0, bytes: 0, damaged: 1 };
  }
  const lock = await lockTree({ disk, directory });
  try {
    return await verifyLsm({ disk, directory, identity }, options);
  } finally {
    await lock.release();
  }
}
