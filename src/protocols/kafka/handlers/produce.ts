import { SentinelError } from "../../../base/errors.ts";
import { LIMITS } from "../../../base/limits.ts";
import type { Acks, ProduceAck } from "../../../partitions/types.ts";
import type { Clock } from "../../../platform/clock.ts";
import {
  BATCH_LENGTH_END,
  type BatchParseError,
  isBatchParseError,
  parseRecordBatch,
  type RecordBatch,
} from "../../../records/record_batch.ts";
import { type ApiError, toApiError } from "../errors.ts";
import { CloseConnection, defineHandler, type HandlerResult, type RequestContext } from "../handler.ts";
import { currentLeaders, reachableNodes } from "../endpoints.ts";
import { KAFKA_ERRORS, kafkaErrorName } from "../wire/error_codes.ts";
import { produceApi, type ProduceRequest, type ProduceResponse } from "../wire/messages/produce.ts";

type TopicData = ProduceRequest["topicData"][number];
type PartitionData = TopicData["partitionData"][number];
type PartitionResponse = ProduceResponse["responses"][number]["partitionResponses"][number];

/** The fields of a Produce request that apply to all of its partitions. */
interface AckOptions {
  readonly acks: Acks;
  readonly timeoutMs: number;
  readonly transactionalId: string | null;
  /** The number of per-record errors that the response may still include. */
  recordErrorsLeft: number;
}

const ACKS: ReadonlyMap<number, Acks> = new Map([[0, "none"], [1, "leader"], [-1, "all"]]);
/** The magic values of the legacy message formats, which no supported Produce version allows. */
const OLD_MAGICS: ReadonlySet<number> = new Set([0, 1]);
const MAGIC_AT = 16;
const BATCH_LENGTH_AT = 8;
const LEADER_HINT_VERSION = 10;
/** The first version that knows TRANSACTION_ABORTABLE, and the first that adds its partitions implicitly (KIP-890). */
const [ABORTABLE_VERSION, TRANSACTION_V2_VERSION] = [11, 12];
const TOPIC_ID_VERSION = 13;
/** The first version that allows zstd compression (KIP-110). */
const ZSTD_VERSION = 7;

/**
 * Produce (API 0). Appends one record batch per partition. Every batch is handed to its partition before the first
 * `await`, so pipelined requests on a connection are appended in order even though they share a disk sync.
 *
 * As in Kafka, v0 to v2 are advertised but not supported (KAFKA-18659), because librdkafka up to 2.10 enables
 * compression only if the broker advertises Produce v0.
 */
export const produceHandler = defineHandler(produceApi, {
  pipelined: true,
  releasesBuffer: true,
  quota: "producer_byte_rate",
  advertised: { min: 0, max: produceApi.request.versions.max },
  async handle(request, context) {
    const acks = ACKS.get(request.acks);
    if (acks === undefined) {
      return failAll(request, {
        errorCode: KAFKA_ERRORS.INVALID_REQUIRED_ACKS,
        errorMessage: `Invalid acks value ${request.acks}: expected -1, 0 or 1`,
      });
    }
    const ackOptions: AckOptions = {
      acks,
      timeoutMs: clampTimeout(request.timeoutMs),
      transactionalId: request.transactionalId,
      recordErrorsLeft: LIMITS.recordErrorsPerRequestMax,
    };
    const topics = request.topicData.map((topic) => ({ topic, appends: appendAll(topic, ackOptions, context) }));
    const responses = [];
    for (const { topic, appends } of topics) {
      const partitionResponses = await Promise.all(appends);
      responses.push({ name: topic.name, topicId: topic.topicId, partitionResponses });
    }
    if (acks === "none") return noResponse(responses);
    const hasStaleLeader = responses.some(({ partitionResponses }) => partitionResponses.some(isWrongNode));
    return hasStaleLeader && context.apiVersion >= LEADER_HINT_VERSION
      ? await withLeaders(responses, context)
      : { responses };
  },
  fail: failAll,
});

function isWrongNode({ errorCode }: PartitionResponse): boolean {
  return errorCode === KAFKA_ERRORS.NOT_LEADER_OR_FOLLOWER;
}

