/** A Kafka transactional producer. Several instances may share a transactional id and fence each other. */
import { SentinelError } from "../../../src/base/errors.ts";
import { partitionName } from "../../../src/base/ids.ts";
import type { TxnOutcome, TxnProducer } from "../../../src/base/transaction.ts";
import type { BrokerApi } from "../../../src/broker/broker_api.ts";
import { encodeUtf8 } from "../../../src/bytes/utf8.ts";
import type { CommitPartition } from "../../../src/coordinator/group/groups_api.ts";
import type { MemberIdentity, TopicPartition } from "../../../src/coordinator/group/types.ts";
import { buildRecordBatch } from "../../../src/records/build_batch.ts";
import type { RecordInput } from "../../../src/records/record.ts";
import { failureOf } from "../cluster/sequenced_producer.ts";
import { assertNoError, KafkaClient } from "./kafka_client.ts";
import { type ClientTransaction, OUTPUT, PARTITIONS } from "./transaction_model.ts";
import type { TransactionsWorld } from "./transactions_world.ts";

/** Transaction version 1 or 2 (KIP-890). Flink writes as version 2 does, and commits as version 1 does. */
export type Protocol = "v1" | "v2" | "flink";

export class TransactionalProducer {
  readonly client: KafkaClient;
  #id: string;
  readonly #protocol: Protocol;
  #producer: TxnProducer | null = null;
  /** Whether the next transaction may use the same epoch. */
  #isReusable = false;
  readonly #sequences = new Map<string, number>();
  readonly #added = new Set<string>();

  constructor(client: KafkaClient, id: string, protocol: Protocol) {
    this.client = client;
    this.#id = id;
    this.#protocol = protocol;
  }

