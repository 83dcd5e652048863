/** How the coordinators of a test's cluster reach its leaders and its controller: calls are late, and answers get lost. */
import { SentinelError } from "../../src/base/errors.ts";
import type { Offset, PartitionId, ProducerId } from "../../src/base/ids.ts";
import type { Broker } from "../../src/broker/broker.ts";
import type { PartitionClient } from "../../src/coordinator/runtime/partition_client.ts";
import type {
  FetchRequest,
  PendingFetch,
  ProduceOptions,
  ProduceOutcome,
  ProducerRecord,
} from "../../src/partitions/types.ts";
import type { ProducerState } from "../../src/storage/producer_states.ts";
import type { SeededRandom } from "../seeded_random.ts";
import type { TestCluster } from "./cluster_fixture.ts";

/** Calls whose answers were lost may come this much later. */
const LATE_MS_MAX = 300;

export class TestLeaders implements PartitionClient {
  readonly #cluster: TestCluster;
  readonly #random: SeededRandom;
  lostAnswers = 0;

  constructor(cluster: TestCluster, random: SeededRandom) {
    this.#cluster = cluster;
    this.#random = random;
  }

  allocateProducerId(): Promise<ProducerId> {
    return this.#ask((broker) => broker.allocateProducerId());
  }

  committedProducer(topic: string, partition: PartitionId, producerId: ProducerId): Promise<ProducerState | null> {
    return this.#ask((broker) => broker.committedProducer(topic, partition, producerId));
  }

  partitionStates(topics: readonly string[]): ReturnType<PartitionClient["partitionStates"]> {
    return this.#cluster.brokers[0]!.routed.partitionStates(topics);
  }

  fetch(request: FetchRequest): PendingFetch {
    return this.#cluster.brokers[0]!.routed.fetch(request);
  }

  deleteRecordsBefore(topic: string, partition: PartitionId, offset: Offset): Promise<Offset> {
    return this.#ask((broker) => broker.deleteRecordsBefore(topic, partition, offset));
  }

  async produceRecords(
    topic: string,
    records: readonly ProducerRecord[],
    options: ProduceOptions,
  ): Promise<ProduceOutcome[]> {
    const partitions = [...new Set(records.map(({ partition }) => partition!))];
    return await Promise.all(partitions.map(async (partition): Promise<ProduceOutcome> => {
      const indexes = [...records.keys()].filter((index) => records[index]!.partition === partition);
      const call = async (): Promise<ProduceOutcome> => {
        return await this.#ask(async (broker) => {
          const [outcome] = await broker.produceRecords(topic, indexes.map((index) => records[index]!), options);
          if (outcome!.ok === false) throw outcome!.error;
          return { ...outcome!, indexes };
        });
      };
      try {
        if (this.#random.below(4) > 0) return await call();
        this.lostAnswers += 1;
        setTimeout(() => void call().catch(() => {}), this.#random.below(LATE_MS_MAX));
        throw new SentinelError("timed_out", "The answer was lost");
      } catch (error) {
        return { ok: false, partition, error, indexes };
      }
    }));
  }

  /** Asks one node after another, until one does not say that another one leads. */
  async #ask<Answer>(call: (broker: Broker) => Promise<Answer>): Promise<Answer> {
    let refusal = new SentinelError("not_leader", "No node runs");
    for (const broker of this.#cluster.brokers) {
      try {
        return await call(broker);
      } catch (thrown) {
        if (!(thrown instanceof SentinelError) || thrown.code !== "not_leader") throw thrown;
        refusal = thrown;
      }
    }
    throw refusal;
  }
}
