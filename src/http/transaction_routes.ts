/** `POST /v1/transactions`: appends records to several topics and acknowledges jobs, atomically and in one request. */
import { z } from "zod";
import { type FieldError, SentinelError } from "../base/errors.ts";
import { LIMITS } from "../base/limits.ts";
import { crc32c } from "../bytes/crc32c.ts";
import { type LeaseAck, parseLeaseToken } from "../coordinator/group/lease/types.ts";
import type { TransactionWrite } from "../coordinator/transaction/one_shot.ts";
import { assertTopicName } from "../metadata/topic_name.ts";
import { findRawWriteValues } from "../records/raw_json.ts";
import { type DecodedRecord, isFieldError, recordFromCbor, recordFromJson } from "../records/record_encoding.ts";
import { type Exchange, respond } from "./exchange.ts";
import { groupOf } from "./group_routes.ts";
import type { HttpAppContext } from "./http_app_context.ts";
import { leaseAckSchema } from "./lease_routes.ts";
import { idempotencyKeyOf } from "./produce_routes.ts";
import { queryReader } from "./query.ts";
import { readDocument, REPORTED_ERRORS_MAX, validated } from "./request_body.ts";
import { noQuerySchema, recordSchema, topicNameSchema } from "./schemas.ts";

function bodySchemaOf<Record extends z.ZodType>(record: Record) {
  return z.strictObject({
    writes: z.array(z.strictObject({ topic: topicNameSchema, records: z.array(record) })).default([]).describe(
      "The records to append. They cannot have dedupId, delayMs or deliverAt",
    ),
    group: z.string().optional().describe("The group that holds the leases. Required with acks"),
    acks: z.array(leaseAckSchema).max(LIMITS.leaseChangesMax).default([]).describe(
      "The jobs to acknowledge. Each lease must still hold every offset that is listed",
    ),
  });
}

export const transactionBodySchema = z.lazy(() => bodySchemaOf(recordSchema));
/** Records are decoded by hand, as in a produce request. */
const envelopeSchema = z.lazy(() => bodySchemaOf(z.unknown()));

export const transactionResultSchema = z.lazy(() =>
  z.object({
    writes: z.array(z.object({
      topic: z.string(),
      offsets: z.array(z.tuple([z.number().int(), z.number().int()])).describe(
        "The partition and offset of each record, in request order",
      ),
    })).describe("One entry per write, in request order"),
  })
);

const readNoQuery = queryReader(noQuerySchema);

export async function executeTransaction(app: HttpAppContext, exchange: Exchange): Promise<Response> {
  readNoQuery(exchange.request.url);
  if (exchange.request.headers.has("if-match")) {
    const detail = "If-Match cannot be used with a transaction. For a conditional append, send a produce request";
    throw new SentinelError("invalid_parameter", detail);
  }
  const header = idempotencyKeyOf(exchange);
  app.broker.authorizeTransactions();
  const { fingerprint, ...body } = await readTransaction(app, exchange);
  await app.broker.refreshIfUnknown(body.writes.map(({ topic }) => topic));
  const key = header === null ? null : { ...header, fingerprint };
  const { isReplay, ranges } = await app.broker.executeTransaction({ ...body, key });
  const writes = body.writes.map(({ topic }, at) => ({
    topic,
    offsets: ranges[at]!.flatMap(([partition, first, count]) =>
      Array.from({ length: count }, (_, index) => [partition, first + index])
    ),
  }));
  return respond(exchange, 200, { writes }, isReplay ? { "idempotency-replayed": "true" } : undefined);
}

async function readTransaction(app: HttpAppContext, exchange: Exchange) {
  const { format, value, bytes } = await readDocument(app, exchange);
  const body = validated(envelopeSchema, value, bytes.length);
  if (body.acks.length > 0 && body.group === undefined) {
    throw new SentinelError("invalid_parameter", "Invalid request body: acks requires group");
  }
  const count = body.writes.reduce((sum, { records }) => sum + Math.max(1, records.length), 0);
  const limit = app.limits.httpRecordsMax;
  if (count > limit) {
    const detail = `The transaction has ${count} records, which exceeds the limit of ${limit} (recordsMax)`;
    throw new SentinelError("too_large", detail, { details: { limit } });
  }
  // The raw JSON is only needed for values that are not strings.
  let texts: ReturnType<typeof findRawWriteValues> | undefined;
  const errors: FieldError[] = [];
  const writes = body.writes.map(({ topic, records }, write): TransactionWrite => {
    assertTopicName(topic);
    const decoded = records.flatMap((item, at) => {
      const pointer = `/writes/${write}/records/${at}`;
      const rawValue = () => (texts ??= findRawWriteValues(bytes))[write]?.[at] ?? null;
      const record = format === "cbor"
        ? recordFromCbor(item, pointer, true)
        : recordFromJson(item, pointer, rawValue, true);
      const error = isFieldError(record) ? record : unsupportedField(record, pointer);
      if (error !== null) errors.push(error);
      return isFieldError(record) ? [] : [record];
    });
    return { topic, records: decoded };
  });
  if (errors.length > 0) {
    const detail = `${errors.length} of ${count} records are invalid. First error at ${errors[0]!.pointer}: ${
      errors[0]!.detail
    }`;
    throw new SentinelError("invalid_record", detail, { errors: errors.slice(0, REPORTED_ERRORS_MAX) });
  }
  return {
    writes,
    groupId: body.acks.length === 0 ? null : groupOf({ group: body.group! }),
    acks: body.acks.map(ackOf),
    // A checksum is enough to detect a key that was reused by mistake.
    fingerprint: `${bytes.length}:${crc32c(bytes)}`,
  };
}

/** A malformed entry must not fail with `lease_fenced`, which means that the job needs no further work. */
function ackOf({ lease, ...ack }: z.output<typeof leaseAckSchema>, at: number): LeaseAck {
  const invalid = (field: string, detail: string) => {
    const pointer = `/acks/${at}/${field}`;
    return new SentinelError("invalid_parameter", `Invalid request body: ${pointer} ${detail}`, {
      errors: [{ pointer, detail }],
    });
  };
  const claim = parseLeaseToken(lease);
  if (claim === null) throw invalid("lease", "must be the token that was returned with the lease");
  if (ack.offsets?.length === 0) throw invalid("offsets", "must not be empty. Omit it to acknowledge all records");
  return { kind: "ack", claim, ...ack };
}

function unsupportedField({ dedupId, schedule }: DecodedRecord, pointer: string): FieldError | null {
  if (schedule !== undefined) return { pointer, detail: "A record in a transaction cannot have delayMs or deliverAt" };
  if (dedupId === undefined) return null;
  const detail = "A record in a transaction cannot have a dedupId. Send an Idempotency-Key header instead";
  return { pointer: `${pointer}/dedupId`, detail };
}
