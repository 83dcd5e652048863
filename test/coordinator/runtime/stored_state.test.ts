/** Verifies that clients cannot store state that fails to load, and that an existing invalid record stays contained. */
import { deepEqual, equal, match, ok, rejects } from "node:assert/strict";
import { test } from "node:test";
import type { Acl } from "../../../src/base/acl_rule.ts";
import { LIMITS } from "../../../src/base/limits.ts";
import { isAllowed } from "../../../src/security/authorizer.ts";
import type { Broker } from "../../../src/broker/broker.ts";
import { encodeGroupRecord } from "../../../src/coordinator/group/group_records.ts";
import type { JoinGroupRequest } from "../../../src/coordinator/group/groups_api.ts";
import { concatBytes } from "../../../src/bytes/concat.ts";
import { buildRecordBatch } from "../../../src/records/build_batch.ts";
import { parseRecordBatch } from "../../../src/records/record_batch.ts";
import { TestCluster } from "../../cluster/cluster_fixture.ts";
import type { FaultyDisk } from "../../storage/faulty_disk.ts";
import { deepTest } from "../../test_size.ts";
import { openBroker, type OpenedBroker, produce, values } from "../../broker/broker_fixture.ts";

const SETTINGS = { offsetsTopicPartitions: 1, groupInitialRebalanceDelayMs: 0, secretFile: "secret" };
const NO_MEMBER = { memberId: "", instanceId: null, generation: -1 };
const ACQUIRE = {
  topics: ["orders"],
  mode: "share",
  leaseMs: 1_000,
  attemptsMax: null,
  recordsMax: 1,
  bytesMax: 1_000,
  waitMs: 0,
} as const;
const JOIN: JoinGroupRequest = {
  memberId: "",
  instanceId: null,
  clientId: "client",
  clientHost: "/host",
  protocolType: "consumer",
  sessionTimeoutMs: 30_000,
  rebalanceTimeoutMs: 30_000,
  requiresKnownMemberId: true,
  supportsSkippingAssignment: false,
  protocols: [{ name: "range", metadata: new Uint8Array(0) }],
};
const SYNC = { instanceId: null, protocolType: null, protocolName: null, assignments: new Map<string, Uint8Array>() };
const ACL: Acl = {
  principal: "User:*",
  host: "*",
  permission: "allow",
  operation: "read",
  resource: "topic",
  pattern: "literal",
  name: "orders",
} as const;
const PASSWORD = {
  mechanism: "SCRAM-SHA-256",
  iterations: 4_096,
  salt: new Uint8Array(8),
  saltedPassword: new Uint8Array(32),
} as const;

interface RawRecord {
  readonly key: Uint8Array | null;
  readonly value: Uint8Array | null;
}

const bytesOf = (value: unknown) => new TextEncoder().encode(typeof value === "string" ? value : JSON.stringify(value));
const offsetAt = (offset: number) => ({ topic: "orders", partition: 0, offset, leaderEpoch: -1, metadata: "" });

/** Starts a broker with the topic `orders`, on which the group `other` has committed offset 1. */
async function start(): Promise<OpenedBroker> {
  const opened = await openBroker(SETTINGS);
  await produce(opened.broker, "orders", "a");
  await opened.broker.groups.commitOffsets("other", NO_MEMBER, [offsetAt(1)]);
  return opened;
}

/** Restarts the broker. `forged` maps partition names to records that are first appended without any validation. */
async function restart(
  { broker, disk, clock }: OpenedBroker,
  forged: Readonly<Record<string, readonly RawRecord[]>> = {},
): Promise<OpenedBroker & { readonly errors: string[] }> {
  const image = disk.crash("kill");
  await broker.close();
  for (const [partition, records] of Object.entries(forged)) appendRaw(image, partition, records, clock.nowMs());
  const errors: string[] = [];
  const opened = await openBroker({ ...SETTINGS, onError: ({ message }) => void errors.push(message) }, image);
  await opened.broker.groups.whenLoaded("other");
  return { ...opened, errors };
}

