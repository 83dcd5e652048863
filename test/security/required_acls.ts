/**
 * The ACLs that each Kafka API, native message, gRPC method and HTTP route checks. The list is independent of the operation
 * table in `src/broker/operations/`, and tests compare the two. They fail for an API or route that is not listed here.
 */

/**
 * By API name, from "Operations and Resources on Protocols" in Kafka's security documentation. It omits the ACLs for
 * inter-broker requests. Where Kafka accepts either of two ACLs, it lists the one on the topic or group.
 */
const KAFKA_DOCUMENTED: Readonly<Record<string, readonly string[]>> = {
  Produce: ["write topic", "write transactional_id"],
  Fetch: ["read topic"],
  ListOffsets: ["describe topic"],
  Metadata: ["create topic", "describe topic"],
  OffsetCommit: ["read group", "read topic"],
  OffsetFetch: ["describe group", "describe topic"],
  FindCoordinator: ["describe group", "describe transactional_id"],
  JoinGroup: ["read group"],
  Heartbeat: ["read group"],
  LeaveGroup: ["read group"],
  SyncGroup: ["read group"],
  DescribeGroups: ["describe group"],
  ListGroups: ["describe group"],
  TxnOffsetCommit: ["read group", "read topic", "write transactional_id"],
  ConsumerGroupHeartbeat: ["describe topic", "read group"],
  ConsumerGroupDescribe: ["describe group", "describe topic"],
  // Clients send these three before they are authenticated.
  ApiVersions: [],
  SaslHandshake: [],
  SaslAuthenticate: [],
  CreateTopics: ["create topic"],
  DeleteTopics: ["delete topic"],
  DeleteRecords: ["delete topic"],
  // The documentation lists IdempotentWrite on the cluster. Since KIP-679, Write on any topic is also sufficient.
  InitProducerId: ["write topic", "write transactional_id"],
  AddPartitionsToTxn: ["write topic", "write transactional_id"],
  AddOffsetsToTxn: ["read group", "write transactional_id"],
  EndTxn: ["write transactional_id"],
  // ClusterAction is also sufficient.
  WriteTxnMarkers: ["alter cluster"],
  DescribeTransactions: ["describe transactional_id"],
  ListTransactions: ["describe transactional_id"],
  OffsetForLeaderEpoch: ["describe topic"],
  DescribeConfigs: ["describe_configs cluster", "describe_configs topic"],
  AlterConfigs: ["alter_configs cluster", "alter_configs topic"],
  IncrementalAlterConfigs: ["alter_configs cluster", "alter_configs topic"],
  DescribeLogDirs: ["describe cluster"],
  CreatePartitions: ["alter topic"],
  DeleteGroups: ["delete group"],
  OffsetDelete: ["delete group", "read topic"],
  DescribeProducers: ["read topic"],
  ListConfigResources: ["describe_configs cluster"],
  // The documentation lists ClusterAction, but KIP-183 and Kafka's controller require Alter.
  ElectLeaders: ["alter cluster"],
  AlterPartitionReassignments: ["alter cluster"],
  ListPartitionReassignments: ["describe cluster"],
  DescribeCluster: ["describe cluster"],
  DescribeQuorum: ["describe cluster"],
  DescribeTopicPartitions: ["describe topic"],
  DescribeUserScramCredentials: ["describe cluster"],
  AlterUserScramCredentials: ["alter cluster"],
  DescribeAcls: ["describe cluster"],
  CreateAcls: ["alter cluster"],
  DeleteAcls: ["alter cluster"],
  DescribeClientQuotas: ["describe_configs cluster"],
  AlterClientQuotas: ["alter_configs cluster"],
};

/** The APIs for which Sentinel's checks differ from Kafka's documentation. */
const KAFKA_DIFFERENCES: Readonly<Record<string, readonly string[]>> = {
  // These also check Describe on the topic, to look it up by name or id. The documented ACL implies Describe, so the
  // additional check matters only if Describe is denied explicitly.
  Produce: ["describe topic", "write topic", "write transactional_id"],
  Fetch: ["describe topic", "read topic"],
  OffsetCommit: ["describe topic", "read group", "read topic"],
  DeleteTopics: ["delete topic", "describe topic"],
  CreatePartitions: ["alter topic", "describe topic"],
  // It lists the topics that the caller may describe.
  ListConfigResources: ["describe topic"],
  // Every authenticated client may read the addresses of the nodes, which Metadata also returns.
  DescribeCluster: [],
};

export const KAFKA_ACLS = { ...KAFKA_DOCUMENTED, ...KAFKA_DIFFERENCES };

