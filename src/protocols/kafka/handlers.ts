/** The handlers of all supported APIs. To add an API, create a file in `handlers/` and list its handler here. */
import type { KafkaHandler } from "./handler.ts";
import { createAclsHandler, deleteAclsHandler, describeAclsHandler } from "./handlers/acls.ts";
import { alterConfigsHandler } from "./handlers/alter_configs.ts";
import { apiVersionsHandler } from "./handlers/api_versions.ts";
import { consumerGroupDescribeHandler } from "./handlers/consumer_group_describe.ts";
import { consumerGroupHeartbeatHandler } from "./handlers/consumer_group_heartbeat.ts";
import { createPartitionsHandler } from "./handlers/create_partitions.ts";
import { createTopicsHandler } from "./handlers/create_topics.ts";
import { deleteGroupsHandler } from "./handlers/delete_groups.ts";
import { deleteRecordsHandler } from "./handlers/delete_records.ts";
import { deleteTopicsHandler } from "./handlers/delete_topics.ts";
import { alterClientQuotasHandler, describeClientQuotasHandler } from "./handlers/client_quotas.ts";
import { describeClusterHandler } from "./handlers/describe_cluster.ts";
import { describeConfigsHandler } from "./handlers/describe_configs.ts";
import { describeGroupsHandler } from "./handlers/describe_groups.ts";
import { describeLogDirsHandler } from "./handlers/describe_log_dirs.ts";
import { describeQuorumHandler } from "./handlers/describe_quorum.ts";
import { describeProducersHandler } from "./handlers/describe_producers.ts";
import { describeTopicPartitionsHandler } from "./handlers/describe_topic_partitions.ts";
import { electLeadersHandler } from "./handlers/elect_leaders.ts";
import { fetchHandler } from "./handlers/fetch.ts";
import { findCoordinatorHandler } from "./handlers/find_coordinator.ts";
import { heartbeatHandler } from "./handlers/heartbeat.ts";
import { incrementalAlterConfigsHandler } from "./handlers/incremental_alter_configs.ts";
import { initProducerIdHandler } from "./handlers/init_producer_id.ts";
import { joinGroupHandler } from "./handlers/join_group.ts";
import { leaveGroupHandler } from "./handlers/leave_group.ts";
import { listConfigResourcesHandler } from "./handlers/list_config_resources.ts";
import { listGroupsHandler } from "./handlers/list_groups.ts";
import { listOffsetsHandler } from "./handlers/list_offsets.ts";
import { listPartitionReassignmentsHandler } from "./handlers/list_partition_reassignments.ts";
import { metadataHandler } from "./handlers/metadata.ts";
import { offsetCommitHandler } from "./handlers/offset_commit.ts";
import { offsetDeleteHandler } from "./handlers/offset_delete.ts";
import { offsetFetchHandler } from "./handlers/offset_fetch.ts";
import { offsetForLeaderEpochHandler } from "./handlers/offset_for_leader_epoch.ts";
import { produceHandler } from "./handlers/produce.ts";
import { syncGroupHandler } from "./handlers/sync_group.ts";
import { addOffsetsToTxnHandler, addPartitionsToTxnHandler, endTxnHandler } from "./handlers/transactions.ts";
import {
  describeTransactionsHandler,
  listTransactionsHandler,
  writeTxnMarkersHandler,
} from "./handlers/transaction_admin.ts";
import { txnOffsetCommitHandler } from "./handlers/txn_offset_commit.ts";
import { alterPartitionReassignmentsHandler } from "./handlers/alter_partition_reassignments.ts";
import { saslAuthenticateHandler, saslHandshakeHandler } from "./handlers/sasl.ts";
import {
  alterUserScramCredentialsHandler,
  describeUserScramCredentialsHandler,
} from "./handlers/user_scram_credentials.ts";

export const KAFKA_HANDLERS: readonly KafkaHandler[] = [
  addOffsetsToTxnHandler,
  addPartitionsToTxnHandler,
  alterClientQuotasHandler,
  alterConfigsHandler,
  alterPartitionReassignmentsHandler,
  alterUserScramCredentialsHandler,
  apiVersionsHandler,
  consumerGroupDescribeHandler,
  consumerGroupHeartbeatHandler,
  createAclsHandler,
  createPartitionsHandler,
  createTopicsHandler,
  deleteAclsHandler,
  deleteGroupsHandler,
  deleteRecordsHandler,
  deleteTopicsHandler,
  describeAclsHandler,
  describeClientQuotasHandler,
  describeClusterHandler,
  describeConfigsHandler,
  describeGroupsHandler,
  describeLogDirsHandler,
  describeProducersHandler,
  describeQuorumHandler,
  describeTopicPartitionsHandler,
  describeTransactionsHandler,
  describeUserScramCredentialsHandler,
  electLeadersHandler,
  endTxnHandler,
  fetchHandler,
  findCoordinatorHandler,
  heartbeatHandler,
  incrementalAlterConfigsHandler,
  initProducerIdHandler,
  joinGroupHandler,
  leaveGroupHandler,
  listConfigResourcesHandler,
  listGroupsHandler,
  listOffsetsHandler,
  listPartitionReassignmentsHandler,
  listTransactionsHandler,
  metadataHandler,
  offsetCommitHandler,
  offsetDeleteHandler,
  offsetFetchHandler,
  offsetForLeaderEpochHandler,
  produceHandler,
  saslAuthenticateHandler,
  saslHandshakeHandler,
  syncGroupHandler,
  writeTxnMarkersHandler,
  txnOffsetCommitHandler,
];