function appendRaw(disk: FaultyDisk, partition: string, records: readonly RawRecord[], nowMs: number): void {
  const path = `/data/${partition}/${"0".repeat(20)}.log`;
  const log = disk.bytesOf(path);
  let baseOffset = 0;
  for (let at = 0; at < log.length;) {
    const batch = parseRecordBatch(log, at, { verifyCrc: true, batchBytesMax: LIMITS.batchBytesMax });
    ok(!("reason" in batch));
    at += batch.sizeBytes;
    baseOffset = batch.endOffset;
  }
  const inputs = records.map((record) => ({ ...record, headers: [] }));
  disk.put(path, concatBytes([log, buildRecordBatch(inputs, { nowMs, baseOffset, leaderEpoch: 0 }).bytes]));
}

function metadata(...records: readonly object[]): Record<string, RawRecord[]> {
  return { "__cluster_metadata-0": records.map((record) => ({ key: null, value: bytesOf(record) })) };
}

/** The group's committed offsets, or the error code. */
async function committed(broker: Broker, group: string): Promise<unknown> {
  const { error, offsets } = await broker.groups.fetchOffsets(group, null);
  return error ?? offsets.map((each) => each.committed?.offset);
}

// -- Writes -----------------------------------------------------------------------------------------------------------

test("JoinGroup rejects a pending member id that claims another member's group.instance.id", async () => {
  await using first = await start();
  const { groups } = first.broker;
  const { memberId } = await groups.join("g", { ...JOIN, instanceId: "same" });
  const pending = await groups.join("g", JOIN);
  const second = groups.join("g", { ...JOIN, memberId: pending.memberId, instanceId: "same" });
  const { generation } = await groups.join("g", { ...JOIN, memberId });
  equal((await second).error, "member_fenced");
  equal((await groups.sync("g", { ...SYNC, memberId, generation })).error, null);
  await using again = await restart(first);
  deepEqual([await committed(again.broker, "other"), again.errors], [[1], []]);
});

deepTest("OffsetCommit larger than the largest batch is rejected and changes nothing", async () => {
  await using first = await start();
  const group = "g".repeat(LIMITS.groupNameBytesMax);
  await first.broker.groups.commitOffsets(group, NO_MEMBER, [offsetAt(0)]);
  const repeated = new Array(LIMITS.batchBytesMax / group.length).fill(offsetAt(7));
  const outcomes = await first.broker.groups.commitOffsets(group, NO_MEMBER, repeated);
  deepEqual(new Set(outcomes.map(({ error }) => error)), new Set(["too_large"]));
  deepEqual(await committed(first.broker, group), [0]);
  await using again = await restart(first);
  deepEqual([await committed(again.broker, group), await committed(again.broker, "other")], [[0], [1]]);
});

deepTest("SyncGroup of a group larger than the largest batch is rejected and starts a rebalance", async () => {
  await using first = await start();
  const { groups } = first.broker;
  const protocols = [{ name: "range", metadata: new Uint8Array(LIMITS.groupMemberBytesMax) }];
  const join = (memberId: string) => groups.join("g", { ...JOIN, protocols, memberId, requiresKnownMemberId: false });
  const { memberId } = await join("");
  const others = Array.from({ length: LIMITS.batchBytesMax / LIMITS.groupMemberBytesMax }, () => join(""));
  const [{ generation }] = await Promise.all([join(memberId), ...others]);
  equal((await groups.sync("g", { ...SYNC, memberId, generation })).error, "too_large");
  equal(await groups.heartbeat("g", { memberId, instanceId: null, generation }), "rebalance_in_progress");
  await using again = await restart(first);
  deepEqual([await committed(again.broker, "other"), await again.broker.groups.describe("g")], [[1], null]);
});

test("OffsetCommit stores no value that would be loaded as another one", async () => {
  await using first = await start();
  const { groups } = first.broker;
  equal((await groups.commitOffsets("g\ud800", NO_MEMBER, [offsetAt(1)]))[0]!.error, "invalid_group_id");
  const surrogate = { ...offsetAt(1), metadata: "\ud800" };
  equal((await groups.commitOffsets("g", NO_MEMBER, [surrogate]))[0]!.error, "invalid_parameter");
  await groups.commitOffsets("g", NO_MEMBER, [offsetAt(1)], { retentionMs: 2 ** 63 });
  await using again = await restart(first);
  const { offsets } = await again.broker.groups.fetchOffsets("g", null);
  equal(offsets[0]!.committed!.expireTimestampMs, Number.MAX_SAFE_INTEGER);
});

