import assert from "node:assert/strict";
import { test } from "node:test";
import { PlatformError } from "../../../src/base/errors.ts";
import { Retention } from "../../../src/partitions/maintenance/maintenance.ts";
import type { TopicRegistry } from "../../../src/partitions/topic_registry.ts";
import { ManualClock } from "../../manual_clock.ts";
import { openBroker, produce } from "../../broker/broker_fixture.ts";

test("Retention applies a config change immediately, without waiting for its timer", async () => {
  await using opened = await openBroker();
  const { broker } = opened;
  await broker.createTopic("orders", { config: { "segment.bytes": "100" } });
  for (let count = 0; count < 10; count++) await produce(broker, "orders", "a record in a segment of its own");
  const start = (): number => broker.ownPartitions("orders")[0]!.start;
  assert.equal(start(), 0);
  await broker.alterTopic("orders", { config: { "retention.bytes": "250" } });
  while (start() === 0) await new Promise((resolve) => setImmediate(resolve));
  assert.ok(start() < 10, `expected some records to remain, but the log starts at ${start()}`);
});

test("Retention reports a disk error and continues with the next partition", async () => {
  const failing = { applyRetention: () => Promise.reject(new PlatformError("io", "read", "a table")) };
  const topics = {
    onChange: new Set(),
    values: () => [{ settings: { replica: {} }, replicas: [failing, failing] }],
  } as unknown as TopicRegistry;
  const clock = new ManualClock();
  const codes: string[] = [];
  const retention = new Retention({
    topics,
    clock,
    retainedOffsets: () => Promise.resolve(() => Infinity),
    everyMs: 1,
    onError: ({ code }) => codes.push(code),
  });
  retention.start();
  clock.advance(1);
  await retention.ended;
  assert.deepEqual(codes, ["storage_error", "storage_error"]);
});
