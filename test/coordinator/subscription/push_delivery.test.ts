import { deepEqual, equal, match, ok, rejects } from "node:assert/strict";
import { test } from "node:test";
import { Webhook } from "standardwebhooks";
import type { AclRule } from "../../../src/base/acl_rule.ts";
import { parseLeaseToken } from "../../../src/coordinator/group/lease/types.ts";
import { aclAuthorizer } from "../../../src/security/authorizer.ts";
import { authorizerOf } from "../../../src/security/identity.ts";
import { values } from "../../broker/broker_fixture.ts";
import { jobsOf, PUSH_ALLOWED, PushFixture, SECRET } from "./push_fixture.ts";
import { httpResponse, type ReceivedRequest } from "./scripted_endpoint.ts";

const numbers = (count: number): string[] => Array.from({ length: count }, (_, at) => String(at));

function assertSigned({ headers, body }: ReceivedRequest): void {
  const time = new Date(Number(headers["webhook-timestamp"]) * 1_000);
  equal(headers["webhook-signature"], new Webhook(SECRET).sign(headers["webhook-id"]!, time, body));
}

test("push delivers signed batches without waiting to fill them, and never reports the secret", async () => {
  const world = await PushFixture.standalone();
  await world.configure({ batchSize: 2, concurrency: 1 });
  await world.enqueue("a", "b", "c");
  equal(await world.drained(), 0);
  deepEqual(world.deliveries, ["a@1 b@1", "c@1"]);
  world.endpoint.requests.forEach(assertSigned);
  equal(jobsOf(world.endpoint.requests[1]!)[0]!.id, "jobs:0:2");
  deepEqual((await world.status()).settings?.push?.secrets, []);
});

test("push retries a failing job, dead-letters it, and delivers it again after a redrive", async () => {
  const world = await PushFixture.standalone();
  world.endpoint.respond = () => httpResponse(500, "private");
  await world.configure({}, { maxAttempts: 2 });
  await world.enqueue("a");
  equal(await world.drained(), 1);
  equal((await world.status()).problem, "Push delivery is failing: The endpoint responded with status 500");
  deepEqual(await world.done(values(world.node.broker, "jobs.dead.workers")), ["a"]);
  world.endpoint.respond = () => httpResponse(204);
  await world.done(world.api.groups.queues.redrive("workers", { topic: "jobs" }));
  equal(await world.drained(), 0);
  deepEqual([world.deliveries, (await world.status()).problem], [["a@1", "a@2", "a@1"], null]);
  const { topic, records } = JSON.parse(world.endpoint.requests[2]!.body);
  deepEqual([topic, records[0].id], ["jobs", "jobs:0:0"]);
});

test("push applies a 207 response to each job, and retries all of them if it is malformed", async () => {
  const world = await PushFixture.standalone();
  const bodies = [
    '{"failed":[{"id":"jobs:0:9"}]}',
    '{"failed":[{"id":"jobs:0:1","deadLetter":true}],"skipped":["jobs:0:2"]}',
  ];
  world.endpoint.respond = () => bodies.length > 0 ? httpResponse(207, bodies.shift()) : httpResponse(200);
  await world.enqueue("a", "b", "c");
  await world.configure({ batchSize: 3 }, { ordering: "partition" });
  equal(await world.drained(), 1);
  deepEqual(world.deliveries, ["a@1 b@1 c@1", "a@2 b@2 c@2", "c@2"]);
});

test("push retries only the jobs of a failed request that the endpoint has not acknowledged in a transaction", async () => {
  const world = await PushFixture.standalone();
  world.endpoint.respond = async ({ body }) => {
    const { group, lease, records } = JSON.parse(body);
    if (records[0].attempt > 1) return httpResponse(204);
    const acks = [{ kind: "ack" as const, claim: parseLeaseToken(lease), offsets: [1] }];
    await world.api.executeTransaction({ writes: [], groupId: group, acks, key: null });
    return httpResponse(500);
  };
  await world.enqueue("a", "b", "c");
  await world.configure({ batchSize: 3 });
  await world.pass(5_000);
  deepEqual(world.deliveries.sort(), ["a@1 b@1 c@1", "a@2", "c@2"], "after the backoff, long before the lease expires");
});

test("push obeys Retry-After and 410 without using up attempts", async () => {
  const world = await PushFixture.standalone();
  const responses = [httpResponse(429, "", "retry-after: 20\r\n"), httpResponse(410)];
  world.endpoint.respond = () => responses.shift() ?? httpResponse(200);
  await world.configure();
  await world.enqueue("a");
  await world.pass(19_000);
  deepEqual(world.deliveries, ["a@1"]);
  await world.pass(10_000);
  const { isPaused, problem } = await world.status();
  deepEqual([world.deliveries, isPaused], [["a@1", "a@1"], true]);
  match(problem!, /410/);
  await world.done(world.api.groups.queues.setPaused("workers", false));
  equal(await world.drained(), 0);
  deepEqual(world.deliveries, ["a@1", "a@1", "a@1"]);
});

