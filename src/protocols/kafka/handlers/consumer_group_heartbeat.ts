import { type ConsumerHeartbeatResult, heartbeatFailure } from "../../../coordinator/group/consumer/types.ts";
import { clientHostOf } from "../endpoints.ts";
import { errorCodeOf } from "../errors.ts";
import { defineHandler } from "../handler.ts";
import {
  consumerGroupHeartbeatApi,
  type ConsumerGroupHeartbeatResponse,
} from "../wire/messages/consumer_group_heartbeat.ts";

/** The first version in which the client generates its member id (KIP-1082). */
const CLIENT_MEMBER_ID_VERSION = 1;

/** ConsumerGroupHeartbeat (API 68). Joins, stays in or leaves a consumer group, and returns the assignment (KIP-848). */
export const consumerGroupHeartbeatHandler = defineHandler(consumerGroupHeartbeatApi, {
  async handle(request, { apiVersion, broker, clientId, peer }) {
    const { groupId, memberId, memberEpoch, instanceId, rackId, rebalanceTimeoutMs } = request;
    if (memberId === "" && apiVersion >= CLIENT_MEMBER_ID_VERSION) {
      return responseOf(heartbeatFailure("invalid_request", "MemberId must not be empty"));
    }
    return responseOf(
      await broker.groups.consumerHeartbeat(groupId, {
        memberId,
        memberEpoch,
        instanceId,
        rackId,
        clientId: clientId ?? "",
        clientHost: clientHostOf(peer),
        rebalanceTimeoutMs: rebalanceTimeoutMs === -1 ? null : rebalanceTimeoutMs,
        topicNames: request.subscribedTopicNames,
        topicRegex: request.subscribedTopicRegex,
        assignor: request.serverAssignor,
        owned: request.topicPartitions,
      }),
    );
  },
  fail: (_request, error) => ({ ...responseOf(heartbeatFailure("internal")), ...error }),
});

function responseOf(result: ConsumerHeartbeatResult): ConsumerGroupHeartbeatResponse {
  const { error, errorMessage, memberId, memberEpoch, heartbeatIntervalMs, assignment } = result;
  return {
    throttleTimeMs: 0,
    errorCode: errorCodeOf(error),
    errorMessage,
    memberId,
    memberEpoch,
    heartbeatIntervalMs,
    assignment: assignment && { topicPartitions: assignment },
  };
}