/** By message name. */
export const NATIVE_ACLS: Readonly<Record<string, readonly string[]>> = {
  hello: [],
  ping: [],
  produce: ["write topic"],
  fetch: ["read topic"],
  metadata: ["describe topic"],
  offsets: ["describe topic"],
  createTopic: ["create topic"],
  deleteTopic: ["delete topic"],
  alterTopic: ["alter topic", "alter_configs topic"],
  describeTopic: ["describe topic"],
  allocateProducerId: ["write topic"],
  joinGroup: ["read group"],
  syncGroup: ["read group"],
  groupHeartbeat: ["read group"],
  leaveGroup: ["read group"],
  commitOffsets: ["describe group", "read group", "read topic"],
  committedOffsets: ["describe group", "describe topic"],
  listGroups: ["describe group"],
  describeGroup: ["describe group"],
  // AlterConfigs is required only if the group has queue settings.
  deleteGroup: ["alter_configs group", "delete group", "describe group"],
  redriveDeadLetters: ["read group", "read topic", "write topic"],
  purgeDeadLetters: ["read group", "read topic", "write topic"],
  // The depth of a queue also needs Describe on its topics.
  describeQueue: ["describe group"],
  pauseQueue: ["alter_configs group"],
  getByKey: ["read topic"],
  listTransactions: ["describe transactional_id"],
  describeTransaction: ["describe transactional_id"],
  abortTransaction: ["write transactional_id"],
  authenticate: [],
  createToken: ["alter cluster"],
  listTokens: ["alter cluster"],
  revokeToken: ["alter cluster"],
  createSigningKey: ["alter cluster"],
  listSigningKeys: ["alter cluster"],
  revokeSigningKey: ["alter cluster"],
  setPasswords: ["alter cluster"],
  listUsers: ["describe cluster"],
  removeUser: ["alter cluster"],
  createAcls: ["alter cluster"],
  listAcls: ["describe cluster"],
  deleteAcls: ["alter cluster"],
  alterQuotas: ["alter_configs cluster"],
  listQuotas: ["describe_configs cluster"],
  backupStatus: ["alter cluster"],
  clusterStatus: ["describe cluster"],
  removeNode: ["alter cluster"],
  cancelRemoval: ["alter cluster"],
  fenceNode: ["alter cluster"],
  balance: ["alter cluster"],
};

/** By method path. */
export const GRPC_ACLS: Readonly<Record<string, readonly string[]>> = {
  "/sentinel.Sentinel/Produce": ["write topic"],
  "/sentinel.Sentinel/Consume": ["describe topic", "read topic"],
  "/sentinel.Sentinel/FetchMetadata": ["describe topic"],
  "/grpc.health.v1.Health/Check": [],
  "/grpc.health.v1.Health/Watch": [],
  "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo": [],
  "/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo": [],
};

/** By method and path. */
export const HTTP_ACLS: Readonly<Record<string, readonly string[]>> = {
  "POST /v1/topics/:topic/records": ["write topic"],
  "POST /v1/topics/:topic/raw": ["describe topic", "write topic"],
  "GET /v1/topics/:topic/partitions/:partition/records": ["describe topic", "read topic"],
  "GET /v1/topics/:topic/records": ["describe topic", "read topic"],
  "GET /v1/topics/:topic/search": ["describe topic", "read topic"],
  "GET /v1/topics/:topic/scheduled": ["read topic"],
  "DELETE /v1/topics/:topic/scheduled/:id": ["delete topic", "write topic"],
  "PUT /v1/stream/:stream": ["create stream", "write stream"],
  "POST /v1/stream/:stream": ["write stream"],
  "GET /v1/stream/:stream": ["read stream"],
  "DELETE /v1/stream/:stream": ["delete stream"],
  "GET /v1/topics/:topic/keys/:key": ["read topic"],
  "GET /v1/topics/:topic/keys/": ["read topic"],
  "GET /v1/topics": ["describe topic"],
  "PUT /v1/topics/:topic": ["create topic", "describe topic"],
  "GET /v1/topics/:topic": ["describe topic"],
  "GET /v1/topics/:topic/config": ["describe_configs topic"],
  "PATCH /v1/topics/:topic": ["alter topic", "alter_configs topic"],
  "DELETE /v1/topics/:topic": ["delete topic"],
  "GET /v1/transactions": ["describe transactional_id"],
  "GET /v1/transactions/:id": ["describe transactional_id"],
  "GET /v1/groups": ["describe group", "describe topic"],
  "GET /v1/groups/:group": ["describe group", "describe topic"],
  "GET /v1/groups/:group/offsets": ["describe group", "describe topic"],
  "PUT /v1/groups/:group/offsets": ["describe group", "describe topic", "read group", "read topic"],
  // Create and Write are checked on the dead-letter topic, and are required only to move records there.
  "POST /v1/groups/:group/leases": ["create topic", "describe topic", "read group", "read topic", "write topic"],
  "POST /v1/groups/:group/ack": ["read group"],
  "POST /v1/transactions": ["read group", "write topic"],
  // AlterConfigs on the topics is required only for retainUnfinished. The response describes the group.
  "PUT /v1/groups/:group": [
    "alter_configs group",
    "alter_configs topic",
    "create topic",
    "describe group",
    "describe topic",
    "read group",
    "read topic",
    "write topic",
  ],
  "POST /v1/groups/:group/pause": ["alter_configs group"],
  "POST /v1/groups/:group/resume": ["alter_configs group"],
  "GET /v1/groups/:group/dead-letters": ["describe group", "read topic"],
  "POST /v1/groups/:group/redrive": ["read group", "read topic", "write topic"],
  "POST /v1/groups/:group/purge": ["read group", "read topic", "write topic"],
  // AlterConfigs is required only if the group has queue settings.
  "DELETE /v1/groups/:group": ["alter_configs group", "delete group", "describe group"],
  "GET /v1/node": ["describe cluster"],
  "POST /v1/tokens": ["alter cluster"],
  "POST /v1/signing-keys": ["alter cluster"],
  "GET /v1/signing-keys": ["alter cluster"],
  "DELETE /v1/signing-keys/:id": ["alter cluster"],
  "GET /v1/tokens": ["alter cluster"],
  "DELETE /v1/tokens/:token": ["alter cluster"],
  "POST /v1/acls": ["alter cluster"],
  "GET /v1/acls": ["describe cluster"],
  "DELETE /v1/acls": ["alter cluster"],
  "GET /v1/cluster": ["describe topic"],
  "GET /metrics": ["describe cluster", "describe group", "describe topic"],
  "GET /": ["describe topic"],
  "GET /v1/limits": [],
  "GET /livez": [],
  "GET /readyz": [],
  "GET /openapi.json": [],
};
