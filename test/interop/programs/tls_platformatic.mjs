/** @platformatic/kafka over TLS, with the same arguments, input and output as `tls_kafkajs.mjs`. */
import "../../clients/with_resolvers.mjs";
import { readFileSync } from "node:fs";
import process from "node:process";
import { Consumer, MessagesStreamModes, Producer, stringDeserializers, stringSerializers } from "@platformatic/kafka";

const [address, topic, ca, cert, key] = process.argv.slice(2);
const tls = {
  ca: readFileSync(ca),
  ...(cert === undefined ? {} : { cert: readFileSync(cert), key: readFileSync(key) }),
};
const values = readFileSync(0, "utf8").split("\n").filter((line) => line !== "");
const base = { clientId: "tls", bootstrapBrokers: [address], tls };

const producer = new Producer({ ...base, serializers: stringSerializers, autocreateTopics: true });
await producer.send({ messages: values.map((value) => ({ topic, value, partition: 0 })) });
await producer.close();

const consumer = new Consumer({ ...base, groupId: topic, deserializers: stringDeserializers });
const stream = await consumer.consume({ topics: [topic], mode: MessagesStreamModes.EARLIEST });
let left = values.length;
for await (const message of stream) {
  console.log(message.value);
  if (--left === 0) break;
}
await consumer.close(true);
process.exit(0);
