/** Type-checked only: the declarations must accept valid usage and reject invalid usage. */
import { type Client, ClientError, createClient, type StoredRecord } from "@sentinel-log/broker";
import { createClient as createCborClient } from "@sentinel-log/broker/cbor";
import { mintToken } from "@sentinel-log/broker/tokens";
import { startBroker, type TestBroker, type TestBrokerOptions } from "@sentinel-log/broker/testing";

const options: TestBrokerOptions = { memory: true, partitions: 3 };
const broker: TestBroker = await startBroker(options);
export const addresses: readonly string[] = [broker.kafka, broker.http];
// @ts-expect-error There is no such option.
await startBroker({ partition: 3 });
const secured = await startBroker({ nodes: 3, topics: ["a"], tokens: { web: { write: ["a"] } } });
export const secrets: [string, Client] = [secured.tokens.web, secured.client];
// @ts-expect-error There is no such token.
secured.tokens.other;
await secured.faults.fail("Produce", "NOT_ENOUGH_REPLICAS", { node: await secured.leader("a") }).triggered;

export const token = () => mintToken("k", { subject: "u", ttlSeconds: 9, allow: [{ operation: "read", topic: "a" }] });
// @ts-expect-error A rule needs a topic or a group.
await mintToken("k", { subject: "u", ttlSeconds: 9, allow: [{ operation: "read" }] });
createClient(broker.http, { token });

const log: Client = createClient(broker.http, { token: "t" });
await createCborClient(broker.http).produce("orders", { value: new Uint8Array() });
const { offset } = await log.topic<{ total: number }>("orders").produce({ value: { total: 9 } });
// @ts-expect-error The value has the wrong type.
await log.topic<{ total: number }>("orders").produce({ value: offset });
try {
  for await (const record of log.consume("orders")) {
    const typed: StoredRecord = record;
    new Response(typed.bytes(), { statusText: String(typed.headers.get("status")) });
    typed.json<{ total: number }>().total.toFixed();
  }
  // @ts-expect-error A record requires a value.
  await log.produce("orders", { key: "u1" });
} catch (error) {
  if (error instanceof ClientError && error.code === "unknown_topic") error.problem["detail"];
}
await broker.stop();
