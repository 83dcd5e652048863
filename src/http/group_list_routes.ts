/** Consumer groups: all of them in lines, and one with its members. */
import { SentinelError } from "../base/errors.ts";
import { assertNoGroupError, groupError } from "../coordinator/group/types.ts";
import type { GroupLag, GroupsApi } from "../coordinator/group/groups_api.ts";
import { decodeBase64Url, encodeBase64Url } from "../bytes/base64.ts";
import { decodeUtf8, encodeUtf8 } from "../bytes/utf8.ts";
import type { CborInput } from "../cbor/encode_cbor.ts";
import { answer, type Exchange } from "./exchange.ts";
import { groupOf } from "./group_routes.ts";
import { groupListQuerySchema } from "./group_schemas.ts";
import type { HttpAppContext, PathParameters } from "./http_app_context.ts";
import { queryReader } from "./query.ts";
import { noQuerySchema } from "./schemas.ts";

const readPageQuery = queryReader(groupListQuerySchema);
const readNoQuery = queryReader(noQuerySchema);

export async function listGroups(app: HttpAppContext, exchange: Exchange): Promise<Response> {
  const query = readPageQuery(exchange.request.url);
  const after = query.pageToken === undefined ? null : nameOfToken(query.pageToken);
  const limit = Math.min(query.limit, app.limits.httpPageGroupsMax);
  const { error, groups } = await app.broker.groups.list();
  assertNoGroupError(error, "");
  const rest = after === null ? groups : groups.filter(({ groupId }) => groupId > after);
  const rows = await Promise.all(
    rest.slice(0, limit).map(async ({ groupId, state, protocolType }): Promise<CborInput> => ({
      group: groupId,
      state,
      protocolType,
      ...await sumOf(app.broker.groups, groupId),
    })),
  );
  const last = rest.length > limit ? rest[limit - 1] : undefined;
  const next = last === undefined ? {} : { nextPageToken: encodeBase64Url(encodeUtf8(last.groupId.toWellFormed())!) };
  return answer(exchange, 200, { groups: rows, ...next });
}

async function sumOf(groups: GroupsApi, groupId: string): Promise<{ readonly [key: string]: CborInput }> {
  const [description, lags] = await Promise.all([groups.describe(groupId), groups.lags(groupId)]);
  const members = description === null || typeof description === "string" ? 0 : description.members.length;
  return {
    members,
    topics: [...new Set(lags.map(({ topic }) => topic))],
    lag: lags.reduce((sum, { lag }) => sum + lag, 0),
    ...lastAdvance(lags),
  };
}

export async function showGroup(app: HttpAppContext, exchange: Exchange, path: PathParameters): Promise<Response> {
  const group = groupOf(path);
  readNoQuery(exchange.request.url);
  const { groups } = app.broker;
  const { error } = await groups.list();
  if (error !== null) await groups.whenLoaded(group);
  const description = await groups.describe(group);
  if (description === null) throw groupError("unknown_group", group);
  if (typeof description === "string") throw groupError(description, group);
  const { state, generation, protocolType, protocol, leader } = description;
  const lags = await groups.lags(group);
  const members = description.members.map(({ memberId, instanceId, clientId, clientHost, partitions }) => {
    const own = lags.filter((lag) =>
      partitions.some(({ topic, partition }) => topic === lag.topic && partition === lag.partition)
    );
    return {
      memberId,
      instanceId,
      clientId,
      // Kafka writes a slash before the address.
      host: clientHost.replace(/^\//, ""),
      partitions: partitions.map(({ topic, partition }) => ({ topic, partition })),
      ...lastAdvance(own),
    };
  });
  const leases = description.leases.map((lease) => ({ ...lease }));
  return answer(exchange, 200, { group, state, generation, protocolType, protocol, leader, members, leases });
}

function lastAdvance(lags: readonly GroupLag[]): { readonly advancedAt?: number } {
  if (lags.length === 0) return {};
  return { advancedAt: lags.reduce((last, { advancedMs }) => Math.max(last, advancedMs), 0) };
}

/** The last name of the page before, which a token holds. */
function nameOfToken(token: string): string {
  const bytes = decodeBase64Url(token);
  const name = bytes === null ? null : decodeUtf8(bytes);
  if (name !== null) return name;
  throw new SentinelError(
    "invalid_parameter",
    `Parameter pageToken is ${JSON.stringify(token.slice(0, 100))}, which is no page`,
  );
}
