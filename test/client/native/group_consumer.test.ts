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

/** A broker whose topic `t` has two partitions, and an application's connection to it. */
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

/** What a member reads that takes only the first `count` records of each call. */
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

test("GroupConsumer commits what its handler has done, and no more", async () => {
  await using opened = await open();
  const { client, committed } = opened;
  deepEqual(await read(client, { recordsMax: 1 }), "a");
  deepEqual(await committed(), [[0, 1]]);
  deepEqual(await read(client, {}, 1), "b");
  deepEqual(await committed(), [[0, 2]]);
  deepEqual(await read(client), "cd");
  deepEqual(await committed(), [[0, 3], [1, 1]]);
});

test("GroupConsumer fails with what its handler fails with, and commits nothing then", async () => {
  await using opened = await open();
  const consumer = new GroupConsumer(opened.client, clock, GROUP, {
    onRecords: () => Promise.reject(new Error("the application's own")),
  });
  await rejects(consumer.run(), { message: "the application's own" });
  deepEqual(await opened.committed(), []);
});
