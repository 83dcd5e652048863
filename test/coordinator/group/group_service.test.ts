import assert from "node:assert/strict";
import { test } from "node:test";
import type { Broker } from "../../../src/broker/broker.ts";
import type { Settings } from "../../../src/base/settings.ts";
import { writeAssignment, writeSubscription } from "../../../src/coordinator/group/consumer_protocol.ts";
import type { GroupsApi, JoinGroupRequest } from "../../../src/coordinator/group/groups_api.ts";
import type { JoinResult, MemberIdentity } from "../../../src/coordinator/group/types.ts";
import { OFFSETS_TOPIC } from "../../../src/metadata/internal_topics.ts";
import { openBroker, type OpenedBroker, produce, values } from "../../broker/broker_fixture.ts";
import type { ManualClock } from "../../manual_clock.ts";

const OPTIONS: Partial<Settings> = {
  partitions: 4,
  groupInitialRebalanceDelayMs: 0,
  offsetsTopicPartitions: 2,
  offsetsExpiryCheckMs: 60_000,
  offsetsRetentionMinutes: 60,
};
const NO_MEMBER: MemberIdentity = { memberId: "", instanceId: null, generation: -1 };

function joinRequest(memberId = "", changes: Partial<JoinGroupRequest> = {}): JoinGroupRequest {
  return {
    memberId,
    instanceId: null,
    clientId: "client",
    clientHost: "/127.0.0.1",
    sessionTimeoutMs: 10_000,
    rebalanceTimeoutMs: 10_000,
    protocolType: "consumer",
    protocols: [{ name: "range", metadata: writeSubscription(["t"]) }],
    requiresKnownMemberId: false,
    supportsSkippingAssignment: true,
    ...changes,
  };
}

function offsetAt(topic: string, partition: number, offset: number, metadata = "") {
  return { topic, partition, offset, leaderEpoch: -1, metadata };
}

async function commit(groups: GroupsApi, groupId: string, identity: MemberIdentity, partition: number, offset: number) {
  const [outcome] = await groups.commitOffsets(groupId, identity, [offsetAt("t", partition, offset)]);
  return outcome!.error;
}

async function offsetOf(groups: GroupsApi, groupId: string, partition: number): Promise<number | null> {
  const fetched = await groups.fetchOffsets(groupId, [{ topic: "t", partition }]);
  assert.equal(fetched.error, null);
  return fetched.offsets[0]!.committed?.offset ?? null;
}

/** Joins and syncs a single member that owns all four partitions. */
async function joinSingleMember(groups: GroupsApi, groupId = "g"): Promise<JoinResult> {
  const joined = await groups.join(groupId, joinRequest());
  assert.equal(joined.error, null);
  const assignment = writeAssignment([0, 1, 2, 3].map((partition) => ({ topic: "t", partition })));
  const synced = await groups.sync(groupId, {
    memberId: joined.memberId,
    instanceId: null,
    generation: joined.generation,
    protocolType: "consumer",
    protocolName: "range",
    assignments: new Map([[joined.memberId, assignment]]),
  });
  assert.equal(synced.error, null);
  assert.deepEqual([...synced.assignment], [...assignment]);
  return joined;
}

function identityOf({ memberId, generation }: JoinResult): MemberIdentity {
  return { memberId, instanceId: null, generation };
}

async function withTopic(options: Partial<Settings> = OPTIONS): Promise<OpenedBroker> {
  const opened = await openBroker(options);
  await opened.broker.createTopic("t");
  return opened;
}

async function reopen(opened: OpenedBroker, broker: Broker = opened.broker): Promise<OpenedBroker> {
  await broker.close();
  const next = await openBroker(OPTIONS, opened.disk, opened.clock as ManualClock);
  await next.broker.groups.whenLoaded("g");
  return next;
}

test("GroupService keeps committed offsets and members across a restart", async () => {
  const first = await withTopic();
  const joined = await joinSingleMember(first.broker.groups);
  assert.equal(await commit(first.broker.groups, "g", identityOf(joined), 1, 42), null);
  assert.equal(await offsetOf(first.broker.groups, "g", 1), 42);
  await using second = await reopen(first);
  assert.equal(await offsetOf(second.broker.groups, "g", 1), 42);
  const description = await second.broker.groups.describe("g");
  assert.ok(description !== null && typeof description !== "string");
  assert.equal(description.state, "Stable");
  assert.deepEqual(description.members.map((member) => member.memberId), [joined.memberId]);
  assert.equal(description.members[0]!.partitions.length, 4);
  assert.equal(await second.broker.groups.heartbeat("g", identityOf(joined)), null);
});

