/** Verifies that the coordinator moves dead letters with the owner's current ACLs and quota. */
import { deepEqual, equal, rejects } from "node:assert/strict";
import { test } from "node:test";
import type { AclRule } from "../../src/base/acl_rule.ts";
import { LIMITS } from "../../src/base/limits.ts";
import type { Broker } from "../../src/broker/broker.ts";
import type { BrokerApi } from "../../src/broker/broker_api.ts";
import { aclAuthorizer, allowAll } from "../../src/security/authorizer.ts";
import { authorizerOf } from "../../src/security/identity.ts";
import { openBroker, produce, values } from "../broker/broker_fixture.ts";
import { TestCluster } from "../cluster/cluster_fixture.ts";
import { DEAD, TestQueue } from "../coordinator/group/lease/queue_fixture.ts";
import { deepTest } from "../test_size.ts";

const SECURED = { secretFile: "secret", onError: () => {} };
const OWNER = ["alter_configs group g", "read topic orders", `write topic ${DEAD}`, `create topic ${DEAD}`];

/** Creates a token that may read the group `g`. Each grant is an operation, a resource type and a name. */
async function tokenFor(broker: Broker, name: string, ...grants: readonly string[]) {
  const rules = ["read group g", ...grants].map((grant) => {
    const [operation, resource, name] = grant.split(" ");
    return { permission: "allow", pattern: "literal", resource, operation, name } as AclRule;
  });
  const { description: { id } } = await broker.security.createToken({ name, rules, expiresMs: null });
  const authorizer = authorizerOf(broker.securityStore, { kind: "token", id, name });
  const api: BrokerApi = broker.routed.forCaller(authorizer, broker.securityStore);
  return { id, api, queue: new TestQueue(api) };
}

test("dead letters stay in their topic until the last poller may create and write the dead-letter topic", async () => {
  const errors: string[] = [];
  await using opened = await openBroker({ ...SECURED, onError: ({ message }) => void errors.push(message) });
  const { broker, clock } = opened;
  await produce(broker, "orders", "a");
  const { queue } = await tokenFor(broker, "reader", "read topic orders");
  await queue.nack(await queue.take(), { isDead: true });
  await queue.whenProblem(/Token reader .*"write" permission on topic orders\.dead\.g/);

  await (await tokenFor(broker, "writer", "read topic orders", `write topic ${DEAD}`)).queue.acquire();
  clock.advance(LIMITS.deadLetterRetryMs);
  await queue.whenProblem(/Token writer .*"create" permission/);
  deepEqual([broker.topicNames(), errors.length], [["orders"], 1]);

  await (await tokenFor(broker, "creator", ...OWNER)).queue.acquire();
  clock.advance(LIMITS.deadLetterRetryMs);
  await queue.whenDeadLettered(1);
  deepEqual(await values(broker, DEAD), ["a"]);
});

test("a queue acts as the principal that last stored its settings, and stops when that token is revoked", async () => {
  await using opened = await openBroker(SECURED);
  const { broker } = opened;
  for (const value of ["a", "b"]) await produce(broker, "orders", value);
  const first = await tokenFor(broker, "first", ...OWNER);
  await first.queue.configure();
  const { queue } = await tokenFor(broker, "worker", "read topic orders");
  await queue.nack(await queue.take(1), { isDead: true });
  await queue.whenDeadLettered(1);

  await broker.security.revokeToken(first.id);
  await queue.nack(await queue.take(1), { isDead: true });
  await queue.whenProblem(/Cannot move .*Token first was revoked/);
  deepEqual(await values(broker, DEAD), ["a"]);
  await (await tokenFor(broker, "second", ...OWNER)).queue.configure();
  await queue.whenDeadLettered(2);
  equal((await queue.status()).owner, "second");
});

test("storing settings needs every permission that they will use", async () => {
  await using opened = await openBroker(SECURED);
  const { broker } = opened;
  const grants = [...OWNER, "alter_configs topic orders"];
  for (const missing of grants) {
    const { queue } = await tokenFor(broker, "app", ...grants.filter((grant) => grant !== missing));
    await rejects(queue.configure({ retainUnfinished: true }), { message: /is not authorized/ }, missing);
  }
  await (await tokenFor(broker, "app", ...grants)).queue.configure({ retainUnfinished: true });
  equal(await (await tokenFor(broker, "app", "delete group g")).api.groups.delete("g", "delete"), "forbidden_group");
});

