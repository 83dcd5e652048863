/** Topics: list, make, show, change, remove. */
import type { z } from "zod";
import { SentinelError } from "../base/errors.ts";
import { decodeBase64, encodeBase64Url } from "../bytes/base64.ts";
import { decodeUtf8, encodeUtf8 } from "../bytes/utf8.ts";
import type { CborInput } from "../cbor/encode_cbor.ts";
import { isInBucket, normalizeTopicConfig, REMOTE_STORAGE } from "../metadata/topic_config.ts";
import { wholeTopics, withPartitionStates } from "../partitions/describe_topic.ts";
import type { CreateTopicOptions, TopicDescription, TopicWithState } from "../partitions/types.ts";
import { commonHeaders, type Exchange, respond } from "./exchange.ts";
import { type HttpAppContext, type PathParameters, topicOf } from "./http_app_context.ts";
import { queryReader } from "./query.ts";
import { readDocument } from "./request_body.ts";
import { alterTopicBodySchema, createTopicBodySchema, noQuerySchema, pageQuerySchema, TOPIC_NAME } from "./schemas.ts";

const readPageQuery = queryReader(pageQuerySchema);
const readNoQuery = queryReader(noQuerySchema);

/** The topics of one page, in order of their names, and the token of the next page if there is one. */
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

/** Without those that do not exist any more. */
export async function topicRows({ broker }: HttpAppContext, names: readonly string[]): Promise<CborInput[]> {
  const known = names.map((name) => broker.describeTopic(name)).filter((topic) => topic !== null);
  return (await wholeTopics(broker, known)).map((topic) => ({ ...topicRow(topic) }));
}

export async function getTopic(app: HttpAppContext, exchange: Exchange, path: PathParameters): Promise<Response> {
  const topic = topicOf(path);
  readNoQuery(exchange.request.url);
  const description = app.broker.describeTopic(topic);
  if (description === null) throw new SentinelError("unknown_topic", `Topic ${topic} does not exist`);
  return respond(exchange, 200, topicForm(await withPartitionStates(app.broker, description)));
}

/** Every setting that the topic has, also those that it leaves at their defaults. */
export function getTopicConfig(app: HttpAppContext, exchange: Exchange, path: PathParameters): Response {
  const topic = topicOf(path);
  readNoQuery(exchange.request.url);
  const entries = app.broker.describeTopicConfig(topic);
  if (entries === null) throw new SentinelError("unknown_topic", `Topic ${topic} does not exist`);
  const settings = entries.map(({ name, value, source, documentation }) => ({ name, value, source, documentation }));
  return respond(exchange, 200, { settings });
}

/** 201 for a new topic, 200 when there is one and it is what was asked for, else `topic_exists`. */
export async function putTopic(app: HttpAppContext, exchange: Exchange, path: PathParameters): Promise<Response> {
  const topic = topicOf(path);
  readNoQuery(exchange.request.url);
  const wanted = await readTopicBody(app, exchange, createTopicBodySchema);
  const options: CreateTopicOptions = withoutUndefined(wanted);
  try {
    const made = await app.broker.createTopic(topic, options);
    return respond(exchange, 201, topicForm(made), { location: `/v1/topics/${topic}` });
  } catch (thrown) {
    if (!(thrown instanceof SentinelError) || thrown.code !== "topic_exists") throw thrown;
    await app.broker.refreshIfUnknown([topic]);
    const existing = app.broker.describeTopic(topic);
    if (existing === null) {
      throw new SentinelError("not_leader", `Topic ${topic} was just made or deleted by another request; ask again`);
    }
    const difference = differenceBetween(app, existing, options);
    if (difference === null) return respond(exchange, 200, topicForm(await withPartitionStates(app.broker, existing)));
    throw new SentinelError("topic_exists", `Topic ${topic} exists and is another: ${difference}`);
  }
}

export async function patchTopic(app: HttpAppContext, exchange: Exchange, path: PathParameters): Promise<Response> {
  const topic = topicOf(path);
  readNoQuery(exchange.request.url);
  const change = await readTopicBody(app, exchange, alterTopicBodySchema);
  return respond(exchange, 200, topicForm(await app.broker.alterTopic(topic, withoutUndefined(change))));
}

export async function deleteTopic(app: HttpAppContext, exchange: Exchange, path: PathParameters): Promise<Response> {
  const topic = topicOf(path);
  readNoQuery(exchange.request.url);
  await app.broker.deleteTopic(topic);
  app.onTopicDeleted?.(topic, `${exchange.context.peer} over HTTP`);
  return new Response(null, { status: 204, headers: commonHeaders(exchange) });
}