test("push slows down during an outage, so that the backlog is not dead-lettered", async () => {
  const failAll = (request: ReceivedRequest) => JSON.stringify({ failed: jobsOf(request).map(({ id }) => ({ id })) });
  for (const respond of [() => httpResponse(500), (request: ReceivedRequest) => httpResponse(207, failAll(request))]) {
    const world = await PushFixture.standalone();
    world.endpoint.respond = respond;
    await world.configure({}, { backoff: { initialMs: 10_000, maxMs: 900_000 } });
    await world.enqueue(...numbers(40));
    await world.pass(100_000);
    ok(world.deliveries.length < 30, `${world.deliveries.length} requests`);
    world.endpoint.respond = () => httpResponse(200);
    equal(await world.drained(), 0);
  }
});

test("push limits its rate, and times requests out", async () => {
  const world = await PushFixture.standalone();
  world.endpoint.respond = () => world.deliveries.length === 1 ? new Promise(() => {}) : httpResponse(200);
  await world.enqueue(...numbers(30));
  await world.configure({ ratePerSecond: 4, timeoutMs: 1_000 });
  await world.pass(5_000);
  ok([20, 21].includes(world.deliveries.length), `${world.deliveries.length} requests`);
  equal(await world.drained(), 0);
  deepEqual(world.deliveries.filter((each) => each.startsWith("0@")), ["0@1", "0@2"]);
});

test("push keeps its concurrency limit across a crash, and finishes its requests before a shutdown", async () => {
  const world = await PushFixture.standalone();
  world.endpoint.respond = () => world.sleep(2_000).then(() => httpResponse(200));
  await world.configure({ concurrency: 2, timeoutMs: 5_000 });
  await world.enqueue("a", "b", "c");
  await world.untilRequests(2);
  world.node = await world.serve("a", null, world.crash(world.node), PUSH_ALLOWED);
  await world.pass(14_000);
  equal(world.deliveries.length, 2);
  await world.untilRequests(4);
  await world.done(world.node.broker.drainPush(3_000));
  const { ready, inFlight } = await world.status();
  deepEqual([world.deliveries.toSorted(), ready, inFlight], [["a@1", "a@2", "b@1", "b@2"], 1, 0]);
});

test("push acquires the next job while the result of the previous one is being stored", async () => {
  const world = await PushFixture.standalone();
  const { promise: isSynced, resolve } = Promise.withResolvers<void>();
  world.endpoint.respond = () => {
    world.node.disk.before = ({ operation }) => operation === "sync" ? isSynced : undefined;
    return httpResponse(204);
  };
  await world.configure({ concurrency: 1 });
  await world.enqueue("a", "b");
  await world.pass(100);
  const group = await world.done(world.api.groups.describe("workers"));
  ok(typeof group === "object");
  deepEqual([world.deliveries, group!.leases.map(({ first }) => first)], [["a@1"], [1]]);
  resolve();
  await world.drained();
});

test("push stops when its settings are replaced or its group is deleted", async () => {
  const world = await PushFixture.standalone();
  await world.configure();
  await world.pass(1_000);
  await world.configure({ url: "http://app.example/new" });
  await world.enqueue("a");
  await world.drained();
  deepEqual(world.endpoint.requests.map(({ line }) => line), ["POST /new HTTP/1.1"]);
  await world.configure({}, { push: undefined });
  await world.enqueue("b");
  await world.pass(1_000);
  await world.configure();
  await world.drained();
  equal(await world.done(world.api.groups.delete("workers", "delete")), null);
  await world.pass(60_000);
  deepEqual([world.deliveries, await world.done(world.api.groups.queues.status("workers"))], [["a@1", "b@1"], null]);
});

test("push settings are rejected if push is disabled, the URL is denied or a secret is malformed", async () => {
  const world = await PushFixture.standalone();
  await rejects(world.configure({ url: "http://169.254.169.254/" }), /never allowed/);
  await rejects(world.configure({ url: "http://app.example/\r\n" }), /not a valid/);
  await rejects(world.configure({ secrets: ["plain:AAAA"] }), /secret is invalid/);
  await rejects(world.configure({ concurrency: 101 }), { code: "invalid_parameter" });
  world.node = await world.serve("b", null);
  await rejects(world.configure(), /--push-allow/);
});