test("metadata log rejects a record that no table could apply, and stays writable", async () => {
  await using first = await start();
  const { security } = first.broker;
  const rejected = { code: "invalid_parameter", message: /Rejected a write to the metadata log/ };
  await rejects(security.createAcls([ACL, { ...ACL, host: "no address" }]), rejected);
  await rejects(security.setPasswords("app", [{ ...PASSWORD, iterations: NaN }]), rejected);
  await rejects(security.alterQuotas([{ user: "app", limits: { request_percentage: Infinity } }]), rejected);
  await first.broker.createTopic("later");
  await using again = await restart(first);
  deepEqual([again.broker.topicNames(), again.broker.security.acls({}).acls, again.errors], [
    ["later", "orders"],
    [],
    [],
  ]);
});

deepTest("concurrent CreatePartitions with assignments cannot stop the metadata log", async () => {
  await using cluster = await TestCluster.start(3, { offsetsTopicPartitions: 1 });
  await cluster.createTopic("orders");
  // Both requests were valid when the topic had one partition.
  await cluster.controller.alterTopic("orders", { partitions: 2, added: [[1, 2, 3]] });
  const stale = cluster.controller.alterTopic("orders", { partitions: 3, added: [[1, 2, 3], [1, 2, 3]] });
  await rejects(stale, { code: "invalid_partitions", message: /needs 1 assignment\(s\), not 2/ });
  await cluster.createTopic("later");
});

test("topic config values are limited to 32,767 bytes", async () => {
  await using opened = await start();
  const replicas = Array.from({ length: 10_000 }, (_, at) => `${at}:1`).join(",");
  const config = { "leader.replication.throttled.replicas": replicas };
  await rejects(opened.broker.alterTopic("orders", { config }), { code: "invalid_config", message: /32767 bytes/ });
});

test("clients can neither auto-create an internal topic nor block its creation with a colliding name", async () => {
  await using opened = await openBroker(SETTINGS);
  for (const name of ["__consumer_offsets", "__idempotency_keys", "__consumer.offsets", "..idempotency_keys"]) {
    await rejects(opened.broker.getOrCreateTopic(name), { code: "invalid_topic" }, name);
  }
  equal(await opened.broker.groups.prepare("g"), null);
});

// -- Invalid records that already exist -------------------------------------------------------------------------------

test("group coordinator discards invalid membership, keeps the group's offsets and logs it", async () => {
  await using first = await start();
  await first.broker.groups.commitOffsets("g", NO_MEMBER, [offsetAt(0)]);
  const member = { ...JOIN, instanceId: "same", subscription: new Uint8Array(0), assignment: new Uint8Array(0) };
  const members = [{ ...member, memberId: "a" }, { ...member, memberId: "b" }];
  const value = {
    protocolType: "consumer",
    generation: 1,
    protocol: "range",
    leader: "a",
    stateTimestampMs: 0,
    members,
  };
  const forged = [encodeGroupRecord({ type: "group", group: "g", value }), { key: bytesOf("?"), value: null }];
  await using again = await restart(first, { "__consumer_offsets-0": forged });
  deepEqual([await committed(again.broker, "g"), await committed(again.broker, "other")], [[0], [1]]);
  equal((await again.broker.groups.join("g", { ...JOIN, instanceId: "same" })).error, null);
  equal(again.errors.length, 2);
  match(again.errors[0]!, /Invalid record in __consumer_offsets-0 at offset 2: .* group "g" must rejoin/);
  match(again.errors[1]!, /at offset 3: .* skipped because its key is invalid/);
});

