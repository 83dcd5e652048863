/** Verifies that recovery never mistakes corruption for a torn write without reporting it. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { SimulatedClock } from "../../adapters/simulation/clock.ts";
import { immediateMacrotask } from "../../adapters/simulation/macrotask.ts";
import { Scheduler } from "../../adapters/simulation/scheduler.ts";
import { LIMITS } from "../../src/base/limits.ts";
import { LocalReplica } from "../../src/cluster/local_replica.ts";
import type { Disk } from "../../src/platform/disk.ts";
import { LeaderEpochs, loadLeaderEpochs, storeLeaderEpochs } from "../../src/storage/leader_epochs.ts";
import { buildVotersBatch } from "../../src/storage/voters_batch.ts";
import { ManualClock } from "../manual_clock.ts";
import { FaultyDisk } from "./faulty_disk.ts";
import { type LogEngine, lsmEngine, SEGMENTS } from "./log_engines.ts";
import { batchOf, DIRECTORY, newLog, readAll, segmentPath, SETTINGS, store } from "./log_fixture.ts";
import { LSM_DIRECTORY } from "./lsm_fixture.ts";

/** Returns the disk after a kill `idleMs` after one acknowledged record, with the last byte of the log removed. */
async function diskWithShortTail(engine: LogEngine, directory: string, idleMs: number): Promise<FaultyDisk> {
  const [scheduler, disk] = [new Scheduler(), new FaultyDisk()];
  const clock = new SimulatedClock(scheduler);
  const { log } = await engine.open(disk, {}, { clock, isNew: true, commits: false });
  const settings = { durability: "fsync", log: SETTINGS } as const;
  const replica = new LocalReplica(log, {
    node: 1,
    topic: "orders",
    partition: 0,
    clock,
    flushIntervalMs: 1,
    settings,
  });
  await replica.append([batchOf(1)]).acknowledged;
  await scheduler.run(immediateMacrotask, () => clock.monotonicMs() >= idleMs);
  const image = disk.crash("kill");
  const file = await image.open(await logFileIn(image, directory), "write");
  await file.truncate(await file.sizeBytes() - 1);
  await file.close();
  return image;
}

async function logFileIn(disk: Disk, directory: string): Promise<string> {
  return `${directory}/${(await disk.list(directory)).find((name) => name.endsWith(".log"))}`;
}

for (const [engine, directory] of [[SEGMENTS, DIRECTORY], [lsmEngine("written"), LSM_DIRECTORY]] as const) {
  test(`${engine.name}: an idle log is checkpointed, so a lost tail is reported as corruption`, async () => {
    const disk = await diskWithShortTail(engine, directory, 3 * LIMITS.recoveryPointMsMax);
    await assert.rejects(engine.open(disk, {}, { clock: new ManualClock() }), /Corrupt file/);
  });

  test(`${engine.name}: recovery truncates a recent tail only after the guard has recorded the loss`, async () => {
    const disk = await diskWithShortTail(engine, directory, 0);
    const path = await logFileIn(disk, directory);
    const sizeBytes = async () => (await disk.status(path))!.sizeBytes;
    const [before, clock] = [await sizeBytes(), new ManualClock()];
    const failing = { onSuspectedLoss: () => Promise.reject(new Error("The disk is full")) };
    await assert.rejects(engine.open(disk, {}, { clock, guard: failing }), /The disk is full/);
    assert.equal(await sizeBytes(), before);
    const { log } = await engine.open(disk, {}, { clock, guard: { onSuspectedLoss: async () => {} } });
    assert.equal(log.endOffset, 0);
  });
}

test("segment reader: corruption is detected also in bytes that were read correctly before", async () => {
  const disk = new FaultyDisk();
  const log = await newLog(disk);
  const { length } = await store(log, batchOf(1));
  await readAll(log);
  const file = await disk.open(segmentPath(0), "write");
  await file.writeAt(length - 2, [Uint8Array.of(0xff, 0xff)]);
  await assert.rejects(readAll(log), /checksum/);
});

test("leader epoch checkpoint: no flipped bit changes the epochs or voters of a replicated log unnoticed", async () => {
  const disk = new FaultyDisk();
  await disk.createDirectory(DIRECTORY);
  const voterSets = [{ endOffset: 12, voters: [{ node: 2, incarnation: 4 }] }];
  const epochs = new LeaderEpochs([{ epoch: 1, startOffset: 0 }, { epoch: 4, startOffset: 20 }], voterSets);
  await storeLeaderEpochs(disk, DIRECTORY, epochs);
  const file = await disk.open(`${DIRECTORY}/leader-epoch-checkpoint`, "write");
  const bytes = new Uint8Array(await file.sizeBytes());
  await file.readAt(0, bytes);
  for (let bit = 0; bit < 8 * bytes.length; bit += 1) {
    await file.writeAt(0, [bytes.with(bit >> 3, bytes[bit >> 3]! ^ (1 << bit % 8))]);
    // Recovery discards entries beyond the end of the log, as older versions do with the checksum line.
    const loaded = (await loadLeaderEpochs(disk, DIRECTORY))?.below(100);
    if (loaded !== undefined) assert.deepEqual([loaded.starts, loaded.voterSets], [epochs.starts, voterSets]);
  }
});

test("recovery: a control batch whose leader epoch is corrupt is truncated, although its checksum is valid", async () => {
  const disk = new FaultyDisk();
  const log = await newLog(disk, {}, new ManualClock(), false);
  const { length } = await store(log, batchOf(1), 4);
  await store(log, buildVotersBatch([{ node: 1, incarnation: 0 }], 0, 5), 5);
  const image = disk.crash("kill");
  await (await image.open(segmentPath(0), "write")).writeAt(length + 15, [Uint8Array.of(4)]);
  assert.equal((await SEGMENTS.open(image, {}, { clock: new ManualClock() })).log.endOffset, 1);
});
