/**
 * Opens and recovers an LSM store. The manifest lists the live tables and the first WAL to replay. The rules are:
 *
 * - Every WAL except the newest was synced before the next one was written, so any invalid record in it is corruption.
 * - The newest WAL is truncated at its first invalid record above the recovery point. An invalid record below that
 *   point, or after a clean shutdown, is corruption. Valid records above the point are rewritten and synced before use.
 * - A missing or truncated WAL is detected from the next WAL's header, which records the preceding sequence number.
 * - The manifest is rewritten before anything relies on it. Then obsolete files are deleted.
 */
import type { Disk, DiskFile } from "../../platform/disk.ts";
import { corruption } from "../corruption.ts";
import { rewriteRange } from "../file_io.ts";
import { isFull } from "../write_errors.ts";
import { BlockCache } from "./block_cache.ts";
import { fileSeed } from "./checksum_seed.ts";
import { createLsmDirectory, lockLsmDirectory, requireEmptyDirectory } from "./directory.ts";
import {
  MANIFEST_FILE,
  type NumberedFile,
  parseNumberedFile,
  tableFileName,
  TEMPORARY_SUFFIX,
  walFileName,
} from "./file_names.ts";
import { LiveSnapshots } from "./live_snapshots.ts";
import { type LoadedManifest, loadManifest, Manifest, type ManifestState } from "./manifest.ts";
import { Memtable } from "./memtable.ts";
import type { LsmOptions } from "./options.ts";
import { BackgroundError, type LsmLocation, type RecoveredLsm } from "./state.ts";
import { type SyncPoint, SyncPointFile } from "./sync_point.ts";
import { TableCache } from "./table_cache.ts";
import { emptyTableCounts } from "./table_reader.ts";
import { groupByLevel, validateLevels } from "./version.ts";
import { VersionSet } from "./version_set.ts";
import { forEachOperation, WAL_HEADER_BYTES, type WalHeader } from "./wal_format.ts";
import { readWalHeader, scanWal, type WalEnd } from "./wal_reader.ts";
import { createWal, WalWriter } from "./wal_writer.ts";
import { placeholderWal, WriteInitializer } from "./write_init.ts";

/** A summary of what recovery did. */
export interface LsmRecoveryReport {
  readonly tables: number;
  /** The number of WAL records replayed. */
  readonly records: number;
  /** The bytes truncated after the last valid record. Always 0 after a clean shutdown. */
  readonly truncatedBytes: number;
  /** The valid bytes above the recovery point, which were rewritten and synced. */
  readonly rewrittenBytes: number;
  /** The number of obsolete files deleted. */
  readonly orphans: number;
}

/**
 * The number of sequence numbers skipped after an unclean shutdown. It exceeds what one memtable can have lost, so no
 * number is ever assigned twice. The manifest records the new last sequence, so this also holds across repeated
 * crashes.
 */
const CRASH_SEQUENCE_GAP = 2 ** 25;
export async function recoverLsm(
  location: LsmLocation,
  settings: LsmOptions,
): Promise<{ readonly recovered: RecoveredLsm; readonly report: LsmRecoveryReport }> {
  await createLsmDirectory(location);
  const lock = await lockLsmDirectory(location);
  const recovery = new LsmRecovery(location, settings);
  try {
    return await recovery.run(lock);
  } catch (thrown) {
    await recovery.close();
    await lock.release();
    throw thrown;
  }
}

/** A WAL that recovery replays. */
interface LiveWal {
  readonly number: number;
  readonly path: string;
  readonly file: DiskFile;
  readonly header: WalHeader;
}

class LsmRecovery {
  readonly #location: LsmLocation;
  readonly #settings: LsmOptions;
  readonly #backgroundError: BackgroundError;
  readonly #snapshots = new LiveSnapshots();
  #pointFile: SyncPointFile | null = null;
  #point: SyncPoint | null = null;
  #manifest: Manifest | null = null;
  #names: string[] = [];
  readonly #numbered = new Map<string, NumberedFile>();
  readonly #openFiles = new Set<DiskFile>();
  readonly #memtables: Memtable[] = [];
  #newestBytes = 0;
  #records = 0;
  #truncatedBytes = 0;
  #rewrittenBytes = 0;
  #mustBeComplete = false;
  #wal: WalWriter | null = null;

  constructor(location: LsmLocation, settings: LsmOptions) {
    this.#location = location;
    this.#settings = settings;
    this.#backgroundError = new BackgroundError(location.directory);
  }

