/**
 * Verifies that the LSM engine and the segment engine behave identically. Both receive the same random appends,
 * flushes, truncations, trims, retention and compaction passes, restarts, kills and power losses, and must return the
 * same results for reads and timestamp lookups. They roll by the same rule, so segment-based decisions must agree too.
 * The only difference is a trim inside a segment, whose bytes remain in a file but not in a store. Half of the seeds
 * therefore trim only at segment boundaries.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { nodeCompression } from "../../../adapters/node/compression.ts";
import { SentinelError } from "../../../src/base/errors.ts";
import { buildRecordBatch } from "../../../src/records/build_batch.ts";
import { compressBatch } from "../../../src/records/compressed_batch.ts";
import { RecordBatch } from "../../../src/records/record_batch.ts";
import type { LogSettings, PartitionLog } from "../../../src/storage/partition_log.ts";
import { parseSegmentFileName } from "../../../src/storage/segments/segment_file_name.ts";
import { SeededRandom } from "../../seeded_random.ts";
import { bySize, deepTest } from "../../test_size.ts";
import { type CrashMode, FaultyDisk } from "../faulty_disk.ts";
import { boundsOf, COMPACTION, TOOLS, YieldingClock } from "../compaction/compaction_fixture.ts";
import { type LogEngine, lsmEngine, type OpenEngine, SEGMENTS } from "../log_engines.ts";
import { DIRECTORY, NOW_MS, readAll, SETTINGS, textOf } from "../log_fixture.ts";

const SEEDS = bySize(5, 60, 1_000);
const SEEDS_PER_TEST = 10;
const STEPS = 80;
const PRODUCERS = [1, 2, 3];
const CODECS = [undefined, undefined, "snappy", "gzip"] as const;

/** One of the two engines under comparison. */
class Side {
  readonly engine: LogEngine;
  readonly clock = new YieldingClock();
  disk = new FaultyDisk();
  open!: OpenEngine;

  constructor(engine: LogEngine) {
    this.engine = engine;
  }

  get log(): PartitionLog {
    return this.open.log;
  }

  async start(settings: LogSettings, cacheBytes: number, isNew = false): Promise<void> {
    this.open = await this.engine.open(this.disk, settings, { clock: this.clock, isNew, cacheBytes });
  }
}

class Model {
  readonly #random: SeededRandom;
  readonly #segments = new Side(SEGMENTS);
  readonly #lsm: Side;
  readonly #settings: LogSettings;
  readonly #trimsAnywhere: boolean;
  readonly #isCompacted: boolean;
  readonly #cacheBytes: number;
  readonly #keysMax: number;
  /** The base offsets of uncompacted batches, and the end offset. */
  #boundaries: number[] = [0];
  #epoch = 0;
  #next = 0;
  #nowMs = NOW_MS;
  /** After a trim, a truncation can lose producer state that only a trimmed batch contained. */
  #isTrimmed = false;
  #canCompareProducers = true;
  readonly done = new Map<string, number>();

