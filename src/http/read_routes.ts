/** `GET …/records` for one partition or an entire topic, as a single page, a long poll or a stream. */
import { SentinelError } from "../base/errors.ts";
import { type Offset, OFFSET_MAX, type PartitionId } from "../base/ids.ts";
import { assertTopicId } from "../partitions/topic_registry.ts";
import type { StartOffset, TopicDescription } from "../partitions/types.ts";
import { type Cursor, decodeCursor, encodeCursor } from "./cursor.ts";
import { commonHeaders, type Exchange, respond } from "./exchange.ts";
import { immutableRangeResponse } from "./etag.ts";
import { type HttpAppContext, type PathParameters, topicOf } from "./http_app_context.ts";
import { pageRecords } from "./page_encoding.ts";
import { problemOf } from "./problem.ts";
import { queryReader } from "./query.ts";
import { streamRecords } from "./record_stream.ts";
import { partitionPathSchema, readAllQuerySchema, readPartitionQuerySchema } from "./schemas.ts";
import { assertReadable, type Page, TopicReader } from "./topic_reader.ts";
import { rawValueResponse } from "./raw_value.ts";

const readPartitionQuery = queryReader(readPartitionQuerySchema);
const readAllQuery = queryReader(readAllQuerySchema);

type ReadQuery = ReturnType<typeof readPartitionQuery>;

export async function readPartition(
  app: HttpAppContext,
  exchange: Exchange,
  path: PathParameters,
): Promise<Response> {
  const topic = topicOf(path);
  const partition = partitionOf(path);
  const query = readPartitionQuery(exchange.request.url);
  const description = describe(app, topic, query.topicId);
  if (partition >= description.partitions.length) {
    throw new SentinelError(
      "unknown_partition",
      `Partition ${partition} of topic ${topic} does not exist (partition count: ${description.partitions.length})`,
    );
  }
  const cursor = cursorOf(exchange, query, description);
  const from = cursor === null
    ? await startOffset(app, topic, partition, query.from ?? "earliest")
    : cursorOffset(cursor, partition);
  const reader = new TopicReader(app, {
    topic,
    topicId: description.topicId,
    positions: new Map([[partition, from]]),
    isPeek: query.peek === "true",
  });
  const cursorText = (): string =>
    encodeCursor({ kind: "partition", topicId: reader.topicId, partition, offset: reader.position(partition) });
  const encodePage = (page: Page) => ({
    ...pageRecords(page, exchange),
    cursor: cursorText(),
    next: reader.position(partition),
    tail: page.tails.get(partition) ?? 0,
  });
  const options = pageOptions(app, exchange, query);
  if (isStream(exchange)) {
    if (hasReadAll(exchange, from, query.to)) {
      return new Response(null, { status: 204, headers: commonHeaders(exchange) });
    }
    return await streamRecords(app, exchange, reader, {
      ...streamOptions(query),
      page: options,
      encodePage,
      cursorText,
    });
  }
  const page = await readOnce(app, exchange, reader, options, query);
  if (exchange.accepted === "value") return rawValueResponse(exchange, page.records[0], { "log-cursor": cursorText() });
  const range = typeof from === "number" && query.to !== undefined ? { partition, from, to: query.to } : null;
  const tail = page.tails.get(partition) ?? 0;
  if (range !== null && range.to <= tail && range.from < range.to && reader.position(partition) >= range.to) {
    return immutableRangeResponse(app, exchange, {
      description,
      range,
      tail,
      isPinned: query.topicId !== undefined,
      body: { ...pageRecords(page, exchange), cursor: cursorText(), next: reader.position(partition) },
    });
  }
  return respond(exchange, 200, encodePage(page));
}

export async function readTopic(app: HttpAppContext, exchange: Exchange, path: PathParameters): Promise<Response> {
  const topic = topicOf(path);
  const query = readAllQuery(exchange.request.url);
  const description = describe(app, topic, query.topicId);
  const count = description.partitions.length;
  assertReadable(app, topic, count);
  const cursor = cursorOf(exchange, query, description);
  const positions = new Map<PartitionId, StartOffset>();
  for (let partition = 0; partition < count; partition++) {
    const start = cursor === null
      ? await startOffset(app, topic, partition, query.from ?? "earliest")
      : cursorOffset(cursor, partition);
    positions.set(partition, start);
  }
  const first = cursor?.kind === "all" ? cursor.first : 0;
  const reader = new TopicReader(app, {
    topic,
    topicId: description.topicId,
    positions,
    readsAllPartitions: true,
    isPeek: query.peek === "true",
    first,
  });
  const cursorText = (): string =>
    encodeCursor({ kind: "all", topicId: reader.topicId, first: reader.first, offsets: reader.positions() });
  const encodePage = (page: Page) => ({
    ...pageRecords(page, exchange),
    cursor: cursorText(),
    tails: Object.fromEntries([...page.tails].sort(([a], [b]) => a - b)),
    ...(page.problems.length === 0 ? {} : { problems: page.problems.map((error) => problemOf(error, exchange.id)) }),
  });
  const options = pageOptions(app, exchange, query);
  if (isStream(exchange)) {
    return await streamRecords(app, exchange, reader, {
      ...streamOptions(query),
      page: options,
      encodePage,
      cursorText,
    });
  }
  const page = await readOnce(app, exchange, reader, options, query);
  if (exchange.accepted === "value") return rawValueResponse(exchange, page.records[0], { "log-cursor": cursorText() });
  return respond(exchange, 200, encodePage(page));
}

