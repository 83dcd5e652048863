/** Verifies that the operator procedures in docs/cluster.md complete and lose no records. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { PlatformError } from "../../src/base/errors.ts";
import { LIMITS } from "../../src/base/limits.ts";
import type { Broker } from "../../src/broker/broker.ts";
import { OFFSETS_TOPIC } from "../../src/metadata/internal_topics.ts";
import { produce } from "../broker/broker_fixture.ts";
import type { FaultyDisk } from "../storage/faulty_disk.ts";
import { bySize, deepTest } from "../test_size.ts";
import { type OperatedNode, OperatorFixture, replicasOf } from "./operator_fixture.ts";

const THREE = "n1,n2,n3";
const FIVE = "n1,n2,n3,n4,n5";
/** Longer than any election and than one reconciliation round of the controller. */
const SETTLE_MS = 4_000;
const TOPICS = { orders: {}, tree: { "storage.engine": "lsm" }, quick: { durability: "os" } };

/** The disk of a standalone broker with one record in each topic. */
async function standaloneDisk(world: OperatorFixture, name = "n1", nodeId = 1): Promise<FaultyDisk> {
  const standalone = await world.serve(name, null, undefined, { nodeId });
  for (const [topic, config] of Object.entries(TOPICS)) {
    await world.done(standalone.broker.createTopic(topic, { config }));
    await world.send(standalone, topic, "old");
  }
  return world.crash(standalone);
}

async function failureOf(world: OperatorFixture, node: OperatedNode): Promise<string> {
  await world.until(() => node.failure !== null, "a startup failure");
  world.crash(node);
  return node.failure!;
}

test("expansion: a standalone broker grows to three nodes, and its fsync topics survive its loss", async () => {
  const world = new OperatorFixture();
  const disk = await standaloneDisk(world, "n3", 5);
  const others = [world.launch("n1", THREE), world.launch("n2", THREE)];
  const first = await world.serve("n3", THREE, disk);
  await world.placed(first, "orders", "5,6,7");
  await world.placed(first, OFFSETS_TOPIC, "5,6,7");
  assert.deepEqual([replicasOf(others[0]!, "quick"), await world.read(others[0]!, "quick")], ["5", ["old"]]);
  world.crash(first);
  await world.pass(500);
  for (const topic of ["orders", "tree"]) {
    await world.send(others[0]!, topic, "new");
    assert.deepEqual(await world.read(others[1]!, topic), ["old", "new"]);
  }
  await world.done(others[0]!.broker.deleteTopic("quick"));
});

deepTest(
  "expansion: one node stays sole voter until a third joins; only topics with default replication grow, once",
  async () => {
    const world = new OperatorFixture();
    const first = await world.serve("n1", THREE, await standaloneDisk(world));
    const second = await world.serve("n2", THREE);
    await world.pass(SETTLE_MS);
    const disk = world.crash(second);
    await world.pass(SETTLE_MS);
    await world.send(first, "later", "one");
    await world.done(first.broker.createTopic("single", { replicas: 1 }));
    const third = world.launch("n3", THREE);
    await world.pass(SETTLE_MS);
    await world.send(first, "orders", "new");
    await world.serve("n2", THREE, disk);
    // The third node's replicas become voters only now.
    await world.ready(third);
    await world.placed(first, "later", "1,2,3");
    await world.done(first.broker.placement.reassign("orders", [[0, [2]]]));
    await world.placed(first, "orders", "2");
    await world.pass(SETTLE_MS);
    assert.deepEqual([replicasOf(first, "orders"), replicasOf(first, "single")], ["2", "1"]);
    assert.deepEqual(await world.read(first, "orders"), ["old", "new"]);
  },
);

