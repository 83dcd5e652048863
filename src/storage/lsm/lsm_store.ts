/**
 * An LSM key-value store. Writes go to a write-ahead log (WAL) and a memtable, memtables are flushed to tables, and
 * tables are compacted level by level. Reads search from newest to oldest, and the first entry found wins, even a
 * tombstone.
 *
 * - Reads that hit memory return synchronously, because an `await` costs more than the lookup. The memtable is a skip
 *   list in an arena of 32-bit words, with 37 bytes of overhead per entry and no per-entry objects. Keys are compared
 *   as big-endian words. Readers filter by sequence number, so a scan never blocks a writer, and a version is retained
 *   while a snapshot can see it.
 * - `syncMode` determines when a write is acknowledged. `always`: after its group is synced, and readers do not see it
 *   earlier. `written`: once the operating system has it; `sync()` makes it durable, and concurrent callers share one
 *   sync. `batch`: immediately, with a sync within 100 ms or 16 MiB. `none`: immediately. In every mode a WAL is synced
 *   before the next one is written. An invalid record in an older WAL is therefore corruption. Only the newest WAL may
 *   have a torn tail, above its recovery point.
 * - Every checksum is seeded with the store's identity, the file number and the position, which detects swapped files
 *   and misdirected writes. Each WAL header records the preceding sequence number, which detects a missing or truncated
 *   WAL.
 * - A table is synced, renamed and read back before it is added to the manifest. It replaces its memtable atomically,
 *   and then the WAL is deleted. Manifest edits are synced individually, so an invalid edit followed by a valid one is
 *   corruption. Recovery rewrites the manifest, because data left in the page cache by a killed process may not be on
 *   disk. If the disk is too full for that, it rewrites the tail of the existing manifest in place.
 * - Before accepting writes, the store must clear the clean-shutdown marker and create its first WAL. A full disk
 *   defers both steps (`write_init.ts`). Until they succeed, the store serves reads and rejects writes, and a shutdown
 *   or crash leaves the files as recovery found them, including the marker.
 * - Blocks are checksummed with CRC-32 (IEEE). Format version 1 adds to version 0: a sequence number per entry, a
 *   position array at the end of each block for binary search, a Bloom filter with a 1% false positive rate, and the
 *   footer's length and format version. Keys are not prefix-compressed, which would slow every search and save little
 *   next to record batches. Version 0 files are not supported.
 * - `deleteRange` scans and deletes keys in bounded atomic steps, starting at the first key. Range tombstones would
 *   slow every read, and the only users, log trims and topic deletion, can tolerate a partially deleted prefix. They
 *   first call `discardRange`, which drops fully covered tables in one manifest edit without reading them: trimming 259
 *   MiB takes 0.2 s instead of 1.5 s and frees the disk space immediately. The remaining keys are deleted 4 MiB per
 *   step, which bounds the delay for writers. A compaction filter would avoid those tombstones, but would need the
 *   start offset of every log, including logs that are not open.
 * - Writers are throttled before they have to stall (`write_throttle.ts`). With six or more level-0 tables or two
 *   immutable memtables, each write is delayed in proportion to its share of the remaining capacity, so that the
 *   background work finishes before the capacity runs out. The duration of that work is estimated from the level sizes
 *   and the measured throughput. Without throttling, one write in a 5 GB run stalled for 24 s, the length of an entire
 *   compaction. The throttle itself delays a write by at most 250 ms.
 * - Compaction yields with a disk call instead of a timer. Timers do not keep the process alive, so it could exit while
 *   a stalled write is still waiting.
 */
import { SentinelError } from "../../base/errors.ts";
import { LIMITS } from "../../base/limits.ts";
import { compareBytes } from "../../bytes/compare_bytes.ts";
import type {
  KeyRange,
  KeyValueStore,
  MaybePromise,
  Scan,
  ScanOptions,
  StoreSnapshot,
  StoreStats,
} from "../key_value_store.ts";
import type { Scrubbing } from "../scrub.ts";
import { checkKey, checkValue, WriteBatch } from "../write_batch.ts";
import { BackgroundWork } from "./background_work.ts";
import { CommitQueue } from "./commit_queue.ts";
import type { EntryCursor } from "./cursor.ts";
import { type LsmRecoveryReport, recoverLsm } from "./recovery.ts";
import { SkipListCursor } from "./skip_list.ts";
import { StoreScan } from "./store_scan.ts";
import { TableCursor } from "./table_cursor.ts";
import { findTable } from "./table_meta.ts";
import type { TableReader } from "./table_reader.ts";
import { DEFAULT_LSM_OPTIONS, type LsmOptions, validateLsmOptions } from "./options.ts";
import { type LsmLocation, LsmState } from "./state.ts";
import { LsmScrubber } from "./scrubber.ts";
import type { Version } from "./version.ts";

