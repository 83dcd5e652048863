/** `POST /v1/topics/{topic}/records` and `/raw`: append records to a topic. */
import { asSentinelError, type FieldError, SentinelError } from "../base/errors.ts";
import type { Offset, PartitionId } from "../base/ids.ts";
import { LIMITS } from "../base/limits.ts";
import type { ScheduleResult } from "../broker/operations/scheduled.ts";
import type { AckDurability, ProduceOptions, ProduceOutcome, ProducerRecord } from "../partitions/types.ts";
import { encodeUtf8 } from "../bytes/utf8.ts";
import type { CborInput } from "../cbor/encode_cbor.ts";
import type { RecordHeader } from "../records/record.ts";
import { DEDUP_ID_RULE, isDedupId, isFieldError } from "../records/record_encoding.ts";
import { type Exchange, respond } from "./exchange.ts";
import { type HttpAppContext, type PathParameters, topicOf } from "./http_app_context.ts";
import { problemOf } from "./problem.ts";
import { queryReader } from "./query.ts";
import { type BodyRecords, readBodyRecords } from "./produce_body.ts";
import { type BodyLimit, readBody } from "./request_body.ts";
import { PRODUCE_DEFAULTS, produceQuerySchema, rawQuerySchema } from "./schemas.ts";

const readProduceQuery = queryReader(produceQuerySchema, PRODUCE_DEFAULTS);
const readRawQuery = queryReader(rawQuerySchema);

