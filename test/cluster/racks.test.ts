/** Verifies that replicas are spread over racks, and that racks are known to every node and reported to clients. */
import { deepEqual, equal } from "node:assert/strict";
import { test } from "node:test";
import { INTERNAL_TOPICS } from "../../src/metadata/internal_topics.ts";
import { deepTest } from "../test_size.ts";
import { type OperatedNode, OperatorFixture } from "./operator_fixture.ts";

const LIST = "n1,n2,n3";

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
    await world.until(() => toleratesRackLoss(node, INTERNAL_TOPICS), "the internal topics to be spread");
    await world.done(node.broker.routed.createTopic("placed", { partitions: 2 }));
    await world.done(node.broker.routed.alterTopic("placed", { partitions: 4 }));
    equal(toleratesRackLoss(node, ["placed"]), true);

    await world.done(node.broker.routed.createTopic("manual", { assignment: [[1, 2, 3]] }));
    await world.send(node, "manual", "one");
    equal(toleratesRackLoss(node, ["manual"]), false);
    await world.done(node.broker.placement.balance(false));
    await world.until(() => toleratesRackLoss(node, ["manual", "placed"]), "the balance");
    await world.remove(node, 6);
    equal(toleratesRackLoss(node, ["manual", "placed", ...INTERNAL_TOPICS]), true);
  },
);
