/** Consumer group routes: list and describe groups, and read and set the committed offsets that Kafka clients use. */
import { z } from "zod";
import { type FieldError, SentinelError } from "../base/errors.ts";
import { LIMITS } from "../base/limits.ts";
import { decodeBase64Url, encodeBase64Url } from "../bytes/base64.ts";
import { decodeUtf8, encodeUtf8, utf8Bytes } from "../bytes/utf8.ts";
import type { CborInput } from "../cbor/encode_cbor.ts";
import type { CommitPartition, GroupLag, GroupsApi } from "../coordinator/group/groups_api.ts";
import { assertNoGroupError, GROUP_STATES, type GroupDescription, groupError } from "../coordinator/group/types.ts";
import { commonHeaders, type Exchange, respond } from "./exchange.ts";
import type { HttpAppContext, PathParameters } from "./http_app_context.ts";
import { queryReader } from "./query.ts";
import { encodeQueue, encodeQueueSummary, queueFields, queueSummaryFields } from "./queue_schemas.ts";
import { readValidated } from "./request_body.ts";
import { integerText, noQuerySchema, topicNameSchema } from "./schemas.ts";

const offset = z.number().int().min(0).max(Number.MAX_SAFE_INTEGER);
const partition = z.number().int().min(0).max(LIMITS.topicPartitionsMax - 1);

export const groupOffsetsQuerySchema = z.lazy(() =>
  z.strictObject({
    topic: topicNameSchema.optional().describe("Return only the offsets of this topic"),
  })
);

export const putGroupOffsetsBodySchema = z.lazy(() =>
  z.strictObject({
    offsets: z.array(z.strictObject({
      topic: topicNameSchema,
      partition,
      offset,
      metadata: z.string().refine((text) => text.isWellFormed(), "must not contain a lone surrogate").optional(),
    })).min(1).max(LIMITS.topicPartitionsMax),
  })
);

const state = z.enum(GROUP_STATES);
const type = z.enum(["classic", "consumer", "share"]).describe("The group protocol. `consumer` is that of KIP-848");
const timeMs = z.number().int().describe("Unix time in milliseconds");

export const groupListQuerySchema = z.lazy(() =>
  z.strictObject({
    limit: integerText(1, LIMITS.httpPageGroupsMax).default(LIMITS.httpPageGroupsMax),
    pageToken: z.string().optional(),
  })
);
export const groupListSchema = z.lazy(() =>
  z.object({
    groups: z.array(z.object({
      group: z.string(),
      type,
      state,
      protocolType: z.string(),
      members: z.number().int(),
      topics: z.array(z.string()).describe("Topics in which the group has committed offsets"),
      lag: offset.describe("Total lag in records, over all partitions with a committed offset"),
      advancedAt: timeMs.optional().describe("When any of the group's committed offsets last changed"),
      ...queueSummaryFields(),
    })),
    nextPageToken: z.string().optional(),
  })
);
export const groupSchema = z.lazy(() =>
  z.object({
    group: z.string(),
    type,
    state,
    generation: z.number().int().describe("The generation of a classic group, or else the group epoch"),
    protocolType: z.string(),
    protocol: z.string(),
    leader: z.string().nullable(),
    members: z.array(z.object({
      memberId: z.string(),
      instanceId: z.string().nullable(),
      clientId: z.string(),
      host: z.string(),
      type: type.describe("The member's protocol. During a migration, a `consumer` group also has `classic` members"),
      partitions: z.array(z.object({ topic: z.string(), partition })),
      advancedAt: timeMs.optional().describe("When a committed offset of the member's partitions last changed"),
    })),
    leases: z.array(z.object({
      topic: z.string(),
      partition,
      generation: z.number().int(),
      first: offset,
      last: offset,
      records: z.number().int().describe("Number of unacknowledged records"),
      attempt: z.number().int(),
      state: z.enum(["leased", "returned", "dead"]),
      untilMs: timeMs,
    })).describe("Leases given to HTTP workers that still have unacknowledged records"),
    ...queueFields(),
  })
);

export const groupOffsetsSchema = z.lazy(() =>
  z.object({
    group: z.string(),
    state,
    offsets: z.array(z.object({
      topic: z.string(),
      partition,
      offset,
      metadata: z.string(),
      timestamp: z.number().int().describe("Commit time, as Unix time in milliseconds"),
      end: offset.optional().describe("The high watermark. Absent if the partition no longer exists"),
      lag: offset.optional(),
      lagMs: z.number().int().optional().describe(
        "Age in milliseconds of the oldest record that the group has not committed. Absent if unknown",
      ),
      advancedAt: timeMs.optional().describe("When the offset last changed, as observed by this process"),
    })),
  })
);

