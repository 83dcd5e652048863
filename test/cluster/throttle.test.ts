/** Verifies that throttles limit reassignments and catch-up, but never a replica that a quorum needs. */
import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { test } from "node:test";
import type { Broker } from "../../src/broker/broker.ts";
import { produce } from "../broker/broker_fixture.ts";
import { type OperatedNode, OperatorFixture } from "./operator_fixture.ts";

const LIST = "n1,n2,n3";
const [LEADER_RATE, FOLLOWER_RATE] = ["leader.replication.throttled.rate", "follower.replication.throttled.rate"];
const RECORD_BYTES = 5_000;
/** One record per second. */
const RATE = String(RECORD_BYTES);

async function fill(world: OperatorFixture, { broker }: OperatedNode, partition: number, records: number) {
  for (let count = 0; count < records; count += 1) {
    await world.done(produce(broker.routed as Broker, "t", "x".repeat(RECORD_BYTES), partition));
  }
}

function setRate(
  world: OperatorFixture,
  { broker }: OperatedNode,
  node: number | null,
  name: string,
  rate: string | null,
) {
  return world.done(broker.alterBrokerConfig({ node, config: { [name]: rate }, replacesConfig: false }));
}

async function remainingOffsets(world: OperatorFixture, { broker }: OperatedNode): Promise<number> {
  const { moves } = await world.done(broker.placement.status());
  return moves.reduce((sum, move) => sum + (move.remainingOffsets ?? NaN), 0);
}

function assertBetween(value: number, min: number, max: number): void {
  ok(value >= min && value <= max, `${value} is not between ${min} and ${max}`);
}

for (const side of ["leader", "follower"]) {
  test(`${side}.replication.throttled.rate limits the sum of all reassignments until it is removed`, async () => {
    const world = new OperatorFixture();
    const nodes = await world.bootstrap(LIST);
    // One leader sends to two followers, or two leaders send to one follower.
    const [from, to, node] = side === "leader" ? [[1, 1], [2, 3], 1] : [[1, 2], [3, 3], 3];
    const config = { [`${side}.replication.throttled.replicas`]: `0:${node},1:${node}` };
    await world.done(nodes[1].broker.routed.createTopic("t", { assignment: from.map((id) => [id]), config }));
    for (const partition of [0, 1]) await fill(world, nodes[1], partition, 15);
    await setRate(world, nodes[1], node, `${side}.replication.throttled.rate`, RATE);
    await world.done(nodes[1].broker.placement.reassign("t", to.map((id, partition) => [partition, [id]])));
    await world.pass(10_000);
    assertBetween(await remainingOffsets(world, nodes[3]), 18, 23);

    await setRate(world, nodes[1], node, `${side}.replication.throttled.rate`, null);
    await world.pass(6_000);
    deepEqual(nodes[1].broker.placement.moves(), []);
  });
}

test("a voter is throttled only while it is out of sync and the quorum does not need it", async () => {
  const world = new OperatorFixture();
  const nodes = await world.bootstrap(LIST);
  const config = { "follower.replication.throttled.replicas": "*" };
  await world.done(nodes[1].broker.routed.createTopic("t", { assignment: [[1, 2, 3]], config }));
  await rejects(setRate(world, nodes[1], null, LEADER_RATE, "-1"), /Value must be at least 0/);
  await setRate(world, nodes[1], null, FOLLOWER_RATE, "1");
  const endOffsetOf = ({ broker }: OperatedNode) => broker.describeLocalReplicas(["t"]).get("t")![0]!.highWatermark;
  await fill(world, nodes[1], 0, 5);
  await world.pass(1_000);
  deepEqual([endOffsetOf(nodes[2]), endOffsetOf(nodes[3])], [5, 5]);

  const disk = await world.stop(nodes[3]);
  await fill(world, nodes[1], 0, 20);
  await world.pass(5_000);
  const returned = world.launch("n3", LIST, disk);
  await world.pass(5_000);
  assertBetween(endOffsetOf(returned), 0, 6);

  world.crash(nodes[2], "kill");
  const startUs = world.scheduler.nowUs;
  await fill(world, nodes[1], 0, 1);
  assertBetween(world.scheduler.nowUs - startUs, 0, 1_500_000);
});

test("the throttle of a removal survives the loss of its controller, and ends with the removal", async () => {
  const world = new OperatorFixture();
  const nodes = await world.bootstrap(LIST);
  const controller = nodes[1].broker.describeCluster().controller as 1 | 2 | 3;
  const [leaving, staying] = ([1, 2, 3] as const).filter((id) => id !== controller) as [1 | 2, 2 | 3];
  const { placement } = nodes[staying].broker;
  await world.done(nodes[staying].broker.routed.createTopic("t", { assignment: [[leaving]] }));
  await fill(world, nodes[staying], 0, 20);
  await world.done(placement.throttle(RECORD_BYTES));
  await world.serve(`n${controller}`, LIST, await world.stop(nodes[controller]));
  await world.done(placement.removeNode(leaving));
  await world.pass(10_000);
  assertBetween(await remainingOffsets(world, nodes[staying]), 9, 14);

  await world.remove(nodes[staying], leaving);
  await world.pass(6_000);
  equal((await world.done(placement.status())).throttle, null);
});
