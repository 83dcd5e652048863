/** Verifies that a recovery from quorum loss keeps the most complete surviving replica of every partition. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Broker } from "../../src/broker/broker.ts";
import { OFFSETS_TOPIC } from "../../src/metadata/internal_topics.ts";
import { produce } from "../broker/broker_fixture.ts";
import type { FaultyDisk } from "../storage/faulty_disk.ts";
import { bySize, deepTest } from "../test_size.ts";
import { type OperatedNode, OperatorFixture, replicasOf } from "./operator_fixture.ts";

const listOf = (count: number): string => Array.from({ length: count }, (_, at) => `n${at + 1}`).join();

/** Creates topics with one partition on the given nodes and one record. */
async function createTopics(world: OperatorFixture, node: OperatedNode, topics: Record<string, number[]>) {
  for (const [topic, replicas] of Object.entries(topics)) {
    await world.done(node.broker.createTopic(topic, { assignment: [replicas] }));
    await world.send(node, topic, "old");
  }
  await world.pass(500);
}

/** Runs the documented procedure, with a power loss after each step, and starts the survivors on the named hosts. */
async function recoverTogether(world: OperatorFixture, disks: Record<string, FaultyDisk>): Promise<OperatedNode[]> {
  const reports: string[] = [];
  for (const [name, disk] of Object.entries(disks)) {
    const process = world.process(name, disk);
    reports.push(await world.prepare(process));
    disks[name] = world.crash(process, "lost");
  }
  for (const [name, disk] of Object.entries(disks)) {
    const process = world.process(name, disk);
    await world.recoverWith(process, reports.join("\n"));
    disks[name] = world.crash(process, "lost");
  }
  const nodes = Object.entries(disks).map(([name, disk]) => world.launch(name, Object.keys(disks).join(), disk));
  for (const node of nodes) await world.ready(node);
  await world.until(() => nodes.every(({ broker }) => broker.placement.moves().length === 0), "the reassignments");
  return nodes;
}

deepTest(
  "two survivors of four keep the partitions that only one of them has, and the longer of two logs",
  async () => {
    const world = new OperatorFixture();
    const nodes = await world.bootstrap(listOf(4));
    await createTopics(world, nodes[1], { first: [1, 3, 4], second: [2, 3, 4], both: [3, 2, 1], none: [3, 4] });
    const n1 = world.crash(nodes[1]);
    await world.pass(1_000);
    await world.send(nodes[2], "both", "missed");
    await createTopics(world, nodes[2], { late: [2, 3, 4] });
    const [n2] = [nodes[2], nodes[3], nodes[4]].map((node) => world.crash(node, "lost"));
    const [one, two] = await recoverTogether(world, { n1, n2: n2! }) as [OperatedNode, OperatedNode];
    const expected = { first: ["old"], second: ["old"], both: ["old", "missed"], late: ["old"], none: [] };
    for (const [topic, values] of Object.entries(expected)) {
      await world.send(two, topic, "new");
      assert.deepEqual(await world.read(one, topic), [...values, "new"], topic);
    }
    await world.serve("n3", listOf(3));
    for (const topic of ["first", "second", "both"]) await world.placed(one, topic, "1,2,5");
  },
);

deepTest("seven nodes that lose three recover partitions with two of five replicas left", async () => {
  const world = new OperatorFixture();
  const nodes: Record<number, OperatedNode> = await world.bootstrap(listOf(7));
  await createTopics(world, nodes[1]!, { wide: [5, 6, 7, 1, 2], intact: [1, 2, 3], gone: [5, 6, 7] });
  for (const id of [5, 6, 7]) world.crash(nodes[id]!);
  await world.pass(4_000);
  const disks: Record<string, FaultyDisk> = {};
  for (const id of [1, 2, 3, 4]) disks[`n${id}`] = await world.stop(nodes[id]!);
  const [node] = await recoverTogether(world, disks) as [OperatedNode];
  await world.placed(node, "wide", "1,2,3,4");
  assert.deepEqual([replicasOf(node, "intact"), node.broker.describeCluster().down], ["1,2,3", []]);
  assert.notEqual(node.broker.describeTopic(OFFSETS_TOPIC)!.partitions[0]!.leader, null);
  for (const topic of ["wide", "intact"]) assert.deepEqual(await world.read(node, topic), ["old"]);
  await world.send(node, "gone", "new");
});

deepTest("a longer log of an older epoch is truncated, not kept", async () => {
  const world = new OperatorFixture();
  const nodes = await world.bootstrap(listOf(5));
  await createTopics(world, nodes[1], { orders: [1, 2, 3] });
  for (const other of ["n2", "n3"]) world.networks.block("n1", other);
  for (const value of ["a", "b", "c", "d"]) produce(nodes[1].broker as Broker, "orders", value, 0).catch(() => {});
  await world.pass(200);
  const n1 = world.crash(nodes[1]);
  await world.pass(5_000);
  await world.send(nodes[2], "orders", "acknowledged");
  const [n2] = [nodes[2], nodes[3], nodes[4], nodes[5]].map((node) => world.crash(node));
  world.networks.unblockAll();
  const [one] = await recoverTogether(world, { n1, n2: n2! }) as [OperatedNode];
  await world.until(() => one.broker.describeTopic("orders")!.partitions[0]!.leader === 1);
  await world.pass(500);
  assert.deepEqual(await world.read(one, "orders"), ["old", "acknowledged"]);
});

