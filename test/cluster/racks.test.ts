/** Verifies that replicas are spread over racks, and that racks are known to every node and reported to clients. */
import { deepEqual, equal, match, ok } from "node:assert/strict";
import { test } from "node:test";
import type { Broker } from "../../src/broker/broker.ts";
import { OFFSETS_TOPIC } from "../../src/metadata/internal_topics.ts";
import { produce, values } from "../broker/broker_fixture.ts";
import { deepTest } from "../test_size.ts";
import { type OperatedNode, OperatorFixture } from "./operator_fixture.ts";

const LIST = "n1,n2,n3";
const NO_MEMBER = { memberId: "", instanceId: null, generation: -1 };
const POSITION = { topic: "orders", partition: 0, leaderEpoch: -1, metadata: "" };

/** Starts one node for each letter of `racks`. The first three bootstrap the cluster, and the others join it. */
async function start(world: OperatorFixture, racks: string): Promise<OperatedNode[]> {
  const nodes = [...racks.slice(0, 3)].map((rack, at) => world.launch(`n${at + 1}`, LIST, undefined, { rack }));
  for (const node of nodes) await world.ready(node);
  for (const rack of racks.slice(3)) {
    const name = `n${nodes.length + 1}`;
    nodes.push(await world.serve(name, `${LIST},${name}`, undefined, { rack }));
  }
  return nodes;
}

/** Each node's rack, in the order of the node ids, as this node reports them. */
function racksOf({ broker }: OperatedNode): string {
  const { nodes, down } = broker.describeCluster();
  return [...nodes, ...down].sort((one, other) => one.id - other.id).map(({ rack }) => rack ?? "-").join("");
}

/** Whether no reassignment is in progress and every partition of the topics keeps a quorum without any one rack. */
function toleratesRackLoss(node: OperatedNode, topics: Iterable<string>): boolean {
  const { nodes, down } = node.broker.describeCluster();
  const racks = new Map([...nodes, ...down].map(({ id, rack }) => [id, rack]));
  return node.broker.placement.moves().length === 0 &&
    [...topics].flatMap((topic) => node.broker.describeTopic(topic)!.partitions).every(({ replicas }) =>
      [...Map.groupBy(replicas, (id) => racks.get(id)).values()].every(({ length }) => 2 * length < replicas.length)
    );
}

test("a node's rack can change at a restart, and is known while it is down, even after a full restart", async () => {
  const world = new OperatorFixture();
  const [first, second, third] = await start(world, "abc");
  equal(racksOf(first!), "abc");
  const moved = await world.serve("n3", LIST, await world.stop(third!), { rack: "d" });
  await world.pass(3_000);
  const [, ...disks] = [await world.stop(moved), await world.stop(first!), await world.stop(second!)];
  const restarted = [world.launch("n1", LIST, disks[0], { rack: "a" }), world.launch("n2", LIST, disks[1])];
  for (const node of restarted) await world.ready(node);
  deepEqual(restarted.map(racksOf), ["a-d", "a-d"]);
});

deepTest(
  "internal topics spread over racks that join later, and balance and remove do so for other topics",
  async () => {
    const world = new OperatorFixture();
    const node = (await start(world, "aabbcc"))[0]!;
    await world.until(() => toleratesRackLoss(node, [OFFSETS_TOPIC]), "the internal topics to be spread");
    await world.done(node.broker.routed.createTopic("placed", { partitions: 2 }));
    await world.done(node.broker.routed.alterTopic("placed", { partitions: 4 }));
    equal(toleratesRackLoss(node, ["placed"]), true);

    await world.done(node.broker.routed.createTopic("manual", { assignment: [[1, 2, 3]] }));
    await world.send(node, "manual", "one");
    equal(toleratesRackLoss(node, ["manual"]), false);
    await world.done(node.broker.placement.balance(false));
    await world.until(() => toleratesRackLoss(node, ["manual", "placed"]), "the balance");
    await world.remove(node, 6);
    equal(toleratesRackLoss(node, ["manual", "placed", OFFSETS_TOPIC]), true);
  },
);

deepTest(
  "twelve nodes in three racks lose one rack and keep serving partitions, groups and metadata changes",
  async () => {
    const world = new OperatorFixture();
    // The cluster starts in one rack, so its voters and internal topics have to move.
    const nodes = await start(world, "aaaabbbbcccc");
    const survivor = nodes[11]!;
    const broker = survivor.broker.routed;
    await world.done(broker.createTopic("orders", { partitions: 12 }));
    const partitions = Array.from({ length: 12 }, (_, partition) => partition);
    const produceToAll = (topic: string, value: string) =>
      world.done(Promise.all(partitions.map((partition) => produce(broker as Broker, topic, value, partition))));
    const commit = (offset: number) =>
      world.done(broker.groups.commitOffsets("g", NO_MEMBER, [{ ...POSITION, offset }]));
    await produceToAll("orders", "before");
    await commit(1);
    await world.until(() => toleratesRackLoss(survivor, ["orders", OFFSETS_TOPIC]), "the topics to be spread");
    await world.pass(5_000);
    const { voters } = await world.done(broker.placement.status());
    ok(voters.filter((id) => id <= 4).length === 2 && voters.length === 5, `The voters are ${voters}`);

    for (const node of nodes.slice(0, 4)) world.crash(node, "lost");
    await world.pass(8_000);
    await produceToAll("orders", "after");
    for (const partition of partitions) {
      deepEqual(await world.done(values(broker as Broker, "orders", partition)), ["before", "after"]);
    }
    const committed = async () => JSON.stringify(await world.done(broker.groups.fetchOffsets("g", null)));
    match(await committed(), /"offset":1,/);
    await commit(2);
    match(await committed(), /"offset":2,/);
    await world.done(broker.createTopic("later", { partitions: 12 }));
    await produceToAll("later", "after");
    equal(toleratesRackLoss(survivor, ["later"]), true);
  },
);
