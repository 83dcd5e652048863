import { deepEqual, equal, match } from "node:assert/strict";
import { test } from "node:test";
import { validateHeartbeat } from "../../../../src/coordinator/group/consumer/heartbeats.ts";
import { convertMembers } from "../../../../src/coordinator/group/consumer/migration.ts";
import { writeSubscription } from "../../../../src/coordinator/group/consumer_protocol.ts";
import type { ConsumerHeartbeatResult } from "../../../../src/coordinator/group/consumer/types.ts";
import { consumerProtocolAssignment } from "../../../../src/schema/internal/consumer_protocol.ts";
import { commitRequest, ConsumerHarness } from "./consumer_harness.ts";
import { heartbeatRequest, joinRequest } from "./heartbeat_requests.ts";

/** Member a is revoking partitions 2 and 3 at epoch 2, and member b is waiting for them at epoch 3. */
function revoking(): ConsumerHarness {
  const harness = new ConsumerHarness();
  equal(harness.join("a"), "2 t:0,1,2,3");
  equal(harness.join("b"), "3 none");
  equal(harness.beat("a", 2), "2 t:0,1");
  return harness;
}

/** Members a and b own two partitions each at epoch 3. */
function stable(): ConsumerHarness {
  const harness = revoking();
  equal(harness.beat("a", 2, harness.owned(0, 1)), "3");
  equal(harness.beat("b", 3), "3 t:2,3");
  return harness;
}

const resultOf = (harness: ConsumerHarness, requestId: number) =>
  harness.results.get(requestId) as ConsumerHeartbeatResult;

test("ConsumerGroup moves a partition only after its owner reports that it is revoked", () => {
  const harness = revoking();
  const intervalOfB = (): number => resultOf(harness, harness.send(heartbeatRequest("b", 3))).heartbeatIntervalMs;
  equal(harness.beat("a", 2), "2");
  equal(harness.beat("a", 2, harness.owned(0, 1, 3)), "2");
  equal(harness.beat("b", 3), "3");
  deepEqual([harness.group.state, intervalOfB()], ["Reconciling", 500]);
  equal(harness.beat("a", 2, harness.owned(0, 1)), "3");
  equal(harness.beat("b", 3), "3 t:2,3");
  const { length } = harness.log;
  deepEqual([harness.group.state, intervalOfB(), harness.log.length], ["Stable", 5_000, length]);
});

test("ConsumerGroup completes a revocation even if the target has returned the partitions", () => {
  const harness = revoking();
  equal(harness.beat("b", -1), "-1");
  equal(harness.beat("a", 2), "2");
  equal(harness.beat("a", 2, harness.owned(0, 1)), "4 t:0,1,2,3");
  deepEqual([harness.commit("a", 2, 1), harness.commit("a", 2, 2)], [null, "stale_member_epoch"]);
});

test("ConsumerGroup accepts the previous epoch after a lost response, and fences any other", () => {
  const harness = stable();
  equal(harness.beat("a", 2, harness.owned(0, 1)), "3 t:0,1");
  for (
    const [epoch, fields] of [[2, {}], [2, harness.owned(0, 2)], [1, harness.owned()], [4, harness.owned()]] as const
  ) {
    equal(harness.beat("a", epoch, fields), "fenced_member_epoch");
  }
  equal(harness.join("a"), "3 t:0,1");
  equal(harness.beat("c", 3), "unknown_member");
  equal(new ConsumerHarness().beat("a", 3), "unknown_member");
});

test("ConsumerGroup responds to a retry only after the first request's append is durable", () => {
  const harness = new ConsumerHarness();
  harness.isStalled = true;
  const requests = [harness.send(joinRequest("a")), harness.send(joinRequest("a"))];
  deepEqual(requests.map((id) => harness.format(id)), ["pending", "pending"]);
  harness.isStalled = false;
  harness.settle();
  deepEqual(requests.map((id) => harness.format(id)), ["2 t:0,1,2,3", "2 t:0,1,2,3"]);
});

