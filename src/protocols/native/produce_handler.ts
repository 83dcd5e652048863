import { type FieldError, SentinelError } from "../../base/errors.ts";
import { LIMITS } from "../../base/limits.ts";
import type { RefCount } from "../../bytes/ref_count.ts";
import type { ProduceAck, ProduceOutcome, ProducerRecord } from "../../partitions/types.ts";
import { isBatchParseError, parseRecordBatch, type RecordBatch } from "../../records/record_batch.ts";
import { recordFromCbor } from "../../records/record_encoding.ts";
import type { HandlerContext } from "./handler_context.ts";
import { type Payload, readPayload } from "./wire/payload.ts";
import type { AllocateProducerIdReply } from "./wire/replies.ts";
import { allocateProducerIdRequest, type ProduceRequest, produceRequest } from "./wire/requests.ts";

/** The maximum number of invalid records that one error lists. */
const RECORD_ERRORS_MAX = 20;

/**
 * Appends a list of records or one Kafka record batch. The reference to the payload buffer is released when the append
 * settles. By then, records have been copied into new batches, and a batch has taken its own reference.
 */
export function handleProduce(
  context: HandlerContext,
  payload: Uint8Array,
  refCount: RefCount | null,
): Promise<Payload> {
  const request = readPayload(payload, produceRequest);
  if (request.producer !== undefined && request.batch !== undefined) {
    throw new SentinelError(
      "invalid_request",
      "producer cannot be combined with batch, which carries its own producer id",
    );
  }
  if ((request.records === undefined) === (request.batch === undefined)) {
    throw new SentinelError("invalid_request", "exactly one of records and batch is required");
  }
  return request.batch === undefined
    ? produceRecords(context, request, request.records ?? [], refCount)
    : produceBatch(context, request, request.batch, refCount);
}

/**
 * Not `async`, because that would keep the decoded list (including ignored fields) alive until the append completes.
 */
function produceRecords(
  context: HandlerContext,
  request: ProduceRequest,
  list: readonly unknown[],
  refCount: RefCount | null,
): Promise<Payload> {
  if (list.length > LIMITS.produceRecordsMax) {
    throw new SentinelError(
      "invalid_request",
      `${list.length} records exceed the limit of ${LIMITS.produceRecordsMax}`,
    );
  }
  const records = decodeRecordList(list, request.partition);
  const { acks, producer } = request;
  const outcomes = context.broker.produceRecords(request.topic, records, {
    acks,
    ...(producer === undefined
      ? {}
      : { producer: { producerId: BigInt(producer.id), epoch: 0, sequences: new Map(producer.sequences) } }),
  });
  releaseAfter(outcomes, refCount);
  if (request.acks === "none") return Promise.resolve(noResponse(outcomes));
  return outcomes.then((all) => acknowledge(all.map(ackOf)));
}

async function produceBatch(
  context: HandlerContext,
  request: ProduceRequest,
  bytes: Uint8Array,
  refCount: RefCount | null,
): Promise<Payload> {
  const batch = parseSingleBatch(bytes);
  batch.setRefCount(refCount);
  const ack = context.broker.produceBatch(request.topic, request.partition ?? null, batch, {
    acks: request.acks,
  });
  releaseAfter(ack, refCount);
  if (request.acks === "none") return noResponse(ack);
  return acknowledge([await ack]);
}

export async function handleAllocateProducerId(context: HandlerContext, payload: Uint8Array): Promise<Payload> {
  readPayload(payload, allocateProducerIdRequest);
  return { producerId: Number(await context.broker.allocateProducerId()) } satisfies AllocateProducerIdReply;
}

function releaseAfter(work: Promise<unknown>, refCount: RefCount | null): void {
  const release = (): void => refCount?.release();
  work.then(release, release);
}

/** With acks "none" the reply does not wait for the result. A failure is ignored here because the broker counts it. */
function noResponse(outcome: Promise<unknown>): Payload {
  outcome.then(undefined, () => {});
  return {};
}

function acknowledge(acks: readonly ProduceAck[]): Payload {
  return {
    acks: acks.map(({ partition, first, count }) => ({ partition, first, count })),
    durability: acks[0]?.durability,
  };
}

/**
 * The native protocol cannot report partial success, so one failed partition fails the entire request. Records in other
 * partitions remain stored, so a retry can duplicate them.
 */
function ackOf(outcome: ProduceOutcome): ProduceAck {
  if (!outcome.ok) throw outcome.error;
  return outcome.ack;
}

/** Decodes and validates records. `partition` is the request's default, which each record can override. */
function decodeRecordList(list: readonly unknown[], partition: number | undefined): ProducerRecord[] {
  const records: ProducerRecord[] = [];
  const errors: FieldError[] = [];
  for (let index = 0; index < list.length && errors.length < RECORD_ERRORS_MAX; index++) {
    const decoded = recordFromCbor(list[index], `/records/${index}`);
    if ("pointer" in decoded) {
      errors.push(decoded);
    } else {
      const chosen = decoded.partition ?? partition;
      records.push(chosen === undefined ? { record: decoded.record } : { record: decoded.record, partition: chosen });
    }
  }
  if (errors.length > 0) {
    const detail = errors.map((error) => `${error.pointer}: ${error.detail}`).join("; ");
    throw new SentinelError("invalid_record", detail, { errors });
  }
  return records;
}

/** Requires exactly one batch. The broker validates its CRC and records. */
function parseSingleBatch(bytes: Uint8Array): RecordBatch {
  const batch = parseRecordBatch(bytes, 0, { verifyCrc: false, batchBytesMax: LIMITS.batchBytesMax });
  if (isBatchParseError(batch)) {
    const isTooLarge = batch.reason === "length" && bytes.length > LIMITS.batchBytesMax;
    throw new SentinelError(isTooLarge ? "too_large" : "corrupt_batch", `batch: ${batch.detail}`);
  }
  if (batch.sizeBytes !== bytes.length) {
    throw new SentinelError("corrupt_batch", `batch: ${bytes.length - batch.sizeBytes} trailing bytes`);
  }
  return batch;
}
