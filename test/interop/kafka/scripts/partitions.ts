/**
 * Valid and invalid DeleteRecords, DescribeLogDirs, ElectLeaders, reassignment, ACL, quota and SASL requests, at every
 * version.
 */
import type { Message } from "../message_definitions.ts";
import type { Script, Step } from "../step.ts";

const SASL_HANDSHAKE = 17;
const CREATE_TOPICS = 19;
const DELETE_RECORDS = 21;
const DESCRIBE_ACLS = 29;
const CREATE_ACLS = 30;
const DELETE_ACLS = 31;
const DESCRIBE_LOG_DIRS = 35;
const SASL_AUTHENTICATE = 36;
const ELECT_LEADERS = 43;
const ALTER_PARTITION_REASSIGNMENTS = 45;
const LIST_PARTITION_REASSIGNMENTS = 46;
const DESCRIBE_CLIENT_QUOTAS = 48;
const ALTER_CLIENT_QUOTAS = 49;
const DESCRIBE_USER_SCRAM_CREDENTIALS = 50;
const ALTER_USER_SCRAM_CREDENTIALS = 51;

const deleteRecords = (
  topics: readonly (readonly [string, ...(readonly [number, number])[]])[],
  timeoutMs = 10_000,
): Message => ({
  Topics: topics.map(([name, ...offsets]) => ({
    Name: name,
    Partitions: offsets.map(([partition, offset]) => ({ PartitionIndex: partition, Offset: offset })),
  })),
  TimeoutMs: timeoutMs,
});

const FILTER = {
  ResourceTypeFilter: 1,
  ResourceNameFilter: null,
  PatternTypeFilter: 1,
  PrincipalFilter: null,
  HostFilter: null,
  Operation: 1,
  PermissionType: 1,
};
const CREATION = {
  ResourceType: 2,
  ResourceName: "x",
  ResourcePatternType: 3,
  Principal: "User:a",
  Host: "*",
  Operation: 3,
  PermissionType: 3,
};

const QUOTA_FILTERS: readonly (readonly (readonly [string, number, string | null])[])[] = [
  [],
  [["user", 0, "bob"]],
  [["user", 0, "bob"], ["client-id", 1, null]],
  [["ip", 2, null]],
  [["x", 0, "bob"]],
  [["", 0, "bob"]],
  [["user", 3, "bob"]],
  [["user", -1, null]],
  [["user", 0, null]],
  [["user", 1, "bob"]],
  [["user", 2, "bob"]],
  [["user", 0, "bob"], ["user", 1, null]],
  [["ip", 0, "1.2.3.4"], ["user", 1, null]],
];

const REASSIGNMENTS: readonly (readonly [string, number, readonly number[] | null])[] = [
  ["parts", 0, [1]],
  ["parts", 0, null],
  ["parts", 0, []],
  ["parts", 0, [1, 1]],
  ["parts", 0, [2]],
  ["parts", 0, [1, 2]],
  ["parts", 0, [-1]],
  ["parts", 9, [1]],
  ["parts", -1, [1]],
  ["none", 0, [1]],
];

