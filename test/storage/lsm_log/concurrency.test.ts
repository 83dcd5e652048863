/**
 * Verifies that appends, reads, timestamp lookups, compaction, trims, retention and truncations can run concurrently on
 * one LSM log. No operation may see corruption, an invalid batch or out-of-order results, and the final log must be
 * intact.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextTick } from "node:timers/promises";
import { SentinelError } from "../../../src/base/errors.ts";
import { Mutex } from "../../../src/base/async.ts";
import type { PartitionLog } from "../../../src/storage/partition_log.ts";
import { SeededRandom } from "../../seeded_random.ts";
import { bySize } from "../../test_size.ts";
import { FaultyDisk } from "../faulty_disk.ts";
import { boundsOf, COMPACTION, keyedBatch, recordsOf, TOOLS, YieldingClock } from "../compaction/compaction_fixture.ts";
import { NOW_MS, readAll, SETTINGS } from "../log_fixture.ts";
import { openLsmStore } from "../lsm_fixture.ts";
import { openLsmLog } from "./lsm_log_fixture.ts";

const SEEDS = bySize(2, 30, 300);
const APPENDS = 120;
const KEYS = 7;

class Actors {
  readonly log: PartitionLog;
  readonly #random: SeededRandom;
  /** Appends and truncations must not overlap. In production, the replica ensures this. */
  readonly #appending = new Mutex();
  #isDone = false;
  readonly done = { read: 0, found: 0, compacted: 0, trimmed: 0, truncated: 0 };

  constructor(log: PartitionLog, random: SeededRandom) {
    this.log = log;
    this.#random = random;
  }

  async run(): Promise<void> {
    const appending = this.#append().then(() => this.#isDone = true);
    const others = [this.#read(), this.#read(), this.#search(), this.#compact(), this.#trim(), this.#truncate()];
    await Promise.all([appending, ...others]);
  }

  async #append(): Promise<void> {
    for (let number = 0; number < APPENDS; number++) {
      await this.#appending.run(async () => {
        const records = Array.from({ length: 1 + this.#random.below(3) }, () => ({
          key: `k${this.#random.below(KEYS)}`,
          value: this.#random.below(5) === 0 ? null : `v${number}`.padEnd(this.#random.below(90), "."),
          timestamp: NOW_MS + 10 * number - this.#random.below(200),
        }));
        this.log.appendAsLeader(await keyedBatch(records), 0);
        if (this.#random.below(3) === 0) await this.log.flush();
      });
      await this.#yieldTicks();
    }
    await this.log.flush();
  }

  async #read(): Promise<void> {
    while (!this.#isDone) {
      await this.#ignoreOutOfRange(async () => {
        let next = this.log.startOffset;
        while (next < this.log.durableOffset) {
          const { truncated } = this.done;
          const batches = await this.log.read(next, { maxBytes: 400, upTo: this.log.durableOffset });
          // Restart the read after a concurrent truncation.
          if (batches.length === 0 || truncated !== this.done.truncated) break;
          for (const batch of batches) {
            assert.ok(
              batch.endOffset > next && batch.hasValidCrc(),
              `found offset ${batch.baseOffset}, expected ${next}`,
            );
            next = batch.endOffset;
          }
          this.done.read += batches.length;
          await this.#yieldTicks();
        }
      });
      await this.#yieldTicks();
    }
  }

  async #search(): Promise<void> {
    while (!this.#isDone) {
      await this.#ignoreOutOfRange(async () => {
        const timestamp = NOW_MS + this.#random.below(10 * APPENDS);
        const found = await this.log.batchForTimestamp(timestamp, this.log.durableOffset);
        if (found === null) return;
        assert.ok(found.maxTimestamp >= timestamp && found.recordCount > 0);
        this.done.found += 1;
      });
      await this.#yieldTicks();
    }
  }

  async #compact(): Promise<void> {
    while (!this.#isDone) {
      // Leave the last batches uncommitted, so that they can still be truncated.
      const upTo = Math.max(this.log.startOffset, this.log.durableOffset - 12);
      this.log.commitTo(upTo);
      const { outcome } = await this.log.compaction.compact(boundsOf(upTo, { nowMs: NOW_MS }), TOOLS);
      if (outcome === "compacted") this.done.compacted += 1;
      await this.#yieldTicks();
    }
  }

  async #trim(): Promise<void> {
    while (!this.#isDone) {
      await this.#ignoreOutOfRange(async () => {
        const { startOffset, committedOffset } = this.log;
        await this.log.trimBefore(startOffset + this.#random.below(Math.max(1, (committedOffset - startOffset) >> 3)));
        await this.log.applyRetention(NOW_MS);
        this.done.trimmed += 1;
      });
      await this.#pause(30);
    }
  }

  async #truncate(): Promise<void> {
    while (!this.#isDone) {
      await this.#appending.run(() =>
        this.#ignoreOutOfRange(async () => {
          const from = this.log.endOffset - this.#random.below(8);
          if (from < this.log.startOffset) return;
          const [batch] = await this.log.read(from, { maxBytes: 1, upTo: this.log.endOffset });
          if (batch === undefined || batch.baseOffset < this.log.committedOffset) return;
          this.done.truncated += 1;
          this.log.truncateFrom(batch.baseOffset);
          assert.equal(this.log.endOffset, batch.baseOffset);
        })
      );
      await this.#pause(20);
    }
  }

  /** Ignores `offset_out_of_range`, because an offset may be removed between reading the bounds and using it. */
  async #ignoreOutOfRange(work: () => Promise<void>): Promise<void> {
    try {
      await work();
    } catch (thrown) {
      if (!(thrown instanceof SentinelError) || thrown.code !== "offset_out_of_range") throw thrown;
    }
  }

  /** Pauses long enough for compaction passes to finish between the operations that would stop them. */
  async #pause(ticksMax: number): Promise<void> {
    for (let ticks = this.#random.below(ticksMax); ticks > 0 && !this.#isDone; ticks--) await this.#yieldTicks();
  }

  async #yieldTicks(max = 40): Promise<void> {
    for (let ticks = 1 + this.#random.below(max); ticks > 0; ticks--) await Promise.resolve();
    await nextTick();
  }
}

