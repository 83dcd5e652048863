/**
 * Verifies that a replica with corrupt or missing files is rebuilt, and that an empty replica never replaces existing
 * records.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Broker } from "../../src/broker/broker.ts";
import { SentinelError } from "../../src/base/errors.ts";
import type { Disk } from "../../src/platform/disk.ts";
import { readIdentity } from "../../src/storage/data_directory.ts";
import { NodeState, type ReplicaRow } from "../../src/storage/node_state.ts";
import { currentPlatform } from "../adapters/current.ts";
import { produce, values } from "../broker/broker_fixture.ts";
import { SeededRandom } from "../seeded_random.ts";
import type { FaultyDisk } from "../storage/faulty_disk.ts";
import { bySize, deepTest } from "../test_size.ts";
import { TestCluster } from "./cluster_fixture.ts";

async function produceAnywhere(cluster: TestCluster, topic: string, value: string): Promise<Broker> {
  while (true) {
    for (const broker of cluster.brokers) {
      try {
        await produce(broker, topic, value, 0);
        return broker;
      } catch (thrown) {
        if (!(thrown instanceof SentinelError) || !thrown.definition.retryable) throw thrown;
      }
    }
    await new Promise((resolve) => setTimeout(resolve, 5));
  }
}

async function removeAll(disk: Disk, directory: string): Promise<void> {
  for (const name of await disk.list(directory)) {
    const path = `${directory}/${name}`;
    if ((await disk.status(path))?.kind === "directory") await removeAll(disk, path);
    else await disk.remove(path);
  }
  await disk.remove(directory);
}

async function corruptFile(disk: Disk, path: string): Promise<void> {
  const file = await disk.open(path, "write");
  await file.writeAt(8, [Uint8Array.of(0xff, 0xff)]);
  await file.close();
}

const LOSSES = [
  { name: "missing partition directory", engine: "log", lose: (disk: Disk) => removeAll(disk, "/data/orders-0") },
  {
    name: "corrupt log",
    engine: "log",
    lose: (disk: Disk) => corruptFile(disk, "/data/orders-0/00000000000000000000.log"),
  },
  { name: "missing LSM store", engine: "lsm", lose: (disk: Disk) => removeAll(disk, "/data/tree") },
  { name: "missing vote store", engine: "log", lose: (disk: Disk) => disk.remove("/data/node-state") },
] as const;

for (const { name, engine, lose } of LOSSES) {
  test(`replica recovery (${name}): the replica is rebuilt from its peers and votes again`, async () => {
    await using cluster = await TestCluster.start(3, { storageEngine: engine });
    await cluster.controller.createTopic("orders");
    const sent = ["one", "two"];
    for (const value of sent) await produceAnywhere(cluster, "orders", value);
    const leader = await produceAnywhere(cluster, "orders", "three");
    const [lost, other] = [1, 2, 3].filter((node) => cluster.find(node) !== leader) as [number, number];
    await cluster.until(() => cluster.broker(lost).ownPartitions("orders")[0]!.end >= 3);
    await cluster.stopNode(lost);
    await lose(cluster.diskOf(lost));
    const restarted = await cluster.startNode(lost);
    await cluster.until(() => restarted.isReady);
    // With the other follower down, a write is acknowledged only if the rebuilt replica counts toward the quorum.
    await cluster.stopNode(other);
    const last = await produceAnywhere(cluster, "orders", "four");
    assert.deepEqual(await values(last, "orders"), [...sent, "three", "four"]);
  });
}

deepTest("replica recovery: a corrupt sole replica stays offline and keeps its files", async () => {
  await using cluster = await TestCluster.start(3, { storageEngine: "log" });
  await cluster.controller.createTopic("orders", { assignment: [[3]] });
  await produceAnywhere(cluster, "orders", "one");
  await cluster.stopNode(3);
  await corruptFile(cluster.diskOf(3), "/data/orders-0/00000000000000000000.log");
  const restarted = await cluster.startNode(3);
  await cluster.until(() => restarted.isReady);
  assert.match(restarted.ownPartitions("orders")[0]!.offline ?? "", /Corrupt file/);
  const names = await cluster.diskOf(3).list("/data");
  assert.deepEqual(names.filter((name) => name.startsWith("orders")), ["orders-0"]);
});

async function replicaStatesOn(disk: FaultyDisk): Promise<ReplicaRow[]> {
  const directory = { ...(await readIdentity(disk, "/data"))!, path: "/data", isNew: false };
  return (await NodeState.open(disk.crash("lost"), currentPlatform({ memory: true }).random, directory)).rows();
}

deepTest(
  "replica recovery: a node that lost its vote store keeps its logs, and keeps its incarnation only as sole voter",
  async () => {
    await using cluster = await TestCluster.start(3, { storageEngine: "log" });
    const { topicId } = await cluster.controller.createTopic("own", { assignment: [[3]] });
    await cluster.createTopic("orders");
    await produceAnywhere(cluster, "own", "one");
    await cluster.stopNode(3);
    const disk = cluster.diskOf(3);
    await disk.remove("/data/node-state");
    const restarted = await cluster.startNode(3);
    const kept = (await replicaStatesOn(disk)).filter(({ incarnation }) => incarnation === 0);
    assert.deepEqual(kept.map(({ group }) => group), [`${topicId}-0`]);
    await cluster.until(() => restarted.isReady);
    assert.deepEqual(await values(await produceAnywhere(cluster, "own", "two"), "own"), ["one", "two"]);
    assert.deepEqual((await disk.list("/data")).filter((name) => name.endsWith("stray")), []);
  },
);

deepTest(
  "replica recovery: a topic creation or deletion interrupted by a power loss is completed at startup",
  async () => {
    await using cluster = await TestCluster.start(3, { storageEngine: "log", offsetsTopicPartitions: 1 });
    const random = new SeededRandom(1);
    const isCurrent = (): boolean =>
      cluster.broker(3).isReady && cluster.broker(3).metadataOffset >= cluster.broker(1).metadataOffset;
    const files = async () => (await cluster.diskOf(3).list("/data")).filter((name) => /^own|deleted$/.test(name));
    /** Runs the change and cuts node 3's power after `effects` disk operations, or after the last one. */
    const interrupt = async (effects: number, change: () => Promise<unknown>): Promise<void> => {
      // If the crashing node were the controller, the change would get no response.
      while (cluster.broker(3).describeCluster().controller === 3) await cluster.broker(3).transferLeadership(1_000);
      const disk = cluster.diskOf(3);
      let found: FaultyDisk | undefined;
      disk.after = ({ path }) => {
        if (!/own|deleted|node-state/.test(path) || effects-- !== 0) return;
        found = disk.crash("some", random);
        cluster.peers.disconnect(3);
      };
      const changing = change();
      await Promise.race([changing, cluster.until(() => found !== undefined || cluster.diskOf(3) !== disk)]);
      disk.after = () => {};
      await cluster.crashNode(3, "some", random, found);
      await cluster.startNode(3);
      await changing;
      await cluster.until(isCurrent);
      await cluster.broker(3).waitForLeaders("own");
    };
    for (let effects = 1; effects < 30; effects += bySize(7, 7, 1)) {
      await interrupt(effects, () => cluster.broker(1).createTopic("own", { assignment: [[3]] }));
      assert.equal(await produce(cluster.broker(3), "own", "one"), 0);
      assert.deepEqual(await files(), ["own-0"]);
      await interrupt(effects, async () => {
        await cluster.broker(1).deleteTopic("own");
        await cluster.until(() => cluster.find(3)?.describeTopic("own") === null);
        await cluster.find(3)?.waitForLeaders("own");
      });
      assert.deepEqual(await files(), []);
    }
  },
);
