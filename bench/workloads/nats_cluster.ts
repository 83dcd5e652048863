/**
 * `nats-cluster`: single-record writes to three Sentinel nodes, compared with three NATS JetStream nodes. Each request
 * carries one record of 1,000 bytes to the leader of a random partition (a stream, in NATS) that has three replicas.
 * NATS is measured with its defaults and with `sync_interval: always`. One C program generates the load for all clusters.
 * Requires `cc` and `nats-server`. The smoke run needs neither and only checks the setup of the Sentinel side.
 */
import { Buffer } from "node:buffer";
import { writeFile } from "node:fs/promises";
import { setTimeout as pause } from "node:timers/promises";
import type { Measurement } from "../measurement.ts";
import { KafkaConnection } from "../kafka_connection.ts";
import { assertSuccess, createTopicRequest, errorCodeOf, produceRequest } from "../kafka_frames.ts";
import { createBatch, textValue } from "../payloads.ts";
import { outputOf } from "../peers/load_tools.ts";
import {
  createStream,
  type NatsCluster,
  natsHandshake,
  natsPublish,
  natsVersion,
  startNats,
  streamLeader,
} from "../peers/nats.ts";
import { startCluster } from "../peers/sentinel_cluster.ts";
import { comparisonOf, measureInterleaved } from "../rounds.ts";
import { ROOT } from "../runtime.ts";
import { type BenchContext, withBaseline, type Workload } from "../workload.ts";

const WORKLOAD = "nats-cluster";
const NODES = 3;
const PARTITION_COUNTS = [1, 10, 100];
const CONNECTIONS_PER_NODE = 8;
const IN_FLIGHT = 64;
const VALUE_BYTES = 1_000;
const ROUNDS = 3;
const ROUND_MS = 3_000;
const SETUP_MS_MAX = 60_000;

/** A cluster under test. It has one topic, or one set of streams, for each partition count. */
interface Cluster {
  readonly protocol: "kafka" | "nats";
  readonly ports: readonly number[];
  create(partitions: number): Promise<void>;
  /** Returns the port of the partition's leader. Throws if it has none. */
  leader(partitions: number, partition: number): Promise<number>;
  handshake(connection: number): Uint8Array;
  request(partitions: number, partition: number, connection: number): Uint8Array;
}

export const natsCluster: Workload = {
  name: WORKLOAD,
  summary: "one 1 KB record per request on three nodes, compared with NATS JetStream; minutes, needs nats-server",
  async run(context) {
    const nodes = await startCluster(context, NODES);
    try {
      const sentinel = sentinelCluster(context, nodes.map(({ port }) => port));
      if (!context.isSmoke) return await compare(context, sentinel);
      await sentinel.create(1);
      await loadPlan(sentinel, 1);
      return [];
    } finally {
      await Promise.all(nodes.map((node) => node.stop()));
    }
  },
};

async function compare({ directory, progress }: BenchContext, sentinel: Cluster): Promise<Measurement[]> {
  const name = `NATS ${await natsVersion()}`;
  await outputOf("cc", ["-O2", "-o", `${directory}/load`, `${ROOT}bench/peers/random_requests.c`]);
  await using unsynced = await startNats(`${directory}/nats-default`, NODES, false);
  await using synced = await startNats(`${directory}/nats-always`, NODES, true);
  const clusters = [jetStreamCluster(unsynced), jetStreamCluster(synced), sentinel];
  const measurements: Measurement[] = [];
  for (const partitions of PARTITION_COUNTS) {
    progress(`${partitions} partitions`);
    for (const cluster of clusters) await cluster.create(partitions);
    const [defaults, always, ours] = await measureInterleaved(
      ROUNDS,
      clusters.map((cluster) => () => recordsPerSecond(directory, cluster, partitions)),
    );
    const named = (level: string, beside: string) => {
      return { workload: WORKLOAD, figure: `${level}_${partitions}p_records_per_s`, unit: "1/s", beside };
    };
    measurements.push(
      withBaseline(named("default", `${name}, defaults`), comparisonOf(defaults!, ours!)),
      withBaseline(named("fsync", `${name}, sync_interval: always`), comparisonOf(always!, ours!)),
    );
  }
  return measurements;
}

