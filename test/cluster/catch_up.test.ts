/** Verifies what a leader spends on followers that are behind. */
import { deepEqual, equal, ok } from "node:assert/strict";
import { test } from "node:test";
import { ReplicatedLog } from "../../src/cluster/replicated_log.ts";
import { LIMITS } from "../../src/base/limits.ts";
import { Progress } from "../../src/raft/progress.ts";
import { SegmentStorage } from "../../src/storage/segments/segment_storage.ts";
import { overrideLimits } from "../override_limits.ts";
import { OperatorFixture } from "./operator_fixture.ts";
import { deepTest } from "../test_size.ts";

test("a leader builds no snapshots for an unreachable follower", async () => {
  const world = new OperatorFixture();
  const nodes = await world.bootstrap("n1,n2,n3", { retentionCheckMs: 1_000 });
  const { broker } = nodes[1];
  await world.done(broker.routed.createTopic("events", { assignment: [[1, 2, 3]] }));
  await world.pass(1_000);
  await world.send(nodes[1], "events", "before the crash");
  world.crash(nodes[3]);
  await world.pass(1_000);
  await world.send(nodes[1], "events", "after the crash");
  await world.pass(10_000);
  await world.done(broker.deleteRecordsBefore("events", 0, broker.ownPartitions("events")[0]!.highWatermark));

  const { takeSnapshot } = ReplicatedLog.prototype;
  let snapshots = 0;
  ReplicatedLog.prototype.takeSnapshot = function () {
    snapshots += 1;
    return takeSnapshot.call(this);
  };
  try {
    await world.pass(10_000);
    const whileIdle = snapshots;
    for (let index = 0; index < 10; index++) await world.done(broker.offsetFor("events", 0, "latest"));
    deepEqual({ whileIdle, forListOffsets: snapshots - whileIdle }, { whileIdle: 0, forListOffsets: 0 });
  } finally {
    ReplicatedLog.prototype.takeSnapshot = takeSnapshot;
  }
});

test("Progress backs off between snapshots until the follower has installed one", () => {
  const follower = new Progress({ node: 2, incarnation: 0 }, 0, 0);
  const sentMs: number[] = [];
  for (let nowMs = 0; nowMs <= 15_000; nowMs += 100) {
    follower.lastReplyMs = nowMs;
    if (follower.tryBeginSnapshot(10, nowMs)) sentMs.push(nowMs);
  }
  deepEqual(sentMs, [0, 100, 300, 700, 1_500, 3_100, 6_300, 10_300, 14_300]);
  follower.matched(10);
  ok(follower.tryBeginSnapshot(20, 15_000));
});

deepTest("a leader reads each batch once for a follower that is behind in many partitions", async () => {
  using _ = overrideLimits({ peerUnsentBytesMax: 30_000, tailCacheBytesMax: 1, tailCacheUnsentBytesMax: 1 });
  const partitions = 30;
  const world = new OperatorFixture();
  const nodes = await world.bootstrap("n1,n2,n3");
  const { broker } = nodes[1];
  await world.done(broker.routed.createTopic("events", { assignment: new Array(partitions).fill([1, 2, 3]) }));
  await world.pass(1_000);
  const disk = await world.stop(nodes[3]);
  for (let partition = 0; partition < partitions; partition++) {
    for (const size of [20_000, 1]) {
      const record = { key: null, value: new Uint8Array(size), headers: [] };
      await world.done(broker.produceRecords("events", [{ record, partition }], { acks: "all" }));
    }
  }

  const { read } = SegmentStorage.prototype;
  let [largeBatches, inFlight, inFlightMax] = [0, 0, 0];
  SegmentStorage.prototype.read = async function (...args) {
    if (!this.name.includes("events-")) return await read.apply(this, args);
    inFlightMax = Math.max(inFlightMax, ++inFlight);
    const batches = await read.apply(this, args);
    inFlight -= 1;
    largeBatches += batches.filter(({ sizeBytes }) => sizeBytes > 20_000).length;
    return batches;
  };
  try {
    await world.serve("n3", "n1,n2,n3", disk);
  } finally {
    SegmentStorage.prototype.read = read;
  }
  equal(largeBatches, partitions);
  ok(inFlightMax <= LIMITS.raftCatchUpReadsMax, `${inFlightMax} concurrent reads`);
});
