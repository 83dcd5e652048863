/** A kafkajs producer for test/faults/cluster/producer_program.ts. */
import kafkajs from "kafkajs";
import process from "node:process";
import { setTimeout as pause } from "node:timers/promises";

const [addresses, topic, partitions, name] = process.argv.slice(2);
// Retry for two minutes, as the Java client does. The default five retries run out before a node on a loaded host has
// restarted.
const retry = { retries: 120, maxRetryTime: 1_000 };
const kafka = new kafkajs.Kafka({ brokers: addresses.split(","), retry, logLevel: kafkajs.logLevel.NOTHING });
const producer = kafka.producer({ idempotent: true, createPartitioner: kafkajs.Partitioners.DefaultPartitioner });
let isStopping = false;
process.stdin.on("end", () => isStopping = true).resume();

async function produceTo(partition) {
  for (let number = partition; !isStopping; number += Number(partitions)) {
    try {
      const messages = [{ partition, value: `${name} ${number}` }];
      const [{ baseOffset }] = await producer.send({ topic, messages });
      console.log(`${partition} ${baseOffset} ${number}`);
    } catch (error) {
      console.log(`error ${error.name}: ${error.message}`);
    }
    await pause(30);
  }
}

await producer.connect();
await Promise.all(Array.from({ length: Number(partitions) }, (_, partition) => produceTo(partition)));
await producer.disconnect();
process.exit(0);
