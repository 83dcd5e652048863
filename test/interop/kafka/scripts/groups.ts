/**
 * Consumer group and offset requests, with one group per version: joining, valid and invalid member requests, and
 * leaving.
 */
import type { Message } from "../message_definitions.ts";
import type { Script, Step, StepContext } from "../step.ts";

const OFFSET_COMMIT = 8;
const OFFSET_FETCH = 9;
const FIND_COORDINATOR = 10;
const JOIN_GROUP = 11;
const HEARTBEAT = 12;
const LEAVE_GROUP = 13;
const SYNC_GROUP = 14;
const DESCRIBE_GROUPS = 15;
const LIST_GROUPS = 16;
const CREATE_TOPICS = 19;
const INIT_PRODUCER_ID = 22;
const DELETE_GROUPS = 42;
const OFFSET_DELETE = 47;
const OTHER_ID = "AAAAAAAAAAAAAAAAAAAABQ";

/** A version 0 consumer protocol subscription with no topics and no user data. */
const SUBSCRIPTION = "00000000000000000000";
const ASSIGNMENT = "000000000000ffffffff";

const join = (group: string, memberId: string, more: Message = {}): Message => ({
  GroupId: group,
  SessionTimeoutMs: 30_000,
  RebalanceTimeoutMs: 30_000,
  MemberId: memberId,
  ProtocolType: "consumer",
  Protocols: [{ Name: "range", Metadata: SUBSCRIPTION }],
  ...more,
});
const groupOf = (version: number): string => `group-${version}`;
/** The group created by the latest JoinGroup version. It has one member. */
const LAST = "group-9";
const member = ({ recall }: StepContext): string => recall(`member of ${LAST}`);

const sync = (group: string, memberId: string, generation = 1): Message => ({
  GroupId: group,
  GenerationId: generation,
  MemberId: memberId,
  ProtocolType: "consumer",
  ProtocolName: "range",
  Assignments: [{ MemberId: memberId, Assignment: ASSIGNMENT }],
});
const heartbeat = (group: string, memberId: string, generation = 1): Message => ({
  GroupId: group,
  GenerationId: generation,
  MemberId: memberId,
});
const commit = (
  { recall }: StepContext,
  group: string,
  memberId: string,
  generation: number,
  partitions: readonly (readonly [number, number, string | null])[],
): Message => ({
  GroupId: group,
  GenerationIdOrMemberEpoch: generation,
  MemberId: memberId,
  Topics: [{
    Name: "grouped",
    TopicId: recall("grouped"),
    Partitions: partitions.map(([partition, offset, metadata]) => ({
      PartitionIndex: partition,
      CommittedOffset: offset,
      CommittedMetadata: metadata,
    })),
  }],
});
const fetchOffsets = ({ recall }: StepContext, group: string, all: boolean): Message => {
  const topics = all ? null : [{ Name: "grouped", TopicId: recall("grouped"), PartitionIndexes: [0, 1] }];
  return { GroupId: group, Topics: topics, Groups: [{ GroupId: group, Topics: topics }] };
};
const leave = (group: string, memberId: string): Message => ({
  GroupId: group,
  MemberId: memberId,
  Members: [{ MemberId: memberId }],
});

