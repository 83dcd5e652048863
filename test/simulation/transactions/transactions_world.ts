/**
 * Transactions on a standalone broker or in a cluster. Producers of every protocol write to an input topic, a trimmed
 * topic and a compacted topic, while a consumer group and a queue each process the input exactly once.
 */
import { SimulatedStore } from "../../../adapters/simulation/object_store.ts";
import { SentinelError } from "../../../src/base/errors.ts";
import { LIMITS } from "../../../src/base/limits.ts";
import type { Settings } from "../../../src/base/settings.ts";
import type { Broker } from "../../../src/broker/broker.ts";
import type { LocalReplica } from "../../../src/cluster/local_replica.ts";
import { OFFSETS_TOPIC_CONFIG, TRANSACTIONS_TOPIC_CONFIG } from "../../../src/metadata/internal_topics.ts";
import { TransactionVerifier } from "../../../src/partitions/produce/transaction_verifier.ts";
import { GroupService } from "../../../src/coordinator/group/group_service.ts";
import { CLUSTER_CORRUPTION, CLUSTER_FAULTS, GRAY_FAULTS } from "../cluster/cluster_faults.ts";
import { ClusterWorld } from "../cluster/cluster_world.ts";
import { TopicHistory } from "../cluster/history.ts";
import { QueueClient } from "../cluster/queue/queue_client.ts";
import { failureOf } from "../cluster/sequenced_producer.ts";
import { runNemesis } from "../hosts/host_faults.ts";
import { Violation } from "../observation.ts";
import { StoreFaults } from "../tiered_storage/store_faults.ts";
import { TieredBrokers } from "../tiered_storage/tiered_brokers.ts";
import { fetchCommitted, interfere, readCommitted } from "./committed_reader.ts";
import { GroupProcessor, LeaseProcessor, MEMBERS, WORKERS } from "./processors.ts";
import { delayRpcs, LATE_RPCS, TRANSACTION_FAULTS } from "./transaction_faults.ts";
import { EVENTS, INPUT, INPUT_PARTITIONS, OUTPUT, PARTITIONS, TABLE, TransactionModel } from "./transaction_model.ts";
import { produceTransactions } from "./transactional_producer.ts";
import { committedRead, LogWatch } from "./watch_logs.ts";

export const TRANSACTION_PROBES = [
  "a v1 transaction committed",
  "a v2 transaction committed",
  "a flink transaction committed",
  "a commit was repeated",
  "a producer was fenced",
  "a committed record was read",
  "offsets were committed in a transaction",
  "an offset was unstable",
  "a one-shot transaction committed",
  "a one-shot transaction was replayed",
  "a worker's transaction was fenced",
  "a log with transactions was trimmed",
  "a log with transactions was compacted",
  "transactions were only in the object store",
  "crash at a transition",
];

/** The wall time at which every simulation starts. */
const START_MS = 1_767_225_600_000;
const STABLE_MS_MAX = 60_000;
const BUCKET_SETTINGS = {
  bucket: "s3://simulated",
  bucketCheckMs: 300,
  bucketUploadInterval: 1,
  bucketBlockBytes: 500,
};

export class TransactionsWorld extends ClusterWorld {
  readonly model = new TransactionModel();
  readonly logs: LogWatch = new LogWatch(this);
  readonly #random = this.random.stream("transactions");
  /** Whether `durability` is `os`, so that a power loss can remove records that were visible but not acknowledged. */
  readonly isLossy = this.hosts.length === 1 && this.#random.chance(1, 3);
  readonly leaseMode = this.#random.pick(["share", "ordered"] as const);
  readonly #statePartitions = this.#random.pick([1, 2]);
  readonly #expiresIds = this.random.stream("expiry").chance(1, 3);
  readonly #client = new QueueClient(this, "admin");
  /** Set if the topics, except for the compacted one, keep only their newest segment locally. */
  readonly #tiered = !this.isLossy && this.random.stream("tiered").chance(1, 3) ? this.#createBucket() : null;

  override get settings(): Partial<Settings> {
    return {
      ...super.settings,
      ...this.isLossy && { durability: "os" },
      ...this.#tiered !== null && BUCKET_SETTINGS,
      // Idle transactional ids expire, and groups ask whether their open transactions still exist.
      ...this.#expiresIds && { transactionalIdExpirationMs: 1_000, offsetsExpiryCheckMs: 500 },
      retentionCheckMs: 700,
      compactionCheckMs: 700,
      transactionStateLogNumPartitions: this.#statePartitions,
    };
  }

  get wallMs(): number {
    return START_MS + Math.floor(this.nowMs);
  }

  override openBroker(...args: Parameters<ClusterWorld["openBroker"]>): ReturnType<typeof Broker.open> {
    return this.#tiered === null ? super.openBroker(...args) : this.#tiered.open(...args);
  }

