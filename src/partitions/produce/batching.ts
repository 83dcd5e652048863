/** Builds record batches from the records of one produce request for one partition. */
import { type FieldError, SentinelError } from "../../base/errors.ts";
import { type PartitionId, partitionName, type ProducerId, type TimestampMs } from "../../base/ids.ts";
import { RefCount } from "../../bytes/ref_count.ts";
import type { Clock } from "../../platform/clock.ts";
import { type BuildBatchOptions, buildRecordBatch, splitRecords } from "../../records/build_batch.ts";
import type { RecordInput } from "../../records/record.ts";
import type { RecordBatch } from "../../records/record_batch.ts";
import { TIMESTAMP_MAX } from "../../records/validate_batch.ts";
import { sequenceAfter } from "../../storage/producer_states.ts";
import type { TopicSettings } from "../../metadata/topic_config.ts";

/**
 * Widens the topic's timestamp limits by the uncertainty of the clock. Producers do not retry a rejected timestamp, so
 * a node that cannot tell whether its own clock is wrong rejects only what is out of range at every possible time.
 */
export function withClockTolerance(settings: TopicSettings, clock: Clock): TopicSettings {
  if (clock.bounds === undefined) return settings;
  const { earliestMs = -Infinity, latestMs = Infinity } = clock.bounds() ?? {};
  if (latestMs <= earliestMs) return settings;
  const nowMs = clock.nowMs();
  return {
    ...settings,
    timestampAfterMsMax: settings.timestampAfterMsMax + Math.max(0, latestMs - nowMs),
    timestampBeforeMsMax: settings.timestampBeforeMsMax + Math.max(0, nowMs - earliestMs),
  };
}

/** The records of one request for one partition, with their indexes in the request. */
export interface PartitionRecords {
  readonly topic: string;
  readonly partition: PartitionId;
  readonly records: readonly RecordInput[];
  readonly indexes: readonly number[];
}

/** Kafka's value for a record without a timestamp. */
const TIMESTAMP_NONE: TimestampMs = -1;
/** Smaller batches are left to the garbage collector, because freeing them explicitly costs more. */
const REF_COUNTED_BYTES_MIN = 64 * 1024;

/**
 * Validates one partition's records and splits them into batches. An error includes a pointer to the invalid record.
 */
export function splitIntoBatches(
  partitionRecords: PartitionRecords,
  settings: TopicSettings,
  nowMs: TimestampMs,
  hasDedupId = false,
): readonly (readonly RecordInput[])[] {
  if (settings.timestampType !== "LogAppendTime") assertTimestamps(partitionRecords, settings, nowMs);
  if (settings.isCompacted) assertKeys(partitionRecords);
  const batchBytesMax = Math.min(settings.batchBytesMax, settings.replica.log.segmentBytes);
  const split = splitRecords(partitionRecords.records, { batchBytesMax, nowMs, hasDedupId });
  if ("tooLargeRecordIndex" in split) {
    const pointer = `/records/${partitionRecords.indexes[split.tooLargeRecordIndex]}`;
    const detail =
      `The record needs a batch of ${split.batchBytes} bytes; the limit (max.message.bytes) is ${batchBytesMax}`;
    throw new SentinelError("too_large", detail, { errors: [{ pointer, detail }], details: { limit: batchBytesMax } });
  }
  return split.batches;
}

/**
 * Builds the batches for the output of `splitIntoBatches`, using the same `nowMs`. If `producer` is given, the batches
 * carry its id and consecutive sequence numbers. The caller owns one reference to each batch that has a `refCount`.
 */
export function buildBatches(
  recordsByBatch: readonly (readonly RecordInput[])[],
  settings: TopicSettings,
  { nowMs, buffers }: Pick<BuildBatchOptions, "nowMs" | "buffers">,
  producer?: {
    readonly producerId: ProducerId;
    readonly epoch: number;
    readonly firstSequence: number;
    readonly isTransactional?: boolean;
  },
): RecordBatch[] {
  let count = 0;
  return recordsByBatch.map((records) => {
    const sequenced = producer === undefined ? {} : {
      producerId: producer.producerId,
      producerEpoch: producer.epoch,
      isTransactional: producer.isTransactional === true,
      baseSequence: sequenceAfter(producer.firstSequence, count),
    };
    count += records.length;
    return buildBatch(records, settings, { nowMs, buffers, ...sequenced });
  });
}

/** Builds one batch of the output of `splitIntoBatches`. See `buildBatches`. */
export function buildBatch(
  records: readonly RecordInput[],
  settings: TopicSettings,
  options: BuildBatchOptions,
): RecordBatch {
  const batch = buildRecordBatch(records, options);
  if (settings.timestampType === "LogAppendTime") batch.stampMaxTimestamp(options.nowMs, true);
  if (batch.refCount === null && batch.sizeBytes >= REF_COUNTED_BYTES_MIN) freeOnRelease(batch);
  return batch;
}

/** Frees the buffer of a large unpooled batch when its last reference is released. The caller owns one reference. */
function freeOnRelease(batch: RecordBatch): void {
  const { buffer } = batch.bytes;
  if (buffer instanceof ArrayBuffer) batch.setRefCount(new RefCount(() => void buffer.transfer(0)));
}

/** A compacted topic requires a key on every record. The message is Kafka's. */
function assertKeys(partitionRecords: PartitionRecords): void {
  const errors: FieldError[] = [];
  const partition = partitionName(partitionRecords.topic, partitionRecords.partition);
  for (const [at, { key }] of partitionRecords.records.entries()) {
    if (key !== null) continue;
    const detail = `Compacted topic cannot accept message without key in topic partition ${partition}`;
    errors.push({ pointer: `/records/${partitionRecords.indexes[at]}/key`, detail });
  }
  if (errors.length > 0) throw new SentinelError("invalid_record", errors[0]!.detail, { errors });
}

function assertTimestamps(partitionRecords: PartitionRecords, settings: TopicSettings, nowMs: TimestampMs): void {
  const latest = Math.min(nowMs + settings.timestampAfterMsMax, TIMESTAMP_MAX);
  const earliest = Math.max(0, nowMs - settings.timestampBeforeMsMax);
  const errors: FieldError[] = [];
  for (let at = 0; at < partitionRecords.records.length; at++) {
    const { timestamp } = partitionRecords.records[at]!;
    if (timestamp === undefined || timestamp === TIMESTAMP_NONE || (timestamp <= latest && timestamp >= earliest)) {
      continue;
    }
    const limit = timestamp > latest
      ? `more than ${settings.timestampAfterMsMax} ms ahead of`
      : `more than ${settings.timestampBeforeMsMax} ms behind`;
    const reason = timestamp < 0
      ? "negative"
      : timestamp > TIMESTAMP_MAX
      ? `above the maximum of ${TIMESTAMP_MAX}. Use milliseconds since 1970`
      : `${limit} the broker's clock`;
    const detail = `The timestamp ${timestamp} is ${reason}`;
    errors.push({ pointer: `/records/${partitionRecords.indexes[at]}/timestamp`, detail });
  }
  if (errors.length > 0) throw new SentinelError("invalid_timestamp", errors[0]!.detail, { errors });
}