  /** Runs `work` in a transaction, and ends it with the outcome that `work` returns. Returns whether it committed. */
  async transact(work: (transaction: ClientTransaction) => Promise<TxnOutcome | "abandon">): Promise<boolean> {
    const { world, random, name } = this.client;
    try {
      // Below version 2, a late request of the same epoch can join or end the next transaction (KAFKA-17754).
      if (!this.#isReusable || (this.#protocol !== "v2" && this.client.unsettled > 0)) await this.#init();
      const transaction = world.model.begin(name, this.#producer);
      this.#isReusable = false;
      this.#added.clear();
      let isIntact = true;
      const outcome = await work(transaction).catch((thrown: unknown) => {
        this.#onFailure(thrown);
        isIntact = false;
        return random.pick(["abort", "abandon"] as const);
      });
      if (outcome === "abandon") return false;
      await this.#end(transaction, outcome);
      this.#isReusable = this.#protocol === "v2" || (this.#protocol === "v1" && isIntact);
      return outcome === "commit";
    } catch (thrown) {
      this.#onFailure(thrown);
      return false;
    }
  }

  async write({ topic, partition }: TopicPartition, values: readonly string[]): Promise<void> {
    const { client, client: { world, random } } = this;
    const [name, id, producer] = [partitionName(topic, partition), this.#id, this.#producer!];
    const baseSequence = this.#sequences.get(name) ?? 0;
    this.#sequences.set(name, baseSequence + values.length);
    const request = { ...producer, partitions: [{ topic, partition }], verifyOnly: false };
    await this.#add(name, async ({ transactions }) => {
      const [rejection] = await transactions.addPartitions(id, request);
      if (rejection !== null) throw new SentinelError("unknown_partition", `${name} cannot be added: ${rejection}`);
    });
    const records = values.map((value) => recordOf(`key ${random.below(4)}`, value));
    const header = { producerId: producer.producerId, producerEpoch: producer.epoch, baseSequence };
    const options = { acks: "all", transaction: { transactionalId: id, adds: this.#protocol !== "v1" } } as const;
    const { first } = await client.send(name, (broker) => {
      const batch = buildRecordBatch(records, { ...header, nowMs: world.wallMs, isTransactional: true });
      return broker.produceBatch(topic, partition, batch, options);
    });
    world.model.ledger(topic, partition).checkAcknowledged(first, values);
  }

  async commitOffsets(group: string, member: MemberIdentity, offsets: readonly CommitPartition[]): Promise<void> {
    const [transactionalId, producer] = [this.#id, this.#producer!];
    await this.#add(group, ({ transactions }) => transactions.addGroup(transactionalId, producer, group));
    const claim = { ...producer, transactionalId, adds: this.#protocol !== "v1" };
    await this.client.send(group, async ({ groups }) => {
      for (const { error } of await groups.commitTransactionalOffsets(group, member, offsets, claim)) {
        assertNoError(error);
      }
    });
  }

  async #init(): Promise<void> {
    const { client, client: { world, random } } = this;
    if (this.#protocol === "flink") [this.#id, this.#producer] = [`${client.name}-${random.below(4)}`, null];
    const [id, request] = [this.#id, { timeoutMs: random.pick([400, 2_500]), producer: this.#producer }];
    this.#isReusable = false;
    // If this fails, the application restarts, and in turn fences the other instance.
    this.#producer = null;
    this.#continueAs(await client.send(id, ({ transactions }) => transactions.init(id, request), false));
    world.model.onInitialized(this.#producer!);
  }

  async #add(participant: string, request: (broker: BrokerApi) => Promise<void>): Promise<void> {
    if (this.#protocol !== "v1" || this.#added.has(participant)) return;
    await this.client.send(this.#id, request);
    this.#added.add(participant);
  }

  async #end(transaction: ClientTransaction, outcome: TxnOutcome): Promise<void> {
    const { client, client: { world, random } } = this;
    const [id, request] = [this.#id, { ...this.#producer!, outcome, bumpsEpoch: this.#protocol === "v2" }];
    const end = () => client.send(id, ({ transactions }) => transactions.end(id, request));
    // The job restarts from a checkpoint, and commits with the producer id and epoch that are stored there.
    if (this.#protocol === "flink") await world.sleep(random.below(500));
    if (outcome === "commit" && transaction.phase === "open") transaction.phase = "committing";
    const next = await end();
    if (request.bumpsEpoch) this.#continueAs(next);
    if (outcome === "abort") return;
    world.model.onCommitAcknowledged(transaction);
    world.probes.sometimes(`a ${this.#protocol} transaction committed`);
    if (this.#protocol !== "flink" || random.chance(1, 2)) return;
    await world.sleep(random.below(500));
    await end().then(() => world.probes.sometimes("a commit was repeated"), (thrown: unknown) => {
      this.#onFailure(thrown);
      if (thrown instanceof SentinelError && thrown.code === "invalid_txn_state") {
        world.violate("I70", `the repeated commit of ${transaction.name} failed: ${thrown.message}`);
      }
    });
  }

  #continueAs(producer: TxnProducer): void {
    this.#producer = producer;
    this.#sequences.clear();
  }

  #onFailure(thrown: unknown): void {
    const failure = failureOf(thrown);
    const isFenced = failure instanceof SentinelError && failure.code === "producer_fenced";
    this.client.world.probes.sometimes("a producer was fenced", isFenced);
  }
}

export function recordOf(key: string, value: string): RecordInput {
  return { key: encodeUtf8(key), value: encodeUtf8(value), headers: [] };
}

/** Writes to random partitions, and commits, aborts, stalls or disappears. */
export async function produceTransactions(
  world: TransactionsWorld,
  name: string,
  id: string,
  protocol: Protocol,
  thinkMs: number,
): Promise<void> {
  const producer = new TransactionalProducer(new KafkaClient(world, name), id, protocol);
  const { random } = producer.client;
  const writable = PARTITIONS.filter(({ topic }) => topic !== OUTPUT);
  for (let step = 0; !world.isEnding; step++) {
    await world.sleep(random.below(2 * thinkMs));
    if (world.isEnding || !world.decides(`${name} ${step}`, `runs a ${protocol} transaction`)) continue;
    await producer.transact(async (transaction) => {
      for (let rounds = random.between(1, 2); rounds > 0; rounds--) {
        const first = random.pick(writable);
        // A partition may have two batches in flight.
        const writes = [first, ...writable.filter(() => random.chance(1, 3))].map((partition) =>
          producer.write(
            partition,
            Array.from({ length: random.between(1, 2) }, () => world.model.newValue(transaction)),
          )
        );
        for (const write of writes) void world.guard(() => write.catch((thrown) => void failureOf(thrown)));
        if (random.chance(1, 8)) {
          await world.sleep(random.below(30));
          throw new SentinelError("timed_out", "The application gave up with batches in flight");
        }
        await Promise.all(writes);
        if (random.chance(1, 4)) await world.sleep(random.below(random.pick([100, 600])));
      }
      return random.chance(1, 16) ? "abandon" : random.pick(["commit", "commit", "abort"] as const);
    });
  }
}