/** Reads one page. Long-polls only if no records are available and the request has a `wait` parameter. */
async function readOnce(
  app: HttpAppContext,
  exchange: Exchange,
  reader: TopicReader,
  options: ReturnType<typeof pageOptions>,
  query: ReadQuery,
): Promise<Page> {
  const page = await reader.readPage(options);
  const waitMs = (query.wait ?? 0) * 1_000;
  if (page.records.length > 0 || waitMs === 0 || exchange.isHead || app.admission.isStopping) return page;
  app.admission.beginWait(exchange.reservation, () => reader.cancel());
  exchange.context.keepOpen();
  const signal = exchange.request.signal;
  const cancel = (): void => reader.cancel();
  signal.addEventListener("abort", cancel, { once: true });
  if (signal.aborted) cancel();
  try {
    return await reader.readPage({ ...options, waitMs });
  } finally {
    signal.removeEventListener("abort", cancel);
  }
}

function pageOptions(app: HttpAppContext, exchange: Exchange, query: ReadQuery) {
  const recordsMax = Math.min(query.limit ?? app.limits.httpReadRecordsDefault, app.limits.httpReadRecordsMax);
  const options = {
    recordsMax: exchange.accepted === "value" ? 1 : recordsMax,
    maxBytes: query.maxBytes,
    waitMs: 0,
    clamp: query.clamp === "true",
  };
  return query.to === undefined ? options : { ...options, to: query.to };
}

function streamOptions({ limit, wait, cursors }: ReadQuery) {
  return {
    recordsMax: limit ?? Infinity,
    idleMsMax: wait === undefined ? Infinity : wait * 1_000,
    hasCursors: cursors === "true",
  };
}

/**
 * Whether a reconnecting EventSource has already read up to `to`. An EventSource reconnects whenever its stream ends,
 * and only a 204 stops it (HTML §9.2.3).
 */
function hasReadAll(exchange: Exchange, from: StartOffset, to: Offset | undefined): boolean {
  const isReconnect = exchange.request.headers.get("last-event-id") !== null;
  return isReconnect && to !== undefined && typeof from === "number" && from >= to;
}

function isStream({ accepted }: Exchange): boolean {
  return accepted !== "json" && accepted !== "cbor" && accepted !== "value";
}

function partitionOf(path: PathParameters): PartitionId {
  const text = path["partition"] ?? "";
  const parsed = partitionPathSchema.safeParse(text);
  if (parsed.success) return parsed.data;
  throw new SentinelError("unknown_partition", `Invalid partition number ${JSON.stringify(text.slice(0, 100))}`);
}

/** Describes the topic. Throws if it does not exist, or if `topicId` is given and refers to another incarnation. */
function describe(app: HttpAppContext, topic: string, topicId: string | undefined): TopicDescription {
  // Check Read first, so that a denial names the permission that the client needs.
  app.broker.security.authorize("read", "topic", topic);
  const description = app.broker.describeTopic(topic);
  if (description === null) throw new SentinelError("unknown_topic", `Topic ${topic} does not exist`);
  assertTopicId(topic, description.topicId, topicId);
  return description;
}

/**
 * Returns the request's cursor, if any. `Last-Event-ID` takes precedence, because a stream reconnects with its original
 * URL.
 */
function cursorOf(exchange: Exchange, query: ReadQuery, description: TopicDescription): Cursor | null {
  const lastEventId = isStream(exchange) ? exchange.request.headers.get("last-event-id") : null;
  const text = lastEventId ?? query.cursor;
  if (text === undefined) return null;
  const cursor = decodeCursor(text);
  if (cursor === null) {
    const name = lastEventId === null ? "Parameter cursor" : "Last-Event-ID";
    throw new SentinelError(
      "invalid_parameter",
      `${name} is not a valid cursor: ${JSON.stringify(text.slice(0, 100))}`,
    );
  }
  assertTopicId(description.name, description.topicId, cursor.topicId);
  const last = cursor.kind === "partition" ? cursor.partition : Math.max(cursor.first, cursor.offsets.length - 1);
  if (last >= description.partitions.length) {
    throw new SentinelError("invalid_parameter", `The cursor refers to partition ${last}, which does not exist`);
  }
  return cursor;
}

/** A partition that is missing from the cursor (added later, or not read before) is read from the earliest offset. */
function cursorOffset(cursor: Cursor, partition: PartitionId): StartOffset {
  if (cursor.kind === "all") return cursor.offsets[partition] ?? "earliest";
  return cursor.partition === partition ? cursor.offset : "earliest";
}

async function startOffset(
  app: HttpAppContext,
  topic: string,
  partition: PartitionId,
  from: string,
): Promise<StartOffset> {
  if (from === "earliest" || from === "latest") return from;
  const number = Number(from.startsWith("@") ? from.slice(1) : from);
  if (number > OFFSET_MAX) {
    throw new SentinelError("invalid_parameter", `Parameter from is ${from}, which exceeds the limit of ${OFFSET_MAX}`);
  }
  return from.startsWith("@") ? (await app.broker.offsetFor(topic, partition, number)).offset : number;
}
