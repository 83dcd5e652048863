/** Drives a complete broker in a crash scenario. Each method sends a request and records its outcome in the ledger. */
import { Broker } from "../../src/broker/broker.ts";
import type { Settings } from "../../src/base/settings.ts";
import { SentinelError } from "../../src/base/errors.ts";
import type { StorageEngine } from "../../src/cluster/partition_store.ts";
import { BROKER_SETTINGS, brokerSut, JOURNAL_BYTES } from "./broker_sut.ts";
import { digestOf, type PartitionRef, type ProduceRequested, type TopicState } from "./ledger.ts";
import { observedRecords, type SutFactory } from "./system_under_test.ts";
import type { IdempotentRequest } from "./idempotency_key_request.ts";
import { Script } from "./script.ts";
import type { SequencedBatch, SequencedProducer } from "./sequenced_producer.ts";

const READ_BYTES = 100_000;

export interface ProduceOptions {
  readonly connection?: string;
  readonly count?: number;
  readonly valueBytes?: number;
  /** HTTP's If-Match. */
  readonly expectedOffset?: number;
}

export class BrokerScript extends Script {
  readonly opens: SutFactory;
  readonly #engine: StorageEngine;
  readonly #journalBytes: number;
  readonly #states = new Map<string, TopicState>();
  #incarnations = 0;
  #broker: Broker | null = null;

