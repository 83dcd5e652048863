/** Verifies that the coordinator moves dead letters with the caller's ACLs and quota, and never into an internal topic. */
import { deepEqual, equal, match, rejects } from "node:assert/strict";
import { test } from "node:test";
import type { AclRule } from "../../src/base/acl_rule.ts";
import { LIMITS } from "../../src/base/limits.ts";
import { aclAuthorizer } from "../../src/security/authorizer.ts";
import type { Broker } from "../../src/broker/broker.ts";
import { parseLeaseToken } from "../../src/coordinator/group/lease/types.ts";
import type { AcquireRequest, LeasesApi } from "../../src/coordinator/group/lease/leases_api.ts";
import { TestCluster } from "../cluster/cluster_fixture.ts";
import { openBroker, produce, values } from "../broker/broker_fixture.ts";

const DEAD = "orders.dead.g";
const ACQUIRE: AcquireRequest = {
  topics: ["orders"],
  mode: "share",
  leaseMs: 60_000,
  attemptsMax: 1,
  recordsMax: 1,
  bytesMax: 1_000_000,
  waitMs: 0,
} as const;

/** The leases of the user `app`, which may read the group `g`. Each grant is an operation and a topic. */
function leasesOf(broker: Broker, ...grants: readonly string[]): LeasesApi {
  const allow = (resource: string, operation: string, name: string) =>
    ({ permission: "allow", pattern: "literal", resource, operation, name }) as AclRule;
  const rules = [
    allow("group", "read", "g"),
    ...grants.map((grant) => allow("topic", ...grant.split(" ") as [string, string])),
  ];
  const authorizer = aclAuthorizer(() => rules, { kind: "user", name: "app" }, () => null);
  return broker.routed.forCaller(authorizer, broker.securityStore).groups.leases;
}

/** Leases the next record and nacks it. */
async function fail(leases: LeasesApi, isDead = false): Promise<void> {
  const [lease] = await leases.acquire("g", ACQUIRE).result;
  await leases.change("g", [{ kind: "nack", claim: parseLeaseToken(lease!.token), delayMs: 0, isDead }]);
}

test("dead letters stay in their topic until a worker may create and write the dead-letter topic", async () => {
  const errors: string[] = [];
  await using opened = await openBroker({ onError: ({ message }) => void errors.push(message) });
  const { broker, clock } = opened;
  const acquireAs = async (...grants: string[]): Promise<void> => {
    clock.advance(LIMITS.deadLetterRetryMs);
    await leasesOf(broker, "read orders", ...grants).acquire("g", ACQUIRE).result;
  };
  await produce(broker, "orders", "a");
  await fail(leasesOf(broker, "read orders"));
  for (const grants of [[], [`write ${DEAD}`], [`create ${DEAD}`]]) await acquireAs(...grants);
  deepEqual([broker.topicNames(), errors.length], [["orders"], 3]);
  match(errors[0]!, /needs Write and Create on topic orders\.dead\.g/);
  await acquireAs(`write ${DEAD}`, `create ${DEAD}`);
  deepEqual(await values(broker, DEAD), ["a"]);

  await produce(broker, "orders", "b");
  await fail(leasesOf(broker, "read orders"));
  await acquireAs();
  deepEqual(await values(broker, DEAD), ["a"]);
  await acquireAs(`write ${DEAD}`);
  deepEqual(await values(broker, DEAD), ["a", "b"]);
});

test("a worker without ACLs or quota does not delay dead letters for other workers, and is logged once", async () => {
  for (const obstacle of ["ACLs", "quota"]) {
    const errors: string[] = [];
    await using opened = await openBroker({ onError: ({ message }) => void errors.push(message) });
    const { broker } = opened;
    await produce(broker, "orders", "a");
    const denied = leasesOf(broker, obstacle === "ACLs" ? "read orders" : "all *");
    await fail(denied);
    if (obstacle === "quota") {
      await broker.security.alterQuotas([{ user: "app", limits: { producer_byte_rate: 1 } }]);
      broker.securityStore.quotaFor("app", "").use("producer_byte_rate", 1_000_000);
    }
    for (let count = 0; count < 3; count++) deepEqual(await denied.acquire("g", ACQUIRE).result, []);
    equal(errors.length, 1, obstacle);
    await broker.groups.leases.acquire("g", ACQUIRE).result;
    deepEqual(await values(broker, DEAD), ["a"], obstacle);
  }
});

