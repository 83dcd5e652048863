/** `POST /v1/topics/{topic}/records` and `/raw`: appends records. */
import { asSentinelError, type FieldError, SentinelError } from "../base/errors.ts";
import type { Offset, PartitionId } from "../base/ids.ts";
import { LIMITS } from "../base/limits.ts";
import type { AckDurability, ProduceOptions, ProduceOutcome, ProducerRecord } from "../partitions/types.ts";
import { encodeUtf8 } from "../bytes/utf8.ts";
import type { CborInput } from "../cbor/encode_cbor.ts";
import type { RecordHeader } from "../records/record.ts";
import { isFieldFault } from "../records/record_encoding.ts";
import { type Exchange, respond } from "./exchange.ts";
import { type HttpAppContext, type PathParameters, topicOf } from "./http_app_context.ts";
import { problemOf } from "./problem.ts";
import { queryReader } from "./query.ts";
import { type BodyRecords, readBodyRecords } from "./produce_body.ts";
import { type BodyBound, readBody } from "./request_body.ts";
import { PRODUCE_DEFAULTS, produceQuerySchema, rawQuerySchema } from "./schemas.ts";

const readProduceQuery = queryReader(produceQuerySchema, PRODUCE_DEFAULTS);
const readRawQuery = queryReader(rawQuerySchema);

