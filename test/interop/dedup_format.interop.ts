/**
 * Verifies that Kafka clients and tools read batches that have a deduplication id in place of their producer fields
 * (`src/records/dedup_header.ts`): plain and compressed, with negative timestamp deltas, and emptied by compaction.
 */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { readdirSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import kafkajs from "kafkajs";
import { bunPlatform } from "../../adapters/bun/platform.ts";
import { startServer } from "../../src/server/server.ts";
import { startTestBroker } from "../server/standalone_broker.ts";
import { ROOT } from "../../tools/paths.mjs";
import { createTemporaryDirectory } from "../adapters/temporary_directory.ts";
import { until } from "../clients/checks.mjs";
import { HANG_MS_MAX } from "../test_timeout.ts";
import { check, runChecks } from "./counted_checks.mjs";
import { buildGoProgram } from "./go_program.mjs";
import { dumpLogSegments, JAVA_FLAGS, kafkaClassPath, problemInDump } from "./kafka_libraries.mjs";
import { pythonEnvironment } from "./python_program.mjs";
import { PYTHON_CLIENTS } from "./senders.ts";
import { cacheDirectory, debianProgram } from "./suite.mjs";

const TOPIC = "ids";
/** Far below the time of the append, which is the base timestamp. */
const OLD_MS = 1_000_000_000_000;
/** Enough to fill the first segment, which is then compacted. */
const FILLER = "x".repeat(600_000);

interface Sent {
  readonly key: string;
  readonly value: string;
  readonly timestamp: number;
  readonly dedupId?: string;
}

async function linesOf(command: string, args: readonly string[], env?: NodeJS.ProcessEnv): Promise<string[]> {
  const options = { timeout: HANG_MS_MAX, maxBuffer: 1 << 24, ...(env && { env }) };
  return (await promisify(execFile)(command, args, options)).stdout.split("\n").slice(0, -1).map(shortened);
}

const shortened = (line: string): string => line.replace(FILLER, "…");

/** Writes the topic. Returns the records that remain after compaction. */
async function fill(http: string): Promise<Sent[]> {
  const call = async (method: string, path: string, body: unknown, key?: string): Promise<void> => {
    const headers = { "content-type": "application/json", ...(key && { "idempotency-key": key }) };
    const response = await fetch(`${http}/v1/topics/${TOPIC}${path}`, { method, headers, body: JSON.stringify(body) });
    assert.ok(response.ok, await response.text());
  };
  let count = 0;
  const record = (key: string, value = key): Sent => ({ key, value, timestamp: OLD_MS + count++ });
  await call("PUT", "", { partitions: 1, config: { "cleanup.policy": "compact", "segment.bytes": "1048576" } });
  await call("POST", "/records", Array.from({ length: 50 }, (_, at) => ({ ...record("a", "old"), dedupId: `${at}` })));
  const kept = [record("a"), record("b"), { ...record("c"), dedupId: "c" }, record("d"), record("e", FILLER)];
  await call("POST", "/records", kept, '"first"');
  await call("POST", "/records", kept[5] = record("f", FILLER), '"second";retry');
  await call("PATCH", "", { config: { "compression.type": "gzip" } });
  await call("POST", "/records", kept[6] = record("g"), '"third"');
  await until(async () => {
    const metrics = await (await fetch(`${http}/metrics`)).text();
    return /^sentinel_cleaner_removed_records_total 50$/m.test(metrics);
  }, "compaction");
  return kept;
}

async function readWithKafkaJs(address: string, count: number): Promise<string[]> {
  const kafka = new kafkajs.Kafka({ brokers: [address], logLevel: kafkajs.logLevel.NOTHING });
  const consumer = kafka.consumer({ groupId: "readers", maxWaitTimeInMs: 100 });
  const lines: string[] = [];
  try {
    await consumer.subscribe({ topic: TOPIC, fromBeginning: true });
    await consumer.run({
      eachMessage: async ({ message }) => void lines.push(shortened(`${message.timestamp} ${message.value}`)),
    });
    await until(() => lines.length >= count, "the records");
    return lines;
  } finally {
    await consumer.disconnect();
  }
}

await runChecks(async () => {
  const cache = cacheDirectory();
  await using directory = await createTemporaryDirectory();
  const dataPath = join(directory.path, "data");
  const broker = await startTestBroker(
    bunPlatform(),
    { dataPath },
    (platform, settings, hooks) => startServer(platform, { ...settings, compactionCheckMs: 100 }, hooks),
  );
  try {
    const { kafka: address, http } = broker;
    const kept = await fill(http);
    const values = kept.map(({ value }) => shortened(value));
    const timed = kept.map(({ timestamp }, at) => `${timestamp} ${values[at]}`);
    const count = String(kept.length);
    await check("kafkajs", async () => assert.deepEqual(await readWithKafkaJs(address, kept.length), timed));
    await check("kcat", async () => {
      const { command, env } = debianProgram(cache, "kcat", ["kcat", "librdkafka1", "libyajl2"]);
      const args = ["-b", address, "-C", "-t", TOPIC, "-e", "-q", "-X", "check.crcs=true", "-f", "%T %s\n"];
      assert.deepEqual(await linesOf(command, args, env), timed);
    });
    await check("Java kafka-clients with read_committed, as in MirrorMaker", async () => {
      const lines = await linesOf("java", [
        ...[...JAVA_FLAGS, "-cp", kafkaClassPath(cache), "org.apache.kafka.tools.consumer.ConsoleConsumer"],
        ...["--bootstrap-server", address, "--topic", TOPIC, "--partition", "0", "--offset", "earliest"],
        ...["--max-messages", count, "--isolation-level", "read_committed"],
        ...["--formatter-property", "print.timestamp=true"],
      ]);
      assert.deepEqual(lines, timed.map((line) => `CreateTime:${line.replace(" ", "\t")}`));
    });
    for (const client of ["franz-go", "sarama", "segmentio/kafka-go"]) {
      await check(client, async () => {
        const { program } = buildGoProgram(cache, "read", "github.com/IBM/sarama");
        assert.deepEqual(await linesOf(program, [client, address, TOPIC, count]), values);
      });
    }
    for (const [client, requirement] of Object.entries(PYTHON_CLIENTS)) {
      await check(client, async () => {
        const args = [join(ROOT, "test/interop/programs/read.py"), client, address, TOPIC, count];
        assert.deepEqual(await linesOf("python3", args, pythonEnvironment(cache, requirement)), values);
      });
    }
  } finally {
    await broker.stop();
  }
  await check("kafka-dump-log", async () => {
    const partition = join(dataPath, `${TOPIC}-0`);
    const files = readdirSync(partition).filter((name) => /\.(log|snapshot)$/.test(name)).sort();
    const paths = files.map((name) => join(partition, name)).join(",");
    const dump = await dumpLogSegments(kafkaClassPath(cache), ["--deep-iteration", "--files", paths]);
    const stderr = dump.stderr.replace(/^Non-consecutive offsets in .*$|^ *-?\d+ is followed by \d+$/gm, "");
    assert.equal(problemInDump({ stdout: dump.stdout, stderr }), null);
    assert.equal(dump.stdout.match(/^baseOffset: .* count: 0 .* producerId: -\d{19} /gm)?.length, 50);
  });
});
