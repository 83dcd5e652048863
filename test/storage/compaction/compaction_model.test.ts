/**
 * I28: compares a compacted log with an in-memory model under seeded random appends, passes, reads, restarts and
 * crashes, on each storage engine.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { StoredRecord } from "../../../src/records/record.ts";
import type { PartitionLog } from "../../../src/storage/partition_log.ts";
import { SeededRandom } from "../../seeded_random.ts";
import { bySize } from "../../test_size.ts";
import { FaultyDisk } from "../faulty_disk.ts";
import { type LogEngine, lsmEngine, type OpenEngine, SEGMENTS } from "../log_engines.ts";
import { NOW_MS, readAll } from "../log_fixture.ts";
import {
  boundsOf,
  COMPACTION,
  keyedBatch,
  lineOf,
  recordsOf,
  textOf,
  TOOLS,
  YieldingClock,
} from "./compaction_fixture.ts";
import type { KeyedRecord } from "./compaction_fixture.ts";

const SEEDS = bySize(3, 40, 1_000);
const SEEDS_PER_TEST = 10;
const STEPS = 60;

interface ModelRecord extends KeyedRecord {
  readonly offset: number;
  /** The time of the first pass that covered this record. */
  compactedMs: number | null;
}

class Model {
  readonly #random: SeededRandom;
  readonly #settings;
  readonly #cacheBytes: number;
  readonly #clock = new YieldingClock();
  readonly #keysMax: number;
  #disk = new FaultyDisk();
  readonly #engine: LogEngine;
  #open!: OpenEngine;
  #records: ModelRecord[] = [];
  /** End offsets of the batches that were appended. */
  #boundaries: number[] = [0];
  #compactedOffset = 0;
  #nowMs = NOW_MS;
  #next = 0;
  passes = 0;

  constructor(engine: LogEngine, seed: number) {
    this.#engine = engine;
    this.#random = new SeededRandom(seed);
    this.#settings = {
      segmentBytes: this.#random.pick([300, 900, 5_000]),
      indexIntervalBytes: this.#random.pick([0, 150, 4_096]),
      compaction: { ...COMPACTION, deleteRetentionMs: this.#random.pick([0, 500, 100_000]) },
    };
    this.#keysMax = this.#random.pick([1, 2, 5, 1_000]);
    this.#cacheBytes = this.#random.pick([0, 500, 100_000]);
  }