/** From the weakest on: an answer about several partitions names what all of them reached. */
const DURABILITIES: readonly AckDurability[] = ["memory", "os", "interval", "fsync", "quorum-fsync"];
const LOG_HEADER = "log-header-";
/** A token (RFC 9110 §5.6.2). */
const HEADER_NAME = /^[a-z0-9!#$%&'*+.^_`|~-]+$/;
const IDEMPOTENCY_KEY = "idempotency-key";
const IDEMPOTENCY_DONE = "idempotency-done";

export async function produceRecords(
  app: HttpAppContext,
  exchange: Exchange,
  path: PathParameters,
): Promise<Response> {
  const topic = topicOf(path);
  const query = readProduceQuery(exchange.request.url);
  const expectedOffset = expectedOffsetOf(exchange, query.partition);
  // The decoded body may be fifty times its size. It must not stay while the records wait for the disk.
  const { records, pointerTo } = await readBodyRecords(app, exchange, query.values === "true").then((list) => ({
    records: formRecords(app, list, query.partition),
    pointerTo: list.pointerTo,
  }));
  if (expectedOffset !== undefined) refuseOtherPartitions(pointerTo, records, query.partition);
  try {
    return await produce(app, exchange, topic, records, produceOptions(query.acks, expectedOffset));
  } catch (thrown) {
    throw thrown instanceof SentinelError ? withPointersInto(pointerTo, thrown) : thrown;
  }
}

/** The body, whatever its type, is one value as it is. */
export async function produceRaw(app: HttpAppContext, exchange: Exchange, path: PathParameters): Promise<Response> {
  const topic = topicOf(path);
  const query = readRawQuery(exchange.request.url);
  const expectedOffset = expectedOffsetOf(exchange, query.partition);
  const names = headerNames(query.headers);
  const value = await readBody(app, exchange, rawBound(app, topic));
  const key = query.key === undefined ? null : encodeUtf8(query.key);
  const record = { key, value, headers: rawHeaders(exchange.request.headers, names) };
  const routed: ProducerRecord = query.partition === undefined ? { record } : { record, partition: query.partition };
  return await produce(app, exchange, topic, [routed], produceOptions(query.acks, expectedOffset));
}

async function produce(
  app: HttpAppContext,
  exchange: Exchange,
  topic: string,
  records: readonly ProducerRecord[],
  options: ProduceOptions,
): Promise<Response> {
  const key = idempotencyKeyOf(exchange);
  if (key !== null) {
    const doneKeys = doneKeysOf(exchange);
    const { replayed, outcomes } = await app.broker.produceOnce(topic, key, records, { ...options, doneKeys });
    const headers: Record<string, string> = replayed ? { "idempotency-replayed": "true" } : {};
    return answerOutcomes(exchange, outcomes, records.length, options, headers);
  }
  return answerOutcomes(exchange, await app.broker.produceRecords(topic, records, options), records.length, options);
}

function answerOutcomes(
  exchange: Exchange,
  outcomes: readonly ProduceOutcome[],
  recordCount: number,
  options: ProduceOptions,
  headers?: Readonly<Record<string, string>>,
): Response {
  const failed = outcomes.find((outcome) => !outcome.ok);
  if (failed !== undefined) {
    if (outcomes.every((outcome) => !outcome.ok)) throw asSentinelError(failed.error);
    return respond(exchange, 207, { results: partialResults(outcomes, recordCount, exchange.id) });
  }
  if (options.acks === "none") return respond(exchange, 202, {});
  return respond(exchange, 200, acknowledgement(outcomes, recordCount), headers);
}

function produceOptions(acks: ProduceOptions["acks"], expectedOffset: Offset | undefined): ProduceOptions {
  return expectedOffset === undefined ? { acks } : { acks, expectedOffset };
}

function formRecords(app: HttpAppContext, list: BodyRecords, partition: PartitionId | undefined): ProducerRecord[] {
  if (list.count === 0) throw new SentinelError("invalid_record", "There are no records");
  if (list.count > app.limits.httpRecordsMax) {
    throw new SentinelError(
      "too_large",
      `The request has ${list.count} records or more, and the limit recordsMax is ${app.limits.httpRecordsMax}`,
      { facts: { limit: app.limits.httpRecordsMax } },
    );
  }
  const records: ProducerRecord[] = [];
  const faults: FieldError[] = [];
  for (let index = 0; index < list.count; index++) {
    const formed = list.form(index);
    if (isFieldFault(formed)) faults.push(formed);
    else if (formed.partition !== undefined || partition === undefined) records.push(formed);
    else records.push({ record: formed.record, partition });
  }
  if (faults.length === 0) return records;
  const first = faults[0]!;
  throw new SentinelError(
    "invalid_record",
    `${faults.length} of ${list.count} records are not valid; at ${first.pointer || "the root"}: ${first.detail}`,
    { errors: faults },
  );
}

/** With If-Match all records go to the partition whose next offset was named. */
function refuseOtherPartitions(
  pointerTo: BodyRecords["pointerTo"],
  records: readonly ProducerRecord[],
  partition: PartitionId | undefined,
): void {
  const other = records.findIndex((routed) => routed.partition !== partition);
  if (other === -1) return;
  const pointer = `${pointerTo(other)}/partition`;
  const detail = `With If-Match every record goes to partition ${partition}`;
  throw new SentinelError("invalid_record", detail, { errors: [{ pointer, detail }] });
}

/** `If-Match: "<offset>"`: append only if the partition ends at that offset. */
function expectedOffsetOf(exchange: Exchange, partition: PartitionId | undefined): Offset | undefined {
  const text = exchange.request.headers.get("if-match");
  if (text === null) return undefined;
  const match = /^"(0|[1-9][0-9]{0,15})"$/.exec(text.trim());
  const offset = match === null ? NaN : Number(match[1]);
  if (!Number.isSafeInteger(offset)) {
    throw new SentinelError("invalid_parameter", `If-Match is ${text}, and must be one offset in quotes, as "1042"`);
  }
  if (partition === undefined) {
    throw new SentinelError(
      "invalid_parameter",
      "If-Match needs the parameter partition: offsets belong to a partition",
    );
  }
  return offset;
}

/**
 * `Idempotency-Key: "<key>"`, a string of structured fields (RFC 8941); without its quotes it is the same key. The
 * broker validates the key.
 */
function idempotencyKeyOf(exchange: Exchange): string | null {
  const text = exchange.request.headers.get(IDEMPOTENCY_KEY)?.trim();
  if (text === undefined) return null;
  const key = /^"(.*)"$/.exec(text)?.[1] ?? text;
  if (!/["\\]/.test(key)) return key;
  throw new SentinelError("invalid_parameter", `Idempotency-Key is ${text}, and must be one string, as "5f0c-1"`);
}

/** `Idempotency-Done: "<key>", "<key>"`: keys of earlier requests that were answered and will not be sent again. */
function doneKeysOf(exchange: Exchange): readonly string[] {
  const text = exchange.request.headers.get(IDEMPOTENCY_DONE)?.trim() ?? "";
  if (!/^(?:"[^"\\]*"(?:\s*,\s*(?=")|$))*$/.test(text)) {
    throw new SentinelError(
      "invalid_parameter",
      `Idempotency-Done is ${text}, and must be strings, as "5f0c-1", "5f0c-2"`,
    );
  }
  return [...text.matchAll(/"([^"]*)"/g)].map((match) => match[1]!);
}

