/**
 * Verifies the metadata that lets an LSM log avoid reading batches: segments, the time index and producer snapshots.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { putInt64 } from "../../../src/bytes/big_endian.ts";
import { encodeLeaderEpochs, LeaderEpochs } from "../../../src/storage/leader_epochs.ts";
import { PartitionKeys } from "../../../src/storage/lsm_log/partition_keys.ts";
import type { PartitionLog } from "../../../src/storage/partition_log.ts";
import { SeededRandom } from "../../seeded_random.ts";
import { batchOf, NOW_MS, readAll, sequencedBatch, SETTINGS, store as storeBatch, textOf } from "../log_fixture.ts";
import { CountingStore, keysOfKind } from "./counting_store.ts";
import { locationOf, openLsmLog, SMALL_SEGMENTS } from "./lsm_log_fixture.ts";
import { deepTest } from "../../test_size.ts";

const SEGMENT_KIND = 4;
const TIME_KIND = 5;

/** Asserts, for many timestamps, that a lookup returns the first batch at or after the timestamp. */
async function checkTimes(
  log: PartitionLog,
  times: ReadonlyMap<number, number>,
  from = log.startOffset,
): Promise<void> {
  const offsets = [...times.keys()].filter((offset) => offset >= from && offset < log.endOffset);
  for (const time of [0, ...offsets.map((offset) => times.get(offset)!), 10_000]) {
    for (const timestamp of [time - 1, time, time + 1]) {
      const expected = offsets.find((offset) => times.get(offset)! >= timestamp);
      const found = await log.batchForTimestamp(timestamp, log.endOffset, from);
      assert.equal(found?.baseOffset, expected, `time ${timestamp} from ${from}`);
    }
  }
}

deepTest(
  "LSM log timestamp lookups are correct for unordered timestamps and after truncations, trims and restarts",
  async () => {
    for (const indexIntervalBytes of [0, 150, 4_096]) {
      const random = new SeededRandom(7);
      const store = new CountingStore();
      const settings = { ...SMALL_SEGMENTS, indexIntervalBytes };
      let log = await openLsmLog(store, settings, { commits: false });
      const times = new Map<number, number>();
      for (let round = 0; round < 8; round++) {
        for (let count = 0; count < 25; count++) {
          const timestamp = random.below(4) === 0 ? random.below(5_000) : 100 * round + count;
          times.set(log.endOffset, timestamp);
          await storeBatch(log, batchOf(count, { timestamp }));
        }
        await checkTimes(log, times);
        await checkTimes(log, times, log.startOffset + random.below(10));
        // The truncated offsets are then reused by batches with different timestamps.
        if (round % 2 === 0) log.truncateFrom(log.endOffset - random.below(20));
        if (round % 3 === 2) {
          const offset = log.startOffset + random.below(30);
          log.commitTo(offset);
          await log.trimBefore(offset);
        }
        await log.flushToSystem();
        // Simulate a kill by reopening without closing.
        log = await openLsmLog(store, settings, { commits: false });
        await checkTimes(log, times);
      }
    }
  },
);

test("LSM log timestamp lookups read few batches, and retention reads none", async () => {
  const store = new CountingStore();
  const settings = { ...SETTINGS, segmentBytes: 10_000, indexIntervalBytes: 500 };
  const log = await openLsmLog(store, settings);
  for (let seed = 0; seed < 1_000; seed++) await storeBatch(log, batchOf(seed, { timestamp: 10 * seed }));
  const perInterval = Math.ceil(500 / batchOf(0).sizeBytes) + 2;
  for (const timestamp of [0, 1, 2_345, 9_990]) {
    store.reset();
    assert.equal((await log.batchForTimestamp(timestamp, 1_000))!.baseOffset, Math.ceil(timestamp / 10));
    assert.ok(store.pairsRead <= perInterval + 2, `${store.pairsRead} pairs for time ${timestamp}`);
  }
  store.reset();
  assert.equal(await log.batchForTimestamp(9_991, 1_000), null);
  assert.equal(store.pairsRead, 0);
  log.configure({ ...settings, retentionMs: 5_000 });
  await log.applyRetention(5_000);
  assert.equal(store.batchesRead, 0);
  await log.applyRetention(8_000);
  assert.ok(log.startOffset > 200 && log.startOffset <= 300, `starts at ${log.startOffset}`);
});

