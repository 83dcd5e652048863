/** Routes that list, create, describe, update and delete topics. */
import type { z } from "zod";
import { SentinelError } from "../base/errors.ts";
import { validateDocument } from "../base/validate.ts";
import { mayDescribeConfig, withVisibleConfig } from "../broker/visible_config.ts";
import { decodeBase64, encodeBase64Url } from "../bytes/base64.ts";
import { decodeUtf8, encodeUtf8 } from "../bytes/utf8.ts";
import type { CborInput } from "../cbor/encode_cbor.ts";
import { isTiered, normalizeTopicConfig, REMOTE_STORAGE } from "../metadata/topic_config.ts";
import { topicsWithStates, withPartitionStates } from "../partitions/describe_topic.ts";
import type { CreateTopicOptions, TopicDescription, TopicWithState } from "../partitions/types.ts";
import { commonHeaders, type Exchange, respond } from "./exchange.ts";
import { type HttpAppContext, type PathParameters, topicOf } from "./http_app_context.ts";
import { queryReader } from "./query.ts";
import { readDocument, REPORTED_ERRORS_MAX } from "./request_body.ts";
import { alterTopicBodySchema, createTopicBodySchema, noQuerySchema, pageQuerySchema, TOPIC_NAME } from "./schemas.ts";

const readPageQuery = queryReader(pageQuerySchema);
const readNoQuery = queryReader(noQuerySchema);

/** Returns one page of topic names in sorted order, and the token of the next page if there is one. */
export function topicPage(
  app: HttpAppContext,
  url: string,
): { readonly names: readonly string[]; readonly next: { readonly nextPageToken?: string } } {
  const query = readPageQuery(url);
  const after = query.pageToken === undefined ? "" : decodePageToken(query.pageToken);
  const limit = Math.min(query.limit, app.limits.httpPageTopicsMax);
  const names: string[] = [];
  for (const name of app.broker.topicNames()) {
    if (name <= after) continue;
    if (names.length === limit) return { names, next: { nextPageToken: encodeBase64Url(encodeUtf8(names.at(-1)!)!) } };
    names.push(name);
  }
  return { names, next: {} };
}

export async function listTopics(app: HttpAppContext, exchange: Exchange): Promise<Response> {
  const { names, next } = topicPage(app, exchange.request.url);
  return respond(exchange, 200, { topics: await topicRows(app, names), ...next });
}

/** Summarizes the named topics, skipping those that no longer exist. */
export async function topicRows({ broker }: HttpAppContext, names: readonly string[]): Promise<CborInput[]> {
  const known = names.map((name) => broker.describeTopic(name)).filter((topic) => topic !== null);
  return (await topicsWithStates(broker, known)).map((topic) => ({ ...topicRow(topic) }));
}

export async function getTopic(app: HttpAppContext, exchange: Exchange, path: PathParameters): Promise<Response> {
  const topic = topicOf(path);
  readNoQuery(exchange.request.url);
  const description = app.broker.describeTopic(topic);
  if (description === null) throw new SentinelError("unknown_topic", `Topic ${topic} does not exist`);
  return respond(
    exchange,
    200,
    encodeTopic(withVisibleConfig(app.broker, await withPartitionStates(app.broker, description))),
  );
}

/** Returns every config of the topic, including those that have their default value. */
export function getTopicConfig(app: HttpAppContext, exchange: Exchange, path: PathParameters): Response {
  const topic = topicOf(path);
  readNoQuery(exchange.request.url);
  const entries = app.broker.describeTopicConfig(topic);
  if (entries === null) throw new SentinelError("unknown_topic", `Topic ${topic} does not exist`);
  const settings = entries.map(({ name, value, source, documentation }) => ({ name, value, source, documentation }));
  return respond(exchange, 200, { settings });
}

/**
 * Responds with 201 for a new topic, or 200 if an identical one exists. Throws `topic_exists` if a different one does.
 */
