/**
 * An idempotent producer for one partition. It resends unacknowledged batches to the current leader. No batch may be
 * stored twice or rejected with a non-retriable error.
 */
import { SentinelError } from "../../../src/base/errors.ts";
import type { BrokerApi } from "../../../src/broker/broker_api.ts";
import type { ProduceAck } from "../../../src/partitions/types.ts";
import { buildRecordBatch } from "../../../src/records/build_batch.ts";
import type { RecordBatch } from "../../../src/records/record_batch.ts";
import { type ClusterClient, LeaderSearch, NoResponse } from "./cluster_client.ts";
import type { PartitionHistory } from "./history.ts";

/** Kafka's limit: a partition tracks the last five batches of each producer. */
const IN_FLIGHT_MAX = 5;

interface SentBatch {
  /** The number of batches created before this one. */
  readonly number: number;
  readonly sequence: number;
  readonly values: readonly string[];
  readonly timestamp: number;
  attempts: number;
}

export class SequencedProducer {
  readonly partition: PartitionHistory;
  lastFailure = "";
  readonly #client: ClusterClient;
  readonly #leader: LeaderSearch;
  #producerId: bigint | null = null;
  #sequence = 0;
  #batchCount = 0;
  #unacknowledged: SentBatch[] = [];

  constructor(client: ClusterClient, partition: PartitionHistory) {
    this.#client = client;
    this.partition = partition;
    this.#leader = new LeaderSearch(client.world.hosts, client.random.below(client.world.hosts.length));
  }

  get isDone(): boolean {
    return this.#unacknowledged.length === 0;
  }

  /** Creates new batches, up to the in-flight limit. */
  createBatches(): void {
    const { random, world, name } = this.#client;
    const count = random.between(1, IN_FLIGHT_MAX);
    while (
      this.#unacknowledged.length < count &&
      this.#batchCount - (this.#unacknowledged[0]?.number ?? this.#batchCount) < IN_FLIGHT_MAX
    ) {
      const sequence = this.#sequence;
      const records = random.between(1, 3);
      const padding = "x".repeat(random.skewed(20, 1_000));
      const source = `${name} ${this.partition.name} ${this.partition.topicId}`;
      const values = Array.from({ length: records }, (_, at) => `${source} ${sequence + at} ${padding}`);
      for (const value of values) {
        this.partition.sent.add(value);
        this.partition.inFlight.add(value);
      }
      const timestamp = 1_767_225_600_000 + Math.floor(world.scheduler.nowUs / 1_000);
      this.#unacknowledged.push({ number: this.#batchCount, sequence, values, timestamp, attempts: 0 });
      this.#batchCount += 1;
      this.#sequence += records;
    }
  }

  /** Sends every unacknowledged batch once. */
  async send(): Promise<void> {
    if (!await this.#ensureProducerId()) return;
    const { topic, partition } = this.partition;
    const { host } = this.#leader;
    const batches = [...this.#unacknowledged];
    const requests = batches.map((batch) => {
      const stored = this.#build(batch);
      return (broker: BrokerApi) => broker.produceBatch(topic, partition, stored, { acks: "all" });
    });
    const responses = await this.#client.callInOrder(host, requests);
    const outcomes = await Promise.all(
      responses.map((response, at) => this.#handleResponse(batches[at]!, response, host.name)),
    );
    const first = outcomes.find((outcome) => outcome !== null);
    if (first === undefined || first === null) return;
    this.lastFailure = `${host.name}: ${first}`;
    this.#leader.next();
  }

  /** Once the topic is deleted, a response may come from a recreated topic with the same name. */
  get #isDeleted(): boolean {
    return !this.#client.world.topics.some(({ topicId }) => topicId === this.partition.topicId);
  }

  async #ensureProducerId(): Promise<boolean> {
    if (this.#producerId !== null) return true;
    try {
      this.#producerId = await this.#client.call(this.#leader.host, (broker) => broker.allocateProducerId());
      return true;
    } catch (thrown) {
      this.lastFailure = String(failureOf(thrown));
      this.#leader.next();
      return false;
    }
  }

  #build({ sequence, values, timestamp }: SentBatch): RecordBatch {
    const encoder = new TextEncoder();
    const inputs = values.map((value) => ({ key: null, value: encoder.encode(value), headers: [] }));
    const producer = { producerId: this.#producerId!, producerEpoch: 0, baseSequence: sequence };
    return buildRecordBatch(inputs, { nowMs: timestamp, ...producer });
  }

  /** Handles the response to one batch. Returns null if the batch was acknowledged, or else the error. */
  async #handleResponse(batch: SentBatch, response: Promise<ProduceAck>, node: string): Promise<Error | null> {
    const { world } = this.#client;
    const { name } = this.partition;
    const isNext = this.#unacknowledged[0] === batch;
    batch.attempts += 1;
    try {
      const { first, count } = await response;
      if (this.#isDeleted) return null;
      if (batch.attempts === 1) batch.values.forEach((value) => this.partition.inFlight.delete(value));
      if (count !== batch.values.length) {
        world.violate("I49", `${count} of ${batch.values.length} records acknowledged`);
      }
      this.#unacknowledged = this.#unacknowledged.filter((other) => other !== batch);
      world.observe({ kind: "acknowledged", partition: this.partition, first, values: batch.values });
      this.partition.leader = node;
      this.partition.leaders.add(node);
      world.probes.sometimes("a record was acknowledged");
      world.probes.sometimes("a retried batch was acknowledged", batch.attempts > 1);
      return null;
    } catch (thrown) {
      const failure = failureOf(thrown);
      if (failure instanceof NoResponse || failure.definition.retryable || this.#isDeleted) return failure;
      // Batches that follow a rejected batch are expected to be out of order.
      if (failure.code !== "out_of_order_sequence" || isNext) {
        world.violate("I21", `${name}: ${node} permanently rejected an unacknowledged batch: ${failure.message}`);
      }
      return failure;
    }
  }
}

/**
 * Returns `thrown` if it is an error that a client can expect. Rethrows anything else, which is a bug in the broker.
 */
export function failureOf(thrown: unknown): SentinelError | NoResponse {
  if (thrown instanceof SentinelError || thrown instanceof NoResponse) return thrown;
  throw thrown;
}
