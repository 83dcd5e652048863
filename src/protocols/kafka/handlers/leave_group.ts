import type { ErrorCode } from "../../../base/errors.ts";
import { errorCodeOf } from "../errors.ts";
import { defineHandler } from "../handler.ts";
import { leaveGroupApi } from "../wire/messages/leave_group.ts";

/** The first version in which several members can leave in one request, each with its own error code. */
const BATCH_VERSION = 3;
/** Errors that apply to the entire group and are returned in the top-level error code. */
const GROUP_LEVEL_ERRORS: ReadonlySet<ErrorCode | null> = new Set<ErrorCode>([
  "coordinator_loading",
  "coordinator_unavailable",
  "not_coordinator",
  "invalid_group_id",
]);

/** LeaveGroup (API 13). Removes members from a group, which triggers a rebalance of the remaining members. */
export const leaveGroupHandler = defineHandler(leaveGroupApi, {
  async handle({ groupId, memberId, members }, { apiVersion, broker }) {
    const leaving = apiVersion < BATCH_VERSION
      ? [{ memberId, instanceId: null }]
      : members.map((member) => ({ memberId: member.memberId, instanceId: member.groupInstanceId }));
    const outcomes = await broker.groups.leave(groupId, leaving);
    const first = outcomes[0]?.error ?? null;
    if (apiVersion < BATCH_VERSION || GROUP_LEVEL_ERRORS.has(first)) {
      return { throttleTimeMs: 0, errorCode: errorCodeOf(first), members: [] };
    }
    return {
      throttleTimeMs: 0,
      errorCode: 0,
      members: outcomes.map((outcome) => ({
        memberId: outcome.memberId,
        groupInstanceId: outcome.instanceId,
        errorCode: errorCodeOf(outcome.error),
      })),
    };
  },
  fail: (_request, { errorCode }) => ({ throttleTimeMs: 0, errorCode, members: [] }),
});