export async function putTopic(app: HttpAppContext, exchange: Exchange, path: PathParameters): Promise<Response> {
  const topic = topicOf(path);
  readNoQuery(exchange.request.url);
  const body = await readTopicBody(app, exchange, createTopicBodySchema);
  const options: CreateTopicOptions = withoutUndefined(body);
  try {
    const created = await app.broker.createTopic(topic, options);
    return respond(exchange, 201, encodeTopic(created), { location: `/v1/topics/${topic}` });
  } catch (thrown) {
    if (!(thrown instanceof SentinelError) || thrown.code !== "topic_exists") throw thrown;
    await app.broker.refreshIfUnknown([topic]);
    const existing = app.broker.describeTopic(topic);
    if (existing === null) {
      throw new SentinelError("not_leader", `Topic ${topic} was created or deleted concurrently. Retry the request`);
    }
    const difference = differenceBetween(app, existing, options);
    if (difference === null) {
      return respond(
        exchange,
        200,
        encodeTopic(withVisibleConfig(app.broker, await withPartitionStates(app.broker, existing))),
      );
    }
    throw new SentinelError("topic_exists", `Topic ${topic} already exists with different settings: ${difference}`);
  }
}

export async function patchTopic(app: HttpAppContext, exchange: Exchange, path: PathParameters): Promise<Response> {
  const topic = topicOf(path);
  readNoQuery(exchange.request.url);
  const change = await readTopicBody(app, exchange, alterTopicBodySchema);
  const altered = await app.broker.alterTopic(topic, withoutUndefined(change));
  return respond(exchange, 200, encodeTopic(withVisibleConfig(app.broker, altered)));
}

export async function deleteTopic(app: HttpAppContext, exchange: Exchange, path: PathParameters): Promise<Response> {
  const topic = topicOf(path);
  readNoQuery(exchange.request.url);
  await app.broker.deleteTopic(topic);
  return new Response(null, { status: 204, headers: commonHeaders(exchange) });
}

/** Reads and validates the body. An empty body selects the defaults. */
async function readTopicBody<Schema extends z.ZodType>(
  app: HttpAppContext,
  exchange: Exchange,
  schema: Schema,
): Promise<z.output<Schema>> {
  const { value, bytes } = await readDocument(app, exchange, { isOptional: true });
  const config = typeof value === "object" && value !== null ? (value as { config?: unknown }).config : undefined;
  if (typeof config === "object" && config !== null && Object.hasOwn(config, "__proto__")) {
    // The schema would drop this key silently.
    throw new SentinelError("invalid_config", "Unknown config __proto__");
  }
  const parsed = validateDocument(schema, value, bytes.length, REPORTED_ERRORS_MAX);
  if ("data" in parsed) return parsed.data;
  const errors = parsed.issues.map((issue) => ({
    pointer: issue.path.map((name) => `/${name.replaceAll("~", "~0").replaceAll("/", "~1")}`).join(""),
    detail: issue.message,
  }));
  const code = parsed.issues[0]!.path[0] === "config" ? "invalid_config" : "invalid_parameter";
  throw new SentinelError(code, `Invalid topic settings: ${errors[0]!.pointer} ${errors[0]!.detail}`, { errors });
}

/** Removes properties that are undefined, because the broker's option types require them to be absent. */
function withoutUndefined<Value extends object>(
  value: Value,
): { [Key in keyof Value]: Exclude<Value[Key], undefined> } {
  return Object.fromEntries(Object.entries(value).filter(([, field]) => field !== undefined)) as {
    [Key in keyof Value]: Exclude<Value[Key], undefined>;
  };
}

