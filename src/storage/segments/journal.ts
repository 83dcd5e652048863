/**
 * The node's journal: a redo log below the segment engine, with which one fsync makes small writes to many partitions
 * durable. Segments are written as without it, and are the only files that are read while the broker runs.
 *
 * - **Append.** After a small write to its segment, a log adds an entry with the same bytes, and waits for the journal
 *   instead of syncing the segment. A write that is large, or does not fit, *bypasses* the journal, and the segment is
 *   synced (`journaled_writes.ts`).
 * - **Checkpoint.** In the background, the journal asks one log at a time to sync its segment and advance its recovery
 *   point. Space is reused once no log needs it. That never waits for a commit.
 * - **Truncation.** An entry applies only while its *generation* is the one in the log's recovery point. Before a log is
 *   truncated, reset or created again, it gets a new generation, so that old entries cannot overwrite newer batches.
 * - **Replay** happens at startup, before any log is opened (`replay_journal.ts`). If it fails for a log, that log stays
 *   offline, and the journal is kept and accepts no entries.
 * - **Failure.** After a failed write or sync of the journal, nothing more is written to that file. The logs sync their
 *   segments instead, which they can because they wrote the same bytes there. A new file is created later.
 *
 * The files are created once small writes arrive, and removed by a clean shutdown and after a replay. While they are
 * needed, the data directory has a format that older versions reject, which also reveals a missing journal.
 */
import { inParallel } from "../../base/async.ts";
import { isPlatformError, PlatformError, SentinelError } from "../../base/errors.ts";
import { partitionName } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import type { Cancel, Clock } from "../../platform/clock.ts";
import type { Random } from "../../platform/random.ts";
import { hasJournal, storeHasJournal } from "../data_directory.ts";
import { loadPartitionMetadata } from "../partition_metadata.ts";
import { SlotFile } from "../slot_file.ts";
import { isTransient } from "../write_errors.ts";
import {
  checkpointLocationOf,
  encodeCheckpoint,
  JOURNAL_CHECKPOINT_FILE,
  JOURNAL_FILE,
  type JournalLocation,
  readJournal,
  roundUpToBlock,
  type WritePlace,
} from "./journal_format.ts";
import { type JournalGroup, JournalRing } from "./journal_ring.ts";
import type { JournalClient } from "./journaled_writes.ts";
import { entriesByLog, type LogEntries, planReplay, replay, topicIdOf } from "./replay_journal.ts";

/** Logs are checkpointed without a pause while their entries occupy more than this share of the ring. */
const USAGE_MAX = 1 / 2;
/** Under such pressure, space is freed in steps of this share, because each step costs two syncs. */
const USAGE_STEP = 1 / 8;
const CLOSED = { isOpen: false, salt: 0, ringBytes: 0, tail: 0 };

export interface JournalOptions extends JournalLocation {
  readonly clock: Clock;
  readonly random: Pick<Random, "uint32">;
  /** The size of the ring. With 0, the journal is only replayed. */
  readonly sizeBytes: number;
  /** False while the node may still be rolled back to a version without the journal. */
  readonly isEnabled: () => boolean;
  /** Whether this node should have the replica `<topic id>-<partition>`, even if its directory is missing. */
  readonly hasReplica: (group: string) => boolean;
  readonly log?: ((level: "warn", message: string) => void) | undefined;
}

/** Keeps the ring from reusing the groups from `address` on. */
export interface JournalPin {
  readonly client: JournalClient;
  readonly address: number;
  readonly sinceMs: number;
}

/**
 * Called at startup if the journal may have lost synced entries of any log: with null if its last group is invalid, which
 * is usually a torn write, and otherwise with the corruption. The evidence is removed afterwards, unless this rejects.
 */
export type JournalLossHandler = (corruption: SentinelError | null) => Promise<void>;

interface FailedReplay {
  readonly entries: LogEntries;
  readonly error: PlatformError | SentinelError;
}

