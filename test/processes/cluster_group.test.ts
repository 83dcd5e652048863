/** Uses kafkajs consumers. The interop suite `cluster_group` covers librdkafka. */
import kafkajs from "kafkajs";
import { deepTest } from "../test_size.ts";
import { GROUP, killCoordinators, RETRY, SESSION_MS, TOPIC } from "./coordinator_kills.ts";

/** kafkajs retries a dead coordinator until its retries run out, and only then rejoins as a new member. */
const READER_RETRY = { ...RETRY, retries: 2 };

deepTest(
  "consumer group misses no records and never rewinds offsets while coordinators are killed",
  async () => {
    await killCoordinators(async (addresses, onRead) => {
      const kafka = new kafkajs.Kafka({ brokers: [...addresses], logLevel: kafkajs.logLevel.NOTHING });
      const consumer = kafka.consumer({
        groupId: GROUP,
        sessionTimeout: SESSION_MS,
        rebalanceTimeout: SESSION_MS,
        heartbeatInterval: 100,
        maxWaitTimeInMs: 100,
        retry: READER_RETRY,
      });
      await consumer.connect();
      await consumer.subscribe({ topic: TOPIC, fromBeginning: true });
      await consumer.run({ eachMessage: async ({ partition, message }) => onRead(partition, `${message.value}`) });
      return { [Symbol.asyncDispose]: () => consumer.disconnect() };
    });
  },
);