test("group coordinator withholds the offsets of a group with an invalid offset until it commits again", async () => {
  await using first = await start();
  await first.broker.groups.commitOffsets("g", NO_MEMBER, [offsetAt(0)]);
  const { key } = encodeGroupRecord({ type: "offset", group: "g", topic: "orders", partition: 0, value: null });
  await using second = await restart(first, { "__consumer_offsets-0": [{ key, value: bytesOf("?") }] });
  deepEqual([await committed(second.broker, "g"), await committed(second.broker, "other")], [
    "coordinator_unavailable",
    [1],
  ]);
  match(second.errors.join(), /group "g" are unavailable until an offset is committed for orders-0/);
  await second.broker.groups.commitOffsets("g", NO_MEMBER, [offsetAt(1)]);
  deepEqual(await committed(second.broker, "g"), [1]);
  await using third = await restart(second);
  deepEqual(await committed(third.broker, "g"), [1]);
});

test("group coordinator grants no leases to a group with an invalid lease until the group is deleted", async () => {
  await using first = await start();
  const source = { group: "g", topic: "orders", partition: 0, generation: 1 };
  const { key } = encodeGroupRecord({ type: "lease", ...source, value: null });
  await using second = await restart(first, { "__consumer_offsets-0": [{ key, value: bytesOf({}) }] });
  second.clock.advance(LIMITS.offsetsExpiryCheckMs);
  await rejects(second.broker.groups.leases.acquire("g", ACQUIRE).result, { code: "coordinator_unavailable" });
  equal((await second.broker.groups.leases.acquire("h", ACQUIRE).result).length, 1);
  equal(await second.broker.groups.delete("g"), null);
  await using third = await restart(second);
  equal((await third.broker.groups.leases.acquire("g", ACQUIRE).result).length, 1);
});

test("metadata log skips an invalid topic change, allow ACL or quota, and logs it", async () => {
  await using first = await start();
  const id = first.broker.describeTopic("orders")!.topicId;
  await using again = await restart(
    first,
    metadata(
      { type: "change", id, partitions: 3, config: {}, assignment: [[1]] },
      { type: "acl", ...ACL, host: "no address" },
      { type: "quota", user: "app", limits: { producer_byte_rate: -1 } },
    ),
  );
  const { broker, errors } = again;
  deepEqual([broker.partitionCount("orders"), await values(broker, "orders"), errors.length], [1, ["a"], 3]);
  deepEqual(broker.security.acls({}), { acls: [], aclsEnforced: true });
});

test("metadata log replaces an invalid deny ACL with deny-all ACLs that the administrator can remove", async () => {
  for (const [principal, denied] of [["User:app", ["app"]], [7, ["app", "web"]]] as const) {
    await using first = await start();
    await first.broker.security.createAcls([ACL]);
    const deniedUsers = ({ securityStore }: Broker) =>
      ["app", "web"].filter((user) => !isAllowed(securityStore.rulesOf(user, "10.0.0.1"), "read", "topic", "orders"));
    const invalid = { type: "acl", ...ACL, principal, permission: "deny", operation: "unknown" };
    await using second = await restart(first, metadata(invalid));
    deepEqual(deniedUsers(second.broker), denied);
    match(second.errors.join(), /deny-all ACLs/);
    await second.broker.security.deleteAcls([{ permission: "deny" }]);
    await using third = await restart(second);
    deepEqual(deniedUsers(third.broker), []);
  }
});

test("metadata log revokes the previous credentials of a user or token whose record is invalid", async () => {
  await using first = await start();
  await first.broker.security.setPasswords("app", [PASSWORD]);
  const { principal: _, host: __, ...rule } = ACL;
  const rules = [{ ...rule, operation: "read", resource: "topic" } as const];
  const { token, description: { id } } = await first.broker.security.createToken({ name: "t", rules, expiresMs: null });
  await using again = await restart(first, metadata({ type: "user", name: "app" }, { type: "token", id }));
  const { securityStore } = again.broker;
  deepEqual([securityStore.userOf("app"), securityStore.tokenOf(token), again.errors.length], [
    undefined,
    undefined,
    2,
  ]);
});

test("metadata log fails startup at an invalid record that cannot be skipped without losing data", async () => {
  for (
    const record of [
      { type: "topic", name: "t", id: "x", partitions: 1, config: {}, engine: "newer" },
      { type: "change", id: "unknown", partitions: 1, config: {} },
      { type: "producer_ids", reserved: null },
      { type: "user" },
      { type: "newer" },
    ]
  ) await rejects(restart(await start(), metadata(record)), { code: "storage_error" });
});