export const partitionsScript: Script = {
  name: "partitions",
  steps: [
    {
      name: "partitions: create topics",
      api: CREATE_TOPICS,
      versions: (version) => version === 2,
      request: {
        Topics: [{ Name: "parts", NumPartitions: 2, ReplicationFactor: 1 }],
        timeoutMs: 10_000,
      },
    },
    {
      name: "partitions: wait for partitions",
      api: DESCRIBE_LOG_DIRS,
      versions: (version) => version === 1,
      request: { Topics: [{ Topic: "parts", Partitions: [0, 1] }] },
      isSettled: (response) => JSON.stringify(response).split('"PartitionIndex"').length - 1 === 2,
    },
    { name: "delete records: no topics", api: DELETE_RECORDS, request: deleteRecords([]) },
    { name: "delete records: no partitions", api: DELETE_RECORDS, request: deleteRecords([["parts"]]) },
    {
      name: "delete records: empty partition",
      api: DELETE_RECORDS,
      isRead: true,
      request: deleteRecords([["parts", [0, 0], [1, -1]]]),
    },
    {
      name: "delete records: invalid",
      api: DELETE_RECORDS,
      request: deleteRecords([
        ["parts", [0, 1], [1, -2], [2, 0], [-1, 0]],
        ["none", [0, 0]],
        ["a b", [0, 0]],
        ["", [0, 0]],
        ["__consumer_offsets", [0, 0]],
        ["__transaction_state", [0, 0]],
      ]),
    },
    {
      name: "delete records: duplicates",
      api: DELETE_RECORDS,
      request: deleteRecords([["parts", [0, 5], [0, 0]], ["parts", [1, 0]]]),
    },
    {
      name: "delete records: zero timeout",
      api: DELETE_RECORDS,
      request: deleteRecords([["parts", [0, 0]]], 0),
    },
    ...([[], [["parts", [0, 1]]], [["parts", [0, 0, 9, -1]], ["none", [0]]], [["parts", []]], [
      ["parts", [0]],
      ["parts", [1]],
    ]] as const).map((topics): Step => ({
      name: `log dirs ${JSON.stringify(topics)}`,
      api: DESCRIBE_LOG_DIRS,
      isRead: true,
      request: { Topics: topics.map(([topic, indexes]) => ({ Topic: topic, Partitions: indexes })) },
    })),
    ...([0, 1, 2, -1] as const).map((type): Step => ({
      name: `elect leaders, type ${type}`,
      api: ELECT_LEADERS,
      isRead: true,
      request: ({ version }) => ({
        ...(version === 0 ? {} : { ElectionType: type }),
        TopicPartitions: [{ Topic: "parts", Partitions: [0, 0, 9, -1] }, { Topic: "none", Partitions: [0] }, {
          Topic: "parts",
          Partitions: [],
        }],
        TimeoutMs: 10_000,
      }),
    })),
    {
      name: "elect leaders: no partitions",
      api: ELECT_LEADERS,
      request: { TopicPartitions: [], TimeoutMs: 10_000 },
    },
    {
      name: "elect leaders: zero timeout",
      api: ELECT_LEADERS,
      request: { TopicPartitions: [{ Topic: "parts", Partitions: [0] }], TimeoutMs: 0 },
    },
    ...([null, [], [["parts", [0]], ["none", [0]]]] as const).map((topics): Step => ({
      name: `list reassignments ${JSON.stringify(topics)}`,
      api: LIST_PARTITION_REASSIGNMENTS,
      isRead: true,
      request: {
        TimeoutMs: 10_000,
        Topics: topics?.map(([name, indexes]) => ({ Name: name, PartitionIndexes: indexes })) ?? null,
      },
    })),
    { name: "describe acls", api: DESCRIBE_ACLS, request: FILTER },
    ...["ResourceTypeFilter", "PatternTypeFilter", "Operation", "PermissionType"].flatMap((field): Step[] => [
      { name: `describe acls: unknown ${field}`, api: DESCRIBE_ACLS, request: { ...FILTER, [field]: 0 } },
      { name: `describe acls: ${field} 99`, api: DESCRIBE_ACLS, request: { ...FILTER, [field]: 99 } },
      { name: `delete acls: unknown ${field}`, api: DELETE_ACLS, request: { Filters: [{ ...FILTER, [field]: 0 }] } },
    ]),
    ...["ResourceType", "ResourcePatternType", "Operation", "PermissionType"].map((field): Step => ({
      name: `create acls: unknown ${field}`,
      api: CREATE_ACLS,
      request: { Creations: [{ ...CREATION, [field]: 0 }] },
    })),
    { name: "create acls", api: CREATE_ACLS, request: { Creations: [CREATION, CREATION] } },
    { name: "create no acls", api: CREATE_ACLS, request: { Creations: [] } },
    { name: "delete acls", api: DELETE_ACLS, request: { Filters: [FILTER] } },
    { name: "delete no acls", api: DELETE_ACLS, request: { Filters: [] } },
    ...QUOTA_FILTERS.map((components): Step => ({
      name: `quotas ${JSON.stringify(components)}`,
      api: DESCRIBE_CLIENT_QUOTAS,
      request: {
        Components: components.map(([type, match, value]) => ({ EntityType: type, MatchType: match, Match: value })),
        Strict: false,
      },
    })),
    ...REASSIGNMENTS.map(([name, partition, replicas]): Step => ({
      name: `reassign ${name}-${partition} to ${JSON.stringify(replicas)}`,
      api: ALTER_PARTITION_REASSIGNMENTS,
      request: {
        TimeoutMs: 10_000,
        Topics: [{ Name: name, Partitions: [{ PartitionIndex: partition, Replicas: replicas }] }],
      },
    })),
    { name: "reassign nothing", api: ALTER_PARTITION_REASSIGNMENTS, request: { TimeoutMs: 10_000, Topics: [] } },
    { name: "handshake without sasl", api: SASL_HANDSHAKE, request: { Mechanism: "PLAIN" } },
    { name: "authenticate without sasl", api: SASL_AUTHENTICATE, request: { AuthBytes: "" } },
    ...([null, [], ["bob"], ["bob", "bob", "eve"]] as const).map((users): Step => ({
      name: `describe scram users ${JSON.stringify(users)}`,
      api: DESCRIBE_USER_SCRAM_CREDENTIALS,
      request: { Users: users?.map((name) => ({ Name: name })) ?? null },
    })),
    {
      name: "delete scram users",
      api: ALTER_USER_SCRAM_CREDENTIALS,
      request: { Deletions: [{ Name: "bob", Mechanism: 1 }], Upsertions: [] },
    },
    {
      name: "alter quotas",
      api: ALTER_CLIENT_QUOTAS,
      request: {
        Entries: [{
          Entity: [{ EntityType: "user", EntityName: "bob" }],
          Ops: [{ Key: "producer_byte_rate", Value: 1_000, Remove: false }],
        }],
        ValidateOnly: true,
      },
    },
  ],
};