deepTest("expansion: a broker whose metadata log starts with a snapshot grows to three nodes", async () => {
  const world = new OperatorFixture();
  const standalone = await world.serve("n1", null, await standaloneDisk(world));
  for (let change = 0; change <= LIMITS.metadataRecordsBeforeSnapshot; change++) {
    await world.done(standalone.broker.alterTopic("orders", { config: { "retention.ms": String(1e9 + change) } }));
  }
  await world.serve("n1", THREE, await world.stop(standalone));
  await world.serve("n2", THREE);
  const third = await world.serve("n3", THREE);
  await world.placed(third, "orders", "1,2,3");
  assert.equal(third.broker.describeCluster().nodes.length, 3);
});

/** Simulates a power loss before each disk operation of `work` and passes the resulting disks to `check`. */
async function losePower(
  base: FaultyDisk,
  work: (world: OperatorFixture, disk: FaultyDisk) => Promise<unknown>,
  check: (world: OperatorFixture, disk: FaultyDisk) => Promise<void>,
): Promise<void> {
  const disk = base.crash("kill");
  const images: FaultyDisk[] = [];
  disk.before = () => void images.push(disk.crash("lost"));
  await work(new OperatorFixture(), disk);
  assert.ok(images.length > 20, `only ${images.length} disk operations`);
  for (let at = 0; at < images.length; at += bySize(13, 13, 1)) await check(new OperatorFixture(at), images[at]!);
}

deepTest("expansion: a power loss while a standalone broker becomes a cluster node loses nothing", async () => {
  await losePower(
    await standaloneDisk(new OperatorFixture()),
    (world, disk) => world.serve("n1", THREE, disk),
    async (world, disk) => {
      const node = await world.serve("n1", THREE, disk);
      for (const topic of ["orders", "tree"]) assert.deepEqual(await world.read(node, topic), ["old"]);
    },
  );
});

deepTest("bootstrap rejects mismatched data directories and leaves them unchanged", async () => {
  const world = new OperatorFixture();
  const [one, other] = [await standaloneDisk(world), await standaloneDisk(world, "n2")];
  const copy = one.crash("kill");
  const first = await world.serve("n1", THREE, one);
  assert.match(await failureOf(world, world.launch("n2", THREE, other)), /and n1:9094 .* both have data/);
  assert.match(await failureOf(world, world.launch("n2", THREE, copy)), /this directory is a copy/);
  assert.deepEqual(await world.read(await world.serve("n8", null, other.crash("kill")), "orders"), ["old"]);
  await world.serve("n2", THREE);
  const foreignDisk = world.crash(await world.serve("n3", "n3"));
  const { clusterId } = first.broker.describeCluster();
  assert.match(
    await failureOf(world, world.launch("n3", THREE, foreignDisk)),
    new RegExp(`/data belongs to cluster \\S+, but n1:9094 is in cluster ${clusterId}. Use another`),
  );
});

deepTest(
  "node replacement: a new node reuses a dead node's address, and the removed node is rejected when it returns",
  async () => {
    const world = new OperatorFixture();
    const nodes = await world.bootstrap(THREE);
    await world.done(nodes[1].broker.createTopic("single", { assignment: [[2]] }));
    await world.send(nodes[1], "orders", "old");
    const disk = world.crash(nodes[2]);
    await world.pass(SETTLE_MS);
    await assert.rejects(world.remove(nodes[1], 9), /Node 9 does not exist\. The cluster has nodes 1, 2, 3/);
    await assert.rejects(world.remove(nodes[1], 2), /it is down and has the only replica of single-0/);
    await world.done(nodes[1].broker.deleteTopic("single"));
    await assert.rejects(world.remove(nodes[1], 2), /orders has 3 replicas, but only 2 node\(s\) would remain/);
    const fresh = world.launch("n2", THREE);
    await world.until(() => fresh.broker?.describeCluster().controller > 0, "the empty node to join");
    await world.remove(fresh, 2);
    await world.ready(fresh);
    assert.deepEqual([replicasOf(fresh, "orders"), replicasOf(fresh, OFFSETS_TOPIC)], ["1,3,4", "1,3,4"]);
    assert.match(await failureOf(world, world.launch("n5", THREE, disk)), /^Node 2 was removed .* To join again/);
    world.crash(nodes[1]);
    await world.pass(SETTLE_MS);
    await world.send(fresh, "later", "one");
    assert.deepEqual(await world.read(fresh, "orders"), ["old"]);
  },
);

