/**
 * Produces each line of stdin as the given user: `send.mjs CLIENT HOST:PORT TOPIC USER PASSWORD`. Fails with the
 * client's own error.
 */
import "../../clients/with_resolvers.mjs";
import { readFileSync } from "node:fs";
import process from "node:process";
import { text } from "node:stream/consumers";

const [client, address, topic, username, password] = process.argv.slice(2);
const values = (await text(process.stdin)).split("\n").filter((line) => line !== "");
const BATCH = 25;
const { SEND_MECHANISM: mechanism = "PLAIN", SEND_CA, SEND_IDENTITY } = process.env;
const [ca, identity] = [SEND_CA, SEND_IDENTITY].map((path) => path && readFileSync(path, "utf8"));
const tls = ca && { ca, cert: identity, key: identity };
const sasl = mechanism === "" ? undefined : { mechanism, username, password };

async function kafkajs() {
  const { default: { Kafka, logLevel } } = await import("kafkajs");
  const producer = new Kafka({ brokers: [address], sasl, ssl: tls, logLevel: logLevel.NOTHING }).producer();
  await producer.connect();
  return { send: (messages) => producer.send({ topic, messages }), close: () => producer.disconnect() };
}

async function platformatic() {
  const { Producer, stringSerializers } = await import("@platformatic/kafka");
  const producer = new Producer({
    clientId: "send",
    bootstrapBrokers: [address],
    sasl,
    tls,
    serializers: stringSerializers,
  });
  return {
    send: (messages) => producer.send({ messages: messages.map((message) => ({ ...message, topic })) }),
    close: () => producer.close(),
  };
}

const { send, close } = await { kafkajs, platformatic }[client]();
for (let at = 0; at < values.length; at += BATCH) {
  await send(values.slice(at, at + BATCH).map((value) => ({ value })));
}
await close();
process.exit(0);