/** Describes the first difference from the existing topic, or returns null. Omitted fields are not compared. */
function differenceBetween(
  app: HttpAppContext,
  existing: TopicDescription,
  requested: CreateTopicOptions,
): string | null {
  const count = existing.partitions.length;
  if (requested.partitions !== undefined && requested.partitions !== -1 && requested.partitions !== count) {
    return `it has ${count} partitions, not ${requested.partitions}`;
  }
  const replicas = existing.partitions[0]?.replicas.length ?? 1;
  if (requested.replicas !== undefined && requested.replicas !== -1 && requested.replicas !== replicas) {
    return `it has ${replicas} replicas, not ${requested.replicas}`;
  }
  if (requested.config === undefined) return null;
  // Compare effective values, so that an explicit default equals an absent config. The broker checks the lower bounds.
  const durability = app.durability === "os" || app.durability === "interval" ? app.durability : "fsync";
  const defaults = app.broker.describeConfig({});
  const engine = defaults.find(({ name }) => name === "storage.engine")?.value === "lsm" ? "lsm" : "log";
  const config = normalizeTopicConfig(requested.config, { durability, engine, segmentBytesMin: 0, hasBucket: true });
  for (const name of new Set([...Object.keys(existing.config), ...Object.keys(config)])) {
    const [actual, expected] = [existing.config[name], config[name]];
    // A broker with tiered storage sets this config automatically.
    if (name === REMOTE_STORAGE && (expected === undefined || expected === String(isTiered(existing)))) continue;
    const fallback = defaults.find((entry) => entry.name === name)?.value;
    if ((actual ?? fallback) !== (expected ?? fallback)) {
      if (!mayDescribeConfig(app.broker, existing.name)) return "its config differs";
      return `its ${name} is ${actual ?? "the default"}, not ${expected ?? "the default"}`;
    }
  }
  return null;
}

function encodeTopic({ name, topicId, config, partitions }: TopicWithState): CborInput {
  return {
    name,
    topicId,
    config: { ...config },
    partitions: partitions.map((
      { partition, leader, epoch, replicas, isr, start, end, highWatermark, lastStable, bytes, offline, damaged },
    ) => ({
      partition,
      leader: leader ?? -1,
      epoch,
      replicas,
      isr,
      start,
      end,
      highWatermark,
      ...(lastStable === undefined ? {} : { lastStable }),
      bytes,
      ...(offline === undefined ? {} : { offline }),
      ...(damaged === undefined ? {} : { corruption: damaged }),
    })),
  };
}

/** Decodes a page token, which holds the last topic name of the previous page. */
function decodePageToken(token: string): string {
  const bytes = token.length > 400 ? null : decodeBase64(token);
  const name = bytes === null ? null : decodeUtf8(bytes);
  if (name !== null && TOPIC_NAME.test(name)) return name;
  throw new SentinelError(
    "invalid_parameter",
    `Invalid pageToken ${JSON.stringify(token.slice(0, 100))}`,
  );
}

/** The summary of a topic in the topic list. */
export interface TopicRow {
  readonly name: string;
  readonly topicId: string;
  readonly partitions: number;
  /** The number of offsets from the log start to the high watermark, including those removed by compaction. */
  readonly records: number;
  readonly bytes: number;
  /** The sum of the high watermarks. Increases by one for each record written. */
  readonly end: number;
  /** The number of offline, corrupt or under-replicated partitions. */
  readonly unhealthy: number;
  /** The number of unhealthy partitions that are only under-replicated. */
  readonly underReplicated: number;
}

function topicRow({ name, topicId, partitions }: TopicWithState): TopicRow {
  let records = 0;
  let bytes = 0;
  let end = 0;
  let offlineOrCorrupt = 0;
  let underReplicated = 0;
  for (const partition of partitions) {
    records += partition.highWatermark - partition.start;
    bytes += partition.bytes;
    end += partition.highWatermark;
    if (partition.offline !== undefined || partition.damaged !== undefined) offlineOrCorrupt += 1;
    else if (partition.isr.length < partition.replicas.length) underReplicated += 1;
  }
  return {
    name,
    topicId,
    partitions: partitions.length,
    records,
    bytes,
    end,
    unhealthy: offlineOrCorrupt + underReplicated,
    underReplicated,
  };
}
