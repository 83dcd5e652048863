import { deepEqual, rejects } from "node:assert/strict";
import { test } from "node:test";
import type { PartitionId } from "../../../src/base/ids.ts";
import { GroupConsumer } from "../../../src/client/native/group_consumer.ts";
import { connectNative, type NativeClient } from "../../../src/client/native/native_client.ts";
import { startTestBroker } from "../../server/any_node.ts";
import { currentPlatform } from "../../adapters/current.ts";

const { network, clock } = currentPlatform();
const record = (value: string) => ({ key: null, value: new TextEncoder().encode(value), headers: [] });
const GROUP = { group: "g", topic: "t", start: "earliest", follow: false } as const;

/** Starts a broker with a two-partition topic `t` and connects a client to it. */
async function open() {
  const broker = await startTestBroker(currentPlatform({ memory: true }), { partitions: 2 });
  const [host, port] = broker.kafka.split(":");
  const client = await connectNative(network, clock, { host: host!, port: Number(port) });
  await client.produce({ topic: "t", partition: 0 }, ["a", "b", "c"].map(record));
  await client.produce({ topic: "t", partition: 1 }, ["d"].map(record));
  return {
    client,
    committed: async () => (await client.groups.committed("g")).map(({ partition, offset }) => [partition, offset]),
    async [Symbol.asyncDispose]() {
      client.close();
      await broker.stop();
    },
  };
}

/**
 * Runs a group member whose handler processes only the first `count` records of each call. Returns the processed
 * values.
 */
async function read(client: NativeClient, options: { recordsMax?: number } = {}, count = Infinity) {
  const values: string[] = [];
  const assigned: PartitionId[] = [];
  const consumer = new GroupConsumer(client, clock, { ...GROUP, ...options }, {
    onAssigned: async (partitions) => void assigned.push(...partitions),
    async onRecords(records) {
      const done = records.slice(0, count);
      for (const { value } of done) values.push(new TextDecoder().decode(value!));
      return done.length;
    },
  });
  await consumer.run();
  deepEqual(assigned, [0, 1]);
  return values.join("");
}

test("GroupConsumer commits only the records that its handler processed", async () => {
  await using opened = await open();
  const { client, committed } = opened;
  deepEqual(await read(client, { recordsMax: 1 }), "a");
  deepEqual(await committed(), [[0, 1]]);
  deepEqual(await read(client, {}, 1), "b");
  deepEqual(await committed(), [[0, 2]]);
  deepEqual(await read(client), "cd");
  deepEqual(await committed(), [[0, 3], [1, 1]]);
});

test("GroupConsumer propagates a handler error and commits nothing", async () => {
  await using opened = await open();
  const consumer = new GroupConsumer(opened.client, clock, GROUP, {
    onRecords: () => Promise.reject(new Error("handler failed")),
  });
  await rejects(consumer.run(), { message: "handler failed" });
  deepEqual(await opened.committed(), []);
});
