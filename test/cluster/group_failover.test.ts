import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextTick } from "node:timers/promises";
import type { NodeId } from "../../src/base/ids.ts";
import type { Broker } from "../../src/broker/broker.ts";
import { OFFSETS_TOPIC } from "../../src/metadata/internal_topics.ts";
import { FailoverMembers, type MembersEnvironment } from "../coordinator/group/failover_members.ts";
import { HANG_MS_MAX } from "../test_timeout.ts";
import { SeededRandom } from "../seeded_random.ts";
import { GROUP, GROUP_PARTITIONS, GROUP_TOPIC } from "../simulation/group_model.ts";
import { bySize, deepTest } from "../test_size.ts";
import { TestCluster } from "./cluster_fixture.ts";

const FAILOVERS = bySize(2, 12, 400);
const SESSION_MS = 500;
const SETTINGS = {
  offsetsTopicPartitions: 1,
  groupInitialRebalanceDelayMs: 0,
  groupMinSessionTimeoutMs: 1,
  partitions: GROUP_PARTITIONS,
};

class Clients implements MembersEnvironment {
  readonly random = new SeededRandom(11);
  readonly #cluster: TestCluster;
  isOver = false;

  constructor(cluster: TestCluster) {
    this.#cluster = cluster;
  }

  /** Looks up the coordinator on a random node. Occasionally returns that node itself, to simulate a stale client. */
  coordinator(): Broker {
    const { brokers } = this.#cluster;
    const contacted = brokers[this.random.below(brokers.length)]!;
    if (this.random.below(10) === 0) return contacted;
    return this.#cluster.find(contacted.groups.coordinatorOf(GROUP)) ?? contacted;
  }

  async pause(ticksMax: number): Promise<void> {
    for (let ticks = this.random.below(ticksMax); ticks >= 0 && !this.isOver; ticks--) await nextTick();
  }
}

deepTest(
  "consumer group keeps its offsets and one owner per partition across leadership transfers and power losses",
  async () => {
    await using cluster = await TestCluster.start(3, SETTINGS);
    await cluster.controller.createTopic(GROUP_TOPIC);
    await cluster.until(() => cluster.brokers.every((broker) => broker.partitionCount(OFFSETS_TOPIC) === 1));
    const clients = new Clients(cluster);
    const members = new FailoverMembers(clients, SESSION_MS);
    const { seen } = members;
    const running = Promise.all(["a", "b", "c"].map((name) => members.run(name)));
    // Null until all nodes agree on the coordinator.
    const coordinator = (): NodeId | null => {
      const [node, ...others] = cluster.brokers.map(({ groups }) => groups.coordinatorOf(GROUP));
      return others.every((other) => other === node) ? node! : null;
    };
    // A leadership transfer can be so fast that no member notices it.
    for (let failover = 0; failover < FAILOVERS || seen.moved === 0; failover += 1) {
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
        shown = await members.fetchCommitted(partition);
        await nextTick();
      }
    }
    assert.ok(seen.moved > 0);
  },
);

deepTest("committed offsets of a deleted topic do not apply to a new topic with the same name", async () => {
  await using cluster = await TestCluster.start(1, SETTINGS);
  await cluster.createTopic(GROUP_TOPIC);
  const loaded = async () => {
    while (await cluster.broker(1).groups.prepare(GROUP) !== null) await nextTick();
    return cluster.broker(1).groups;
  };
  const committed = { topic: GROUP_TOPIC, partition: 0, offset: 5, leaderEpoch: -1, metadata: "" };
  const identity = { memberId: "", instanceId: null, generation: -1 };
  assert.equal((await (await loaded()).commitOffsets(GROUP, identity, [committed]))[0]!.error, null);
  // The coordinator sees both changes but cannot persist the deletion of the offsets.
  cluster.diskOf(1).failNext("write", "io", { suffix: `${OFFSETS_TOPIC}-0/00000000000000000000.log` });
  await cluster.broker(1).deleteTopic(GROUP_TOPIC);
  await cluster.broker(1).createTopic(GROUP_TOPIC);
  await cluster.stopNode(1);
  await cluster.startNode(1);
  assert.deepEqual(await (await loaded()).fetchOffsets(GROUP, null), { error: null, offsets: [] });
});

test("OffsetFetch after a power loss returns not_coordinator instead of empty offsets", async () => {
  await using cluster = await TestCluster.start(3, SETTINGS);
  await cluster.until(() => cluster.brokers.every((broker) => broker.partitionCount(OFFSETS_TOPIC) === 1));
  for (const node of [1, 2, 3]) await cluster.crashNode(node, "lost", new SeededRandom(1));
  // Without a quorum the node cannot learn that the creation of the offsets topic is committed.
  const { groups } = await cluster.startNode(1);
  assert.equal((await groups.fetchOffsets(GROUP, null)).error, "not_coordinator");
  assert.equal(await groups.describe(GROUP), "not_coordinator");
});
