/** The state shared by the components of an open LSM store. */
import { AssertionError } from "../../base/assert.ts";
import { SentinelError } from "../../base/errors.ts";
import type { RecoveryGuard } from "../recovery_guard.ts";
import type { Clock } from "../../platform/clock.ts";
import type { Disk, DiskLock } from "../../platform/disk.ts";
import { deferIfDiskFull, type WriteInitializer } from "./write_init.ts";
import { isFull } from "../write_errors.ts";
import type { BlockCache } from "./block_cache.ts";
import { walFileName } from "./file_names.ts";
import type { LiveSnapshots } from "./live_snapshots.ts";
import type { WalWriter } from "./wal_writer.ts";
import type { Manifest } from "./manifest.ts";
import type { Memtable } from "./memtable.ts";
import type { SyncPoint, SyncPointFile } from "./sync_point.ts";
import type { TableCache } from "./table_cache.ts";
import type { LsmOptions } from "./options.ts";
import type { VersionSet } from "./version_set.ts";

export interface LsmLocation {
  readonly disk: Disk;
  readonly clock: Clock;
  readonly directory: string;
  /** The unique id of this store. It seeds every checksum in the store's files. */
  readonly identity: Uint8Array;
  /** Called once when flushes or compactions start failing. They are retried until they succeed. */
  readonly onBackgroundError?: (error: SentinelError) => void;
  /** Absent for a store that holds no replicated partition. */
  readonly guard?: RecoveryGuard | undefined;
}

/** The components that recovery passes to the open store. */
export interface RecoveredLsm {
  readonly lock: DiskLock;
  readonly pointFile: SyncPointFile;
  readonly manifest: Manifest;
  readonly versions: VersionSet;
  readonly files: TableCache;
  readonly cache: BlockCache;
  readonly snapshots: LiveSnapshots;
  readonly memtable: Memtable;
  readonly immutables: Memtable[];
  readonly wal: WalWriter;
  readonly writeInitializer: WriteInitializer;
  /** The highest sequence number that may have been assigned. */
  readonly lastSequence: number;
  readonly backgroundError: BackgroundError;
}

/** Records the first fatal error, which makes the store read-only. */
export class BackgroundError {
  readonly #directory: string;
  failure: SentinelError | null = null;
  /** Called once, for the first fatal error. */
  onFailure: ((error: SentinelError) => void) | null = null;

  constructor(directory: string) {
    this.#directory = directory;
  }

  /** Makes the store reject all writes until a restart. */
  fail(thrown: unknown): SentinelError {
    const error = thrown instanceof SentinelError ? thrown : new SentinelError(
      "storage_error",
      `The LSM store ${this.#directory} has failed and rejects writes until a restart: ${messageOf(thrown)}`,
      { cause: thrown },
    );
    if (this.failure === null) {
      this.failure = error;
      this.onFailure?.(error);
    }
    return error;
  }

  /** Runs a sync. A failure is fatal, because it leaves the state of the unsynced data unknown. */
  readonly orFail = async (sync: () => Promise<void>): Promise<void> => {
    try {
      await sync();
    } catch (thrown) {
      throw this.fail(thrown);
    }
  };

  /** The error for a write that was not stored and may be retried. */
  appendError(thrown: unknown): SentinelError {
    if (thrown instanceof AssertionError || thrown instanceof SentinelError) throw thrown;
    return new SentinelError("storage_error", `Cannot write to LSM store ${this.#directory}: ${messageOf(thrown)}`, {
      cause: thrown,
    });
  }
}

/** The state of an open LSM store. The comments name the component that modifies each field. */
export class LsmState {
  readonly location: LsmLocation;
  readonly lock: DiskLock;
  readonly pointFile: SyncPointFile;
  readonly manifest: Manifest;
  readonly versions: VersionSet;
  readonly files: TableCache;
  readonly cache: BlockCache;
  readonly snapshots: LiveSnapshots;
  readonly backgroundError: BackgroundError;
  /** Until initialization is done, nothing on disk changes and the WAL file may not exist. */
  readonly writeInitializer: WriteInitializer;
  /** Immutable memtables, oldest first. `CommitQueue` adds them and `BackgroundWork` removes them. */
  readonly immutables: Memtable[];
  settings: LsmOptions;
  /** The active memtable and its WAL. `CommitQueue` replaces them. */
  memtable: Memtable;
  wal: WalWriter;
  /** The last sequence number assigned to a write. */
  assignedSequence: number;
  /** The last sequence number visible to readers. Lower than `assignedSequence` while a group waits for its sync. */
  visibleSequence: number;
  isClosing = false;

  constructor(location: LsmLocation, settings: LsmOptions, recovered: RecoveredLsm) {
    this.location = location;
    this.settings = settings;
    this.lock = recovered.lock;
    this.pointFile = recovered.pointFile;
    this.manifest = recovered.manifest;
    this.versions = recovered.versions;
    this.files = recovered.files;
    this.cache = recovered.cache;
    this.snapshots = recovered.snapshots;
    this.backgroundError = recovered.backgroundError;
    this.memtable = recovered.memtable;
    this.immutables = recovered.immutables;
    this.wal = recovered.wal;
    this.writeInitializer = recovered.writeInitializer;
    this.writeInitializer.onWalCreated = (wal) => void (this.wal = wal);
    this.assignedSequence = this.visibleSequence = recovered.lastSequence;
  }

  /** Runs the write initialization that recovery deferred on a full disk. Throws if the disk is still full. */
  async initializeWrites(): Promise<void> {
    if (this.writeInitializer.isDone) return;
    try {
      await this.writeInitializer.run();
    } catch (thrown) {
      throw isFull(thrown) ? this.backgroundError.appendError(thrown) : this.backgroundError.fail(thrown);
    }
  }

  /** Durably records the currently synced positions. Any failure other than a full disk is fatal. */
  async writeSyncPoint(options: { readonly clean?: boolean } = {}): Promise<void> {
    await this.backgroundError.orFail(() =>
      deferIfDiskFull(() => this.pointFile.write(() => this.#point(options.clean ?? false)))
    );
  }

  #point(clean: boolean): SyncPoint {
    const { wal, manifest } = this;
    return {
      logNumber: wal.number,
      logBytes: wal.syncedBytes,
      manifestGeneration: manifest.generation,
      manifestBytes: manifest.sizeBytes,
      clean,
    };
  }

  walPath(number: number): string {
    return `${this.location.directory}/${walFileName(number)}`;
  }

  /** Deletes an obsolete file. If that fails, the next recovery deletes it. */
  async removeQuietly(path: string): Promise<void> {
    try {
      await this.location.disk.remove(path);
    } catch (thrown) {
      if (thrown instanceof AssertionError) throw thrown;
    }
  }

  closedError(): SentinelError {
    return new SentinelError("storage_error", `The LSM store ${this.location.directory} is closed`);
  }
}

export function messageOf(thrown: unknown): string {
  return thrown instanceof Error ? thrown.message : String(thrown);
}