export const groupsScript: Script = {
  name: "groups",
  steps: [
    {
      name: "groups: create a topic",
      api: CREATE_TOPICS,
      versions: (version) => version === 7,
      request: {
        Topics: [{ Name: "grouped", NumPartitions: 2, ReplicationFactor: 1 }],
        timeoutMs: 10_000,
      },
      keep: (response) => ({ grouped: (response["Topics"] as readonly Message[])[0]!["TopicId"] as string }),
    },
    {
      name: "find a coordinator",
      api: FIND_COORDINATOR,
      versions: (version) => version < 4,
      request: { Key: LAST, KeyType: 0 },
      isSettled: (response) => response["ErrorCode"] === 0,
    },
    {
      name: "find coordinators",
      api: FIND_COORDINATOR,
      versions: (version) => version >= 4,
      request: { KeyType: 0, CoordinatorKeys: [LAST, "other"] },
    },
    {
      name: "find a coordinator with an unknown key type",
      api: FIND_COORDINATOR,
      versions: (version) => version >= 1,
      request: {
        Key: LAST,
        KeyType: 9,
        CoordinatorKeys: [LAST],
      },
    },
    {
      name: "join without a member id",
      api: JOIN_GROUP,
      request: ({ version }) => join(groupOf(version), ""),
      isSettled: (response) => response["ErrorCode"] !== 14 && response["ErrorCode"] !== 16,
      keep: (response, version) => ({ [`member of ${groupOf(version)}`]: response["MemberId"] as string }),
    },
    {
      name: "join with the assigned member id",
      api: JOIN_GROUP,
      versions: (version) => version >= 4,
      request: ({ version, recall }) => join(groupOf(version), recall(`member of ${groupOf(version)}`)),
    },
    ...([
      ["with an empty group id", join("", "")],
      ["with an unknown member id", join(LAST, "unknown")],
      ["with too short a session timeout", join("short", "", { SessionTimeoutMs: 5_999 })],
      ["with too long a session timeout", join("long", "", { SessionTimeoutMs: 1_800_001 })],
      ["without protocols", join("none", "", { Protocols: [] })],
      ["without a protocol type", join("none", "", { ProtocolType: "" })],
      ["with a different protocol type", join(LAST, "", { ProtocolType: "connect" })],
      ["with different protocols", join(LAST, "", { Protocols: [{ Name: "other", Metadata: SUBSCRIPTION }] })],
    ] as const).map(([what, request]): Step => ({ name: `join ${what}`, api: JOIN_GROUP, request })),
    { name: "sync", api: SYNC_GROUP, request: (context) => sync(LAST, member(context)) },
    { name: "sync as an unknown member", api: SYNC_GROUP, request: sync(LAST, "unknown") },
    { name: "sync with a wrong generation", api: SYNC_GROUP, request: (context) => sync(LAST, member(context), 7) },
    { name: "sync in an unknown group", api: SYNC_GROUP, request: sync("none", "unknown") },
    { name: "heartbeat", api: HEARTBEAT, request: (context) => heartbeat(LAST, member(context)) },
    { name: "heartbeat as an unknown member", api: HEARTBEAT, request: heartbeat(LAST, "unknown") },
    {
      name: "heartbeat with a wrong generation",
      api: HEARTBEAT,
      request: (context) => heartbeat(LAST, member(context), 7),
    },
    { name: "heartbeat in an unknown group", api: HEARTBEAT, request: heartbeat("none", "unknown") },
    { name: "heartbeat with an empty group id", api: HEARTBEAT, request: heartbeat("", "unknown") },
    {
      name: "commit as a member",
      api: OFFSET_COMMIT,
      request: (context) => commit(context, LAST, member(context), 1, [[0, 0, "text"], [1, 5, null]]),
    },
    {
      name: "commit as an unknown member",
      api: OFFSET_COMMIT,
      request: (context) => commit(context, LAST, "unknown", 1, [[0, 0, ""]]),
    },
    {
      name: "commit with a wrong generation",
      api: OFFSET_COMMIT,
      request: (context) => commit(context, LAST, member(context), 7, [[0, 0, ""]]),
    },
    {
      name: "commit without membership in a group with members",
      api: OFFSET_COMMIT,
      request: (context) => commit(context, LAST, "", -1, [[0, 0, ""]]),
    },
    {
      name: "commit without membership",
      api: OFFSET_COMMIT,
      request: (context) => commit(context, "simple", "", -1, [[0, 3, ""]]),
    },
    {
      name: "commit oversized metadata",
      api: OFFSET_COMMIT,
      request: (context) => commit(context, "simple", "", -1, [[0, 3, "x".repeat(4_096)], [1, 3, "x".repeat(4_097)]]),
    },
    {
      name: "commit for an unknown partition",
      api: OFFSET_COMMIT,
      request: (context) => commit(context, "simple", "", -1, [[7, 3, ""]]),
    },
    {
      name: "commit for an unknown topic",
      api: OFFSET_COMMIT,
      request: {
        GroupId: "simple",
        Topics: [{ Name: "none", TopicId: OTHER_ID, Partitions: [{ PartitionIndex: 0, CommittedOffset: 1 }] }],
      },
    },
    { name: "offsets", api: OFFSET_FETCH, request: (context) => fetchOffsets(context, LAST, false) },
    {
      name: "offsets of an unknown group",
      api: OFFSET_FETCH,
      request: (context) => fetchOffsets(context, "none", false),
    },
    {
      name: "all offsets",
      api: OFFSET_FETCH,
      versions: (version) => version >= 2,
      request: (context) => fetchOffsets(context, LAST, true),
    },
    {
      name: "describe groups",
      api: DESCRIBE_GROUPS,
      request: { Groups: [LAST, "nowhere", "simple"], IncludeAuthorizedOperations: true },
    },
    { name: "describe a group with an empty id", api: DESCRIBE_GROUPS, request: { Groups: [""] } },
    {
      name: "list groups by state",
      api: LIST_GROUPS,
      versions: (version) => version >= 4,
      request: { StatesFilter: ["Stable"], TypesFilter: [] },
    },
    {
      name: "delete offsets",
      api: OFFSET_DELETE,
      request: {
        GroupId: "simple",
        Topics: [{ Name: "grouped", Partitions: [{ PartitionIndex: 0 }, { PartitionIndex: 7 }] }, {
          Name: "none",
          Partitions: [{ PartitionIndex: 0 }],
        }],
      },
    },
    {
      name: "commit negative offsets",
      api: OFFSET_COMMIT,
      request: (context) => commit(context, "reset", "", -1, [[0, -2, "earliest"], [1, -1, ""]]),
    },
    { name: "fetch negative offsets", api: OFFSET_FETCH, request: (context) => fetchOffsets(context, "reset", false) },
    {
      name: "delete offsets of an unknown group",
      api: OFFSET_DELETE,
      request: { GroupId: "nowhere", Topics: [{ Name: "grouped", Partitions: [{ PartitionIndex: 0 }] }] },
    },
    {
      name: "delete non-empty and unknown groups",
      api: DELETE_GROUPS,
      request: {
        GroupsNames: [LAST, "nowhere", ""],
      },
    },
    { name: "leave as an unknown member", api: LEAVE_GROUP, request: leave(LAST, "unknown") },
    { name: "leave an unknown group", api: LEAVE_GROUP, request: leave("none", "unknown") },
    {
      name: "leave",
      api: LEAVE_GROUP,
      request: ({ version, recall }) => leave(groupOf(version + 4), recall(`member of ${groupOf(version + 4)}`)),
    },
    {
      name: "delete groups",
      api: DELETE_GROUPS,
      request: ({ version }) => ({ GroupsNames: [groupOf(version + 4)] }),
    },
    {
      name: "producer id",
      api: INIT_PRODUCER_ID,
      request: { TransactionalId: null, TransactionTimeoutMs: 60_000 },
      isSettled: (response) => response["ErrorCode"] !== 14,
    },
    {
      name: "producer id for an empty transactional id",
      api: INIT_PRODUCER_ID,
      request: { TransactionalId: "", TransactionTimeoutMs: 60_000 },
    },
    {
      name: "producer id with an id but no epoch",
      api: INIT_PRODUCER_ID,
      versions: (version) => version >= 3,
      request: { TransactionalId: null, TransactionTimeoutMs: 60_000, ProducerId: 3 },
    },
    {
      name: "producer id with an epoch but no id",
      api: INIT_PRODUCER_ID,
      versions: (version) => version >= 3,
      request: { TransactionalId: null, TransactionTimeoutMs: 60_000, ProducerEpoch: 3 },
    },
  ],
};
