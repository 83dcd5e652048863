/** Verifies that corruption on a minority loses no acknowledged record, and is repaired without an operator. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { SentinelError } from "../../src/base/errors.ts";
import type { NodeId } from "../../src/base/ids.ts";
import type { Broker } from "../../src/broker/broker.ts";
import type { Disk } from "../../src/platform/disk.ts";
import { produce, values } from "../broker/broker_fixture.ts";
import { SeededRandom } from "../seeded_random.ts";
import { deepTest } from "../test_size.ts";
import { TestCluster } from "./cluster_fixture.ts";
import { corrupt } from "./corrupt_file.ts";

const ONE_INTERNAL_PARTITION = { offsetsTopicPartitions: 1 };

/** Retries until some node serves the request. */
async function onAnyNode<Result>(cluster: TestCluster, run: (broker: Broker) => Promise<Result>): Promise<Result> {
  for (let attempt = 0;; attempt += 1) {
    try {
      return await run(cluster.brokers[attempt % cluster.brokers.length]!);
    } catch (thrown) {
      if (!(thrown instanceof SentinelError) || !thrown.definition.retryable) throw thrown;
    }
    await new Promise((resolve) => setTimeout(resolve, 5));
  }
}

const send = (cluster: TestCluster, value: string) => onAnyNode(cluster, (node) => produce(node, "orders", value, 0));

const readAll = (cluster: TestCluster) => onAnyNode(cluster, (node) => values(node, "orders"));

/** The leader of `orders`, then its followers. */
function rolesOf(cluster: TestCluster): [NodeId, NodeId, NodeId] {
  const leader = cluster.brokers[0]!.describeTopic("orders")!.partitions[0]!.leader!;
  return [leader, leader % 3 + 1, (leader + 1) % 3 + 1];
}

/** Writes "first" to `orders`, stops a follower, and writes "acknowledged". Returns leader, follower and stopped node. */
async function leaveOneReplicaBehind(cluster: TestCluster): Promise<[NodeId, NodeId, NodeId]> {
  await cluster.createTopic("orders");
  await send(cluster, "first");
  const roles = rolesOf(cluster);
  await cluster.stopNode(roles[2]);
  await send(cluster, "acknowledged");
  return roles;
}

const kill = (cluster: TestCluster, node: NodeId) => cluster.crashNode(node, "kill", new SeededRandom(1));

async function problemsAt(broker: Broker): Promise<string[]> {
  return (await broker.placement.status()).troubles.map(({ topic, node, detail }) => `${topic} ${node}: ${detail}`);
}

async function untilProblems(broker: Broker, condition: (problems: string[]) => boolean): Promise<void> {
  while (!condition(await problemsAt(broker))) await new Promise((resolve) => setTimeout(resolve, 5));
}

const quarantined = async (disk: Disk) => (await disk.list("/data")).filter((name) => name.endsWith("-stray"));

for (const [storageEngine, directory] of [["log", "/data/orders-0"], ["lsm", "/data/tree"]] as const) {
  test(`${storageEngine}: a follower with a corrupt tail does not help a stale replica to become the leader`, async () => {
    // The journal would restore the record. `journal_procedures.test.ts` corrupts both copies.
    await using cluster = await TestCluster.start(3, { storageEngine, journalBytes: 0, ...ONE_INTERNAL_PARTITION });
    const [leader, follower, stale] = await leaveOneReplicaBehind(cluster);
    await kill(cluster, follower);
    await corrupt(cluster.diskOf(follower), directory, "acknowledged");
    await cluster.stopNode(leader);
    for (const node of [follower, stale]) await cluster.startNode(node);
    // The two nodes have elected a controller, so they have also had time to elect a partition leader.
    await cluster.until(() => cluster.brokers.every(({ isReady }) => isReady));
    const waits = new RegExp(`^orders ${follower}: .* elected without node ${leader}$`);
    assert.equal((await problemsAt(cluster.broker(stale))).filter((problem) => waits.test(problem)).length, 1);
    await assert.rejects(produce(cluster.broker(stale), "orders", "rejected", 0), { code: "not_leader" });

    await cluster.startNode(leader);
    assert.deepEqual(await readAll(cluster), ["first", "acknowledged"]);
    await untilProblems(cluster.broker(stale), (problems) => problems.length === 0);
  });

  deepTest(
    `${storageEngine}: after torn tails on all nodes, the most complete log wins without an operator`,
    async () => {
      await using cluster = await TestCluster.start(3, { storageEngine, ...ONE_INTERNAL_PARTITION });
      await cluster.createTopic("orders");
      await send(cluster, "acknowledged");
      await Promise.all([1, 2, 3].map((node) => kill(cluster, node)));
      for (const disk of [1, 2, 3].map((node) => cluster.diskOf(node))) {
        for (const each of [directory, "/data/__cluster_metadata-0"]) {
          const file = await disk.open(
            `${each}/${(await disk.list(each)).find((name) => name.endsWith(".log"))}`,
            "write",
          );
          await file.writeAt(await file.sizeBytes(), [Uint8Array.of(0, 0, 7)]);
          await file.close();
        }
      }
      for (const node of [1, 2]) await cluster.startNode(node);
      await untilProblems(
        cluster.broker(1),
        (problems) => problems.some((each) => /^__cluster_meta.* node 3$/.test(each)),
      );
      await cluster.startNode(3);
      await cluster.until(() => cluster.brokers.every(({ isReady }) => isReady));
      assert.deepEqual(await readAll(cluster), ["acknowledged"]);
      await untilProblems(cluster.broker(1), (problems) => problems.length === 0);
    },
  );

  deepTest(`${storageEngine}: corruption that the scrubber finds is repaired without a restart`, async () => {
    const scrubs = { scrubBytesPerSecond: 2 ** 30, scrubCheckMs: 50, scrubPeriodMs: 50 };
    await using cluster = await TestCluster.start(3, { storageEngine, ...scrubs, ...ONE_INTERNAL_PARTITION });
    await cluster.controller.createTopic("orders", { config: { "segment.bytes": "200" } });
    const sent = ["oldest", ...Array.from({ length: 5 }, (_, at) => `later ${at}`)];
    for (const value of sent) await send(cluster, value);
    const [, follower, other] = rolesOf(cluster);
    await cluster.until(() => cluster.broker(follower).ownPartitions("orders")[0]!.highWatermark === sent.length);
    // A clean shutdown flushes the LSM store into tables.
    await cluster.stopNode(follower);
    const broker = await cluster.startNode(follower);
    await corrupt(cluster.diskOf(follower), directory, "oldest");
    await cluster.until(() => broker.counters.scrubCorruptions > 0);
    await untilProblems(broker, (problems) => problems.length === 0);
    assert.equal((await quarantined(cluster.diskOf(follower))).length, 1);
    await cluster.stopNode(other);
    await send(cluster, "last");
    assert.deepEqual(await readAll(cluster), [...sent, "last"]);
  });
}

