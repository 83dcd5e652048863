/** Verifies the lease routes that HTTP workers use to acquire and acknowledge records. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { LIMITS } from "../../src/base/limits.ts";
import { QUEUE_DEFAULTS } from "../../src/coordinator/group/lease/queue_settings.ts";
import { until } from "../coordinator/group/lease/queue_fixture.ts";
import { connectNative } from "../../src/client/native/native_client.ts";
import { startTestBroker } from "../server/any_node.ts";
import { currentPlatform } from "../adapters/current.ts";

// deno-lint-ignore no-explicit-any
type Body = any;

async function open(partitions = 1) {
  const platform = currentPlatform({ memory: true });
  const broker = await startTestBroker(platform, { partitions });
  const call = async (method: string, path: string, body?: unknown): Promise<{ status: number; body: Body }> => {
    const content = body === undefined
      ? {}
      : { body: JSON.stringify(body), headers: { "content-type": "application/json" } };
    const response = await fetch(broker.http + path, { method, ...content });
    return { status: response.status, body: JSON.parse(await response.text() || "null") };
  };
  const post = (path: string, body?: unknown) => call("POST", path, body);
  const configure = async (settings: object): Promise<Body> => {
    const { status, body } = await call("PUT", "/v1/groups/g", { topics: ["t"], ...settings });
    assert.equal(status, 200, JSON.stringify(body));
    return body;
  };
  const produce = (values: readonly unknown[], topic = "t") =>
    post(`/v1/topics/${topic}/records`, { records: values.map((value) => ({ value, partition: 0 })) });
  const acquire = async (more: object = {}, group = "g"): Promise<Body[]> => {
    const { status, body } = await post(`/v1/groups/${group}/leases`, { topics: ["t"], ...more });
    assert.equal(status, 200, JSON.stringify(body));
    return body.leases;
  };
  const ack = async (body: object, group = "g"): Promise<Body[]> => {
    const response = await post(`/v1/groups/${group}/ack`, body);
    assert.equal(response.status, 200, JSON.stringify(response.body));
    return response.body.results;
  };
  const [host = "", port = ""] = broker.kafka.split(":");
  const client = await connectNative(platform.network, platform.clock, { host, port: Number(port) });
  const close = async () => {
    client.close();
    await broker.stop();
  };
  return { broker, call, post, configure, produce, acquire, ack, client, [Symbol.asyncDispose]: close };
}

const valuesOf = (leases: readonly Body[]) =>
  leases.flatMap(({ records }) => records.map(({ value }: Body) => Number(value)));

test("ordered leases give a partition to one worker at a time", async () => {
  await using fixture = await open();
  const { produce, acquire, ack, client, configure } = fixture;
  await configure({ ordering: "partition", backoff: { initialMs: 0 } });
  await produce([1, 2, 3, 4, 5]);
  const [first] = await acquire({ max: 3 });
  assert.deepEqual(valuesOf([first]), [1, 2, 3]);
  assert.equal(first.attempt, 1);
  assert.deepEqual(await acquire(), []);
  assert.deepEqual(await ack({ acks: [{ lease: first.lease, upTo: 1 }] }), [{ ok: true }]);
  assert.deepEqual(await acquire(), []);
  // Nacked records are redelivered first.
  assert.deepEqual(await ack({ nacks: [{ lease: first.lease }] }), [{ ok: true }]);
  const [again] = await acquire();
  assert.deepEqual([valuesOf([again]), again.attempt], [[3], 2]);
  const [stale] = await ack({ acks: [{ lease: first.lease }] });
  assert.deepEqual([stale.problem.code, stale.problem.status], ["lease_fenced", 409]);
  await ack({ acks: [{ lease: again.lease }] });
  assert.deepEqual((await client.groups.committed("g")).map(({ offset }) => offset), [3]);
  assert.deepEqual(valuesOf(await acquire()), [4, 5]);
});

test("lease acks are idempotent for the last finishedLeasesMax leases", async () => {
  await using fixture = await open();
  const { produce, acquire, ack } = fixture;
  await produce(Array.from({ length: LIMITS.finishedLeasesMax + 1 }, (_, at) => at));
  const acks = [];
  while (acks.length <= LIMITS.finishedLeasesMax) {
    acks.push({ lease: (await acquire({ max: 1 }))[0].lease });
  }
  await ack({ acks });
  const [forgotten, ...known] = await ack({ acks });
  assert.deepEqual(known, Array(LIMITS.finishedLeasesMax).fill({ ok: true, duplicate: true }));
  const [nacked] = await ack({ nacks: acks.slice(-1) });
  assert.deepEqual([forgotten.problem.code, nacked.problem.code], ["lease_fenced", "lease_fenced"]);
});

test("lease long poll wakes on a new record, a nack or a lease expiry", async () => {
  await using fixture = await open();
  const { produce, acquire, ack } = fixture;
  await produce([1]);
  const [first] = await acquire({ leaseMs: 60_000 });
  const waiting = acquire({ wait: 25 });
  await ack({ acks: [{ lease: first.lease }] });
  await produce([2]);
  const [second] = await waiting;
  assert.deepEqual(valuesOf([second]), [2]);
  const returned = acquire({ wait: 25, leaseMs: 50 });
  await ack({ nacks: [{ lease: second.lease, delayMs: 20 }] });
  assert.deepEqual((await returned).map(({ attempt }) => attempt), [2]);
  const [late] = await acquire({ wait: 25 });
  assert.deepEqual([valuesOf([late]), late.attempt], [[2], 3]);
});

test("shared leases split a partition, dead-letter a record that exhausts its attempts, and allow a redrive", async () => {
  await using fixture = await open();
  const { produce, acquire, ack, client, call, post, configure } = fixture;
  await produce([1, 2, 3, 4]);
  await configure({ maxAttempts: 2, backoff: { initialMs: 0 } });
  const [[left], [right]] = [await acquire({ max: 2 }), await acquire({ max: 2 })];
  assert.deepEqual([valuesOf([left]), valuesOf([right])], [[1, 2], [3, 4]]);
  assert.deepEqual(await ack({ acks: [{ lease: right.lease }], nacks: [{ lease: left.lease }] }), [
    { ok: true },
    { ok: true },
  ]);
  // On its last attempt, a record is leased on its own.
  const [last] = await acquire();
  assert.deepEqual([valuesOf([last]), last.attempt], [[1], 2]);
  await ack({ nacks: [{ lease: last.lease, reason: "SMTP 451" }] });
  const [other] = await acquire();
  assert.deepEqual([valuesOf([other]), other.attempt], [[2], 2]);
  await ack({ acks: [{ lease: other.lease }] });
  await until(async () => (await client.groups.committed("g"))[0]!.offset === 4);
  const { body: page } = await call("GET", "/v1/groups/g/dead-letters?topic=t");
  assert.deepEqual([page.topic, page.next, page.end], ["t.dead.g", 1, 1]);
  assert.deepEqual(page.records.map(({ value, headers }: Body) => [value, headers]), [["1", [
    ["dead-letter-reason", "SMTP 451"],
    ["dead-letter-group", "g"],
    ["dead-letter-topic", "t"],
    ["dead-letter-partition", "0"],
    ["dead-letter-attempts", "2"],
    ["dead-letter-offset", "0"],
  ]]]);
  for (const records of [1, 0]) {
    assert.deepEqual((await post("/v1/groups/g/redrive", { topic: "t" })).body, { records });
  }
  assert.equal((await post("/v1/groups/g/purge", { topic: "t" })).status, 409);
  const [retried] = await acquire();
  assert.deepEqual([valuesOf([retried]), retried.topic, retried.sourceTopic, retried.attempt], [
    [1],
    "t.dead.g",
    "t",
    1,
  ]);
});

test("PUT, GET, pause, resume and DELETE manage a queue", async () => {
  await using fixture = await open();
  const { produce, acquire, ack, call, post, configure } = fixture;
  assert.equal((await post("/v1/groups/g/pause")).status, 404);
  await produce([1, 2, 3]);
  assert.deepEqual((await configure({})).settings, { topics: ["t"], ...QUEUE_DEFAULTS });
  const { body: polled } = await post("/v1/groups/g/leases", { topics: ["t"] });
  assert.deepEqual([polled.ordering, polled.visibilityTimeoutMs], ["none", 30_000]);
  const [{ lease }] = polled.leases;
  const changes = {
    acks: [{ lease, offsets: [] }],
    nacks: [{ lease, offsets: [0] }],
    releases: [{ lease, offsets: [1] }],
  };
  assert.deepEqual(await ack(changes), Array(3).fill({ ok: true }));

  assert.equal((await post("/v1/groups/g/pause")).status, 204);
  const { depth, paused, expired, problem } = await configure({ maxAttempts: null });
  assert.deepEqual([depth, paused, expired, problem], [{ ready: 1, inFlight: 1, delayed: 1, dead: 0 }, true, 0, null]);
  assert.deepEqual((await call("GET", "/v1/groups")).body.groups[0].depth, depth);
  assert.deepEqual(await acquire(), []);
  await post("/v1/groups/g/resume");
  assert.deepEqual(valuesOf(await acquire()), [2]);

  assert.equal((await call("PUT", "/v1/groups/g", { topics: ["t"], attempts: 1 })).status, 422);
  assert.equal((await call("PUT", "/v1/groups/g", { topics: ["t"], ordering: "key" })).status, 409);
  assert.equal((await call("DELETE", "/v1/groups/g")).status, 204);
  assert.equal((await call("GET", "/v1/groups/g")).status, 404);
});

test("a group cannot use leases and the consumer protocol at the same time", async () => {
  await using fixture = await open();
  const { produce, post, acquire, ack, client } = fixture;
  await produce([1]);
  const [lease] = await acquire();
  const membership = { topics: ["t"], sessionTimeoutMs: 10_000, rebalanceTimeoutMs: 10_000 };
  await assert.rejects(client.groups.join({ group: "g", ...membership }), { code: "inconsistent_group_protocol" });
  await assert.rejects(client.groups.delete("g"), { code: "group_not_empty" });
  const [rejected] = (await client.groups.commit("g", [{ topic: "t", partition: 0, offset: 0 }])).offsets;
  assert.equal(rejected?.error, "unknown_member");
  const described = await client.groups.describe("g");
  assert.deepEqual([described.state, described.members[0]?.partitions], ["Stable", [{ topic: "t", partition: 0 }]]);
  assert.deepEqual(described.leases.map(({ first, state }) => [first, state]), [[0, "leased"]]);
  const other = await post("/v1/groups/g/leases", { topics: ["t"], mode: "ordered" });
  assert.deepEqual([other.status, other.body.code], [409, "inconsistent_group_protocol"]);
  await ack({ acks: [{ lease: lease.lease }] });
  const member = await client.groups.join({ group: "g", ...membership });
  const held = await post("/v1/groups/g/leases", { topics: ["t"] });
  assert.deepEqual([held.status, held.body.code], [409, "inconsistent_group_protocol"]);
  assert.match(held.body.detail, /1 Kafka protocol member/);
  await client.groups.leave("g", member.memberId);
  // Committing offsets from outside the group resets its lease state.
  await client.groups.commit("g", [{ topic: "t", partition: 0, offset: 0 }]);
  assert.deepEqual(valuesOf(await acquire()), [1]);
});

test("lease routes point to the invalid field and enforce their limits exactly", async () => {
  await using fixture = await open();
  const { produce, post, acquire } = fixture;
  await produce([1]);
  const errorOf = async (body: object, path = "leases") => {
    const { status, body: problem } = await post(`/v1/groups/g/${path}`, body);
    return [status, problem.code, problem.errors?.[0]?.pointer];
  };
  assert.deepEqual(await errorOf({ topics: ["nothing"] }), [200, undefined, undefined]);
  assert.deepEqual(await errorOf({ topics: [] }), [422, "invalid_parameter", "/topics"]);
  for (
    const [name, min, max] of [
      ["max", 1, LIMITS.leaseRecordsMax],
      ["leaseMs", 1, LIMITS.leaseMsMax],
      ["attempts", 1, LIMITS.leaseAttemptsMax],
    ] as const
  ) {
    assert.deepEqual(await errorOf({ topics: ["t"], [name]: min - 1 }), [422, "invalid_parameter", `/${name}`]);
    assert.deepEqual(await errorOf({ topics: ["t"], [name]: max + 1 }), [422, "invalid_parameter", `/${name}`]);
    await acquire({ [name]: max }, `at-${name}`);
  }
  const changes = (count: number) => ({ acks: Array.from({ length: count }, () => ({ lease: "none" })) });
  assert.equal((await errorOf(changes(LIMITS.leaseChangesMax), "ack"))[0], 200);
  assert.deepEqual(await errorOf(changes(LIMITS.leaseChangesMax + 1), "ack"), [422, "invalid_parameter", undefined]);
  const many = Array.from({ length: LIMITS.leaseTopicsMax + 1 }, () => "t");
  assert.deepEqual(await errorOf({ topics: many }), [422, "invalid_parameter", "/topics"]);
  assert.equal((await errorOf({ topics: many.slice(1) }))[0], 200);
});