const readQuery = queryReader(groupOffsetsQuerySchema);
const readPageQuery = queryReader(groupListQuerySchema);
const readNoQuery = queryReader(noQuerySchema);
/** Identifies an administrative commit, which is only accepted while the group has no members. */
const NO_MEMBER = { memberId: "", instanceId: null, generation: -1 };

export async function getGroupOffsets(
  app: HttpAppContext,
  exchange: Exchange,
  path: PathParameters,
): Promise<Response> {
  const group = groupOf(path);
  const { topic } = readQuery(exchange.request.url);
  return await respondWithOffsets(app, exchange, { group, topic });
}

/** Validates all offsets first. One invalid offset rejects the entire request, with a JSON pointer for each error. */
export async function putGroupOffsets(
  app: HttpAppContext,
  exchange: Exchange,
  path: PathParameters,
): Promise<Response> {
  const group = groupOf(path);
  const { topic } = readQuery(exchange.request.url);
  const body = await readValidated(app, exchange, putGroupOffsetsBodySchema);
  const offsets = body.offsets.map(({ metadata = "", ...each }): CommitPartition => ({
    ...each,
    metadata,
    leaderEpoch: -1,
  }));
  await app.broker.refreshIfUnknown(offsets.map((each) => each.topic));
  assertStorable(app, offsets);
  const { groups } = app.broker;
  await groups.whenLoaded(group);
  const description = await groups.describe(group);
  if (typeof description === "string") throw groupError(description, group);
  if (description !== null && description.state !== "Empty") throw groupNotEmptyError(description);
  for (const { error } of await groups.commitOffsets(group, NO_MEMBER, offsets)) assertNoGroupError(error, group);
  return await respondWithOffsets(app, exchange, { group, topic });
}

async function respondWithOffsets(
  app: HttpAppContext,
  exchange: Exchange,
  { group, topic }: { readonly group: string; readonly topic: string | undefined },
): Promise<Response> {
  const { groups } = app.broker;
  await groups.whenLoaded(group);
  const description = await groups.describe(group);
  if (description === null) throw groupError("unknown_group", group);
  if (typeof description === "string") throw groupError(description, group);
  const fetched = await groups.fetchOffsets(group, null);
  assertNoGroupError(fetched.error, group);
  const lags = (await groups.lags(group)).filter((each) => topic === undefined || each.topic === topic);
  const lagsMs = await groups.lagsMs(lags);
  const ends = new Map(lags.map((each, at) => [`${each.topic}-${each.partition}`, { ...each, lagMs: lagsMs[at]! }]));
  const offsets = fetched.offsets.filter((each) => topic === undefined || each.topic === topic).map((each) => {
    const { offset, metadata, commitTimestampMs } = each.committed!;
    const partitionLag = ends.get(`${each.topic}-${each.partition}`);
    return {
      topic: each.topic,
      partition: each.partition,
      offset,
      metadata,
      timestamp: commitTimestampMs,
      ...(partitionLag === undefined
        ? {}
        : { end: partitionLag.end, lag: partitionLag.lag, advancedAt: partitionLag.advancedMs }),
      ...(partitionLag === undefined || partitionLag.lagMs === null ? {} : { lagMs: partitionLag.lagMs }),
    };
  });
  return respond(exchange, 200, { group, state: description.state, offsets });
}

function groupNotEmptyError({ groupId, members, leases }: GroupDescription): SentinelError {
  const count = leases.filter(({ state }) => state === "leased").length;
  const users = count > 0 ? `${count} HTTP leases` : `${members.length} Kafka members`;
  return new SentinelError("group_not_empty", `Cannot set offsets: group ${groupId} has ${users}. Stop them first`);
}

/** Throws if any partition does not exist or any metadata is too large. */
function assertStorable(app: HttpAppContext, offsets: readonly CommitPartition[]): void {
  const errors: FieldError[] = [];
  let code: "unknown_partition" | "offset_metadata_too_large" = "unknown_partition";
  offsets.forEach(({ topic, partition, metadata }, at) => {
    const count = app.broker.partitionCount(topic);
    if (count === null || partition >= count) {
      errors.push({ pointer: `/offsets/${at}`, detail: `Partition ${partition} of topic ${topic} does not exist` });
    } else if (utf8Bytes(metadata) > LIMITS.offsetMetadataBytesMax) {
      if (errors.length === 0) code = "offset_metadata_too_large";
      const detail = `Offset metadata exceeds the limit of ${LIMITS.offsetMetadataBytesMax} bytes`;
      errors.push({ pointer: `/offsets/${at}/metadata`, detail });
    }
  });
  if (errors.length > 0) throw new SentinelError(code, errors[0]!.detail, { errors });
}

