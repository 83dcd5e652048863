import type { BrokerApi } from "../../../broker/broker_api.ts";
import type { NamedTopicPartitions } from "../../../coordinator/group/consumer/types.ts";
import type { MemberDescription } from "../../../coordinator/group/types.ts";
import { operationsOn } from "../acl_codes.ts";
import { errorCodeOf } from "../errors.ts";
import { defineHandler } from "../handler.ts";
import { KAFKA_ERRORS } from "../wire/error_codes.ts";
import {
  consumerGroupDescribeApi,
  type ConsumerGroupDescribeResponse,
} from "../wire/messages/consumer_group_describe.ts";

const MEMBER_TYPES = { classic: 0, consumer: 1 } as const;

type DescribedGroup = ConsumerGroupDescribeResponse["groups"][number];

/**
 * ConsumerGroupDescribe (API 69). Returns the epochs, members and assignments of each consumer group (KIP-848). A group of
 * another type gets GROUP_ID_NOT_FOUND, upon which clients send DescribeGroups.
 */
export const consumerGroupDescribeHandler = defineHandler(consumerGroupDescribeApi, {
  handle: async ({ groupIds, includeAuthorizedOperations }, { broker }) => ({
    throttleTimeMs: 0,
    groups: await Promise.all([...new Set(groupIds)].map(async (groupId) => {
      const group = await describe(groupId, broker);
      const includesOperations = includeAuthorizedOperations && group.errorCode === KAFKA_ERRORS.NONE;
      return includesOperations ? { ...group, authorizedOperations: operationsOn("group", groupId, broker) } : group;
    })),
  }),
  fail: ({ groupIds }, { errorCode, errorMessage }) => ({
    throttleTimeMs: 0,
    groups: groupIds.map((groupId) => failedGroup(groupId, errorCode, errorMessage)),
  }),
});

async function describe(groupId: string, broker: BrokerApi): Promise<DescribedGroup> {
  const group = await broker.groups.describeConsumerGroup(groupId);
  if (typeof group === "string") return failedGroup(groupId, errorCodeOf(group), null);
  if (group?.type !== "consumer") {
    const reason = group === null ? "not found" : "is not a consumer group";
    return failedGroup(groupId, KAFKA_ERRORS.GROUP_ID_NOT_FOUND, `Group ${groupId} ${reason}.`);
  }
  return {
    errorCode: KAFKA_ERRORS.NONE,
    groupId,
    groupState: group.state,
    // The group epoch is bumped when the target is computed, so the two epochs never differ.
    groupEpoch: group.generation,
    assignmentEpoch: group.generation,
    assignorName: group.protocol,
    members: group.members.map(memberOf),
  };
}

function memberOf(member: MemberDescription): DescribedGroup["members"][number] {
  const { memberId, instanceId, clientId, clientHost } = member;
  const { epoch, isClassic, rackId, topicNames, topicRegex, assigned, target } = member.consumer!;
  return {
    memberId,
    instanceId,
    rackId,
    memberEpoch: epoch,
    clientId,
    clientHost,
    subscribedTopicNames: topicNames,
    // Kafka returns "" rather than null.
    subscribedTopicRegex: topicRegex ?? "",
    assignment: assignmentOf(assigned),
    targetAssignment: assignmentOf(target),
    memberType: isClassic ? MEMBER_TYPES.classic : MEMBER_TYPES.consumer,
  };
}

function assignmentOf(topics: readonly NamedTopicPartitions[]) {
  return {
    topicPartitions: topics.map(({ topicId, topic, partitions }) => ({ topicId, topicName: topic, partitions })),
  };
}

function failedGroup(groupId: string, errorCode: number, errorMessage: string | null): DescribedGroup {
  const empty = { groupState: "", groupEpoch: 0, assignmentEpoch: 0, assignorName: "", members: [] };
  return { errorCode, errorMessage, groupId, ...empty };
}
