/** Verifies how a record that its dead-letter topic rejects is reported, and that the documented remedies work. */
import { deepEqual, equal, match, rejects } from "node:assert/strict";
import { test } from "node:test";
import { LIMITS } from "../../../../src/base/limits.ts";
import type { Broker } from "../../../../src/broker/broker.ts";
import { type LeaseMode, parseLeaseToken } from "../../../../src/coordinator/group/lease/types.ts";
import { openBroker, produce, values } from "../../../broker/broker_fixture.ts";

const DEAD = "orders.dead.g";
const LARGE = "x".repeat(2_000);

function acquire(broker: Broker, mode: LeaseMode) {
  const terms = { mode, leaseMs: 60_000, attemptsMax: null };
  return broker.groups.leases.acquire("g", { ...terms, topics: ["orders"], recordsMax: 9, bytesMax: 1e6, waitMs: 0 })
    .result;
}

/** Nacks offsets 0 and 1 of partition 0 as dead letters, and produces one more record. */
async function nackTwo(broker: Broker, mode: LeaseMode): Promise<void> {
  for (const value of ["small", LARGE]) await produce(broker, "orders", value, 0);
  const [lease] = await acquire(broker, mode);
  const claim = parseLeaseToken(lease!.token);
  await broker.groups.leases.change("g", [{ kind: "nack", claim, delayMs: 0, isDead: true }]);
  await produce(broker, "orders", "next", 0);
}

const CASES = [
  { code: "too_large", name: "max.message.bytes", bad: "1000", good: "9000", offset: 1 },
  { code: "invalid_record", name: "cleanup.policy", bad: "compact", good: "delete", offset: 0 },
] as const;

for (const { code, name, bad, good, offset } of CASES) {
  test(`an ordered lease request fails with ${code} until ${name} of the dead-letter topic is fixed`, async () => {
    await using opened = await openBroker({ onError: () => {} });
    const { broker, clock } = opened;
    await broker.createTopic(DEAD, { config: { [name]: bad } });
    await nackTwo(broker, "ordered");
    const message = new RegExp(`offset ${offset} of orders-0 .*${DEAD} of group "g".*${name}`);
    await rejects(acquire(broker, "ordered"), { code, message });

    await broker.alterTopic(DEAD, { config: { [name]: good } });
    clock.advance(LIMITS.deadLetterRetryMs);
    equal((await acquire(broker, "ordered"))[0]!.records[0]!.offset, 2);
    deepEqual(await values(broker, DEAD), ["small", LARGE]);
  });
}

test("a rejected dead letter is logged, and blocks neither share mode nor other partitions", async () => {
  for (const mode of ["share", "ordered"] as const) {
    const errors: string[] = [];
    await using opened = await openBroker({ onError: ({ message }) => void errors.push(message) });
    const { broker } = opened;
    await broker.createTopic("orders", { partitions: 2 });
    await broker.createTopic(DEAD, { config: { "max.message.bytes": "1000" } });
    await nackTwo(broker, mode);
    await produce(broker, "orders", "other", 1);
    deepEqual((await acquire(broker, mode)).map(({ partition }) => partition).sort(), mode === "share" ? [0, 1] : [1]);
    equal(errors.length, 1);
    match(errors[0]!, /offset 1 of orders-0/);
  }
});
