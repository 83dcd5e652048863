/** `GET …/search`: returns the newest records of a topic, optionally filtered by substring. */
import { z } from "zod";
import { SentinelError } from "../base/errors.ts";
import type { Offset, PartitionId } from "../base/ids.ts";
import { LIMITS } from "../base/limits.ts";
import type { CborInput } from "../cbor/encode_cbor.ts";
import { assertTopicId } from "../partitions/topic_registry.ts";
import type { PartitionState, StartOffset, TopicDescription } from "../partitions/types.ts";
import { decodeCursor, encodeCursor } from "./cursor.ts";
import { type Exchange, respond } from "./exchange.ts";
import { type HttpAppContext, type PathParameters, topicOf } from "./http_app_context.ts";
import { encodeRecord } from "./page_encoding.ts";
import { type FoundRecord, PartitionScan } from "./partition_scan.ts";
import { problemOf } from "./problem.ts";
import { queryReader } from "./query.ts";
import { RecordFilter } from "./record_filter.ts";
import { searchRecords } from "./record_search.ts";
import { integerText, partitionText, problemSchema, storedRecordSchema } from "./schemas.ts";
import { assertReadable } from "./topic_reader.ts";

const searchText = z.string().max(LIMITS.httpSearchTextCharsMax).optional();
const offsetOrTime = z.string().regex(/^@?(0|[1-9][0-9]{0,14})$/, "must be an offset, or @ followed by a timestamp");

export const searchQuerySchema = z.lazy(() =>
  z.strictObject({
    text: searchText.describe("Substring of the key or the value. Case-insensitive for ASCII letters"),
    key: searchText.describe("Substring of the key"),
    value: searchText.describe("Substring of the value"),
    partition: partitionText.optional().describe("Search only this partition"),
    from: offsetOrTime.optional().describe("Lower bound, inclusive: an offset, or @ and a Unix time in milliseconds"),
    to: offsetOrTime.optional().describe("Upper bound, exclusive: an offset, or @ and a Unix time in milliseconds"),
    before: z.string().optional().describe("Continue with older records. Pass `before` from the previous response"),
    after: z.string().optional().describe("Search only newer records. Pass `after` from an earlier response"),
    limit: integerText(1, LIMITS.httpReadRecordsMax).default(LIMITS.httpReadRecordsDefault),
    preview: integerText(0, LIMITS.httpSearchPreviewBytesMax).default(LIMITS.httpSearchPreviewBytesDefault).describe(
      "Truncate each value to this many bytes",
    ),
  })
);

export const searchResponseSchema = z.lazy(() =>
  z.object({
    records: z.array(
      storedRecordSchema.unwrap().extend({
        valueBytes: z.number().int().optional().describe("Size of the full value. Present if the value was truncated"),
      }),
    ).describe("Newest first"),
    before: z.string().optional().describe("Cursor for older records. Absent if the search is complete"),
    after: z.string().describe("Cursor for records appended after this search"),
    searched: z.object({ records: z.number().int(), bytes: z.number().int() }),
    problems: z.array(problemSchema).optional().describe("Errors for partitions that could not be read"),
  })
);

const readQuery = queryReader(searchQuerySchema);
type SearchQuery = ReturnType<typeof readQuery>;

/** Bytes read per search step: large enough to be efficient, and small enough not to delay other requests. */
const WINDOW_BYTES = 512 * 1024;

export async function searchTopic(app: HttpAppContext, exchange: Exchange, path: PathParameters): Promise<Response> {
  const topic = topicOf(path);
  const query = readQuery(exchange.request.url);
  app.broker.security.authorize("read", "topic", topic);
  const description = app.broker.describeTopic(topic);
  if (description === null) throw new SentinelError("unknown_topic", `Topic ${topic} does not exist`);
  app.admission.beginSearch(exchange.reservation);
  const windowBytes = app.memory.reserve(WINDOW_BYTES);
  try {
    const [states = []] = await app.broker.partitionStates([topic]);
    return await search(app, exchange, { description, states, query, windowBytes });
  } finally {
    app.memory.release(windowBytes);
    app.admission.endSearch(exchange.reservation);
  }
}

interface Search {
  readonly description: TopicDescription;
  readonly states: readonly PartitionState[];
  readonly query: SearchQuery;
  readonly windowBytes: number;
}