export class Journal {
  readonly #options: JournalOptions;
  #checkpointFile: SlotFile | null = null;
  #ring: JournalRing | null = null;
  /** Whether the files may hold entries that a startup would replay. */
  #isInUse = false;
  /** Stays true if `recover` rejects, so that closing leaves the files for the next startup. */
  #isUnrecovered = false;
  /** No entry in the files has a higher generation. */
  #generationMax = 0;
  /** Oldest first. */
  readonly #pins = new Set<JournalPin>();
  /** The pins of failed logs, which only the replay at the next startup can release. */
  readonly #stuckPins = new Set<JournalPin>();
  readonly #failedReplays = new Set<FailedReplay>();
  /** The first write does not create the files, so that their syncs do not delay a broker that has just started. */
  #hasHadWrite = false;
  #retryMs = -Infinity;
  #working: Promise<void> | null = null;
  #timer: Cancel | null = null;
  #isClosed = false;

  constructor(options: JournalOptions) {
    this.#options = options;
  }

  // -- Startup and shutdown -------------------------------------------------------------------------------------------

  /** Replays the journal that a crash has left, if any. Call it before a log is opened or created. */
  async recover(onLoss: JournalLossHandler): Promise<void> {
    const { disk, path } = this.#options;
    if (!await hasJournal(disk, path)) return await this.#attempt(() => this.#removeLeftovers());
    this.#isInUse = this.#isUnrecovered = true;
    // If a kill interrupted an update of the checkpoint, complete it. A power loss could otherwise bring back an older
    // tail, with entries whose generations this process has not seen.
    await disk.syncDirectory(path);
    const onReadError = (thrown: unknown): never => {
      throw thrown instanceof PlatformError ? unreadableJournalError(path, thrown) : thrown;
    };
    this.#checkpointFile = await SlotFile.read(checkpointLocationOf(this.#options)).catch(onReadError);
    await this.#checkpointFile?.store(0);
    const { entries, tornPosition, corruption } = await readJournal(this.#options).catch(onReadError);
    this.#generationMax = entries.reduce((max, { generation }) => Math.max(max, generation), 0);
    const logs = entriesByLog(entries);
    await inParallel(logs.length, (at) => this.#replay(logs[at]!));
    if (corruption !== null || tornPosition !== null) await onLoss(corruption);
    if (tornPosition !== null) {
      this.#warn(
        `Ignoring the last write to ${path}/${JOURNAL_FILE}, at position ${tornPosition}, which is incomplete or ` +
          "corrupt. This is normal after a power loss. Otherwise check the disk: acknowledged records may be lost",
      );
    }
    this.#isUnrecovered = false;
    for (const { entries: [{ name }], error } of this.#failedReplays) {
      this.#warn(`Small writes are slower until the journal has been replayed into ${name}: ${error.message}`);
    }
    await this.#attempt(() => this.#removeIfUnused());
    this.#scheduleTick();
  }

  /** Rejects unless the log in `directory` has everything that the journal holds for it. Call it before recovery. */
  async ensureReplayed(directory: string): Promise<void> {
    for (const failed of this.#failedReplaysOf(directory)) {
      if (!isTransient(failed.error)) continue;
      await this.#replay(failed.entries);
      this.#failedReplays.delete(failed);
    }
    const [failed] = this.#failedReplaysOf(directory);
    if (failed !== undefined) throw failed.error;
    if (this.#pinsOf(directory).length > 0) {
      throw new SentinelError("storage_error", `The log ${directory} has failed and is recovered at the next startup`);
    }
  }

  /** Gives up the entries of a log whose directory was durably removed or quarantined. */
  forget(directory: string): void {
    for (const failed of this.#failedReplaysOf(directory)) this.#failedReplays.delete(failed);
    for (const pin of this.#pinsOf(directory)) this.unpin(pin);
  }

  /** Removes the files, unless a failed log needs them. All logs must be closed. */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.#timer?.();
    await this.#working;
    await this.#attempt(() => this.#removeIfUnused());
    await this.#closeRing();
  }

  async #replay(entries: LogEntries): Promise<void> {
    const { disk, path } = this.#options;
    const directory = `${path}/${entries[0].name}`;
    try {
      const plan = await planReplay(disk, directory, entries);
      if (plan !== null) return await replay(disk, plan);
      // The directory is missing, or is not recognizable as a log. The operator may yet restore its files.
      if (this.#isExpected(entries) && await loadPartitionMetadata(disk, directory) === null) {
        throw new PlatformError("not_found", "replay the journal into", directory);
      }
    } catch (error) {
      if (!(error instanceof PlatformError || error instanceof SentinelError)) throw error;
      this.#failedReplays.add({ entries, error });
    }
  }

  #isExpected([entry]: LogEntries): boolean {
    const partition = new DataView(entry.identity.buffer, entry.identity.byteOffset).getUint32(16);
    return this.#options.hasReplica(partitionName(topicIdOf(entry), partition));
  }