test("ConsumerGroup removes a member after its rebalance timeout or its session timeout", () => {
  const harness = revoking();
  harness.advance(29_999);
  deepEqual([harness.beat("a", 2), harness.beat("b", 3)], ["2", "3"]);
  harness.advance(1);
  deepEqual([harness.beat("a", 2), harness.beat("b", 3)], ["unknown_member", "4 t:0,1,2,3"]);
  harness.advance(44_999);
  equal(harness.group.state, "Stable");
  harness.advance(1);
  equal(harness.group.state, "Empty");
  equal(harness.format(harness.submit((id) => harness.group.delete(id, harness.now))), "done");
  deepEqual(harness.compacted(), []);
});

test("ConsumerGroup computes at most one target per interval, but revokes a dropped topic immediately", () => {
  const harness = new ConsumerHarness({ groupConsumerAssignmentIntervalMs: 1_000 });
  harness.join("a");
  deepEqual([harness.join("b"), harness.beat("a", 2), harness.group.state], ["2 none", "2", "Assigning"]);
  harness.advance(1_000);
  equal(harness.beat("a", 2), "2 t:0,1");
  equal(harness.beat("a", 2, { topicNames: [], ...harness.owned() }), "4 none");
  equal(harness.beat("b", 2), "4 t:2,3");
  harness.advance(1_000);
  equal(harness.beat("b", 4), "5 t:0,1,2,3");
});

test("ConsumerGroup follows topics that gain partitions or are recreated", () => {
  const harness = new ConsumerHarness();
  harness.join("a");
  harness.setTopic("unrelated", 1);
  equal(harness.beat("a", 2), "2");
  harness.setTopic("t", 5);
  equal(harness.beat("a", 2), "3 t:0,1,2,3,4");
  harness.topics.delete("t");
  harness.setTopic("t", 5);
  equal(harness.beat("a", 3), "3 none");
  equal(harness.beat("a", 3, { owned: [] }), "4 t:0,1,2,3,4");
});

test("ConsumerGroup accepts a commit with an old epoch only for partitions owned since then", () => {
  const harness = revoking();
  equal(harness.commit("a", 2, 3), null);
  harness.beat("a", 2, harness.owned(0, 1));
  harness.reload();
  deepEqual([1, 2, 3, 5].map((epoch) => harness.commit("a", epoch, 0)), [
    "stale_member_epoch",
    null,
    null,
    "stale_member_epoch",
  ]);
  deepEqual([harness.commit("a", 2, 3), harness.commit("a", 2, 3, true)], ["stale_member_epoch", "illegal_generation"]);
  deepEqual([harness.commit("", -1, 0), harness.commit("", -1, 0, true)], ["unknown_member", null]);
});

test("ConsumerGroup gives a static member's partitions to its replacement only after it has left", () => {
  const harness = new ConsumerHarness();
  const instance = { instanceId: "i" };
  harness.join("a", instance);
  equal(harness.join("b", instance), "unreleased_instance_id");
  equal(harness.beat("a", -2, instance), "-2");
  equal(harness.beat("a", 2, harness.owned()), "fenced_member_epoch");
  harness.reload();
  equal(harness.join("b", instance), "2 t:0,1,2,3");
  equal(harness.beat("a", 2, instance), "member_fenced");
  equal(harness.compacted().length, 3);
  harness.beat("b", -2, instance);
  harness.advance(45_000);
  equal(harness.group.state, "Empty");
});

test("ConsumerGroup keeps its epoch and assignments across a load, even with outdated partition counts", () => {
  const harness = stable();
  harness.setTopic("t", 2);
  harness.reload();
  deepEqual([harness.beat("a", 3), harness.beat("b", 3), harness.group.state], ["3", "3", "Stable"]);
  const reloaded = revoking();
  reloaded.reload();
  equal(reloaded.beat("b", 3), "4");
});

