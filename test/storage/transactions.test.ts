/** Verifies the transaction state of a log in the cases that `transactions_model.test.ts` does not or rarely reaches. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { fillGaps } from "../../src/cluster/fill_gaps.ts";
import { RecordBatch } from "../../src/records/record_batch.ts";
import { isTrimmedGap, markerOutcome } from "../../src/records/transaction_marker.ts";
import type { PartitionLog } from "../../src/storage/partition_log.ts";
import { decodeProducerSnapshot, encodeProducerSnapshot } from "../../src/storage/producer_snapshot.ts";
import { AbortedBudget, NO_TRANSACTIONS, TransactionStates } from "../../src/storage/transaction_states.ts";
import { buildVotersBatch } from "../../src/storage/voters_batch.ts";
import { overrideLimits } from "../override_limits.ts";
import { boundsOf, COMPACTION, TOOLS, YieldingClock } from "./compaction/compaction_fixture.ts";
import { FaultyDisk } from "./faulty_disk.ts";
import { DIRECTORY, newLog, NOW_MS, openLog, readAll, store } from "./log_fixture.ts";
import { appendSteps, committedValues, stepBatch } from "./transaction_fixture.ts";

const COMPACTED = { segmentBytes: 1_000, compaction: COMPACTION };

async function logWith(steps: string, settings = {}, disk = new FaultyDisk(), commits = true): Promise<PartitionLog> {
  const log = await newLog(disk, settings, new YieldingClock(), commits);
  await appendSteps(log, steps);
  return log;
}

/** Seals the active segment and compacts everything before it. Returns the offsets of the remaining batches. */
async function compact(log: PartitionLog, tombstonesBelow = Infinity): Promise<number[]> {
  await appendSteps(log, "filler");
  log.seal();
  await appendSteps(log, "filler");
  await log.compaction.compact(boundsOf(log.lastStableOffset, { tombstonesBelow }), TOOLS);
  return (await readAll(log)).filter(({ isTransactional }) => isTransactional).map(({ baseOffset }) => baseOffset);
}

async function replicate(leader: PartitionLog, follower: PartitionLog): Promise<void> {
  const from = follower.endOffset;
  const batches = fillGaps(leader, from, await readAll(leader, Math.max(from, leader.startOffset)));
  follower.appendAsFollower(batches.map(({ bytes }) => new RecordBatch(bytes.slice())));
  await follower.flush();
}

test("buildMarkerBatch() writes Kafka's EndTransactionMarker", () => {
  assert.deepEqual([...stepBatch("7:commit").payload], [32, 0, 0, 0, 8, 0, 0, 0, 1, 12, 0, 0, 0, 0, 0, 0, 0]);
  assert.deepEqual(["7:commit", "7:abort", "7:a", "a"].map((step) => markerOutcome(stepBatch(step))), [
    "commit",
    "abort",
    null,
    null,
  ]);
});

test("the last stable offset passes only committed markers, and a truncation reopens a transaction", async () => {
  const log = await logWith("a 7:b c 7:abort", {}, new FaultyDisk(), false);
  log.commitTo(3);
  assert.deepEqual([log.lastStableOffset, log.producers.transactions.openOf(7n)], [1, null]);
  log.truncateFrom(3);
  assert.equal(log.producers.transactions.openOf(7n)?.firstOffset, 1);
  await appendSteps(log, "7:commit");
  log.commitTo(4);
  assert.deepEqual(await committedValues(log), ["a", "b", "c"]);
});

test("a committed read that ends with an aborted batch returns an abort marker at its last offset", async () => {
  const log = await logWith("7:a,b 7:abort");
  const counter = { omittedBytes: 0 };
  const [marker, ...others] = await log.committed.read(0, 1, counter);
  assert.deepEqual([markerOutcome(marker!), marker!.baseOffset, marker!.leaderEpoch, others], ["abort", 1, 0, []]);
  assert.ok(marker!.hasValidCrc());
  assert.equal(counter.omittedBytes, stepBatch("7:a,b").sizeBytes);
});

test("outcomes that were evicted from memory are found in the log, and one scan serves later batches", async () => {
  using _ = overrideLimits({ partitionAbortedMax: 0 });
  const log = await logWith("7:a 8:b 7:abort 8:commit 7:c 7:commit 8:d 8:abort");
  assert.equal(log.producers.transactions.knownFrom, 8);
  assert.equal(await log.committed.isAborted(7n, 0), true);
  assert.deepEqual([log.committed.isAborted(7n, 4), log.committed.isAborted(8n, 6)], [false, true]);
  assert.deepEqual(await committedValues(log), ["b", "c"]);
});

