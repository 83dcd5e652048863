/** Verifies streaming produce against a real broker, with rejected records and lost responses. */
import { deepEqual, equal, ok } from "node:assert/strict";
import { test } from "node:test";
import { connectNative, type NativeClient } from "../../../src/client/native/native_client.ts";
import { RecordSender } from "../../../src/client/native/record_sender.ts";
import { startTestBroker } from "../../server/any_node.ts";
import { currentPlatform } from "../../adapters/current.ts";
import { openDisconnectingProxy } from "./disconnecting_proxy.ts";

const { network, clock } = currentPlatform();
const COUNT = 300;

async function open(partitions: number) {
  const broker = await startTestBroker(currentPlatform({ memory: true }));
  const [host, port] = broker.kafka.split(":");
  const address = { host: host!, port: Number(port) };
  const client = await connectNative(network, clock, address);
  // Use small batches, so that a few hundred records need many requests.
  await client.createTopic("t", { partitions, config: { "max.message.bytes": "300" } });
  return {
    address,
    client,
    async [Symbol.asyncDispose]() {
      client.close();
      await broker.stop();
    },
  };
}

/** Returns the stored values of each partition. */
async function stored(client: NativeClient, partitions: number): Promise<number[][]> {
  const values: number[][] = [];
  for (let partition = 0; partition < partitions; partition++) {
    const { records } = await client.fetch({ topic: "t", partition, offset: 0, maxRecords: 10_000 });
    values.push(records.map(({ value }) => Number(new TextDecoder().decode(value!))));
  }
  return values;
}

const line = (index: number, hasKey: boolean, bytes = 0) => ({
  line: index,
  record: {
    key: hasKey ? new TextEncoder().encode(`key ${index % 17}`) : null,
    value: new TextEncoder().encode(String(index).padStart(bytes, "0")),
    headers: [],
  },
});

for (
  const { partitions, hasKeys } of [1, 3].flatMap((count) =>
    [false, true].map((has) => ({ partitions: count, hasKeys: has }))
  )
) {
  const variant = `${partitions} partition(s), ${hasKeys ? "with" : "without"} keys`;

  test(`RecordSender stores all records before a rejected one and none after it: ${variant}`, async () => {
    await using opened = await open(partitions);
    const { client } = opened;
    const sender = await RecordSender.open(client, clock, { topic: "t", isStream: true });
    for (let index = 1; index <= COUNT; index++) {
      const wait = sender.add(line(index, hasKeys, index === 150 ? 1_000 : 0));
      // The failure is asserted below.
      if (wait !== null) await wait.catch(() => {});
    }
    await sender.finish().catch(() => {});
    const { failure } = sender;
    deepEqual([failure?.rejected?.line, failure?.next.line, failure?.isAmbiguous], [150, 150, false]);
    equal(sender.acknowledged, 149);
    const values = (await stored(client, partitions)).flat().sort((left, right) => left - right);
    deepEqual(values, Array.from({ length: 149 }, (_, index) => index + 1));
  });

  test(`RecordSender stores records once and in order when responses are lost: ${variant}`, async () => {
    await using opened = await open(partitions);
    const proxy = await openDisconnectingProxy(network, opened.address, { disconnectsMax: 8, responses: 5 });
    const events: string[] = [];
    const client = await connectNative(network, clock, proxy.address, {
      reconnect: { onLost: () => void events.push("lost"), onReconnected: () => void events.push("back") },
    });
    const sender = await RecordSender.open(client, clock, { topic: "t", isStream: true });
    for (let index = 1; index <= COUNT; index++) {
      const wait = sender.add(line(index, hasKeys, 50));
      if (wait !== null) await wait;
    }
    await sender.finish();
    equal(sender.acknowledged, COUNT);
    ok(proxy.disconnects > 1, "too few responses were dropped");
    deepEqual(events, [], "an immediate reconnect must not be reported");
    const values = await stored(opened.client, partitions);
    for (const each of values) deepEqual(each, each.toSorted((left, right) => left - right));
    deepEqual(values.flat().sort((left, right) => left - right), Array.from({ length: COUNT }, (_, at) => at + 1));
    client.close();
    await proxy.close();
  });
}