/** Adds the current leader and its endpoint to NOT_LEADER_OR_FOLLOWER results (KIP-951). */
async function withLeaders(results: ProduceResponse["responses"], context: RequestContext): Promise<ProduceResponse> {
  const untilMs = context.clock.monotonicMs() + LIMITS.raftHeartbeatMs;
  const responses = [];
  for (const topic of results) {
    const rejected = topic.partitionResponses.filter(isWrongNode).map(({ index }) => index);
    const name = rejected.length === 0 ? null : topic.name || context.broker.topicNameById(topic.topicId!);
    // A failed lookup (for example, because access to the topic was just revoked) must not fail the other results.
    const leaders = name === null ? null : await currentLeaders(context, name, rejected, untilMs).catch(() => null);
    const partitionResponses = topic.partitionResponses.map((each) => ({
      ...each,
      currentLeader: leaders?.get(each.index),
    }));
    responses.push({ ...topic, partitionResponses });
  }
  return {
    responses,
    nodeEndpoints: reachableNodes(context).map(({ id, host, port, rack = null }) => ({ nodeId: id, host, port, rack })),
  };
}

function failAll(request: ProduceRequest, error: ApiError): HandlerResult<ProduceResponse> {
  const responses = request.topicData.map(({ name, topicId, partitionData }) => ({
    name,
    topicId,
    partitionResponses: partitionData.map(({ index }) => failed(index, error)),
  }));
  return request.acks === 0 ? noResponse(responses) : { responses };
}

/** With acks=0 the client reads no response, so closing the connection is the only way to report an error. */
function noResponse(responses: ProduceResponse["responses"]): HandlerResult<ProduceResponse> {
  for (const { partitionResponses } of responses) {
    for (const { errorCode } of partitionResponses) {
      if (errorCode !== KAFKA_ERRORS.NONE) {
        return new CloseConnection(`Produce with acks=0 failed with ${kafkaErrorName(errorCode)}`);
      }
    }
  }
  return null;
}

function appendAll(topic: TopicData, ackOptions: AckOptions, context: RequestContext): Promise<PartitionResponse>[] {
  const { broker, apiVersion } = context;
  const byId = apiVersion >= TOPIC_ID_VERSION;
  const name = byId ? broker.topicNameById(topic.topicId) : topic.name;
  let error: ApiError = byId
    ? { errorCode: KAFKA_ERRORS.UNKNOWN_TOPIC_ID, errorMessage: "Unknown topic id" }
    : { errorCode: KAFKA_ERRORS.UNKNOWN_TOPIC_OR_PARTITION, errorMessage: "The topic does not exist" };
  let partitionCount: number | null = null;
  try {
    partitionCount = name === null ? null : broker.partitionCount(name);
  } catch (thrown) {
    // An authorization error fails only this topic, not the rest of the request.
    error = toApiError(thrown, context.onInternalError);
  }
  if (name === null || partitionCount === null) {
    return topic.partitionData.map(({ index }) => Promise.resolve(failed(index, error)));
  }
  const count = partitionCount;
  return topic.partitionData.map((partition) => append(name, count, partition, ackOptions, context));
}

async function append(
  topic: string,
  partitionCount: number,
  { index, records }: PartitionData,
  ackOptions: AckOptions,
  context: RequestContext,
): Promise<PartitionResponse> {
  const { acks, timeoutMs, transactionalId } = ackOptions;
  try {
    if (index < 0 || index >= partitionCount) {
      throw new SentinelError("unknown_partition", `Partition ${index} of ${topic} does not exist`);
    }
    const batch = parseSingleBatch(records);
    if (batch.codec === "zstd" && context.apiVersion < ZSTD_VERSION) {
      return failed(index, {
        errorCode: KAFKA_ERRORS.UNSUPPORTED_COMPRESSION_TYPE,
        errorMessage: `Produce v${context.apiVersion} does not support zstd compression. Use v${ZSTD_VERSION} or later`,
      });
    }
    batch.setRefCount(context.refCount);
    const options = transactionalId === null || !batch.isTransactional
      ? { acks }
      : { acks, transaction: { transactionalId, adds: context.apiVersion >= TRANSACTION_V2_VERSION } };
    const ack = context.broker.produceBatch(topic, index, batch, options);
    // The append continues after a timeout, so keep the request buffer until the append settles.
    context.refCount?.holdWhile(ack);
    return stored(index, await withinTime(ack, timeoutMs, context.clock));
  } catch (thrown) {
    const response = failed(index, toApiError(thrown, context.onInternalError));
    if (!(thrown instanceof SentinelError)) return response;
    if (thrown.code === "transaction_abortable" && context.apiVersion < ABORTABLE_VERSION) {
      return { ...response, errorCode: KAFKA_ERRORS.INVALID_TXN_STATE };
    }
    const errors = recordErrors(thrown).slice(0, ackOptions.recordErrorsLeft);
    ackOptions.recordErrorsLeft -= errors.length;
    return { ...response, recordErrors: errors };
  }
}

