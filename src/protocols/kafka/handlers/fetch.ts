import { LIMITS } from "../../../base/limits.ts";
import { ownerOfClient } from "../../../broker/dispatcher.ts";
import type { FetchedPartition, FetchPartition } from "../../../partitions/types.ts";
import type { RecordBatch } from "../../../records/record_batch.ts";
import { type ApiError, toApiError } from "../errors.ts";
import {
  type FetchPlan,
  type FetchPlanError,
  type FetchSession,
  type FetchTarget,
  isFetchPlanError,
  targetsOf,
  updateSessionPartition,
} from "../fetch_sessions.ts";
import { defineHandler, type RequestContext } from "../handler.ts";
import { KAFKA_ERRORS } from "../wire/error_codes.ts";
import { fetchApi, type FetchRequest, type FetchResponse } from "../wire/messages/fetch.ts";

type TopicResponse = FetchResponse["responses"][number];
type PartitionResponse = TopicResponse["partitions"][number];

const TOPIC_ID_VERSION = 13;
const TOP_LEVEL_ERROR_VERSION = 7;
/** The session epochs that do not refer to an existing session: −1 for no session and 0 for a new one (KIP-227). */
const EPOCHS_WITHOUT_SESSION: ReadonlySet<number> = new Set([-1, 0]);
const READ_COMMITTED = 1;
const NO_RECORDS = new Uint8Array(0);

/** Fetch (API 1). Returns complete record batches as views of the log's cache or read buffers, without copying them. */
export const fetchHandler = defineHandler(fetchApi, {
  quota: "consumer_byte_rate",
  reservesResponse: true,
  handle(request, context) {
    if (isFollower(request)) {
      return failAll(request, {
        errorCode: KAFKA_ERRORS.CLUSTER_AUTHORIZATION_FAILED,
        errorMessage: "Follower fetches are not supported over the Kafka protocol",
      }, context);
    }
    const plan = planOf(request, context);
    if (isFetchPlanError(plan)) return { errorCode: plan.errorCode, responses: [] };
    // A request of a few bytes reads all partitions of its session.
    const listed = request.topics.reduce((sum, { partitions }) => sum + partitions.length, 0);
    context.cost.add(Math.max(0, plan.targets.length - listed) * LIMITS.requestItemBytes);
    if (context.broker.security.quota.throttleTimeMs("consumer_byte_rate") === 0) {
      return fetchPlanned(request, plan, context);
    }
    // Like Kafka, send a throttled client an empty response.
    return emptyResponse(plan);
  },
  fail: failAll,
});

/** Has a session id only if the session already existed. */
function emptyResponse({ session, isIncremental }: Pick<FetchPlan, "session" | "isIncremental">): FetchResponse {
  return { errorCode: KAFKA_ERRORS.NONE, sessionId: isIncremental ? session!.id : 0, responses: [] };
}

function isFollower({ replicaId, replicaState }: FetchRequest): boolean {
  return replicaId >= 0 || replicaState.replicaId >= 0;
}

function planOf(
  request: FetchRequest,
  { fetchSessions, apiVersion, broker }: RequestContext,
): FetchPlan | FetchPlanError {
  const usesIds = apiVersion >= TOPIC_ID_VERSION;
  const mayCache = ({ topic, topicId }: FetchRequest["topics"][number]): boolean => {
    const name = usesIds ? broker.topicNameById(topicId) : topic;
    return name !== null && name.length <= LIMITS.topicNameCharsMax &&
      broker.security.allowed(["read"], "topic", name).length > 0;
  };
  if (fetchSessions !== undefined) {
    return fetchSessions.plan(
      request,
      usesIds,
      request.sessionEpoch !== -1 && request.topics.every(mayCache),
      ownerOfClient(broker),
    );
  }
  if (!EPOCHS_WITHOUT_SESSION.has(request.sessionEpoch)) return { errorCode: KAFKA_ERRORS.FETCH_SESSION_ID_NOT_FOUND };
  return { session: null, isIncremental: false, targets: targetsOf(request) };
}

