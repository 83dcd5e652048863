/** `GET …/search`: the newest records of a topic, all of them or those that hold a text. */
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
import { recordEncoding } from "./page_encoding.ts";
import { type FoundRecord, PartitionScan } from "./partition_scan.ts";
import { problemOf } from "./problem.ts";
import { queryReader } from "./query.ts";
import { RecordFilter } from "./record_filter.ts";
import { searchRecords } from "./record_search.ts";
import { integerText, partitionText, problemSchema, storedRecordSchema } from "./schemas.ts";
import { assertReadable } from "./topic_reader.ts";

/** The shapes of a search and of its answer. */

const soughtText = z.string().max(LIMITS.httpSearchTextCharsMax).optional();
const place = z.string().regex(/^@?(0|[1-9][0-9]{0,14})$/, "must be an offset, or @ and milliseconds since 1970");

export const searchQuerySchema = z.lazy(() =>
  z.strictObject({
    text: soughtText.describe("What the key or the value holds; the case of ASCII letters does not matter"),
    key: soughtText.describe("What the key holds"),
    value: soughtText.describe("What the value holds"),
    partition: partitionText.optional().describe("Only this partition"),
    from: place.optional().describe("The oldest record: an offset, or @ and milliseconds since 1970"),
    to: place.optional().describe("Where to begin, exclusive: an offset, or @ and milliseconds since 1970"),
    before: z.string().optional().describe("Go on with older records: `before` of the last answer"),
    after: z.string().optional().describe("Only records that have come since: `after` of an earlier answer"),
    limit: integerText(1, LIMITS.httpReadRecordsMax).default(LIMITS.httpReadRecordsDefault),
    preview: integerText(0, LIMITS.httpSearchPreviewBytesMax).default(LIMITS.httpSearchPreviewBytesDefault).describe(
      "Bytes of each value that are shown",
    ),
  })
);

export const searchAnswerSchema = z.lazy(() =>
  z.object({
    records: z.array(
      storedRecordSchema.unwrap().extend({
        valueBytes: z.number().int().optional().describe("Of the whole value, where only its beginning is shown"),
      }),
    ).describe("Newest first"),
    before: z.string().optional().describe("For what is older; absent when all was searched"),
    after: z.string().describe("For what comes from now on"),
    searched: z.object({ records: z.number().int(), bytes: z.number().int() }),
    problems: z.array(problemSchema).optional().describe("Partitions that could not be read"),
  })
);

const readQuery = queryReader(searchQuerySchema);
type SearchQuery = ReturnType<typeof readQuery>;

/** One step of a search: reads are cheap when they are neither small nor hold up others. */
const WINDOW_BYTES = 512 * 1024;

export async function searchTopic(app: HttpAppContext, exchange: Exchange, path: PathParameters): Promise<Response> {
  const topic = topicOf(path);
  const query = readQuery(exchange.request.url);
  const description = app.broker.describeTopic(topic);
  if (description === null) throw new SentinelError("unknown_topic", `Topic ${topic} does not exist`);
  app.admission.beginSearch();
  const windowBytes = app.memory.take(WINDOW_BYTES);
  try {
    const [states = []] = await app.broker.partitionStates([topic]);
    return await search(app, exchange, { description, states, query, windowBytes });
  } finally {
    app.memory.giveBack(windowBytes);
    app.admission.endSearch();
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
  const before = positionsOf(description, "before", query.before);
  const after = positionsOf(description, "after", query.after);
  const problems: SentinelError[] = [];
  const scans: PartitionScan[] = [];
  for (const partition of searched) {
    if (partition.offline !== undefined) {
      problems.push(
        new SentinelError("storage_error", partition.offline, { facts: { partition: partition.partition } }),
      );
      continue;
    }
    const { name: topic, topicId } = description;
    const range = { topic, topicId, partition: partition.partition, ...await boundsOf(app, topic, partition, query) };
    const from = Math.max(range.from, after(partition.partition, 0));
    const to = Math.min(range.to, before(partition.partition, Infinity));
    const windowOffsets = filter.isOpen
      ? Math.ceil(recordsMax / searched.length) + 1
      : Math.ceil(windowBytes * (partition.highWatermark - partition.start + 1) / (partition.bytes + 1));
    scans.push(new PartitionScan(app, { ...range, from, to, windowOffsets }, filter, windowBytes));
  }
  const { records, positions, hasMore } = await searchRecords(app, scans, {
    recordsMax,
    signal: exchange.request.signal,
  });
  for (const { problem } of scans) if (problem !== null) problems.push(problem);
  if (records.length === 0 && problems.length === searched.length && problems.length > 0) throw problems[0]!;
  const ends = new Map(searched.map(({ partition, highWatermark }) => [partition, highWatermark]));
  return respond(exchange, 200, {
    records: records.map((found) => foundForm(found, exchange)),
    ...(hasMore ? { before: cursorText(description, query, positions) } : {}),
    after: cursorText(description, query, ends),
    searched: {
      records: scans.reduce((sum, { readRecords }) => sum + readRecords, 0),
      bytes: scans.reduce((sum, { readBytes }) => sum + readBytes, 0),
    },
    ...(problems.length === 0 ? {} : { problems: problems.map((problem) => problemOf(problem, exchange.id)) }),
  });
}

function foundForm(found: FoundRecord, exchange: Exchange): CborInput {
  const form = recordEncoding(found, exchange) as { readonly [key: string]: CborInput };
  const isCut = found.valueBytes > (found.record.value?.length ?? 0);
  return isCut ? { ...form, valueBytes: found.valueBytes } : form;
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
    `Partition ${query.partition} of topic ${name} does not exist; it has ${partitions.length}`,
  );
}

/** Which offsets of a partition the request asks for; times are looked up in it. */
async function boundsOf(
  app: HttpAppContext,
  topic: string,
  { partition, start, highWatermark }: PartitionState,
  { from, to }: SearchQuery,
): Promise<{ readonly from: Offset; readonly to: Offset }> {
  const offsetOf = async (place: string): Promise<Offset> =>
    place.startsWith("@")
      ? (await app.broker.offsetFor(topic, partition, Number(place.slice(1)))).offset
      : Number(place);
  return {
    from: from === undefined ? start : Math.max(start, await offsetOf(from)),
    to: to === undefined ? highWatermark : Math.min(highWatermark, await offsetOf(to)),
  };
}

/** The positions of a cursor that an earlier answer gave. A partition that it does not know has `otherwise`. */
function positionsOf(
  { name, topicId }: TopicDescription,
  parameter: string,
  text: string | undefined,
): (partition: PartitionId, otherwise: Offset) => Offset {
  if (text === undefined) return (_partition, otherwise) => otherwise;
  const cursor = decodeCursor(text);
  if (cursor === null) {
    const detail = `Parameter ${parameter} is ${JSON.stringify(text.slice(0, 100))}, which is no cursor`;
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
