import { defineHandler } from "../handler.ts";
import { KAFKA_ERRORS } from "../wire/error_codes.ts";
import { initProducerIdApi } from "../wire/messages/init_producer_id.ts";

const NO_PRODUCER = { producerId: -1, producerEpoch: -1 };

/**
 * InitProducerId (API 22). As in Kafka, an idempotent producer always receives a new id with epoch 0, regardless of the
 * id and epoch in the request.
 *
 * Transactions are not supported. A transactional id is rejected with TRANSACTIONAL_ID_AUTHORIZATION_FAILED, which
 * every client treats as fatal. Kafka has no error for "transactions are not supported", and clients retry
 * COORDINATOR_NOT_AVAILABLE forever.
 *
 * As in Kafka 4.3, v6 (two-phase commit) is not supported because it is not yet stable.
 */
export const initProducerIdHandler = defineHandler(initProducerIdApi, {
  versions: { min: 0, max: 5 },
  async handle({ transactionalId, producerId: requestedId, producerEpoch }, { broker }) {
    const hasOnlyIdOrEpoch = (requestedId === NO_PRODUCER.producerId) !== (producerEpoch === NO_PRODUCER.producerEpoch);
    if (transactionalId === "" || hasOnlyIdOrEpoch) return { ...NO_PRODUCER, errorCode: KAFKA_ERRORS.INVALID_REQUEST };
    if (transactionalId !== null) {
      return { ...NO_PRODUCER, errorCode: KAFKA_ERRORS.TRANSACTIONAL_ID_AUTHORIZATION_FAILED };
    }
    const producerId = await broker.allocateProducerId();
    return { errorCode: KAFKA_ERRORS.NONE, producerId: Number(producerId), producerEpoch: 0 };
  },
  fail: (_request, { errorCode }) => ({ ...NO_PRODUCER, errorCode }),
});