test("a dead-letter nack and ordered leases with limited attempts are denied without Write", async () => {
  await using opened = await openBroker();
  await produce(opened.broker, "orders", "a");
  const leases = leasesOf(opened.broker, "read orders");
  const denied = { code: "forbidden_topic", message: /"write" permission on topic orders\.dead\.g/ };
  await rejects(leases.acquire("g", { ...ACQUIRE, mode: "ordered" }).result, denied);
  await rejects(fail(leases, true), denied);
});

test("retryDeadLetters needs Write on the topic, and Read and Delete on the dead-letter topic", async () => {
  await using opened = await openBroker();
  const { broker } = opened;
  await broker.createTopic("orders");
  await produce(broker, DEAD, "a");
  const grants = ["write orders", `read ${DEAD}`, `delete ${DEAD}`];
  for (const missing of grants) {
    const leases = leasesOf(broker, ...grants.filter((grant) => grant !== missing));
    await rejects(leases.retryDeadLetters("g", "orders"), { code: "forbidden_topic" }, missing);
  }
  deepEqual([await values(broker, "orders"), await values(broker, DEAD)], [[], ["a"]]);
  equal(await leasesOf(broker, ...grants).retryDeadLetters("g", "orders"), 1);
});

test("retryDeadLetters cannot write to an internal topic, even with all permissions", async () => {
  await using opened = await openBroker();
  const { broker } = opened;
  const records = [{ record: { key: Uint8Array.of(1), value: null, headers: [] } }];
  await broker.groups.prepare("g");
  await broker.produceRecords("__consumer_offsets.dead.g", records, { acks: "all" });
  await rejects(broker.groups.leases.retryDeadLetters("g", "__consumer_offsets"), { code: "invalid_topic" });
});

test("moving and retrying dead letters count against the caller's produce quota", async () => {
  await using opened = await openBroker();
  const { broker, clock } = opened;
  await broker.security.alterQuotas([{ user: "app", limits: { producer_byte_rate: 1_000 } }]);
  const leases = leasesOf(broker, "all *");
  const large = "x".repeat(50_000);
  for (const value of [large, "b"]) await produce(broker, "orders", value);
  await fail(leases);
  await fail(leases);
  await leases.acquire("g", ACQUIRE).result;
  equal((await values(broker, DEAD)).length, 1, "the first record used up the quota");
  await rejects(leases.retryDeadLetters("g", "orders"), { code: "overloaded", message: /producer_byte_rate/ });
  clock.advance(60_000);
  equal(await leases.retryDeadLetters("g", "orders"), 1);
  equal(broker.securityStore.quotaFor("app", "").throttleTimeMs("producer_byte_rate") > 30_000, true);
});

test("the caller's ACLs and quota apply when another node coordinates the group", async () => {
  await using cluster = await TestCluster.start(3, { offsetsTopicPartitions: 1 });
  await cluster.createTopic("orders");
  await cluster.until(() => cluster.controller.groups.coordinatorOf("g") !== null);
  const other = cluster.broker(cluster.controller.groups.coordinatorOf("g")! % 3 + 1);
  const records = [{ record: { key: null, value: new Uint8Array(100_000), headers: [] } }];
  await other.routed.produceRecords("orders", records, { acks: "all" });
  const reader = leasesOf(other, "read orders");
  await fail(reader);
  await reader.acquire("g", ACQUIRE).result;
  deepEqual(other.topicNames(), ["orders"]);

  await other.security.alterQuotas([{ user: "app", limits: { producer_byte_rate: 1 } }]);
  await other.routed.produceRecords(DEAD, records, { acks: "all" });
  equal(await leasesOf(other, "all *").retryDeadLetters("g", "orders"), 1);
  const throttled = cluster.brokers.filter(({ securityStore }) =>
    securityStore.quotaFor("app", "").throttleTimeMs("producer_byte_rate") > 0
  );
  equal(throttled.length, 1);
});
