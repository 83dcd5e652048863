import { deepEqual, equal } from "node:assert/strict";
import { OperatorFixture } from "./operator_fixture.ts";
import { deepTest } from "../test_size.ts";

deepTest("a node without a replica learns of a new leader that is elected while its peer queue is full", async () => {
  const world = new OperatorFixture();
  const nodes = await world.bootstrap("n1,n2,n3,n4");
  const { broker } = nodes[2];
  await world.done(broker.routed.createTopic("idle", { assignment: [[1, 2, 3]] }));
  await world.done(broker.routed.createTopic("bulk", { assignment: new Array(12).fill([2, 3, 4]) }));
  await world.pass(2_000);
  await world.done(broker.placement.reassign("idle", [[0, [2, 1, 3]]]));
  await world.send(nodes[4], "idle", "one");
  await world.pass(1_000);

  // Queue 48 MB for the paused node.
  nodes[4].gate.stop();
  const record = { key: null, value: new Uint8Array(1_000_000), headers: [] };
  for (let index = 0; index < 48; index++) {
    await world.done(broker.produceRecords("bulk", [{ record, partition: index % 12 }], { acks: "all" }));
  }
  equal(await world.done(broker.placement.electPreferred("idle", 0)), "elected");
  await world.pass(2_000);
  nodes[4].gate.resume();

  await world.pass(5_000);
  const leaders = ([1, 2, 3, 4] as const).map((id) => nodes[id].broker.describeTopic("idle")!.partitions[0]!.leader);
  const sent = await world.send(nodes[4], "idle", "two").then(() => "stored", (error: Error) => error.message);
  deepEqual({ leaders, sent }, { leaders: [2, 2, 2, 2], sent: "stored" });
});
