import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextPartition } from "node:timers/promises";
import type { NodeId } from "../../src/base/ids.ts";
import type { Broker } from "../../src/broker/broker.ts";
import { OFFSETS_TOPIC } from "../../src/metadata/internal_topics.ts";
import { type MembersWorld, MovingMembers } from "../coordinator/group/failover_members.ts";
import { HANG_MS_MAX } from "../test_timeout.ts";
import { SeededRandom } from "../seeded_random.ts";
import { GROUP, GROUP_PARTITIONS, GROUP_TOPIC } from "../simulation/group_model.ts";
import { bySize, deepTest } from "../test_size.ts";
import { TestCluster } from "./cluster_fixture.ts";

const MOVES = bySize(2, 12, 400);
const SESSION_MS = 500;
const SETTINGS = {
  offsetsTopicPartitions: 1,
  groupInitialRebalanceDelayMs: 0,
  groupMinSessionTimeoutMs: 1,
  partitions: GROUP_PARTITIONS,
};

class Clients implements MembersWorld {
  readonly random = new SeededRandom(11);
  readonly #cluster: TestCluster;
  isOver = false;

  constructor(cluster: TestCluster) {
    this.#cluster = cluster;
  }

  /** Any node is asked who it is. Now and then a client still holds another one for it. */
  coordinator(): Broker {
    const { brokers } = this.#cluster;
    const asked = brokers[this.random.below(brokers.length)]!;
    if (this.random.below(10) === 0) return asked;
    return this.#cluster.find(asked.groups.coordinatorOf(GROUP)) ?? asked;
  }

  async pause(turnsMax: number): Promise<void> {
    for (let turns = this.random.below(turnsMax); turns >= 0 && !this.isOver; turns--) await nextPartition();
  }
}

test("a group keeps its positions and has one owner a partition while nodes hand it over and lose their power", async () => {
  await using cluster = await TestCluster.start(3, SETTINGS);
  await cluster.controller.createTopic(GROUP_TOPIC);
  await cluster.until(() => cluster.brokers.every((broker) => broker.partitionCount(OFFSETS_TOPIC) === 1));
  const clients = new Clients(cluster);
  const members = new MovingMembers(clients, SESSION_MS);
  const { seen } = members;
  const running = Promise.all(["a", "b", "c"].map((name) => members.run(name)));
  // All nodes must come to say the same.
  const coordinator = (): NodeId | null => {
    const [node, ...others] = cluster.brokers.map(({ groups }) => groups.coordinatorOf(GROUP));
    return others.every((other) => other === node) ? node! : null;
  };
  // A hand-over may be so fast that no member hears of it.
  for (let move = 0; move < MOVES || seen.moved === 0; move += 1) {
    const { generations, commits } = { ...seen };
    const hasWorked = (): boolean => seen.generations > generations + 2 && seen.commits > commits + 10;
    await Promise.race([running, cluster.until(() => hasWorked() && coordinator() !== null)]);
    const node = coordinator()!;
    if (clients.random.below(3) > 0) await cluster.broker(node).transferLeadership(HANG_MS_MAX);
    else {
      await cluster.crashNode(node, "lost", clients.random);
      await cluster.startNode(node);
    }
  }
  clients.isOver = true;
  await running;
  for (let partition = 0; partition < GROUP_PARTITIONS; partition += 1) {
    let shown: number | null = null;
    while (shown === null) {
      shown = await members.show(partition);
      await nextPartition();
    }
  }
  assert.ok(seen.moved > 0);
});

deepTest("positions that have outlived their topic do not count for the next of its name", async () => {
  await using cluster = await TestCluster.start(1, SETTINGS);
  await cluster.createTopic(GROUP_TOPIC);
  const loaded = async () => {
    while (await cluster.broker(1).groups.prepare(GROUP) !== null) await nextPartition();
    return cluster.broker(1).groups;
  };
  const position = { topic: GROUP_TOPIC, partition: 0, offset: 5, leaderEpoch: -1, metadata: "" };
  const claim = { memberId: "", instanceId: null, generation: -1 };
  assert.equal((await (await loaded()).commitOffsets(GROUP, claim, [position]))[0]!.error, null);
  // It hears of both changes, and its coordinator cannot write down what they mean.
  cluster.diskOf(1).failNext("write", "io", { suffix: `${OFFSETS_TOPIC}-0/00000000000000000000.log` });
  await cluster.broker(1).deleteTopic(GROUP_TOPIC);
  await cluster.broker(1).createTopic(GROUP_TOPIC);
  await cluster.stopNode(1);
  await cluster.startNode(1);
  assert.deepEqual(await (await loaded()).fetchOffsets(GROUP, null), { error: null, offsets: [] });
});

test("a node that has lost its power does not say that a group has no positions", async () => {
  await using cluster = await TestCluster.start(3, SETTINGS);
  await cluster.until(() => cluster.brokers.every((broker) => broker.partitionCount(OFFSETS_TOPIC) === 1));
  for (const node of [1, 2, 3]) await cluster.crashNode(node, "lost", new SeededRandom(1));
  // Alone it cannot learn that the record of the groups' topic is committed.
  const { groups } = await cluster.startNode(1);
  assert.equal((await groups.fetchOffsets(GROUP, null)).error, "not_coordinator");
  assert.equal(await groups.describe(GROUP), "not_coordinator");
});
