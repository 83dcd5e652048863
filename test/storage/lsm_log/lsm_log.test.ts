import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextTick } from "node:timers/promises";
import { memoryDisk } from "../../../adapters/memory/disk.ts";
import type { KeyValueStore } from "../../../src/storage/key_value_store.ts";
import { MemoryStore } from "../lsm/memory_store.ts";
import { removePartitions } from "../../../src/storage/lsm_log/partitions.ts";
import { describePartitionLog, type LogUnderTest } from "../../conformance/partition_log.ts";
import { SeededRandom } from "../../seeded_random.ts";
import { FaultyDisk } from "../faulty_disk.ts";
import { batchOf, NOW_MS, readAll, SETTINGS, store as storeBatch, textOf } from "../log_fixture.ts";
import { openLsmStore } from "../lsm_fixture.ts";
import { keysOfKind } from "./counting_store.ts";
import { locationOf, openLsmLog, SMALL_SEGMENTS } from "./lsm_log_fixture.ts";
import { deepTest } from "../../test_size.ts";

async function createTestLog(store: KeyValueStore, cacheBytes: number): Promise<LogUnderTest> {
  const open = () => openLsmLog(store, SMALL_SEGMENTS, { cacheBytes, commits: false });
  let log = await open();
  return {
    log,
    reopen: async () => {
      await log.close();
      return log = await open();
    },
    [Symbol.asyncDispose]: async () => {
      await log.close();
      await store.close();
    },
  };
}

describePartitionLog("LSM log on MemoryStore", () => createTestLog(new MemoryStore(() => NOW_MS), 0));
describePartitionLog(
  "LSM log",
  async () => createTestLog(await openLsmStore(memoryDisk(), { syncMode: "always" }), 0),
);
describePartitionLog("LSM log with a tail cache", async () => {
  return createTestLog(await openLsmStore(memoryDisk(), { syncMode: "written" }), 600);
});

test("LSM log partitions in one store are isolated, and a removed partition is empty", async () => {
  const store = await openLsmStore(new FaultyDisk(), { syncMode: "always" });
  const logs = await Promise.all([0, 1, 2].map((partition) => openLsmLog(store, SMALL_SEGMENTS, { partition })));
  for (const [at, log] of logs.entries()) {
    for (let seed = 0; seed < 5; seed++) await storeBatch(log, batchOf(10 * at + seed));
  }
  for (const [at, log] of logs.entries()) {
    assert.deepEqual(textOf(await readAll(log)).length, 5);
    await log.close();
    assert.ok(at < 3);
  }
  await removePartitions(store, locationOf(store).topicId, 1, 2);
  const [first, removed] = [await openLsmLog(store), await openLsmLog(store, SMALL_SEGMENTS, { partition: 1 })];
  assert.equal(first.endOffset, 5);
  assert.deepEqual([removed.startOffset, removed.endOffset, removed.sizeBytes], [0, 0, 0]);
});

for (const syncMode of ["written", "always"] as const) {
  test(`LSM log appends to many partitions share one sync, mode ${syncMode}`, async () => {
    const disk = new FaultyDisk();
    const store = await openLsmStore(disk, { syncMode, memtableBytes: 1_000_000 });
    const logs = await Promise.all(
      Array.from({ length: 20 }, (_, partition) => openLsmLog(store, SMALL_SEGMENTS, { partition })),
    );
    const before = disk.count("sync", ".log");
    for (const [at, log] of logs.entries()) log.appendAsLeader(batchOf(at), 0);
    await Promise.all(logs.map((log) => log.flush()));
    assert.ok(disk.count("sync", ".log") - before <= 3, `${disk.count("sync", ".log") - before} syncs`);
    assert.ok(logs.every((log) => log.durableOffset === 1));
  });
}

test("LSM log batches that were reported as written survive a kill", async () => {
  const disk = new FaultyDisk();
  const store = await openLsmStore(disk, { syncMode: "written" });
  const log = await openLsmLog(store);
  log.appendAsLeader(batchOf(1), 0);
  await log.flushToSystem();
  assert.deepEqual([log.writtenOffset, log.durableOffset], [1, 0]);
  assert.equal((await openLsmLog(await openLsmStore(disk.crash("kill")))).endOffset, 1);
  assert.equal((await openLsmLog(await openLsmStore(disk.crash("lost")))).endOffset, 0);
});

test("LSM log rolls back an append on a full disk and continues at the same offset", async () => {
  const disk = new FaultyDisk();
  const store = await openLsmStore(disk, { syncMode: "always" });
  const log = await openLsmLog(store);
  await storeBatch(log, batchOf(1), 3);
  disk.failNext("write", "no_space", { suffix: ".log" });
  log.appendAsLeader(batchOf(2), 5);
  await assert.rejects(log.flush(), /no space/);
  assert.deepEqual([log.endOffset, log.epochAt(9)], [1, 3]);
  await storeBatch(log, batchOf(3), 4);
  assert.equal(log.endOffset, 2);
  assert.equal(log.failure, null);
});

test("LSM log rejects a trim on a full disk and stays unchanged", async () => {
  const disk = new FaultyDisk();
  const store = await openLsmStore(disk, { syncMode: "always", memtableBytes: 1_000_000 });
  const log = await openLsmLog(store);
  for (let seed = 0; seed < 40; seed++) await storeBatch(log, batchOf(seed), 2);
  const before = textOf(await readAll(log));
  disk.failNext("write", "no_space", { suffix: ".log" });
  await assert.rejects(log.trimBefore(30), /no space/);
  assert.deepEqual([log.startOffset, log.endOffset, log.failure], [0, 40, null]);
  assert.deepEqual(textOf(await readAll(log)), before);
  // The new start offset is stored, but the deletions hit a full disk. The next trim performs them.
  await log.trimBefore(5);
  disk.failNext("write", "no_space", { suffix: ".log", skip: 1 });
  await log.trimBefore(20);
  assert.deepEqual([log.startOffset, log.failure], [20, null]);
  await log.trimBefore(30);
  await storeBatch(log, batchOf(99), 3);
  assert.equal((await readAll(log)).length, 11);
  assert.deepEqual((await keysOfKind(store, 3)).map(([last]) => last), Array.from({ length: 11 }, (_, at) => 30 + at));
});

