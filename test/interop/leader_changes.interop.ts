/**
 * Verifies that Kafka applications do not notice Raft control batches. On three nodes, after leader restarts and a
 * reassignment, each client must find that a log ends at its last record.
 */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { join } from "node:path";
import { promisify } from "node:util";
import kafkajs from "kafkajs";
import { ROOT } from "../../tools/paths.mjs";
import { createTemporaryDirectory } from "../adapters/temporary_directory.ts";
import { HANG_MS_MAX } from "../test_timeout.ts";
import { ClusterProcesses, retried } from "../processes/cluster_processes.ts";
import { RETRY } from "../processes/coordinator_kills.ts";
import { ownKind } from "../processes/sentinel_command.ts";
import { check, runChecks } from "./counted_checks.mjs";
import { buildGoProgram } from "./go_program.mjs";
import { compileJava, JAVA_FLAGS, mavenClassPath } from "./kafka_libraries.mjs";
import { cacheDirectory, debianProgram } from "./suite.mjs";

const PROGRAMS = join(ROOT, "test/interop/programs");
const [ORDERS, HISTORY] = ["orders", "schema-history"];
const TOPICS = [ORDERS, HISTORY];
const VALUES = ["a", "b", "c"];
const STATEMENTS = ["CREATE TABLE a (id INT)", "CREATE TABLE b (id INT)"];

/** Runs a program and returns the lines that it printed. */
async function linesOf(command: string, args: readonly string[], env?: NodeJS.ProcessEnv): Promise<string[]> {
  const { stdout } = await promisify(execFile)(command, args, { timeout: HANG_MS_MAX, ...(env && { env }) });
  return stdout.split("\n").slice(0, -1);
}

/** Installs Debezium. Returns a function that runs `DebeziumHistory` with its arguments. */
function installDebezium(cache: string): (...args: string[]) => Promise<string[]> {
  const libraries = mavenClassPath(cache, "debezium", join(PROGRAMS, "debezium.pom.xml"));
  const classPath = compileJava(cache, libraries, join(PROGRAMS, "DebeziumHistory.java"));
  return (...args) => linesOf("java", [...JAVA_FLAGS, "-cp", classPath, "DebeziumHistory", ...args]);
}

async function restartLeaders(cluster: ClusterProcesses, admin: kafkajs.Admin): Promise<void> {
  for (const topic of TOPICS) {
    const leader = await retried(async () => {
      const { topics } = await admin.fetchTopicMetadata({ topics: [topic] });
      return cluster.nodes[topics[0]!.partitions[0]!.leader - 1] ?? assert.fail(`${topic} has no leader`);
    });
    await leader.process.stop();
    await leader.start();
  }
}

async function reassign(admin: kafkajs.Admin, replicas: number[]): Promise<void> {
  const topics = TOPICS.map((topic) => ({ topic, partitionAssignment: [{ partition: 0, replicas }] }));
  await retried(() => admin.alterPartitionReassignments({ topics }));
  await retried(async () => {
    assert.deepEqual((await admin.listPartitionReassignments({})).topics, []);
    for (const { partitions } of (await admin.fetchTopicMetadata({ topics: TOPICS })).topics) {
      assert.deepEqual(partitions[0]!.replicas.toSorted(), replicas.toSorted());
      assert.ok(replicas.includes(partitions[0]!.leader));
    }
  });
}

/** Consumes `ORDERS` in a new group. Returns the group's lag once it has committed the last record. */
async function lagAfterConsuming(kafka: kafkajs.Kafka, admin: kafkajs.Admin): Promise<number> {
  const consumer = kafka.consumer({ groupId: "readers", maxWaitTimeInMs: 100 });
  try {
    await consumer.subscribe({ topic: ORDERS, fromBeginning: true });
    await consumer.run({ eachMessage: async () => {} });
    return await retried(async () => {
      const [committed] = await admin.fetchOffsets({ groupId: "readers", topics: [ORDERS] });
      const offset = Number(committed!.partitions[0]!.offset);
      assert.ok(offset >= VALUES.length, `the committed offset is ${offset}`);
      return Number((await admin.fetchTopicOffsets(ORDERS))[0]!.high) - offset;
    });
  } finally {
    await consumer.disconnect();
  }
}

await runChecks(async () => {
  const cache = cacheDirectory();
  const kcat = debianProgram(cache, "kcat", ["kcat", "librdkafka1", "libyajl2"]);
  const { program: kafkaGo } = buildGoProgram(cache, "kafka_go_to_end", "github.com/segmentio/kafka-go");
  const debezium = installDebezium(cache);

  await using directory = await createTemporaryDirectory();
  const args = ["--group-initial-rebalance-delay-ms", "0"];
  await using cluster = await ClusterProcesses.start({ kinds: Array(3).fill(ownKind), dataPath: directory.path, args });
  const servers = cluster.addresses.join(",");
  const kafka = new kafkajs.Kafka({ brokers: cluster.addresses, logLevel: kafkajs.logLevel.NOTHING, retry: RETRY });
  const admin = kafka.admin();
  await admin.createTopics({ topics: TOPICS.map((topic) => ({ topic, numPartitions: 1, replicationFactor: 3 })) });
  const producer = kafka.producer({ createPartitioner: kafkajs.Partitioners.DefaultPartitioner });
  await producer.connect();
  await producer.send({ topic: ORDERS, messages: VALUES.map((value) => ({ value })) });
  await producer.disconnect();
  await debezium(servers, HISTORY, ...STATEMENTS);

  await restartLeaders(cluster, admin);
  await reassign(admin, [1, 2]);
  await reassign(admin, [3, 2, 1]);
  await restartLeaders(cluster, admin);

  await check("kcat -o -1 -e prints the last record", async () => {
    const lines = await linesOf(
      kcat.command,
      ["-b", servers, "-C", "-t", ORDERS, "-o", "-1", "-e", "-q"],
      kcat.env,
    );
    assert.deepEqual(lines, VALUES.slice(-1));
  });
  await check("kafkajs reaches lag 0", async () => assert.equal(await lagAfterConsuming(kafka, admin), 0));
  await check("kafka-go receives only data", async () => {
    assert.deepEqual(await linesOf(kafkaGo, [cluster.addresses[0]!, ORDERS]), VALUES.map((value) => `"${value}"`));
  });
  await check("Debezium recovers its schema history", async () => {
    assert.deepEqual(await debezium(servers, HISTORY), STATEMENTS);
  });
  await admin.disconnect();
});