/** Runs one round. A round with failed requests, which a leader change causes, is repeated up to twice. */
async function recordsPerSecond(directory: string, cluster: Cluster, partitions: number): Promise<number> {
  for (let attempt = 1;; attempt++) {
    await writeFile(`${directory}/plan`, await loadPlan(cluster, partitions));
    const args = [cluster.protocol, `${directory}/plan`, String(IN_FLIGHT), String(ROUND_MS)];
    const [succeeded, failed] = (await outputOf(`${directory}/load`, args)).split(" ").map(Number);
    // Write back dirty pages now, so that the next cluster's fsyncs do not wait for them.
    await outputOf("sync", []);
    if (failed === 0) return succeeded! / ROUND_MS * 1_000;
    if (attempt === 3) throw new Error(`${failed} ${cluster.protocol} requests failed`);
  }
}

/** Encodes the connections and requests in the format that `random_requests.c` documents. */
async function loadPlan(cluster: Cluster, partitions: number): Promise<Uint8Array> {
  const ports = cluster.ports.flatMap((port) => Array<number>(CONNECTIONS_PER_NODE).fill(port));
  const int32 = (value: number) => new Uint8Array(Int32Array.of(value).buffer);
  const entry = (number: number, bytes: Uint8Array) => Buffer.concat([int32(number), int32(bytes.length), bytes]);
  const connections = ports.map((port, connection) => entry(port, cluster.handshake(connection)));
  const requests: Uint8Array[] = [];
  for (let partition = 0; partition < partitions; partition++) {
    const leader = await retry(() => cluster.leader(partitions, partition));
    for (const [connection, port] of ports.entries()) {
      if (port === leader) requests.push(entry(connection, cluster.request(partitions, partition, connection)));
    }
  }
  return Buffer.concat([int32(connections.length), ...connections, int32(requests.length), ...requests]);
}

function sentinelCluster({ platform }: BenchContext, ports: readonly number[]): Cluster {
  const batch = createBatch(1, VALUE_BYTES).bytes;
  const request = (partitions: number, partition: number) => produceRequest(`bench-${partitions}`, partition, batch);
  const send = async (port: number, frame: Uint8Array) => {
    const connection = await KafkaConnection.open(platform.network, port);
    try {
      return await connection.send(frame);
    } finally {
      connection.close();
    }
  };
  return {
    protocol: "kafka",
    ports,
    async create(partitions) {
      assertSuccess(
        "createTopics",
        await send(ports[0]!, createTopicRequest(`bench-${partitions}`, partitions, {}, NODES)),
      );
    },
    async leader(partitions, partition) {
      for (const port of ports) {
        if (errorCodeOf("produce", await send(port, request(partitions, partition))) === 0) return port;
      }
      throw new Error(`Partition ${partition} has no leader`);
    },
    handshake: () => new Uint8Array(0),
    request,
  };
}

function jetStreamCluster(nats: NatsCluster): Cluster {
  const value = new TextDecoder().decode(textValue(VALUE_BYTES, 1));
  const stream = (partitions: number, partition: number) => `bench-${partitions}-${partition}`;
  return {
    protocol: "nats",
    ports: nats.ports,
    async create(partitions) {
      for (let partition = 0; partition < partitions; partition++) {
        await retry(() => createStream(nats, stream(partitions, partition)));
      }
    },
    leader: (partitions, partition) => streamLeader(nats, stream(partitions, partition)),
    handshake: (connection) => Buffer.from(natsHandshake(`acks.${connection}`)),
    request: (partitions, partition, connection) =>
      Buffer.from(natsPublish(stream(partitions, partition), `acks.${connection}`, value)),
  };
}

/** Retries an operation that fails while a cluster is starting or electing a leader. */
async function retry<Result>(operation: () => Promise<Result>): Promise<Result> {
  const deadlineMs = performance.now() + SETUP_MS_MAX;
  while (true) {
    try {
      return await operation();
    } catch (thrown) {
      if (performance.now() > deadlineMs) throw thrown;
      await pause(50);
    }
  }
}
