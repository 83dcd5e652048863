/** Verifies that Raft control batches do not count as data in a partition log, on both storage engines. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { buildRecordBatch } from "../../src/records/build_batch.ts";
import type { RecordBatch } from "../../src/records/record_batch.ts";
import type { PartitionLog } from "../../src/storage/partition_log.ts";
import { buildVotersBatch } from "../../src/storage/voters_batch.ts";
import { ManualClock } from "../manual_clock.ts";
import { SeededRandom } from "../seeded_random.ts";
import { boundsOf, COMPACTION, keyedBatch, TOOLS, YieldingClock } from "./compaction/compaction_fixture.ts";
import { FaultyDisk } from "./faulty_disk.ts";
import { batchOf, newLog, NOW_MS, openLog, readAll, segmentPath, sequencedBatch, store } from "./log_fixture.ts";
import { ENGINES } from "./log_lifecycle.ts";

const ELECTION_MS = NOW_MS + 1_000_000;
const RETENTION = { retentionMs: 1_000 };
const clock = new ManualClock();

/** Appends the control batch that starts the next leader epoch. */
async function elect(log: PartitionLog): Promise<void> {
  const record = { key: Uint8Array.of(0, 0, 0, 2), value: new Uint8Array(4), headers: [] };
  await store(log, buildRecordBatch([record], { nowMs: ELECTION_MS, isControl: true }), log.epochs.latest + 1);
}

async function append(log: PartitionLog, batch: RecordBatch): Promise<void> {
  await store(log, batch, Math.max(1, log.epochs.latest));
}

const votersBatch = (): RecordBatch => buildVotersBatch([{ node: 1, incarnation: 0 }], ELECTION_MS);
const visibleEnds = (
  log: PartitionLog,
): number[] => [log.visibleEnd(log.committedOffset), log.visibleEnd(log.endOffset)];

for (const engine of ENGINES) {
  test(`PartitionLog (${engine.name}): the visible end follows commits and truncations, and is recovered`, async () => {
    const disk = new FaultyDisk();
    const { log } = await engine.open(disk, {}, { clock, isNew: true, commits: false });
    await append(log, batchOf(0, { records: 3 }));
    await elect(log);
    await append(log, votersBatch());
    await append(log, batchOf(1));
    await elect(log);
    log.commitTo(4);
    assert.deepEqual(visibleEnds(log), [3, 6]);

    await log.checkpointAt(4);
    const { log: recovered } = await engine.open(disk.crash("kill"), {}, { clock, commits: false });
    for (const each of [recovered, log]) {
      each.commitTo(5);
      assert.deepEqual(visibleEnds(each), [3, 6]);
    }
    recovered.commitTo(7);
    assert.deepEqual(visibleEnds(recovered), [6, 6]);
    log.truncateFrom(5);
    assert.deepEqual(visibleEnds(log), [3, 3]);
    await append(log, batchOf(2, { records: 2 }));
    assert.deepEqual(visibleEnds(log), [3, 7]);
  });

  test(`PartitionLog (${engine.name}): recovers a run of control batches that spans segments and reads`, async () => {
    const [disk, settings] = [new FaultyDisk(), { segmentBytes: 1_000 }];
    const { log, close } = await engine.open(disk, settings, { clock, isNew: true });
    await append(log, batchOf(0));
    for (let count = 0; count < 30; count += 1) await elect(log);
    await close();
    assert.deepEqual(visibleEnds((await engine.open(disk, settings, { clock })).log), [1, 1]);
  });

  test(`PartitionLog (${engine.name}): a transaction marker is visible`, async () => {
    const { log } = await engine.open(new FaultyDisk(), {}, { clock, isNew: true });
    const record = { key: Uint8Array.of(0, 0, 0, 1), value: new Uint8Array(6), headers: [] };
    await append(log, buildRecordBatch([record], { nowMs: NOW_MS, isControl: true, isTransactional: true }));
    await elect(log);
    assert.deepEqual(visibleEnds(log), [1, 1]);
  });

  test(`PartitionLog (${engine.name}): a lookup by timestamp skips control batches`, async () => {
    const { log } = await engine.open(new FaultyDisk(), {}, { clock, isNew: true });
    await append(log, batchOf(0));
    await elect(log);
    assert.equal(await log.batchForTimestamp(NOW_MS + 1, log.endOffset), null);
    await append(log, batchOf(5));
    assert.equal((await log.batchForTimestamp(NOW_MS + 1, log.endOffset))?.baseOffset, 2);
  });

  test(`PartitionLog (${engine.name}): retention ignores elections, and frees records up to the visible end`, async () => {
    const disk = new FaultyDisk();
    const { log, close } = await engine.open(disk, RETENTION, { clock, isNew: true });
    await append(log, batchOf(0, { records: 3, valueBytes: 1_000 }));
    await elect(log);
    await append(log, votersBatch());
    assert.ok(await log.applyRetention(ELECTION_MS) > 3_000);
    assert.equal(await log.applyRetention(2 * ELECTION_MS), 0);
    await close();
    const { log: reopened } = await engine.open(disk, RETENTION, { clock });
    assert.deepEqual([reopened.startOffset, ...visibleEnds(reopened), reopened.endOffset], [3, 3, 3, 5]);
    assert.ok(reopened.sizeBytes < 300, `${reopened.sizeBytes} bytes are left`);

    await append(reopened, batchOf(1));
    await reopened.applyRetention(ELECTION_MS);
    assert.deepEqual([reopened.startOffset, reopened.sizeBytes], [6, 0]);
  });

  test(`PartitionLog (${engine.name}): retention keeps the offset after the last deleted record in range`, async () => {
    const { log } = await engine.open(new FaultyDisk(), { ...RETENTION, segmentBytes: 1_500 }, {
      clock,
      isNew: true,
    });
    await append(log, batchOf(0, { valueBytes: 1_000 }));
    await elect(log);
    await append(log, votersBatch());
    await append(log, batchOf(1, { valueBytes: 1_000, timestamp: ELECTION_MS }));
    for (let count = 0; count < 2; count += 1) await log.applyRetention(ELECTION_MS);
    assert.equal(log.startOffset, 1);
    assert.ok(log.sizeBytes < 1_500, `${log.sizeBytes} bytes are left`);
  });

  test(`PartitionLog (${engine.name}): an election does not expire or keep records without a timestamp`, async () => {
    const { log } = await engine.open(new FaultyDisk(), RETENTION, { clock, isNew: true });
    await append(log, batchOf(0, { timestamp: -1 }));
    await elect(log);
    await log.applyRetention(NOW_MS);
    assert.equal(log.startOffset, 0);
    await log.applyRetention(NOW_MS + 1_001);
    assert.equal(log.startOffset, 1);
  });

  test(`PartitionLog (${engine.name}): a segment that compaction reduced to control batches does not block retention`, async () => {
    const settings = { ...RETENTION, segmentBytes: 1_000, compaction: COMPACTION };
    const { log } = await engine.open(new FaultyDisk(), settings, { clock: new YieldingClock(), isNew: true });
    const record = (key: string) => keyedBatch([{ key, value: "x".repeat(700) }]);
    await append(log, await record("a"));
    await elect(log);
    for (const key of ["a", "b"]) await append(log, await record(key));
    await log.compaction.compact(boundsOf(log.endOffset), TOOLS);
    assert.deepEqual((await readAll(log)).map(({ baseOffset }) => baseOffset), [1, 2, 3]);
    await log.applyRetention(ELECTION_MS);
    assert.equal(log.startOffset, 4);
  });
}

