/** Kills the coordinators of a consumer group one after another while the group is consuming. */
import assert from "node:assert/strict";
import { setTimeout as pause } from "node:timers/promises";
import kafkajs from "kafkajs";
import { OFFSETS_TOPIC } from "../../src/metadata/internal_topics.ts";
import { partitionOfKey } from "../../src/coordinator/runtime/coordinator_runtime.ts";
import { createTemporaryDirectory } from "../adapters/temporary_directory.ts";
import { ClusterProcesses, type NodeProcess } from "./cluster_processes.ts";
import { ownKind } from "./sentinel_command.ts";

export const TOPIC = "orders";
export const GROUP = "readers";
/** The session timeout of the group members. */
export const SESSION_MS = 2_000;
export const RETRY = { initialRetryTime: 20, maxRetryTime: 200, retries: 1_000 };
const PARTITIONS = 2;
const KILLS = 2;
const POLL_MS = 20;
const ARGS = ["--group-min-session-timeout-ms", "100", "--group-initial-rebalance-delay-ms", "0"];

/** Starts a member of `GROUP` that reads `TOPIC` from the beginning and reports each record. */
export type StartReader = (
  addresses: readonly string[],
  onRead: (partition: number, value: string) => void,
) => Promise<AsyncDisposable>;

/** Asserts that two consumers miss no records and that committed offsets never rewind while coordinators fail over. */
export async function killCoordinators(startReader: StartReader): Promise<void> {
  await using directory = await createTemporaryDirectory();
  const kinds = [ownKind, ownKind, ownKind];
  await using cluster = await ClusterProcesses.start({ kinds, dataPath: directory.path, args: ARGS });
  const kafka = new kafkajs.Kafka({ brokers: cluster.addresses, logLevel: kafkajs.logLevel.NOTHING, retry: RETRY });
  const admin = kafka.admin();
  await admin.createTopics({ topics: [{ topic: TOPIC, numPartitions: PARTITIONS, replicationFactor: 3 }] });
  const producer = kafka.producer({ createPartitioner: kafkajs.Partitioners.DefaultPartitioner });
  await producer.connect();
  /** The values of each partition, in order of first delivery. */
  const seen = Array.from({ length: PARTITIONS }, () => new Set<string>());
  const start = () => startReader(cluster.addresses, (partition, value) => seen[partition]!.add(value));
  await using _one = await start();
  await using _two = await start();

  const sent: string[] = [];
  const committed = Array<number>(PARTITIONS).fill(-1);
  /** Produces one record per partition and waits until all are consumed and committed. */
  const round = async (value: string): Promise<void> => {
    sent.push(value);
    const messages = Array.from({ length: PARTITIONS }, (_, partition) => ({ partition, value }));
    const ends = Array<number>(PARTITIONS).fill(0);
    for (const { partition, baseOffset } of await producer.send({ topic: TOPIC, messages })) {
      ends[partition] = Number(baseOffset) + 1;
    }
    while (committed.some((offset, partition) => offset < ends[partition]!)) {
      for (const { partition, offset } of await committedOffsets(admin)) {
        assert.ok(Number(offset) >= committed[partition]!, `${partition} went back to ${offset} from ${committed}`);
        committed[partition] = Number(offset);
      }
      await pause(POLL_MS);
    }
    for (const values of seen) assert.deepEqual([...values], sent, cluster.recentOutput());
  };

  await round("first");
  for (let kill = 0; kill < KILLS; kill += 1) {
    const killed = await coordinatorOf(admin, cluster);
    await killed.process.kill();
    await round(`without coordinator ${kill}`);
    await killed.start();
    await round(`with coordinator ${kill} again`);
  }
  await producer.disconnect();
  await admin.disconnect();
}

/** Returns no offsets while the coordinator is moving or loading, because kafkajs does not retry this call. */
async function committedOffsets(admin: kafkajs.Admin): Promise<readonly kafkajs.PartitionOffset[]> {
  try {
    return (await admin.fetchOffsets({ groupId: GROUP, topics: [TOPIC] }))[0]!.partitions;
  } catch (thrown) {
    if (thrown instanceof kafkajs.KafkaJSProtocolError && thrown.retriable) return [];
    throw thrown;
  }
}

async function coordinatorOf(admin: kafkajs.Admin, cluster: ClusterProcesses): Promise<NodeProcess> {
  while (true) {
    const { topics: [offsets] } = await admin.fetchTopicMetadata({ topics: [OFFSETS_TOPIC] });
    const partition = partitionOfKey(GROUP, offsets!.partitions.length);
    const { leader } = offsets!.partitions.find(({ partitionId }) => partitionId === partition)!;
    const { brokers } = await admin.describeCluster();
    const port = brokers.find(({ nodeId }) => nodeId === leader)?.port;
    const node = cluster.nodes.find((each) => each.port === port && !each.process.hasExited);
    if (node !== undefined) return node;
    await pause(POLL_MS);
  }
}