deepTest("node removal: five nodes shrink to one, although each removed controller loses power midway", async () => {
  const world = new OperatorFixture();
  const nodes: Record<number, OperatedNode> = await world.bootstrap(FIVE);
  await world.placed(nodes[1]!, OFFSETS_TOPIC, "1,2,3,4,5");
  await world.done(nodes[1]!.broker.createTopic("orders", { assignment: [[1]] }));
  await world.send(nodes[1]!, "orders", "old");
  let ids = [1, 2, 3, 4, 5];
  while (ids.length > 1) {
    const { controller } = nodes[ids[0]!]!.broker.describeCluster();
    ids = ids.filter((id) => id !== controller);
    await world.done(nodes[controller]!.broker.placement.removeNode(controller));
    await world.pass(300 * ids.length);
    const restarted = world.launch(`n${controller}`, FIVE, world.crash(nodes[controller]!, "lost"));
    assert.match(await failureOf(world, restarted), /was removed/);
    assert.deepEqual(await world.read(nodes[ids[0]!]!, "orders"), ["old"]);
  }
  await assert.rejects(world.remove(nodes[ids[0]!]!, ids[0]!), /it is the last node/);
});

deepTest(
  "balance gives a new node its share; a dry run and a second run move nothing",
  async () => {
    const world = new OperatorFixture();
    const { 1: first } = await world.bootstrap(THREE);
    await world.done(first.broker.createTopic("orders", { partitions: 4 }));
    await world.send(first, "orders", "old");
    await world.serve("n4", "n1,n4");
    const { placement } = first.broker;
    const proposed = await world.done(placement.balance(true));
    assert.deepEqual(placement.moves(), []);
    assert.deepEqual(await world.done(placement.balance(false)), proposed);
    await world.until(() => placement.moves().length === 0);
    const placed = first.broker.describeTopic("orders")!.partitions.map(({ replicas }) => replicas);
    assert.equal(placed.flat().sort().join(""), "111222333444");
    assert.deepEqual(await world.done(placement.balance(false)), []);
    assert.deepEqual(await world.read(first, "orders"), ["old"]);
  },
);

deepTest(
  "without a metadata quorum, produce continues, and metadata changes and joins report the missing nodes",
  async () => {
    const world = new OperatorFixture();
    const nodes = await world.bootstrap(THREE);
    await world.done(nodes[1].broker.createTopic("single", { assignment: [[1]] }));
    for (const node of [nodes[2], nodes[3]]) world.crash(node);
    await world.pass(SETTLE_MS);
    await world.send(nodes[1], "single", "one");
    const missing = /Down: node 2 \(n2:9092\), node 3 \(n3:9092\)/;
    await assert.rejects(world.done(nodes[1].broker.createTopic("more")), missing);
    const { lines } = world.launch("n4", "n1,n4");
    await world.until(() => missing.test(lines.join()));
    await world.pass(LIMITS.forwardTimeoutMs);
    const { nodes: seen, viewAgeMs } = await world.done(nodes[1].broker.placement.status());
    assert.deepEqual(seen.map(({ downMs }) => downMs && downMs > LIMITS.forwardTimeoutMs), [null, true, true]);
    assert.ok(viewAgeMs > LIMITS.forwardTimeoutMs);
  },
);