test("OffsetCommit requires a valid offset, bounded metadata and an existing partition", async () => {
  await using opened = await withTopic();
  const { groups } = opened.broker;
  const outcomes = await groups.commitOffsets("g", NO_MEMBER, [
    offsetAt("t", 99, 1),
    offsetAt("nothing", 0, 1),
    offsetAt("t", 0, 2 ** 53),
    offsetAt("t", 1, 1, "m".repeat(4_097)),
    offsetAt("t", 2, 1, "m".repeat(4_096)),
  ]);
  assert.deepEqual(outcomes.map(({ error }) => error), [
    "unknown_partition",
    "unknown_partition",
    "invalid_parameter",
    "offset_metadata_too_large",
    null,
  ]);
  assert.deepEqual((await groups.fetchOffsets("g", null)).offsets.map(({ partition }) => partition), [2]);
});

test("GroupService creates the offsets topic on first use, and clients cannot modify it", async () => {
  await using opened = await withTopic();
  const { broker } = opened;
  assert.equal(broker.partitionCount(OFFSETS_TOPIC), null);
  assert.equal(await broker.groups.prepare("g"), null);
  assert.equal(broker.partitionCount(OFFSETS_TOPIC), 2);
  assert.deepEqual(broker.topicNames(), ["t"]);
  await assert.rejects(produce(broker, OFFSETS_TOPIC, "x"), { code: "invalid_topic" });
  await assert.rejects(broker.deleteTopic(OFFSETS_TOPIC), { code: "invalid_topic" });
  await assert.rejects(broker.alterTopic(OFFSETS_TOPIC, { partitions: 9 }), { code: "invalid_topic" });
  await assert.rejects(broker.deleteRecordsBefore(OFFSETS_TOPIC, 0, 0), { code: "invalid_topic" });
  await assert.rejects(broker.createTopic(OFFSETS_TOPIC), { code: "invalid_topic" });
});

test("GroupService rebalances when a second member joins, and evicts a member whose session expires", async () => {
  await using opened = await withTopic();
  const { groups } = opened.broker;
  const first = await joinSingleMember(groups);
  const joining = groups.join("g", joinRequest());
  assert.equal(await groups.heartbeat("g", identityOf(first)), "rebalance_in_progress");
  const [again, second] = await Promise.all([groups.join("g", joinRequest(first.memberId)), joining]);
  assert.equal(again.generation, 2);
  assert.equal(again.leader, first.memberId);
  assert.deepEqual(again.members.map(({ memberId }) => memberId), [first.memberId, second.memberId]);
  assert.deepEqual(second.members, []);
  const waiting = groups.sync("g", {
    ...identityOf(second),
    protocolType: null,
    protocolName: null,
    assignments: new Map(),
  });
  const lead = groups.sync("g", {
    ...identityOf(again),
    protocolType: null,
    protocolName: null,
    assignments: new Map([[second.memberId, writeAssignment([{ topic: "t", partition: 3 }])]]),
  });
  assert.deepEqual([...(await waiting).assignment], [...writeAssignment([{ topic: "t", partition: 3 }])]);
  assert.equal((await lead).assignment.length, 0);
  assert.equal(await commit(groups, "g", identityOf(first), 0, 5), "illegal_generation");
  opened.clock.advance(9_000);
  assert.equal(await groups.heartbeat("g", identityOf(second)), null);
  opened.clock.advance(1_000);
  assert.equal(await groups.heartbeat("g", identityOf(again)), "unknown_member");
  assert.equal(await groups.heartbeat("g", identityOf(second)), "rebalance_in_progress");
});

test("GroupService deletes the committed offsets of a deleted topic", async () => {
  const first = await withTopic();
  await commit(first.broker.groups, "g", NO_MEMBER, 0, 7);
  await first.broker.deleteTopic("t");
  await first.broker.createTopic("t");
  await using second = await reopen(first);
  assert.equal(await offsetOf(second.broker.groups, "g", 0), null);
});

test("GroupService ignores the old offsets of a recreated topic, even if their tombstones were lost", async () => {
  const first = await withTopic();
  await commit(first.broker.groups, "g", NO_MEMBER, 0, 7);
  first.disk.failNext("write", "no_space", { suffix: "__consumer_offsets-1/00000000000000000000.log" });
  first.disk.failNext("write", "no_space", { suffix: "__consumer_offsets-0/00000000000000000000.log" });
  await first.broker.deleteTopic("t");
  await first.broker.createTopic("t");
  await using second = await reopen(first);
  assert.equal(await offsetOf(second.broker.groups, "g", 0), null);
  await commit(second.broker.groups, "g", NO_MEMBER, 0, 3);
  assert.equal(await offsetOf(second.broker.groups, "g", 0), 3);
});

