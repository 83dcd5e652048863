import { deepEqual, equal, notEqual, ok, rejects } from "node:assert/strict";
import { test } from "node:test";
import type { AclRule } from "../../../src/base/acl_rule.ts";
import { LIMITS } from "../../../src/base/limits.ts";
import type { BrokerApi } from "../../../src/broker/broker_api.ts";
import { partitionOfKey } from "../../../src/coordinator/runtime/coordinator_runtime.ts";
import { SCHEDULED_TOPIC } from "../../../src/metadata/internal_topics.ts";
import type { ProducerRecord } from "../../../src/partitions/types.ts";
import { readRecords } from "../../../src/records/read_records.ts";
import type { StoredRecord } from "../../../src/records/record.ts";
import { aclAuthorizer } from "../../../src/security/authorizer.ts";
import { type OperatedNode, OperatorFixture } from "../../cluster/operator_fixture.ts";
import { overrideLimits } from "../../override_limits.ts";
import { deepTest } from "../../test_size.ts";

const DAY_MS = 86_400_000;

function delayed(value: string, delayMs: number, fields: Partial<ProducerRecord> = {}): ProducerRecord {
  return {
    record: { key: null, value: new TextEncoder().encode(value), headers: [] },
    schedule: { delayMs },
    ...fields,
  };
}

function driverOf(world: OperatorFixture) {
  return {
    world,
    async schedule(api: BrokerApi, records: readonly ProducerRecord[], key: string | null = null) {
      const { outcomes, scheduled } = await world.done(api.scheduled.produce("jobs", key, records, { acks: "all" }));
      for (const outcome of outcomes) if (!outcome.ok) throw outcome.error;
      return [...scheduled.values()];
    },
    pending: async (api: BrokerApi) => (await world.done(api.scheduled.list("jobs", 0, 1))).total,
  };
}

async function startStandalone(config: Record<string, string> = {}) {
  const world = new OperatorFixture();
  const node = await world.serve("n1", null);
  await world.done(node.broker.createTopic("jobs", { config }));
  return { ...driverOf(world), node, api: node.broker.routed };
}

/** A user with these operations on every topic. */
function userOf({ broker }: OperatedNode, name: string, ...operations: string[]): BrokerApi {
  const rules = operations.map((operation) =>
    ({ permission: "allow", pattern: "literal", resource: "topic", operation, name: "*" }) as AclRule
  );
  return broker.routed.forCaller(aclAuthorizer(() => rules, { kind: "user", name }, () => null), broker.securityStore);
}

test("scheduled records are published in due order, and not early", async () => {
  const { world, node, api, schedule, pending } = await startStandalone();
  const immediate = { record: delayed("now", 0).record };
  await schedule(api, [delayed("c", 5_000), delayed("a", 2_000), immediate, delayed("b", 2_000)]);
  await world.pass(1_500);
  deepEqual(await world.read(node, "jobs"), ["now"]);
  await world.pass(600);
  deepEqual(await world.read(node, "jobs"), ["now", "a", "b"]);
  equal(api.scheduled.ownCount, 1);
  await world.pass(3_000);
  deepEqual([await world.read(node, "jobs"), await pending(api)], [["now", "a", "b", "c"], 0]);
});

deepTest("a scheduled record is published once, whichever disk operation a power loss interrupts", async () => {
  for (let effects = 0, isInterrupted = true; isInterrupted; effects++) {
    const { world, node, api, schedule, pending } = await startStandalone({ durability: "os" });
    await schedule(api, [delayed("a", 3_000), delayed("b", 3_000)]);
    await world.pass(2_900);
    let [left, image] = [effects, null as OperatedNode["disk"] | null];
    node.disk.after = () => void (left-- === 0 && (image = node.disk.crash("lost")));
    await world.pass(300);
    isInterrupted = image !== null;
    const last = world.crash(node);
    const restarted = await world.serve("n1", null, image ?? last);
    await world.pass(1_000);
    deepEqual([await world.read(restarted, "jobs"), await pending(restarted.broker.routed)], [["a", "b"], 0]);
    ok(isInterrupted || effects >= 6, "each of the three steps writes and syncs");
  }
});

