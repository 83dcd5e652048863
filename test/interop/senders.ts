/**
 * Environment variables for the sender programs, of which there is one per Kafka client. A sender produces each line of
 * stdin to a topic. By default it authenticates with SASL/PLAIN, without TLS.
 */
import { spawn } from "node:child_process";
import { join } from "node:path";
import process from "node:process";
import type { NativeClient } from "../../src/client/native/native_client.ts";
import { PartitionReader } from "../../src/client/native/partition_reader.ts";
import { BUN, ROOT } from "../../tools/paths.mjs";
import { buildGoProgram } from "./go_program.mjs";
import { compileJava, JAVA_FLAGS, kafkaClassPath } from "./kafka_libraries.mjs";
import { pythonEnvironment } from "./python_program.mjs";
import { debianProgram } from "./suite.mjs";

export interface Security {
  /** The SASL mechanism. An empty string disables SASL. */
  readonly SEND_MECHANISM?: string;
  /** The path of the trusted CA certificate. Enables TLS. */
  readonly SEND_CA?: string;
  /** The path of a file that contains the client's key and certificate. */
  readonly SEND_IDENTITY?: string;
}

interface Program {
  readonly command: string;
  readonly args: readonly string[];
  readonly env?: NodeJS.ProcessEnv;
}

/** Installs a sender. The returned function builds its command line for a topic and a user. */
export type Prepare = (cache: string) => (address: string, topic: string, user: string, password: string) => Program;

const programs = join(ROOT, "test/interop/programs");
const RUN_MS_MAX = 120_000;

export const PYTHON_CLIENTS = {
  "confluent-kafka-python": "confluent-kafka==2.16.1",
  "kafka-python": "kafka-python==3.0.12",
  "aiokafka": "aiokafka[lz4,snappy,zstd]==0.14.0",
};

const python = (client: string, requirement: string): Prepare => (cache) => {
  const env = pythonEnvironment(cache, requirement);
  return (...to) => ({ command: "python3", args: [join(programs, "send.py"), client, ...to], env });
};
const go = (client: string): Prepare => (cache) => {
  const { program } = buildGoProgram(cache, "send", "github.com/IBM/sarama");
  return (...to) => ({ command: program, args: [client, ...to] });
};
const javaScript = (client: string, command: string): Prepare => () => (...to) => ({
  command,
  args: [join(programs, "send.mjs"), client, ...to],
});

export const CLIENTS: Readonly<Record<string, Prepare>> = {
  "kcat": (cache) => {
    const { command, env } = debianProgram(cache, "kcat", ["kcat", "librdkafka1", "libyajl2"]);
    return (...to) => ({ command: "sh", args: [join(programs, "send_kcat.sh"), command, ...to], env });
  },
  ...Object.fromEntries(Object.entries(PYTHON_CLIENTS).map(([name, requirement]) => [name, python(name, requirement)])),
  "Java kafka-clients": (cache) => {
    const classPath = compileJava(cache, kafkaClassPath(cache), join(programs, "Send.java"));
    return (...to) => ({ command: "java", args: [...JAVA_FLAGS, "-cp", classPath, "Send", ...to] });
  },
  "sarama": go("sarama"),
  "franz-go": go("franz-go"),
  "segmentio/kafka-go": go("segmentio/kafka-go"),
  "kafkajs on Node.js": javaScript("kafkajs", "node"),
  "kafkajs on Bun": javaScript("kafkajs", BUN),
  "@platformatic/kafka on Node.js": javaScript("platformatic", "node"),
  "@platformatic/kafka on Bun": javaScript("platformatic", BUN),
};

/** Runs a sender. Resolves to null if it sent everything, and otherwise to its error output. */
export function send(
  { command, args, env = process.env }: Program,
  values: readonly string[],
  security: Security = {},
): Promise<string | null> {
  return new Promise((resolve) => {
    const child = spawn(command, args, { env: { ...env, ...security }, cwd: ROOT, stdio: "pipe" });
    const timer = setTimeout(() => child.kill("SIGKILL"), RUN_MS_MAX);
    let output = "";
    for (const stream of [child.stdout, child.stderr]) {
      stream.on("data", (chunk) => output = (output + chunk).slice(-9_000));
    }
    child.on("error", (error) => resolve(error.message));
    child.on("close", (code, signal) => {
      clearTimeout(timer);
      resolve(code === 0 ? null : `exited with ${code ?? signal}: ${output.trim().replace(/\s*\n\s*/g, " | ")}`);
    });
    child.stdin.on("error", () => {});
    child.stdin.end(values.map((value) => `${value}\n`).join(""));
  });
}

export async function readAll(client: NativeClient, topic: string): Promise<string[]> {
  const { highWatermark: end } = await client.fetch({ topic, partition: 0, offset: "earliest", maxRecords: 1 });
  const reader = new PartitionReader(client, { topic, partition: 0, next: 0, end });
  const values: string[] = [];
  for (let records = await reader.read(1e6); records !== null; records = await reader.read(1e6)) {
    values.push(...records.map(({ value }) => new TextDecoder().decode(value!)));
  }
  return values;
}
