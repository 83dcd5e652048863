/** Fear: a replica whose files are damaged or gone stays away for ever, or an empty one takes the place of the records. */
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

async function damage(disk: Disk, path: string): Promise<void> {
  const file = await disk.open(path, "write");
  await file.writeAt(8, [Uint8Array.of(0xff, 0xff)]);
  await file.close();
}

const LOSSES = [
  { name: "its directory is gone", engine: "log", lose: (disk: Disk) => removeAll(disk, "/data/orders-0") },
  {
    name: "its log is damaged",
    engine: "log",
    lose: (disk: Disk) => damage(disk, "/data/orders-0/00000000000000000000.log"),
  },
  { name: "the node's tree is gone", engine: "lsm", lose: (disk: Disk) => removeAll(disk, "/data/tree") },
  { name: "the node's votes are gone", engine: "log", lose: (disk: Disk) => disk.remove("/data/node-state") },
] as const;

for (const { name, engine, lose } of LOSSES) {
  test(`${name}: the replica is made again from the others, and votes`, async () => {
    await using cluster = await TestCluster.start(3, { storageEngine: engine });
    await cluster.controller.createTopic("orders");
    const sent = ["one", "two"];
    for (const value of sent) await produceAnywhere(cluster, "orders", value);
    const leader = await produceAnywhere(cluster, "orders", "three");
    const [lost, other] = [1, 2, 3].filter((node) => cluster.find(node) !== leader) as [number, number];
    await cluster.until(() => cluster.broker(lost).ownPartitions("orders")[0]!.end >= 3);
    await cluster.stopNode(lost);
    await lose(cluster.diskOf(lost));
    const again = await cluster.startNode(lost);
    await cluster.until(() => again.isReady);
    // Without the other one nothing is acknowledged, unless this one counts.
    await cluster.stopNode(other);
    const last = await produceAnywhere(cluster, "orders", "four");
    assert.deepEqual(await values(last, "orders"), [...sent, "three", "four"]);
  });
}

test("a replica without others stays offline when it is damaged, and keeps its files", async () => {
  await using cluster = await TestCluster.start(3, { storageEngine: "log" });
  await cluster.controller.createTopic("orders", { assignment: [[3]] });
  await produceAnywhere(cluster, "orders", "one");
  await cluster.stopNode(3);
  await damage(cluster.diskOf(3), "/data/orders-0/00000000000000000000.log");
  const again = await cluster.startNode(3);
  await cluster.until(() => again.isReady);
  assert.match(again.ownPartitions("orders")[0]!.offline ?? "", /Corrupt file/);
  const names = await cluster.diskOf(3).list("/data");
  assert.deepEqual(names.filter((name) => name.startsWith("orders")), ["orders-0"]);
});

async function rowsOn(disk: FaultyDisk): Promise<ReplicaRow[]> {
  const directory = { ...(await readIdentity(disk, "/data"))!, path: "/data", isNew: false };
  return (await NodeState.open(disk.crash("lost"), currentPlatform({ memory: true }).random, directory)).rows();
}

deepTest("a node that has lost its votes keeps its logs, and its old id only where it is the only voter", async () => {
  await using cluster = await TestCluster.start(3, { storageEngine: "log" });
  const { topicId } = await cluster.controller.createTopic("own", { assignment: [[3]] });
  await cluster.createTopic("orders");
  await produceAnywhere(cluster, "own", "one");
  await cluster.stopNode(3);
  const disk = cluster.diskOf(3);
  await disk.remove("/data/node-state");
  const again = await cluster.startNode(3);
  const kept = (await rowsOn(disk)).filter(({ incarnation }) => incarnation === 0);
  assert.deepEqual(kept.map(({ group }) => group), [`${topicId}-0`]);
  await cluster.until(() => again.isReady);
  assert.deepEqual(await values(await produceAnywhere(cluster, "own", "two"), "own"), ["one", "two"]);
  assert.deepEqual((await disk.list("/data")).filter((name) => name.endsWith("stray")), []);
});

deepTest("a node that loses its power between record, files and row makes or removes the rest", async () => {
  await using cluster = await TestCluster.start(3, { storageEngine: "log", offsetsTopicPartitions: 1 });
  const random = new SeededRandom(1);
  const isCurrent = (): boolean =>
    cluster.broker(3).isReady && cluster.broker(3).metadataOffset >= cluster.broker(1).metadataOffset;
  const files = async () => (await cluster.diskOf(3).list("/data")).filter((name) => /^own|deleted$/.test(name));
  /** The node's disk is left as after so many effects of the change, or after all of them. */
  const interrupt = async (effects: number, change: () => Promise<unknown>): Promise<void> => {
    // A controller that ends would leave the change without an answer.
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
});
