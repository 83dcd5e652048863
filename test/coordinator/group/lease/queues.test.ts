/** Verifies the behavior of queues on one broker with a manual clock. */
import { deepEqual, equal, match, rejects } from "node:assert/strict";
import { test } from "node:test";
import { LIMITS } from "../../../../src/base/limits.ts";
import type { Settings } from "../../../../src/base/settings.ts";
import type { QueueHandle } from "../../../../src/coordinator/group/lease/queue_context.ts";
import { QUEUE_DEFAULTS } from "../../../../src/coordinator/group/lease/queue_settings.ts";
import { readStatus } from "../../../../src/coordinator/group/lease/queue_status.ts";
import { queueFamilies } from "../../../../src/metrics/queue_metrics.ts";
import { allowAll } from "../../../../src/security/authorizer.ts";
import { openBroker } from "../../../broker/broker_fixture.ts";
import { LeaseHarness, PARTITION, type WorkerLease } from "./lease_harness.ts";
import { DEAD, jobsOf, TestQueue, until } from "./queue_fixture.ts";

const TIMEOUT_MS = QUEUE_DEFAULTS.visibilityTimeoutMs;
const ORDERS = { topic: "orders" };

async function open(settings: Partial<Settings> = {}) {
  const errors: string[] = [];
  const options = { ...settings, onError: ({ message }: Error) => void errors.push(message) };
  let opened = await openBroker(options);
  const { disk, clock } = opened;
  return {
    clock,
    errors,
    broker: opened.broker,
    queue: new TestQueue(opened.broker),
    restart: async () => {
      await opened.broker.close();
      opened = await openBroker(options, disk, clock);
      return new TestQueue(opened.broker);
    },
    [Symbol.asyncDispose]: () => opened.broker.close(),
  };
}

const jobs = (count: number): string[] => Array.from({ length: count }, (_, at) => String(at));

test("an expired lease can be extended and acknowledged until part of it is reacquired", async () => {
  await using fixture = await open();
  const { queue, clock } = fixture;
  await queue.enqueue("a", "b", "c");
  const slow = await queue.take();
  clock.advance(TIMEOUT_MS);
  equal(await queue.extend(slow), "ok");
  deepEqual(await queue.acquire(), []);
  clock.advance(TIMEOUT_MS);
  equal(await queue.ack(slow, { offsets: [0] }), "ok");
  const second = await queue.take(1);
  deepEqual(jobsOf(second), ["b"]);
  deepEqual([await queue.ack(slow, { offsets: [2] }), await queue.ack(slow)], ["lease_fenced", "lease_fenced"]);
  equal(await queue.ack(second, { offsets: [1, 2] }), "lease_fenced");
  deepEqual([await queue.ack(second, { offsets: [1] }), await queue.ack(slow, { offsets: [1] })], ["ok", "duplicate"]);
});

test("grant rejects an offer whose lease was acknowledged late while its records were being read", () => {
  const harness = new LeaseHarness();
  const { groups } = harness;
  const terms = { mode: "share", leaseMs: 1_000, attemptsMax: null } as const;
  const held: WorkerLease[] = [];
  harness.end = 2;
  harness.acquire(terms, 2, (leases) => held.push(...leases as WorkerLease[]));
  while (groups.drainEffects().length > 0) while (groups.pending.size > 0) groups.completeAppend(null);
  groups.advance(1_000);
  const { leases } = groups.group;
  const [offer] = leases.offers(PARTITION, "share", 2, groups.now);
  harness.change({ kind: "ack", claim: held[0]!.claim, offsets: [0] }, () => {});
  const read = { ...PARTITION, topicId: "t", offer: offer!, read: { offsets: [0, 1], end: 2 }, secret: "00" };
  deepEqual(leases.grant([read], terms, 99, groups.now), [[]]);
});

test("a nack backs off exponentially, and a release does not count as an attempt", async () => {
  await using fixture = await open();
  const { queue, clock } = fixture;
  await queue.configure({ backoff: { initialMs: 1_000, maxMs: 3_000 } });
  await queue.enqueue("a");
  await queue.release(await queue.take());
  for (const [at, delayMs] of [1_000, 2_000, 3_000].entries()) {
    const lease = await queue.take();
    equal(lease.attempt, at + 1);
    await queue.nack(lease);
    clock.advance(delayMs * 0.75 - 1);
    deepEqual(await queue.depth(), { delayed: 1 });
    clock.advance(delayMs * 0.25 + 1);
  }
  deepEqual(await queue.depth(), { ready: 1 });
});

test("delayed retries neither block new jobs nor make finished jobs count as lag", async () => {
  await using fixture = await open();
  const { queue, broker } = fixture;
  const count = LIMITS.leasedPartitionRecordsMax;
  for (let at = 0; at < count; at += 1_000) {
    await queue.enqueue(...jobs(1_000));
    await queue.nack(await queue.take(1_000), { delayMs: 3_600_000 });
  }
  await queue.enqueue("healthy");
  await queue.ack(await queue.take());
  deepEqual([await queue.depth(), (await broker.groups.lags("g"))[0]!.lag], [{ delayed: count }, count]);
  const metrics = queueFamilies(await broker.groups.queues.ownStatuses(1));
  match(metrics, /^sentinel_queue_jobs\{group="g",topic="orders",state="delayed"\} 10000$/m);
  match(metrics, /^sentinel_queue_deliveries_total\{group="g",outcome="acked"\} 1$/m);
});

