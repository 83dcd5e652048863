/**
 * Moving from Kafka: MirrorMaker 2 copies topics, settings, records and the offsets of groups from Apache Kafka to this
 * broker, with the files of `deploy/mirror-maker` that `docs/migrating-from-kafka.md` names. Then a group goes on here.
 *
 *   npm run test:interop -- mirror_maker
 */
import { type ChildProcess, spawn } from "node:child_process";
import { mkdtempSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { existsSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { Kafka, logLevel } from "kafkajs";
import { startKafka } from "../../bench/peers/kafka.ts";
import { KafkaUnavailable } from "../../bench/peers/kafka_libraries.mjs";
import { ROOT } from "../../tools/paths.mjs";
import { startBroker } from "../clients/broker_process.mjs";
import { equal, numbered, until } from "../clients/checks.mjs";
import { ClientRun } from "../clients/client_run.mjs";
import { cacheDirectory, CannotRun, install } from "./suite.mjs";

const FOLDER = join(ROOT, "deploy/mirror-maker");
const TOPIC = "orders";
/** What transactions wrote: one that was committed, one that was taken back. */
const TRANSACTIONS = "payments";
const PARTITIONS = 3;
const RECORDS = 3_000;
/** It has read everything. MirrorMaker may not know where a group goes on that has not. */
const GROUP = "billing";
/** Settings that the topic has in Kafka: some that work here, and some that are kept for the copy's sake. */
const SETTINGS = {
  "retention.ms": "86400000",
  "min.insync.replicas": "1",
  "flush.messages": "1000",
  "preallocate": "true",
};
const WAIT_MS_MAX = 100_000;

function mirrorMaker(cache: string): string {
  const libraries = join(cache, "mirror-maker");
  if (!existsSync(libraries)) {
    const part = `${libraries}.part`;
    install("mvn", ["-q", "-B", "-f", FOLDER, "dependency:copy-dependencies", `-DoutputDirectory=${part}`]);
    renameSync(part, libraries);
  }
  return libraries;
}

/** The properties of `deploy/mirror-maker`, with the addresses of this run. */
function propertiesFor(kafka: string, sentinel: string): string {
  const text = readFileSync(join(FOLDER, "mirror.properties"), "utf8");
  return text.replace(/^kafka\.bootstrap\.servers = .*$/m, `kafka.bootstrap.servers = ${kafka}`)
    .replace(/^sentinel\.bootstrap\.servers = .*$/m, `sentinel.bootstrap.servers = ${sentinel}`)
    .replaceAll(/^(.*interval\.seconds) = .*$/gm, "$1 = 1");
}

function clientOf(address: string): Kafka {
  return new Kafka({ brokers: [address], logLevel: logLevel.NOTHING, retry: { retries: 20 } });
}

/** What there is to move: a topic with settings and records, and two groups. */
async function fill(kafka: Kafka): Promise<void> {
  const admin = kafka.admin();
  await admin.connect();
  const configEntries = Object.entries(SETTINGS).map(([name, value]) => ({ name, value }));
  const topics = [
    { topic: TOPIC, numPartitions: PARTITIONS, replicationFactor: 1, configEntries },
    { topic: TRANSACTIONS, numPartitions: 1 },
  ];
  // The wait of kafkajs fails when Kafka's broker has not yet heard of a topic from its controller.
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
  // A coordinator that has just been made takes a while before it takes offsets.
  const isTaken = () =>
    admin.setOffsets({ groupId: GROUP, topic: TOPIC, partitions }).then(() => true, () => false);
  await until(isTaken, "the group has its offsets", WAIT_MS_MAX);
  await admin.disconnect();
}

/** Nothing while the group's coordinator does not answer. */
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

/** What the group is given when it goes on, until `count` records have come. */
async function resume(kafka: Kafka, count: number): Promise<string[]> {
  const given: string[] = [];
  const consumer = kafka.consumer({ groupId: GROUP });
  await consumer.connect();
  await consumer.subscribe({ topics: [TOPIC] });
  await consumer.run({ eachMessage: ({ message }) => Promise.resolve(void given.push(String(message.value))) });
  try {
    await until(() => given.length >= count, () => `${given.length} of ${count} records came`);
    return given;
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

async function settingsOf(kafka: Kafka): Promise<Record<string, string>> {
  const admin = kafka.admin();
  await admin.connect();
  const configNames = Object.keys(SETTINGS);
  const { resources } = await admin.describeConfigs({
    includeSynonyms: false,
    resources: [{ type: 2, name: TOPIC, configNames }],
  });
  await admin.disconnect();
  return Object.fromEntries(
    resources[0]!.configEntries.map(({ configName, configValue }) => [configName, configValue]),
  );
}

async function check(run: ClientRun, capability: string, what: string, hold: () => Promise<void>): Promise<void> {
  try {
    await hold();
    run.add("ok", capability, what);
  } catch (thrown) {
    run.add("failed", capability, `${what}: ${thrown instanceof Error ? thrown.message : thrown}`);
  }
}

async function move(run: ClientRun, source: Kafka, target: Kafka): Promise<void> {
  const each = Array.from({ length: PARTITIONS }, () => RECORDS / PARTITIONS);
  await check(run, "produce", `${RECORDS} records in their partitions`, async () => {
    let found: number[] = [];
    const isMirrored = async () => String(found = await endOffsets(target, TOPIC)) === String(each);
    await until(isMirrored, () => `the partitions end at ${found}`, WAIT_MS_MAX);
  });
  await check(run, "produce", "what was committed in a transaction, and nothing that was taken back", async () => {
    let found: number[] = [];
    await until(
      async () => (found = await endOffsets(target, TRANSACTIONS))[0]! >= 2,
      () => `it ends at ${found}`,
      WAIT_MS_MAX,
    );
    equal(found, [2], "the end of the topic");
  });
  await check(run, "admin", "the topic has its settings", async () => {
    const found = await settingsOf(target);
    for (const [name, value] of Object.entries(SETTINGS)) equal(found[name], value, name);
  });
  await check(run, "group", "a group that had read everything is at the end here too", async () => {
    let found: number[] = [];
    const isMirrored = async () => String(found = await committed(target)) === String(each);
    await until(isMirrored, () => `it is at ${found}, in Kafka at ${each}`, WAIT_MS_MAX);
    equal(await committed(source), each, "what the group has in Kafka");
  });
}

/** The group reads on here, when MirrorMaker has gone. */
async function changeOver(target: Kafka): Promise<void> {
  const producer = target.producer();
  await producer.connect();
  const values = numbered(10, RECORDS) as string[];
  await producer.send({ topic: TOPIC, messages: values.map((value) => ({ key: value, value })) });
  await producer.disconnect();
  equal((await resume(target, values.length)).sort(), values, "what the group is given");
}

async function stop(child: ChildProcess): Promise<void> {
  if (child.exitCode !== null) return;
  const ended = new Promise((resolve) => child.on("exit", resolve));
  child.kill("SIGKILL");
  await ended;
}

async function main(): Promise<number> {
  const cache = cacheDirectory();
  const libraries = mirrorMaker(cache);
  const directory = mkdtempSync(join(tmpdir(), "sentinel-mirror-"));
  const run = new ClientRun("MirrorMaker 2", "4.3.1");
  await using kafka = await startKafka(cache);
  const broker = await startBroker(process.env["SENTINEL_INTEROP_RUNTIME"] ?? "bun", {
    dataPath: join(directory, "data"),
  });
  try {
    const [source, target] = [clientOf(`${kafka.host}:${kafka.port}`), clientOf(broker.address)];
    await fill(source);
    const properties = join(directory, "mirror.properties");
    writeFileSync(properties, propertiesFor(`${kafka.host}:${kafka.port}`, broker.address));
    const java = ["-Xmx512m", "-XX:TieredStopAtLevel=1", "-cp", `${libraries}/*`];
    const mirror = spawn("java", [...java, "org.apache.kafka.connect.mirror.MirrorMaker", properties], {
      stdio: ["ignore", "ignore", "pipe"],
    });
    let log = "";
    mirror.stderr!.on("data", (chunk) => log = (log + chunk).slice(-20_000));
    try {
      await move(run, source, target);
    } finally {
      await stop(mirror);
    }
    await check(run, "group", "the group goes on here with the next record", () => changeOver(target));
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
