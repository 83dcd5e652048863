/** The three applications of the exactly-once drill: how each is started, fed and verified. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import type { Client } from "../../../adapters/web/client.ts";
import { ROOT } from "../../../tools/paths.mjs";
import { ensure, equal } from "../../clients/checks.mjs";
import { compileJava, kafkaClassPath, mavenClassPath } from "../kafka_libraries.mjs";
import { JavaProcess } from "./java_process.ts";

const PROGRAMS = join(ROOT, "test/interop/programs");
/** The longest wait for an application. A restart includes a JVM's startup, a transaction timeout and a restore. */
export const WAIT_MS_MAX = 300_000;
const DAY_MS = 86_400_000;

export interface Drill {
  readonly client: Client;
  readonly servers: string;
  readonly folder: string;
  readonly classPaths: ReturnType<typeof installApplications>;
}

export interface Application {
  readonly name: string;
  /** The title of the check. */
  readonly guarantee: string;
  /** The topic that gets one record per input record. */
  readonly output: string;
  /** The number of input records so far. */
  readonly inputs: number;
  start(): JavaProcess;
  /** Adds input. It is called a few times per second with the number of committed output records. */
  feed(committed: number): Promise<void>;
  /** Ends the input. */
  finish(): Promise<void>;
  verify(): Promise<void>;
}

export function installApplications(cache: string): { tools: string; streams: string; flink: string } {
  const build = (name: string, source: string): string =>
    compileJava(cache, mavenClassPath(cache, name, join(PROGRAMS, `${name}.pom.xml`)), join(PROGRAMS, source));
  return {
    tools: kafkaClassPath(cache),
    streams: build("kafka_streams", "DrillVerifier.java"),
    flink: build("flink", "FlinkCopy.java"),
  };
}

const range = (count: number, from = 0): number[] => Array.from({ length: count }, (_, at) => from + at);

function runVerifier({ folder, classPaths, servers }: Drill, args: readonly string[]): Promise<string> {
  return new JavaProcess(folder, classPaths.streams, ["DrillVerifier", servers, ...args]).output(WAIT_MS_MAX);
}

/** Checks with Kafka's Java consumer that `topic` has each number below `count` once. Returns them as read. */
async function expectEachOnce(drill: Drill, topic: string, count: number): Promise<number[]> {
  const numbers = (await runVerifier(drill, ["read", topic])).trimEnd().split("\n").map(Number);
  const copies = Map.groupBy(numbers, (number) => number);
  const wrong = range(count).filter((number) => copies.get(number)?.length !== 1);
  equal(wrong.map((number) => `${number} × ${copies.get(number)?.length ?? 0}`), [], "lost or repeated records");
  equal(numbers.length, count, "the number of records");
  return numbers;
}

/** Kafka's TransactionalMessageCopier, which aborts a third of its transactions on purpose. */
export async function createCopier(drill: Drill): Promise<Application> {
  const { client, servers, folder, classPaths } = drill;
  // The copier exits when it has copied the records that existed at its start, so it needs a backlog.
  const [backlog, batch] = [10_000, 1_000];
  for (const topic of ["copier-input", "copier-output"]) await client.topics.create(topic, { partitions: 1 });
  let [inputs, isFinishing] = [0, false];
  const feed = async (committed: number): Promise<void> => {
    for (; inputs < committed + backlog; inputs += batch) {
      await client.produce("copier-input", range(batch, inputs).map((number) => ({ value: String(number) })));
    }
  };
  await feed(0);
  return {
    name: "copier",
    guarantee: "TransactionalMessageCopier copies every record once and in order",
    output: "copier-output",
    get inputs() {
      return inputs;
    },
    start: () =>
      new JavaProcess(folder, classPaths.tools, [
        ...["org.apache.kafka.tools.TransactionalMessageCopier", "--broker-list", servers, "--enable-random-aborts"],
        ...["--input-topic", "copier-input", "--input-partition", "0", "--output-topic", "copier-output"],
        ...["--consumer-group", "copier", "--transactional-id", "copier", "--transaction-timeout", "10000"],
        ...["--transaction-size", isFinishing ? "2000" : "40"],
      ]),
    feed,
    finish: () => Promise.resolve(void (isFinishing = true)),
    verify: async () => equal(await expectEachOnce(drill, "copier-output", inputs), range(inputs), "the order"),
  };
}

