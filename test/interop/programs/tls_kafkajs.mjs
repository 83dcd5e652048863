/**
 * kafkajs over TLS: `tls_kafkajs.mjs HOST:PORT TOPIC CA [CERTIFICATE KEY]`. Produces each line of stdin, then consumes
 * and prints the records.
 */
import "../../clients/with_resolvers.mjs";
import { readFileSync } from "node:fs";
import process from "node:process";
import kafkajs from "kafkajs";

const [address, topic, ca, cert, key] = process.argv.slice(2);
const read = (path) => readFileSync(path, "utf8");
const ssl = { ca: [read(ca)], ...(cert === undefined ? {} : { cert: read(cert), key: read(key) }) };
const values = readFileSync(0, "utf8").split("\n").filter((line) => line !== "");
const kafka = new kafkajs.Kafka({ brokers: [address], ssl, logLevel: kafkajs.logLevel.ERROR });

const producer = kafka.producer({ createPartitioner: kafkajs.Partitioners.DefaultPartitioner });
await producer.connect();
await producer.send({ topic, messages: values.map((value) => ({ value, partition: 0 })) });
await producer.disconnect();

const consumer = kafka.consumer({ groupId: topic });
await consumer.connect();
await consumer.subscribe({ topic, fromBeginning: true });
let left = values.length;
const done = Promise.withResolvers();
await consumer.run({
  eachMessage: async ({ message }) => {
    console.log(message.value.toString());
    if (--left === 0) done.resolve();
  },
});
await done.promise;
await consumer.disconnect();
process.exit(0);