test("a dedupId applies for as long as its record is pending, and an idempotency key only to equal records", async () => {
  const { world, node, api, schedule, pending } = await startStandalone();
  await world.done(api.scheduled.produce("other", null, [delayed("x", 0)], { acks: "all" }));
  await world.done(node.broker.alterTopic(SCHEDULED_TOPIC, { config: { "dedup.window.ms": "60000" } }));
  const [first] = await schedule(api, [delayed("a", DAY_MS, { dedupId: "id" })]);
  for (const waitMs of [0, 120_000]) {
    await world.pass(waitMs);
    deepEqual(await schedule(api, [delayed("b", 5, { dedupId: "id" })]), [{ ...first, isDuplicate: true }]);
  }
  const [keyed] = await schedule(api, [delayed("c", DAY_MS)], "key");
  await world.pass(100);
  deepEqual(await schedule(api, [delayed("c", DAY_MS)], "key"), [{ ...keyed, isDuplicate: true }]);
  notEqual((await schedule(api, [delayed("d", DAY_MS)], "key"))[0]!.offset, keyed!.offset);
  equal(
    (await schedule(userOf(node, "bob", "write"), [delayed("e", DAY_MS, { dedupId: "id" })]))[0]!.isDuplicate,
    false,
  );
  equal(await pending(api), 4);
});

test("only its owner or a principal with Delete can cancel a scheduled record, and no client can read __scheduled", async () => {
  const { world, node, api, schedule } = await startStandalone();
  const [alice, bob] = [userOf(node, "alice", "write"), userOf(node, "bob", "write", "read")];
  const [a, b, c] = (await schedule(alice, ["a", "b", "c"].map((value) => delayed(value, 1_000)))).map(({ offset }) =>
    offset
  );
  await rejects(world.done(bob.scheduled.cancel("jobs", a!, null)), { code: "unknown_scheduled_record" });
  await rejects(world.done(alice.scheduled.list("jobs", 0, 1)), { code: "forbidden_topic" });
  await world.done(alice.scheduled.cancel("jobs", a!));
  await world.done(userOf(node, "carol", "write", "delete").scheduled.cancel("jobs", b!));
  const partitions = [{ topic: SCHEDULED_TOPIC, partition: 0, offset: 0, maxBytes: 1_000 }];
  const [fetched] = await world.done(bob.fetch({ partitions, minBytes: 0, maxBytes: 1_000, waitMs: 0 }).result);
  equal(fetched!.error?.code, "forbidden_topic");
  await world.pass(2_000);
  deepEqual(await world.read(node, "jobs"), ["c"]);
  await rejects(world.done(api.scheduled.cancel("jobs", c!)), { code: "unknown_scheduled_record" });
});

test("a record cannot be canceled while it is being published", async () => {
  const { world, node, api, schedule } = await startStandalone();
  const [first] = await schedule(api, [delayed("a", 1_000)]);
  const { promise, resolve } = Promise.withResolvers<void>();
  node.disk.before = ({ operation, path }) => operation === "sync" && path.includes("/jobs-0/") ? promise : undefined;
  await world.pass(1_100);
  await rejects(world.done(api.scheduled.cancel("jobs", first!.offset)), { code: "already_published" });
  resolve();
  await world.pass(100);
  deepEqual(await world.read(node, "jobs"), ["a"]);
});

test("a record that its topic no longer accepts stays pending and blocks no others", async () => {
  const { world, node, api, schedule, pending } = await startStandalone();
  const large = "x".repeat(2_000);
  await schedule(api, [delayed("a", 1_000), delayed(large, 1_000), delayed("b", 1_000), delayed("c", 3_000)]);
  await world.done(api.alterTopic("jobs", { config: { "max.message.bytes": "1000" } }));
  await rejects(schedule(api, [delayed(large, 1_000)]), { code: "too_large" });
  await world.pass(4_000);
  deepEqual([await world.read(node, "jobs"), await pending(api)], [["a", "b", "c"], 1]);
  await world.done(api.alterTopic("jobs", { config: { "max.message.bytes": "9000" } }));
  await world.pass(LIMITS.scheduleRejectedRetryMs);
  deepEqual(await world.read(node, "jobs"), ["a", "b", "c", large]);
});

