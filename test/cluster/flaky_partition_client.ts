/** A `PartitionClient` for the coordinators of a test cluster that delays requests and loses responses. */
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

/** A request whose response is lost may be executed up to this much later. */
const LATE_MS_MAX = 300;

export class FlakyPartitionClient implements PartitionClient {
  readonly #cluster: TestCluster;
  readonly #random: SeededRandom;
  lostResponses = 0;

  constructor(cluster: TestCluster, random: SeededRandom) {
    this.#cluster = cluster;
    this.#random = random;
  }

  allocateProducerId(): Promise<ProducerId> {
    return this.#onLeader((broker) => broker.allocateProducerId());
  }

  committedProducer(topic: string, partition: PartitionId, producerId: ProducerId): Promise<ProducerState | null> {
    return this.#onLeader((broker) => broker.committedProducer(topic, partition, producerId));
  }

  partitionStates(topics: readonly string[]): ReturnType<PartitionClient["partitionStates"]> {
    return this.#cluster.brokers[0]!.routed.partitionStates(topics);
  }

  fetch(request: FetchRequest): PendingFetch {
    return this.#cluster.brokers[0]!.routed.fetch(request);
  }

  deleteRecordsBefore(topic: string, partition: PartitionId, offset: Offset): Promise<Offset> {
    return this.#onLeader((broker) => broker.deleteRecordsBefore(topic, partition, offset));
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
        return await this.#onLeader(async (broker) => {
          const [outcome] = await broker.produceRecords(topic, indexes.map((index) => records[index]!), options);
          if (outcome!.ok === false) throw outcome!.error;
          return { ...outcome!, indexes };
        });
      };
      try {
        if (this.#random.below(4) > 0) return await call();
        this.lostResponses += 1;
        setTimeout(() => void call().catch(() => {}), this.#random.below(LATE_MS_MAX));
        throw new SentinelError("timed_out", "The response was lost");
      } catch (error) {
        return { ok: false, partition, error, indexes };
      }
    }));
  }

  /** Tries each node until one does not fail with `not_leader`. */
  async #onLeader<Result>(call: (broker: Broker) => Promise<Result>): Promise<Result> {
    let lastError = new SentinelError("not_leader", "No node is running");
    for (const broker of this.#cluster.brokers) {
      try {
        return await call(broker);
      } catch (thrown) {
        if (!(thrown instanceof SentinelError) || thrown.code !== "not_leader") throw thrown;
        lastError = thrown;
      }
    }
    throw lastError;
  }
}