const done = { read: 0, found: 0, compacted: 0, trimmed: 0, truncated: 0 };

for (let seed = 1; seed <= SEEDS; seed++) {
  test(`LSM log stays consistent under concurrent operations, seed ${seed}`, async () => {
    const random = new SeededRandom(seed);
    const store = await openLsmStore(new FaultyDisk(), {
      syncMode: random.pick(["always", "written", "batch"] as const),
    });
    const settings = {
      ...SETTINGS,
      segmentBytes: random.pick([300, 900]),
      indexIntervalBytes: random.pick([0, 200]),
      retentionBytes: random.pick([-1, 6_000]),
      compaction: { ...COMPACTION, deleteRetentionMs: 0 },
    };
    const options = { clock: new YieldingClock(), cacheBytes: random.pick([0, 1_000]), commits: false };
    const actors = new Actors(await openLsmLog(store, settings, options), random);
    await actors.run();
    const { log } = actors;
    await log.flushToSystem();
    assert.equal(log.failure, null);
    const batches = await readAll(log);
    await recordsOf(batches);
    assert.equal(log.sizeBytes, batches.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0));
    const reopened = await openLsmLog(store, settings, options);
    assert.deepEqual([reopened.startOffset, reopened.endOffset, reopened.sizeBytes], [
      log.startOffset,
      log.endOffset,
      log.sizeBytes,
    ]);
    assert.deepEqual((await readAll(reopened)).map(({ crc }) => crc), batches.map(({ crc }) => crc));
    for (const name of ["read", "found", "compacted", "trimmed", "truncated"] as const) done[name] += actors.done[name];
    await store.close();
  });
}

test("LSM log concurrency runs exercised every operation", () => {
  for (const [name, count] of Object.entries(done)) assert.ok(count >= SEEDS, `${name}: ${count}`);
});
