/**
 * Tests the effect of compaction on segment files, checkpoints and descriptors. The conformance suite tests its effect
 * on records.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { SentinelError } from "../../../src/base/errors.ts";
import { LIMITS } from "../../../src/base/limits.ts";
import { COMPACTION_CHECKPOINT_FILES } from "../../../src/storage/segments/compaction_checkpoint.ts";
import type { LogSettings, PartitionLog } from "../../../src/storage/partition_log.ts";
import {
  append,
  compact,
  describeLogCompaction,
  lines,
  MERGING,
  ONE_BATCH_EACH,
  seal,
  settingsOf,
} from "../../conformance/log_compaction.ts";
import { FaultyDisk } from "../faulty_disk.ts";
import { DIRECTORY, newLog, NOW_MS, openLog, readAll, segmentPath, settled } from "../log_fixture.ts";
import { boundsOf, COMPACTION, YieldingClock } from "./compaction_fixture.ts";

async function logOf(disk: FaultyDisk, settings: Partial<LogSettings> = ONE_BATCH_EACH): Promise<PartitionLog> {
  return await newLog(disk, settings, new YieldingClock());
}

async function reopened(disk: FaultyDisk, settings: Partial<LogSettings> = ONE_BATCH_EACH): Promise<PartitionLog> {
  return (await openLog(disk, settings, new YieldingClock())).log;
}

function flip(disk: FaultyDisk, path: string, at: number): void {
  const bytes = disk.bytesOf(path).slice();
  bytes[at]! ^= 1;
  disk.put(path, bytes);
}

describeLogCompaction("segment engine", async (settings) => {
  const disk = new FaultyDisk();
  let log = await logOf(disk, settings);
  return {
    log,
    reopen: async () => {
      await log.close();
      return log = await reopened(disk, settings);
    },
    [Symbol.asyncDispose]: () => log.close(),
  };
});

test("compaction: merges small adjacent segments up to segment.bytes, and they are readable after a restart", async () => {
  const disk = new FaultyDisk();
  const log = await logOf(disk, ONE_BATCH_EACH);
  for (let round = 0; round < 20; round++) await append(log, `k${round % 3}=${round}`);
  log.configure(settingsOf({ ...MERGING, segmentBytes: 600 }));
  await compact(log);
  const expected = ["16 k1=16", "17 k2=17", "18 k0=18", "19 k1=19"];
  assert.deepEqual(await lines(log), expected);
  assert.ok((await disk.list(DIRECTORY)).filter((name) => name.endsWith(".log")).length < 6);
  await log.close();
  assert.equal(disk.openFiles, 0);
  const again = await reopened(disk);
  assert.deepEqual(await lines(again), expected);
  assert.equal(await again.compaction.need(boundsOf(20)), null);
  await again.close();
});

test("compaction: need() with a minimum lag reads many segments but keeps few open", async () => {
  const disk = new FaultyDisk();
  const settings = { ...ONE_BATCH_EACH, compaction: { ...COMPACTION, lagMsMin: 1 } };
  const log = await logOf(disk, settings);
  for (let round = 0; round < 30; round++) await append(log, `k=${round}`);
  await log.close();
  const again = await reopened(disk, settings);
  const before = disk.openFiles;
  disk.failNext("open", "too_many_open_files", { suffix: ".log" });
  await assert.rejects(again.compaction.need(boundsOf(30)), (thrown) => thrown instanceof SentinelError);
  assert.ok((await again.compaction.need(boundsOf(30, { nowMs: NOW_MS + 10 })))!.isDue);
  await again.read(29, { maxBytes: 1, upTo: 30 });
  assert.ok(disk.openFiles <= before + LIMITS.sealedSegmentsOpenMax, `${disk.openFiles - before} more files are open`);
  await again.close();
  assert.equal(disk.openFiles, 0);
});

test("compaction: a corrupt batch aborts the pass, names the file and changes nothing", async () => {
  const disk = new FaultyDisk();
  const log = await logOf(disk);
  for (const text of ["a=1", "a=2", "a=3", "b=1"]) await append(log, text);
  await settled(log);
  const before = await disk.list(DIRECTORY);
  flip(disk, segmentPath(1), 70);
  await assert.rejects(
    compact(log),
    (thrown: unknown) =>
      thrown instanceof SentinelError && thrown.code === "storage_error" && thrown.details["file"] === segmentPath(1),
  );
  assert.deepEqual(await disk.list(DIRECTORY), before);
  assert.equal(log.failure, null);
  await log.close();
});

test("compaction: a gap that it did not create is corruption, in both uncompacted and compacted segments", async () => {
  const disk = new FaultyDisk();
  const log = await logOf(disk, MERGING);
  for (const text of ["a=1", "b=1", "a=2"]) await append(log, text);
  await seal(log, MERGING);
  await compact(log);
  await append(log, "c=1");
  await append(log, "d=1");
  await seal(log, MERGING);
  await log.close();
  const corruptions: readonly (readonly [number, (image: FaultyDisk) => void])[] = [
    // The CRC does not cover the offset, so only the checkpoint distinguishes this gap from a compaction gap.
    [0, (image) => flip(image, segmentPath(0), 7)],
    // A batch is missing between two valid ones, in a segment that was never compacted.
    [3, (image) => removeSecondBatch(image, segmentPath(3))],
    // The same in the compacted segment, which also has legitimate gaps.
    [0, (image) => removeSecondBatch(image, segmentPath(0))],
  ];
  for (const [base, corrupt] of corruptions) {
    const image = disk.crash("kill");
    corrupt(image);
    await assert.rejects(async () => {
      const opened = await reopened(image, MERGING);
      try {
        await readAll(opened);
      } finally {
        await opened.close();
      }
    }, (thrown: unknown) => thrown instanceof SentinelError && thrown.details["file"] === segmentPath(base));
  }
});

function removeSecondBatch(disk: FaultyDisk, path: string): void {
  const bytes = disk.bytesOf(path);
  const sizeAt = (at: number): number => new DataView(bytes.buffer, bytes.byteOffset).getInt32(at + 8) + 12;
  const first = sizeAt(0);
  disk.put(path, Uint8Array.from([...bytes.subarray(0, first), ...bytes.subarray(first + sizeAt(first))]));
}

test("compaction checkpoint: survives one corrupt copy; with both corrupt, gaps are reported as corruption", async () => {
  const disk = new FaultyDisk();
  const log = await logOf(disk, MERGING);
  for (const text of ["a=1", "b=1", "a=2"]) await append(log, text);
  await seal(log, MERGING);
  await compact(log);
  await log.close();
  for (const name of COMPACTION_CHECKPOINT_FILES) {
    const image = disk.crash("kill");
    flip(image, `${DIRECTORY}/${name}`, 3);
    const opened = await reopened(image, MERGING);
    assert.deepEqual(await lines(opened), ["1 b=1", "2 a=2", "3 seal=1"]);
    // Recovery has repaired the copy, so the other one can now be corrupted.
    await opened.close();
    flip(image, `${DIRECTORY}/${COMPACTION_CHECKPOINT_FILES.find((other) => other !== name)!}`, 3);
    await (await reopened(image, MERGING)).close();
  }
  for (const name of COMPACTION_CHECKPOINT_FILES) flip(disk, `${DIRECTORY}/${name}`, 3);
  const unchecked = await reopened(disk, MERGING);
  await assert.rejects(readAll(unchecked), SentinelError);
  await unchecked.close();
});

test("compaction: a full disk aborts the pass and leaves the log unchanged; the next pass succeeds", async () => {
  const disk = new FaultyDisk();
  const log = await logOf(disk);
  for (const text of ["a=1", "a=2", "b=1", "c=1"]) await append(log, text);
  await settled(log);
  const before = await disk.list(DIRECTORY);
  for (const name of [".cleaned", "cleaner-checkpoint.tmp"]) {
    disk.failNext("write", "no_space", { suffix: name });
    await assert.rejects(compact(log), /no space/);
    assert.equal(log.failure, null);
    assert.deepEqual((await disk.list(DIRECTORY)).filter((file) => !file.endsWith(".tmp")), before);
  }
  assert.equal((await compact(log)).outcome, "compacted");
  assert.deepEqual(await lines(log), ["1 a=2", "2 b=1", "3 c=1"]);
  await log.close();
});

test("compaction: close() aborts a running pass and leaves no file open", async () => {
  const disk = new FaultyDisk();
  const log = await logOf(disk);
  for (let round = 0; round < 50; round++) await append(log, `k${round % 7}=${round}`);
  const compaction = compact(log);
  let effects = 0;
  const closed = new Promise<void>((resolve) => {
    disk.after = () => {
      effects += 1;
      if (effects === 30) resolve(log.close());
    };
  });
  await closed;
  assert.equal((await compaction).outcome, "stopped");
  assert.equal(disk.openFiles, 0);
  const again = await reopened(disk);
  assert.equal(again.endOffset, 50);
  const newest = new Map((await lines(again)).map((line) => line.split(" ")[1]!.split("=") as [string, string]));
  assert.deepEqual(newest.get("k0"), "49");
  await again.close();
});

test("compaction: the log recovers from a write failure after the checkpoint has committed the swap", async () => {
  const disk = new FaultyDisk();
  const log = await logOf(disk);
  for (const text of ["a=1", "a=2", "b=1", "c=1"]) await append(log, text);
  await settled(log);
  disk.failNext("write", "io", { suffix: "cleaner-checkpoint.twin.tmp" });
  await compact(log).catch(() => {});
  assert.match(String(log.failure), /twin/);
  await log.close();
  const again = await reopened(disk);
  assert.deepEqual(await lines(again), ["1 a=2", "2 b=1", "3 c=1"]);
  await again.close();
});
