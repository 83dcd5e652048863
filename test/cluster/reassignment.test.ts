/** Fear: a partition that moves to other nodes loses records, or leaves replicas behind that somebody counts. */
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

const isMoved = (cluster: TestCluster) => (): boolean =>
  cluster.brokers.every((broker) => broker.placement.moves().length === 0);

test("a partition moves to other nodes while it is written, with all its records, and its old replica is gone", async () => {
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
    while (!isMoved(cluster)()) await sendNext();
    const { replicas } = cluster.controller.describeTopic("orders")!.partitions[0]!;
    assert.deepEqual(replicas, nodes);
    // A producer that is not idempotent may have sent twice what a leader had taken that led no longer.
    assert.deepEqual([...new Set(await read(cluster, "orders"))], sent, `on ${nodes}`);
    await cluster.until(() =>
      cluster.brokers.every((broker, at) => {
        const { end } = broker.ownPartitions("orders")[0]!;
        return nodes.includes(at + 1) ? end >= sent.length : end === 0;
      })
    );
  }
});

test("kafka-reassign-partitions: a move is listed while it lasts, and can be taken back", async () => {
  await using cluster = await TestCluster.start(4);
  await cluster.controller.createTopic("orders", { assignment: [[1, 2, 3]] });
  await send(cluster, "orders", "one");
  const internal: string[] = [];
  const ask = sessionOf(cluster.broker(1), 1, currentPlatform({ memory: true }).clock, internal);
  const alter = async (replicas: number[] | null, allowReplicationFactorChange = true) => {
    const topics = [{ name: "orders", partitions: [{ partitionIndex: 0, replicas }] }];
    const answer = await ask(alterPartitionReassignmentsApi, 1, { topics, allowReplicationFactorChange });
    const { errorCode, errorMessage } = answer.responses[0]!.partitions[0]!;
    return [errorCode, errorMessage];
  };
  const list = async () => {
    const { topics } = await ask(listPartitionReassignmentsApi, 0, { topics: null });
    return topics.flatMap(({ partitions }) => partitions);
  };
  assert.deepEqual(await alter(null), [85, null]);
  assert.deepEqual(await alter([1, 2], false), [38, "The replication factor is changed from 3 to 2"]);
  // A node that is down cannot catch up, so that the move lasts.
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