test("a minted token can poll a queue but never owns it", async () => {
  await using opened = await openBroker(SECURED);
  const { broker } = opened;
  await produce(broker, "orders", "a");
  await (await tokenFor(broker, "app", ...OWNER)).queue.acquire({ recordsMax: 1 });
  const minted = new TestQueue(broker.forCaller(allowAll({ kind: "minted", name: "key", subject: "ada" })));
  await rejects(minted.configure(), { code: "forbidden_group", message: /minted/ });
  await minted.acquire();
  equal((await minted.status()).owner, "app");
});

test("ordered leases with limited attempts are denied without Write on the dead-letter topic", async () => {
  await using opened = await openBroker(SECURED);
  await produce(opened.broker, "orders", "a");
  const { queue } = await tokenFor(opened.broker, "app", "read topic orders");
  const denied = { code: "forbidden_topic", message: /"write" permission on topic orders\.dead\.g/ };
  await rejects(queue.acquire({ mode: "ordered", attemptsMax: 1 }), denied);
});

test("redrive and purge need Write on the topic and Read on the dead-letter topic", async () => {
  await using opened = await openBroker(SECURED);
  const { broker } = opened;
  await new TestQueue(broker).configure();
  await produce(broker, DEAD, "a");
  const grants = ["write topic orders", `read topic ${DEAD}`];
  for (const missing of grants) {
    const { queues } = (await tokenFor(broker, "app", ...grants.filter((grant) => grant !== missing))).api.groups;
    await rejects(queues.redrive("g", { topic: "orders" }), { code: "forbidden_topic" }, missing);
    await rejects(queues.purge("g", { topic: "orders" }), { code: "forbidden_topic" }, missing);
  }
  equal(await (await tokenFor(broker, "app", ...grants)).api.groups.queues.redrive("g", { topic: "orders" }), 1);
});

test("queues on internal topics are rejected, even with all permissions", async () => {
  await using opened = await openBroker();
  const queue = new TestQueue(opened.broker);
  const topics = ["__consumer_offsets"];
  await rejects(queue.configure({ topics }), { code: "invalid_topic" });
  await rejects(queue.acquire({ topics }), { code: "invalid_topic" });
  await rejects(opened.broker.groups.queues.redrive("g", { topic: topics[0]! }), { code: "invalid_topic" });
});

test("moving dead letters counts against the owner's produce quota", async () => {
  await using opened = await openBroker(SECURED);
  const { broker, clock } = opened;
  await broker.security.alterQuotas([{ user: "app", limits: { producer_byte_rate: 1_000 } }]);
  for (const value of ["x".repeat(50_000), "b"]) await produce(broker, "orders", value);
  const { queue } = await tokenFor(broker, "app", ...OWNER);
  await queue.nack(await queue.take(1), { isDead: true });
  await queue.whenDeadLettered(1);
  await queue.nack(await queue.take(1), { isDead: true });
  await queue.whenProblem(/producer_byte_rate/);
  clock.advance(60_000);
  await queue.whenDeadLettered(2);
});

deepTest("the owner's quota applies when another node coordinates the group", async () => {
  await using cluster = await TestCluster.start(3, { offsetsTopicPartitions: 1 });
  await cluster.createTopic("orders");
  await cluster.until(() => cluster.controller.groups.coordinatorOf("g") !== null);
  const coordinator = cluster.broker(cluster.controller.groups.coordinatorOf("g")!);
  const other = cluster.broker(cluster.controller.groups.coordinatorOf("g")! % 3 + 1);
  await other.security.alterQuotas([{ user: "app", limits: { producer_byte_rate: 1 } }]);
  await new TestQueue(other.routed).enqueue("x".repeat(100_000));
  const rules = [{ permission: "allow", pattern: "literal", operation: "all", name: "*" }]
    .flatMap((rule) => ["topic", "group"].map((resource) => ({ ...rule, resource }) as AclRule));
  const queue = new TestQueue(
    other.routed.forCaller(aclAuthorizer(() => rules, { kind: "user", name: "app" }, () => null)),
  );
  await queue.nack(await queue.take(), { isDead: true });
  await cluster.until(() => coordinator.securityStore.quotaFor("app", "").throttleTimeMs("producer_byte_rate") > 0);
});