test("ConsumerGroup loads a log that is being compacted, in which two members appear to own a partition", () => {
  const harness = new ConsumerHarness();
  harness.join("a");
  // The load has read these records when compaction removes the one in which a releases its partitions.
  const alreadyRead = [...harness.log];
  harness.join("b");
  harness.beat("a", 2, harness.owned(0, 1));
  harness.beat("b", 3);
  harness.setTopic("t", 5);
  equal(harness.beat("a", 3), "4 t:0,1,4");
  harness.reload([...alreadyRead, ...harness.compacted()]);
  deepEqual(harness.group.describe(harness.now).members.map(({ partitions }) => partitions.length), [3, 2]);
});

test("ConsumerGroup drops only the member whose record is invalid", () => {
  const harness = stable();
  harness.log.push({ key: harness.log.at(-1)!.key, value: new Uint8Array(3) });
  harness.reload();
  deepEqual([harness.beat("b", 3), harness.beat("a", 3)], ["unknown_member", "4 t:0,1,2,3"]);
  equal(harness.compacted().length, 3);
});

test("ConsumerGroup enforces its size and its owner's memory share", () => {
  const harness = new ConsumerHarness({ groupConsumerMaxSize: 2 });
  harness.join("a");
  harness.hasCapacity = false;
  equal(harness.join("b"), "coordinator_unavailable");
  harness.setTopic("t", 5);
  deepEqual([harness.beat("a", 2), harness.group.state], ["2", "Assigning"]);
  harness.hasCapacity = true;
  deepEqual([harness.join("b"), harness.join("c")], ["3 t:4", "group_full"]);
});

test("ConsumerGroup counts the retention of offsets from when its last member left, also after a load", () => {
  const harness = new ConsumerHarness({ offsetsRetentionMinutes: 1, groupConsumerSessionTimeoutMs: 1_000_000 });
  const offsetsAfter = (ms: number): number => {
    harness.advance(ms);
    harness.reload();
    harness.group.expire(harness.now);
    harness.settle();
    return harness.group.offsets.count;
  };
  harness.join("a");
  harness.submit((id) => harness.group.commit(commitRequest("a", 2, 0), id, harness.now));
  equal(offsetsAfter(600_000), 1);
  harness.beat("a", -1);
  deepEqual([offsetsAfter(59_000), offsetsAfter(2_000)], [1, 0]);
});

test("validateHeartbeat rejects malformed requests and unknown assignors", () => {
  const invalid = [
    joinRequest("a", { owned: null }),
    joinRequest("a", { rebalanceTimeoutMs: null }),
    joinRequest("a", { topicNames: null }),
    joinRequest("a", { instanceId: "" }),
    joinRequest("a", { topicNames: ["t".repeat(1_025)] }),
    joinRequest("a".repeat(1_025)),
    heartbeatRequest("", 1),
    heartbeatRequest("a", -2),
    heartbeatRequest("a", -3),
  ];
  for (const request of invalid) equal(validateHeartbeat(request)?.error, "invalid_request", JSON.stringify(request));
  equal(validateHeartbeat(joinRequest("a", { assignor: "sticky" }))?.error, "unsupported_assignor");
  equal(validateHeartbeat(joinRequest("", { assignor: "range" })), null);
});

// -- Migration --------------------------------------------------------------------------------------------------------

test("Group converts a classic group in which a cooperative member is still revoking partitions", () => {
  const harness = new ConsumerHarness();
  harness.classicJoin("old", true, [0, 1, 2, 3]);
  equal(harness.join("new"), "coordinator_loading");
  equal(harness.classicSync("old", 1, { old: [0, 1] }), "t:0,1");
  equal(harness.join("new"), "2 none");
  harness.reload();
  equal(harness.classicBeat("old", 1), "rebalance_in_progress");
  equal(harness.format(harness.classicJoin("old", false, [0, 1])), "3");
  equal(harness.classicSync("old", 3), "t:0,1");
  deepEqual([harness.classicBeat("old", 3), harness.classicBeat("old", 1)], [null, "illegal_generation"]);
  equal(harness.beat("new", 2), "3 t:2,3");
  equal(harness.commit("old", 1, 2), "illegal_generation");
});