test("key ordering delivers one job per key at a time, also after a restart", async () => {
  await using fixture = await open();
  await fixture.queue.configure({ ordering: "key" });
  await fixture.queue.enqueue("a:1", "a:2", "b:1", "a:3", "x", "y");
  const [a, b, ...keyless] = await fixture.queue.acquire();
  deepEqual([jobsOf(a!), jobsOf(b!), keyless.map((lease) => jobsOf(lease))], [["a:1"], ["b:1"], [["x"], ["y"]]]);
  const queue = await fixture.restart();
  await queue.enqueue("b:2");
  await queue.nack(a!, { delayMs: 1_000 });
  deepEqual([await queue.acquire(), await queue.depth()], [[], { ready: 3, inFlight: 3, delayed: 1 }]);
  fixture.clock.advance(1_000);
  const delivered: string[] = [];
  for (let at = 0; at < 3; at++) {
    const lease = await queue.take();
    delivered.push(`${jobsOf(lease)} attempt ${lease.attempt}`);
    await queue.ack(lease);
  }
  deepEqual(delivered, ["a:1 attempt 2", "a:2 attempt 1", "a:3 attempt 1"]);
});

test("the backlog of one key does not delay other keys", async () => {
  await using fixture = await open();
  const { queue } = fixture;
  await queue.configure({ ordering: "key" });
  await queue.enqueue(...jobs(2_500).map((job) => `hot:${job}`), "cold:0");
  deepEqual(jobsOf(await queue.take(1), await queue.take(1)), ["hot:0", "cold:0"]);
  deepEqual(await (await fixture.restart()).depth(), { ready: 2_499, inFlight: 2 });
});

test("a job whose last attempt expires is dead-lettered without a poll, even after a restart", async () => {
  await using fixture = await open();
  await fixture.queue.configure({ maxAttempts: 1 });
  await fixture.queue.enqueue("a");
  const lease = await fixture.queue.take();
  const queue = await fixture.restart();
  await queue.status();
  fixture.clock.advance(TIMEOUT_MS);
  await queue.whenDeadLettered(1);
  deepEqual([await queue.depth(), await queue.ack(lease)], [{ dead: 1 }, "lease_fenced"]);
});

test("redrive stops at its end, and a job that fails again keeps its origin", async () => {
  await using fixture = await open();
  const { queue, broker } = fixture;
  const { queues } = broker.groups;
  await queue.enqueue("ok", "a", "b");
  await queue.ack(await queue.take(1));
  await queue.nack(await queue.take(), { isDead: true, reason: "first" });
  await queue.whenDeadLettered(2);
  equal(broker.describeTopic(DEAD)!.config["retention.ms"], String(LIMITS.deadLetterRetentionMsMin));
  equal(await queues.redrive("g", { ...ORDERS, upTo: 0 }), 1);
  deepEqual(await queue.depth(), { ready: 1, dead: 1 });
  const again = await queue.take();
  deepEqual([jobsOf(again), again.attempt], [["a"], 1]);
  await queue.nack(again, { isDead: true, reason: "second" });
  await queue.whenDeadLettered(3);
  deepEqual(await queue.acquire(), []);
  const page = await queues.deadLetters("g", { ...ORDERS, from: 0, recordsMax: 9 });
  const headers = page.records[1]!.headers.map(({ value }) => new TextDecoder().decode(value!));
  deepEqual([jobsOf(page), headers], [["b", "a"], ["second", "g", "orders", "0", "1", "1"]]);
  equal(await queues.purge("g", ORDERS), 2);
  deepEqual(await (await fixture.restart()).depth(), {});
});

test("offsets expire only in a group that has no settings and that no worker polls", async () => {
  await using fixture = await open({ offsetsRetentionMinutes: 30 });
  const { broker, clock } = fixture;
  const [polled, configured, idle] = ["polled", "configured", "idle"].map((id) => new TestQueue(broker, id));
  await polled!.enqueue("a");
  await configured!.configure();
  for (const queue of [polled!, configured!, idle!]) await queue.ack(await queue.take());
  for (let round = 0; round < 6; round++) {
    clock.advance(LIMITS.offsetsExpiryCheckMs);
    deepEqual(await polled!.acquire(), []);
  }
  await until(async () => await idle!.status() === null);
  deepEqual(await configured!.acquire(), []);
});

test("retention counts and logs the unfinished jobs that it deletes", async () => {
  await using fixture = await open();
  const { queue, broker, errors } = fixture;
  await queue.enqueue("a", "b", "c", "d");
  await queue.ack(await queue.take(1));
  await queue.nack(await queue.take(1));
  await broker.deleteRecordsBefore("orders", 0, 3);
  deepEqual(jobsOf(await queue.take()), ["d"]);
  match(errors.join(), /lost 2 unfinished offsets of orders-0/);
  deepEqual(await (await fixture.restart()).depth(), { inFlight: 1, expired: 2 });
});