/** A segment log with three records of an idempotent producer, followed by two control batches. */
async function logWithHiddenTail(disk: FaultyDisk): Promise<PartitionLog> {
  const log = await newLog(disk);
  await append(log, sequencedBatch(0, { id: 7, sequence: 0, records: 3 }));
  await elect(log);
  await append(log, votersBatch());
  return log;
}

async function assertTailIsIntact(disk: FaultyDisk): Promise<void> {
  const { log } = await openLog(disk);
  assert.ok([0, 3].includes(log.startOffset));
  assert.deepEqual([...visibleEnds(log), log.endOffset], [3, 3, 5]);
  assert.deepEqual((await readAll(log, 3)).map(({ leaderEpoch }) => leaderEpoch), [2, 2]);
  assert.equal(log.epochs.voterSets.at(-1)?.endOffset, 5);
  assert.equal(log.producers.get(7n, 0)?.batches.at(-1)?.lastOffset, 2);
}

test("SegmentStorage: a crash at any point of a trim to the visible end keeps the control batches", async () => {
  const [disk, random] = [new FaultyDisk(), new SeededRandom(1)];
  const log = await logWithHiddenTail(disk);
  const images: FaultyDisk[] = [];
  disk.after = () => void images.push(...(["kill", "lost", "some"] as const).map((mode) => disk.crash(mode, random)));
  await log.trimBefore(3);
  assert.equal(await disk.status(segmentPath(0)), null);
  for (const image of images) await assertTailIsIntact(image);
});

test("SegmentStorage: a trim to the visible end succeeds when the disk is too full to copy the tail", async () => {
  for (const [operation, suffix] of [["create", "5.log"], ["write", "3.log.tmp"], ["rename", ""]] as const) {
    const disk = new FaultyDisk();
    const log = await logWithHiddenTail(disk);
    await log.checkpointAt(5);
    disk.failNext(operation, "no_space", { suffix });
    await log.trimBefore(3);
    assert.deepEqual([log.failure, log.startOffset, log.baseOffset], [null, 3, 0], operation);
    await assertTailIsIntact(disk.crash("lost"));
  }
});