test("LSM log deletes segment metadata and time index entries along with their batches", async () => {
  const store = new CountingStore();
  const log = await openLsmLog(store, { ...SMALL_SEGMENTS, indexIntervalBytes: 0 }, { commits: false });
  for (let seed = 0; seed < 100; seed++) await storeBatch(log, batchOf(seed));
  assert.ok((await keysOfKind(store, SEGMENT_KIND)).length > 5);
  log.truncateFrom(55);
  log.commitTo(43);
  await log.trimBefore(43);
  for (const [base] of await keysOfKind(store, SEGMENT_KIND)) assert.ok(base! > 30 && base! < 55, `segment ${base}`);
  for (const [base, time] of await keysOfKind(store, TIME_KIND)) {
    assert.ok(base! > 30 && time! < NOW_MS + 55, `segment ${base}, time ${time! - NOW_MS}`);
  }
  log.truncateFrom(43);
  await log.flushToSystem();
  assert.deepEqual([log.sizeBytes, log.startOffset, log.endOffset], [0, 43, 43]);
  await storeBatch(log, batchOf(3, { timestamp: 5 }));
  assert.equal((await log.batchForTimestamp(4, 44))?.baseOffset, 43);
});

test("LSM log migrates a version 1 partition, which has no segments or time index", async () => {
  const store = new CountingStore();
  const keys = new PartitionKeys(locationOf(store).topicId, 0);
  const batches = Array.from({ length: 60 }, (_, seed) => batchOf(seed, { records: 2, timestamp: 1_000 + seed }));
  for (const [at, batch] of batches.entries()) {
    batch.stamp(2 * at, at < 30 ? 1 : 3);
    store.put(keys.batch(batch.lastOffset), batch.bytes);
  }
  const epochs = encodeLeaderEpochs(new LeaderEpochs([{ epoch: 1, startOffset: 5 }, { epoch: 3, startOffset: 60 }]));
  const state = new Uint8Array(25 + epochs.length);
  state[0] = 1;
  for (const [at, number] of [5, 100, 4_711].entries()) putInt64(state, 1 + 8 * at, number);
  state.set(epochs, 25);
  store.put(keys.state, state);
  store.put(keys.allProducers.from!, new Uint8Array(18));
  for (const open of ["first", "second"]) {
    const log = await openLsmLog(store);
    assert.deepEqual([log.startOffset, log.endOffset, log.epochAt(99)], [5, 100, 3], open);
    const kept = batches.slice(2, 50);
    assert.deepEqual(textOf(await readAll(log)), textOf(kept));
    assert.equal(log.sizeBytes, kept.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0));
    assert.equal((await log.batchForTimestamp(1_030, 100))!.baseOffset, 60);
    assert.equal(store.get(keys.state)![0], 2);
  }
  assert.ok((await keysOfKind(store, SEGMENT_KIND)).length > 3);
  assert.deepEqual((await keysOfKind(store, 2)).filter((numbers) => numbers.length === 0), []);
});

// -- Producers --------------------------------------------------------------------------------------------------------

async function appendSequenced(log: PartitionLog, count: number, first = 0): Promise<void> {
  for (let at = first; at < first + count; at++) {
    await storeBatch(log, sequencedBatch(at, { id: at % 3, sequence: Math.floor(at / 3) }));
  }
}

const sequences = (log: PartitionLog): (number | undefined)[] =>
  [0n, 1n, 2n].map((id) => log.producers.get(id, 0)?.batches.at(-1)?.lastSequence);

test("LSM log recovery after a kill replays only the batches after the producer snapshot", async () => {
  const store = new CountingStore();
  const log = await openLsmLog(store);
  await appendSequenced(log, 300);
  const inSegment = Math.ceil(SMALL_SEGMENTS.segmentBytes / sequencedBatch(0, { id: 0, sequence: 0 }).sizeBytes);
  store.reset();
  const reopened = await openLsmLog(store);
  assert.deepEqual(sequences(reopened), [99, 99, 99]);
  assert.ok(store.batchesRead <= inSegment + 1, `${store.batchesRead} batches read`);
  assert.ok((await keysOfKind(store, 2)).length <= 2);
});

test("LSM log truncation rolls back producer state and reads few batches", async () => {
  const store = new CountingStore();
  const log = await openLsmLog(store, SMALL_SEGMENTS, { commits: false });
  await appendSequenced(log, 300);
  const boundary = 270;
  store.reset();
  log.truncateFrom(boundary);
  await log.flushToSystem();
  assert.ok(store.batchesRead < 60, `${store.batchesRead} batches read`);
  const expected = [0, 1, 2].map((id) => Math.floor((boundary - 1 - id) / 3));
  assert.deepEqual(sequences(log), expected);
  await appendSequenced(log, 40, boundary);
  const after = sequences(log);
  assert.deepEqual(sequences(await openLsmLog(store)), after);
});

test("LSM log keeps the producer state of trimmed batches after a kill", async () => {
  const store = new CountingStore();
  const log = await openLsmLog(store, { ...SETTINGS });
  await appendSequenced(log, 9);
  await log.trimBefore(9);
  assert.deepEqual(sequences(await openLsmLog(store)), [2, 2, 2]);
});
