/** Verifies how a record that its dead-letter topic rejects is reported, and that the documented remedies work. */
import { deepEqual, equal, match } from "node:assert/strict";
import { test } from "node:test";
import { openBroker, values } from "../../../broker/broker_fixture.ts";
import { DEAD, jobsOf, TestQueue } from "./queue_fixture.ts";

const LARGE = "x".repeat(2_000);

const CASES = [
  { name: "max.message.bytes", bad: "1000", good: "9000", jobs: ["k:small", `k:${LARGE}`], ordering: "partition" },
  { name: "max.message.bytes", bad: "1000", good: "9000", jobs: ["j:small", `k:${LARGE}`], ordering: "key" },
  { name: "cleanup.policy", bad: "compact", good: "delete", jobs: ["k:keyed", "keyless"], ordering: "partition" },
] as const;

for (const { name, bad, good, jobs, ordering } of CASES) {
  test(`a dead letter that ${name} rejects does not block ${ordering} ordering, and is stored later`, async () => {
    const errors: string[] = [];
    await using opened = await openBroker({ onError: ({ message }) => void errors.push(message) });
    const { broker } = opened;
    const queue = new TestQueue(broker);
    await broker.createTopic(DEAD, { config: { [name]: bad } });
    await queue.configure({ ordering });
    await queue.enqueue(...jobs);
    for (const lease of await queue.acquire()) await queue.nack(lease, { isDead: true });
    await queue.enqueue("k:next");
    await queue.whenProblem(new RegExp(`offset 1 of orders-0 .*${DEAD} of group "g".*${name}`));
    deepEqual(jobsOf(await queue.take()), ["k:next"]);
    deepEqual(await queue.depth(), { inFlight: 1, dead: 2 });
    equal(errors.length, 1);
    match(errors[0]!, /offset 1 of orders-0/);

    await broker.alterTopic(DEAD, { config: { [name]: good } });
    await queue.whenDeadLettered(2);
    deepEqual(await values(broker, DEAD), jobs);
    deepEqual(await queue.depth(), { inFlight: 1, dead: 2 });
  });
}

test("purge discards the dead letters that the dead-letter topic rejected", async () => {
  await using opened = await openBroker({ onError: () => {} });
  const { broker } = opened;
  const queue = new TestQueue(broker);
  await broker.createTopic(DEAD, { config: { "max.message.bytes": "1000" } });
  await queue.enqueue(LARGE);
  await queue.nack(await queue.take(), { isDead: true });
  await queue.whenProblem(/Cannot move offset 0/);
  equal(await broker.groups.queues.purge("g", { topic: "orders" }), 1);
  deepEqual([await queue.depth(), (await queue.status()).problem], [{}, null]);
});
