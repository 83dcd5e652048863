/** A log in segments at the edges: an idle topic, other clocks, full disks, syncs that fail. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { PlatformError } from "../../../src/base/errors.ts";
import { LIMITS } from "../../../src/base/limits.ts";
import { RecordBatch } from "../../../src/records/record_batch.ts";
import { RecoveryPointFile } from "../../../src/storage/recovery_point.ts";
import { createWal } from "../../../src/storage/segments/create_log.ts";
import { openSegmentLog } from "../../../src/storage/segments/segment_storage.ts";
import { TailCacheBudget } from "../../../src/storage/tail_cache.ts";
import { currentDisk } from "../../adapters/current.ts";
import { makeTemporaryDirectory } from "../../adapters/temporary_directory.ts";
import { ManualClock } from "../../manual_clock.ts";
import { deepTest } from "../../test_size.ts";
import { FaultyDisk } from "../faulty_disk.ts";
import {
  batchOf,
  createLogger,
  DIRECTORY,
  IDENTITY,
  newLog,
  NOW_MS,
  sequencedBatch,
  SETTINGS,
  store,
} from "../log_fixture.ts";

test("records of an idle topic go when retention.ms is over", async () => {
  const log = await newLog(new FaultyDisk(), { retentionMs: 3_600_000, segmentMs: 3_600_000 });
  for (let seed = 0; seed < 5; seed += 1) await store(log, batchOf(seed));
  await log.applyRetention(NOW_MS + 2 * 3_600_000);
  assert.equal(log.startOffset, 5);
});

test("without room for the producers, a trim removes only what their last snapshot knows", async () => {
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
  await assert.rejects(log.checkpointAt(8), { code: "no_space" }, "compaction must not begin");
  await assert.rejects(log.trimBefore(8), { code: "storage_error" });
  assert.deepEqual([log.failure, log.startOffset], [null, 4]);
  const { log: recovered } = await createLogger(disk.crash("lost"));
  assert.equal(recovered.producers.get(7n, 0)!.batches.at(-1)!.lastSequence, 7);
  disk.before = () => {};
  await log.trimBefore(8);
  assert.equal(log.sizeBytes, 0);
});

test("a trim on a disk without room for the recovery point does not end the log", async () => {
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

test("a start reads little of a log in which one record has a time in the far future", async () => {
  const disk = new FaultyDisk();
  const log = await newLog(disk, { segmentBytes: 10_000_000, indexIntervalBytes: 4_096 });
  for (let seed = 0; seed < 100; seed += 1) {
    log.appendAsLeader(batchOf(seed, { valueBytes: 10_000, ...(seed === 5 ? { timestamp: 2 ** 60 } : {}) }), 0);
  }
  await log.close();
  const read = countReads(disk);
  await (await createLogger(disk, { segmentBytes: 10_000_000 })).log.close();
  assert.ok(read.bytes < 100_000, `${read.bytes} bytes were read`);
});

deepTest("a start after a kill rewrites a bounded tail, also when no sync was asked for", async () => {
  await using directory = await makeTemporaryDirectory();
  const disk = currentDisk();
  const location = { disk, clock: new ManualClock(), directory: join(directory.path, "orders-0"), identity: IDENTITY };
  await createWal(location);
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

test("a write that is cut back waits for the sync that runs, and there is no other one when that fails", async () => {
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
    // The second append finds no room, and is cut back with a sync of its own.
    if (operation === "write" && syncs.length > 0) throw new PlatformError("no_space", operation, path);
  };
  log.appendAsLeader(batchOf(1), 0);
  const first = log.flush().catch(() => {});
  await until(() => syncs.length === 1);
  log.appendAsLeader(batchOf(2), 0);
  for (let turn = 0; turn < 20; turn += 1) await new Promise<void>((resolve) => setImmediate(resolve));
  // Linux tells a failed write-back to one of two: the other would prove what is not so.
  assert.equal(syncs.length, 1);
  const { durableOffset } = log;
  syncs[0]!(new PlatformError("io", "sync", "the segment"));
  await until(() => log.failure !== null);
  await first;
  for (let turn = 0; turn < 20; turn += 1) await new Promise<void>((resolve) => setImmediate(resolve));
  assert.deepEqual([syncs.length, log.durableOffset], [1, durableOffset]);
});

async function until(isSo: () => boolean): Promise<void> {
  while (!isSo()) await new Promise<void>((resolve) => setImmediate(resolve));
}

/** Counts what is read of segments from now on. */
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

test("batches that are appended while a write waits join that write", async () => {
  const disk = new FaultyDisk();
  const log = await newLog(disk, {}, new ManualClock());
  const gate = Promise.withResolvers<void>();
  // The first write of a new log waits until its clean mark is taken back.
  disk.before = async ({ operation, path }) => {
    if (operation === "write" && path.endsWith("recovery-point")) await gate.promise;
  };
  log.appendAsLeader(batchOf(0), 0);
  for (let turn = 0; turn < 5; turn += 1) await new Promise<void>((resolve) => setImmediate(resolve));
  for (const seed of [1, 2]) log.appendAsLeader(batchOf(seed), 0);
  gate.resolve();
  await log.flush();
  assert.deepEqual([log.writtenOffset, log.pendingBytes, disk.count("write", ".log")], [3, 0, 1]);
});

test("a start syncs a clean recovery point before it finishes a trim, which version 0.1.0 may have left", async () => {
  const disk = new FaultyDisk();
  const log = await newLog(disk, { segmentBytes: 300 });
  for (let seed = 0; seed < 9; seed += 1) await store(log, batchOf(seed));
  await log.close();
  const { file, point } = await RecoveryPointFile.open(disk, DIRECTORY, IDENTITY);
  await file.write({ ...point!, logStartOffset: 6 });
  const effects: string[] = [];
  disk.before = ({ operation, path }) => void effects.push(`${operation} ${path}`);
  await createLogger(disk);
  assert.match(effects.filter((each) => /^sync .*point$|^remove .*log$/.test(each)).join(), /^sync .*,remove /);
});

test("a read ends when its batch is cut and a longer one takes its place meanwhile", async () => {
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
    if (++reads === 100) throw new PlatformError("io", "read", "a file that is read for ever");
    if (reads > 1) return;
    log.truncateFrom(0);
    await store(log, longer, 1);
  };
  assert.deepEqual((await log.read(0, { maxBytes: 1_000, upTo: 1 }))[0]!.bytes, longer.bytes);
  assert.ok(reads < 100);
});
