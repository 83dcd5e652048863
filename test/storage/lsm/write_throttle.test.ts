/** Verifies that writers who outpace compaction are throttled, and never stall for an entire compaction. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { SimulatedRandom } from "../../../adapters/simulation/random.ts";
import { ScheduledLatency } from "../../../adapters/simulation/disk_latency.ts";
import { Scheduler } from "../../../adapters/simulation/scheduler.ts";
import { Volume } from "../../../adapters/simulation/volume.ts";
import { LIMITS } from "../../../src/base/limits.ts";
import { LsmStore } from "../../../src/storage/lsm/lsm_store.ts";
import { ThroughputEstimator } from "../../../src/storage/lsm/throughput_estimator.ts";
import { bytesBeforeLevel0 } from "../../../src/storage/lsm/pick_compaction.ts";
import { WriteThrottle } from "../../../src/storage/lsm/write_throttle.ts";
import { drive, startCrashProcess } from "../../crash/crash_process.ts";
import { ManualClock } from "../../manual_clock.ts";
import { FaultyDisk } from "../faulty_disk.ts";
import { bytesOf, openLsmStore } from "../lsm_fixture.ts";
import { deepTest } from "../../test_size.ts";

const KIBIBYTE = 1_024;
const VALUE = new Uint8Array(4 * KIBIBYTE);
const KEYS = 900;

/**
 * Writes keys out of order, one per 0.1 ms of virtual time. Returns each put's latency and the peak level-0 table
 * count.
 */
async function fill(): Promise<{ readonly waitsMs: number[]; readonly level0Max: number; readonly totalMs: number }> {
  const scheduler = new Scheduler();
  const random = new SimulatedRandom(4);
  const timing = { cachedUs: 15_000, syncUs: 20_000, stallOneIn: 1_000, stallUs: 0 };
  const latency = new ScheduledLatency(scheduler, random.stream("disk"), timing);
  const { platform } = startCrashProcess(new Volume(), { scheduler, random, latency });
  const { disk, clock } = platform;
  const waitsMs: number[] = [];
  let level0Max = 0;
  let totalMs = 0;
  await drive(
    scheduler,
    (async () => {
      await disk.createDirectory("/data");
      const store = await LsmStore.open({ disk, clock, directory: "/data/tree", identity: new Uint8Array(16) }, {
        memtableBytes: 128 * KIBIBYTE,
        levelBytesBase: 512 * KIBIBYTE,
        tableBytes: 128 * KIBIBYTE,
        syncMode: "none",
      });
      for (let number = 0; number < 3 * KEYS; number++) {
        const beforeMs = clock.monotonicMs();
        await store.put(bytesOf(`key${number * 7 % KEYS}`), VALUE);
        waitsMs.push(clock.monotonicMs() - beforeMs);
        level0Max = Math.max(level0Max, store.stats().levels[0]!.tables);
        await new Promise<void>((resolve) => void scheduler.after(100, "writer", resolve));
      }
      totalMs = clock.monotonicMs();
      await store.close();
    })(),
  );
  return { waitsMs, level0Max, totalMs };
}

const longest = (waitsMs: readonly number[]): number => Math.max(...waitsMs);

deepTest("WriteThrottle spreads short delays over writers that outpace compaction", async () => {
  const { waitsMs, level0Max, totalMs } = await fill();
  assert.ok(level0Max >= LIMITS.lsmLevel0SlowTables, `level 0 peaked at ${level0Max} tables, too few to throttle`);
  assert.ok(longest(waitsMs) < 2 * LIMITS.lsmThrottleMsMax, `a put waited ${longest(waitsMs)} of ${totalMs} ms`);
});

deepTest("WriteThrottle disabled: a writer stalls for an entire compaction", async () => {
  const { isActive } = Object.getOwnPropertyDescriptors(WriteThrottle.prototype);
  Object.defineProperty(WriteThrottle.prototype, "isActive", { configurable: true, get: () => false });
  try {
    const { waitsMs, totalMs } = await fill();
    assert.ok(
      longest(waitsMs) > 4 * LIMITS.lsmThrottleMsMax,
      `the longest wait was ${longest(waitsMs)} of ${totalMs} ms`,
    );
  } finally {
    Object.defineProperty(WriteThrottle.prototype, "isActive", isActive!);
  }
});

test("ThroughputEstimator returns null before its first sample, then estimates from the measured rate", () => {
  const clock = new ManualClock();
  const estimator = new ThroughputEstimator(clock);
  assert.equal(estimator.remainingMs(100), null);
  estimator.start(1_000);
  estimator.recordProgress(500);
  clock.advance(1);
  assert.equal(estimator.remainingMs(0), null, "one millisecond is too short for a sample");
  clock.advance(99);
  assert.equal(estimator.remainingMs(0), 100);
  estimator.recordProgress(500);
  clock.advance(100);
  estimator.end();
  assert.equal(estimator.remainingMs(10), 2);
  // A job without progress leaves the estimate unchanged.
  estimator.start(1_000);
  estimator.end();
  assert.equal(estimator.remainingMs(10), 2);
});

test("bytesBeforeLevel0() estimates compaction work from the level sizes", () => {
  const table = (sizeBytes: number) => ({ meta: { sizeBytes } });
  const settings = { level0Trigger: 4, levelBytesBase: 100, levelMultiplier: 10, levelsMax: 7, tableBytes: 10 };
  const of = (...levels: (readonly { readonly meta: { readonly sizeBytes: number } }[])[]): number =>
    bytesBeforeLevel0(
      { levels: Array.from({ length: 7 }, (_, level) => levels[level] ?? []) } as never,
      settings as never,
    );
  const small = Array.from({ length: 8 }, () => table(5));
  assert.equal(of(small, [table(100)]), 140);
  // Level 1 has score 5 and level 0 has score 2, so level 1 is compacted until the scores are equal.
  const large = of(small, [table(500)], [table(1_000)]);
  assert.ok(large > 40 + 200 + 30 * (10 + 20) && large < 40 + 500 + 31 * (10 + 50), String(large));
});

test("LsmStore.put() is synchronous again after a put that had to wait", async () => {
  const store = await openLsmStore(new FaultyDisk(), { syncMode: "batch" });
  let waited = 0;
  let number = 0;
  for (; waited === 0; number++) {
    const result = store.put(bytesOf(`key${number}`), bytesOf("value".repeat(20)));
    if (result === undefined) continue;
    waited += 1;
    await result;
  }
  assert.equal(store.put(bytesOf(`key${number}`), bytesOf("value")), undefined);
  await store.close();
});
