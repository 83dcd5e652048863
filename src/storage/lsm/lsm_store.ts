/**
 * The LSM tree (Sentinel's design): writes go into a write-ahead log and a memtable, memtables become tables,
 * tables are merged level by level. Reads look from the newest to the oldest, and the first entry decides, deletions too.
 *
 * - What is in memory is answered without a promise: an `await` costs more than the lookup. The memtable is a skip
 *   list in an arena of 32-bit words, 37 bytes an entry beside key and value, no object for any; keys are compared as
 *   big-endian words. Readers go by sequence number: a scan delays no writer, and a version stays while a snapshot
 *   sees it.
 * - `syncMode` is when a write is done: `always` after its group's sync, and no reader sees it before; `written` when
 *   the operating system has it, and `sync()` makes it durable, one sync for all who ask; `batch` at once, synced
 *   within 100 ms and 16 MiB; `none` at once. In every mode a log is synced before the next one takes a byte. Hence
 *   damage in an older log is corruption; only the newest may have a torn end, above its recovery point.
 * - Every checksum begins with the tree's identity, the file's number and the place in it: a swapped file or a
 *   misdirected write does not pass. A log names the last sequence before it: a missing or shortened one shows.
 * - A table is synced, renamed, and read back before the manifest names it; in one turn the table is there and the
 *   memtable gone; then the log goes. The manifest's edits are synced one by one, so a bad one with a good one behind
 *   it is damage. A start writes the manifest anew, since what a kill left in the page cache need not be on the disk;
 *   where there is no room for that, it writes the old one's end again.
 * - A start owes two writes before the tree takes any: the clean mark goes, the first new log comes. A full disk
 *   postpones them (`begin_writes.ts`): the tree is read as it lies, writes are refused until one finds room, and a
 *   stop or a crash meanwhile leaves what the start found, clean mark and all.
 * - CRC-32 (IEEE) and the block's head as the seed draws them. Ours: a sequence in each entry, positions at the
 *   block's end for binary search (keys are not prefix-compressed: it costs every search and saves little beside
 *   batches), a Bloom filter of 1 %, footer length and format version. The seed's own files are version 0, read by an
 *   import.
 * - A range delete is a scan and deletions in bounded atomic steps from the first key on, not a range tombstone: those
 *   cost every read, and what needs it here, trims and deleted topics, is content with a prefix that is gone. Before
 *   it the tables that lie in the range as a whole go in one edit, unread (`discardRange`): a trim of 259 MiB takes
 *   0.2 s in place of 1.5 s, and the room is there at once. Keys that share a table with others are scanned and
 *   deleted, 4 MiB a step, so that no writer waits longer. A compaction filter would save the rest of the deletions,
 *   and would have to know every log's start, also of logs that are not open.
 * - Writers are slowed down before they would have to stop (`write_pace.ts`): from six tables of level 0 on, or with
 *   two memtables that wait, each write waits for its share of the room that is left, so that the work which makes
 *   room has ended when it is used up. How long that takes is reckoned from the levels' sizes and from the speed that
 *   was measured. Without it one writer in 5 GB waited for 24 s, a whole merge of levels; no wait is longer than a
 *   quarter of a second by the pace's own doing.
 * - Compaction gives way by asking the disk for something: the clock's timers do not keep a process alive, and a write
 *   that waits for room would end with it.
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
import { recoverLsm, type TreeReport } from "./recovery.ts";
import { SkipListCursor } from "./skip_list.ts";
import { StoreScan } from "./store_scan.ts";
import { TableCursor } from "./table_cursor.ts";
import { firstReaching } from "./table_meta.ts";
import type { TableReader } from "./table_reader.ts";
import { checkTreeSettings, DEFAULT_TREE_SETTINGS, type LsmOptions } from "./options.ts";
import { LsmState, type TreeLocation } from "./state.ts";
import { LsmScrubber } from "./scrubber.ts";
import type { Version } from "./version.ts";

export class LsmStore implements KeyValueStore {
  readonly #state: LsmState;
  readonly #background: BackgroundWork;
  readonly #queue: CommitQueue;
  readonly report: TreeReport;
  /** Its tables and manifest; the logs are short-lived, and read as a whole by the next start. */
  readonly scrubbing: Scrubbing;
  #closing: Promise<void> | null = null;

  private constructor(state: LsmState, report: TreeReport) {
    this.#state = state;
    this.report = report;
    this.scrubbing = new LsmScrubber(state);
    this.#background = new BackgroundWork(state);
    this.#queue = new CommitQueue(state, this.#background);
    state.gate.onFailure = () => this.#background.progress.notifyAll();
    this.#background.kick();
  }

  /** Opens a tree, or makes one. Fails with a `storage_error` that names the file when it is damaged or in use. */
  static async open(location: TreeLocation, settings: Partial<LsmOptions> = {}): Promise<LsmStore> {
    const whole = { ...DEFAULT_TREE_SETTINGS, ...settings };
    checkTreeSettings(whole);
    const { recovered, report } = await recoverLsm(location, whole);
    return new LsmStore(new LsmState(location, whole, recovered), report);
  }

  get failure(): SentinelError | null {
    return this.#state.gate.failure;
  }

  /** Why the last flush or compaction failed; null: none did. It is tried again. */
  get backgroundError(): SentinelError | null {
    return this.#background.flushError ?? this.#background.compactionError;
  }

  /** Takes over changed settings. Fails with `invalid_config` and changes nothing. */
  configure(settings: Partial<LsmOptions>): void {
    const whole = { ...this.#state.settings, ...settings };
    checkTreeSettings(whole);
    this.#state.settings = whole;
    this.#state.cache.budgetBytes = whole.blockCacheBytes;
    this.#background.kick();
  }

  // -- Reading ------------------------------------------------------------------------------------------------------

  get(key: Uint8Array, snapshot?: StoreSnapshot): MaybePromise<Uint8Array | null> {
    this.#mustBeOpen();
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
      const first = level === 0 ? 0 : firstReaching(tables, key);
      const end = level === 0 ? tables.length : Math.min(tables.length, first + 1);
      for (let at = first; at < end; at++) {
        const found = tables[at]!.get(key, sequence);
        if (found instanceof Promise) {
          return this.#getLater(versions.pin(), { key: key.slice(), sequence, level, at, found });
        }
        if (found !== undefined) return found;
      }
    }
    return null;
  }

  /** Goes on where a block had to be read. */
  async #getLater(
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
          // Those before it have answered already.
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
    this.#mustBeOpen();
    const { memtable, immutables, versions, snapshots, seenSequence } = this.#state;
    const { snapshot } = options;
    const held = snapshot === undefined ? snapshots.take(seenSequence) : snapshots.retake(snapshot);
    const version = versions.pin();
    const cursors: EntryCursor[] = [memtable, ...immutables].map(({ list }) => new SkipListCursor(list));
    for (const [level, tables] of version.levels.entries()) {
      if (level === 0) cursors.push(...tables.map((table) => new TableCursor([table], true)));
      else if (tables.length > 0) cursors.push(new TableCursor(tables, true));
    }
    return new StoreScan({
      cursors,
      sequence: held.sequence,
      reverse: options.reverse ?? false,
      ...(options.from === undefined ? {} : { from: options.from.slice() }),
      ...(options.to === undefined ? {} : { to: options.to.slice() }),
      fault: () => this.#closing === null ? null : this.#state.closedError(),
      onClose: () => {
        held.release();
        versions.unpin(version);
      },
    });
  }

  snapshot(): StoreSnapshot {
    this.#mustBeOpen();
    return this.#state.snapshots.take(this.#state.seenSequence);
  }

  // -- Writing ------------------------------------------------------------------------------------------------------

  put(key: Uint8Array, value: Uint8Array): MaybePromise<void> {
    this.#mustBeOpen();
    checkKey(key);
    checkValue(value);
    if (!this.#queue.isClear) return this.#queue.enqueue(new WriteBatch().put(key, value));
    const state = this.#state;
    const timestamp = state.location.clock.nowMs();
    const sequence = ++state.givenSequence;
    state.log.append(key, value, timestamp, sequence);
    state.memtable.put(key, value, timestamp, sequence);
    state.seenSequence = sequence;
    this.#queue.recordAppended();
  }

  delete(key: Uint8Array): MaybePromise<void> {
    this.#mustBeOpen();
    checkKey(key);
    if (!this.#queue.isClear) return this.#queue.enqueue(new WriteBatch().delete(key));
    const state = this.#state;
    const timestamp = state.location.clock.nowMs();
    const sequence = ++state.givenSequence;
    state.log.append(key, null, timestamp, sequence);
    state.memtable.delete(key, timestamp, sequence);
    state.seenSequence = sequence;
    this.#queue.recordAppended();
  }

  write(batch: WriteBatch): MaybePromise<void> {
    this.#mustBeOpen();
    if (batch.count === 0) return;
    if (!this.#queue.isClear) return this.#queue.enqueue(batch);
    this.#queue.commitNow(batch);
  }

  async deleteRange(range: KeyRange): Promise<number> {
    this.#mustBeOpen();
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

  /** Tables that lie in the range as a whole. */
  async discardRange({ from, to }: KeyRange): Promise<number> {
    this.#mustBeOpen();
    return await this.#background.dropTables(({ minKey, maxKey }) =>
      (from === undefined || compareBytes(minKey, from) >= 0) && (to === undefined || compareBytes(maxKey, to) < 0)
    );
  }

  /** Deletes the first keys of a range in one batch, while other writes wait. `next`: where to go on. */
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
    this.#mustBeOpen();
    await this.#queue.sync();
  }

  async checkpoint(): Promise<void> {
    this.#mustBeOpen();
    await this.#queue.checkpoint();
  }

  // -- The rest -----------------------------------------------------------------------------------------------------

  /** Turns the memtable into a table and waits for it; fails as the flush does. For tools and tests. */
  async flush(): Promise<void> {
    this.#mustBeOpen();
    await this.#queue.rotateNow();
    const { immutables, gate } = this.#state;
    while (immutables.length > 0) {
      if (gate.failure !== null) throw gate.failure;
      await this.#background.next();
      if (this.#background.flushError !== null) throw this.#background.flushError;
    }
    await this.#state.versions.idle();
  }

  /** Merges everything down to the last level that has a table. For tools and tests. */
  async compact(): Promise<void> {
    this.#mustBeOpen();
    await this.#background.compactEverything();
    await this.#state.versions.idle();
  }

  stats(): StoreStats {
    const { memtable, immutables, versions, cache, snapshots, seenSequence } = this.#state;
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
      sequence: seenSequence,
    };
  }

  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  /** Everything into tables; where that cannot be, the log is synced and the next start reads it. */
  async #close(): Promise<void> {
    const state = this.#state;
    const { gate } = state;
    await this.#queue.idle();
    this.#queue.stopTimer();
    state.isClosing = true;
    await this.#background.stop();
    const failureBefore = gate.failure;
    try {
      if (!state.beginning.isDone) await gate.orFail(() => state.beginning.restoreMark());
      else {
        if (gate.failure === null) await gate.orFail(() => state.log.sync());
        if (gate.failure === null) await this.#flushAtClose();
        if (gate.failure === null) await state.storePoint({ clean: true });
      }
    } catch {
      // The gate has it: no clean mark, and the next start recovers.
    }
    await state.log.close();
    await state.versions.idle();
    await state.files.closeAll();
    await state.manifest.close();
    await state.pointFile.close();
    await state.lock.release();
    // Writes that did not reach the disk must be reported.
    if (failureBefore === null && gate.failure !== null) throw gate.failure;
  }

  async #flushAtClose(): Promise<void> {
    try {
      await this.#background.flushEverything();
    } catch {
      // A full disk: the logs hold what the memtables do.
    }
  }

  #mustBeOpen(): void {
    if (this.#closing !== null) throw this.#state.closedError();
  }
}

/** The tables of a level that may hold a key. */
function candidates(tables: readonly TableReader[], level: number, key: Uint8Array): readonly TableReader[] {
  if (level === 0) return tables;
  const first = firstReaching(tables, key);
  return tables.slice(first, first + 1);
}