test("Group does not convert a classic group whose members would break", () => {
  const withUserData = consumerProtocolAssignment.encodeVersioned({
    assignedPartitions: [],
    userData: new Uint8Array(1),
  }, 0);
  const cases = [
    [{}, "connect", [0], /protocol type "connect"/],
    [{}, "consumer", withUserData, /user data/],
    [{ groupConsumerMigrationPolicy: "disabled" }, "consumer", [0], /policy is disabled/],
  ] as const;
  for (const [settings, protocolType, assignment, reason] of cases) {
    const harness = new ConsumerHarness(settings);
    harness.classicJoin("old", true, [], { protocolType });
    harness.classicSync("old", 1, { old: assignment instanceof Uint8Array ? assignment : [...assignment] });
    const { error, errorMessage } = resultOf(harness, harness.send(joinRequest("new")));
    deepEqual([error, harness.classicBeat("old", 1)], ["unknown_group", null]);
    match(errorMessage!, reason);
  }
});

test("Group stays a classic group if the member that would convert it is rejected", () => {
  const harness = new ConsumerHarness({ groupConsumerMaxSize: 1 });
  harness.classicJoin("old", true, [], { instanceId: "i" });
  harness.classicSync("old", 1, { old: [0, 1, 2, 3] });
  const { length } = harness.log;
  deepEqual([harness.join("new"), harness.join("old")], ["group_full", "invalid_request"]);
  deepEqual([harness.group.membership.type, harness.group.state, harness.log.length], ["classic", "Stable", length]);
  equal(harness.join("new", { instanceId: "i" }), "1 t:0,1,2,3");
});

test("convertMembers counts the names in each member's records against the size of one batch", () => {
  const subscription = writeSubscription([]);
  const timeouts = { sessionTimeoutMs: 1, rebalanceTimeoutMs: 1 };
  const convert = (name: string) => {
    const members = Array.from({ length: 3_000 }, (_, at) => {
      const names = { memberId: name + at, instanceId: name + at, clientId: name, clientHost: "" };
      return { ...names, ...timeouts, subscription, assignment: new Uint8Array() };
    });
    const group = { protocolType: "consumer", generation: 1, protocol: "", leader: "", stateTimestampMs: 0, members };
    const topics = { version: 0, get: () => undefined, nameOf: () => null };
    return convertMembers(name, group, { topics, hasCapacity: () => true });
  };
  equal(convert("n".repeat(100)).length, 3_000);
  const reason = convert("n".repeat(1_000));
  match(typeof reason === "string" ? reason : "converted", /the limit is 16777216/);
});

test("ConsumerGroup removes a classic member that does not rejoin within its rebalance timeout", () => {
  const harness = new ConsumerHarness();
  harness.join("new");
  equal(harness.format(harness.classicJoin("old", true)), "3");
  deepEqual([harness.classicSync("old", 3), harness.classicBeat("old", 3)], ["t:", null]);
  harness.beat("new", 2, harness.owned(0, 1));
  equal(harness.classicBeat("old", 3), "rebalance_in_progress");
  harness.advance(29_999);
  equal(harness.classicBeat("old", 3), "rebalance_in_progress");
  harness.advance(1);
  equal(harness.classicBeat("old", 3), "unknown_member");
});

test("Group adopts the protocol of the next member once it is empty, and keeps it across a load", () => {
  const harness = new ConsumerHarness();
  const loadedType = (): string => {
    harness.reload(harness.log);
    const { type } = harness.group.membership;
    harness.reload();
    equal(harness.group.membership.type, type);
    return type;
  };
  harness.join("a");
  harness.beat("a", -1);
  equal(loadedType(), "consumer");
  equal(harness.format(harness.classicJoin("old", true)), "3");
  deepEqual([loadedType(), harness.compacted().length], ["classic", 1]);
  equal(harness.join("b"), "3 t:0,1,2,3");
  deepEqual([loadedType(), harness.compacted().length], ["consumer", 3]);
});