test("deleting a topic drops its scheduled records, also if it is created again", async () => {
  const { world, node, api, schedule } = await startStandalone();
  await schedule(api, [delayed("a", 500), delayed("b", DAY_MS)]);
  await world.done(api.deleteTopic("jobs"));
  await world.done(api.createTopic("jobs"));
  await world.pass(2_000);
  deepEqual([await world.read(node, "jobs"), api.scheduled.ownCount], [[], 0]);
});

test("a principal can use half of the scheduled records that others leave free", async () => {
  using _limits = overrideLimits({ scheduledRecordsMax: 8 });
  const { world, node, schedule } = await startStandalone();
  const [alice, bob] = [userOf(node, "alice", "write"), userOf(node, "bob", "write")];
  const [first] = await schedule(alice, new Array(4).fill(delayed("a", DAY_MS)));
  await rejects(schedule(alice, [delayed("a", 1)]), { code: "overloaded", message: /alice has 4 scheduled records/ });
  await world.done(alice.scheduled.cancel("jobs", first!.offset));
  await schedule(alice, [delayed("a", DAY_MS)]);
  await schedule(bob, [delayed("b", DAY_MS)]);
  await rejects(schedule(bob, [delayed("b", 367 * DAY_MS)]), { code: "invalid_record", message: /366 days/ });
});

test("a new leader publishes the scheduled records without reading the others", async () => {
  const { world, schedule, pending } = driverOf(new OperatorFixture());
  const nodes = await world.bootstrap("n1,n2,n3");
  const { topicId } = await world.done(nodes[1].broker.routed.createTopic("jobs"));
  await schedule(nodes[2].broker.routed, [
    delayed("a", 2_000),
    ...new Array(50).fill(delayed("x".repeat(50_000), DAY_MS)),
  ]);
  await world.pass(1_000);
  const partition = partitionOfKey(topicId, LIMITS.scheduledTopicPartitions);
  const leader = nodes[1].broker.describeTopic(SCHEDULED_TOPIC)!.partitions[partition]!.leader!;
  const [gone, ...others] = [0, 1, 2].map((step) => nodes[(leader - 1 + step) % 3 + 1 as 1]);
  let bytes = 0;
  for (const { disk } of others) {
    disk.beforeRead = (path, length) => void (bytes += path.includes(SCHEDULED_TOPIC) ? length : 0);
  }
  world.crash(gone!);
  await world.pass(5_000);
  ok(bytes < 500_000, `read ${bytes} of 2,500,000 bytes`);
  deepEqual([await world.read(others[0]!, "jobs"), await pending(others[1]!.broker.routed)], [["a"], 50]);
});

test("a record that exceeds max.message.bytes only after compression blocks no others", async () => {
  const config = { "compression.type": "lz4", "max.message.bytes": "1000" };
  const { world, api, schedule, pending } = await startStandalone(config);
  let seed = 1;
  const incompressible = Uint8Array.from({ length: 925 }, () => seed = seed * 48_271 % 0x7fff_ffff);
  const large = delayed("", 1_000, { record: { key: null, value: incompressible, headers: [] } });
  const [, rejected] = await schedule(api, [delayed("a", 1_000), large, delayed("b", 1_000), delayed("c", 3_000)]);
  await world.pass(4_000);
  const partitions = [{ topic: "jobs", partition: 0, offset: 0, maxBytes: 9_000 }];
  const [fetched] = await world.done(api.fetch({ partitions, minBytes: 0, maxBytes: 9_000, waitMs: 0 }).result);
  deepEqual([fetched!.batches.length, await pending(api)], [3, 1]);
  await world.done(api.scheduled.cancel("jobs", rejected!.offset));
});

test("a request with delayed records counts against its principal's shares of topics and pending records", async () => {
  using _limits = overrideLimits({ topicsMax: 6, brokerPendingObjectsMax: 8 });
  const { world, node, api, schedule } = await startStandalone();
  await schedule(api, [delayed("a", DAY_MS)]);
  const alice = userOf(node, "alice", "write", "create");
  const produce = (topic: string, count = 1) =>
    alice.scheduled.produce(topic, null, new Array(count).fill(delayed("a", DAY_MS)), { acks: "all" });
  const both = await world.done(Promise.allSettled([produce("jobs", 4), produce("jobs")]));
  deepEqual(both.map(({ status }) => status), ["fulfilled", "rejected"]);
  for (const topic of ["first", "second"]) await world.done(produce(topic));
  await rejects(world.done(produce("third")), { message: /alice has 2 topics/ });
});

