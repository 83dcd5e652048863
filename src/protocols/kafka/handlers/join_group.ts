import { joinFailure, type JoinResult } from "../../../coordinator/group/types.ts";
import { errorCodeOf } from "../errors.ts";
import { clientHostOf } from "../endpoints.ts";
import { defineHandler } from "../handler.ts";
import { withCancel } from "../../../base/async.ts";
import { joinGroupApi, type JoinGroupResponse } from "../wire/messages/join_group.ts";

/** The first version in which a new member must rejoin with an assigned id after MEMBER_ID_REQUIRED (KIP-394). */
const KNOWN_MEMBER_ID_VERSION = 4;
/** The first version in which the response's protocol name is nullable. */
const NULLABLE_PROTOCOL_VERSION = 7;
/** The first version in which the response can instruct the leader to skip the assignment (KIP-814). */
const SKIP_ASSIGNMENT_VERSION = 9;

/**
 * JoinGroup (API 11). Adds a member to a group or rejoins it. Responds when the join phase of the rebalance completes.
 */
export const joinGroupHandler = defineHandler(joinGroupApi, {
  async handle(request, context) {
    const { apiVersion, broker, clientId, peer } = context;
    const { groupId, memberId, sessionTimeoutMs, rebalanceTimeoutMs, groupInstanceId, protocolType, protocols } =
      request;
    const joining = broker.groups.join(groupId, {
      memberId,
      instanceId: groupInstanceId,
      clientId: clientId ?? "",
      clientHost: clientHostOf(peer),
      sessionTimeoutMs,
      // v0 has no rebalance timeout, so the session timeout is used for both.
      rebalanceTimeoutMs: rebalanceTimeoutMs === -1 ? sessionTimeoutMs : rebalanceTimeoutMs,
      protocolType,
      protocols,
      requiresKnownMemberId: apiVersion >= KNOWN_MEMBER_ID_VERSION,
      supportsSkippingAssignment: apiVersion >= SKIP_ASSIGNMENT_VERSION,
    });
    return responseOf(await withCancel(joining, joinFailure("not_coordinator", memberId), context), apiVersion);
  },
  fail: ({ memberId }, { errorCode }, { apiVersion }) => ({
    ...responseOf(joinFailure("internal", memberId), apiVersion),
    errorCode,
  }),
});

function responseOf(result: JoinResult, apiVersion: number): JoinGroupResponse {
  const { error, generation, protocolType, protocolName, leader, skipAssignment, memberId, members } = result;
  return {
    throttleTimeMs: 0,
    errorCode: errorCodeOf(error),
    generationId: generation,
    protocolType,
    protocolName: protocolName ?? (apiVersion >= NULLABLE_PROTOCOL_VERSION ? null : ""),
    leader,
    skipAssignment,
    memberId,
    members: members.map((member) => ({
      memberId: member.memberId,
      groupInstanceId: member.instanceId,
      metadata: member.metadata,
    })),
  };
}