  async run(
    lock: RecoveredLsm["lock"],
  ): Promise<{ readonly recovered: RecoveredLsm; readonly report: LsmRecoveryReport }> {
    const { disk, directory, identity } = this.#location;
    await this.#list();
    const isNew = !this.#names.includes(MANIFEST_FILE);
    if (isNew) requireEmptyDirectory(directory, this.#names);
    // A new store writes its manifest first, because a directory with other files but no manifest is considered
    // corrupt.
    else await this.#openSyncPoint();
    const loaded = await this.#load(isNew);
    await this.#checkTables(loaded);
    const logs = await this.#openWals(loaded);
    for (const [at, log] of logs.entries()) await this.#replay(log, at === logs.length - 1, logs[at - 1], loaded);
    const lastSequence = this.#lastSequence(loaded);
    const state = { ...loaded, lastSequence, nextFileNumber: this.#nextFileNumber(loaded) };
    const manifest = this.#manifest = new Manifest(this.#location, loaded.generation);
    await this.#storeManifest(manifest, loaded, state);
    if (isNew) await this.#openSyncPoint();
    const cache = new BlockCache(this.#settings.blockCacheBytes);
    const files = new TableCache(disk);
    const versions = new VersionSet(
      {
        disk,
        source: { directory, identity, files, cache, counts: emptyTableCounts() },
        manifest,
        orFail: this.#backgroundError.orFail,
      },
      state,
    );
    const orphans = await removeOrphans(this.#location, this.#names, state);
    const newest = this.#setUpActiveWal(logs.at(-1), versions, state);
    const writeInitializer = await this.#initializeWrites(manifest, logs.at(-1)?.number ?? 0, newest);
    const wal = this.#wal!;
    const memtable = this.#memtables.pop()!;
    for (const older of this.#memtables) older.freeze();
    const parts = {
      lock,
      pointFile: this.#pointFile!,
      manifest,
      versions,
      files,
      cache,
      wal,
      writeInitializer,
      memtable,
      lastSequence,
    };
    return {
      recovered: {
        ...parts,
        snapshots: this.#snapshots,
        immutables: this.#memtables,
        backgroundError: this.#backgroundError,
      },
      report: {
        tables: loaded.tables.length,
        records: this.#records,
        truncatedBytes: this.#truncatedBytes,
        rewrittenBytes: this.#rewrittenBytes,
        orphans,
      },
    };
  }

  /** Closes all open files after a failed recovery. */
  async close(): Promise<void> {
    for (const file of this.#openFiles) await file.close();
    await this.#wal?.close();
    await this.#manifest?.close();
    await this.#pointFile?.close();
  }

  async #openSyncPoint(): Promise<void> {
    const { disk, directory, identity } = this.#location;
    this.#pointFile = await SyncPointFile.open(disk, directory, identity);
    this.#point = this.#pointFile.found;
    // The file may have just been created. Sync its directory entry, so that later writes to it cannot be lost.
    if (this.#point === null) await disk.syncDirectory(directory);
  }

  async #list(): Promise<void> {
    this.#names = await this.#location.disk.list(this.#location.directory);
    for (const name of this.#names) {
      const file = parseNumberedFile(name);
      if (file !== null) this.#numbered.set(name, file);
    }
  }

  async #load(isNew: boolean): Promise<LoadedManifest> {
    const empty = {
      flushedSequence: 0,
      lastSequence: 0,
      logNumber: 1,
      nextFileNumber: 1,
      tables: [],
      generation: 0,
      sizeBytes: 0,
      syncedBytes: 0,
    };
    if (isNew) return empty;
    const point = this.#point;
    const trusted = point === null
      ? null
      : { generation: point.manifestGeneration, bytes: point.manifestBytes, isEnd: point.clean };
    return await loadManifest(this.#location, trusted) ?? empty;
  }

  async #checkTables(loaded: LoadedManifest): Promise<void> {
    const { disk, directory } = this.#location;
    for (const { meta } of loaded.tables) {
      const path = `${directory}/${tableFileName(meta.writtenLevel, meta.number)}`;
      const status = await disk.status(path);
      if (status === null) throw corruption(path, 0, "the file is listed in the manifest but is missing");
      if (status.sizeBytes !== meta.sizeBytes) {
        throw corruption(
          path,
          0,
          `the file has ${status.sizeBytes} bytes, but the manifest specifies ${meta.sizeBytes}`,
        );
      }
    }
    const error = validateLevels(groupByLevel(loaded.tables.map(({ level, meta }) => ({ level, table: { meta } }))));
    if (error !== null) throw corruption(`${directory}/${MANIFEST_FILE}`, 0, error);
  }

  // -- WAL replay ---------------------------------------------------------------------------------------------------

  /** Opens the WALs in order, starting at the manifest's log number. */
  async #openWals(loaded: LoadedManifest): Promise<LiveWal[]> {
    const { disk, directory } = this.#location;
    const numbers = [...this.#numbered.values()].filter(({ kind, number }) =>
      kind === "log" && number >= loaded.logNumber
    )
      .map(({ number }) => number).sort((left, right) => left - right);
    const point = this.#point;
    if (point !== null && point.logNumber >= loaded.logNumber && !numbers.includes(point.logNumber)) {
      throw corruption(`${directory}/${walFileName(point.logNumber)}`, 0, "the WAL of the recovery point is missing");
    }
    const logs: LiveWal[] = [];
    for (const number of numbers) {
      const path = `${directory}/${walFileName(number)}`;
      const file = await disk.open(path, "write");
      this.#openFiles.add(file);
      const header = await readWalHeader(file, fileSeed(this.#location.identity, "log", number), number);
      if (typeof header !== "string") {
        logs.push({ number, path, file, header });
        continue;
      }
      // A crash while creating the newest WAL leaves an incomplete header. No records were written to that file.
      const isPartiallyCreated = number === numbers.at(-1) && point !== null && point.logNumber < number &&
        !point.clean;
      if (!isPartiallyCreated) throw corruption(path, 0, header);
      // If data follows, the header may instead be corrupt, in a WAL that the recovery point had not reached yet.
      if (await file.sizeBytes() > WAL_HEADER_BYTES) await this.#location.guard?.onSuspectedLoss();
      this.#openFiles.delete(file);
      await file.close();
      await disk.remove(path);
      // Make the deletion durable before creating another WAL, so that this file cannot reappear between two valid
      // ones.
      await disk.syncDirectory(directory);
      this.#mustBeComplete = true;
    }
    if (point !== null && point.clean && (numbers.at(-1) ?? 0) > point.logNumber) {
      throw corruption(
        logs.at(-1)!.path,
        0,
        `the WAL is newer than WAL ${point.logNumber}, the last at clean shutdown`,
      );
    }
    return logs;
  }

  /** Replays a WAL into a new memtable. */
  async #replay(log: LiveWal, isNewest: boolean, before: LiveWal | undefined, loaded: LoadedManifest): Promise<void> {
    const { path, file, header, number } = log;
    const expected = before === undefined ? loaded.flushedSequence : this.#memtables.at(-1)!.lastSequence;
    if (header.previousSequence !== expected) {
      // This is the only check that detects a missing WAL or one truncated at a record boundary, so name the
      // predecessor too.
      const name = before === undefined ? "the last flush" : before.path.slice(before.path.lastIndexOf("/") + 1);
      const detail = `the WAL continues from sequence ${header.previousSequence}, but ${name} ends at ${expected}`;
      throw corruption(path, 0, detail);
    }
    const memtable = new Memtable(header, header.previousSequence, this.#settings.memtableBytes, this.#snapshots);
    const seed = fileSeed(this.#location.identity, "log", number);
    const end = await scanWal(file, seed, header.previousSequence, (record, bytes, from, to) => {
      let sequence = record.firstSequence;
      this.#records += 1;
      forEachOperation(bytes, from, to, (keyAt, keyBytes, valueBytes) => {
        memtable.write(bytes, keyAt, keyBytes, valueBytes, record.timestamp, sequence);
        sequence += 1;
      });
    });
    this.#memtables.push(memtable);
    if (isNewest) await this.#recoverTail(log, end);
    else {
      if (end.error !== null) throw corruption(path, end.position, end.error);
      this.#openFiles.delete(file);
      await file.close();
    }
  }

  async #recoverTail({ path, file, number }: LiveWal, end: WalEnd): Promise<void> {
    const point = this.#point;
    const isKnown = point !== null && point.logNumber === number;
    const trustedBytes = isKnown ? point.logBytes : WAL_HEADER_BYTES;
    const isComplete = this.#mustBeComplete || (point !== null && point.clean);
    if (end.position < trustedBytes || (isComplete && end.error !== null)) {
      throw corruption(path, end.position, end.error ?? `the WAL ends before its recovery point ${trustedBytes}`);
    }
    if (point !== null && point.clean && end.position !== trustedBytes) {
      throw corruption(path, trustedBytes, "the WAL has records past the end recorded at clean shutdown");
    }
    this.#newestBytes = end.position;
    if (point !== null && point.clean) return;
    if (end.error !== null || point === null) await this.#location.guard?.onSuspectedLoss();
    if (end.error !== null) {
      this.#truncatedBytes = await file.sizeBytes() - end.position;
      await file.truncate(end.position);
    }
    // After a kill or a failed sync, data that is readable from the page cache may not be on disk.
    await rewriteRange(file, trustedBytes, end.position);
    await file.sync();
    this.#rewrittenBytes = end.position - trustedBytes;
  }

  /** Sets up the active WAL (`#wal`) and its memtable. If no WAL exists, returns a function that creates one. */
  #setUpActiveWal(
    newest: LiveWal | undefined,
    versions: VersionSet,
    state: { readonly flushedSequence: number; readonly lastSequence: number },
  ): (() => Promise<WalWriter>) | null {
    const { identity, directory } = this.#location;
    if (newest !== undefined) {
      const { number, path, file } = newest;
      if (this.#memtables.at(-1)!.isEmpty) {
        this.#memtables[this.#memtables.length - 1] = this.#emptyMemtable(newest.header, state.lastSequence);
      }
      const seed = fileSeed(identity, "log", number);
      this.#wal = new WalWriter({ number, path, file, seed, sizeBytes: this.#newestBytes });
      return null;
    }
    const number = versions.newFileNumber();
    const header = { number, previousSequence: state.flushedSequence };
    this.#memtables.push(this.#emptyMemtable(header, state.lastSequence));
    const path = `${directory}/${walFileName(number)}`;
    this.#wal = placeholderWal({ number, path });
    return () => createWal({ ...this.#location, path }, header, this.#backgroundError.orFail);
  }

  /**
   * Clears the clean-shutdown marker, then creates the WAL. On a full disk, both are deferred and the store is
   * readable.
   */
  async #initializeWrites(
    manifest: Manifest,
    logNumber: number,
    newWal: (() => Promise<WalWriter>) | null,
  ): Promise<WriteInitializer> {
    const logBytes = this.#newestBytes;
    const point = (): SyncPoint => ({
      logNumber,
      logBytes,
      manifestGeneration: manifest.generation,
      manifestBytes: manifest.sizeBytes,
      clean: false,
    });
    const writeInitializer = new WriteInitializer({ pointFile: this.#pointFile!, point, newWal });
    writeInitializer.onWalCreated = (log) => void (this.#wal = log);
    try {
      await writeInitializer.run();
    } catch (thrown) {
      if (!isFull(thrown) || this.#backgroundError.failure !== null) throw thrown;
    }
    return writeInitializer;
  }

  #emptyMemtable(header: WalHeader, lastSequence: number): Memtable {
    return new Memtable(header, lastSequence, this.#settings.memtableBytes, this.#snapshots);
  }

  // -- Sequence numbers and files -----------------------------------------------------------------------------------

  #lastSequence(loaded: LoadedManifest): number {
    let last = Math.max(loaded.lastSequence, loaded.flushedSequence);
    for (const { lastSequence } of this.#memtables) last = Math.max(last, lastSequence);
    const isFresh = loaded.generation === 0 || this.#point?.clean === true;
    return isFresh ? last : last + CRASH_SEQUENCE_GAP;
  }

  #nextFileNumber(loaded: LoadedManifest): number {
    let next = loaded.nextFileNumber;
    for (const name of this.#names) {
      const finalName = name.endsWith(TEMPORARY_SUFFIX) ? name.slice(0, -TEMPORARY_SUFFIX.length) : name;
      const file = parseNumberedFile(finalName);
      if (file !== null) next = Math.max(next, file.number + 1);
    }
    return next;
  }

  /** Rewrites the manifest. If the disk is full, reuses the existing one, so that the store can still be read. */
  async #storeManifest(manifest: Manifest, loaded: LoadedManifest, state: ManifestState): Promise<void> {
    try {
      await manifest.rewrite(state, this.#backgroundError.orFail);
    } catch (thrown) {
      if (!isFull(thrown) || loaded.generation === 0) throw thrown;
      await manifest.resume(loaded, this.#backgroundError.orFail);
    }
  }
}

/**
 * Deletes temporary files, and the tables and WALs in `names` that the manifest no longer needs. Returns the number of
 * deleted files.
 */
async function removeOrphans(
  location: { readonly disk: Disk; readonly directory: string },
  names: readonly string[],
  state: Pick<ManifestState, "logNumber" | "tables">,
): Promise<number> {
  const live = new Set(state.tables.map(({ meta }) => tableFileName(meta.writtenLevel, meta.number)));
  let orphans = 0;
  for (const name of names) {
    const file = parseNumberedFile(name);
    const isOrphan = file === null
      ? name.endsWith(TEMPORARY_SUFFIX) && name !== `${MANIFEST_FILE}${TEMPORARY_SUFFIX}`
      : file.kind === "log"
      ? file.number < state.logNumber
      : !live.has(name);
    if (!isOrphan) continue;
    await location.disk.remove(`${location.directory}/${name}`);
    orphans += 1;
  }
  return orphans;
}
