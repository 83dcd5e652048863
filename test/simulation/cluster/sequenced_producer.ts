/**
 * An idempotent producer of one partition: it sends what is not acknowledged again and again, to whoever leads. Nothing of
 * it may be stored twice, and nothing may be refused for good.
 */
import { SentinelError } from "../../../src/base/errors.ts";
import type { BrokerApi } from "../../../src/broker/broker_api.ts";
import type { ProduceAck } from "../../../src/partitions/types.ts";
import { buildRecordBatch } from "../../../src/records/build_batch.ts";
import type { RecordBatch } from "../../../src/records/record_batch.ts";
import { type ClusterClient, LeaderSearch, NoAnswer } from "./cluster_client.ts";
import type { PartitionHistory } from "./history.ts";

/** Kafka's bound: a partition knows the last five batches of each producer. */
const IN_FLIGHT_MAX = 5;

interface SentBatch {
  /** How many were made before it. */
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
  #made = 0;
  #unanswered: SentBatch[] = [];

  constructor(client: ClusterClient, partition: PartitionHistory) {
    this.#client = client;
    this.partition = partition;
    this.#leader = new LeaderSearch(client.world.hosts, client.random.below(client.world.hosts.length));
  }

  get isDone(): boolean {
    return this.#unanswered.length === 0;
  }

  /** Makes more batches. */
  make(): void {
    const { random, world, name } = this.#client;
    const count = random.between(1, IN_FLIGHT_MAX);
    while (
      this.#unanswered.length < count && this.#made - (this.#unanswered[0]?.number ?? this.#made) < IN_FLIGHT_MAX
    ) {
      const sequence = this.#sequence;
      const records = random.between(1, 3);
      const padding = "x".repeat(random.skewed(20, 1_000));
      const source = `${name} ${this.partition.name} ${this.partition.topicId}`;
      const values = Array.from({ length: records }, (_, at) => `${source} ${sequence + at} ${padding}`);
      for (const value of values) {
        this.partition.sent.add(value);
        this.partition.underWay.add(value);
      }
      const timestamp = 1_767_225_600_000 + Math.floor(world.scheduler.nowUs / 1_000);
      this.#unanswered.push({ number: this.#made, sequence, values, timestamp, attempts: 0 });
      this.#made += 1;
      this.#sequence += records;
    }
  }

  /** Sends everything that is not acknowledged, once. */
  async send(): Promise<void> {
    if (!await this.#hasId()) return;
    const { topic, partition } = this.partition;
    const { host } = this.#leader;
    const batches = [...this.#unanswered];
    const requests = batches.map((batch) => {
      const stored = this.#stored(batch);
      return (broker: BrokerApi) => broker.produceBatch(topic, partition, stored, { acks: "all" });
    });
    const answers = await this.#client.callInOrder(host, requests);
    const outcomes = await Promise.all(answers.map((answer, at) => this.#take(batches[at]!, answer, host.name)));
    const first = outcomes.find((outcome) => outcome !== null);
    if (first === undefined || first === null) return;
    this.lastFailure = `${host.name}: ${first}`;
    this.#leader.next();
  }

  /** Then an answer may be one of the next topic of this name. */
  get #isDeleted(): boolean {
    return !this.#client.world.topics.some(({ topicId }) => topicId === this.partition.topicId);
  }

  async #hasId(): Promise<boolean> {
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

  #stored({ sequence, values, timestamp }: SentBatch): RecordBatch {
    const encoder = new TextEncoder();
    const inputs = values.map((value) => ({ key: null, value: encoder.encode(value), headers: [] }));
    const producer = { producerId: this.#producerId!, producerEpoch: 0, baseSequence: sequence };
    return buildRecordBatch(inputs, { nowMs: timestamp, ...producer });
  }

  /** Null: it was acknowledged. Else what went wrong. */
  async #take(batch: SentBatch, answer: Promise<ProduceAck>, node: string): Promise<Error | null> {
    const { world } = this.#client;
    const { name } = this.partition;
    const isNext = this.#unanswered[0] === batch;
    batch.attempts += 1;
    try {
      const { first, count } = await answer;
      if (this.#isDeleted) return null;
      if (batch.attempts === 1) batch.values.forEach((value) => this.partition.underWay.delete(value));
      if (count !== batch.values.length) {
        world.violate("I49", `${count} of ${batch.values.length} records acknowledged`);
      }
      this.#unanswered = this.#unanswered.filter((other) => other !== batch);
      world.observe({ kind: "acknowledged", partition: this.partition, first, values: batch.values });
      this.partition.leader = node;
      this.partition.leaders.add(node);
      world.probes.sometimes("a record was acknowledged");
      world.probes.sometimes("a batch that was sent again was acknowledged", batch.attempts > 1);
      return null;
    } catch (thrown) {
      const failure = failureOf(thrown);
      if (failure instanceof NoAnswer || failure.definition.retryable || this.#isDeleted) return failure;
      // Those behind one that was refused are refused with it.
      if (failure.code !== "out_of_order_sequence" || isNext) {
        world.violate("I21", `${name}: ${node} refuses what was never acknowledged: ${failure.message}`);
      }
      return failure;
    }
  }
}

/** What a client may meet; anything else is a fault of the broker. */
export function failureOf(thrown: unknown): SentinelError | NoAnswer {
  if (thrown instanceof SentinelError || thrown instanceof NoAnswer) return thrown;
  throw thrown;
}