/** One value may be as large as the topic takes it: the broker counts exactly, with the batch around it. */
function rawBound(app: HttpAppContext, topic: string): BodyBound {
  const description = app.broker.describeTopic(topic);
  const configured = description === null
    ? app.broker.describeConfig({}).find(({ name }) => name === "max.message.bytes")?.value
    : description.config["max.message.bytes"] ?? description.inheritedConfig?.["max.message.bytes"];
  const bytesMax = Math.min(Number(configured ?? LIMITS.batchBytesDefaultMax), LIMITS.batchBytesMax);
  return { bytesMax, name: `max.message.bytes of topic ${topic}` };
}

/** What the parameter `headers` lists. */
function headerNames(list: string | undefined): ReadonlySet<string> {
  const names = list === undefined ? [] : list.split(",").map((name) => name.trim().toLowerCase());
  const wrong = names.find((name) => !HEADER_NAME.test(name));
  if (wrong === undefined) return new Set(names);
  throw new SentinelError("invalid_parameter", `Parameter headers has ${JSON.stringify(wrong)}, which names no header`);
}

/**
 * As headers of the record: the content type, the request's headers in `names`, and `Log-Header-<name>` ones under their
 * own name. HTTP gives names in lower case.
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

/** A header's value is bytes, of which runtimes make one character each: back to the bytes that were sent. */
function headerBytes(text: string): Uint8Array {
  const bytes = new Uint8Array(text.length);
  for (let at = 0; at < text.length; at++) {
    const unit = text.charCodeAt(at);
    if (unit > 0xff) return encodeUtf8(text.toWellFormed())!;
    bytes[at] = unit;
  }
  return bytes;
}

function acknowledgement(outcomes: readonly ProduceOutcome[], recordCount: number): CborInput {
  const acks: CborInput[] = [];
  const offsets: CborInput[] = new Array(recordCount);
  let weakest = DURABILITIES.length - 1;
  for (const outcome of outcomes) {
    if (!outcome.ok) continue;
    const { partition, first, count, durability } = outcome.ack;
    acks.push({ partition, first, count });
    weakest = Math.min(weakest, DURABILITIES.indexOf(durability));
    for (let at = 0; at < outcome.indexes.length; at++) offsets[outcome.indexes[at]!] = [partition, first + at];
  }
  return { acks, offsets, durability: DURABILITIES[weakest]! };
}

/** One row for each record, in the order of the request. */
function partialResults(outcomes: readonly ProduceOutcome[], recordCount: number, requestId: string): CborInput[] {
  const results: CborInput[] = new Array(recordCount);
  for (const outcome of outcomes) {
    const problem = outcome.ok ? null : problemOf(asSentinelError(outcome.error), requestId);
    for (let at = 0; at < outcome.indexes.length; at++) {
      results[outcome.indexes[at]!] = outcome.ok
        ? { partition: outcome.ack.partition, offset: outcome.ack.first + at }
        : { problem };
    }
  }
  return results;
}

/** The broker counts records from `/records/0`; the body may be a list or one record. */
function withPointersInto(pointerTo: BodyRecords["pointerTo"], error: SentinelError): SentinelError {
  if (error.errors.length === 0) return error;
  const errors = error.errors.map(({ pointer, detail }) => {
    const match = /^\/records\/([0-9]{1,9})(.*)$/s.exec(pointer);
    return match === null ? { pointer, detail } : { pointer: pointerTo(Number(match[1])) + match[2], detail };
  });
  return new SentinelError(error.code, error.message, { errors, facts: error.facts, cause: error.cause });
}
