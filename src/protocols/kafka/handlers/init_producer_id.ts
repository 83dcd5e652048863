import { transactionErrorCode } from "../errors.ts";
import { defineHandler } from "../handler.ts";
import { KAFKA_ERRORS } from "../wire/error_codes.ts";
import { initProducerIdApi } from "../wire/messages/init_producer_id.ts";

const NO_PRODUCER = { producerId: -1, producerEpoch: -1 };

/**
 * InitProducerId (API 22). As in Kafka, a producer without a transactional id always receives a new id with epoch 0,
 * regardless of the id and epoch in the request.
 *
 * As in Kafka 4.3, v6 (two-phase commit) is not supported because it is not yet stable.
 */
export const initProducerIdHandler = defineHandler(initProducerIdApi, {
  versions: { min: 0, max: 5 },
  async handle({ transactionalId, transactionTimeoutMs: timeoutMs, producerId, producerEpoch }, { broker }) {
    const hasId = producerId !== NO_PRODUCER.producerId;
    if (hasId !== (producerEpoch !== NO_PRODUCER.producerEpoch)) {
      return { ...NO_PRODUCER, errorCode: KAFKA_ERRORS.INVALID_REQUEST };
    }
    const producer = hasId ? { producerId: BigInt(producerId), epoch: producerEpoch } : null;
    const assigned = transactionalId === null
      ? { producerId: await broker.allocateProducerId(), epoch: 0 }
      : await broker.transactions.init(transactionalId, { timeoutMs, producer });
    return { errorCode: KAFKA_ERRORS.NONE, producerId: Number(assigned.producerId), producerEpoch: assigned.epoch };
  },
  fail: ({ transactionalId }, { errorCode }, { apiVersion }) => ({
    ...NO_PRODUCER,
    errorCode: transactionalId === null ? errorCode : transactionErrorCode(errorCode, apiVersion >= 4, apiVersion >= 5),
  }),
});