async function fetchPlanned(
  request: FetchRequest,
  { session, isIncremental, targets }: FetchPlan,
  context: RequestContext,
): Promise<FetchResponse> {
  const { broker, apiVersion } = context;
  const partitions: FetchPartition[] = [];
  /** The index of each target in `partitions`, or −1 if its topic id is unknown. */
  const indexes = targets.map((partition) => {
    const name = apiVersion >= TOPIC_ID_VERSION ? broker.topicNameById(partition.topicId) : partition.topic;
    return name === null ? -1 : partitions.push(toBroker(name, partition)) - 1;
  });
  const maxBytes = Math.max(0, Math.min(request.maxBytes, LIMITS.fetchBytesMax));
  const committedOnly = request.isolationLevel === READ_COMMITTED;
  const pending = broker.fetch({
    partitions,
    isolation: committedOnly ? "committed" : "uncommitted",
    // Do not wait for more bytes than the response can hold.
    minBytes: Math.min(request.minBytes, maxBytes),
    waitMs: Math.min(request.maxWaitMs, LIMITS.kafkaFetchWaitMsMax),
    maxBytes,
    ...(context.readMemory === undefined ? {} : { memory: context.readMemory }),
  });
  context.track(pending);
  try {
    const fetched = await pending.result;
    // The credentials ended during the wait. An error would be fatal for the client, which can still authenticate again.
    if (fetched.some(({ error }) => error?.definition.httpStatus === 401)) {
      return emptyResponse({ session, isIncremental });
    }
    const responses = new ResponseTopics();
    for (const [index, partition] of targets.entries()) {
      const fetchIndex = indexes[index]!;
      const response = fetchIndex < 0
        ? failed(partition.requested.partition, KAFKA_ERRORS.UNKNOWN_TOPIC_ID)
        : toResponse(fetched[fetchIndex]!, committedOnly, context);
      const isNew = session === null || updateSession(session, partition, response, fetched[fetchIndex]);
      if (isNew || !isIncremental) responses.add(partition, response);
    }
    return { errorCode: KAFKA_ERRORS.NONE, sessionId: session?.id ?? 0, responses: responses.topics };
  } finally {
    context.untrack(pending);
  }
}

/** Groups consecutive partition responses by topic. */
class ResponseTopics {
  readonly topics: (TopicResponse & { readonly partitions: PartitionResponse[] })[] = [];

  add({ topic, topicId }: FetchTarget, response: PartitionResponse): void {
    const last = this.topics.at(-1);
    if (last !== undefined && last.topic === topic && last.topicId === topicId) last.partitions.push(response);
    else this.topics.push({ topic, topicId, partitions: [response] });
  }
}

function updateSession(
  session: FetchSession,
  partition: FetchTarget,
  { errorCode, highWatermark, lastStableOffset = -1, logStartOffset = -1 }: PartitionResponse,
  fetched: FetchedPartition | undefined,
): boolean {
  const isNew = updateSessionPartition(session, partition, {
    errorCode,
    hasRecords: fetched !== undefined && fetched.batches.length > 0,
    highWatermark,
    lastStable: lastStableOffset,
    logStart: logStartOffset,
  });
  return isNew || fetched?.diverging !== undefined;
}

function toBroker(topic: string, { requested }: FetchTarget): FetchPartition {
  return {
    topic,
    partition: requested.partition,
    offset: requested.fetchOffset,
    maxBytes: Math.max(0, requested.partitionMaxBytes),
    currentEpoch: requested.currentLeaderEpoch,
    lastFetchedEpoch: requested.lastFetchedEpoch,
  };
}

function toResponse(fetched: FetchedPartition, committedOnly: boolean, context: RequestContext): PartitionResponse {
  if (fetched.error !== undefined) {
    return failed(fetched.partition, toApiError(fetched.error, context.onInternalError).errorCode);
  }
  for (const { refCount } of fetched.batches) if (refCount !== null) context.releaseWhenSent(refCount);
  return {
    partitionIndex: fetched.partition,
    errorCode: KAFKA_ERRORS.NONE,
    highWatermark: fetched.highWatermark,
    lastStableOffset: fetched.lastStable,
    logStartOffset: fetched.logStart,
    divergingEpoch: fetched.diverging,
    // Always empty, because the broker has already omitted the aborted batches. Null for READ_UNCOMMITTED, because
    // librdkafka logs a warning if such a consumer receives a list.
    abortedTransactions: committedOnly ? [] : null,
    preferredReadReplica: -1,
    // Never null, because librdkafka cannot parse null records.
    records: fetched.batches.length === 0 ? NO_RECORDS : fetched.batches.filter(isSent).map((batch) => batch.bytes),
  };
}

/**
 * Empty batches are omitted, because kafka-go fails on two in a row, and transaction markers, because it delivers them as
 * messages. The last batch is always sent, because the consumer derives its next fetch offset from it: Kafka Streams'
 * state restoration finishes only when that offset has passed a trailing marker.
 */
function isSent({ recordCount, isControl }: RecordBatch, at: number, batches: readonly RecordBatch[]): boolean {
  return (recordCount > 0 && !isControl) || at === batches.length - 1;
}

function failed(partitionIndex: number, errorCode: number): PartitionResponse {
  return {
    partitionIndex,
    errorCode,
    highWatermark: -1,
    lastStableOffset: -1,
    logStartOffset: -1,
    abortedTransactions: null,
    records: NO_RECORDS,
  };
}

function failAll(request: FetchRequest, { errorCode }: ApiError, { apiVersion }: RequestContext): FetchResponse {
  if (apiVersion >= TOP_LEVEL_ERROR_VERSION) return { errorCode, responses: [] };
  const responses = request.topics.map(({ topic, topicId, partitions }) => ({
    topic,
    topicId,
    partitions: partitions.map(({ partition }) => failed(partition, errorCode)),
  }));
  return { errorCode, responses };
}