  #failedReplaysOf(directory: string): FailedReplay[] {
    return [...this.#failedReplays].filter(({ entries }) => `${this.#options.path}/${entries[0].name}` === directory);
  }

  #pinsOf(directory: string): JournalPin[] {
    return [...this.#pins].filter(({ client }) => client.directory === directory);
  }

  // -- For logs -------------------------------------------------------------------------------------------------------

  /** Whether a log must get a new generation before it is truncated. */
  get isInUse(): boolean {
    return this.#isInUse;
  }

  /** Returns a generation that no entry has. */
  newGeneration(): number {
    return this.#generationMax + 1;
  }

  /** Adds an entry and returns its group, or null if the write must bypass the journal. */
  add(prefix: Uint8Array, place: WritePlace, slices: readonly Uint8Array[]): JournalGroup | null {
    let batchBytes = 0;
    for (const slice of slices) batchBytes += slice.length;
    if (batchBytes > Math.min(LIMITS.journalEntryBytesMax, this.#options.sizeBytes / 16)) return null;
    const ring = this.#ring;
    if (ring === null) {
      const { clock, isEnabled } = this.#options;
      const isDue = this.#hasHadWrite && !this.#isInUse && clock.monotonicMs() >= this.#retryMs;
      if (isDue && isEnabled()) this.#start(() => this.#create());
      this.#hasHadWrite = true;
      return null;
    }
    const group = ring.add(prefix, place, slices, batchBytes);
    if (group !== null) this.#generationMax = Math.max(this.#generationMax, place.generation);
    if (ring.usageFrom() > USAGE_MAX + USAGE_STEP) this.#start(() => this.#checkpoint(0));
    return group;
  }

  pin(client: JournalClient, { address }: JournalGroup): JournalPin {
    const pin = { client, address, sinceMs: this.#options.clock.monotonicMs() };
    this.#pins.add(pin);
    this.#scheduleTick();
    return pin;
  }

  unpin(pin: JournalPin): void {
    this.#pins.delete(pin);
    this.#stuckPins.delete(pin);
  }

  // -- Background work ------------------------------------------------------------------------------------------------

  /** Starts `work` unless other work is running. */
  #start(work: () => Promise<void>): void {
    if (this.#working !== null || this.#isClosed) return;
    this.#working = this.#attempt(work).then(() => {
      this.#working = null;
      this.#scheduleTick();
    });
  }

  /** The journal is an optimization, so a disk error only suspends it. */
  async #attempt(work: () => Promise<void>): Promise<void> {
    try {
      await work();
    } catch (thrown) {
      if (!(thrown instanceof PlatformError)) throw thrown;
      await this.#suspend(thrown);
    }
  }