test("TransactionStates shares the node's budget of aborted transactions, and returns it", () => {
  using _ = overrideLimits({ partitionAbortedMin: 1 });
  const budget = new AbortedBudget(4, 5);
  const partitions = Array.from({ length: 3 }, () => new TransactionStates(budget));
  for (const states of partitions) {
    for (let offset = 0; offset < 20; offset += 1) {
      const batch = stepBatch(offset % 2 === 0 ? "7:a" : "7:abort");
      batch.stamp(offset, 0);
      states.replay(batch);
    }
  }
  assert.deepEqual(partitions.map((states) => states.snapshotAt(20).aborted.length), [4, 1, 1]);
  partitions[0]!.trimBefore(16);
  assert.equal(budget.used, 4);
  for (const states of partitions) states.restore(NO_TRANSACTIONS);
  assert.equal(budget.used, 0);
});

test("decodeProducerSnapshot() round-trips the transaction trailer, which is omitted when empty", () => {
  const transactions = {
    open: [{ producerId: 7n, epoch: 2, firstOffset: 8, timestamp: NOW_MS }],
    aborted: [{ producerId: 9n, firstOffset: 4, markerOffset: 6 }],
    knownFrom: 3,
    nonTransactionalEnd: 10,
  };
  const bytes = encodeProducerSnapshot([], transactions);
  assert.deepEqual(decodeProducerSnapshot(bytes, 10), { states: [], transactions });
  assert.equal(decodeProducerSnapshot(bytes, 9), null);
  assert.equal(encodeProducerSnapshot([], NO_TRANSACTIONS).length, 10);
});

test("recovery does not trust an open transaction in a snapshot that is older than a compaction", async () => {
  const disk = new FaultyDisk();
  const log = await logWith("7:a", COMPACTED, disk);
  await log.checkpointAt(1);
  const old = `${DIRECTORY}/${"1".padStart(20, "0")}.snapshot`;
  const bytes = disk.bytesOf(old).slice();
  await appendSteps(log, "7:abort");
  await compact(log);
  assert.ok(!(await compact(log)).includes(1));
  await log.close();
  for (const name of await disk.list(DIRECTORY)) {
    if (name.endsWith(".snapshot")) await disk.remove(`${DIRECTORY}/${name}`);
  }
  await (await disk.open(old, "write")).close();
  disk.put(old, bytes);
  const { log: reopened } = await openLog(disk, COMPACTED);
  assert.equal(reopened.lastStableOffset, reopened.endOffset);
});

test("compaction removes a marker one pass after its records, and only once every replica has it", async () => {
  const log = await logWith("7:a 7:abort 7:b 7:commit", COMPACTED);
  assert.deepEqual(await compact(log), [1, 2, 3]);
  assert.deepEqual(await compact(log, 1), [1, 2, 3]);
  assert.deepEqual(await compact(log, 4), [2, 3]);
});

test("a committed read starts again if compaction removes a marker before the outcome is looked up", async () => {
  using _ = overrideLimits({ partitionAbortedMax: 0 });
  const log = await logWith("7:a 7:abort 7:b 7:commit 7:c 7:abort", COMPACTED);
  const read = log.read.bind(log);
  log.read = async (from, options) => {
    log.read = read;
    const batches = await read(from, options);
    await compact(log);
    await compact(log);
    return batches;
  };
  assert.deepEqual(await committedValues(log, 0, 1), ["b", "filler", "filler"]);
});

test("retention stops at the last stable offset", async () => {
  const log = await logWith("a 7:b c d", { segmentBytes: 90, retentionBytes: 0 });
  await log.applyRetention(NOW_MS);
  assert.equal(log.startOffset, 1);
});

test("the last stable offset is reported without the Raft control batches below it, also after a restart", async () => {
  const disk = new FaultyDisk();
  const log = await logWith("a", {}, disk);
  await store(log, buildVotersBatch([{ node: 1, incarnation: 0 }], NOW_MS));
  await appendSteps(log, "7:b c d");
  assert.equal(log.visibleEnd(log.lastStableOffset), 1);
  await log.close();
  const { log: reopened } = await openLog(disk);
  assert.equal(reopened.visibleEnd(reopened.lastStableOffset), 1);
});

test("fillGaps() aborts a follower's open transactions if the leader has trimmed their markers", async () => {
  const leader = await logWith("7:a 8:b c 7:commit d 8:e 8:commit");
  const [follower, other] = [await logWith("7:a 8:b"), await logWith("7:a 8:b c")];
  await leader.trimBefore(5);
  await replicate(leader, follower);
  assert.equal(follower.lastStableOffset, 7);
  assert.deepEqual(await committedValues(follower), ["e"]);
  // The follower has become the leader before its own trim, and splits the gap batch for a third replica.
  await replicate(follower, other);
  assert.equal(other.lastStableOffset, 7);
  assert.deepEqual(await committedValues(other), ["c", "e"]);
});

test("fillGaps() does not flag a gap that compaction left", async () => {
  const leader = await logWith("7:a k=1 k=2 7:commit", COMPACTED);
  const follower = await logWith("7:a");
  await compact(leader);
  await replicate(leader, follower);
  assert.ok(!(await readAll(follower)).some(isTrimmedGap));
  assert.deepEqual((await committedValues(follower)).slice(0, 2), ["a", "k=2"]);
});
