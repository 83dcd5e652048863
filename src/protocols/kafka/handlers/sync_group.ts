import { syncFailure } from "../../../coordinator/group/types.ts";
import { errorCodeOf } from "../errors.ts";
import { defineHandler } from "../handler.ts";
import { withCancel } from "../../../base/async.ts";
import { syncGroupApi } from "../wire/messages/sync_group.ts";

/** SyncGroup (API 14). The group leader submits the assignment. Each member receives its part once that is stored. */
export const syncGroupHandler = defineHandler(syncGroupApi, {
  async handle(request, context) {
    const { groupId, generationId, memberId, groupInstanceId, protocolType, protocolName, assignments } = request;
    const syncing = context.broker.groups.sync(groupId, {
      memberId,
      instanceId: groupInstanceId,
      generation: generationId,
      protocolType,
      protocolName,
      assignments: new Map(assignments.map((each) => [each.memberId, each.assignment])),
    });
    const result = await withCancel(syncing, syncFailure("not_coordinator"), context);
    return {
      throttleTimeMs: 0,
      errorCode: errorCodeOf(result.error),
      protocolType: result.protocolType,
      protocolName: result.protocolName,
      assignment: result.assignment,
    };
  },
  fail: (_request, { errorCode }) => ({ throttleTimeMs: 0, errorCode, assignment: new Uint8Array(0) }),
});
