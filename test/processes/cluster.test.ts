/** Tests a three-process cluster with a real Kafka client. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import kafkajs from "kafkajs";
import { createTemporaryDirectory } from "../adapters/temporary_directory.ts";
import { HANG_MS_MAX } from "../test_timeout.ts";
import { ClusterProcesses, type NodeProcess } from "./cluster_processes.ts";
import { type CommandResult, ownKind, sentinel } from "./sentinel_command.ts";

const TOPIC = "orders";
const PARTITIONS = 3;
const POLL_MS = 20;

/** Retry practically forever. The test timeout catches a client that never finds the new leader. */
const RETRY = { initialRetryTime: 20, maxRetryTime: 200, retries: 1_000 };

test("cluster keeps accepting records through two consecutive leader kills", async () => {
  await using directory = await createTemporaryDirectory();
  await using cluster = await ClusterProcesses.start({ kinds: [ownKind, ownKind, ownKind], dataPath: directory.path });
  const kafka = new kafkajs.Kafka({
    brokers: cluster.addresses,
    logLevel: kafkajs.logLevel.NOTHING,
    retry: RETRY,
  });
  const admin = kafka.admin();
  const topics = [{ topic: TOPIC, numPartitions: PARTITIONS, replicationFactor: 3 }];
  await admin.createTopics({ topics, timeout: HANG_MS_MAX });
  const leaderOf = async (partition: number): Promise<NodeProcess> => {
    while (true) {
      const { topics: [topic] } = await admin.fetchTopicMetadata({ topics: [TOPIC] });
      const { replicas, leader } = topic!.partitions.find(({ partitionId }) => partitionId === partition)!;
      assert.deepEqual(replicas.toSorted(), [1, 2, 3]);
      const { brokers } = await admin.describeCluster();
      const port = brokers.find(({ nodeId }) => nodeId === leader)?.port;
      const node = cluster.nodes.find((each) => each.port === port && !each.process.hasExited);
      if (node !== undefined) return node;
      await pause(POLL_MS);
    }
  };
  const producer = kafka.producer({ createPartitioner: kafkajs.Partitioners.DefaultPartitioner });
  await producer.connect();
  const sendAll = async (value: string): Promise<void> => {
    const messages = Array.from({ length: PARTITIONS }, (_, partition) => ({ partition, value }));
    await producer.send({ topic: TOPIC, messages });
  };

  const status = async (node: NodeProcess, ...flags: string[]): Promise<CommandResult> =>
    await sentinel(["cluster", "status", "-broker", `127.0.0.1:${node.port}`, ...flags]);

  await sendAll("one");
  const first = await leaderOf(0);
  const intact = await status(first, "--wait");
  assert.equal(intact.code, 0, intact.out + intact.errors);
  assert.match(
    intact.out,
    /^Cluster \S+, controller \d\n(.*\n){4}All \d+ partitions are fully replicated\nAny one node can be stopped safely\n$/,
  );
  await first.process.kill();
  await sendAll("two");
  const degraded = await status(await leaderOf(0));
  assert.equal(degraded.code, 1, degraded.out + degraded.errors);
  assert.match(
    degraded.out,
    new RegExp(`127.0.0.1:${first.port} .* down for \\d+ s\n(.*\n)*(\\d+) of \\2 partitions are under-replicated`),
  );
  await first.start();
  // The restarted node is now required for a quorum.
  const second = await leaderOf(0);
  await second.process.kill();
  await sendAll("three");
  for (let partition = 0; partition < PARTITIONS; partition += 1) {
    const client = await (await leaderOf(partition)).process.connect();
    const { records } = await client.fetch({ topic: TOPIC, partition, offset: "earliest" });
    client.close();
    const values = records.map(({ value }) => new TextDecoder().decode(value!));
    // A non-idempotent producer can resend a record that the killed leader had already stored.
    assert.deepEqual([...new Set(values)], ["one", "two", "three"], cluster.recentOutput());
  }
  await producer.disconnect();
  await admin.disconnect();
});