deepTest("a token is valid on every node once created, and on none once revoked", async () => {
  const world = new OperatorFixture();
  const nodes = await world.bootstrap(THREE, { secretFile: "/secret" });
  const known = (): number[] => [nodes[2], nodes[3]].map(({ broker }) => broker.security.tokens().length);
  const { security } = nodes[1].broker;
  const rules = [{ permission: "allow", operation: "read", resource: "topic", pattern: "literal", name: "a" }] as const;
  await world.done(security.createToken({ name: "app", rules, expiresMs: null }));
  assert.deepEqual(known(), [1, 1]);
  await world.done(security.revokeToken(security.tokens()[0]!.id));
  assert.deepEqual(known(), [0, 0]);
});

deepTest("a node whose replica has failed forwards requests to the new leader", async () => {
  const world = new OperatorFixture();
  const nodes = await world.bootstrap(THREE);
  await world.done(nodes[1].broker.createTopic("orders", { assignment: [[1, 2, 3]] }));
  await world.send(nodes[1], "orders", "old");
  nodes[1].disk.before = ({ operation, path }) => {
    if (operation === "sync" && path.includes("orders-0")) throw new PlatformError("io", operation, path);
  };
  await world.send(nodes[1], "orders", "outcome unknown").catch(() => {});
  await world.pass(SETTLE_MS);
  for (const node of [nodes[2], nodes[1]]) await world.send(node, "orders", node.name);
  assert.deepEqual((await world.read(nodes[1], "orders")).slice(-2), ["n2", "n1"]);
});

deepTest(
  "produce latency stays below one heartbeat interval while a cluster grows, is balanced and shrinks",
  async () => {
    for (let seed = 1; seed <= bySize(1, 1, 20); seed++) {
      const world = new OperatorFixture(seed);
      const first = await world.serve("n1", THREE, await standaloneDisk(world));
      await world.done(first.broker.alterTopic("orders", { partitions: 3 }));
      await world.done(first.broker.deleteTopic("quick"));
      const { broker, clock } = await world.serve("n2", THREE);
      await world.done(produce(broker.routed as Broker, "orders", "first", 0));
      let longestMs = 0;
      const send = async (partition: number): Promise<void> => {
        const sinceMs = clock.monotonicMs();
        await produce(broker.routed as Broker, "orders", "more", partition).catch((error) =>
          assert.ok(error.definition.retryable)
        );
        longestMs = Math.max(longestMs, clock.monotonicMs() - sinceMs);
        clock.after(100, () => void send(partition));
      };
      for (const partition of [0, 1, 2]) void send(partition);
      await world.serve("n3", THREE);
      await world.placed(first, "orders", "1,2,3");
      const last = await world.serve("n4", "n1,n4");
      await world.done(broker.placement.balance(false));
      await world.until(() => broker.placement.moves().length === 0);
      await world.remove(last, seed % 2 === 1 ? 1 : 3);
      await world.pass(SETTLE_MS);
      assert.ok(longestMs < LIMITS.raftHeartbeatMs, `seed ${seed}: ${longestMs} ms of simulated time`);
    }
  },
);

/** Returns the disk of node 3, which lacks the last record, and the disks of the two lost nodes. */
async function lastOfThree(
  world: OperatorFixture,
): Promise<{ left: FaultyDisk; lost: FaultyDisk[]; producerId: bigint }> {
  const nodes = await world.bootstrap(THREE);
  await world.done(nodes[1].broker.createTopic("single", { assignment: [[1]] }));
  await world.done(nodes[1].broker.createTopic("tree", { config: TOPICS.tree }));
  for (const topic of ["orders", "tree", "single"]) await world.send(nodes[1], topic, "old");
  await world.pass(500);
  const left = await world.stop(nodes[3]);
  await world.pass(500);
  await world.send(nodes[1], "orders", "missed");
  const producerId = await world.done(nodes[1].broker.allocateProducerId());
  return { left, lost: [world.crash(nodes[1]), world.crash(nodes[2])], producerId };
}

