import { SentinelError } from "../../../base/errors.ts";
import { LIMITS } from "../../../base/limits.ts";
import type { BrokerApi } from "../../../broker/broker_api.ts";
import { toApiError } from "../errors.ts";
import { defineHandler } from "../handler.ts";
import { KAFKA_ERRORS } from "../wire/error_codes.ts";
import { describeProducersApi, type DescribeProducersResponse } from "../wire/messages/describe_producers.ts";

type Partition = DescribeProducersResponse["topics"][number]["partitions"][number];

/**
 * DescribeProducers (API 61, KIP-664). Returns the idempotent producer state of each partition. The coordinator epoch is
 * always −1, because Sentinel does not fence markers by it.
 */
export const describeProducersHandler = defineHandler(describeProducersApi, {
  async handle(request, { broker, onInternalError }) {
    const budget = { producers: LIMITS.describeProducersMax };
    const topics: DescribeProducersResponse["topics"][number][] = [];
    for (const { name, partitionIndexes } of request.topics) {
      const partitions: Partition[] = [];
      // Read sequentially, so that the remaining budget is known before the next partition is read.
      for (const partitionIndex of partitionIndexes) {
        try {
          const activeProducers = await producersOf(broker, name, partitionIndex, budget);
          partitions.push({ partitionIndex, errorCode: KAFKA_ERRORS.NONE, errorMessage: null, activeProducers });
        } catch (thrown) {
          partitions.push({ partitionIndex, ...toApiError(thrown, onInternalError), activeProducers: [] });
        }
      }
      topics.push({ name, partitions });
    }
    return { throttleTimeMs: 0, topics };
  },
  fail: ({ topics }, error) => ({
    throttleTimeMs: 0,
    topics: topics.map(({ name, partitionIndexes }) => ({
      name,
      partitions: partitionIndexes.map((partitionIndex) => ({ partitionIndex, ...error, activeProducers: [] })),
    })),
  }),
});

async function producersOf(
  broker: BrokerApi,
  topic: string,
  partition: number,
  budget: { producers: number },
): Promise<Partition["activeProducers"]> {
  const producers = await broker.describeProducers(topic, partition);
  budget.producers -= producers.length;
  if (budget.producers < 0) {
    throw new SentinelError(
      "overloaded",
      `Response limit of ${LIMITS.describeProducersMax} producers exceeded. Request fewer partitions`,
    );
  }
  return producers.map(({ producerId, epoch, lastSequence, lastTimestamp, transactionStart }) => ({
    producerId: Number(producerId),
    producerEpoch: epoch,
    lastSequence,
    lastTimestamp,
    coordinatorEpoch: -1,
    currentTxnStartOffset: transactionStart ?? -1,
  }));
}
