/** Edge cases of the segment log: idle topics, extreme timestamps, full disks and failed syncs. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { PlatformError } from "../../../src/base/errors.ts";
import { LIMITS } from "../../../src/base/limits.ts";
import { RecordBatch } from "../../../src/records/record_batch.ts";
import { RecoveryPointFile } from "../../../src/storage/recovery_point.ts";
import { createLog } from "../../../src/storage/segments/create_log.ts";
import { openSegmentLog } from "../../../src/storage/segments/segment_storage.ts";
import { TailCacheBudget } from "../../../src/storage/tail_cache.ts";
import { currentDisk } from "../../adapters/current.ts";
import { createTemporaryDirectory } from "../../adapters/temporary_directory.ts";
import { ManualClock } from "../../manual_clock.ts";
import { deepTest } from "../../test_size.ts";
import { FaultyDisk } from "../faulty_disk.ts";
import {
  batchOf,
  DIRECTORY,
  IDENTITY,
  newLog,
  NOW_MS,
  openLog,
  sequencedBatch,
  SETTINGS,
  store,
} from "../log_fixture.ts";

test("retention: deletes the records of an idle topic after retention.ms", async () => {
  const log = await newLog(new FaultyDisk(), { retentionMs: 3_600_000, segmentMs: 3_600_000 });
  for (let seed = 0; seed < 5; seed += 1) await store(log, batchOf(seed));
  await log.applyRetention(NOW_MS + 2 * 3_600_000);
  assert.equal(log.startOffset, 5);
});

test("trimBefore(): if the producer snapshot cannot be written, trims only up to the previous snapshot", async () => {
  const disk = new FaultyDisk();
  const log = await newLog(disk, { segmentBytes: 200 });
  const produce = async (...sequences: number[]) => {
    for (const sequence of sequences) await store(log, sequencedBatch(sequence, { id: 7, sequence }));
  };
  await produce(0, 1, 2, 3);
  await log.checkpointAt(4);
  disk.before = ({ operation, path }) => {
    if (operation === "write" && path.includes(".snapshot")) throw new PlatformError("no_space", operation, path);
  };
  await produce(4, 5, 6, 7);
  await assert.rejects(log.checkpointAt(8), { code: "no_space" }, "compaction must not start");
  await assert.rejects(log.trimBefore(8), { code: "storage_error" });
  assert.deepEqual([log.failure, log.startOffset], [null, 4]);
  const { log: recovered } = await openLog(disk.crash("lost"));
  assert.equal(recovered.producers.get(7n, 0)!.batches.at(-1)!.lastSequence, 7);
  disk.before = () => {};
  await log.trimBefore(8);
  assert.equal(log.sizeBytes, 0);
});

test("trimBefore(): a full disk while writing the recovery point does not fail the log", async () => {
  const disk = new FaultyDisk();
  const log = await newLog(disk, { segmentBytes: 300 });
  for (let seed = 0; seed < 12; seed += 1) await store(log, batchOf(seed), 1);
  disk.before = ({ operation, path }) => {
    if (operation === "write" && path.endsWith("recovery-point")) throw new PlatformError("no_space", operation, path);
  };
  await log.trimBefore(6).catch(() => {});
  disk.before = () => {};
  assert.equal(log.failure, null);
});

test("recovery: reads little of a log that has a record with a far-future timestamp", async () => {
  const disk = new FaultyDisk();
  const log = await newLog(disk, { segmentBytes: 10_000_000, indexIntervalBytes: 4_096 });
  for (let seed = 0; seed < 100; seed += 1) {
    log.appendAsLeader(batchOf(seed, { valueBytes: 10_000, ...(seed === 5 ? { timestamp: 2 ** 60 } : {}) }), 0);
  }
  await log.close();
  const read = countReads(disk);
  await (await openLog(disk, { segmentBytes: 10_000_000 })).log.close();
  assert.ok(read.bytes < 100_000, `${read.bytes} bytes were read`);
});

deepTest("PartitionLog: syncs without a request to limit the tail that recovery must rewrite", async () => {
  await using directory = await createTemporaryDirectory();
  const disk = currentDisk();
  const location = { disk, clock: new ManualClock(), directory: join(directory.path, "orders-0"), identity: IDENTITY };
  await createLog(location);
  const open = () => openSegmentLog(location, { ...SETTINGS, segmentBytes: 1024 ** 3 }, new TailCacheBudget(0));
  const { log } = await open();
  const { bytes } = batchOf(1, { valueBytes: 8_000_000 });
  for (let written = 0; written < LIMITS.recoveryPointBytesMax + bytes.length; written += bytes.length) {
    log.appendAsLeader(new RecordBatch(bytes.slice()), 0);
    await log.flushToSystem();
  }
  await until(() => log.durableOffset > 0);
  await log.close();
});

test("SegmentStorage: the rollback of a write waits for the in-flight sync, and does not sync again if that one fails", async () => {
  const disk = new FaultyDisk();
  const log = await newLog(disk, {}, new ManualClock());
  await store(log, batchOf(0));
  const syncs: ((error?: Error) => void)[] = [];
  disk.before = ({ operation, path }) => {
    if (!path.endsWith(".log")) return;
    if (operation === "sync") {
      return new Promise<void>((resolve, reject) =>
        void syncs.push((error) => error === undefined ? resolve() : reject(error))
      );
    }
    // The second append hits a full disk, and its rollback needs another sync.
    if (operation === "write" && syncs.length > 0) throw new PlatformError("no_space", operation, path);
  };
  log.appendAsLeader(batchOf(1), 0);
  const first = log.flush().catch(() => {});
  await until(() => syncs.length === 1);
  log.appendAsLeader(batchOf(2), 0);
  for (let tick = 0; tick < 20; tick += 1) await new Promise<void>((resolve) => setImmediate(resolve));
  // Linux reports a failed writeback to only one of two concurrent syncs. The other would falsely succeed.
  assert.equal(syncs.length, 1);
  const { durableOffset } = log;
  syncs[0]!(new PlatformError("io", "sync", "the segment"));
  await until(() => log.failure !== null);
  await first;
  for (let tick = 0; tick < 20; tick += 1) await new Promise<void>((resolve) => setImmediate(resolve));
  assert.deepEqual([syncs.length, log.durableOffset], [1, durableOffset]);
});

async function until(condition: () => boolean): Promise<void> {
  while (!condition()) await new Promise<void>((resolve) => setImmediate(resolve));
}

/** Counts the bytes read from segment files from now on. */
function countReads(disk: FaultyDisk): { bytes: number } {
  const read = { bytes: 0 };
  const open = disk.open.bind(disk);
  disk.open = async (path, mode) => {
    const file = await open(path, mode);
    const { readAt } = file;
    return !path.endsWith(".log") ? file : {
      ...file,
      readAt: async (position, into) => {
        const count = await readAt(position, into);
        read.bytes += count;
        return count;
      },
    };
  };
  return read;
}