test("GroupService expires offsets after the retention period, and deletes the group with its last offset", async () => {
  const first = await withTopic();
  await commit(first.broker.groups, "g", NO_MEMBER, 0, 7);
  first.clock.advance(3_600_000 - 60_000);
  assert.equal(await offsetOf(first.broker.groups, "g", 0), 7);
  first.clock.advance(60_000);
  await commit(first.broker.groups, "other", NO_MEMBER, 0, 1);
  assert.deepEqual((await first.broker.groups.list()).groups.map(({ groupId }) => groupId), ["other"]);
  await using second = await reopen(first);
  assert.equal(await offsetOf(second.broker.groups, "g", 0), null);
  assert.equal(await offsetOf(second.broker.groups, "other", 0), 1);
});

test("GroupService rejects deleting a group with members, or the offsets of a subscribed topic", async () => {
  await using opened = await withTopic();
  const { broker } = opened;
  const { groups } = broker;
  await broker.createTopic("u");
  const joined = await joinSingleMember(groups);
  await groups.commitOffsets("g", identityOf(joined), [offsetAt("t", 0, 1), offsetAt("u", 0, 2)]);
  assert.equal(await groups.delete("g"), "group_not_empty");
  assert.equal(await groups.delete("nothing"), "unknown_group");
  assert.equal(await groups.deleteOffsets("nothing", []), "unknown_group");
  const partitions = [{ topic: "t", partition: 0 }, { topic: "u", partition: 0 }, { topic: "u", partition: 9 }];
  const outcomes = await groups.deleteOffsets("g", partitions);
  assert.ok(typeof outcomes !== "string");
  assert.deepEqual(outcomes.map(({ error }) => error), ["group_subscribed", null, "unknown_partition"]);
  assert.deepEqual((await groups.fetchOffsets("g", null)).offsets.map(({ topic }) => topic), ["t"]);
  const [left] = await groups.leave("g", [{ memberId: joined.memberId, instanceId: null }]);
  assert.equal(left!.error, null);
  assert.equal(await groups.delete("g"), null);
  assert.equal(await groups.describe("g"), null);
  assert.deepEqual((await groups.list()).groups, []);
});

test("GroupService reports lag as the distance from the committed offset to the log end", async () => {
  await using opened = await withTopic();
  const { broker } = opened;
  for (const value of ["a", "b", "c"]) await produce(broker, "t", value, 1);
  await commit(broker.groups, "g", NO_MEMBER, 1, 1);
  const lags = [
    { groupId: "g", topic: "t", partition: 1, offset: 1, end: 3, lag: 2, advancedMs: opened.clock.nowMs() },
  ];
  assert.deepEqual([...broker.groups.ownLags()], lags);
  assert.deepEqual(await broker.groups.lags("g"), lags);
  assert.deepEqual(await broker.groups.lags("other"), []);
  assert.equal((await values(broker, "t", 1)).length, 3);
});

test("GroupService fails pending joins with NOT_COORDINATOR at shutdown", async () => {
  await using opened = await withTopic();
  const { broker } = opened;
  await joinSingleMember(broker.groups);
  const joining = broker.groups.join("g", joinRequest());
  await Promise.resolve();
  broker.endWaits();
  assert.equal((await joining).error, "not_coordinator");
  assert.equal((await broker.groups.join("g", joinRequest())).error, "not_coordinator");
});

test("GroupService acknowledges neither commits nor assignments after a storage error", async () => {
  await using opened = await withTopic();
  const { broker, disk } = opened;
  await commit(broker.groups, "g", NO_MEMBER, 0, 1);
  disk.failNext("sync", "io", { suffix: ".log" });
  assert.equal(await commit(broker.groups, "g", NO_MEMBER, 0, 2), "not_coordinator");
  assert.equal(await offsetOf(broker.groups, "g", 0), 1);
  const joined = await broker.groups.join("g", joinRequest());
  const sync = {
    ...identityOf(joined),
    protocolType: null,
    protocolName: null,
    assignments: new Map<string, Uint8Array>(),
  };
  assert.equal((await broker.groups.sync("g", sync)).error, "not_coordinator");
});

test("GroupService rejects empty and oversized group ids, and unknown member ids", async () => {
  await using opened = await withTopic();
  const { groups } = opened.broker;
  assert.equal((await groups.join("", joinRequest())).error, "invalid_group_id");
  assert.equal(await commit(groups, "x".repeat(1_025), NO_MEMBER, 0, 1), "invalid_group_id");
  assert.equal((await groups.fetchOffsets("", null)).error, "invalid_group_id");
  assert.equal((await groups.join("g", joinRequest("made-up"))).error, "unknown_member");
});