/**
 * Clients choose their timeout for replication, so enforce a minimum that gives a busy disk time to finish the write.
 */
function clampTimeout(timeoutMs: number): number {
  return Math.min(Math.max(timeoutMs, LIMITS.kafkaProduceTimeoutMsMin), LIMITS.produceTimeoutMsMax);
}

/** Rejects with `timed_out` if `work` takes longer than `timeoutMs`. The work itself is not canceled. */
function withinTime<Result>(work: Promise<Result>, timeoutMs: number, clock: Clock): Promise<Result> {
  return new Promise((resolve, reject) => {
    const cancel = clock.after(timeoutMs, () => {
      reject(
        new SentinelError("timed_out", `Produce timed out after ${timeoutMs} ms. The records may still be stored`),
      );
    });
    work.then((result) => {
      cancel();
      resolve(result);
    }, (thrown: unknown) => {
      cancel();
      reject(thrown);
    });
  });
}

function stored(index: number, ack: ProduceAck): PartitionResponse {
  return {
    index,
    errorCode: KAFKA_ERRORS.NONE,
    baseOffset: ack.first,
    logAppendTimeMs: ack.logAppendTimeMs,
    logStartOffset: ack.logStart,
  };
}

function failed(index: number, { errorCode, errorMessage }: ApiError): PartitionResponse {
  return { index, errorCode, baseOffset: -1, errorMessage };
}

/**
 * Lists the invalid records of a rejected batch, so that clients can distinguish them from the valid ones (KIP-467).
 */
function recordErrors({ errors }: SentinelError): NonNullable<PartitionResponse["recordErrors"]> {
  return errors.flatMap(({ pointer, detail }) => {
    const index = /^\/records\/(\d+)/.exec(pointer)?.[1];
    return index === undefined ? [] : [{ batchIndex: Number(index), batchIndexErrorMessage: detail }];
  });
}

/**
 * Maps a batch parsing error to the error that Kafka returns. Kafka's ByteBufferLogInputStream finds no batch in a
 * truncated buffer, so that is INVALID_RECORD, as is a legacy message format. An impossible header is CORRUPT_MESSAGE.
 */
function parseErrorCode(
  records: Uint8Array,
  { reason }: BatchParseError,
): "invalid_record" | "corrupt_batch" | "too_large" {
  const view = new DataView(records.buffer, records.byteOffset, records.byteLength);
  if (reason === "short" || reason === "offset") return "invalid_record";
  if (reason === "magic") return OLD_MAGICS.has(view.getInt8(MAGIC_AT)) ? "invalid_record" : "corrupt_batch";
  if (reason === "length" && view.getInt32(BATCH_LENGTH_AT) > LIMITS.batchBytesMax - BATCH_LENGTH_END) {
    return records.length > LIMITS.batchBytesMax ? "too_large" : "invalid_record";
  }
  return "corrupt_batch";
}

/**
 * Requires exactly one batch, like Kafka's ProduceRequest.validateRecords. The broker validates its CRC and records.
 */
function parseSingleBatch(records: Uint8Array | null): RecordBatch {
  if (records === null || records.length === 0) {
    throw new SentinelError("invalid_record", "The partition data contains no record batch");
  }
  const batch = parseRecordBatch(records, 0, { verifyCrc: false, batchBytesMax: LIMITS.batchBytesMax });
  if (isBatchParseError(batch)) throw new SentinelError(parseErrorCode(records, batch), batch.detail);
  if (batch.sizeBytes !== records.length) {
    throw new SentinelError("invalid_record", "The partition data must contain exactly one record batch");
  }
  return batch;
}
