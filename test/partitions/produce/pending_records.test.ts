import { equal, rejects } from "node:assert/strict";
import { test } from "node:test";
import { LIMITS } from "../../../src/base/limits.ts";
import { Authenticator } from "../../../src/broker/authenticator.ts";
import { PendingRecords } from "../../../src/partitions/produce/pending_records.ts";
import type { ProducerRecord } from "../../../src/partitions/types.ts";
import { currentPlatform } from "../../adapters/current.ts";
import { openBroker } from "../../broker/broker_fixture.ts";

const MAX = LIMITS.brokerPendingObjectsMax;

/** Returns one record that, with its headers, counts as `count` objects. */
function objects(count: number): ProducerRecord[] {
  return [{ record: { key: null, value: null, headers: Array(count - 1).fill({ key: "", value: null }) } }];
}

test("PendingRecords limits pending records and headers, with a reserve for small requests", async () => {
  for (const [count, limit] of [[1_000, MAX], [1_001, 0.75 * MAX]] as const) {
    for (const more of [-1, 0, 1]) {
      const pending = new PendingRecords();
      const stored = Promise.withResolvers<void>();
      const first = pending.hold(objects(limit - count + more), () => stored.promise);
      const outcome = await pending.hold(objects(count), async () => "accepted").catch(({ code }) => code);
      equal(outcome, more > 0 ? "overloaded" : "accepted");
      stored.reject(new Error("The disk is full"));
      await rejects(first, /full/);
      await pending.hold(objects(MAX + 1), async () => {});
    }
  }
});

test("PendingRecords applies one limit to all clients, with or without an idempotency key", async () => {
  await using opened = await openBroker();
  const { broker } = opened;
  const platform = currentPlatform({ memory: true });
  const { anonymous } = await Authenticator.open({
    broker,
    securityStore: broker.securityStore,
    platform,
    adminPasswords: [],
  });
  const records = Array(400).fill(objects(1_000)[0]);
  const first = anonymous.produceRecords("t", records, { acks: "all" });
  await rejects(anonymous.withClientId("other").produceIdempotent("t", "key", records, { acks: "all" }), {
    code: "overloaded",
  });
  equal((await first)[0]!.ok, true);
});