  constructor(seed: number) {
    const random = new SeededRandom(seed);
    this.#random = random;
    this.#lsm = new Side(lsmEngine(random.pick(["always", "written", "batch"] as const)));
    this.#trimsAnywhere = random.below(2) === 0;
    this.#isCompacted = !this.#trimsAnywhere && random.below(3) > 0;
    this.#cacheBytes = random.pick([0, 500, 100_000]);
    this.#keysMax = random.pick([2, 5, 1_000]);
    this.#settings = {
      ...SETTINGS,
      segmentBytes: random.pick([250, 900, 5_000]),
      segmentMs: random.pick([300, Number.MAX_SAFE_INTEGER]),
      indexIntervalBytes: random.pick([0, 150, 4_096]),
      ...(this.#isCompacted
        ? { compaction: { ...COMPACTION, deleteRetentionMs: random.pick([0, 500]), lagMsMin: random.pick([0, 400]) } }
        : {}),
    };
  }

  async run(): Promise<void> {
    for (const side of this.#sides) await side.start(this.#settings, this.#cacheBytes, true);
    for (let step = 0; step < STEPS; step++) {
      await this.#step(this.#random.below(100));
      this.#nowMs += this.#random.below(50);
      const [one, other] = this.#sides.map(({ log }) => [log.startOffset, log.endOffset, log.epochAt(log.endOffset)]);
      assert.deepEqual(other, one, "start, end, epoch");
    }
    await this.#compareAll();
    for (const side of this.#sides) await side.open.close();
    assert.deepEqual(this.#sides.map(({ disk }) => disk.openFiles), [0, 0]);
  }

  get #sides(): readonly [Side, Side] {
    return [this.#segments, this.#lsm];
  }

  get #log(): PartitionLog {
    return this.#segments.log;
  }

  #step(choice: number): Promise<void> | void {
    if (choice < 45) return this.#append();
    if (choice < 50) return void this.#sides.forEach(({ log }) => log.requestSync());
    if (choice < 62) return this.#search();
    if (choice < 70) return this.#read();
    if (choice < 75) return this.#truncate();
    if (choice < 79) return this.#trim();
    if (choice < 84) return this.#retain();
    if (choice < 90) return this.#compact();
    if (choice < 93) return this.#restart(null);
    if (choice < 96) return this.#restart(this.#random.pick(["kill", "lost", "some"] as const));
    if (choice < 98) return this.#compareAll();
    this.#epoch += 1;
  }

  /** Runs an operation on both engines and asserts that they return the same result or error. */
  async #both<Result>(
    name: string,
    operation: (log: PartitionLog) => Promise<Result> | Result,
  ): Promise<Result | null> {
    const outcomes: { readonly result?: Result; readonly code?: string }[] = [];
    for (const { log } of this.#sides) {
      try {
        outcomes.push({ result: await operation(log) });
      } catch (thrown) {
        if (!(thrown instanceof SentinelError)) throw thrown;
        outcomes.push({ code: thrown.code });
      }
    }
    assert.deepEqual(outcomes[1], outcomes[0], name);
    if (outcomes[0]!.code === undefined) this.#count(name);
    return outcomes[0]!.result ?? null;
  }

  async #append(): Promise<void> {
    const batch = await this.#randomBatch();
    // Copy the batch, because each log takes ownership of the bytes.
    const [one, other] = this.#sides.map(({ log }) =>
      log.appendAsLeader(new RecordBatch(batch.bytes.slice()), this.#epoch)
    );
    assert.deepEqual(other, one);
    this.#boundaries.push(one!.endOffset);
  }

  async #randomBatch(): Promise<RecordBatch> {
    const random = this.#random;
    const inputs = Array.from({ length: 1 + random.below(4) }, () => ({
      key: encode(`k${random.below(5)}`),
      value: random.below(5) === 0 ? null : encode(`v${this.#next++}`.padEnd(random.below(80), ".")),
      headers: [],
      // Mostly ascending.
      timestamp: this.#nowMs - (random.below(4) === 0 ? random.below(1_000) : 0),
    }));
    const id = random.pick([...PRODUCERS, 0]);
    const baseSequence = 1 + (this.#log.producers.get(BigInt(id), 0)?.batches.at(-1)?.lastSequence ?? -1);
    const producer = id === 0 ? {} : { producerId: BigInt(id), producerEpoch: 0, baseSequence };
    const batch = buildRecordBatch(inputs, { nowMs: this.#nowMs, ...producer });
    const codec = random.pick(CODECS);
    return codec === undefined ? batch : await compressBatch(batch, codec, nodeCompression);
  }

  async #search(): Promise<void> {
    await this.#flushToSystem();
    const timestamp = this.#nowMs - this.#random.below(1_500);
    const upTo = this.#random.pick([...this.#boundaries, this.#log.endOffset]);
    const from = this.#offset();
    await this.#both("search", async (log) => (await log.batchForTimestamp(timestamp, upTo, from))?.baseOffset);
  }

  async #read(): Promise<void> {
    await this.#flushToSystem();
    const from = this.#offset();
    const options = { maxBytes: this.#random.below(1_000), upTo: this.#random.pick([from, ...this.#boundaries]) };
    // The segment engine ends a read at the segment boundary, so compare only the common prefix.
    const [one, other] = await Promise.all(this.#sides.map(async ({ log }) => textOf(await log.read(from, options))));
    assert.equal(one!.length > 0, other!.length > 0);
    const count = Math.min(one!.length, other!.length);
    assert.deepEqual(other!.slice(0, count), one!.slice(0, count), `read from ${from}`);
  }

  async #truncate(): Promise<void> {
    const committed = Math.max(...this.#sides.map(({ log }) => log.committedOffset));
    const boundary = this.#random.pick(this.#boundaries.slice(-12));
    if (boundary < committed) return;
    await this.#both("truncate", (log) => log.truncateFrom(boundary));
    await this.#flushToSystem();
    this.#boundaries = this.#boundaries.filter((offset) => offset <= this.#log.endOffset);
    if (this.#isTrimmed) this.#canCompareProducers = false;
  }

  async #trim(): Promise<void> {
    await this.#flush();
    let offset = this.#offset();
    if (!this.#trimsAnywhere) {
      const names = await this.#segments.disk.list(DIRECTORY);
      const bases = names.map((name) => parseSegmentFileName(name)).filter((parsed) => parsed?.kind === "log");
      offset = this.#random.pick(bases)!.baseOffset;
    }
    this.#commit(offset);
    await this.#both("trim", (log) => log.trimBefore(offset));
    this.#isTrimmed = true;
  }

  async #retain(): Promise<void> {
    if (this.#trimsAnywhere) return;
    await this.#flush();
    const { startOffset, endOffset, sizeBytes } = this.#log;
    this.#commit(endOffset);
    const retention = this.#random.below(2) === 0
      ? { retentionMs: this.#random.below(1_500) }
      : { retentionBytes: this.#random.below(sizeBytes + 1) };
    await this.#both("retention", (log) => {
      log.configure({ ...this.#settings, ...retention });
      return log.applyRetention(this.#nowMs);
    });
    for (const { log } of this.#sides) log.configure(this.#settings);
    if (this.#log.startOffset > startOffset) this.#isTrimmed = true;
  }

  async #compact(): Promise<void> {
    if (!this.#isCompacted) return;
    await this.#flush();
    const upTo = this.#random.pick(this.#boundaries);
    this.#commit(upTo);
    const bounds = boundsOf(upTo, { nowMs: this.#nowMs });
    await this.#both("need", (log) => log.compaction!.need(bounds));
    const result = await this.#both(
      "clean",
      (log) => log.compaction!.compact(bounds, { ...TOOLS, keysMax: this.#keysMax }),
    );
    if (result?.outcome === "compacted") this.#count("compacted");
    await this.#compareAll();
  }

  async #restart(crash: CrashMode | null): Promise<void> {
    await this.#flush();
    for (const side of this.#sides) {
      const image = crash === null ? side.disk : side.disk.crash(crash, new SeededRandom(this.#next));
      await side.open.close();
      side.disk = image;
      await side.start(this.#settings, this.#cacheBytes);
    }
    this.#count(crash === null ? "restart" : "crash");
    await this.#compareAll();
  }

  async #compareAll(): Promise<void> {
    await this.#flush();
    const [one, other] = await Promise.all(this.#sides.map(async ({ log }) => textOf(await readAll(log))));
    assert.deepEqual(other, one, "all batches");
    if (!this.#trimsAnywhere) {
      const [size, otherSize] = this.#sides.map(({ log }) => log.sizeBytes);
      assert.equal(otherSize, size, "bytes");
    }
    if (this.#canCompareProducers) {
      const [known, otherKnown] = this.#sides.map(({ log }) =>
        PRODUCERS.map((id) => log.producers.get(BigInt(id), 0)?.batches.at(-1) ?? null)
      );
      assert.deepEqual(otherKnown, known, "producers");
    }
  }

  /** Rounds up to a batch boundary, because a trim offset may be inside a batch but a commit offset may not. */
  #commit(offset: number): void {
    const end = this.#boundaries.find((boundary) => boundary >= offset) ?? this.#log.endOffset;
    for (const { log } of this.#sides) log.commitTo(end);
  }

  #offset(): number {
    const { startOffset, endOffset } = this.#log;
    return startOffset + this.#random.below(endOffset - startOffset + 1);
  }

  async #flush(): Promise<void> {
    for (const { log } of this.#sides) await log.flush();
  }

  async #flushToSystem(): Promise<void> {
    for (const { log } of this.#sides) await log.flushToSystem();
  }

  #count(name: string): void {
    this.done.set(name, (this.done.get(name) ?? 0) + 1);
  }
}

const encode = (text: string): Uint8Array => new TextEncoder().encode(text);

const done = new Map<string, number>();

for (let first = 1; first <= SEEDS; first += SEEDS_PER_TEST) {
  test(`LSM and segment engines return the same results, starting at seed ${first}`, async () => {
    for (let seed = first; seed < first + SEEDS_PER_TEST && seed <= SEEDS; seed++) {
      const model = new Model(seed);
      try {
        await model.run();
      } catch (thrown) {
        throw new Error(`Seed ${seed}`, { cause: thrown });
      }
      for (const [name, count] of model.done) done.set(name, (done.get(name) ?? 0) + count);
    }
  });
}

deepTest("engine comparison runs exercised every operation", () => {
  for (const name of ["search", "truncate", "trim", "retention", "need", "clean", "compacted", "restart", "crash"]) {
    assert.ok((done.get(name) ?? 0) >= SEEDS / 8, `${name}: ${done.get(name) ?? 0}`);
  }
});