  /**
   * `engine` is the default storage engine for topics. Unless a scenario decides, even seeds use the journal and odd
   * seeds sync each segment, as large writes do.
   */
  constructor(seed: number, engine: StorageEngine = "log", { hasJournal = seed % 2 === 0 } = {}) {
    super(seed);
    this.#engine = engine;
    this.#journalBytes = hasJournal ? JOURNAL_BYTES : 0;
    this.opens = brokerSut(engine, this.#journalBytes);
  }

  /** Returns a substring of the paths of the files that a partition appends to. */
  logOf(partition: string): string {
    return this.#engine === "log" ? `${partition}/0` : "tree/wal";
  }

  get broker(): Broker {
    if (this.#broker === null) throw new Error("The broker is not running");
    return this.#broker;
  }

  async start(options: Partial<Settings> = {}): Promise<void> {
    const { platform } = this.startProcess();
    this.#broker = (await Broker.open(platform, {
      ...BROKER_SETTINGS,
      storageEngine: this.#engine,
      journalBytes: this.#journalBytes,
      ...options,
    })).broker;
  }

  /** Shuts the broker down cleanly. */
  async stop(): Promise<void> {
    await this.broker.close();
    this.#broker = null;
  }

  partitionOf(topic: string, partition = 0): PartitionRef {
    return { incarnation: this.#states.get(topic)!.incarnation, partition };
  }

  async create(name: string, partitions = 1, config: Readonly<Record<string, string>> = {}): Promise<void> {
    const state: TopicState = { name, incarnation: ++this.#incarnations, partitions, config };
    this.ledger.push({ kind: "topic requested", name, state });
    const { topicId } = await this.broker.createTopic(name, { partitions, config });
    this.#states.set(name, state);
    this.ledger.push({ kind: "topic id", incarnation: state.incarnation, topicId }, { kind: "topic done", name });
  }

  /** Sends a create request that the broker must reject. */
  async createRejected(
    name: string,
    partitions: number,
    config: Readonly<Record<string, string>> = {},
  ): Promise<void> {
    const state: TopicState = { name, incarnation: ++this.#incarnations, partitions, config };
    this.ledger.push({ kind: "topic requested", name, state });
    try {
      await this.broker.createTopic(name, { partitions, config });
    } catch {
      this.ledger.push({ kind: "topic rejected", name });
      return;
    }
    throw new Error(`Creating topic ${name} succeeded but should have been rejected`);
  }

  async delete(name: string): Promise<void> {
    this.ledger.push({ kind: "topic requested", name, state: null });
    await this.broker.deleteTopic(name);
    this.ledger.push({ kind: "topic done", name });
  }

  async alter(name: string, partitions: number, config: Readonly<Record<string, string>>): Promise<void> {
    const before = this.#states.get(name)!;
    const state: TopicState = { ...before, partitions, config };
    this.ledger.push({ kind: "topic requested", name, state });
    const dropped = Object.keys(before.config).filter((setting) => !(setting in config));
    const removed = Object.fromEntries(dropped.map((setting) => [setting, null]));
    await this.broker.alterTopic(name, { partitions, config: { ...config, ...removed } });
    this.#states.set(name, state);
    this.ledger.push({ kind: "topic done", name });
  }

  /** Produces one batch. Returns true if it was acknowledged. */
  async produce(topic: string, partition = 0, options: ProduceOptions = {}): Promise<boolean> {
    const { connection = "one", count = 1, valueBytes = 60, expectedOffset } = options;
    const records = this.records(connection, count, valueBytes);
    const digests = records.map((record) => digestOf({ ...record, timestamp: record.timestamp! }, 0));
    const request: ProduceRequested = {
      kind: "produce requested",
      place: this.partitionOf(topic, partition),
      connection,
      digests,
    };
    this.ledger.push(request);
    const produceOptions = { acks: "all" as const, ...(expectedOffset === undefined ? {} : { expectedOffset }) };
    try {
      const routed = records.map((record) => ({ record, partition }));
      const [outcome] = await this.broker.produceRecords(topic, routed, produceOptions);
      if (!outcome!.ok) throw outcome!.error;
      this.ledger.push({ kind: "produce acked", request, first: outcome!.ack.first });
      return true;
    } catch (thrown) {
      if (!(thrown instanceof SentinelError)) throw thrown;
      // On a failed partition the outcome is unknown. A healthy partition has rolled the records back.
      const isFailed = this.broker.ownPartitions(topic)[partition]?.offline !== undefined;
      if (!isFailed) this.ledger.push({ kind: "produce rejected", request });
      return false;
    }
  }

  /** Sends a producer's next batch. Returns true if it was acknowledged. A rejected batch must be retried. */
  async produceSequenced(producer: SequencedProducer, options: { readonly count?: number } = {}): Promise<boolean> {
    const { topic, partition, connection } = producer;
    const records = this.records(connection, options.count ?? 1, 30);
    const batch = producer.next(records);
    const digests = records.map((record) => digestOf({ ...record, timestamp: record.timestamp! }, 0));
    return await this.#sendSequenced(batch, {
      kind: "produce requested",
      place: this.partitionOf(topic, partition),
      connection,
      digests,
    });
  }

  /** Retries a batch. The ledger attributes the response to the original request. */
  async retrySequenced(batch: SequencedBatch): Promise<boolean> {
    const request = this.#request.get(batch)!;
    return await this.#sendSequenced(batch, request, !this.#rejected.has(batch));
  }

  readonly #request = new Map<SequencedBatch, ProduceRequested>();
  readonly #rejected = new Set<SequencedBatch>();

  async #sendSequenced(batch: SequencedBatch, request: ProduceRequested, isKnown = false): Promise<boolean> {
    if (!isKnown) this.ledger.push(request);
    this.#request.set(batch, request);
    this.#rejected.delete(batch);
    try {
      const { topic, partition } = batch.producer;
      const { first } = await this.broker.produceBatch(topic, partition, batch.build(), { acks: "all" });
      this.ledger.push({ kind: "produce acked", request, first });
      return true;
    } catch (thrown) {
      if (!(thrown instanceof SentinelError)) throw thrown;
      if (thrown.code !== "storage_error") throw thrown;
      this.ledger.push({ kind: "produce rejected", request });
      this.#rejected.add(batch);
      return false;
    }
  }

  /** Sends a request with an idempotency key. Returns true if all its records were acknowledged. */
  async produceKeyed(request: IdempotentRequest): Promise<boolean> {
    const byPartition = new Map<number, ProduceRequested>();
    for (const { record, partition } of request.records) {
      const digests = [
        ...byPartition.get(partition)?.digests ?? [],
        digestOf({ ...record, timestamp: record.timestamp! }, 0),
      ];
      const place = this.partitionOf(request.topic, partition);
      byPartition.set(partition, { kind: "produce requested", place, connection: request.key, digests });
    }
    if (!this.#keyed.has(request)) this.ledger.push(...byPartition.values());
    this.#keyed.add(request);
    try {
      const { outcomes } = await this.broker.produceIdempotent(request.topic, request.key, request.records, {
        acks: "all",
      });
      for (const outcome of outcomes) {
        if (!outcome.ok) continue;
        const { partition, first } = outcome.ack;
        const digests = outcome.indexes.map((index) => request.digests[index]!);
        this.ledger.push({ kind: "produce acked", request: { ...byPartition.get(partition)!, digests }, first });
      }
      return outcomes.every(({ ok }) => ok);
    } catch (thrown) {
      if (!(thrown instanceof SentinelError)) throw thrown;
      return false;
    }
  }

  readonly #keyed = new Set<IdempotentRequest>();

  async trim(topic: string, offset: number, partition = 0): Promise<void> {
    const place = this.partitionOf(topic, partition);
    this.ledger.push({ kind: "start requested", place, offset, isLimit: false });
    await this.broker.deleteRecordsBefore(topic, partition, offset);
    this.ledger.push({ kind: "start reported", place, offset });
  }

  /** Fetches the committed records and adds them to the ledger. */
  async read(topic: string, partition = 0): Promise<void> {
    const place = this.partitionOf(topic, partition);
    const request = { partitions: [{ topic, partition, offset: "earliest" as const, maxBytes: READ_BYTES }] };
    const [response] = await this.broker.fetch({ ...request, minBytes: 0, waitMs: 0, maxBytes: READ_BYTES }).result;
    if (response!.error !== undefined) throw response!.error;
    const digests = observedRecords(response!.batches, response!.offset).map(({ digest }) => digest);
    this.ledger.push({ kind: "read", place, first: response!.offset, digests });
    this.ledger.push({ kind: "start reported", place, offset: response!.logStart });
  }

  /** Returns the end offset that clients see. */
  endOf(topic: string, partition = 0): number {
    return this.broker.ownPartitions(topic)[partition]!.end;
  }
}
