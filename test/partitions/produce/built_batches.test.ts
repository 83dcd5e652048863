/** Verifies that freeing the buffers of large broker-built batches early does not corrupt their records. */
import { deepEqual, equal } from "node:assert/strict";
import { test } from "node:test";
import type { Broker } from "../../../src/broker/broker.ts";
import type { Settings } from "../../../src/base/settings.ts";
import type { Acks } from "../../../src/partitions/types.ts";
import { FaultyDisk } from "../../storage/faulty_disk.ts";
import { fetchOne, openBroker, valuesOf } from "../../broker/broker_fixture.ts";

const TOPIC = "built";
/** Each value fills one batch, and the tail cache holds ten of them. */
const VALUES = Array.from({ length: 16 }, (_, index) => String.fromCharCode(97 + index).repeat(180_000));

const encoder = new TextEncoder();

async function produceAll(broker: Broker, acks: Acks): Promise<void> {
  for (const value of VALUES) {
    const record = { key: encoder.encode("k"), value: encoder.encode(value), headers: [] };
    for (const outcome of await broker.produceRecords(TOPIC, [{ record, partition: 0 }], { acks })) {
      equal(outcome.ok, true);
    }
  }
}

/** Reads all records. The newest come from the tail cache and the older ones from the file. */
async function readAll(broker: Broker): Promise<string[]> {
  const found: string[] = [];
  while (found.length < VALUES.length) found.push(...valuesOf(await fetchOne(broker, TOPIC, 0, found.length)));
  return found;
}

const cases: Readonly<Record<string, { options?: Partial<Settings>; config?: Record<string, string> }>> = {
  "log engine": { options: { storageEngine: "log" } },
  "LSM engine": { options: { storageEngine: "lsm" } },
  "LogAppendTime": { config: { "message.timestamp.type": "LogAppendTime" } },
};

for (const [name, { options = {}, config = {} }] of Object.entries(cases)) {
  test(`produceRecords() stores large batches intact: ${name}`, async () => {
    await using opened = await openBroker(options);
    await opened.broker.createTopic(TOPIC, { partitions: 1, config });
    await produceAll(opened.broker, "all");
    deepEqual(await readAll(opened.broker), VALUES);
    deepEqual(await readAll(opened.broker), VALUES);
  });
}

test("produceRecords() with acks=0 does not free a batch before it is written", async () => {
  const disk = new FaultyDisk();
  await using opened = await openBroker({ storageEngine: "log" }, disk);
  await opened.broker.createTopic(TOPIC, { partitions: 1 });
  const { promise: gate, resolve: open } = Promise.withResolvers<void>();
  disk.before = async ({ operation, path }) => {
    if (operation === "write" && path.includes(`/${TOPIC}-0/`)) await gate;
  };
  await produceAll(opened.broker, "none");
  open();
  const { promise: advanced, resolve: advance } = Promise.withResolvers<void>();
  const waiting = opened.broker.fetch({
    partitions: [{ topic: TOPIC, partition: 0, offset: VALUES.length - 1, maxBytes: 1_000_000 }],
    minBytes: 1,
    waitMs: 30_000,
    maxBytes: 1_000_000,
  });
  void waiting.result.then(() => advance());
  await advanced;
  deepEqual(await readAll(opened.broker), VALUES);
});
