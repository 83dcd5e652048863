import kafkajs from "kafkajs";
import type { startBroker as start, TestBroker } from "../../adapters/node/testing.ts";
import { currentRuntime } from "../adapters/current.ts";
import { HANG_MS_MAX } from "../test_timeout.ts";

/** The package's `startBroker` for the current runtime. */
export const startBroker: typeof start = (await import(`../../adapters/${currentRuntime}/testing.ts`)).startBroker;

export function kafkaOf({ brokers }: TestBroker, config: Partial<kafkajs.KafkaConfig> = {}): kafkajs.Kafka {
  const timeouts = { connectionTimeout: HANG_MS_MAX, authenticationTimeout: HANG_MS_MAX };
  const retry = { initialRetryTime: 1 };
  return new kafkajs.Kafka({ brokers, logLevel: kafkajs.logLevel.NOTHING, retry, ...timeouts, ...config });
}

export async function connectProducer(kafka: kafkajs.Kafka, config: kafkajs.ProducerConfig = {}) {
  const producer = kafka.producer({ createPartitioner: kafkajs.Partitioners.DefaultPartitioner, ...config });
  await producer.connect();
  return {
    producer,
    send: (topic: string, value: string) => producer.send({ topic, messages: [{ value }] }),
    [Symbol.asyncDispose]: () => producer.disconnect(),
  };
}

export async function valuesOf({ client }: TestBroker, topic: string): Promise<string[]> {
  return (await client.read(topic)).records.map((record) => record.text());
}

/** Posts JSON without retries. */
export async function post<Body>(url: string, body: unknown): Promise<{ status: number; body: Body }> {
  const headers = { "content-type": "application/json" };
  const response = await fetch(url, { method: "POST", headers, body: JSON.stringify(body) });
  const text = await response.text();
  return { status: response.status, body: text.startsWith("{") ? JSON.parse(text) : text };
}