  get #log(): PartitionLog {
    return this.#open.log;
  }

  async run(): Promise<void> {
    this.#open = await this.#engine.open(this.#disk, this.#settings, { clock: this.#clock, isNew: true });
    for (let step = 0; step < STEPS; step++) {
      await this.#step(this.#random.below(100));
      this.#nowMs += this.#random.below(400);
    }
    await this.#compact();
    await this.#checkLog();
    await this.#open.close();
    assert.equal(this.#disk.openFiles, 0);
  }

  async #step(choice: number): Promise<void> {
    if (choice < 55) return await this.#append();
    if (choice < 70) return await this.#compact();
    if (choice < 80) return await this.#readDuringCompaction();
    if (choice < 90) return await this.#checkLog();
    await this.#restart(choice < 95);
  }

  async #append(): Promise<void> {
    const count = 1 + this.#random.below(4);
    const records = Array.from({ length: count }, (): KeyedRecord => ({
      key: `k${this.#random.below(6)}`,
      value: this.#random.below(4) === 0 ? null : `v${this.#next++}`.padEnd(this.#random.below(60), "."),
      timestamp: NOW_MS + this.#random.below(1_000),
    }));
    const codec = this.#random.pick([undefined, undefined, "snappy", "lz4", "gzip", "zstd"] as const);
    const batch = await keyedBatch(records, codec === undefined ? {} : { codec });
    const { baseOffset, endOffset } = this.#log.appendAsLeader(batch, 0);
    records.forEach((record, at) => this.#records.push({ ...record, offset: baseOffset + at, compactedMs: null }));
    this.#boundaries.push(endOffset);
    await this.#log.flush();
  }

  async #compact(): Promise<void> {
    const upTo = this.#random.pick(this.#boundaries);
    const tools = { ...TOOLS, keysMax: this.#keysMax };
    const result = await this.#log.compaction!.compact(boundsOf(upTo, { nowMs: this.#nowMs }), tools);
    if (result.outcome === "nothing") return;
    assert.equal(result.outcome, "compacted");
    this.passes += 1;
    assert.ok(result.compactedOffset > this.#compactedOffset && result.compactedOffset <= upTo);
    this.#compactedOffset = result.compactedOffset;
    await this.#checkLog();
    for (const record of this.#records) if (record.offset < this.#compactedOffset) record.compactedMs ??= this.#nowMs;
  }

  /**
   * The log must hold the latest record of each key below the compacted offset and every record above it, except
   * expired tombstones.
   */
  async #checkLog(): Promise<void> {
    const found = await recordsOf(await readAll(this.#log, 0));
    const byOffset = new Map(found.map((record) => [record.offset, record]));
    const newest = new Map<string, number>();
    for (const { key, offset } of this.#records) if (offset < this.#compactedOffset) newest.set(key!, offset);
    for (const record of this.#records) {
      const stored = byOffset.get(record.offset);
      byOffset.delete(record.offset);
      const isNewest = record.offset >= this.#compactedOffset || newest.get(record.key!) === record.offset;
      const horizon = (record.compactedMs ?? Infinity) + this.#settings.compaction.deleteRetentionMs;
      if (stored !== undefined) {
        assert.equal(lineOf(stored), `${record.offset} ${record.key}=${record.value ?? ""}`);
        assert.equal(stored.timestamp, record.timestamp);
        assert.equal(stored.headers.length, 1);
        assert.ok(isNewest, `${lineOf(stored)} is superseded`);
      } else if (isNewest) {
        assert.ok(record.value === null && this.#nowMs >= horizon, `${record.offset} ${record.key} is missing`);
      }
    }
    assert.equal(byOffset.size, 0);
    this.#checkState(found);
  }

  /** Applying all records of the log must produce the same key-value state as the model. */
  #checkState(found: readonly StoredRecord[]): void {
    const expected = new Map<string, string>();
    for (const { key, value } of this.#records) {
      if (value === null) expected.delete(key!);
      else expected.set(key!, value);
    }
    const state = new Map<string, string>();
    for (const { key, value } of found) {
      if (value === null) state.delete(textOf(key));
      else state.set(textOf(key), textOf(value));
    }
    assert.deepEqual(new Map([...state].sort()), new Map([...expected].sort()));
  }

  /** Reads the entire log concurrently with a pass. */
  async #readDuringCompaction(): Promise<void> {
    const reading = readAll(this.#log, 0);
    const compaction = this.#compact();
    const [batches] = await Promise.all([reading, compaction]);
    const found = await recordsOf(batches);
    for (const [at, record] of found.entries()) assert.ok(at === 0 || record.offset > found[at - 1]!.offset);
    this.#checkState(found);
  }

  async #restart(isCrash: boolean): Promise<void> {
    if (isCrash) {
      // Crash at a random point of the pass.
      const { before } = this.#disk;
      const dying = this.#disk;
      let left = this.#random.below(40);
      let image: FaultyDisk | null = null;
      dying.after = () => {
        if (left-- === 0) image = dying.crash(this.#random.pick(["kill", "lost", "some"] as const), this.#random);
      };
      await this.#compact();
      dying.after = () => {};
      dying.before = before;
      this.#disk = image ?? dying.crash("some", this.#random);
      await this.#open.close();
    } else await this.#open.close();
    const options = { clock: this.#clock, cacheBytes: this.#cacheBytes };
    this.#open = await this.#engine.open(this.#disk, this.#settings, options);
    assert.equal(this.#log.endOffset, this.#boundaries.at(-1));
    // An interrupted pass may have swapped in some segments without advancing the compacted offset.
    const need = await this.#log.compaction!.need(boundsOf(this.#log.endOffset));
    if (need !== null && isCrash) await this.#finishPass();
    await this.#checkLog();
  }

  async #finishPass(): Promise<void> {
    this.#compactedOffset = 0;
    for (let more = true; more;) {
      const upTo = this.#log.endOffset;
      const result = await this.#log.compaction!.compact(boundsOf(upTo, { nowMs: this.#nowMs }), TOOLS);
      more = result.outcome === "compacted";
      if (more) this.#compactedOffset = result.compactedOffset;
    }
    for (const record of this.#records) if (record.offset < this.#compactedOffset) record.compactedMs ??= this.#nowMs;
  }
}

let passes = 0;

for (const engine of [SEGMENTS, lsmEngine("always"), lsmEngine("written")]) {
  for (let first = 1; first <= SEEDS; first += SEEDS_PER_TEST) {
    test(`compaction (${engine.name}): matches the model, seeds from ${first}`, async () => {
      for (let seed = first; seed < first + SEEDS_PER_TEST && seed <= SEEDS; seed++) {
        const model = new Model(engine, seed);
        try {
          await model.run();
        } catch (thrown) {
          throw new Error(`Seed ${seed}`, { cause: thrown });
        }
        passes += model.passes;
      }
    });
  }
}

test("compaction model: the runs performed enough passes", () => {
  assert.ok(passes > 3 * SEEDS, `only ${passes} passes`);
});