deepTest(
  "unsafe recovery: the last of three nodes reports possible data loss, continues alone and expands again",
  async () => {
    const world = new OperatorFixture();
    const { left, lost, producerId } = await lastOfThree(world);
    const process = world.process("n3", left);
    assert.equal(await world.done(world.recover(process, [], false)), null);
    await assert.rejects(
      world.done(world.recover(process, [3])),
      /Node 3 is not a peer of node \d\. Its peers are 1, 2/,
    );
    const plan = (await world.done(world.recover(process)))!;
    const kept = Object.fromEntries(plan.partitions.map(({ topic, kept }) => [topic, kept]));
    assert.deepEqual([plan.lost, kept["orders"], kept["tree"], kept["single"]], [[1, 2], 1, 1, "no_replica"]);
    const node = await world.serve("n3", THREE, world.crash(process, "lost"));
    await assert.rejects(world.done(world.recover(node)), /in use by another broker/);
    for (const returned of lost.map((disk, at) => world.launch(`n${at + 1}`, THREE, disk))) {
      assert.match(await failureOf(world, returned), /was removed/);
    }
    for (const topic of ["orders", "tree", "single"]) await world.send(node, topic, "new");
    assert.deepEqual(await world.read(node, "single"), ["new"]);
    assert.ok(await world.done(node.broker.allocateProducerId()) > producerId);
    const fresh = await world.serve("n1", THREE);
    await world.serve("n2", THREE);
    await world.placed(node, "orders", "3,4,5");
    world.crash(node);
    await world.pass(SETTLE_MS);
    for (const topic of ["orders", "tree"]) assert.deepEqual(await world.read(fresh, topic), ["old", "new"]);
  },
);

deepTest("unsafe recovery can be repeated after a power loss interrupts it", async () => {
  const { left } = await lastOfThree(new OperatorFixture());
  await losePower(left, (world, disk) => world.done(world.recover(world.process("n3", disk))), async (world, disk) => {
    const process = world.process("n3", disk);
    await world.done(world.recover(process));
    const node = await world.serve("n3", THREE, world.crash(process));
    await world.send(node, "single", "new");
    for (const topic of ["orders", "tree"]) assert.deepEqual(await world.read(node, topic), ["old"]);
  });
});

deepTest("unsafe recovery after losing two of five nodes affects only the partition that lost its quorum", async () => {
  const world = new OperatorFixture();
  const nodes = await world.bootstrap(FIVE);
  await world.placed(nodes[1], OFFSETS_TOPIC, "1,2,3,4,5");
  await world.done(nodes[1].broker.createTopic("orders", { assignment: [[3, 4, 5], [2, 3, 4]] }));
  await world.send(nodes[1], "orders", "old");
  for (const node of [nodes[4], nodes[5]]) world.crash(node);
  await world.pass(SETTLE_MS);
  assert.equal(nodes[1].broker.describeTopic("orders")!.partitions[0]!.leader, null);
  await assert.rejects(world.remove(nodes[1], 4), /orders-0 has no quorum without nodes 4, 5/);
  for (const id of [4, 5]) await world.done(nodes[1].broker.placement.fenceNode(id));
  const process = world.process("n3", await world.stop(nodes[3]));
  await assert.rejects(world.done(world.recover(process, [2, 4, 5])), /the metadata log has no quorum/);
  const plan = await world.done(world.recover(process, [4, 5]));
  assert.deepEqual(plan!.partitions, [{ topic: "orders", partition: 0, kept: 1, node: 3 }]);
  await world.serve("n3", FIVE, world.crash(process));
  await world.pass(SETTLE_MS);
  for (const id of [4, 5]) await world.done(nodes[1].broker.placement.removeNode(id));
  await world.until(() => nodes[1].broker.describeCluster().down.length === 0, "the removal of both nodes");
  assert.deepEqual([replicasOf(nodes[1], "orders"), await world.read(nodes[1], "orders")], ["1,2,3", ["old"]]);
});