async function search(app: HttpAppContext, exchange: Exchange, search: Search): Promise<Response> {
  const { description, states, query, windowBytes } = search;
  const searched = partitionsOf(app, description.name, states, query);
  const recordsMax = Math.min(query.limit, app.limits.httpReadRecordsMax);
  const filter = new RecordFilter({ ...query, previewBytes: query.preview });
  const before = parsePositions(description, "before", query.before);
  const after = parsePositions(description, "after", query.after);
  const problems: SentinelError[] = [];
  const scans: PartitionScan[] = [];
  for (const partition of searched) {
    if (partition.offline !== undefined) {
      problems.push(
        new SentinelError("storage_error", partition.offline, { details: { partition: partition.partition } }),
      );
      continue;
    }
    const { name: topic, topicId } = description;
    const range = { topic, topicId, partition: partition.partition, ...await boundsOf(app, topic, partition, query) };
    const from = Math.max(range.from, after(partition.partition, 0));
    const to = Math.min(range.to, before(partition.partition, Infinity));
    const windowOffsets = filter.matchesAll
      ? Math.ceil(recordsMax / searched.length) + 1
      : Math.ceil(windowBytes * (partition.highWatermark - partition.start + 1) / (partition.bytes + 1));
    scans.push(new PartitionScan(app, { ...range, from, to, windowOffsets }, filter, windowBytes));
  }
  const { records, positions, hasMore } = await searchRecords(app, scans, {
    recordsMax,
    signal: exchange.request.signal,
  });
  if (records.length > 0) app.broker.security.authorize("read", "topic", description.name);
  for (const { problem } of scans) if (problem !== null) problems.push(problem);
  if (records.length === 0 && problems.length === searched.length && problems.length > 0) throw problems[0]!;
  const ends = new Map(
    searched.map(({ partition, highWatermark, lastStable }) => [partition, lastStable ?? highWatermark]),
  );
  return respond(exchange, 200, {
    records: records.map((found) => encodeMatch(found, exchange)),
    ...(hasMore ? { before: cursorText(description, query, positions) } : {}),
    after: cursorText(description, query, ends),
    searched: {
      records: scans.reduce((sum, { readRecords }) => sum + readRecords, 0),
      bytes: scans.reduce((sum, { readBytes }) => sum + readBytes, 0),
    },
    ...(problems.length === 0 ? {} : { problems: problems.map((problem) => problemOf(problem, exchange.id)) }),
  });
}

function encodeMatch(found: FoundRecord, exchange: Exchange): CborInput {
  const encoded = encodeRecord(found, exchange) as { readonly [key: string]: CborInput };
  const isTruncated = found.valueBytes > (found.record.value?.length ?? 0);
  return isTruncated ? { ...encoded, valueBytes: found.valueBytes } : encoded;
}

function partitionsOf(
  app: HttpAppContext,
  name: string,
  partitions: readonly PartitionState[],
  query: SearchQuery,
): readonly PartitionState[] {
  if (query.partition === undefined) {
    assertReadable(app, name, partitions.length);
    return partitions;
  }
  const partition = partitions[query.partition];
  if (partition !== undefined) return [partition];
  throw new SentinelError(
    "unknown_partition",
    `Partition ${query.partition} of topic ${name} does not exist (partition count: ${partitions.length})`,
  );
}

/** Resolves `from` and `to` to offsets in one partition, looking up timestamps if necessary. */
async function boundsOf(
  app: HttpAppContext,
  topic: string,
  { partition, start, highWatermark, lastStable = highWatermark }: PartitionState,
  { from, to }: SearchQuery,
): Promise<{ readonly from: Offset; readonly to: Offset }> {
  const offsetOf = async (position: string): Promise<Offset> =>
    position.startsWith("@")
      ? (await app.broker.offsetFor(topic, partition, Number(position.slice(1)))).offset
      : Number(position);
  return {
    from: from === undefined ? start : Math.max(start, await offsetOf(from)),
    to: to === undefined ? lastStable : Math.min(lastStable, await offsetOf(to)),
  };
}

/** Decodes a cursor into a lookup function, which returns `otherwise` for partitions that are not in the cursor. */
function parsePositions(
  { name, topicId }: TopicDescription,
  parameter: string,
  text: string | undefined,
): (partition: PartitionId, otherwise: Offset) => Offset {
  if (text === undefined) return (_partition, otherwise) => otherwise;
  const cursor = decodeCursor(text);
  if (cursor === null) {
    const detail = `Parameter ${parameter} is not a valid cursor: ${JSON.stringify(text.slice(0, 100))}`;
    throw new SentinelError("invalid_parameter", detail);
  }
  assertTopicId(name, topicId, cursor.topicId);
  return (partition, otherwise) => {
    if (cursor.kind === "partition") return cursor.partition === partition ? cursor.offset : otherwise;
    const offset: StartOffset | undefined = cursor.offsets[partition];
    return typeof offset === "number" ? offset : otherwise;
  };
}

function cursorText(
  { topicId, partitions }: TopicDescription,
  { partition }: SearchQuery,
  positions: ReadonlyMap<PartitionId, Offset>,
): string {
  if (partition !== undefined) {
    return encodeCursor({ kind: "partition", topicId, partition, offset: positions.get(partition) ?? 0 });
  }
  const offsets = partitions.map((each) => positions.get(each.partition) ?? "earliest");
  return encodeCursor({ kind: "all", topicId, first: 0, offsets });
}