deepTest("an observer of the metadata log can be the only survivor", async () => {
  const world = new OperatorFixture();
  const nodes = await world.bootstrap(listOf(3));
  const observer = await world.serve("n4", listOf(4));
  await createTopics(world, nodes[1], { orders: [1, 2, 4] });
  assert.deepEqual((await world.done(nodes[1].broker.placement.status())).voters, [1, 2, 3]);
  for (const node of [nodes[1], nodes[2], nodes[3]]) world.crash(node);
  const process = world.process("n4", world.crash(observer));
  await world.done(world.recover(process));
  assert.deepEqual(await world.read(await world.serve("n4", "n4", world.crash(process)), "orders"), ["old"]);
});

deepTest("the directory of a replaced node restores a partition, alone or with other survivors", async () => {
  const world = new OperatorFixture();
  const nodes = await world.bootstrap(listOf(4));
  await createTopics(world, nodes[1], { orders: [2, 3, 4] });
  const replaced = await world.stop(nodes[4]);
  const successor = await world.serve("n5", "n1,n5");
  await world.done(nodes[1].broker.placement.reassign("orders", [[0, [2, 3, 5]]]));
  await world.remove(nodes[1], 4);
  await createTopics(world, nodes[1], { later: [1, 2, 3] });
  const [n1] = [nodes[1], nodes[2], nodes[3], successor].map((node) => world.crash(node));

  const alone = world.process("n9", replaced.crash("kill"));
  await world.done(world.recover(alone));
  const single = await world.serve("n9", "n9", world.crash(alone));
  assert.deepEqual(await world.read(single, "orders"), ["old"]);
  world.crash(single);

  const [node] = await recoverTogether(world, { n1: n1!, n8: replaced }) as [OperatedNode];
  for (const topic of ["orders", "later"]) assert.deepEqual(await world.read(node, topic), ["old"]);
});

test("a prepared node does not start, and is recovered only with its own report", async () => {
  const world = new OperatorFixture();
  const nodes = await world.bootstrap(listOf(3));
  const [one, two] = [nodes[1], nodes[2]].map((node) => world.process(node.name, world.crash(node)));
  const [first, second] = [await world.prepare(one!), await world.prepare(two!)];
  await assert.rejects(world.recoverWith(one!, second), /Node 1 has no current report/);
  await assert.rejects(world.recoverWith(one!, `${first}\n${first}`), /two reports of node 1/);
  await assert.rejects(world.recoverWith(one!, `${first}\n{}`), /Report 2 is invalid/);
  await assert.rejects(world.done(world.recover(one!)), /Add --survivors/);
  await assert.rejects(world.serve("n1", listOf(3), world.crash(one!)), /prepared for a recovery/);
});

deepTest("a recovery with several survivors can be repeated after a power loss at any point", async () => {
  const setup = new OperatorFixture();
  const nodes = await setup.bootstrap(listOf(4));
  await createTopics(setup, nodes[1], { first: [1, 3, 4], second: [2, 3, 4], both: [1, 2, 3] });
  const processes = [nodes[1], nodes[2]].map((node) => setup.process(node.name, setup.crash(node)));
  const reports = `${await setup.prepare(processes[0]!)}\n${await setup.prepare(processes[1]!)}`;
  const images = processes.map(({ disk }) => {
    const taken: FaultyDisk[] = [];
    disk.before = () => void taken.push(disk.crash("lost"));
    return taken;
  });
  for (const process of processes) await setup.recoverWith(process, reports);
  const steps = bySize(1, 8, 100);
  for (let step = 0; step < steps; step++) {
    const world = new OperatorFixture(step);
    const started: OperatedNode[] = [];
    for (const [at, taken] of images.entries()) {
      const process = world.process(
        `n${at + 1}`,
        taken[Math.floor(taken.length * (step + 0.9) / steps)]!.crash("kill"),
      );
      await world.recoverWith(process, reports);
      started.push(world.launch(process.name, listOf(2), world.crash(process)));
    }
    for (const node of started) await world.ready(node);
    for (const topic of ["first", "second", "both"]) {
      await world.send(started[0]!, topic, "new");
      assert.deepEqual(await world.read(started[1]!, topic), ["old", "new"]);
    }
  }
});

deepTest("a node and its successor can both be survivors", async () => {
  const world = new OperatorFixture();
  const nodes = await world.bootstrap(listOf(3));
  await createTopics(world, nodes[1], { orders: [1, 2, 3] });
  const n8 = await world.stop(nodes[3]);
  const successor = world.launch("n3", listOf(3));
  await world.pass(4_000);
  await world.done(nodes[1].broker.placement.removeNode(3));
  await world.until(() => replicasOf(successor, "orders") === "1,2,4");
  const [n3] = [successor, nodes[1], nodes[2]].map((node) => world.crash(node));
  const [node] = await recoverTogether(world, { n3: n3!, n8 }) as [OperatedNode];
  // The partition had already left node 3. A successor on standby would be drained instead.
  assert.deepEqual([replicasOf(node, "orders"), await world.read(node, "orders")], ["4", ["old"]]);
});
