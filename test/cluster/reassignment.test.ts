/** Verifies that a reassignment loses no records and leaves no old replicas behind. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import type { Broker } from "../../src/broker/broker.ts";
import { SentinelError } from "../../src/base/errors.ts";
import { alterPartitionReassignmentsApi } from "../../src/protocols/kafka/wire/messages/alter_partition_reassignments.ts";
import { listPartitionReassignmentsApi } from "../../src/protocols/kafka/wire/messages/list_partition_reassignments.ts";
import { currentPlatform } from "../adapters/current.ts";
import { produce, values } from "../broker/broker_fixture.ts";
import { sessionOf } from "../protocols/kafka/handlers/admin_session.ts";
import { TestCluster } from "./cluster_fixture.ts";
import { deepTest } from "../test_size.ts";

async function leaderOf(cluster: TestCluster, topic: string): Promise<Broker> {
  while (true) {
    const leader = cluster.find(cluster.brokers[0]!.describeTopic(topic)?.partitions[0]?.leader ?? null);
    if (leader !== undefined) return leader;
    await sleep(5);
  }
}

async function send(cluster: TestCluster, topic: string, value: string): Promise<void> {
  while (true) {
    try {
      return void await produce(await leaderOf(cluster, topic), topic, value, 0);
    } catch (thrown) {
      if (!(thrown instanceof SentinelError) || !thrown.definition.retryable) throw thrown;
      await sleep(5);
    }
  }
}

async function read(cluster: TestCluster, topic: string): Promise<readonly string[]> {
  while (true) {
    try {
      return await values(await leaderOf(cluster, topic), topic);
    } catch (thrown) {
      if (!(thrown instanceof SentinelError) || !thrown.definition.retryable) throw thrown;
      await sleep(5);
    }
  }
}

const isReassigned = (cluster: TestCluster) => (): boolean =>
  cluster.brokers.every((broker) => broker.placement.moves().length === 0);

deepTest("reassignment under writes keeps all records and deletes the old replicas", async () => {
  await using cluster = await TestCluster.start(4);
  await cluster.controller.createTopic("orders", { assignment: [[1, 2, 3]] });
  const sent: string[] = [];
  const sendNext = async (): Promise<void> => {
    sent.push(String(sent.length));
    await send(cluster, "orders", sent.at(-1)!);
    await sleep(5);
  };
  for (let count = 0; count < 20; count += 1) await sendNext();
  for (const nodes of [[4, 2, 3], [3], [1, 2, 4], [1], [2]]) {
    await cluster.brokers[2]!.placement.reassign("orders", [[0, nodes]]);
    while (!isReassigned(cluster)()) await sendNext();
    const { replicas } = cluster.controller.describeTopic("orders")!.partitions[0]!;
    assert.deepEqual(replicas, nodes);
    // A non-idempotent producer can duplicate a record by retrying after a leader change.
    assert.deepEqual([...new Set(await read(cluster, "orders"))], sent, `on ${nodes}`);
    await cluster.until(() =>
      cluster.brokers.every((broker, at) => {
        const { end } = broker.ownPartitions("orders")[0]!;
        return nodes.includes(at + 1) ? end >= sent.length : end === 0;
      })
    );
  }
});

test("AlterPartitionReassignments: a reassignment is listed while in progress and can be cancelled", async () => {
  await using cluster = await TestCluster.start(4);
  await cluster.controller.createTopic("orders", { assignment: [[1, 2, 3]] });
  await send(cluster, "orders", "one");
  const internal: string[] = [];
  const request = sessionOf(cluster.broker(1), 1, currentPlatform({ memory: true }).clock, internal);
  const alter = async (replicas: number[] | null, allowReplicationFactorChange = true) => {
    const topics = [{ name: "orders", partitions: [{ partitionIndex: 0, replicas }] }];
    const response = await request(alterPartitionReassignmentsApi, 1, { topics, allowReplicationFactorChange });
    const { errorCode, errorMessage } = response.responses[0]!.partitions[0]!;
    return [errorCode, errorMessage];
  };
  const list = async () => {
    const { topics } = await request(listPartitionReassignmentsApi, 0, { topics: null });
    return topics.flatMap(({ partitions }) => partitions);
  };
  assert.deepEqual(await alter(null), [85, null]);
  assert.deepEqual(await alter([1, 2], false), [38, "The replication factor is changed from 3 to 2"]);
  // An unreachable node cannot catch up, so the reassignment stays in progress.
  await cluster.until(() => cluster.broker(1).describeCluster().nodes.length === 4);
  cluster.peers.cut(1, 4);
  cluster.peers.cut(2, 4);
  cluster.peers.cut(3, 4);
  assert.deepEqual(await alter([1, 2, 4]), [0, null]);
  const moving = { partitionIndex: 0, replicas: [1, 2, 4, 3], addingReplicas: [4], removingReplicas: [3] };
  assert.deepEqual(await list(), [moving]);
  assert.deepEqual(await alter(null), [0, null]);
  await cluster.until(() => cluster.broker(1).placement.moves().length === 0);
  assert.deepEqual(await list(), []);
  assert.deepEqual(cluster.broker(1).describeTopic("orders")!.partitions[0]!.replicas, [1, 2, 3]);
  assert.deepEqual(await read(cluster, "orders"), ["one"]);
  assert.deepEqual(internal, []);
});
