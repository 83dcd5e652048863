import type { BrokerApi } from "../../../broker/broker_api.ts";
import { operationsOn } from "../acl_codes.ts";
import { errorCodeOf } from "../errors.ts";
import { defineHandler } from "../handler.ts";
import { KAFKA_ERRORS } from "../wire/error_codes.ts";
import { describeGroupsApi, type DescribeGroupsResponse } from "../wire/messages/describe_groups.ts";

/** The first version that returns GROUP_ID_NOT_FOUND for an unknown group. Older versions report it as Dead. */
const UNKNOWN_GROUP_VERSION = 6;

type DescribedGroup = DescribeGroupsResponse["groups"][number];

/** DescribeGroups (API 15). Returns the state and members of each classic group. Other types count as unknown. */
export const describeGroupsHandler = defineHandler(describeGroupsApi, {
  handle: async ({ groups, includeAuthorizedOperations }, { apiVersion, broker }) => ({
    throttleTimeMs: 0,
    groups: await Promise.all([...new Set(groups)].map(async (groupId) => {
      const group = await describe(groupId, apiVersion, broker);
      const includesOperations = includeAuthorizedOperations && group.errorCode === KAFKA_ERRORS.NONE;
      return includesOperations ? { ...group, authorizedOperations: operationsOn("group", groupId, broker) } : group;
    })),
  }),
  fail: ({ groups }, { errorCode, errorMessage }, { apiVersion }) => ({
    throttleTimeMs: 0,
    groups: groups.map((groupId) => ({
      ...emptyGroup(groupId, ""),
      errorCode,
      errorMessage: apiVersion < UNKNOWN_GROUP_VERSION ? null : errorMessage,
    })),
  }),
});

async function describe(groupId: string, apiVersion: number, broker: BrokerApi): Promise<DescribedGroup> {
  const group = await broker.groups.describe(groupId);
  if (typeof group === "string") return { ...emptyGroup(groupId, ""), errorCode: errorCodeOf(group) };
  if (group === null || group.type !== undefined) {
    const dead = emptyGroup(groupId, "Dead");
    if (apiVersion < UNKNOWN_GROUP_VERSION) return dead;
    const reason = group === null ? "not found" : "is not a classic group";
    return { ...dead, errorCode: errorCodeOf("unknown_group"), errorMessage: `Group ${groupId} ${reason}.` };
  }
  return {
    ...emptyGroup(groupId, group.state),
    protocolType: group.protocolType,
    protocolData: group.protocol,
    members: group.members.map((member) => ({
      memberId: member.memberId,
      groupInstanceId: member.instanceId,
      clientId: member.clientId,
      clientHost: member.clientHost,
      memberMetadata: member.subscription,
      memberAssignment: member.assignment,
    })),
  };
}

function emptyGroup(groupId: string, groupState: string): DescribedGroup {
  return { errorCode: 0, errorMessage: null, groupId, groupState, protocolType: "", protocolData: "", members: [] };
}
