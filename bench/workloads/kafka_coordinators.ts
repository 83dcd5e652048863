/**
 * Compares the transaction and group coordinators with those of Apache Kafka 4.3, on one node and on three. The client
 * is Kafka's Java client with its defaults (`peers/CoordinatorLoad.java`). Both workloads require Java and Maven, so a
 * smoke run skips them.
 *
 * `kafka-transactions`: 1 or 16 producers commit transactions of 1 or 100 records of 100 B to one partition. Sentinel
 * syncs the records, the markers and the coordinator's log. Kafka is measured with its defaults, which sync nothing,
 * and with `flush.messages=1` on the topic and on `__transaction_state`.
 *
 * `kafka-rebalance`: a member joins a KIP-848 group of 50 that reads 102 partitions, so two partitions move. The pause
 * is the longest time between the revocation of a partition and its next assignment.
 */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";
import type { Measurement } from "../measurement.ts";
import { startKafkaCluster } from "../peers/kafka.ts";
import { kafkaLibraries } from "../peers/kafka_libraries.mjs";
import { CACHE } from "../peers/load_tools.ts";
import { startCluster } from "../peers/sentinel_cluster.ts";
import { comparisonOf, measureInterleaved } from "../rounds.ts";
import { type BenchContext, withBaseline, type Workload } from "../workload.ts";

const PROGRAM = new URL("../peers/CoordinatorLoad.java", import.meta.url).pathname;
const TOPIC = "bench";
const GROUP = { members: 50, partitions: 102 };
const NEVER_FLUSH = Number.MAX_SAFE_INTEGER;

/** The addresses of two clusters with the same number of nodes. */
interface Clusters {
  readonly nodes: number;
  readonly kafka: string;
  readonly sentinel: string;
}

/** A running `CoordinatorLoad.java`, whose comment lists the commands. */
class JavaLoad implements AsyncDisposable {
  readonly #child = spawn("java", ["-Xmx1g", "-cp", `${kafkaLibraries(CACHE)}/*`, PROGRAM], {
    stdio: ["pipe", "pipe", "inherit"],
  });
  readonly #exited = once(this.#child, "close");
  readonly #results = createInterface({ input: this.#child.stdout })[Symbol.asyncIterator]();

  async run(...words: readonly (string | number)[]): Promise<number[]> {
    this.#child.stdin.write(`${words.join(" ")}\n`);
    const { value, done } = await this.#results.next();
    if (done) throw new Error(`CoordinatorLoad exited during: ${words.join(" ")}`);
    return JSON.parse(value) as number[];
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#child.kill();
    await this.#exited;
  }
}

export const kafkaTransactions: Workload = {
  name: "kafka-transactions",
  summary: "transactions per second compared with Apache Kafka 4.3, on one and three nodes; minutes, needs Java",
  hasShortForm: true,
  run: (context) => onEachClusterSize(context, measureTransactions),
};

export const kafkaRebalance: Workload = {
  name: "kafka-rebalance",
  summary: "the pause when a member joins a KIP-848 group of 50, compared with Apache Kafka 4.3; minutes, needs Java",
  hasShortForm: true,
  run: (context) => onEachClusterSize(context, measureRebalance),
};

async function onEachClusterSize(
  context: BenchContext,
  measure: (context: BenchContext, clusters: Clusters) => Promise<Measurement[]>,
): Promise<Measurement[]> {
  const measurements: Measurement[] = [];
  for (const nodes of context.isSmoke ? [] : [1, 3]) {
    const ours = await startCluster(context, nodes);
    try {
      const theirs = await startKafkaCluster(CACHE, nodes, {}, context.directory);
      try {
        const [kafka, sentinel] = [`127.0.0.1:${theirs[0]!.port}`, `127.0.0.1:${ours[0]!.port}`];
        measurements.push(...await measure(context, { nodes, kafka, sentinel }));
      } finally {
        await Promise.all(theirs.map((node) => node.stop()));
      }
    } finally {
      await Promise.all(ours.map((node) => node.stop()));
    }
  }
  return measurements;
}

async function measureTransactions(context: BenchContext, clusters: Clusters): Promise<Measurement[]> {
  const { nodes, kafka, sentinel } = clusters;
  const [warmUpMs, rounds, roundMs] = context.isShort ? [3_000, 1, 1_000] : [20_000, 3, 3_000];
  await using load = new JavaLoad();
  for (const server of [kafka, sentinel]) {
    await load.run("create", server, TOPIC, 1, nodes);
    await load.run("transact", server, TOPIC, 16, 10, warmUpMs);
  }
  const measurements: Measurement[] = [];
  for (const [producers, records] of [[1, 1], [1, 100], [16, 1], [16, 100]] as const) {
    const name = `${nodes}n_${producers}_producers_${records}_records_per_s`;
    context.progress(name);
    const transact = async (server: string) =>
      (await load.run("transact", server, TOPIC, producers, records, roundMs))[0]!;
    const onKafka = (flushMessages: number) => async () => {
      for (const topic of [TOPIC, "__transaction_state"]) await load.run("flush", kafka, topic, flushMessages);
      return await transact(kafka);
    };
    const sides = [onKafka(NEVER_FLUSH), onKafka(1), () => transact(sentinel)];
    const [unsynced, synced, ours] = await measureInterleaved(rounds, sides);
    const beside = (prefix: string, beside: string, theirs: readonly number[]): Measurement => {
      const named = { workload: kafkaTransactions.name, figure: `${prefix}_${name}`, unit: "1/s", beside };
      return withBaseline({ ...named, target: { of: "ratio", atLeast: 1 } }, comparisonOf(theirs, ours!));
    };
    measurements.push(
      beside("default", "Kafka, defaults (no fsync)", unsynced!),
      beside("fsync", "Kafka, flush.messages=1", synced!),
    );
  }
  return measurements;
}

async function measureRebalance(context: BenchContext, { nodes, kafka, sentinel }: Clusters): Promise<Measurement[]> {
  context.progress(`${nodes} nodes`);
  const measure = async (server: string): Promise<number[][]> => {
    await using load = new JavaLoad();
    await load.run("create", server, TOPIC, GROUP.partitions, nodes);
    await load.run("group", server, TOPIC, GROUP.partitions, GROUP.members);
    const results: number[][] = [];
    while (results.length < (context.isShort ? 2 : 9)) results.push(await load.run("join", server, TOPIC));
    return results;
  };
  // Both groups mostly wait for heartbeats, so they are measured at the same time.
  const [theirs, ours] = await Promise.all([measure(kafka), measure(sentinel)]);
  return ["pause_ms", "until_balanced_ms"].map((name, at) => {
    const named = { workload: kafkaRebalance.name, figure: `${nodes}n_${name}`, unit: "ms", beside: "Kafka" };
    const comparison = comparisonOf(theirs.map((result) => result[at]!), ours.map((result) => result[at]!));
    return withBaseline({ ...named, target: { of: "ratio", atMost: 1 } }, comparison);
  });
}
