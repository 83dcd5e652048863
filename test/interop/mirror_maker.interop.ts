/**
 * Verifies the migration in `docs/migrating-from-kafka.md`. MirrorMaker 2, configured by `deploy/mirror-maker`, copies
 * topics, configs, records and committed offsets from Apache Kafka to Sentinel. A group then resumes on Sentinel.
 *
 *   npm run test:interop -- mirror_maker
 */
import { type ChildProcess, spawn } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { Kafka, logLevel } from "kafkajs";
import { startKafkaForTest } from "../../bench/peers/kafka.ts";
import { KafkaUnavailable } from "../../bench/peers/kafka_libraries.mjs";
import { ROOT } from "../../tools/paths.mjs";
import { startBroker } from "../clients/broker_process.mjs";
import { equal, numbered, until } from "../clients/checks.mjs";
import { ClientRun } from "../clients/client_run.mjs";
import { mavenClassPath } from "./kafka_libraries.mjs";
import { cacheDirectory, CannotRun } from "./suite.mjs";

const FOLDER = join(ROOT, "deploy/mirror-maker");
const TOPIC = "orders";
/** A topic with one committed and one aborted transaction. */
const TRANSACTIONS = "payments";
const PARTITIONS = 3;
const RECORDS = 3_000;
/** A group that has consumed everything. MirrorMaker may be unable to translate the offsets of a lagging group. */
const GROUP = "billing";
/**
 * The topic's configs in Kafka. Some take effect in Sentinel, and others are only accepted so that the copy succeeds.
 */
const CONFIGS = {
  "retention.ms": "86400000",
  "min.insync.replicas": "1",
  "flush.messages": "1000",
  "preallocate": "true",
};
const WAIT_MS_MAX = 100_000;

/** Returns the properties of `deploy/mirror-maker` with this run's addresses. */
function propertiesFor(kafka: string, sentinel: string): string {
  const text = readFileSync(join(FOLDER, "mirror.properties"), "utf8");
  return text.replace(/^kafka\.bootstrap\.servers = .*$/m, `kafka.bootstrap.servers = ${kafka}`)
    .replace(/^sentinel\.bootstrap\.servers = .*$/m, `sentinel.bootstrap.servers = ${sentinel}`)
    .replaceAll(/^(.*interval\.seconds) = .*$/gm, "$1 = 1");
}

function clientOf(address: string): Kafka {
  return new Kafka({ brokers: [address], logLevel: logLevel.NOTHING, retry: { retries: 20 } });
}

/** Creates the data to migrate: topics with configs and records, and a group with committed offsets. */
async function fill(kafka: Kafka): Promise<void> {
  const admin = kafka.admin();
  await admin.connect();
  const configEntries = Object.entries(CONFIGS).map(([name, value]) => ({ name, value }));
  const topics = [
    { topic: TOPIC, numPartitions: PARTITIONS, replicationFactor: 1, configEntries },
    { topic: TRANSACTIONS, numPartitions: 1 },
  ];
  // kafkajs's `waitForLeaders` fails if Kafka's broker has not yet learned of the topic from the controller.
  await admin.createTopics({ topics, waitForLeaders: false, timeout: WAIT_MS_MAX });
  for (const { topic } of topics) {
    await until(async () => (await endOffsets(kafka, topic)).length > 0, `${topic} has leaders`, WAIT_MS_MAX);
  }
  const producer = kafka.producer();
  await producer.connect();
  for (let partition = 0; partition < PARTITIONS; partition += 1) {
    const values = numbered(RECORDS / PARTITIONS, partition * RECORDS / PARTITIONS) as string[];
    await producer.send({ topic: TOPIC, messages: values.map((value) => ({ partition, key: value, value })) });
  }
  await producer.disconnect();
  const payer = kafka.producer({ transactionalId: "payer", idempotent: true, maxInFlightRequests: 1 });
  await payer.connect();
  for (const end of ["abort", "commit"] as const) {
    const transaction = await payer.transaction();
    await transaction.send({ topic: TRANSACTIONS, messages: [{ value: end }, { value: end }] });
    await transaction[end]();
  }
  await payer.disconnect();
  const offset = String(RECORDS / PARTITIONS);
  const partitions = Array.from({ length: PARTITIONS }, (_, partition) => ({ partition, offset }));
  // A newly created coordinator takes a while to accept offset commits.
  const tryCommit = () => admin.setOffsets({ groupId: GROUP, topic: TOPIC, partitions }).then(() => true, () => false);
  await until(tryCommit, "the offsets are committed", WAIT_MS_MAX);
  await admin.disconnect();
}

/** Returns the group's committed offsets, or an empty list while its coordinator is unavailable. */
async function committed(kafka: Kafka): Promise<number[]> {
  const admin = kafka.admin();
  await admin.connect();
  try {
    const [topic] = await admin.fetchOffsets({ groupId: GROUP, topics: [TOPIC] });
    return topic!.partitions.sort((left, right) => left.partition - right.partition).map(({ offset }) =>
      Number(offset)
    );
  } catch {
    return [];
  } finally {
    await admin.disconnect();
  }
}

/** Resumes the group and returns the values that it consumes, once there are `count`. */
async function resume(kafka: Kafka, count: number): Promise<string[]> {
  const consumed: string[] = [];
  const consumer = kafka.consumer({ groupId: GROUP });
  await consumer.connect();
  await consumer.subscribe({ topics: [TOPIC] });
  await consumer.run({ eachMessage: ({ message }) => Promise.resolve(void consumed.push(String(message.value))) });
  try {
    await until(() => consumed.length >= count, () => `${consumed.length} of ${count} records`);
    return consumed;
  } finally {
    await consumer.disconnect();
  }
}