test("a retry of a scheduled request succeeds at the limit on scheduled records", async () => {
  using _limits = overrideLimits({ scheduledRecordsMax: 4 });
  const { node, schedule } = await startStandalone();
  const alice = userOf(node, "alice", "write");
  const records = [delayed("a", DAY_MS), delayed("b", 60_000, { dedupId: "b" })];
  const first = await schedule(alice, records, "key");
  deepEqual(await schedule(alice, records, "key"), first.map((ack) => ({ ...ack, isDuplicate: true })));
  await rejects(schedule(alice, [...records, delayed("c", 1)], "key"), { code: "overloaded", message: /needs 1 more/ });
});

test("a node rejects delayed records until it knows of a majority of clocks that agree", async () => {
  const { world, schedule, pending } = driverOf(new OperatorFixture());
  const nodes = await world.bootstrap("n1,n2,n3");
  await world.done(nodes[1].broker.routed.createTopic("jobs"));
  world.crash(nodes[3]);
  // The restart discards the last clock report of node 3.
  const node = await world.serve("n1", "n1,n2,n3", await world.stop(nodes[1]));
  node.clock.wallOffsetMs = -DAY_MS;
  await world.pass(5_000);
  await rejects(schedule(node.broker.routed, [delayed("a", 60_000)]), { code: "not_ready", message: /clocks agree/ });
  await world.serve("n3", "n1,n2,n3", nodes[3].disk.crash("kill"));
  await world.pass(5_000);
  const [stored] = await schedule(node.broker.routed, [delayed("a", 60_000)]);
  ok(Math.abs(stored!.dueMs - nodes[2].clock.nowMs() - 60_000) < 5_000, "the due time follows the majority");
  equal(await pending(node.broker.routed), 1);
});

for (const [define, when, outageMs] of [[test, "before", 10_000], [deepTest, "just as", 0]] as const) {
  define(
    `a partition that loses its leader ${when} its records are due delays no others, and keeps their order`,
    async () => {
      using _limits = overrideLimits({ scheduleRoundRecords: 2 });
      const { world, schedule, pending } = driverOf(new OperatorFixture());
      const nodes = await world.bootstrap("n1,n2,n3");
      const api = nodes[1].broker.routed;
      await world.done(api.createTopic("jobs", { partitions: 3, replicas: 1 }));
      const { partitions } = nodes[1].broker.describeTopic("jobs")!;
      const [up, down] = [1, 3].map((id) => partitions.findIndex(({ replicas }) => replicas[0] === id));
      const valuesOf = async (partition: number): Promise<string> => {
        const request = { partitions: [{ topic: "jobs", partition, offset: 0, maxBytes: 9_000 }], maxBytes: 9_000 };
        const [fetched] = await world.done(api.fetch({ ...request, minBytes: 0, waitMs: 0 }).result);
        const records = fetched!.batches.flatMap((batch) =>
          batch.isControl ? [] : readRecords(batch) as StoredRecord[]
        );
        return records.map(({ value }) => new TextDecoder().decode(value!)).join("");
      };
      const to = (partition: number, values: string, delayMs: number) =>
        [...values].map((value, at) => delayed(value, delayMs - at, { partition }));
      const records = [...to(down!, "edcba", 20_000), ...to(up!, "zyx", 21_000), ...to(down!, "f", 22_000)];
      const [first] = await schedule(api, records);
      await world.pass(first!.dueMs - nodes[1].clock.nowMs() - 100 - outageMs);
      const disk = world.crash(nodes[3]);
      await world.pass(outageMs + (outageMs > 0 ? 3_000 : 40_000));
      deepEqual([await valuesOf(up!), await pending(api)], ["xyz", 6]);
      await world.serve("n3", "n1,n2,n3", disk);
      await world.pass(5_000);
      deepEqual([await valuesOf(down!), await pending(api)], ["abcdef", 0]);
    },
  );
}