  override closeBroker(broker: Broker): Promise<void> {
    return this.#tiered === null ? super.closeBroker(broker) : this.#tiered.close(broker);
  }

  /** Replaces a method until the run ends. */
  wrap<Target, Name extends keyof Target>(
    target: Target,
    name: Name,
    replace: (original: Target[Name]) => Target[Name],
  ): void {
    const original = target[name];
    target[name] = replace(original);
    this.atEnd(() => void (target[name] = original));
  }

  override async run(): Promise<void> {
    const [random, { thinkMs, durationMs }] = [this.#random, this.configuration];
    this.lower(LIMITS, { partitionAbortedMax: random.pick([0, 2, LIMITS.partitionAbortedMax]) });
    this.#watchOutcomes();
    if (this.random.stream("internal topics").chance(1, 2)) this.#compactInternalTopics();
    if (this.hasFault(LATE_RPCS)) delayRpcs(this);
    for (const host of this.hosts) host.start();
    await this.#createTopics();
    const faults = { ...CLUSTER_FAULTS, ...GRAY_FAULTS, ...CLUSTER_CORRUPTION, ...TRANSACTION_FAULTS };
    this.spawn(() => runNemesis<TransactionsWorld>(this, faults));
    for (
      const protocol of ["v1", random.pick(["v1", "v2", "v2"] as const), random.pick(["v2", "flink"] as const)] as const
    ) {
      const id = `producer${random.below(1_000_000)}`;
      this.spawn(() => produceTransactions(this, id, id, protocol, thinkMs));
      if (protocol === "flink" || random.chance(1, 2)) continue;
      const other = random.pick(["v1", "v2"] as const);
      this.spawn(() => produceTransactions(this, `${id}zombie`, id, other, 8 * thinkMs));
    }
    const some = random.pick([[MEMBERS], [WORKERS], [MEMBERS, WORKERS]]);
    const count = (group: string) => some.includes(group) ? [0, 1] : [];
    const members = count(MEMBERS).map((at) =>
      new GroupProcessor(this, `member${at}`, random.pick(["v1", "v2"] as const))
    );
    const workers = count(WORKERS).map((at) => new LeaseProcessor(this, `worker${at}`));
    for (const processor of [...members, ...workers]) this.spawn(() => processor.run());
    this.spawn(() => readCommitted(this, "reader"));
    this.spawn(() => interfere(this));
    await this.endActorsAfter(durationMs, () => this.heal());
    await this.#finish(members[0], workers[0]);
    this.isDone = true;
  }

  #createBucket(): TieredBrokers {
    const store = new SimulatedStore(this.scheduler);
    const faults = new StoreFaults(this, this.random.stream("bucket"));
    store.outcomeOf = () => faults.draw();
    return new TieredBrokers(this, store);
  }