test("jobs that are deleted from a new partition before its first poll count as expired", async () => {
  await using fixture = await open();
  const { queue, broker } = fixture;
  await queue.enqueue("deleted before the queue existed");
  await broker.deleteRecordsBefore("orders", 0, 1);
  await queue.configure();
  const record = { key: null, value: null, headers: [] };
  for (const [at, notice] of [() => queue.acquire(), () => queue.configure(), () => queue.status()].entries()) {
    const partition = at + 1;
    await broker.alterTopic("orders", { partitions: partition + 1 });
    await broker.produceRecords("orders", [{ record, partition }], { acks: "all" });
    await broker.deleteRecordsBefore("orders", partition, 1);
    await notice();
    deepEqual(await queue.depth(), { expired: partition });
  }
});

test("retainUnfinished keeps jobs beyond retention.ms until they are finished", async () => {
  await using fixture = await open({ retentionCheckMs: 5_000 });
  const { queue, broker, clock } = fixture;
  await queue.configure({ retainUnfinished: true });
  // Retention visits the topics in this order, so the second one shows when the first has been visited.
  for (const topic of ["orders", "other"]) await broker.createTopic(topic, { config: { "retention.ms": "1000" } });
  await until(() => broker.describeTopic("orders")!.config["retention.unfinished.enable"] === "true");
  await queue.enqueue("a");
  await broker.produceRecords("other", [{ record: { key: null, value: null, headers: [] } }], { acks: "all" });
  const untilTrimmed = (topic: string) =>
    until(() => {
      clock.advance(5_000);
      return broker.ownPartitions(topic)[0]!.start === 1;
    });
  await untilTrimmed("other");
  equal(await queue.ack(await queue.take()), "ok");
  await untilTrimmed("orders");
  deepEqual(await queue.depth(), {});
});

test("start latest skips only the backlog, and settings protect the group from Kafka clients", async () => {
  await using fixture = await open();
  const { queue, broker } = fixture;
  await queue.enqueue("old");
  await queue.configure({ start: "latest" });
  await queue.enqueue("new");
  await queue.configure({ start: "latest" });
  equal(await broker.groups.delete("g"), "group_not_empty");
  deepEqual(await broker.groups.deleteOffsets("g", [{ ...ORDERS, partition: 0 }]), [
    { ...ORDERS, partition: 0, error: "group_subscribed" },
  ]);
  await rejects(queue.acquire({ topics: ["other"] }), { code: "inconsistent_group_protocol" });
  deepEqual(jobsOf(await queue.take()), ["new"]);
  equal(await broker.groups.delete("g", "delete"), null);
  equal(await (await fixture.restart()).status(), null);
});

test("an ordered group without settings keeps its order and unlimited attempts", async () => {
  await using fixture = await open();
  await fixture.queue.enqueue("a", "b");
  await fixture.queue.nack((await fixture.queue.acquire({ mode: "ordered", recordsMax: 1 }))[0]!, { delayMs: 0 });
  const queue = await fixture.restart();
  for (let attempt = 2; attempt <= QUEUE_DEFAULTS.maxAttempts + 1; attempt++) {
    const lease = await queue.take();
    deepEqual([jobsOf(lease), lease.attempt, lease.ordering], [["a"], attempt, "partition"]);
    await queue.nack(lease, { delayMs: 0 });
  }
});

test("long polls wait for a missing topic and for a resume, and each gets one of the jobs", async () => {
  await using fixture = await open();
  const { queue, broker } = fixture;
  await queue.configure();
  await broker.groups.queues.setPaused("g", true);
  const polls = jobs(3).map(() => queue.acquire({ recordsMax: 1, waitMs: 20_000 }));
  await queue.enqueue(...jobs(3));
  deepEqual(await queue.depth(), { ready: 3 });
  await broker.groups.queues.setPaused("g", false);
  const leases = (await Promise.all(polls)).flat();
  deepEqual(jobsOf(...leases).sort(), jobs(3));
});

test("the status of a queue fails if its coordinator is unloaded while the depth is measured", async () => {
  const machine = { isUnloaded: false };
  const targets = async () => (machine.isUnloaded = true, []);
  const queue = { groupId: "g", machine, replicas: () => [], targets } as unknown as QueueHandle;
  await rejects(readStatus(queue), { code: "not_coordinator" });
});

test("one owner cannot take all of a node's queue settings", async () => {
  await using fixture = await open();
  const queueOf = (name: string, group: string) =>
    new TestQueue(fixture.broker.forCaller(allowAll({ kind: "token", id: name, name })), group);
  await Promise.all(jobs(LIMITS.queuesMax / 2).map((group) => queueOf("greedy", group).configure()));
  await rejects(queueOf("greedy", "more").configure(), { code: "overloaded" });
  await queueOf("greedy", "0").configure();
  await queueOf("modest", "more").configure();
});
