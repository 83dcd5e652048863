/** Reads a partition sequentially from its current leader. */
import { SentinelError } from "../../../src/base/errors.ts";
import { readRecords } from "../../../src/records/read_records.ts";
import { type ClusterClient, LeaderSearch } from "./cluster_client.ts";
import type { PartitionHistory } from "./history.ts";
import { failureOf } from "./sequenced_producer.ts";

export class PartitionReader {
  readonly partition: PartitionHistory;
  /** The next offset to fetch. */
  next = 0;
  lastFailure = "";
  readonly #client: ClusterClient;
  readonly #leader: LeaderSearch;
  #lastNode = "";

  constructor(client: ClusterClient, partition: PartitionHistory) {
    this.#client = client;
    this.partition = partition;
    this.#leader = new LeaderSearch(client.world.hosts, client.random.below(client.world.hosts.length));
  }

  /** Fetches once. Returns the high watermark, or null if the fetch failed. */
  async read(waitMs: number, maxBytes: number): Promise<{ readonly highWatermark: number } | null> {
    const { world } = this.#client;
    const { topic, topicId, partition } = this.partition;
    const { host } = this.#leader;
    const from = this.next;
    const partitions = [{ topic, topicId, partition, offset: from, maxBytes }];
    try {
      const [fetched] = await this.#client.call(
        host,
        (broker) => broker.fetch({ partitions, minBytes: waitMs === 0 ? 0 : 1, waitMs, maxBytes }).result,
      );
      if (fetched!.error !== undefined) throw fetched!.error;
      const { batches, highWatermark } = fetched!;
      const records: { offset: number; value: string }[] = [];
      for (const batch of batches) {
        if (batch.isControl) {
          world.violate("I19", `${this.partition.name}: ${host.name} sent the control batch at ${batch.baseOffset}`);
        }
        const read = readRecords(batch, { from: this.next });
        if (!Array.isArray(read)) return world.violate("I17", `${this.partition.name}: ${read.error}`), null;
        for (const { offset, value } of read) records.push({ offset, value: new TextDecoder().decode(value!) });
        this.next = batch.endOffset;
      }
      const { next } = this;
      world.observe({ kind: "read", partition: this.partition, node: host.name, from, next, records, highWatermark });
      if (records.length > 0) {
        world.probes.sometimes("a reader resumed on another node", !["", host.name].includes(this.#lastNode));
        this.#lastNode = host.name;
      }
      return { highWatermark };
    } catch (thrown) {
      const failure = failureOf(thrown);
      this.lastFailure = `${host.name}: ${failure}`;
      if (failure instanceof SentinelError && !failure.definition.retryable) {
        world.violate(
          "I18",
          `${this.partition.name}: ${host.name} rejected a fetch at offset ${from}: ${failure.message}`,
        );
      }
      this.#leader.next();
      return null;
    }
  }
}