test("PartitionLog: batches appended while a write is waiting join that write", async () => {
  const disk = new FaultyDisk();
  const log = await newLog(disk, {}, new ManualClock());
  const blocked = Promise.withResolvers<void>();
  // The first write to a new log waits until the clean shutdown marker is cleared.
  disk.before = async ({ operation, path }) => {
    if (operation === "write" && path.endsWith("recovery-point")) await blocked.promise;
  };
  log.appendAsLeader(batchOf(0), 0);
  for (let tick = 0; tick < 5; tick += 1) await new Promise<void>((resolve) => setImmediate(resolve));
  for (const seed of [1, 2]) log.appendAsLeader(batchOf(seed), 0);
  blocked.resolve();
  await log.flush();
  assert.deepEqual([log.writtenOffset, log.pendingBytes, disk.count("write", ".log")], [3, 0, 1]);
});

test("recovery: syncs a clean recovery point before completing a trim, as version 0.1.0 may have left it unsynced", async () => {
  const disk = new FaultyDisk();
  const log = await newLog(disk, { segmentBytes: 300 });
  for (let seed = 0; seed < 9; seed += 1) await store(log, batchOf(seed));
  await log.close();
  const { file, point } = await RecoveryPointFile.open(disk, DIRECTORY, IDENTITY);
  await file.write({ ...point!, logStartOffset: 6 });
  const effects: string[] = [];
  disk.before = ({ operation, path }) => void effects.push(`${operation} ${path}`);
  await openLog(disk);
  assert.match(effects.filter((each) => /^sync .*point$|^remove .*log$/.test(each)).join(), /^sync .*,remove /);
});

test("read(): terminates if its batch is concurrently truncated and replaced by a longer one", async () => {
  const disk = new FaultyDisk();
  let beforeRead = async (): Promise<void> => {};
  const open = disk.open.bind(disk);
  disk.open = async (path, mode) => {
    const file = await open(path, mode);
    return { ...file, readAt: (position, into) => beforeRead().then(() => file.readAt(position, into)) };
  };
  const log = await newLog(disk, {}, undefined, false);
  await store(log, batchOf(1));
  const longer = batchOf(2, { valueBytes: 100 });
  let reads = 0;
  beforeRead = async () => {
    if (++reads === 100) throw new PlatformError("io", "read", "a file that is read forever");
    if (reads > 1) return;
    log.truncateFrom(0);
    await store(log, longer, 1);
  };
  assert.deepEqual((await log.read(0, { maxBytes: 1_000, upTo: 1 }))[0]!.bytes, longer.bytes);
  assert.ok(reads < 100);
});
