/**
 * Compares a log's transaction state and committed reads with the full history, under seeded random appends, commits,
 * truncations, trims, compactions and restarts, on each storage engine and with several limits on aborted transactions.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { LIMITS } from "../../src/base/limits.ts";
import { gapBatch } from "../../src/records/rebuild_batch.ts";
import { overrideLimits } from "../override_limits.ts";
import { SeededRandom } from "../seeded_random.ts";
import { bySize } from "../test_size.ts";
import { boundsOf, COMPACTION, TOOLS, YieldingClock } from "./compaction/compaction_fixture.ts";
import { FaultyDisk } from "./faulty_disk.ts";
import { journaledSegments, type LogEngine, lsmEngine, type OpenEngine, SEGMENTS } from "./log_engines.ts";
import { DIRECTORY, NOW_MS } from "./log_fixture.ts";
import { committedValues, stepBatch } from "./transaction_fixture.ts";

const SEEDS = bySize(1, 4, 300);
const STEPS = 120;
const SETTINGS = { segmentBytes: 400, indexIntervalBytes: 100, compaction: COMPACTION };

/** One batch of the history. A trimmed gap is an abort without a producer. */
interface Appended {
  readonly baseOffset: number;
  readonly endOffset: number;
  readonly producer: number | null;
  readonly outcome: "commit" | "abort" | null;
  readonly values: readonly string[];
}

class Model {
  readonly #random: SeededRandom;
  readonly #engine: LogEngine;
  readonly #clock = new YieldingClock();
  #disk = new FaultyDisk();
  #open!: OpenEngine;
  #history: Appended[] = [];
  #committed = 0;
  #start = 0;
  #nextValue = 0;
  /** Compaction may have removed the records that are superseded below this offset. */
  #compactedTo = 0;

  constructor(seed: number, engine: LogEngine) {
    this.#random = new SeededRandom(seed);
    this.#engine = engine;
  }

  async run(): Promise<void> {
    await this.#reopen(true);
    for (let step = 0; step < STEPS; step += 1) {
      const choice = this.#random.below(100);
      if (choice < 62) this.#append();
      else if (choice < 77) this.#commit(this.#uncommittedBoundary());
      else if (choice < 83) this.#truncate();
      else if (choice < 86) await this.#trim();
      else if (choice < 93) await this.#compact();
      else await this.#restart();
      if (this.#random.below(2) === 0) await this.#open.log.flush();
      await this.#check();
    }
    await this.#open.close();
  }

  #append(): void {
    const { log } = this.#open;
    const random = this.#random;
    const { endOffset: baseOffset } = log;
    const choice = random.below(40);
    const producer = choice < 6 ? null : random.below(3);
    const outcome = choice === 0 ? "abort" : choice >= 22 ? random.pick(["commit", "abort"] as const) : null;
    const count = outcome === null ? 1 + random.below(2) : 0;
    // A third of the records share a key, so that compaction removes committed records too.
    const values = Array.from({ length: count }, () => `${random.pick(["k=", "u", "u"])}${this.#nextValue++}`);
    const batch = choice === 0
      ? gapBatch({ baseOffset, endOffset: baseOffset + 2, leaderEpoch: 0 }, NOW_MS, "trimmed")
      : stepBatch(`${producer === null ? "" : `${producer}:`}${outcome ?? values.join()}`);
    const { endOffset } = log.appendAsLeader(batch, 0);
    this.#history.push({ baseOffset, endOffset, producer, outcome, values });
    // A leader sends gap batches only for committed offsets.
    if (choice === 0) this.#commit(endOffset);
  }

