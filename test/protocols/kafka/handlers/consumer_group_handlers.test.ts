import { deepEqual, equal, match } from "node:assert/strict";
import { test } from "node:test";
import { KAFKA_ERRORS } from "../../../../src/protocols/kafka/wire/error_codes.ts";
import { QUEUE_DEFAULTS } from "../../../../src/coordinator/group/lease/queue_settings.ts";
import { consumerGroupDescribeApi } from "../../../../src/protocols/kafka/wire/messages/consumer_group_describe.ts";
import { consumerGroupHeartbeatApi } from "../../../../src/protocols/kafka/wire/messages/consumer_group_heartbeat.ts";
import { describeGroupsApi } from "../../../../src/protocols/kafka/wire/messages/describe_groups.ts";
import { listGroupsApi } from "../../../../src/protocols/kafka/wire/messages/list_groups.ts";
import { offsetFetchApi } from "../../../../src/protocols/kafka/wire/messages/offset_fetch.ts";
import { groupFamilies, readGroupLags } from "../../../../src/metrics/partition_metrics.ts";
import { allowAll, type Authorizer } from "../../../../src/security/authorizer.ts";
import { openAdminSession, sessionOf } from "./admin_session.ts";

const JOIN = { groupId: "g", memberId: "a", memberEpoch: 0, rebalanceTimeoutMs: 30_000, topicPartitions: [] };

/** Opens a broker with the topics `t` and `secret`, and a classic group named `old`. */
async function open() {
  const session = await openAdminSession({ offsetsTopicPartitions: 1, groupConsumerAssignmentIntervalMs: 0 });
  const { broker } = session;
  for (const name of ["t", "secret"]) await broker.createTopic(name, { partitions: 2 });
  const offset = { topic: "t", partition: 0, offset: 0, leaderEpoch: -1, metadata: "" };
  await broker.groups.commitOffsets("old", { memberId: "", instanceId: null, generation: -1 }, [offset]);
  return { ...session, topicId: broker.describeTopic("t")!.topicId };
}

test("ConsumerGroupHeartbeat creates a group that is listed, described and measured as a consumer group", async () => {
  await using session = await open();
  const { call, topicId, broker } = session;
  const joined = await call(consumerGroupHeartbeatApi, 1, { ...JOIN, subscribedTopicNames: ["t"] });
  deepEqual(
    [joined.errorCode, joined.memberEpoch, joined.heartbeatIntervalMs, joined.assignment],
    [0, 2, 5_000, { topicPartitions: [{ topicId, partitions: [0, 1] }] }],
  );
  const listed = await call(listGroupsApi, 5, { statesFilter: [], typesFilter: ["Consumer"] });
  deepEqual(listed.groups, [{ groupId: "g", protocolType: "consumer", groupState: "Stable", groupType: "consumer" }]);

  const request = { groupIds: ["g", "old", "none"], includeAuthorizedOperations: false };
  const { groups } = await call(consumerGroupDescribeApi, 1, request);
  deepEqual(groups.map(({ errorCode, groupEpoch, assignorName }) => [errorCode, groupEpoch, assignorName]), [
    [0, 2, "uniform"],
    [69, 0, ""],
    [69, 0, ""],
  ]);
  const { memberType, assignment, targetAssignment } = groups[0]!.members[0]!;
  const expected = { topicPartitions: [{ topicId, topicName: "t", partitions: [0, 1] }] };
  deepEqual([memberType, assignment, targetAssignment], [1, expected, expected]);
  const classic = await call(describeGroupsApi, 6, { groups: ["g", "old"], includeAuthorizedOperations: false });
  deepEqual(classic.groups.map(({ errorCode }) => errorCode), [KAFKA_ERRORS.GROUP_ID_NOT_FOUND, 0]);
  match(groupFamilies(await readGroupLags(broker)), /^sentinel_group_members\{group="g",type="consumer"\} 1$/m);

  const members = [["a", 2], [null, -1], ["a", 1], ["b", 2]] as const;
  const fetched = await call(offsetFetchApi, 9, {
    groupId: "",
    topics: [],
    groups: members.map(([memberId, memberEpoch]) => ({ groupId: "g", memberId, memberEpoch, topics: [] })),
  });
  deepEqual(fetched.groups.map(({ errorCode }) => errorCode), [
    0,
    0,
    KAFKA_ERRORS.STALE_MEMBER_EPOCH,
    KAFKA_ERRORS.UNKNOWN_MEMBER_ID,
  ]);
});

test("ConsumerGroupHeartbeat generates a member id only in version 0, and reports invalid requests", async () => {
  await using session = await open();
  const join = { ...JOIN, memberId: "", subscribedTopicNames: ["t"] };
  match((await session.call(consumerGroupHeartbeatApi, 0, join)).memberId!, /^[\w-]{22}$/);
  await session.broker.groups.queues.configure("jobs", { ...QUEUE_DEFAULTS, topics: ["t"] });
  const cases = [
    [join, KAFKA_ERRORS.INVALID_REQUEST],
    [{ ...JOIN, subscribedTopicRegex: "(" }, KAFKA_ERRORS.INVALID_REGULAR_EXPRESSION],
    [{ ...JOIN, groupId: "missing", memberEpoch: 3 }, KAFKA_ERRORS.UNKNOWN_MEMBER_ID],
    [{ ...join, groupId: "jobs", memberId: "a" }, KAFKA_ERRORS.GROUP_ID_NOT_FOUND],
  ] as const;
  for (const [request, errorCode] of cases) {
    equal((await session.call(consumerGroupHeartbeatApi, 1, request)).errorCode, errorCode);
  }
});

test("ConsumerGroupHeartbeat and ConsumerGroupDescribe reveal no topic that the client may not describe", async () => {
  await using session = await open();
  const { broker, clock, internal, topicId } = session;
  const allows: Authorizer["allows"] = (_operation, _resource, name) => name !== "secret";
  const call = sessionOf(broker.forCaller({ ...allowAll({ kind: "user", name: "eve" }), allows }), 1, clock, internal);
  const named = await call(consumerGroupHeartbeatApi, 1, { ...JOIN, subscribedTopicNames: ["t", "secret"] });
  equal(named.errorCode, KAFKA_ERRORS.TOPIC_AUTHORIZATION_FAILED);
  const matched = await call(consumerGroupHeartbeatApi, 1, { ...JOIN, subscribedTopicRegex: ".*" });
  deepEqual(matched.assignment?.topicPartitions.map((each) => each.topicId), [topicId]);

  await broker.createTopic("later", { partitions: 1 });
  const next = await call(consumerGroupHeartbeatApi, 1, {
    groupId: "g",
    memberId: "a",
    memberEpoch: matched.memberEpoch,
  });
  equal(next.assignment?.topicPartitions.length, 2);

  await session.call(consumerGroupHeartbeatApi, 1, { ...JOIN, memberId: "b", subscribedTopicNames: ["secret"] });
  const { groups } = await call(consumerGroupDescribeApi, 1, { groupIds: ["g"], includeAuthorizedOperations: false });
  deepEqual([groups[0]!.errorCode, groups[0]!.members], [KAFKA_ERRORS.TOPIC_AUTHORIZATION_FAILED, []]);
});
