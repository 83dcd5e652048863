import type { ErrorCode } from "../../../base/errors.ts";
import { errorCodeOf } from "../errors.ts";
import { defineHandler } from "../handler.ts";
import { KAFKA_ERRORS } from "../wire/error_codes.ts";
import { txnOffsetCommitApi } from "../wire/messages/txn_offset_commit.ts";
import { commitOf } from "./offset_commit.ts";

/** The first version that may return TRANSACTION_ABORTABLE (KIP-890). */
const ABORTABLE_VERSION = 4;
/** The first version that adds the group to the transaction, so that clients need no AddOffsetsToTxn (KIP-890). */
const IMPLICIT_ADD_VERSION = 5;

/** TxnOffsetCommit (API 28). Responds after the pending offsets are synced. */
export const txnOffsetCommitHandler = defineHandler(txnOffsetCommitApi, {
  async handle(request, { apiVersion, broker }) {
    const { transactionalId, groupId, producerId, producerEpoch: epoch, memberId, groupInstanceId } = request;
    const outcomes = (await broker.groups.commitTransactionalOffsets(
      groupId,
      { memberId, instanceId: groupInstanceId, generation: request.generationId },
      request.topics.flatMap(({ name, partitions }) => partitions.map((partition) => commitOf(name, partition))),
      { transactionalId, producerId: BigInt(producerId), epoch, adds: apiVersion >= IMPLICIT_ADD_VERSION },
    )).values();
    const topics = request.topics.map(({ name, partitions }) => ({
      name,
      partitions: partitions.map(({ partitionIndex }) => ({
        partitionIndex,
        errorCode: commitError(outcomes.next().value!.error, apiVersion),
      })),
    }));
    return { throttleTimeMs: 0, topics };
  },
  fail: ({ topics }, { errorCode }) => ({
    throttleTimeMs: 0,
    topics: topics.map(({ name, partitions }) => ({
      name,
      partitions: partitions.map(({ partitionIndex }) => ({ partitionIndex, errorCode })),
    })),
  }),
});

function commitError(error: ErrorCode | null, apiVersion: number): number {
  switch (error) {
    case "unknown_group":
      return KAFKA_ERRORS.ILLEGAL_GENERATION;
    case "producer_fenced":
      return KAFKA_ERRORS.INVALID_PRODUCER_EPOCH;
    case "transaction_abortable":
      return apiVersion < ABORTABLE_VERSION ? KAFKA_ERRORS.INVALID_TXN_STATE : KAFKA_ERRORS.TRANSACTION_ABORTABLE;
    case "concurrent_transactions":
      // Clients do not expect CONCURRENT_TRANSACTIONS in this response, and they retry this error.
      return KAFKA_ERRORS.COORDINATOR_LOAD_IN_PROGRESS;
    case "too_large":
      return KAFKA_ERRORS.INVALID_COMMIT_OFFSET_SIZE;
    default:
      return errorCodeOf(error);
  }
}