deepTest("a corrupt LSM store whose topics were deleted is replaced for the next topic", async () => {
  await using cluster = await TestCluster.start(3, { storageEngine: "lsm", ...ONE_INTERNAL_PARTITION });
  await cluster.createTopic("deleted");
  const node = cluster.controller.describeCluster().controller % 3 + 1;
  await cluster.broker(node).waitForLeaders("deleted");
  await cluster.controller.deleteTopic("deleted");
  await cluster.until(() => cluster.broker(node).describeTopic("deleted") === null);
  await cluster.stopNode(node);
  await cluster.diskOf(node).remove("/data/tree/MANIFEST");
  const broker = await cluster.startNode(node);
  await cluster.createTopic("orders");
  await send(cluster, "first");
  await cluster.until(() => broker.ownPartitions("orders")[0]!.highWatermark === 1);
  assert.deepEqual(await quarantined(cluster.diskOf(node)), ["tree.0-stray"]);
});

deepTest("a corrupt metadata log is quarantined and rebuilt from the controller", async () => {
  await using cluster = await TestCluster.start(3, ONE_INTERNAL_PARTITION);
  await cluster.createTopic("orders");
  await send(cluster, "first");
  const node = cluster.controller.describeCluster().controller % 3 + 1;
  await cluster.stopNode(node);
  await corrupt(cluster.diskOf(node), "/data/__cluster_metadata-0", "orders");
  const broker = await cluster.startNode(node);
  await cluster.until(() => broker.isReady);
  assert.deepEqual(broker.topicNames(), ["orders"]);
  assert.deepEqual(await quarantined(cluster.diskOf(node)), ["__cluster_metadata-0.0-stray"]);
});

deepTest("one of two replicas is rebuilt, although the other has no quorum without it", async () => {
  await using cluster = await TestCluster.start(3, { storageEngine: "log", ...ONE_INTERNAL_PARTITION });
  await cluster.controller.createTopic("orders", { assignment: [[1, 2]] });
  await send(cluster, "first");
  // Only committed records are below the recovery point.
  await cluster.until(() => cluster.broker(2).ownPartitions("orders")[0]!.highWatermark === 1);
  for (const node of [1, 2]) await cluster.stopNode(node);
  await corrupt(cluster.diskOf(2), "/data/orders-0", "first");
  for (const node of [1, 2]) await cluster.startNode(node);
  await cluster.until(() => cluster.brokers.every(({ isReady }) => isReady));
  await send(cluster, "second");
  assert.deepEqual(await readAll(cluster), ["first", "second"]);
  assert.deepEqual(await quarantined(cluster.diskOf(2)), ["orders-0.0-stray"]);
});

for (const [storageEngine, directory] of [["log", "/data/orders-0"], ["lsm", "/data/tree"]] as const) {
  deepTest(
    `${storageEngine}: a stale replica does not win when the two with the newest records are missing`,
    async () => {
      await using cluster = await TestCluster.start(3, { storageEngine, ...ONE_INTERNAL_PARTITION });
      const [leader, follower, stale] = await leaveOneReplicaBehind(cluster);
      for (const node of [leader, follower]) await cluster.stopNode(node);
      for (const node of [leader, follower]) await cluster.diskOf(node).rename(directory, "/data/moved");
      for (const node of [1, 2, 3]) await cluster.startNode(node);
      await cluster.until(() => cluster.brokers.every(({ isReady }) => isReady));
      await assert.rejects(produce(cluster.broker(stale), "orders", "rejected", 0), { code: "not_leader" });

      await cluster.stopNode(leader);
      await cluster.diskOf(leader).rename("/data/moved", directory);
      await cluster.startNode(leader);
      assert.deepEqual(await readAll(cluster), ["first", "acknowledged"]);
    },
  );
}
