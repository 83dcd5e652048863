/** Readers that consume the first `count` values of `orders` partition 0, one per client library. */
import { execFile } from "node:child_process";
import process from "node:process";
import { promisify } from "node:util";
import { Consumer, stringDeserializers } from "@platformatic/kafka";
import { Kafka, logLevel } from "kafkajs";
import { ROOT } from "../../tools/paths.mjs";
import { buildGoProgram } from "../interop/go_program.mjs";
import { kafkaClassPath } from "../interop/kafka_libraries.mjs";
import { pythonEnvironment } from "../interop/python_program.mjs";
import { buildRustProgram } from "../interop/rust_program.mjs";
import { PYTHON_CLIENTS } from "../interop/senders.ts";
import { cacheDirectory, debianProgram } from "../interop/suite.mjs";
import type { BrokerProcess } from "../processes/broker_process.ts";
import { sentinel } from "../processes/sentinel_command.ts";
import { callGrpc, METHODS } from "../protocols/grpc/grpc_client.ts";

type Reader = (broker: BrokerProcess, count: number) => Promise<string[]>;

const linesOf = (text: string): string[] => text.trimEnd().split("\n");

async function run(command: string, args: string[], env = process.env): Promise<string[]> {
  return linesOf((await promisify(execFile)(command, args, { env })).stdout);
}

export const kafkaOf = ({ binary }: BrokerProcess): Kafka =>
  new Kafka({ brokers: [binary], logLevel: logLevel.NOTHING });

export const kcatProgram = () => debianProgram(cacheDirectory(), "kcat", ["kcat", "librdkafka1", "libyajl2"]);

/** `from` is passed to kcat's `-o`. */
export function readByKcat({ binary }: BrokerProcess, count: number, from = "beginning"): Promise<string[]> {
  const { command, env } = kcatProgram();
  const args = `-b ${binary} -C -t orders -p 0 -o ${from} -c ${count} -e -q -X check.crcs=true`;
  return run(command, args.split(" "), env);
}

const readByJava: Reader = ({ binary }, count) => {
  const args = `--bootstrap-server ${binary} --topic orders --partition 0 --offset earliest --max-messages ${count}`;
  const main = "org.apache.kafka.tools.consumer.ConsoleConsumer";
  return run("java", ["-cp", kafkaClassPath(cacheDirectory()), main, ...args.split(" ")]);
};

/** Installs and builds the non-JavaScript clients, which can take minutes. */
export function installReaders(): Record<string, Reader> {
  const readers: Record<string, Reader> = { java: readByJava };
  const add = (name: string, command: string, args: string[], env = process.env): void => {
    readers[name] = ({ binary }, count) => run(command, [...args, binary, "orders", String(count)], env);
  };
  for (const [name, requirement] of Object.entries(PYTHON_CLIENTS)) {
    add(
      name,
      "python3",
      [`${ROOT}/test/interop/programs/read.py`, name],
      pythonEnvironment(cacheDirectory(), requirement),
    );
  }
  const { program } = buildGoProgram(cacheDirectory(), "read", "github.com/IBM/sarama");
  for (const name of ["sarama", "franz-go", "segmentio/kafka-go"]) add(name, program, [name]);
  add("rskafka", buildRustProgram(cacheDirectory()).program, []);
  return readers;
}

export const READERS: Readonly<Record<string, Reader>> = {
  kcat: readByKcat,
  async "native frames"({ binary }, count) {
    const args = `consume -broker ${binary} -topic orders -partition 0 -max-messages ${count} --raw`;
    return linesOf((await sentinel(args.split(" "))).out);
  },
  async grpc({ binary }) {
    const records = await Array.fromAsync(callGrpc(binary, METHODS.Consume, { topic: "orders" }));
    return records.map(({ value }) => new TextDecoder().decode(value));
  },
  async kafkajs(broker, count) {
    const consumer = kafkaOf(broker).consumer({ groupId: `kafkajs-${broker.pid}`, maxWaitTimeInMs: 50 });
    const values: string[] = [];
    const { promise, resolve } = Promise.withResolvers<void>();
    await consumer.subscribe({ topic: "orders", fromBeginning: true });
    await consumer.run({
      async eachMessage({ message }) {
        if (values.push(String(message.value)) === count) resolve();
      },
    });
    await promise;
    await consumer.disconnect();
    return values;
  },
  async "@platformatic/kafka"({ binary, pid }, count) {
    const ids = { clientId: "reader", groupId: `platformatic-${pid}` };
    const consumer = new Consumer({ ...ids, bootstrapBrokers: [binary], deserializers: stringDeserializers });
    const values: string[] = [];
    const stream = await consumer.consume({ topics: ["orders"], mode: "earliest", maxWaitTime: 50, autocommit: false });
    for await (const { value } of stream) if (values.push(value) === count) break;
    await consumer.close(true);
    return values;
  },
};
