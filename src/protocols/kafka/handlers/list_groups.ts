import { errorCodeOf } from "../errors.ts";
import { defineHandler } from "../handler.ts";
import { listGroupsApi } from "../wire/messages/list_groups.ts";

/** ListGroups (API 16). Lists the groups that this node coordinates, filtered by state and type. */
export const listGroupsHandler = defineHandler(listGroupsApi, {
  async handle({ statesFilter, typesFilter }, { broker }) {
    const { error, groups } = await broker.groups.list();
    const states = new Set(statesFilter.map((state) => state.toLowerCase()));
    const types = new Set(typesFilter.map((type) => type.toLowerCase()));
    const listed = groups.filter(({ state, type = "classic" }) =>
      (types.size === 0 || types.has(type)) && (states.size === 0 || states.has(state.toLowerCase()))
    );
    return {
      throttleTimeMs: 0,
      errorCode: errorCodeOf(error),
      groups: listed.map(({ groupId, protocolType, state, type = "classic" }) => ({
        groupId,
        protocolType,
        groupState: state,
        groupType: type,
      })),
    };
  },
  fail: (_request, { errorCode }) => ({ throttleTimeMs: 0, errorCode, groups: [] }),
});
