/** The APIs with which tools find and abort transactions (KIP-664). DescribeProducers has its own file. */
import { TRANSACTION_STATUSES } from "../../../base/transaction.ts";
import { TRANSACTION_LIMITS } from "../../../base/transaction_limits.ts";
import type { TransactionDescription } from "../../../coordinator/transaction/transaction_service.ts";
import { OFFSETS_TOPIC } from "../../../metadata/internal_topics.ts";
import { toApiError, transactionErrorCode } from "../errors.ts";
import { defineHandler, type RequestContext } from "../handler.ts";
import { KAFKA_ERRORS } from "../wire/error_codes.ts";
import { describeTransactionsApi } from "../wire/messages/describe_transactions.ts";
import { listTransactionsApi } from "../wire/messages/list_transactions.ts";
import { writeTxnMarkersApi, type WriteTxnMarkersRequest } from "../wire/messages/write_txn_markers.ts";

/** Kafka also has two states that no transactional id is ever in here. */
const KAFKA_STATES: ReadonlySet<string> = new Set([...TRANSACTION_STATUSES, "Dead", "PrepareEpochFence"]);

/** DescribeTransactions (API 65). Any node can describe any id. */
export const describeTransactionsHandler = defineHandler(describeTransactionsApi, {
  async handle({ transactionalIds }, { broker, onInternalError }) {
    const transactionStates = [];
    for (const id of new Set(transactionalIds)) {
      transactionStates.push(
        await broker.transactions.describe(id).then(
          described,
          (thrown: unknown) => notDescribed(id, toApiError(thrown, onInternalError).errorCode),
        ),
      );
    }
    return { throttleTimeMs: 0, transactionStates };
  },
  fail: ({ transactionalIds }, { errorCode }) => ({
    throttleTimeMs: 0,
    transactionStates: transactionalIds.map((id) => notDescribed(id, errorCode)),
  }),
});

/** ListTransactions (API 66). Lists the ids that this node coordinates. */
export const listTransactionsHandler = defineHandler(listTransactionsApi, {
  async handle({ stateFilters, producerIdFilters, durationFilter, transactionalIdPattern }, context) {
    const matches = await matcherOf(transactionalIdPattern);
    if (matches === null) return notListed(KAFKA_ERRORS.INVALID_REGULAR_EXPRESSION);
    const listed = await context.broker.transactions.list({
      ...stateFilters.length > 0 && { statuses: TRANSACTION_STATUSES.filter((each) => stateFilters.includes(each)) },
      ...producerIdFilters.length > 0 && { producerIds: producerIdFilters.map(BigInt) },
      ...durationFilter >= 0 && { olderThanMs: durationFilter },
    });
    const transactionStates = [];
    let sliceStartMs = context.clock.monotonicMs();
    for (const { transactionalId, producerId, status } of listed) {
      if (matches(transactionalId)) {
        transactionStates.push({ transactionalId, producerId: Number(producerId), transactionState: status });
      }
      if (context.clock.monotonicMs() - sliceStartMs < TRANSACTION_LIMITS.patternSliceMs) continue;
      await new Promise<void>((resolve) => void context.clock.after(0, resolve));
      sliceStartMs = context.clock.monotonicMs();
    }
    const unknownStateFilters = [...new Set(stateFilters)].filter((each) => !KAFKA_STATES.has(each));
    return { throttleTimeMs: 0, errorCode: KAFKA_ERRORS.NONE, unknownStateFilters, transactionStates };
  },
  // Java's admin client retries only this error, and gives up on those of a coordinator that is changing.
  fail: (_request, { errorCode }) =>
    notListed(
      errorCode === KAFKA_ERRORS.NOT_COORDINATOR
        ? KAFKA_ERRORS.COORDINATOR_LOAD_IN_PROGRESS
        : transactionErrorCode(errorCode, true, true),
    ),
});

/** WriteTxnMarkers (API 27), for `kafka-transactions.sh abort`. A commit marker gets INVALID_REQUEST. */
export const writeTxnMarkersHandler = defineHandler(writeTxnMarkersApi, {
  async handle(request, context) {
    const errorCodes: number[] = [];
    for (const marker of request.markers) {
      for (const { name, partitionIndexes } of marker.topics) {
        for (const partition of partitionIndexes) errorCodes.push(await writeMarker(marker, name, partition, context));
      }
    }
    return markerResults(request, (at) => errorCodes[at]!);
  },
  fail: (request, { errorCode }) => markerResults(request, () => errorCode),
});

function described(description: TransactionDescription) {
  const { transactionalId, status, timeoutMs, lastStartMs, producerId, epoch, partitions, groups } = description;
  const all = [...partitions, ...groups.map(({ partition }) => ({ topic: OFFSETS_TOPIC, partition }))];
  return {
    errorCode: KAFKA_ERRORS.NONE,
    transactionalId,
    transactionState: status,
    transactionTimeoutMs: timeoutMs,
    transactionStartTimeMs: lastStartMs,
    producerId: Number(producerId),
    producerEpoch: epoch,
    topics: [...Map.groupBy(all, ({ topic }) => topic)].map(([topic, each]) => ({
      topic,
      partitions: [...new Set(each.map(({ partition }) => partition))],
    })),
  };
}

function notDescribed(transactionalId: string, errorCode: number) {
  return {
    errorCode: transactionErrorCode(errorCode, true, true),
    transactionalId,
    transactionState: "",
    transactionTimeoutMs: 0,
    transactionStartTimeMs: 0,
    producerId: 0,
    producerEpoch: 0,
    topics: [],
  };
}

function notListed(errorCode: number) {
  return { throttleTimeMs: 0, errorCode, unknownStateFilters: [], transactionStates: [] };
}

/** Returns null for an invalid pattern. Like Kafka, this uses RE2, whose matching time is linear in the input. */
async function matcherOf(pattern: string | null): Promise<((id: string) => boolean) | null> {
  if (pattern === null || pattern === "") return () => true;
  if (pattern.length > TRANSACTION_LIMITS.patternCharsMax) return null;
  // deno-lint-ignore core/no-dynamic-import -- the library is large, and the simulator sends no patterns.
  const { RE2JS } = await import("re2js");
  try {
    const compiled = RE2JS.compile(pattern);
    return (id) => compiled.matches(id);
  } catch {
    return null;
  }
}

async function writeMarker(
  { producerId, producerEpoch: epoch, transactionResult: commits }: WriteTxnMarkersRequest["markers"][number],
  topic: string,
  partition: number,
  { broker, onInternalError }: RequestContext,
): Promise<number> {
  if (commits) return KAFKA_ERRORS.INVALID_REQUEST;
  return await broker.transactions.abortInPartition(topic, partition, { producerId: BigInt(producerId), epoch }).then(
    () => KAFKA_ERRORS.NONE,
    (thrown: unknown) => toApiError(thrown, onInternalError).errorCode,
  );
}

/** `errorCodeAt` takes the position of a partition among those of all markers. */
function markerResults({ markers }: WriteTxnMarkersRequest, errorCodeAt: (at: number) => number) {
  let at = 0;
  return {
    markers: markers.map(({ producerId, topics }) => ({
      producerId,
      topics: topics.map(({ name, partitionIndexes }) => ({
        name,
        partitions: partitionIndexes.map((partitionIndex) => ({ partitionIndex, errorCode: errorCodeAt(at++) })),
      })),
    })),
  };
}
