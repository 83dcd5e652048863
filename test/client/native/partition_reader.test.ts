import { deepEqual, equal, rejects } from "node:assert/strict";
import { test } from "node:test";
import { connectNative } from "../../../src/client/native/native_client.ts";
import { PartitionReader } from "../../../src/client/native/partition_reader.ts";
import { startTestBroker } from "../../server/any_node.ts";
import { currentPlatform } from "../../adapters/current.ts";

const record = (value: string) => ({ key: null, value: new TextEncoder().encode(value), headers: [] });

test("PartitionReader fails with topic_id_mismatch after the topic is recreated", async () => {
  await using broker = await startTestBroker(currentPlatform({ memory: true }));
  const { network, clock } = currentPlatform();
  const client = await connectNative(network, clock, { host: "127.0.0.1", port: Number(broker.kafka.split(":")[1]) });
  await client.produceRecords({ topic: "orders" }, [record("old 0"), record("old 1")]);
  const reader = new PartitionReader(client, { topic: "orders", partition: 0, next: 0, end: Infinity, waitMs: 0 });
  const read = await reader.read(1);
  deepEqual(read!.map(({ value }) => new TextDecoder().decode(value!)), ["old 0"]);
  await client.deleteTopic("orders");
  await client.produceRecords({ topic: "orders" }, [record("new 0"), record("new 1")]);
  equal(reader.next, 1);
  await rejects(reader.read(1), { code: "topic_id_mismatch" });
  client.close();
});

test("PartitionReader does not move past its end offset, so that a group commits no unread record", async () => {
  await using broker = await startTestBroker(currentPlatform({ memory: true }));
  const { network, clock } = currentPlatform();
  const client = await connectNative(network, clock, { host: "127.0.0.1", port: Number(broker.kafka.split(":")[1]) });
  await client.produceRecords({ topic: "orders" }, [record("a"), record("produced after the end was read")]);
  const reader = new PartitionReader(client, { topic: "orders", partition: 0, next: 0, end: 1 });
  const read = await reader.read(10);
  client.close();
  deepEqual([read!.length, reader.next], [1, 1]);
});