/** No body at all asks for the defaults. */
async function readTopicBody<Schema extends z.ZodType>(
  app: HttpAppContext,
  exchange: Exchange,
  schema: Schema,
): Promise<z.output<Schema>> {
  const { value } = await readDocument(app, exchange, { isOptional: true });
  const config = typeof value === "object" && value !== null ? (value as { config?: unknown }).config : undefined;
  if (typeof config === "object" && config !== null && Object.hasOwn(config, "__proto__")) {
    // A schema drops this name without a word.
    throw new SentinelError("invalid_config", "There is no setting __proto__");
  }
  const parsed = schema.safeParse(value);
  if (parsed.success) return parsed.data;
  const errors = parsed.error.issues.map((issue) => ({
    pointer: issue.path.map((name) => `/${String(name).replaceAll("~", "~0").replaceAll("/", "~1")}`).join(""),
    detail: issue.message,
  }));
  const code = parsed.error.issues[0]!.path[0] === "config" ? "invalid_config" : "invalid_parameter";
  throw new SentinelError(code, `The topic is not valid: ${errors[0]!.pointer} ${errors[0]!.detail}`, { errors });
}

/** Optional members that are absent rather than undefined, as the broker's types want them. */
function withoutUndefined<Value extends object>(
  value: Value,
): { [Key in keyof Value]: Exclude<Value[Key], undefined> } {
  return Object.fromEntries(Object.entries(value).filter(([, member]) => member !== undefined)) as {
    [Key in keyof Value]: Exclude<Value[Key], undefined>;
  };
}

/** The difference from an existing topic, or null. Fields that the request leaves out are not compared. */
function differenceBetween(app: HttpAppContext, existing: TopicDescription, wanted: CreateTopicOptions): string | null {
  const count = existing.partitions.length;
  if (wanted.partitions !== undefined && wanted.partitions !== -1 && wanted.partitions !== count) {
    return `it has ${count} partitions, not ${wanted.partitions}`;
  }
  const replicas = existing.partitions[0]?.replicas.length ?? 1;
  if (wanted.replicas !== undefined && wanted.replicas !== -1 && wanted.replicas !== replicas) {
    return `it has ${replicas} replicas, not ${wanted.replicas}`;
  }
  if (wanted.config === undefined) return null;
  // Compare effective values, so that an explicit default equals an absent config. The broker checks the lower bounds.
  const durability = app.durability === "os" || app.durability === "interval" ? app.durability : "fsync";
  const defaults = app.broker.describeConfig({});
  const engine = defaults.find(({ name }) => name === "storage.engine")?.value === "lsm" ? "lsm" : "log";
  const config = normalizeTopicConfig(wanted.config, { durability, engine, segmentBytesMin: 0, hasBucket: true });
  for (const name of new Set([...Object.keys(existing.config), ...Object.keys(config)])) {
    const [is, should] = [existing.config[name], config[name]];
    // A broker with a bucket sets this one by itself.
    if (name === REMOTE_STORAGE && (should === undefined || should === String(isInBucket(existing)))) continue;
    const fallback = defaults.find((entry) => entry.name === name)?.value;
    if ((is ?? fallback) !== (should ?? fallback)) {
      return `its ${name} is ${is ?? "the default"}, not ${should ?? "the default"}`;
    }
  }
  return null;
}

function topicForm({ name, topicId, config, partitions }: TopicWithState): CborInput {
  return {
    name,
    topicId,
    config: { ...config },
    partitions: partitions.map((
      { partition, leader, epoch, replicas, isr, start, end, highWatermark, bytes, offline, damaged },
    ) => ({
      partition,
      leader: leader ?? -1,
      epoch,
      replicas,
      isr,
      start,
      end,
      highWatermark,
      bytes,
      ...(offline === undefined ? {} : { offline }),
      ...(damaged === undefined ? {} : { corruption: damaged }),
    })),
  };
}

/** The last name of the page before, which a token holds. */
function decodePageToken(token: string): string {
  const bytes = token.length > 400 ? null : decodeBase64(token);
  const name = bytes === null ? null : decodeUtf8(bytes);
  if (name !== null && TOPIC_NAME.test(name)) return name;
  throw new SentinelError(
    "invalid_parameter",
    `Parameter pageToken is ${JSON.stringify(token.slice(0, 100))}, which is no page`,
  );
}

/** A topic in a line. */
export interface TopicRow {
  readonly name: string;
  readonly topicId: string;
  readonly partitions: number;
  /** From the start to the high watermark: compaction may have removed some. */
  readonly records: number;
  readonly bytes: number;
  /** Sum of the high watermarks: it grows by each record that is written. */
  readonly end: number;
  /** Partitions that are offline, damaged, or not on all of their replicas. */
  readonly unhealthy: number;
  /** Those of them that only lack replicas: they take and give records. */
  readonly underReplicated: number;
}

function topicRow({ name, topicId, partitions }: TopicWithState): TopicRow {
  let records = 0;
  let bytes = 0;
  let end = 0;
  let unwell = 0;
  let underReplicated = 0;
  for (const partition of partitions) {
    records += partition.highWatermark - partition.start;
    bytes += partition.bytes;
    end += partition.highWatermark;
    if (partition.offline !== undefined || partition.damaged !== undefined) unwell += 1;
    else if (partition.isr.length < partition.replicas.length) underReplicated += 1;
  }
  return {
    name,
    topicId,
    partitions: partitions.length,
    records,
    bytes,
    end,
    unhealthy: unwell + underReplicated,
    underReplicated,
  };
}