export class LsmStore implements KeyValueStore {
  readonly #state: LsmState;
  readonly #background: BackgroundWork;
  readonly #queue: CommitQueue;
  readonly report: LsmRecoveryReport;
  /** Covers the tables and the manifest. WALs are short-lived, and the next recovery reads them in full. */
  readonly scrubbing: Scrubbing;
  #closing: Promise<void> | null = null;

  private constructor(state: LsmState, report: LsmRecoveryReport) {
    this.#state = state;
    this.report = report;
    this.scrubbing = new LsmScrubber(state);
    this.#background = new BackgroundWork(state);
    this.#queue = new CommitQueue(state, this.#background);
    state.backgroundError.onFailure = () => this.#background.progress.notifyAll();
    this.#background.maybeSchedule();
  }

  /** Opens or creates a store. Throws a `storage_error` that names the file if the store is corrupt or in use. */
  static async open(location: LsmLocation, settings: Partial<LsmOptions> = {}): Promise<LsmStore> {
    const merged = { ...DEFAULT_LSM_OPTIONS, ...settings };
    validateLsmOptions(merged);
    const { recovered, report } = await recoverLsm(location, merged);
    return new LsmStore(new LsmState(location, merged, recovered), report);
  }

  get failure(): SentinelError | null {
    return this.#state.backgroundError.failure;
  }

  /** The error of the last flush or compaction, or null if both succeeded. Failed work is retried. */
  get backgroundError(): SentinelError | null {
    return this.#background.flushError ?? this.#background.compactionError;
  }

  /** Applies changed options. Throws `invalid_config` without changing anything if one is invalid. */
  configure(settings: Partial<LsmOptions>): void {
    const merged = { ...this.#state.settings, ...settings };
    validateLsmOptions(merged);
    this.#state.settings = merged;
    this.#state.cache.budgetBytes = merged.blockCacheBytes;
    this.#background.maybeSchedule();
  }

  // -- Reading ------------------------------------------------------------------------------------------------------

  get(key: Uint8Array, snapshot?: StoreSnapshot): MaybePromise<Uint8Array | null> {
    this.#requireOpen();
    const sequence = snapshot?.sequence ?? Infinity;
    const { memtable, immutables } = this.#state;
    let version = memtable.list.find(key, sequence);
    if (version !== 0) return memtable.list.valueOf(version);
    for (let at = immutables.length - 1; at >= 0; at--) {
      const { list } = immutables[at]!;
      version = list.find(key, sequence);
      if (version !== 0) return list.valueOf(version);
    }
    return this.#getFromTables(key, sequence);
  }

  #getFromTables(key: Uint8Array, sequence: number): MaybePromise<Uint8Array | null> {
    const { versions } = this.#state;
    const { levels } = versions.current;
    for (let level = 0; level < levels.length; level++) {
      const tables = levels[level]!;
      const first = level === 0 ? 0 : findTable(tables, key);
      const end = level === 0 ? tables.length : Math.min(tables.length, first + 1);
      for (let at = first; at < end; at++) {
        const found = tables[at]!.get(key, sequence);
        if (found instanceof Promise) {
          return this.#getAsync(versions.pin(), { key: key.slice(), sequence, level, at, found });
        }
        if (found !== undefined) return found;
      }
    }
    return null;
  }