/** Ordered from weakest to strongest. A response for several partitions reports the weakest level reached. */
const DURABILITIES: readonly AckDurability[] = ["memory", "os", "interval", "fsync", "quorum-fsync"];
const LOG_HEADER = "log-header-";
/** A token (RFC 9110 §5.6.2). */
const HEADER_NAME = /^[a-z0-9!#$%&'*+.^_`|~-]+$/;
const IDEMPOTENCY_KEY = "idempotency-key";

export async function produceRecords(
  app: HttpAppContext,
  exchange: Exchange,
  path: PathParameters,
): Promise<Response> {
  const topic = topicOf(path);
  const query = readProduceQuery(exchange.request.url);
  const expectedOffset = expectedOffsetOf(exchange, query.partition);
  const limit = largeBodyLimit(app, exchange, topic);
  // The decoded body can be 50 times its encoded size, so do not keep a reference to it while waiting for the disk.
  const { records, pointerTo } = await readBodyRecords(app, exchange, query.values === "true", limit).then((list) => ({
    records: decodeRecords(app, list, query.partition),
    pointerTo: list.pointerTo,
  }));
  if (expectedOffset !== undefined) rejectOtherPartitions(pointerTo, records, query.partition);
  try {
    return await produce(app, exchange, topic, records, produceOptions(query.acks, expectedOffset));
  } catch (thrown) {
    throw thrown instanceof SentinelError ? withPointersInto(pointerTo, thrown) : thrown;
  }
}

/** Appends the request body unchanged as the value of one record, regardless of its content type. */
export async function produceRaw(app: HttpAppContext, exchange: Exchange, path: PathParameters): Promise<Response> {
  const topic = topicOf(path);
  const query = readRawQuery(exchange.request.url);
  const expectedOffset = expectedOffsetOf(exchange, query.partition);
  const names = headerNames(query.headers);
  const { partition, dedupId } = query;
  if (dedupId !== undefined && !isDedupId(dedupId)) throw new SentinelError("invalid_parameter", DEDUP_ID_RULE);
  const value = await readBody(app, exchange, rawBodyLimit(app, topic));
  const key = query.key === undefined ? null : encodeUtf8(query.key);
  const record = { key, value, headers: rawHeaders(exchange.request.headers, names) };
  const routed: ProducerRecord = {
    record,
    ...(partition !== undefined && { partition }),
    ...(dedupId !== undefined && { dedupId }),
  };
  return await produce(app, exchange, topic, [routed], produceOptions(query.acks, expectedOffset));
}

async function produce(
  app: HttpAppContext,
  exchange: Exchange,
  topic: string,
  records: readonly ProducerRecord[],
  options: ProduceOptions,
): Promise<Response> {
  const header = idempotencyKeyOf(exchange);
  if (records.some(({ schedule }) => schedule !== undefined)) {
    if (options.expectedOffset !== undefined) {
      throw new SentinelError("invalid_parameter", "If-Match cannot be used with delayMs or deliverAt");
    }
    const keyed = { ...options, isRetryKey: header?.isRetryKey ?? false };
    const result = await app.broker.scheduled.produce(topic, header?.key ?? null, records, keyed);
    return respondWithScheduled(exchange, result, records);
  }
  const hasDedupIds = records.some(({ dedupId }) => dedupId !== undefined);
  if (header !== null || hasDedupIds) {
    const keyed = { ...options, isRetryKey: header?.isRetryKey ?? false };
    const { replayed, outcomes } = await app.broker.produceIdempotent(topic, header?.key ?? null, records, keyed);
    const headers = replayed ? { "idempotency-replayed": "true" } : undefined;
    return respondWithOutcomes(exchange, outcomes, records, options, hasDedupIds, headers);
  }
  return respondWithOutcomes(
    exchange,
    await app.broker.produceRecords(topic, records, options),
    records,
    options,
    false,
  );
}

function respondWithOutcomes(
  exchange: Exchange,
  outcomes: readonly ProduceOutcome[],
  records: readonly ProducerRecord[],
  options: ProduceOptions,
  listsResults: boolean,
  headers?: Readonly<Record<string, string>>,
): Response {
  const failed = outcomes.find((outcome) => !outcome.ok);
  if (failed !== undefined) {
    if (outcomes.every((outcome) => !outcome.ok)) throw asSentinelError(failed.error);
    return respond(exchange, 207, { results: resultsOf(outcomes, records, exchange.id) });
  }
  if (options.acks === "none") return respond(exchange, 202, {});
  const body = acknowledgment(outcomes, records.length);
  if (listsResults) body["results"] = resultsOf(outcomes, records, exchange.id);
  return respond(exchange, 200, body, headers);
}

/** A scheduled record has no offset yet, so the response has only `results`. */
function respondWithScheduled(
  exchange: Exchange,
  { outcomes, scheduled }: ScheduleResult,
  records: readonly ProducerRecord[],
): Response {
  const failed = outcomes.find((outcome) => !outcome.ok);
  if (failed !== undefined && scheduled.size === 0 && outcomes.every(({ ok }) => !ok)) {
    throw asSentinelError(failed.error);
  }
  const results = resultsOf(outcomes, records, exchange.id);
  for (const [index, { offset, dueMs, isDuplicate }] of scheduled) {
    const duplicate = isDuplicate && records[index]!.dedupId !== undefined;
    results[index] = { scheduledId: String(offset), deliverAt: dueMs, ...(duplicate && { duplicate }) };
  }
  return respond(exchange, failed === undefined ? 200 : 207, { results });
}

function produceOptions(acks: ProduceOptions["acks"], expectedOffset: Offset | undefined): ProduceOptions {
  return expectedOffset === undefined ? { acks } : { acks, expectedOffset };
}

function decodeRecords(app: HttpAppContext, list: BodyRecords, partition: PartitionId | undefined): ProducerRecord[] {
  if (list.count === 0) throw new SentinelError("invalid_record", "The request contains no records");
  if (list.count > app.limits.httpRecordsMax) {
    throw new SentinelError(
      "too_large",
      `The request has at least ${list.count} records, which exceeds the limit of ${app.limits.httpRecordsMax} (recordsMax)`,
      { details: { limit: app.limits.httpRecordsMax } },
    );
  }
  const records: ProducerRecord[] = [];
  const errors: FieldError[] = [];
  for (let index = 0; index < list.count; index++) {
    const decoded = list.decode(index);
    if (isFieldError(decoded)) errors.push(decoded);
    else if (decoded.partition !== undefined || partition === undefined) records.push(decoded);
    else records.push({ ...decoded, partition });
  }
  if (errors.length === 0) return records;
  const first = errors[0]!;
  throw new SentinelError(
    "invalid_record",
    `${errors.length} of ${list.count} records are invalid. First error at ${
      first.pointer || "the root"
    }: ${first.detail}`,
    { errors },
  );
}

/** With `If-Match`, every record must go to the partition that the expected offset refers to. */
function rejectOtherPartitions(
  pointerTo: BodyRecords["pointerTo"],
  records: readonly ProducerRecord[],
  partition: PartitionId | undefined,
): void {
  const other = records.findIndex((routed) => routed.partition !== partition);
  if (other === -1) return;
  const pointer = `${pointerTo(other)}/partition`;
  const detail = `With If-Match, every record must go to partition ${partition}`;
  throw new SentinelError("invalid_record", detail, { errors: [{ pointer, detail }] });
}

/** Parses `If-Match: "<offset>"`, which makes the append conditional on the partition's end offset. */
function expectedOffsetOf(exchange: Exchange, partition: PartitionId | undefined): Offset | undefined {
  const text = exchange.request.headers.get("if-match");
  if (text === null) return undefined;
  const match = /^"(0|[1-9][0-9]{0,15})"$/.exec(text.trim());
  const offset = match === null ? NaN : Number(match[1]);
  if (!Number.isSafeInteger(offset)) {
    throw new SentinelError(
      "invalid_parameter",
      `Invalid If-Match ${text}: expected one quoted offset, such as "1042"`,
    );
  }
  if (partition === undefined) {
    throw new SentinelError(
      "invalid_parameter",
      "If-Match requires the partition parameter, because offsets are per partition",
    );
  }
  return offset;
}

/**
 * Parses `Idempotency-Key: "<key>"`, a structured field string (RFC 8941) that may be followed by the parameter `;retry`.
 * Without the parameter, the quotes are optional. The broker validates the key itself.
 */
export function idempotencyKeyOf(exchange: Exchange): { readonly key: string; readonly isRetryKey: boolean } | null {
  const text = exchange.request.headers.get(IDEMPOTENCY_KEY)?.trim();
  if (text === undefined) return null;
  const quoted = /^"(.*)"(; *retry)?$/.exec(text);
  const key = quoted?.[1] ?? text;
  if (!/["\\]/.test(key)) return { key, isRetryKey: quoted?.[2] !== undefined };
  throw new SentinelError(
    "invalid_parameter",
    `Invalid Idempotency-Key ${text}: expected one string, such as "5f0c-1" or "5f0c-1";retry`,
  );
}

/**
 * Lets a body exceed `httpBodyBytesMax` if its topic accepts records of that size in base64. Returns undefined for the
 * default limit. Ordinary requests do not look up the topic.
 */
function largeBodyLimit(app: HttpAppContext, exchange: Exchange, topic: string): BodyLimit | undefined {
  const { httpBodyBytesMax } = app.limits;
  if (Number(exchange.request.headers.get("content-length")) <= httpBodyBytesMax) return undefined;
  const { bytesMax: recordBytesMax, name } = rawBodyLimit(app, topic);
  const bytesMax = Math.ceil(recordBytesMax * 4 / 3);
  const isRaised = recordBytesMax > LIMITS.batchBytesDefaultMax && bytesMax > httpBodyBytesMax;
  return isRaised ? { bytesMax, name: `${name}, in base64` } : undefined;
}

/** Limits a raw body to the topic's `max.message.bytes`. The broker does the exact check, including batch overhead. */
function rawBodyLimit(app: HttpAppContext, topic: string): BodyLimit {
  const description = app.broker.describeTopic(topic);
  const configured = description === null
    ? app.broker.describeConfig({}).find(({ name }) => name === "max.message.bytes")?.value
    : description.config["max.message.bytes"] ?? description.inheritedConfig?.["max.message.bytes"];
  const bytesMax = Math.min(Number(configured ?? LIMITS.batchBytesDefaultMax), LIMITS.batchBytesMax);
  return { bytesMax, name: `max.message.bytes of topic ${topic}` };
}

/** Parses the `headers` parameter, a comma-separated list of header names. */
function headerNames(list: string | undefined): ReadonlySet<string> {
  const names = list === undefined ? [] : list.split(",").map((name) => name.trim().toLowerCase());
  const invalid = names.find((name) => !HEADER_NAME.test(name));
  if (invalid === undefined) return new Set(names);
  throw new SentinelError("invalid_parameter", `Invalid header name ${JSON.stringify(invalid)} in parameter headers`);
}

/**
 * Builds the record headers from `Content-Type`, the request headers listed in `names`, and `Log-Header-<name>` headers
 * with the prefix removed. Header names are lowercase.
 */
function rawHeaders(headers: Headers, names: ReadonlySet<string>): readonly RecordHeader[] {
  const found: RecordHeader[] = [];
  headers.forEach((text, name) => {
    if (name === "content-type" || names.has(name)) found.push({ key: name, value: headerBytes(text) });
    else if (name.startsWith(LOG_HEADER) && name.length > LOG_HEADER.length) {
      found.push({ key: name.slice(LOG_HEADER.length), value: headerBytes(text) });
    }
  });
  return found;
}

/** Recovers the original bytes of a header value, which runtimes decode as Latin-1. */
function headerBytes(text: string): Uint8Array {
  const bytes = new Uint8Array(text.length);
  for (let at = 0; at < text.length; at++) {
    const unit = text.charCodeAt(at);
    if (unit > 0xff) return encodeUtf8(text.toWellFormed())!;
    bytes[at] = unit;
  }
  return bytes;
}

function acknowledgment(outcomes: readonly ProduceOutcome[], recordCount: number): Record<string, CborInput> {
  const acks: { partition: PartitionId; first: Offset; count: number }[] = [];
  const offsets: CborInput[] = new Array(recordCount);
  let weakest = DURABILITIES.length - 1;
  for (const outcome of outcomes) {
    if (!outcome.ok) continue;
    const { partition, first, count, durability } = outcome.ack;
    const last = acks.at(-1);
    // A resumed request must list the same ranges as its replays, which see all records as duplicates.
    if (last?.partition === partition && last.first + last.count === first) last.count += count;
    else acks.push({ partition, first, count });
    weakest = Math.min(weakest, DURABILITIES.indexOf(durability));
    for (let at = 0; at < outcome.indexes.length; at++) offsets[outcome.indexes[at]!] = [partition, first + at];
  }
  return { acks, offsets, durability: DURABILITIES[weakest]! };
}

/** One result per record, in request order. Only a record with a `dedupId` is reported as a duplicate. */
function resultsOf(
  outcomes: readonly ProduceOutcome[],
  records: readonly ProducerRecord[],
  requestId: string,
): CborInput[] {
  const results: CborInput[] = new Array(records.length);
  for (const outcome of outcomes) {
    const problem = outcome.ok ? null : problemOf(asSentinelError(outcome.error), requestId);
    for (let at = 0; at < outcome.indexes.length; at++) {
      const index = outcome.indexes[at]!;
      const isDuplicate = outcome.ok && outcome.isDuplicate === true && records[index]!.dedupId !== undefined;
      results[index] = outcome.ok
        ? { partition: outcome.ack.partition, offset: outcome.ack.first + at, ...(isDuplicate && { duplicate: true }) }
        : { problem };
    }
  }
  return results;
}

/** Rewrites the broker's `/records/N` error pointers to match the body, which may be an array or a single record. */
function withPointersInto(pointerTo: BodyRecords["pointerTo"], error: SentinelError): SentinelError {
  if (error.errors.length === 0) return error;
  const errors = error.errors.map(({ pointer, detail }) => {
    const match = /^\/records\/([0-9]{1,9})(.*)$/s.exec(pointer);
    return match === null ? { pointer, detail } : { pointer: pointerTo(Number(match[1])) + match[2], detail };
  });
  return new SentinelError(error.code, error.message, { errors, details: error.details, cause: error.cause });
}