  async #suspend(error: PlatformError): Promise<void> {
    const { clock } = this.#options;
    // The appends themselves report a full disk.
    if (clock.monotonicMs() >= this.#retryMs && error.code !== "no_space") {
      this.#warn(`The journal is suspended, and each log syncs its own segment: ${error.message}`);
    }
    this.#retryMs = clock.monotonicMs() + LIMITS.journalRetryMs;
    await this.#closeRing();
  }

  #scheduleTick(): void {
    const hasWork = this.#ring === null ? this.#isInUse : this.#pins.size > 0 || this.#ring.failure !== null;
    if (!hasWork || this.#isClosed) return;
    this.#timer ??= this.#options.clock.after(LIMITS.recoveryPointMsMax, () => {
      this.#timer = null;
      // Spread the logs over the interval. A few logs are all checkpointed at every tick, as without a journal.
      const share = Math.ceil(this.#pins.size * LIMITS.recoveryPointMsMax / LIMITS.journalCheckpointMs);
      this.#start(() => this.#checkpoint(Math.max(share, LIMITS.journalCheckpointsMin)));
    });
  }

  /** Checkpoints the logs with the oldest entries: at least `countMin`, and all that are overdue. Then frees space. */
  async #checkpoint(countMin: number): Promise<void> {
    if (this.#ring?.failure) await this.#suspend(this.#ring.failure);
    const ring = this.#ring;
    const overdueMs = this.#options.clock.monotonicMs() - LIMITS.journalCheckpointMs;
    let count = 0;
    for (const pin of [...this.#pins]) {
      if (!this.#pins.has(pin) || this.#stuckPins.has(pin)) continue;
      const isUrgent = ring === null || pin.sinceMs <= overdueMs || ring.usageFrom(pin.address) > USAGE_MAX;
      if (this.#isClosed || (count >= countMin && !isUrgent)) break;
      count += 1;
      await pin.client.checkpoint();
      if (this.#pins.has(pin)) this.#stuckPins.add(pin);
    }
    const [oldest] = this.#pins;
    if (ring === null) await this.#removeIfUnused();
    else await ring.freeBefore(oldest?.address);
  }

  async #create(): Promise<void> {
    const { disk, path, random, sizeBytes } = this.#options;
    this.#isInUse = true;
    this.#checkpointFile ??= new SlotFile(checkpointLocationOf(this.#options));
    const shape = { salt: random.uint32(), ringBytes: roundUpToBlock(sizeBytes) };
    const ring = await JournalRing.create(this.#options, this.#checkpointFile, shape);
    try {
      await storeHasJournal(disk, path, true);
    } catch (thrown) {
      await ring.close();
      throw thrown;
    }
    this.#ring = ring;
  }

  async #removeIfUnused(): Promise<void> {
    const { disk, path } = this.#options;
    for (const failed of this.#failedReplays) {
      const isDeleted = isPlatformError(failed.error, "not_found") && !this.#isExpected(failed.entries);
      if (isDeleted) this.#failedReplays.delete(failed);
    }
    if (!this.#isInUse || this.#isUnrecovered || this.#pins.size > 0 || this.#failedReplays.size > 0) return;
    await this.#closeRing();
    // This step needs no free space, and the next one frees some for the new `meta.properties`.
    this.#checkpointFile ??= new SlotFile(checkpointLocationOf(this.#options));
    this.#checkpointFile.set(0, encodeCheckpoint(CLOSED));
    await this.#checkpointFile.store(0);
    await this.#remove(JOURNAL_FILE);
    await storeHasJournal(disk, path, false);
    this.#isInUse = false;
    this.#checkpointFile = null;
    await this.#remove(JOURNAL_CHECKPOINT_FILE);
  }

  /** Removes the files of an interrupted creation or removal, or of a journal that the operator has given up. */
  async #removeLeftovers(): Promise<void> {
    const { disk, path } = this.#options;
    for (const name of [JOURNAL_FILE, JOURNAL_CHECKPOINT_FILE]) {
      if (await disk.status(`${path}/${name}`) === null) continue;
      // The format that says so may not be durable yet.
      await disk.syncDirectory(path);
      await disk.remove(`${path}/${name}`);
    }
  }

  async #remove(name: string): Promise<void> {
    const { disk, path } = this.#options;
    if (await disk.status(`${path}/${name}`) !== null) await disk.remove(`${path}/${name}`);
  }

  async #closeRing(): Promise<void> {
    const ring = this.#ring;
    this.#ring = null;
    // Everything that a log relies on was synced, so an error here loses nothing.
    await ring?.close().catch(() => {});
  }

  #warn(message: string): void {
    this.#options.log?.("warn", message);
  }
}

/**
 * A read error may be transient, so the journal is not given up automatically. The remedy makes it a missing journal,
 * which marks a cluster node's replicas as suspect. Changing the directory's format would skip that.
 */
function unreadableJournalError(path: string, cause: PlatformError): SentinelError {
  const detail = `${cause.message}. The journal may hold acknowledged records, so fix the cause and start again. If ` +
    `the file stays unreadable, move it out of ${path}: the next startup then handles the journal as corrupt`;
  return new SentinelError("storage_error", detail, { cause });
}
