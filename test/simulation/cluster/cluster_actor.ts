/** A simulated cluster client. It produces to and reads from random partitions, one operation at a time. */
import { ClusterClient } from "./cluster_client.ts";
import type { ClusterWorld } from "./cluster_world.ts";
import type { PartitionHistory } from "./history.ts";
import { PartitionReader } from "./partition_reader.ts";
import { SequencedProducer } from "./sequenced_producer.ts";

export class ClusterActor {
  readonly producers = new Map<PartitionHistory, SequencedProducer>();
  readonly #readers = new Map<PartitionHistory, PartitionReader>();
  readonly #client: ClusterClient;

  constructor(world: ClusterWorld, name: string) {
    this.#client = new ClusterClient(world, name);
  }

  async run(): Promise<void> {
    const { world, random, name } = this.#client;
    for (let step = 0; !world.isEnding; step++) {
      await world.sleep(random.below(2 * world.configuration.thinkMs + 1));
      const partition = random.pick(random.pick(world.topics).partitions);
      const writes = random.chance(2, 3);
      if (!world.decides(`${name} ${step}`, `${writes ? "writes to" : "reads"} ${partition.name}`)) continue;
      if (writes) await this.#write(partition);
      else await this.#read(partition);
    }
  }

  async #write(partition: PartitionHistory): Promise<void> {
    const producer = this.producers.get(partition) ?? new SequencedProducer(this.#client, partition);
    this.producers.set(partition, producer);
    producer.createBatches();
    await producer.send();
  }

  async #read(partition: PartitionHistory): Promise<void> {
    const { random } = this.#client;
    const reader = this.#readers.get(partition) ?? new PartitionReader(this.#client, partition);
    this.#readers.set(partition, reader);
    if (random.chance(1, 20)) reader.next = 0;
    await reader.read(random.pick([0, 100, 2_000]), random.pick([1, 2_000, 1_000_000]));
  }
}
