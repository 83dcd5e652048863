import { assert } from "../../base/assert.ts";
import type { Cancelable } from "../../base/async.ts";
import { SentinelError } from "../../base/errors.ts";
import type { Offset } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import { encodeCbor } from "../../cbor/encode_cbor.ts";
import type { FetchedPartition } from "../../partitions/types.ts";
import type { Compression } from "../../platform/compression.ts";
import { decompressRecords } from "../../records/compressed_batch.ts";
import { isRecordsDecodeError, readRecords } from "../../records/read_records.ts";
import type { StoredRecord } from "../../records/record.ts";
import type { RecordBatch } from "../../records/record_batch.ts";
import { recordToCbor } from "../../records/record_encoding.ts";
import type { HandlerContext } from "./handler_context.ts";
import { type Payload, readPayload } from "./wire/payload.ts";
import { fetchRequest, type FetchRequestMessage, getByKeyRequest } from "./wire/requests.ts";

/** The estimated encoding overhead of a record in a reply: map keys, numbers and lengths. */
const RECORD_OVERHEAD_BYTES = 64;
/** The estimated encoding overhead of a header: its pair and two lengths. */
const HEADER_OVERHEAD_BYTES = 8;

/** Reads records from one partition, long-polling if requested. Returns the encoded reply payload. */
export async function handleFetch(context: HandlerContext, payload: Uint8Array): Promise<Uint8Array> {
  const request = readPayload(payload, fetchRequest);
  const maxBytes = context.replyBudget.take(request.maxBytes);
  try {
    const fetched = await fetchPartition(context, request, maxBytes);
    if (fetched.error !== undefined) throw fetched.error;
    const { records, next } = await collectRecords(fetched, context.compression, request);
    if (records.length > 0) context.broker.security.authorize("read", "topic", request.topic);
    const reply = encodeCbor({
      records: records.map((record) => recordToCbor(record)),
      next,
      ...(fetched.topicId === undefined ? {} : { topicId: fetched.topicId }),
      highWatermark: fetched.lastStable,
      logStart: fetched.logStart,
    }, records.reduce((bytes, record) => bytes + recordBytes(record), 0));
    for (const { refCount } of fetched.batches) refCount?.release();
    return reply;
  } finally {
    context.replyBudget.release(maxBytes);
  }
}

async function fetchPartition(
  context: HandlerContext,
  request: FetchRequestMessage,
  maxBytes: number,
): Promise<FetchedPartition> {
  const { topic, topicId, partition, offset, waitMs } = request;
  const pending = context.broker.fetch({
    partitions: [{ topic, ...(topicId === undefined ? {} : { topicId }), partition, offset, maxBytes }],
    // Do not wait for more bytes than the reply can hold.
    minBytes: Math.min(request.minBytes, maxBytes),
    waitMs,
    maxBytes,
    ...(context.readMemory === undefined ? {} : { memory: context.readMemory }),
  });
  context.track(pending);
  try {
    const [fetched] = await pending.result;
    assert(fetched !== undefined, "A single-partition fetch returned no partition");
    return fetched;
  } finally {
    context.untrack(pending);
  }
}

interface Collected {
  readonly records: StoredRecord[];
  /** The next offset to fetch. It skips control batches and gaps, so that the client does not fetch them again. */
  readonly next: Offset;
}

/** Decodes records from the requested offset up to the request's limits. The first record is always included. */
async function collectRecords(
  fetched: FetchedPartition,
  compression: Compression,
  limits: { readonly maxRecords: number; readonly maxBytes: number },
): Promise<Collected> {
  const records: StoredRecord[] = [];
  let next = fetched.offset;
  let bytes = 0;
  for (const batch of fetched.batches) {
    const left = limits.maxRecords - records.length;
    if (left === 0) return { records, next };
    // Read one extra record to detect whether the limit was reached before the end of the batch.
    const found = await readBatch(batch, next, left + 1, compression);
    for (const record of found) {
      bytes += recordBytes(record);
      if (records.length === limits.maxRecords || (records.length > 0 && bytes > limits.maxBytes)) {
        return { records, next };
      }
      records.push(record);
      next = record.offset + 1;
    }
    next = Math.max(next, batch.endOffset);
  }
  return { records, next };
}

async function readBatch(
  batch: RecordBatch,
  from: Offset,
  recordsMax: number,
  compression: Compression,
): Promise<StoredRecord[]> {
  if (batch.isControl) return [];
  const options = { from, recordsMax };
  const records = batch.codec === "none" ? readRecords(batch, options) : readRecords(batch, {
    ...options,
    plain: await decompressRecords(batch, compression, LIMITS.decompressedBytesMax),
  });
  if (isRecordsDecodeError(records)) {
    throw new SentinelError(
      "corrupt_batch",
      `the batch at offset ${batch.baseOffset} cannot be read: ${records.error}`,
    );
  }
  return records;
}

function recordBytes(record: StoredRecord): number {
  let bytes = RECORD_OVERHEAD_BYTES + (record.key?.length ?? 0) + (record.value?.length ?? 0);
  for (const header of record.headers) bytes += HEADER_OVERHEAD_BYTES + header.key.length + (header.value?.length ?? 0);
  return bytes;
}

/** Returns the latest committed record for a key. A missing key yields a null record, not an error. */
export async function handleGetByKey(context: HandlerContext, payload: Uint8Array): Promise<Payload> {
  const { topic, key, partition, waitMs } = readPayload(payload, getByKeyRequest);
  let wait: Cancelable | null = null;
  try {
    const found = await context.broker.keys.lookUp({
      topic,
      key,
      ...(partition === undefined ? {} : { partition }),
      waitMs,
      onWait: (cancel) => {
        wait = { cancel };
        context.track(wait);
      },
    });
    return {
      partition: found.partition,
      highWatermark: found.highWatermark,
      record: found.record === null ? null : recordToCbor(found.record),
    };
  } finally {
    if (wait !== null) context.untrack(wait);
  }
}
