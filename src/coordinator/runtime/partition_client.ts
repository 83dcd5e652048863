/** What a coordinator asks of the controller and of the leaders of other partitions: any node may be one. */
import type { PartitionId, ProducerId } from "../../base/ids.ts";
import { assertLeads } from "../../cluster/offline_replica.ts";
import { notLeader, type Replica } from "../../cluster/replica.ts";
import type { ProducerState } from "../../storage/producer_states.ts";
import type { BrokerApi } from "../../broker/broker_api.ts";

export interface Leaders extends
  Pick<
    BrokerApi,
    "allocateProducerId" | "produceRecords" | "partitionStates" | "fetch" | "deleteRecordsBefore"
  > {
  /**
   * What the partition knows of a producer, once all of it is committed; null: nothing. Fails with `not_leader`, or as the
   * partition's log did.
   */
  committedProducer(topic: string, partition: PartitionId, producerId: ProducerId): Promise<ProducerState | null>;
}

/** `Leaders.committedProducer` where this node leads. */
export async function committedProducer(replica: Replica, producerId: ProducerId): Promise<ProducerState | null> {
  const { epoch } = replica;
  while (true) {
    assertLeads(replica);
    if (replica.failure !== null) throw replica.failure;
    if (replica.epoch !== epoch) throw notLeader(replica);
    const producer = replica.producer(producerId);
    if (producer === null || producer.batches.at(-1)!.lastOffset < replica.highWatermark) return producer;
    await advanced(replica);
  }
}

/** Resolves when the partition has committed more, or has another role. */
function advanced({ onAdvance, onRole }: Replica): Promise<void> {
  return new Promise((resolve) => {
    const end = (): void => {
      onAdvance.delete(end);
      onRole.delete(end);
      resolve();
    };
    onAdvance.add(end);
    onRole.add(end);
  });
}
