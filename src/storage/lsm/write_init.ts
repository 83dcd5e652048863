/**
 * The two steps that precede the first write: clear the clean-shutdown marker, then create the first WAL. Recovery
 * normally runs them. On a full disk they are deferred to the first write, flush or compaction that finds free space.
 * Until then the store is readable but unmodified, and a crash or shutdown leaves the files as recovery found them.
 */
import { AssertionError } from "../../base/assert.ts";
import type { DiskFile } from "../../platform/disk.ts";
import { isFull } from "../write_errors.ts";
import { Mutex } from "../../base/async.ts";
import { WAL_HEADER_BYTES } from "./wal_format.ts";
import { WalWriter } from "./wal_writer.ts";
import type { SyncPoint, SyncPointFile } from "./sync_point.ts";

interface WriteInitOptions {
  readonly pointFile: SyncPointFile;
  /** Returns the current sync point, without the clean-shutdown marker. */
  readonly point: () => SyncPoint;
  /** Durably creates the WAL for the first write. Null if a WAL already exists. */
  readonly newWal: (() => Promise<WalWriter>) | null;
}

export class WriteInitializer {
  readonly #options: WriteInitOptions;
  readonly #mutex = new Mutex();
  readonly #wasClean: boolean;
  #isMarkerCleared = false;
  isDone = false;
  /** Called with the newly created WAL. */
  onWalCreated: (log: WalWriter) => void = () => {};

  constructor(options: WriteInitOptions) {
    this.#options = options;
    this.#wasClean = options.pointFile.found?.clean === true;
  }

  /** Resolves when the store can accept writes. Throws on disk errors, and may be retried if the disk was full. */
  run(): Promise<void> {
    return this.#mutex.run(async () => {
      if (this.isDone) return;
      const { pointFile, point, newWal } = this.#options;
      if (!this.#isMarkerCleared) await pointFile.write(point, "both");
      this.#isMarkerCleared = true;
      if (newWal !== null) {
        const log = await newWal();
        this.onWalCreated(log);
        const first = (): SyncPoint => ({ ...point(), logNumber: log.number, logBytes: WAL_HEADER_BYTES });
        await deferIfDiskFull(() => pointFile.write(first));
      }
      this.isDone = true;
    });
  }

  /**
   * Restores the clean-shutdown marker when the store closes uninitialized. Nothing was written, so it is still valid.
   */
  async restoreCleanMarker(): Promise<void> {
    const { pointFile, point } = this.#options;
    if (!this.#wasClean || !this.#isMarkerCleared) return;
    await deferIfDiskFull(() => pointFile.write(() => ({ ...point(), clean: true })));
  }
}

/** Ignores a full disk. The recovery point then lags, which only makes the next recovery read and rewrite more. */
export async function deferIfDiskFull(write: () => Promise<void>): Promise<void> {
  try {
    await write();
  } catch (thrown) {
    if (!isFull(thrown)) throw thrown;
  }
}

/** Returns a placeholder for a WAL that has not been created yet. It is never written to. */
export function placeholderWal(log: { readonly number: number; readonly path: string }): WalWriter {
  return new WalWriter({ ...log, file: NO_FILE, seed: 0, sizeBytes: WAL_HEADER_BYTES });
}

const fail = (): Promise<never> => Promise.reject(new AssertionError("The WAL has not been created yet"));
const NO_FILE: DiskFile = {
  readAt: fail,
  writeAt: fail,
  sync: fail,
  truncate: fail,
  sizeBytes: fail,
  close: () => Promise.resolve(),
};
