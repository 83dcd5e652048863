/** Builds ConsumerGroupHeartbeat requests. */
import { type ConsumerHeartbeat, JOIN_EPOCH } from "../../../../src/coordinator/group/consumer/types.ts";

/** A heartbeat in which everything but `fields` is unchanged. */
export function heartbeatRequest(
  memberId: string,
  memberEpoch: number,
  fields: Partial<ConsumerHeartbeat> = {},
): ConsumerHeartbeat {
  return {
    memberId,
    memberEpoch,
    instanceId: null,
    rackId: null,
    clientId: "client",
    clientHost: "/127.0.0.1",
    rebalanceTimeoutMs: null,
    topicNames: null,
    topicRegex: null,
    assignor: null,
    owned: null,
    ...fields,
  };
}

/** A heartbeat that joins and subscribes to the topic `t`. */
export function joinRequest(memberId: string, fields: Partial<ConsumerHeartbeat> = {}): ConsumerHeartbeat {
  return heartbeatRequest(memberId, JOIN_EPOCH, {
    rebalanceTimeoutMs: 30_000,
    topicNames: ["t"],
    owned: [],
    ...fields,
  });
}