test("LSM log truncation takes effect immediately, and is stored once disk space is available", async () => {
  const disk = new FaultyDisk();
  const store = await openLsmStore(disk, { syncMode: "always", memtableBytes: 1_000_000 });
  const log = await openLsmLog(store, SMALL_SEGMENTS, { commits: false });
  for (let seed = 0; seed < 40; seed++) await storeBatch(log, batchOf(seed), 2);
  const rejections: string[] = [];
  log.owner = {
    onProgress: () => {},
    onWriteRejected: ({ message }) => void rejections.push(message),
    onFailure: () => {},
  };
  disk.failNext("write", "no_space", { suffix: ".log" });
  log.truncateFrom(35);
  assert.equal(log.endOffset, 35);
  while (rejections.length === 0) await nextTick();
  assert.match(rejections[0]!, /no space/);
  log.retryWrite();
  await storeBatch(log, batchOf(99), 3);
  assert.deepEqual((await keysOfKind(store, 3)).map(([last]) => last), Array.from({ length: 36 }, (_, at) => at));
});

test("LSM log opens even if the disk is too full to delete leftover data below its start offset", async () => {
  const disk = new FaultyDisk();
  const store = await openLsmStore(disk, { syncMode: "always", memtableBytes: 1_000_000 });
  const log = await openLsmLog(store);
  for (let seed = 0; seed < 40; seed++) await storeBatch(log, batchOf(seed));
  disk.failNext("write", "no_space", { suffix: ".log", skip: 1 });
  await log.trimBefore(30);
  assert.equal((await keysOfKind(store, 3)).length, 40);
  disk.failNext("write", "no_space", { suffix: ".log" });
  const reopened = await openLsmLog(store);
  assert.deepEqual([reopened.startOffset, (await readAll(reopened)).length], [30, 10]);
  assert.equal((await openLsmLog(store)).sizeBytes, reopened.sizeBytes);
  assert.equal((await keysOfKind(store, 3)).length, 10);
});

test("LSM log retention deletes entire segments by age or size, oldest first", async () => {
  const store = await openLsmStore(new FaultyDisk(), { syncMode: "always" });
  const batchBytes = batchOf(0).sizeBytes;
  const settings = { ...SETTINGS, segmentBytes: 2 * batchBytes };
  const log = await openLsmLog(store, settings);
  for (let seed = 0; seed < 10; seed++) await storeBatch(log, batchOf(seed, { timestamp: 1_000 * seed }));
  log.configure({ ...settings, retentionMs: 5_000 });
  // An expired batch is kept if its segment also contains a newer one.
  assert.equal(await log.applyRetention(9_500), 4 * batchBytes);
  assert.deepEqual([log.startOffset, log.sizeBytes], [4, 6 * batchBytes]);
  log.configure({ ...settings, retentionBytes: 3 * batchBytes });
  assert.equal(await log.applyRetention(9_500), 2 * batchBytes);
  assert.equal(log.startOffset, 6);
  log.configure({ ...settings, retentionBytes: 0 });
  await log.applyRetention(9_500);
  assert.equal(log.startOffset, 10, "the active segment is deleted too");
  assert.equal((await readAll(log)).length, 0);
});

deepTest(
  "LSM log stays contiguous and within its bounds after a crash at any point of truncations and trims",
  async () => {
    const random = new SeededRandom(3);
    const disk = new FaultyDisk();
    const store = await openLsmStore(disk, { syncMode: "always" });
    const log = await openLsmLog(store, SMALL_SEGMENTS, { commits: false });
    const images: { image: FaultyDisk; start: number; end: number }[] = [];
    let [start, end] = [0, 0];
    disk.after = () => {
      for (const mode of ["kill", "lost", "some"] as const) {
        images.push({
          image: disk.crash(mode, random),
          start,
          end,
        });
      }
    };
    for (let round = 0; round < 3; round++) {
      for (let seed = 0; seed < 6; seed++) {
        await storeBatch(log, batchOf(10 * round + seed, { records: 2, valueBytes: 300 }), round);
        end = log.endOffset;
      }
      end -= 4;
      log.truncateFrom(log.endOffset - 4);
      log.commitTo(log.startOffset + 3);
      await log.trimBefore(log.startOffset + 3);
      start = log.startOffset;
    }
    assert.ok(images.length > 150);
    for (const { image, start: startMin, end: endMin } of images.filter((_, at) => at % 3 === 0)) {
      const reopened = await openLsmLog(await openLsmStore(image, { syncMode: "always" }));
      assert.ok(reopened.startOffset >= startMin && reopened.endOffset >= endMin, `${reopened.endOffset} of ${endMin}`);
      const found = reopened.endOffset === reopened.startOffset ? [] : await readAll(reopened);
      assert.equal(found.at(-1)?.endOffset ?? reopened.endOffset, reopened.endOffset);
      assert.equal(found.reduce((sum, batch) => sum + batch.sizeBytes, 0), reopened.sizeBytes);
      await storeBatch(reopened, batchOf(99), 9);
    }
  },
);