  /** Continues a lookup asynchronously after a block cache miss. */
  async #getAsync(
    version: Version,
    from: {
      readonly key: Uint8Array;
      readonly sequence: number;
      readonly level: number;
      readonly at: number;
      readonly found: Promise<Uint8Array | null | undefined>;
    },
  ): Promise<Uint8Array | null> {
    const { key, sequence } = from;
    try {
      const first = await from.found;
      if (first !== undefined) return first;
      for (let level = from.level; level < version.levels.length; level++) {
        for (const table of candidates(version.levels[level]!, level, key)) {
          // Skip the tables that were already searched.
          if (level === from.level && version.levels[level]!.indexOf(table) <= from.at) continue;
          const found = await table.get(key, sequence);
          if (found !== undefined) return found;
        }
      }
      return null;
    } finally {
      this.#state.versions.unpin(version);
    }
  }

  scan(options: ScanOptions = {}): Scan {
    this.#requireOpen();
    const { memtable, immutables, versions, snapshots, visibleSequence } = this.#state;
    const { snapshot } = options;
    const scanSnapshot = snapshot === undefined ? snapshots.acquire(visibleSequence) : snapshots.duplicate(snapshot);
    const version = versions.pin();
    const cursors: EntryCursor[] = [memtable, ...immutables].map(({ list }) => new SkipListCursor(list));
    for (const [level, tables] of version.levels.entries()) {
      if (level === 0) cursors.push(...tables.map((table) => new TableCursor([table], true)));
      else if (tables.length > 0) cursors.push(new TableCursor(tables, true));
    }
    return new StoreScan({
      cursors,
      sequence: scanSnapshot.sequence,
      reverse: options.reverse ?? false,
      ...(options.from === undefined ? {} : { from: options.from.slice() }),
      ...(options.to === undefined ? {} : { to: options.to.slice() }),
      readError: () => this.#closing === null ? null : this.#state.closedError(),
      onClose: () => {
        scanSnapshot.release();
        versions.unpin(version);
      },
    });
  }

  snapshot(): StoreSnapshot {
    this.#requireOpen();
    return this.#state.snapshots.acquire(this.#state.visibleSequence);
  }

  // -- Writing ------------------------------------------------------------------------------------------------------

  put(key: Uint8Array, value: Uint8Array): MaybePromise<void> {
    this.#requireOpen();
    checkKey(key);
    checkValue(value);
    if (!this.#queue.canCommitNow) return this.#queue.enqueue(new WriteBatch().put(key, value));
    const state = this.#state;
    const timestamp = state.location.clock.nowMs();
    const sequence = ++state.assignedSequence;
    state.wal.append(key, value, timestamp, sequence);
    state.memtable.put(key, value, timestamp, sequence);
    state.visibleSequence = sequence;
    this.#queue.recordAppended();
  }

  delete(key: Uint8Array): MaybePromise<void> {
    this.#requireOpen();
    checkKey(key);
    if (!this.#queue.canCommitNow) return this.#queue.enqueue(new WriteBatch().delete(key));
    const state = this.#state;
    const timestamp = state.location.clock.nowMs();
    const sequence = ++state.assignedSequence;
    state.wal.append(key, null, timestamp, sequence);
    state.memtable.delete(key, timestamp, sequence);
    state.visibleSequence = sequence;
    this.#queue.recordAppended();
  }

  write(batch: WriteBatch): MaybePromise<void> {
    this.#requireOpen();
    if (batch.count === 0) return;
    if (!this.#queue.canCommitNow) return this.#queue.enqueue(batch);
    this.#queue.commitNow(batch);
  }

  async deleteRange(range: KeyRange): Promise<number> {
    this.#requireOpen();
    let count = 0;
    let from = range.from;
    while (true) {
      const step = await this.#queue.exclusively(() =>
        this.#deleteStep({ ...range, ...(from === undefined ? {} : { from }) })
      );
      count += step.count;
      if (step.next === null) return count;
      from = step.next;
    }
  }

  /** Drops the tables that are entirely within the range. */
  async discardRange({ from, to }: KeyRange): Promise<number> {
    this.#requireOpen();
    return await this.#background.dropTables(({ minKey, maxKey }) =>
      (from === undefined || compareBytes(minKey, from) >= 0) && (to === undefined || compareBytes(maxKey, to) < 0)
    );
  }

  /** Deletes the first keys of a range in one batch, while other writes wait. `next` is the key to resume from. */
  async #deleteStep(range: KeyRange): Promise<{ readonly count: number; readonly next: Uint8Array | null }> {
    const batch = new WriteBatch();
    const scan = this.scan(range);
    let next: Uint8Array | null = null;
    let readBytes = 0;
    try {
      for (let pair = await scan.next(); pair !== null; pair = await scan.next()) {
        if (batch.count >= LIMITS.storeDeleteStepKeysMax || readBytes >= LIMITS.storeDeleteStepBytesMax) {
          next = pair.key;
          break;
        }
        batch.delete(pair.key);
        readBytes += pair.key.length + pair.value.length;
      }
    } finally {
      scan.close();
    }
    if (batch.count > 0) await this.#queue.commit(batch);
    return { count: batch.count, next };
  }

  async sync(): Promise<void> {
    this.#requireOpen();
    await this.#queue.sync();
  }

  async checkpoint(): Promise<void> {
    this.#requireOpen();
    await this.#queue.checkpoint();
  }

  // -- Maintenance and shutdown -------------------------------------------------------------------------------------

  /** Flushes the memtable and waits for the table. Throws if the flush fails. For tools and tests. */
  async flush(): Promise<void> {
    this.#requireOpen();
    await this.#queue.rotateNow();
    const { immutables, backgroundError } = this.#state;
    while (immutables.length > 0) {
      if (backgroundError.failure !== null) throw backgroundError.failure;
      await this.#background.next();
      if (this.#background.flushError !== null) throw this.#background.flushError;
    }
    await this.#state.versions.idle();
  }

  /** Compacts all data into the last non-empty level. For tools and tests. */
  async compact(): Promise<void> {
    this.#requireOpen();
    await this.#background.compactEverything();
    await this.#state.versions.idle();
  }

  stats(): StoreStats {
    const { memtable, immutables, versions, cache, snapshots, visibleSequence } = this.#state;
    const levels = versions.current.levels.map((tables) => ({
      tables: tables.length,
      bytes: tables.reduce((sum, { meta }) => sum + meta.sizeBytes, 0),
    }));
    return {
      memtableBytes: memtable.list.accountedBytes,
      memtableEntries: memtable.list.count,
      immutableMemtables: immutables.length,
      tables: versions.current.tableCount,
      levels,
      blockCacheBytes: cache.usedBytes,
      blockCacheHits: cache.hits,
      blockCacheMisses: cache.misses,
      ...versions.source.counts,
      snapshots: snapshots.count,
      sequence: visibleSequence,
    };
  }

  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  /** Flushes all memtables. If that fails, the WAL is still synced and the next recovery replays it. */
  async #close(): Promise<void> {
    const state = this.#state;
    const { backgroundError } = state;
    await this.#queue.idle();
    this.#queue.stopTimer();
    state.isClosing = true;
    await this.#background.stop();
    const failureBefore = backgroundError.failure;
    try {
      if (!state.writeInitializer.isDone) {
        await backgroundError.orFail(() => state.writeInitializer.restoreCleanMarker());
      } else {
        if (backgroundError.failure === null) await backgroundError.orFail(() => state.wal.sync());
        if (backgroundError.failure === null) await this.#flushAtClose();
        if (backgroundError.failure === null) await state.writeSyncPoint({ clean: true });
      }
    } catch {
      // `backgroundError` has recorded the error. The clean-shutdown marker is not written, so the next open runs crash recovery.
    }
    await state.wal.close();
    await state.versions.idle();
    await state.files.closeAll();
    await state.manifest.close();
    await state.pointFile.close();
    await state.lock.release();
    // Writes that did not reach the disk must be reported.
    if (failureBefore === null && backgroundError.failure !== null) throw backgroundError.failure;
  }

  async #flushAtClose(): Promise<void> {
    try {
      await this.#background.flushEverything();
    } catch {
      // The disk is full. The WALs still contain everything that is in the memtables.
    }
  }

  #requireOpen(): void {
    if (this.#closing !== null) throw this.#state.closedError();
  }
}

/** Returns the tables of a level that may contain `key`. */
function candidates(tables: readonly TableReader[], level: number, key: Uint8Array): readonly TableReader[] {
  if (level === 0) return tables;
  const first = findTable(tables, key);
  return tables.slice(first, first + 1);
}