/** A Flink job with two subtasks, which is restored from its latest checkpoint after each kill. */
export async function createFlinkJob(drill: Drill): Promise<Application> {
  const { client, servers, folder, classPaths } = drill;
  for (const topic of ["flink-input", "flink-output"]) await client.topics.create(topic, { partitions: 3 });
  const args = ["FlinkCopy", servers, "flink-input", "flink-output", join(folder, "checkpoints")];
  const runs: JavaProcess[] = [];
  let inputs = 0;
  return {
    name: "Flink",
    guarantee: "a Flink job that is restored from checkpoints writes every record once",
    output: "flink-output",
    get inputs() {
      return inputs;
    },
    start: () => runs[runs.push(new JavaProcess(folder, classPaths.flink, args)) - 1]!,
    async feed() {
      const records = range(30, inputs).map((number) => ({ key: String(number), value: String(number) }));
      await client.produce("flink-input", records);
      inputs += records.length;
    },
    finish: () => Promise.resolve(),
    async verify() {
      ensure(runs.at(-1)!.out.includes("Restoring chk-"), "the job was not restored from a checkpoint");
      await expectEachOnce(drill, "flink-output", inputs);
    },
  };
}

const SMOKE_TEST_TOPICS = [
  ...["data", "echo", "max", "min", "min-suppressed", "min-raw", "dif", "sum", "sws-raw", "sws-suppressed", "cnt"],
  ...["avg", "tagg", "fk"],
];

/**
 * The application and the verification of Kafka Streams' StreamsSmokeTest. Its own generator runs for a fixed time, so
 * the drill writes the same kind of input for as long as the kills take: the key `MIN-MAX` has those values.
 */
export async function createStreamsSmokeTest(drill: Drill): Promise<Application> {
  const { client, servers, folder, classPaths } = drill;
  const [partitions, keysAtOnce, valuesPerKey, valuesPerFeed] = [2, 5, 40, 2];
  for (const topic of SMOKE_TEST_TOPICS) await client.topics.create(topic, { partitions });
  const properties = join(folder, "streams.properties");
  const settings = {
    "bootstrap.servers": servers,
    "processing.guarantee": "exactly_once_v2",
    "state.dir": join(folder, "streams"),
    "num.stream.threads": 1,
    "commit.interval.ms": 500,
    "session.timeout.ms": 6_000,
    "heartbeat.interval.ms": 1_000,
    "windowstore.changelog.additional.retention.ms": 7 * DAY_MS,
  };
  writeFileSync(properties, Object.entries(settings).map(([key, value]) => `${key}=${value}\n`).join(""));
  // All records must be in one daily window, and the final ones, which close every window, must not be in the future.
  const startMs = (Math.floor(Date.now() / DAY_MS) - 3) * DAY_MS;
  const int32 = (value: number) => Uint8Array.of(value >> 24, value >> 16, value >> 8, value);
  let inputs = 0;
  const feed = async (): Promise<void> => {
    const entries = range(keysAtOnce * valuesPerFeed, inputs).map((at) => {
      const row = Math.floor(at / keysAtOnce);
      const min = Math.floor(row / valuesPerKey) * keysAtOnce + at % keysAtOnce;
      const value = int32(min + row % valuesPerKey);
      return { key: `${min}-${min + valuesPerKey - 1}`, value, timestamp: startMs + 20 * at };
    });
    await client.produce("data", entries);
    await client.produce("fk", entries.map(({ key, value, timestamp }) => ({ key: value, value: key, timestamp })));
    inputs += entries.length;
  };
  const args = ["org.apache.kafka.streams.tests.StreamsSmokeTest", properties, "process"];
  return {
    name: "Streams",
    guarantee: "StreamsSmokeTest with exactly_once_v2 reports SUCCESS",
    output: "echo",
    get inputs() {
      return inputs;
    },
    start: () => new JavaProcess(folder, classPaths.streams, args),
    feed,
    async finish() {
      while (inputs % (keysAtOnce * valuesPerKey) !== 0) await feed();
      const flush = { key: "flush", value: int32(0), timestamp: startMs + 3 * DAY_MS };
      await client.produce("data", range(partitions).map((partition) => ({ ...flush, partition })));
    },
    async verify() {
      const report = await runVerifier(drill, ["smoke-test", String(inputs / valuesPerKey), String(valuesPerKey)]);
      // The exit code is 0 after a failure too.
      const verdicts = report.match(/^(SUCCESS|FAILURE|FAILED|ALL-RECORDS-DELIVERED|PROCESSED-.*)$/gm);
      ensure(String(verdicts) === "ALL-RECORDS-DELIVERED,SUCCESS", `${verdicts}:\n${report.slice(-4_000)}`);
    },
  };
}