test("push never connects to a port of the cluster", async () => {
  const world = await PushFixture.create();
  const nodes = await world.bootstrap("a:9092,b:9092,c:9092", PUSH_ALLOWED);
  world.node = nodes[1];
  for (const [at, name] of ["a", "b", "c"].entries()) world.networks.dns.set(name, () => [name, `10.1.0.${at}`]);
  await world.enqueue("a");
  for (const target of ["10.1.0.0:9092", "10.1.0.1:9094", "10.1.0.2:9092"]) {
    await world.configure({ url: `http://${target}/` });
    await world.pass(500);
    match((await world.status()).problem!, new RegExp(`${target}.*listener of this cluster`));
  }
});

test("push delivers nothing once the owner's token is revoked, even from a poll that was already waiting", async () => {
  const world = await PushFixture.create();
  world.node = await world.serve("a", null, undefined, { ...PUSH_ALLOWED, secretFile: "unused" });
  const { broker } = world.node;
  const ownerWith = async (...resources: AclRule["resource"][]) => {
    const rules = resources.map((resource): AclRule => (
      { permission: "allow", operation: "all", resource, pattern: "literal", name: "*" }
    ));
    const { id } = (await world.done(broker.security.createToken({ name: "app", rules, expiresMs: null }))).description;
    return { id, api: broker.forCaller(authorizerOf(broker.securityStore, { kind: "token", name: "app", id })) };
  };
  await rejects(world.configure({}, {}, (await ownerWith("group")).api), { code: "forbidden_topic" });
  const owner = await ownerWith("group", "topic");
  await world.configure({}, {}, owner.api);
  await world.enqueue("a");
  await world.drained();
  await world.done(broker.security.revokeToken(owner.id));
  await world.enqueue("b");
  await world.pass(60_000);
  deepEqual(world.deliveries, ["a@1"]);
  match((await world.status()).problem!, /revoked/);
  await world.configure({}, {}, (await ownerWith("group", "topic")).api);
  await world.drained();
  deepEqual(world.deliveries, ["a@1", "b@1"]);
});

test("push secrets are stored encrypted, and survive a rotation of the secret file even while paused", async () => {
  const world = await PushFixture.create();
  const [old, next, other] = [1, 2, 3].map((byte) => new Uint8Array(32).fill(byte));
  const restart = async (...keys: (Uint8Array | undefined)[]): Promise<void> => {
    const disk = world.node === undefined ? undefined : await world.stop(world.node);
    world.pushKeys = keys as Uint8Array[];
    world.node = await world.serve("a", null, disk, PUSH_ALLOWED);
    await world.pass(1_000);
  };
  await restart(old);
  await world.configure();
  await world.done(world.api.groups.queues.setPaused("workers", true));
  const stored = (await world.done(values(world.node.broker, "__consumer_offsets"))).join();
  ok(stored.includes("aes-256-gcm:") && !stored.includes(SECRET.slice(6, 26)));
  await restart(next, old);
  await restart(next);
  await world.done(world.api.groups.queues.setPaused("workers", false));
  await world.enqueue("a");
  await world.drained();
  assertSigned(world.endpoint.requests[0]!);
  await restart(other);
  match((await world.status()).problem!, /cannot decrypt/);
});

test("push probes with a new job, so that the retries of ten bad jobs do not delay it", async () => {
  const world = await PushFixture.standalone();
  world.endpoint.respond = (request) => httpResponse(jobsOf(request)[0]!.value === "good" ? 204 : 500);
  await world.configure({}, { backoff: { initialMs: 10_000, maxMs: 900_000 } });
  await world.enqueue(...numbers(10));
  await world.pass(15_000);
  await world.enqueue("good");
  await world.pass(30_000);
  ok(world.deliveries.includes("good@1"), world.deliveries.join());
});

test("push sends a new job at once, although the retries of poison jobs have opened the circuit breaker", async () => {
  const world = await PushFixture.standalone();
  world.endpoint.respond = (request) => httpResponse(jobsOf(request)[0]!.value === "good" ? 204 : 500);
  await world.configure({}, { maxAttempts: 100, backoff: { initialMs: 10, maxMs: 10 } });
  await world.enqueue("bad", "worse");
  await world.pass(70_000);
  ok(world.deliveries.length < 20, `${world.deliveries.length} requests`);
  await world.enqueue("good");
  await world.pass(100);
  ok(world.deliveries.includes("good@1"), world.deliveries.join());
});

test("the path of a push URL is visible only to callers that may change it", async () => {
  const world = await PushFixture.standalone();
  await world.configure();
  const full = (await world.status()).settings!.push!.url;
  for (const [operation, expected] of [["describe", new URL(full).origin], ["all", full]] as const) {
    const rules: AclRule[] = [{ permission: "allow", pattern: "literal", resource: "group", operation, name: "*" }];
    const api = world.node.broker.routed.forCaller(aclAuthorizer(() => rules, { kind: "user", name: "a" }, () => null));
    equal((await world.done(api.groups.queues.status("workers")))!.settings!.push!.url, expected);
  }
});
