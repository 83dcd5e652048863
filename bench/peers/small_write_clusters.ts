/** Sentinel and NATS JetStream behind one interface, as targets for `random_requests.c`. */
import { Buffer } from "node:buffer";
import { setTimeout as pause } from "node:timers/promises";
import { KafkaConnection } from "../kafka_connection.ts";
import { assertSuccess, createTopicRequest, errorCodeOf, produceRequest } from "../kafka_frames.ts";
import { createBatch, textValue } from "../payloads.ts";
import type { BenchContext } from "../workload.ts";
import { createStream, natsHandshake, natsPublish, startNats, streamLeader } from "./nats.ts";
import { startCluster } from "./sentinel_cluster.ts";

const CONNECTIONS_PER_NODE = 8;
const VALUE_BYTES = 1_000;
const CONCURRENT_CREATIONS = 16;
const SETUP_MS_MAX = 60_000;

/** A cluster under test. It has one topic, or one set of streams, for each partition count. */
export interface Cluster extends AsyncDisposable {
  readonly protocol: "kafka" | "nats";
  readonly ports: readonly number[];
  create(partitions: number): Promise<void>;
  /** Returns the port of the partition's leader. Throws if it has none. */
  leader(partitions: number, partition: number): Promise<number>;
  handshake(connection: number): Uint8Array;
  request(partitions: number, partition: number, connection: number): Uint8Array;
}

/** Encodes the connections and requests in the format that `random_requests.c` documents. */
export async function loadPlan(cluster: Cluster, partitions: number): Promise<Uint8Array> {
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

/** Starts this checkout, or the binary at `binaryPath`. Each request carries `batch`. */
export async function sentinelCluster(
  context: BenchContext,
  count: number,
  binaryPath: string | null,
  batch: Uint8Array = createBatch(1, VALUE_BYTES).bytes,
): Promise<Cluster> {
  const { platform } = context;
  const nodes = await startCluster(context, count, { binaryPath });
  const ports = nodes.map(({ port }) => port);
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
        await send(ports[0]!, createTopicRequest(`bench-${partitions}`, partitions, {}, count)),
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
    async [Symbol.asyncDispose]() {
      await Promise.all(nodes.map((node) => node.stop("SIGKILL")));
    },
  };
}

export async function jetStreamCluster(directory: string, count: number, syncsAlways: boolean): Promise<Cluster> {
  const nats = await startNats(directory, count, syncsAlways);
  const value = new TextDecoder().decode(textValue(VALUE_BYTES, 1));
  const stream = (partitions: number, partition: number) => `bench-${partitions}-${partition}`;
  return {
    protocol: "nats",
    ports: nats.ports,
    async create(partitions) {
      await Promise.all(Array.from({ length: CONCURRENT_CREATIONS }, async (_, first) => {
        for (let partition = first; partition < partitions; partition += CONCURRENT_CREATIONS) {
          await retry(() => createStream(nats, stream(partitions, partition)));
        }
      }));
    },
    leader: (partitions, partition) => streamLeader(nats, stream(partitions, partition)),
    handshake: (connection) => Buffer.from(natsHandshake(`acks.${connection}`)),
    request: (partitions, partition, connection) =>
      Buffer.from(natsPublish(stream(partitions, partition), `acks.${connection}`, value)),
    [Symbol.asyncDispose]: () => nats[Symbol.asyncDispose](),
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