  /** Makes the coordinators load their state from compacted logs. */
  #compactInternalTopics(): void {
    for (const config of [TRANSACTIONS_TOPIC_CONFIG, OFFSETS_TOPIC_CONFIG]) {
      this.wrap(config as Record<string, string>, "segment.bytes", () => "4000");
    }
  }

  #watchOutcomes(): void {
    const check = (...args: Parameters<TransactionModel["onOutcomeSent"]>): void =>
      void this.guard(async () => this.model.onOutcomeSent(...args));
    this.wrap(
      TransactionVerifier.prototype,
      "writeMarker",
      (write) =>
        function (this: TransactionVerifier, replica, request) {
          check(request.ref, request.outcome);
          return write.call(this, replica, request);
        },
    );
    this.wrap(
      GroupService.prototype,
      "completeTransaction",
      (complete) =>
        function (this: GroupService, groupId, ref, outcome) {
          check(ref, outcome);
          return complete.call(this, groupId, ref, outcome);
        },
    );
  }

  async #createTopics(): Promise<void> {
    const random = this.#random;
    const small = { "segment.bytes": String(random.pick([400, 1_500])) };
    const tiered = this.#tiered === null ? {} : { ...small, "storage.engine": "log", "local.retention.bytes": "0" };
    const configs: Record<string, Record<string, string>> = {
      // A lost tail of the input would let its offsets be reused after they were consumed.
      [INPUT]: { "segment.bytes": String(this.configuration.segmentBytes), durability: "fsync", ...tiered },
      [OUTPUT]: tiered,
      [EVENTS]: { ...small, ...tiered, "retention.ms": String(random.pick([-1, 100, 1_500])) },
      [TABLE]: {
        ...small,
        "cleanup.policy": "compact",
        "min.cleanable.dirty.ratio": "0.01",
        "delete.retention.ms": String(random.pick([0, 1_000])),
      },
    };
    await this.#waitForNodes();
    for (const [name, config] of Object.entries(configs)) {
      const partitions = name === INPUT ? INPUT_PARTITIONS : 1;
      const topicId = await this.#client.complete(`create ${name}`, async (broker) => {
        if (broker.describeTopic(name) === null) await broker.createTopic(name, { partitions, config });
        return broker.describeTopic(name)!.topicId;
      });
      this.topics.push(new TopicHistory(name, topicId, partitions));
    }
    await this.#client.complete("find a coordinator", ({ transactions }) => transactions.findCoordinator("any"));
    await this.#client.complete("prepare groups", ({ groups }) => groups.prepare(MEMBERS));
  }

  #waitForNodes(): Promise<void> {
    return this.eventually("not all nodes are up", () => this.hosts.every(({ broker }) => broker?.isReady === true));
  }

  async #finish(member: GroupProcessor | undefined, worker: LeaseProcessor | undefined): Promise<void> {
    const { model } = this;
    this.revive();
    await this.#waitForNodes();
    await this.#waitUntilStable();
    for (const [group, processor] of [[MEMBERS, member], [WORKERS, worker]] as const) {
      if (processor === undefined) continue;
      await this.eventually(() => `${group} have no output for ${model.unprocessed(group)} (I74)`, async () => {
        await processor.step();
        return model.unprocessed(group).length === 0;
      });
    }
    await this.#waitUntilStable();
    for (let partition = 0; member !== undefined && partition < INPUT_PARTITIONS; partition++) {
      const isStable = () => member.fetchStableOffset(partition).then(() => true, (thrown) => !failureOf(thrown));
      await this.eventually("an offset is still pending (I71)", isStable);
    }
    if (worker !== undefined) {
      await this.eventually("a lease is still pinned (I71)", async () => {
        await worker.step();
        const status = await this.#client.complete("get a status", ({ groups }) => groups.queues.status(WORKERS));
        return status?.topics.every(({ inFlight }) => inFlight === 0) ?? true;
      });
    }
    model.checkAtomicity();
    await this.#readEveryReplica();
    this.probes.sometimes("a log with transactions was trimmed", model.ledger(EVENTS, 0).startOffset > 0);
  }

  /** Waits until no coordinator and no partition has a transaction in progress (I35). */
  async #waitUntilStable(): Promise<void> {
    const statuses = ["Ongoing", "PrepareCommit", "PrepareAbort"] as const;
    for (const endMs = this.nowMs + STABLE_MS_MAX;; await this.sleep(300)) {
      const listed = await this.#client.complete(
        "list transactions",
        ({ transactions }) => transactions.list({ statuses }),
      );
      const open = [...this.model.ledgers.values()].filter(({ open }) => open.size > 0);
      if (listed.length + open.length === 0) return;
      if (this.nowMs < endMs) continue;
      const names = [
        ...listed.map(({ transactionalId, status }) => `${JSON.stringify(transactionalId)} is ${status}`),
        ...open.map(({ name, lastStableOffset }) => `${name} is open at offset ${lastStableOffset}`),
      ];
      throw new Violation("I35", `all faults are healed, but ${names.join(", ")}`);
    }
  }

  /** Any follower could become the leader, so each must give every batch the outcome that it has in the history (I72). */
  async #readEveryReplica(): Promise<void> {
    for (const { topic, partition } of PARTITIONS) {
      const ledger = this.model.ledger(topic, partition);
      const records = await this.#client.complete(`read ${ledger.name}`, async (broker) => {
        const read = (offset: number | "earliest") =>
          fetchCommitted(this, broker, { topic, partition, offset, maxBytes: 1_000_000 }, 0);
        const first = await read("earliest");
        for (let last = first; last.next > last.from;) last = await read(last.next);
        return first.records;
      });
      const isCompacted = topic === TABLE && records[0]?.offset !== ledger.committed[0]?.offset;
      this.probes.sometimes("a log with transactions was compacted", isCompacted);
      for (const { replicas, process } of this.hosts) {
        for (const { place, log, isClosed } of [...replicas.values()]) {
          if (isClosed || place.topic !== topic || place.partition !== partition) continue;
          const replica = log.owner as LocalReplica;
          this.probes.sometimes(
            "transactions were only in the object store",
            replica.localStartOffset > replica.startOffset,
          );
          try {
            for (let from = Math.max(ledger.startOffset, replica.localStartOffset); from < replica.lastStableOffset;) {
              const batches = await Promise.race([replica.readCommitted(from, 1_000_000), process!.disk.halted]) ?? [];
              const read = committedRead(from, batches);
              ledger.checkRead(read);
              from = batches.length === 0 ? Infinity : read.next;
            }
          } catch (thrown) {
            // The replica may be corrupt, or be trimmed or removed while it is read.
            if (!(thrown instanceof SentinelError) || thrown.code === "internal") throw thrown;
          }
        }
      }
    }
  }
}