async function endOffsets(kafka: Kafka, topic: string): Promise<number[]> {
  const admin = kafka.admin();
  await admin.connect();
  try {
    const offsets = await admin.fetchTopicOffsets(topic);
    return offsets.sort((left, right) => left.partition - right.partition).map(({ high }) => Number(high));
  } catch {
    return [];
  } finally {
    await admin.disconnect();
  }
}

async function configsOf(kafka: Kafka): Promise<Record<string, string>> {
  const admin = kafka.admin();
  await admin.connect();
  const configNames = Object.keys(CONFIGS);
  const { resources } = await admin.describeConfigs({
    includeSynonyms: false,
    resources: [{ type: 2, name: TOPIC, configNames }],
  });
  await admin.disconnect();
  return Object.fromEntries(
    resources[0]!.configEntries.map(({ configName, configValue }) => [configName, configValue]),
  );
}

async function check(run: ClientRun, capability: string, what: string, body: () => Promise<void>): Promise<void> {
  try {
    await body();
    run.add("ok", capability, what);
  } catch (thrown) {
    run.add("failed", capability, `${what}: ${thrown instanceof Error ? thrown.message : thrown}`);
  }
}

async function checkMirroring(run: ClientRun, source: Kafka, target: Kafka): Promise<void> {
  const each = Array.from({ length: PARTITIONS }, () => RECORDS / PARTITIONS);
  await check(run, "produce", `${RECORDS} records are mirrored to their partitions`, async () => {
    let found: number[] = [];
    const isMirrored = async () => String(found = await endOffsets(target, TOPIC)) === String(each);
    await until(isMirrored, () => `all records; the end offsets are ${found}`, WAIT_MS_MAX);
  });
  await check(run, "produce", "committed transactions are mirrored, and aborted ones are not", async () => {
    let found: number[] = [];
    await until(
      async () => (found = await endOffsets(target, TRANSACTIONS))[0]! >= 2,
      () => `the committed records; the end offset is ${found}`,
      WAIT_MS_MAX,
    );
    equal(found, [2], "end offset");
  });
  await check(run, "admin", "the topic configs are mirrored", async () => {
    const found = await configsOf(target);
    for (const [name, value] of Object.entries(CONFIGS)) equal(found[name], value, name);
  });
  await check(run, "group", "the offsets of a caught-up group are translated to the end offsets", async () => {
    let found: number[] = [];
    const isMirrored = async () => String(found = await committed(target)) === String(each);
    await until(isMirrored, () => `offsets ${each}, as in Kafka; they are ${found}`, WAIT_MS_MAX);
    equal(await committed(source), each, "committed offsets in Kafka");
  });
}

/** Checks that the group resumes on Sentinel after MirrorMaker has stopped. */
async function cutOver(target: Kafka): Promise<void> {
  const producer = target.producer();
  await producer.connect();
  const values = numbered(10, RECORDS) as string[];
  await producer.send({ topic: TOPIC, messages: values.map((value) => ({ key: value, value })) });
  await producer.disconnect();
  equal((await resume(target, values.length)).sort(), values, "records consumed by the group");
}

async function stop(child: ChildProcess): Promise<void> {
  if (child.exitCode !== null) return;
  const exited = new Promise((resolve) => child.on("exit", resolve));
  child.kill("SIGKILL");
  await exited;
}

async function main(): Promise<number> {
  const cache = cacheDirectory();
  const libraries = mavenClassPath(cache, "mirror-maker", FOLDER);
  const directory = mkdtempSync(join(tmpdir(), "sentinel-mirror-"));
  const run = new ClientRun("MirrorMaker 2", "4.3.1");
  await using kafka = await startKafkaForTest(cache);
  const broker = await startBroker(process.env["SENTINEL_INTEROP_RUNTIME"] ?? "bun", {
    dataPath: join(directory, "data"),
  });
  try {
    const [source, target] = [clientOf(`${kafka.host}:${kafka.port}`), clientOf(broker.address)];
    await fill(source);
    const properties = join(directory, "mirror.properties");
    writeFileSync(properties, propertiesFor(`${kafka.host}:${kafka.port}`, broker.address));
    const java = ["-Xmx512m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", libraries];
    const mirror = spawn("java", [...java, "org.apache.kafka.connect.mirror.MirrorMaker", properties], {
      stdio: ["ignore", "ignore", "pipe"],
    });
    let log = "";
    mirror.stderr!.on("data", (chunk) => log = (log + chunk).slice(-20_000));
    try {
      await checkMirroring(run, source, target);
    } finally {
      await stop(mirror);
    }
    await check(run, "group", "the group resumes on Sentinel at the next record", () => cutOver(target));
    if (run.count("failed") > 0) console.log(log);
  } finally {
    await broker.stop();
    rmSync(directory, { recursive: true, force: true });
  }
  run.save();
  console.log(`${run.count("ok")} passed, ${run.count("failed")} failed`);
  return run.count("failed") === 0 ? 0 : 1;
}

try {
  process.exit(await main());
} catch (thrown) {
  if (!(thrown instanceof CannotRun || thrown instanceof KafkaUnavailable)) throw thrown;
  console.log(`cannot run: ${thrown.message}`);
  process.exit(0);
}
