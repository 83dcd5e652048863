/** DescribeQuorum (API 55, KIP-595). Describes the voters and observers of the metadata log. */
import type { QuorumReplica } from "../../../metadata/cluster_status.ts";
import { UUID_NONE } from "../../../schema/schema_reader.ts";
import { defineHandler } from "../handler.ts";
import { KAFKA_ERRORS } from "../wire/error_codes.ts";
import { describeQuorumApi, type DescribeQuorumRequest } from "../wire/messages/describe_quorum.ts";

const METADATA_TOPIC = "__cluster_metadata";

export const describeQuorumHandler = defineHandler(describeQuorumApi, {
  async handle(request, { broker }) {
    const { leader, epoch, highWatermark, voters, observers } = await broker.placement.describeQuorum();
    if (!isForMetadataLog(request)) {
      const errorMessage = `DescribeQuorum supports only partition 0 of ${METADATA_TOPIC}`;
      return { errorCode: KAFKA_ERRORS.UNKNOWN_TOPIC_OR_PARTITION, errorMessage, topics: [], nodes: [] };
    }
    const success = { errorCode: KAFKA_ERRORS.NONE, errorMessage: null };
    const partition = {
      ...success,
      partitionIndex: 0,
      leaderId: leader,
      leaderEpoch: epoch,
      highWatermark,
      currentVoters: voters.map(replicaState),
      observers: observers.map(replicaState),
    };
    // Kafka lists the controller listeners in `nodes`, which Sentinel does not have.
    return { ...success, topics: [{ topicName: METADATA_TOPIC, partitions: [partition] }], nodes: [] };
  },
  fail: (_request, error) => ({ ...error, topics: [], nodes: [] }),
});

function isForMetadataLog({ topics: [topic, ...others] }: DescribeQuorumRequest): boolean {
  return others.length === 0 && topic?.topicName === METADATA_TOPIC && topic.partitions.length === 1 &&
    topic.partitions[0]!.partitionIndex === 0;
}

function replicaState({ node, endOffset, lastReplyMs, caughtUpMs }: QuorumReplica) {
  return {
    replicaId: node,
    replicaDirectoryId: UUID_NONE,
    logEndOffset: endOffset,
    lastFetchTimestamp: lastReplyMs,
    lastCaughtUpTimestamp: caughtUpMs,
  };
}
