/**
 * Known bug: once the log start offset has passed a follower that is down, the leader builds and encodes a snapshot of
 * all producer state on every heartbeat and every ListOffsets request, and then discards it. The cost grows with the
 * number of producers.
 */
import { deepEqual } from "node:assert/strict";
import { test } from "node:test";
import { ReplicatedLog } from "../../src/cluster/replicated_log.ts";
import { OperatorFixture } from "../cluster/operator_fixture.ts";

test("a leader builds no snapshots for an unreachable follower", { todo: true }, async () => {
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