  #uncommittedBoundary(): number {
    const ends = this.#history.map(({ endOffset }) => endOffset).filter((end) => end > this.#committed);
    return this.#random.pick([this.#committed, ...ends, ...ends.slice(-2)]);
  }

  #commit(offset: number): void {
    this.#open.log.commitTo(this.#committed = offset);
  }

  #truncate(): void {
    const offset = this.#uncommittedBoundary();
    this.#open.log.truncateFrom(offset);
    this.#history = this.#history.filter(({ endOffset }) => endOffset <= offset);
  }

  async #trim(): Promise<void> {
    this.#start += this.#random.below(this.#lastStable - this.#start + 1);
    await this.#open.log.trimBefore(this.#start);
  }

  /** A committed read runs during the pass. */
  async #compact(): Promise<void> {
    await this.#open.log.flush();
    this.#compactedTo = this.#lastStable;
    await Promise.all([this.#open.log.compaction.compact(boundsOf(this.#lastStable), TOOLS), this.#check()]);
  }

  async #restart(): Promise<void> {
    await this.#open.log.flush();
    await this.#open.log.flushToSystem();
    if (this.#random.below(2) === 0) await this.#open.close();
    this.#disk = this.#disk.crash("kill");
    if (await this.#disk.status(DIRECTORY) !== null && this.#random.below(2) === 0) {
      const newest = (await this.#disk.list(DIRECTORY)).filter((name) => name.endsWith(".snapshot")).sort().at(-1);
      if (newest !== undefined) this.#disk.put(`${DIRECTORY}/${newest}`, Uint8Array.of(1, 2, 3));
    }
    await this.#reopen(false);
    assert.ok(this.#open.log.committedOffset <= this.#committed);
    this.#commit(this.#committed);
  }

  async #reopen(isNew: boolean): Promise<void> {
    const options = { clock: this.#clock, isNew, commits: false, cacheBytes: this.#random.pick([0, 600, 100_000]) };
    this.#open = await this.#engine.open(this.#disk, SETTINGS, options);
  }

  #markerOf({ producer, baseOffset }: Appended): Appended | undefined {
    return this.#history.find((other) =>
      other.baseOffset > baseOffset && other.outcome !== null && (other.producer ?? producer) === producer
    );
  }

  get #transactional(): Appended[] {
    return this.#history.filter(({ producer, outcome }) => producer !== null && outcome === null);
  }

  get #lastStable(): number {
    const unstable = this.#transactional.find((each) =>
      (this.#markerOf(each)?.endOffset ?? Infinity) > this.#committed
    );
    return Math.min(this.#committed, unstable?.baseOffset ?? Infinity);
  }

  async #check(): Promise<void> {
    const { log } = this.#open;
    const { transactions } = log.producers;
    const lastStable = this.#lastStable;
    assert.equal(log.lastStableOffset, lastStable);

    const open = Map.groupBy(this.#transactional.filter((each) => !this.#markerOf(each)), ({ producer }) => producer);
    assert.deepEqual(
      transactions.allOpen().map(({ producerId, firstOffset }) => [Number(producerId), firstOffset]),
      [...open].map(([producer, [first]]) => [producer, first!.baseOffset]),
    );
    const plain = this.#history.findLast((each) =>
      each.producer === null && each.outcome === null && each.endOffset <= this.#committed
    );
    assert.equal(
      Math.max(lastStable, transactions.nonTransactionalEnd(this.#committed)),
      Math.max(lastStable, plain?.endOffset ?? 0),
    );

    const from = this.#start + this.#random.pick([0, this.#random.below(lastStable - this.#start + 1)]);
    const visible = this.#history
      .filter((each) => each.endOffset <= lastStable)
      .filter((each) => each.producer === null || (each.outcome === null && this.#markerOf(each)!.outcome === "commit"))
      .flatMap(({ baseOffset, values }) => values.map((value, at) => ({ offset: baseOffset + at, value })));
    const supersededBelow = visible.findLast(({ offset, value }) => offset < this.#compactedTo && value[0] === "k");
    const read = await committedValues(log, from, this.#random.pick([1, 300, 10_000]));
    const expected = visible.filter(({ offset, value }) =>
      offset >= from && (value[0] !== "k" || offset >= (supersededBelow?.offset ?? 0) || read.includes(value))
    );
    assert.deepEqual(read, expected.map(({ value }) => value));
  }
}

for (const [at, engine] of [SEGMENTS, journaledSegments(64 * 1024), lsmEngine("always")].entries()) {
  for (const limit of [0, 2, LIMITS.partitionAbortedMax]) {
    test(`transactions (${engine.name}, ${limit} aborted in memory) match the full history`, async () => {
      using _ = overrideLimits({ partitionAbortedMax: limit, scannedOutcomesMax: 3, outcomeScanBytes: 250 });
      for (let count = 0; count < SEEDS; count += 1) {
        const seed = 1 + at + 3 * Math.min(limit, 3) + 12 * count;
        await new Model(seed, engine).run().catch((cause) => {
          throw new Error(`Seed ${seed} failed: ${cause.stack}`, { cause });
        });
      }
    });
  }
}
