/**
 * The life of one partition's log on a disk that can lose power: append, sync, commit, truncate, trim, crash, open again. Tests
 * say only this, so that they hold whatever the log looks like inside.
 */
import type { Epoch, Offset } from "../../src/base/ids.ts";
import type { RecordBatch } from "../../src/records/record_batch.ts";
import type { LogSnapshot } from "../../src/storage/log_snapshot.ts";
import type { LogSettings, PartitionLog } from "../../src/storage/partition_log.ts";
import { ManualClock } from "../manual_clock.ts";
import type { SeededRandom } from "../seeded_random.ts";
import { type CrashMode, FaultyDisk } from "./faulty_disk.ts";
import { type LogEngine, type OpenEngine, SEGMENTS, treeEngine } from "./log_engines.ts";
import { readAll, textOf } from "./log_fixture.ts";

export const ENGINES: readonly LogEngine[] = [SEGMENTS, treeEngine("written")];

export class LogLife {
  readonly disk: FaultyDisk;
  readonly #engine: LogEngine;
  readonly #settings: Partial<LogSettings>;
  readonly #open: OpenEngine;

  private constructor(engine: LogEngine, settings: Partial<LogSettings>, disk: FaultyDisk, open: OpenEngine) {
    this.#engine = engine;
    this.#settings = settings;
    this.disk = disk;
    this.#open = open;
  }

  static begin(engine: LogEngine, settings: Partial<LogSettings> = {}): Promise<LogLife> {
    return LogLife.#start(engine, settings, new FaultyDisk(), true);
  }

  static async #start(
    engine: LogEngine,
    settings: Partial<LogSettings>,
    disk: FaultyDisk,
    isNew: boolean,
  ): Promise<LogLife> {
    return new LogLife(
      engine,
      settings,
      disk,
      await engine.open(disk, settings, { clock: new ManualClock(), isNew, commits: false }),
    );
  }

  get log(): PartitionLog {
    return this.#open.log;
  }

  /** Gives the batch the next offsets; nothing is written yet. */
  append(batch: RecordBatch, epoch: Epoch = 0): void {
    this.log.appendAsLeader(batch, epoch);
  }

  /** Resolves when the operating system has all that is appended. */
  write(): Promise<void> {
    return this.log.flushToSystem();
  }

  /** Resolves when all that is appended survives a power loss. */
  async sync(): Promise<void> {
    await this.log.flush();
  }

  /** Nothing below a batch's end is ever truncated. */
  commitTo(offset: Offset): void {
    this.log.commitTo(offset);
  }

  /** Resolves when the files have followed. */
  truncateFrom(offset: Offset): Promise<void> {
    this.log.truncateFrom(offset);
    return this.log.flushToSystem();
  }

  /** Empties the log, which then begins at the snapshot's offset. Resolves when the files have followed. */
  resetTo(snapshot: LogSnapshot): Promise<void> {
    this.log.resetTo(snapshot);
    return this.log.flushToSystem();
  }

  /** Trims at most what is committed. */
  trimBefore(offset: Offset): Promise<void> {
    return this.log.trimBefore(offset);
  }

  /** Every batch of the log, as text. */
  async content(): Promise<string[]> {
    return textOf(await readAll(this.log));
  }

  /** The disk as a crash now would leave it. */
  crash(mode: CrashMode, random?: SeededRandom): FaultyDisk {
    return this.disk.crash(mode, random);
  }

  /** The log as a start finds it on such a disk. */
  openAgain(disk: FaultyDisk): Promise<LogLife> {
    return LogLife.#start(this.#engine, this.#settings, disk, false);
  }

  close(): Promise<void> {
    return this.#open.close();
  }
}
