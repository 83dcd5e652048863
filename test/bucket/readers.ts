/** The first `count` values of partition 0 of `orders`, by each kind of client. */
import { execFile } from "node:child_process";
import process from "node:process";
import { promisify } from "node:util";
import { Consumer, stringDeserializers } from "@platformatic/kafka";
import { Kafka, logLevel } from "kafkajs";
import { kafkaClassPath } from "../interop/kafka_libraries.mjs";
import { cacheDirectory, debianProgram } from "../interop/suite.mjs";
import type { BrokerProcess } from "../processes/broker_process.ts";
import { sentinel } from "../processes/sentinel_command.ts";

type Reader = (broker: BrokerProcess, count: number) => Promise<string[]>;

const linesOf = (text: string): string[] => text.trimEnd().split("\n");

async function run(command: string, args: string[], env = process.env): Promise<string[]> {
  return linesOf((await promisify(execFile)(command, args, { env })).stdout);
}

export const kafkaOf = ({ binary }: BrokerProcess): Kafka =>
  new Kafka({ brokers: [binary], logLevel: logLevel.NOTHING });

export const kcatProgram = () => debianProgram(cacheDirectory(), "kcat", ["kcat", "librdkafka1", "libyajl2"]);

/** `from`: as kcat's `-o`. */
export function readByKcat({ binary }: BrokerProcess, count: number, from = "beginning"): Promise<string[]> {
  const { command, env } = kcatProgram();
  const args = `-b ${binary} -C -t orders -p 0 -o ${from} -c ${count} -e -q -X check.crcs=true`;
  return run(command, args.split(" "), env);
}

export const readByJava: Reader = ({ binary }, count) => {
  const args = `--bootstrap-server ${binary} --topic orders --partition 0 --offset earliest --max-messages ${count}`;
  const main = "org.apache.kafka.tools.consumer.ConsoleConsumer";
  return run("java", ["-cp", kafkaClassPath(cacheDirectory()), main, ...args.split(" ")]);
};

export const READERS: Readonly<Record<string, Reader>> = {
  kcat: readByKcat,
  async "native frames"({ binary }, count) {
    const args = `consume -broker ${binary} -topic orders -partition 0 -max-messages ${count} --raw`;
    return linesOf((await sentinel(args.split(" "))).out);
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
