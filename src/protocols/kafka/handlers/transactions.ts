/** The APIs with which a producer runs a transaction. InitProducerId and TxnOffsetCommit have their own files. */
import { errorCodeOf, toApiError, transactionErrorCode, withoutRepeats } from "../errors.ts";
import { defineHandler, type RequestContext } from "../handler.ts";
import { KAFKA_ERRORS } from "../wire/error_codes.ts";
import { addOffsetsToTxnApi } from "../wire/messages/add_offsets_to_txn.ts";
import { addPartitionsToTxnApi, type AddPartitionsToTxnRequest } from "../wire/messages/add_partitions_to_txn.ts";
import { endTxnApi } from "../wire/messages/end_txn.ts";

type Transaction = AddPartitionsToTxnRequest["transactions"][number];

/** The first version of these APIs that has PRODUCER_FENCED. */
const FENCED_VERSION = 2;
/** The first version of AddPartitionsToTxn that lists several transactions. */
const BATCH_VERSION = 4;
/** The first version of EndTxn that bumps the epoch (KIP-890). */
const TRANSACTION_V2_VERSION = 5;

/**
 * AddPartitionsToTxn (API 24). Kafka reserves v4 and later for brokers and requires ClusterAction for them, but
 * @platformatic/kafka sends them too. Here, every version requires the ACLs of a producer.
 */
export const addPartitionsToTxnHandler = defineHandler(addPartitionsToTxnApi, {
  async handle(request, context) {
    if (context.apiVersion < BATCH_VERSION) {
      const resultsByTopicV3AndBelow = await addPartitions(onlyTransactionOf(request), context);
      return { throttleTimeMs: 0, resultsByTransaction: [], resultsByTopicV3AndBelow };
    }
    const resultsByTransaction = [];
    for (const each of withoutRepeats(request.transactions, ({ transactionalId }) => transactionalId)) {
      resultsByTransaction.push({
        transactionalId: each.transactionalId,
        topicResults: await addPartitions(each, context),
      });
    }
    return { throttleTimeMs: 0, errorCode: KAFKA_ERRORS.NONE, resultsByTransaction, resultsByTopicV3AndBelow: [] };
  },
  fail: (request, { errorCode }) => ({
    throttleTimeMs: 0,
    errorCode,
    resultsByTransaction: [],
    resultsByTopicV3AndBelow: topicResults(onlyTransactionOf(request), () => errorCode),
  }),
});

/** AddOffsetsToTxn (API 25). */
export const addOffsetsToTxnHandler = defineHandler(addOffsetsToTxnApi, {
  async handle({ transactionalId, producerId, producerEpoch: epoch, groupId }, { broker }) {
    await broker.transactions.addGroup(transactionalId, { producerId: BigInt(producerId), epoch }, groupId);
    return { throttleTimeMs: 0, errorCode: KAFKA_ERRORS.NONE };
  },
  fail: (_request, { errorCode }, { apiVersion }) => ({
    throttleTimeMs: 0,
    errorCode: transactionErrorCode(errorCode, apiVersion >= FENCED_VERSION, apiVersion >= 4),
  }),
});

/** EndTxn (API 26). Responds when the outcome is durable, which is before the markers are written. */
export const endTxnHandler = defineHandler(endTxnApi, {
  async handle({ transactionalId, producerId, producerEpoch, committed }, { broker, apiVersion }) {
    const next = await broker.transactions.end(transactionalId, {
      producerId: BigInt(producerId),
      epoch: producerEpoch,
      outcome: committed ? "commit" : "abort",
      bumpsEpoch: apiVersion >= TRANSACTION_V2_VERSION,
    });
    return {
      throttleTimeMs: 0,
      errorCode: KAFKA_ERRORS.NONE,
      producerId: Number(next.producerId),
      producerEpoch: next.epoch,
    };
  },
  fail: (_request, { errorCode }, { apiVersion }) => ({
    throttleTimeMs: 0,
    errorCode: transactionErrorCode(errorCode, apiVersion >= FENCED_VERSION, apiVersion >= 4),
  }),
});

function onlyTransactionOf(request: AddPartitionsToTxnRequest): Transaction {
  return {
    transactionalId: request.v3AndBelowTransactionalId,
    producerId: request.v3AndBelowProducerId,
    producerEpoch: request.v3AndBelowProducerEpoch,
    verifyOnly: false,
    topics: request.v3AndBelowTopics,
  };
}

async function addPartitions(transaction: Transaction, { broker, apiVersion, onInternalError }: RequestContext) {
  const { transactionalId, producerId, producerEpoch: epoch, verifyOnly, topics } = transaction;
  const partitions = topics.flatMap(({ name, partitions }) =>
    partitions.map((partition) => ({ topic: name, partition }))
  );
  try {
    const request = { producerId: BigInt(producerId), epoch, verifyOnly, partitions };
    const rejections = await broker.transactions.addPartitions(transactionalId, request);
    const others = rejections.some((each) => each !== null) ? KAFKA_ERRORS.OPERATION_NOT_ATTEMPTED : KAFKA_ERRORS.NONE;
    return topicResults(transaction, (at) => errorCodeOf(rejections[at]!) || others);
  } catch (thrown) {
    const { errorCode } = toApiError(thrown, onInternalError);
    return topicResults(
      transaction,
      () => transactionErrorCode(errorCode, apiVersion >= FENCED_VERSION, apiVersion >= 5),
    );
  }
}

/** `errorCodeAt` takes the position of a partition among those of all topics. */
function topicResults({ topics }: Transaction, errorCodeAt: (at: number) => number) {
  let at = 0;
  return topics.map(({ name, partitions }) => ({
    name,
    resultsByPartition: partitions.map((partitionIndex) => ({ partitionIndex, partitionErrorCode: errorCodeAt(at++) })),
  }));
}
