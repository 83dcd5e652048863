/** Verifies log compaction in a key-value store, with the conformance suite and engine-specific cases. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { SentinelError } from "../../../src/base/errors.ts";
import type { KeyValueStore } from "../../../src/storage/key_value_store.ts";
import { MemoryStore } from "../lsm/memory_store.ts";
import type { LogSettings, PartitionLog } from "../../../src/storage/partition_log.ts";
import { PartitionKeys } from "../../../src/storage/lsm_log/partition_keys.ts";
import {
  append,
  compact,
  describeLogCompaction,
  lines,
  MERGING,
  ONE_BATCH_EACH,
  seal,
  settingsOf,
  shape,
} from "../../conformance/log_compaction.ts";
import type { LogUnderTest } from "../../conformance/partition_log.ts";
import { FaultyDisk } from "../faulty_disk.ts";
import { boundsOf, keyedBatch, YieldingClock } from "../compaction/compaction_fixture.ts";
import { NOW_MS, readAll, settled, store as storeBatch } from "../log_fixture.ts";
import { openLsmStore } from "../lsm_fixture.ts";
import { keysOfKind } from "./counting_store.ts";
import { locationOf, openLsmLog } from "./lsm_log_fixture.ts";

const SEGMENT_KIND = 4;
const TIME_KIND = 5;

function logOf(
  store: KeyValueStore,
  settings: Partial<LogSettings> = ONE_BATCH_EACH,
  cacheBytes = 0,
): Promise<PartitionLog> {
  return openLsmLog(store, settingsOf(settings), { clock: new YieldingClock(), cacheBytes });
}

async function underTest(store: KeyValueStore, settings: LogSettings, cacheBytes: number): Promise<LogUnderTest> {
  let log = await logOf(store, settings, cacheBytes);
  return {
    log,
    reopen: async () => {
      await log.close();
      return log = await logOf(store, settings, cacheBytes);
    },
    [Symbol.asyncDispose]: async () => {
      await log.close();
      await store.close();
    },
  };
}

describeLogCompaction(
  "LSM log on MemoryStore",
  (settings) => underTest(new MemoryStore(() => NOW_MS), settings, 0),
);
describeLogCompaction("LSM log", async (settings) => {
  return await underTest(await openLsmStore(new FaultyDisk(), { syncMode: "always" }), settings, 0);
});
describeLogCompaction("LSM log with a tail cache", async (settings) => {
  return await underTest(await openLsmStore(new FaultyDisk(), { syncMode: "batch" }), settings, 100_000);
});

test("LSM log compaction merges small segments, with correct sizes and time lookups across a restart", async () => {
  const store = new MemoryStore(() => NOW_MS);
  let log = await logOf(store, { ...ONE_BATCH_EACH, indexIntervalBytes: 0 });
  for (let round = 0; round < 60; round++) {
    const timestamp = NOW_MS + 100 * round + (round % 3 === 0 ? 1_000 : 0);
    await storeBatch(log, await keyedBatch([{ key: `k${round % 7}`, value: `${round}`, timestamp }]));
  }
  assert.equal((await keysOfKind(store, SEGMENT_KIND)).length, 59);
  log.configure(settingsOf({ ...MERGING, segmentBytes: 2_000 }));
  await compact(log);
  assert.ok((await keysOfKind(store, SEGMENT_KIND)).length <= 4);
  const bases = (await keysOfKind(store, SEGMENT_KIND)).map(([base]) => base!);
  for (const [base] of await keysOfKind(store, TIME_KIND)) {
    assert.ok(bases.includes(base!), `stale time index entry of segment ${base}`);
  }
  for (let open = 0; open < 2; open++) {
    const batches = await readAll(log);
    assert.equal(log.sizeBytes, batches.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0));
    const full = batches.filter(({ recordCount }) => recordCount > 0);
    for (let timestamp = NOW_MS; timestamp < NOW_MS + 7_000; timestamp += 50) {
      const expected = full.find(({ maxTimestamp }) => maxTimestamp >= timestamp);
      const found = await log.batchForTimestamp(timestamp, log.endOffset);
      assert.equal(found?.baseOffset, expected?.baseOffset, `time ${timestamp - NOW_MS}`);
    }
    await log.close();
    log = await logOf(store);
  }
});

test("LSM log compaction aborts on a corrupt batch without changes; a gap in uncompacted data is corruption", async () => {
  const store = new MemoryStore(() => NOW_MS);
  const keys = new PartitionKeys(locationOf(store).topicId, 0);
  const log = await logOf(store, MERGING);
  for (const text of ["a=1", "b=1", "a=2"]) await append(log, text);
  await seal(log, MERGING);
  const original = store.get(keys.batch(1))!;
  store.put(keys.batch(1), original.slice(3));
  await assert.rejects(compact(log), (thrown) => thrown instanceof SentinelError && thrown.code === "storage_error");
  store.delete(keys.batch(1));
  await assert.rejects(compact(log), /found offset 2, expected 1/);
  await assert.rejects(readAll(log), /found offset 2, expected 1/);
  store.put(keys.batch(1), original);
  assert.deepEqual(await lines(log), ["0 a=1", "1 b=1", "2 a=2", "3 seal=1"]);
  await compact(log);
  assert.deepEqual(await lines(log), ["1 b=1", "2 a=2", "3 seal=1"]);
  // Gaps are legal in the compacted range, which relies on the store's checksums. Above it, batches must be contiguous.
  await append(log, "c=1");
  await append(log, "d=1");
  store.delete(keys.batch(4));
  await assert.rejects(readAll(log), /found offset 5, expected 4/);
  // Recovery reads these batches to rebuild producer state.
  await assert.rejects(logOf(store, MERGING), /found offset 5, expected 4/);
});

test("LSM log compaction aborts on a full disk without losing data, and the next pass succeeds", async () => {
  const disk = new FaultyDisk();
  const store = await openLsmStore(disk, { syncMode: "always" });
  const log = await logOf(store);
  for (const text of ["a=1", "a=2", "b=1", "c=1"]) await append(log, text);
  await settled(log);
  disk.failNext("write", "no_space", { suffix: ".log" });
  await assert.rejects(compact(log), /no space/);
  assert.equal(log.failure, null);
  assert.deepEqual(await lines(log), ["0 a=1", "1 a=2", "2 b=1", "3 c=1"]);
  await append(log, "d=1");
  assert.equal((await compact(log)).outcome, "compacted");
  assert.deepEqual(await lines(log), ["1 a=2", "2 b=1", "3 c=1", "4 d=1"]);
});

test("LSM log compaction completes a pass that was interrupted before merging segments, with any grouping", async () => {
  for (const segmentBytes of [1_000, 150, 1]) {
    const disk = new FaultyDisk();
    const store = await openLsmStore(disk, { syncMode: "always", memtableBytes: 1_000_000 });
    let log = await logOf(store);
    for (const text of ["a=1", "b=1", "a=2", "b=2", "c=1"]) await append(log, text);
    await settled(log);
    log.configure(settingsOf(MERGING));
    // The first write deletes the superseded batches. The second, which fails, would merge four segments.
    disk.failNext("write", "no_space", { suffix: ".log", skip: 1 });
    await assert.rejects(compact(log), /no space/);
    const expected = ["2 a=2", "3 b=2", "4 c=1"];
    assert.deepEqual(await lines(log), expected);
    log = await logOf(store, { ...MERGING, segmentBytes });
    assert.deepEqual(await lines(log), expected);
    assert.equal((await log.batchForTimestamp(0, 5))?.baseOffset, 2);
    const result = await compact(log);
    assert.deepEqual([result.outcome, result.compactedOffset, result.removedRecords], ["compacted", 4, 0]);
    assert.deepEqual(await lines(await logOf(store)), expected);
  }
});

test("LSM log fails if the store fails during compaction, and earlier writes survive a restart", async () => {
  const disk = new FaultyDisk();
  const store = await openLsmStore(disk, { syncMode: "always" });
  const log = await logOf(store);
  for (const text of ["a=1", "a=2", "b=1", "c=1"]) await append(log, text);
  disk.failNext("sync", "io", { suffix: ".log" });
  assert.equal((await compact(log)).outcome, "stopped");
  assert.notEqual(log.failure, null);
  await assert.rejects(log.flush());
  const reopened = await logOf(await openLsmStore(disk.crash("kill"), { syncMode: "always" }));
  assert.deepEqual((await lines(reopened)).slice(-3), ["1 a=2", "2 b=1", "3 c=1"]);
});

test("LSM log close() stops a running compaction", async () => {
  const store = await openLsmStore(new FaultyDisk(), { syncMode: "always" });
  const log = await logOf(store);
  for (let round = 0; round < 50; round++) await append(log, `k${round % 7}=${round}`);
  const compaction = compact(log);
  for (let tick = 0; tick < 20; tick++) await Promise.resolve();
  await log.close();
  assert.equal((await compaction).outcome, "stopped");
  const reopened = await logOf(store);
  assert.equal(reopened.endOffset, 50);
  assert.ok((await lines(reopened)).includes("49 k0=49"));
});

test("LSM log accepts appends during compaction, between its slices", async () => {
  const store = await openLsmStore(new FaultyDisk(), { syncMode: "always" });
  const log = await logOf(store, { ...MERGING, segmentBytes: 3_000 });
  for (let round = 0; round < 200; round++) await append(log, `k${round % 7}=${round}`);
  let isDone = false;
  const compaction = compact(log).then((result) => {
    isDone = true;
    return result;
  });
  let count = 0;
  for (; !isDone && count < 1_000; count++) await append(log, `x${count}=1`);
  assert.equal((await compaction).outcome, "compacted");
  assert.ok(count > 3, `${count} appends during the pass`);
  const found = await readAll(log);
  assert.equal(log.sizeBytes, found.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0));
  assert.equal(found.at(-1)!.endOffset, 200 + count);
});

test("LSM log readers see each batch in its original or compacted form during compaction", async () => {
  const store = await openLsmStore(new FaultyDisk(), { syncMode: "always" });
  const log = await logOf(store, MERGING);
  for (let round = 0; round < 100; round++) await append(log, `k${round % 3}=${round} only${round}=1`);
  await seal(log, MERGING);
  const reading = readAll(log, 0);
  const compaction = compact(log);
  const found = await reading;
  assert.equal((await compaction).outcome, "compacted");
  for (const [at, batch] of found.entries()) {
    assert.equal(batch.baseOffset, at === 0 ? 0 : found[at - 1]!.endOffset);
    assert.ok(batch.recordCount === 2 || batch.recordCount === 1, shape(batch));
    assert.ok(batch.hasValidCrc());
  }
});

test("LSM log keeps its compacted offset across a restart and never truncates compacted batches", async () => {
  const store = new MemoryStore(() => NOW_MS);
  const log = await logOf(store);
  for (let round = 0; round < 6; round++) await append(log, `k=${round}`);
  await compact(log);
  await log.close();
  const reopened = await logOf(store);
  assert.throws(() => reopened.truncateFrom(3), /truncation offset 3 is outside/);
  assert.equal(await reopened.compaction.need(boundsOf(6)), null);
});
