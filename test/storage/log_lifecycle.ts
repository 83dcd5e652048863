/**
 * Drives a partition log on a disk that can lose power: append, sync, commit, truncate, trim, crash and reopen. Tests
 * that use only these operations are independent of the storage engine.
 */
import type { Epoch, Offset } from "../../src/base/ids.ts";
import type { RecordBatch } from "../../src/records/record_batch.ts";
import type { LogSnapshot } from "../../src/storage/log_snapshot.ts";
import type { LogSettings, PartitionLog } from "../../src/storage/partition_log.ts";
import { ManualClock } from "../manual_clock.ts";
import type { SeededRandom } from "../seeded_random.ts";
import { type CrashMode, FaultyDisk } from "./faulty_disk.ts";
import { type LogEngine, lsmEngine, type OpenEngine, SEGMENTS } from "./log_engines.ts";
import { readAll, textOf } from "./log_fixture.ts";

export const ENGINES: readonly LogEngine[] = [SEGMENTS, lsmEngine("written")];

export class LogLifecycle {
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

  static create(engine: LogEngine, settings: Partial<LogSettings> = {}): Promise<LogLifecycle> {
    return LogLifecycle.#start(engine, settings, new FaultyDisk(), true);
  }

  static async #start(
    engine: LogEngine,
    settings: Partial<LogSettings>,
    disk: FaultyDisk,
    isNew: boolean,
  ): Promise<LogLifecycle> {
    return new LogLifecycle(
      engine,
      settings,
      disk,
      await engine.open(disk, settings, { clock: new ManualClock(), isNew, commits: false }),
    );
  }

  get log(): PartitionLog {
    return this.#open.log;
  }

  /** Assigns the next offsets to the batch without waiting for the write. */
  append(batch: RecordBatch, epoch: Epoch = 0): void {
    this.log.appendAsLeader(batch, epoch);
  }

  /** Resolves when all appended batches are written to the page cache. */
  write(): Promise<void> {
    return this.log.flushToSystem();
  }

  /** Resolves when all appended batches are durable. */
  async sync(): Promise<void> {
    await this.log.flush();
  }

  /** `offset` must be a batch boundary. The log can no longer be truncated below it. */
  commitTo(offset: Offset): void {
    this.log.commitTo(offset);
  }

  /** Resolves when the files have been truncated. */
  truncateFrom(offset: Offset): Promise<void> {
    this.log.truncateFrom(offset);
    return this.log.flushToSystem();
  }

  /** Resets the log to the snapshot's offset. Resolves when the files have been reset. */
  resetTo(snapshot: LogSnapshot): Promise<void> {
    this.log.resetTo(snapshot);
    return this.log.flushToSystem();
  }

  /** `offset` must not exceed the committed offset. */
  trimBefore(offset: Offset): Promise<void> {
    return this.log.trimBefore(offset);
  }

  /** Returns every batch of the log as a hex string. */
  async content(): Promise<string[]> {
    return textOf(await readAll(this.log));
  }

  /** Returns the disk that a crash would leave now. */
  crash(mode: CrashMode, random?: SeededRandom): FaultyDisk {
    return this.disk.crash(mode, random);
  }

  /** Recovers the log from a crash image. */
  reopen(disk: FaultyDisk): Promise<LogLifecycle> {
    return LogLifecycle.#start(this.#engine, this.#settings, disk, false);
  }

  close(): Promise<void> {
    return this.#open.close();
  }
}