/** Returns the validated group id from the path. */
export function groupOf(path: PathParameters): string {
  const group = path["group"] ?? "";
  if (group === "" || utf8Bytes(group) > LIMITS.groupNameBytesMax) {
    throw new SentinelError("invalid_group_id", `Group id must be 1 to ${LIMITS.groupNameBytesMax} bytes long`);
  }
  return group;
}

export async function listGroups(app: HttpAppContext, exchange: Exchange): Promise<Response> {
  const query = readPageQuery(exchange.request.url);
  const after = query.pageToken === undefined ? null : decodePageToken(query.pageToken);
  const limit = Math.min(query.limit, app.limits.httpPageGroupsMax);
  const { error, groups } = await app.broker.groups.list();
  assertNoGroupError(error, "");
  const rest = after === null ? groups : groups.filter(({ groupId }) => groupId > after);
  const rows = await Promise.all(
    rest.slice(0, limit).map(async ({ groupId, type = "classic", state, protocolType }): Promise<CborInput> => ({
      group: groupId,
      type,
      state,
      protocolType,
      ...await summarizeGroup(app.broker.groups, groupId),
    })),
  );
  const last = rest.length > limit ? rest[limit - 1] : undefined;
  const next = last === undefined ? {} : { nextPageToken: encodeBase64Url(encodeUtf8(last.groupId.toWellFormed())!) };
  return respond(exchange, 200, { groups: rows, ...next });
}

async function summarizeGroup(groups: GroupsApi, groupId: string): Promise<{ readonly [key: string]: CborInput }> {
  const [description, lags] = await Promise.all([groups.describe(groupId), groups.lags(groupId)]);
  const isQueue = typeof description !== "string" && description?.isQueue === true;
  const status = isQueue ? await groups.queues.status(groupId) : null;
  const members = description === null || typeof description === "string" ? 0 : description.members.length;
  return {
    members,
    topics: [...new Set(lags.map(({ topic }) => topic))],
    lag: lags.reduce((sum, { lag }) => sum + lag, 0),
    ...lastAdvance(lags),
    ...(status === null ? {} : encodeQueueSummary(status)),
  };
}

export async function getGroup(app: HttpAppContext, exchange: Exchange, path: PathParameters): Promise<Response> {
  readNoQuery(exchange.request.url);
  return await respondWithGroup(app, exchange, groupOf(path));
}

export async function deleteGroup(app: HttpAppContext, exchange: Exchange, path: PathParameters): Promise<Response> {
  const group = groupOf(path);
  readNoQuery(exchange.request.url);
  await app.broker.groups.whenLoaded(group);
  assertNoGroupError(await app.broker.groups.delete(group, "delete"), group);
  return new Response(null, { status: 204, headers: commonHeaders(exchange) });
}

export async function respondWithGroup(app: HttpAppContext, exchange: Exchange, group: string): Promise<Response> {
  const { groups } = app.broker;
  const { error } = await groups.list();
  if (error !== null) await groups.whenLoaded(group);
  const description = await groups.describe(group);
  if (description === null) throw groupError("unknown_group", group);
  if (typeof description === "string") throw groupError(description, group);
  const { type = "classic", state, generation, protocolType, protocol, leader } = description;
  const lags = await groups.lags(group);
  const members = description.members.map(({ memberId, instanceId, clientId, clientHost, partitions, consumer }) => {
    const own = lags.filter((lag) =>
      partitions.some(({ topic, partition }) => topic === lag.topic && partition === lag.partition)
    );
    return {
      memberId,
      instanceId,
      clientId,
      // Kafka formats the client host with a leading slash.
      host: clientHost.replace(/^\//, ""),
      type: consumer?.isClassic ? "classic" : type,
      partitions: partitions.map(({ topic, partition }) => ({ topic, partition })),
      ...lastAdvance(own),
    };
  });
  const leases = description.leases.map((lease) => ({ ...lease }));
  const status = description.isQueue === true ? await groups.queues.status(group) : null;
  const queue = status === null ? {} : encodeQueue(status);
  return respond(exchange, 200, {
    group,
    type,
    state,
    generation,
    protocolType,
    protocol,
    leader,
    members,
    leases,
    ...queue,
  });
}

function lastAdvance(lags: readonly GroupLag[]): { readonly advancedAt?: number } {
  if (lags.length === 0) return {};
  return { advancedAt: lags.reduce((last, { advancedMs }) => Math.max(last, advancedMs), 0) };
}

/** Decodes a page token, which holds the last group id of the previous page. */
function decodePageToken(token: string): string {
  const bytes = decodeBase64Url(token);
  const name = bytes === null ? null : decodeUtf8(bytes);
  if (name !== null) return name;
  throw new SentinelError(
    "invalid_parameter",
    `Invalid pageToken ${JSON.stringify(token.slice(0, 100))}`,
  );
}
