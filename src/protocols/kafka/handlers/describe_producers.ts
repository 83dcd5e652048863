import { SentinelError } from "../../../base/errors.ts";
import { LIMITS } from "../../../base/limits.ts";
import type { BrokerApi } from "../../../broker/broker_api.ts";
import { toApiError } from "../errors.ts";
import { defineHandler } from "../handler.ts";
import { KAFKA_ERRORS } from "../wire/error_codes.ts";
import { describeProducersApi, type DescribeProducersResponse } from "../wire/messages/describe_producers.ts";

type Partition = DescribeProducersResponse["topics"][number]["partitions"][number];

/** What partitions know of their idempotent producers. There are no transactions, and so no coordinator's epoch. */
export const describeProducersHandler = defineHandler(describeProducersApi, {
  async handle(request, { broker, onInternalError }) {
    const room = { producers: LIMITS.describeProducersMax };
    const topics: DescribeProducersResponse["topics"][number][] = [];
    for (const { name, partitionIndexes } of request.topics) {
      const partitions: Partition[] = [];
      // One after another: the remaining room is known before the next is read.
      for (const partitionIndex of partitionIndexes) {
        try {
          const activeProducers = await producersOf(broker, name, partitionIndex, room);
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
  room: { producers: number },
): Promise<Partition["activeProducers"]> {
  const producers = await broker.describeProducers(topic, partition);
  room.producers -= producers.length;
  if (room.producers < 0) {
    throw new SentinelError(
      "overloaded",
      `One answer describes ${LIMITS.describeProducersMax} producers; ask for fewer partitions`,
    );
  }
  return producers.map(({ producerId, epoch, lastSequence, lastTimestamp }) => ({
    producerId: Number(producerId),
    producerEpoch: epoch,
    lastSequence,
    lastTimestamp,
    coordinatorEpoch: -1,
    currentTxnStartOffset: -1,
  }));
}
