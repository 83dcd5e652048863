import { errorCodeOf } from "../errors.ts";
import { defineHandler } from "../handler.ts";
import { heartbeatApi } from "../wire/messages/heartbeat.ts";

/** Heartbeat (API 12). Keeps a member's session alive. The error code indicates whether the member must rejoin. */
export const heartbeatHandler = defineHandler(heartbeatApi, {
  async handle({ groupId, generationId, memberId, groupInstanceId }, { broker }) {
    const identity = { memberId, instanceId: groupInstanceId, generation: generationId };
    return { throttleTimeMs: 0, errorCode: errorCodeOf(await broker.groups.heartbeat(groupId, identity)) };
  },
  fail: (_request, { errorCode }) => ({ throttleTimeMs: 0, errorCode }),
});
