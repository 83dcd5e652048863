/** Read-process-write loops. Each must turn every committed input into exactly one committed output (I74). */
import { SentinelError } from "../../../src/base/errors.ts";
import { type Offset, type PartitionId, partitionName } from "../../../src/base/ids.ts";
import {
  readAssignment,
  writeAssignment,
  writeSubscription,
} from "../../../src/coordinator/group/consumer_protocol.ts";
import type { AcquiredLease } from "../../../src/coordinator/group/lease/leases_api.ts";
import { type LeaseAck, parseLeaseToken } from "../../../src/coordinator/group/lease/types.ts";
import type { MemberIdentity } from "../../../src/coordinator/group/types.ts";
import type { OneShotRequest } from "../../../src/coordinator/transaction/one_shot.ts";
import { SESSION_MS } from "../cluster/group_members.ts";
import { QueueClient } from "../cluster/queue/queue_client.ts";
import { textOf } from "../cluster/queue/queue_model.ts";
import { failureOf } from "../cluster/sequenced_producer.ts";
import { fetchCommitted } from "./committed_reader.ts";
import { assertNoError, KafkaClient } from "./kafka_client.ts";
import { EVENTS, INPUT, INPUT_PARTITIONS, OUTPUT, TABLE } from "./transaction_model.ts";
import { type Protocol, recordOf, TransactionalProducer } from "./transactional_producer.ts";
import type { TransactionsWorld } from "./transactions_world.ts";

/** The names of the two groups. */
export const MEMBERS = "members";
export const WORKERS = "workers";

/** A group member with its own transactional id, which only the group can fence (KIP-447). */
export class GroupProcessor {
  readonly #client: KafkaClient;
  readonly #producer: TransactionalProducer;
  #member: MemberIdentity = { memberId: "", instanceId: null, generation: -1 };
  #assigned: PartitionId[] | null = null;
  readonly #positions = new Map<PartitionId, Offset>();

  constructor(world: TransactionsWorld, name: string, protocol: Protocol) {
    this.#client = new KafkaClient(world, name);
    this.#producer = new TransactionalProducer(new KafkaClient(world, `${name}p`), name, protocol);
  }

  async run(): Promise<void> {
    const { world, random, name } = this.#client;
    for (let step = 0; !world.isEnding; step++) {
      await world.sleep(random.below(2 * world.configuration.thinkMs));
      if (!world.decides(`${name} ${step}`, "processes records")) continue;
      if (random.chance(1, 10)) this.#assigned = null;
      await this.step();
    }
  }

  async step(): Promise<void> {
    const client = this.#client;
    try {
      this.#assigned ??= await this.#join();
      await client.send(
        MEMBERS,
        async ({ groups }) => assertNoError(await groups.heartbeat(MEMBERS, this.#member)),
        false,
      );
      for (const partition of this.#assigned) await this.#process(partition);
    } catch (thrown) {
      const failure = failureOf(thrown);
      this.#assigned = null;
      if (failure instanceof SentinelError && failure.code === "unknown_member") {
        this.#member = { ...this.#member, memberId: "" };
      }
    }
  }

  async fetchStableOffset(partition: PartitionId): Promise<Offset> {
    const { model, probes } = this.#client.world;
    const before = model.groupOffsets.get(partition) ?? 0;
    const offset = await this.#client.send(MEMBERS, async ({ groups }) => {
      const { error, offsets } = await groups.fetchOffsets(MEMBERS, [{ topic: INPUT, partition }], {
        requireStable: true,
      });
      probes.sometimes("an offset was unstable", offsets[0]?.error === "unstable_offset_commit");
      assertNoError(error ?? offsets[0]!.error);
      return offsets[0]!.committed?.offset ?? 0;
    }, false);
    model.checkStableOffset(partition, offset, before);
    return offset;
  }

  async #join(): Promise<PartitionId[]> {
    const client = this.#client;
    this.#positions.clear();
    const { memberId, generation, members } = await client.send(MEMBERS, async ({ groups }) => {
      const joined = await groups.join(MEMBERS, {
        memberId: this.#member.memberId,
        instanceId: null,
        clientId: client.name,
        clientHost: "/127.0.0.1",
        sessionTimeoutMs: SESSION_MS,
        rebalanceTimeoutMs: 500,
        protocolType: "consumer",
        protocols: [{ name: "range", metadata: writeSubscription([INPUT]) }],
        requiresKnownMemberId: false,
        supportsSkippingAssignment: true,
      });
      assertNoError(joined.error);
      return joined;
    }, false);
    this.#member = { memberId, instanceId: null, generation };
    // Partitions change their owner in every generation.
    const partitions = Array.from({ length: INPUT_PARTITIONS }, (_, partition) => ({ topic: INPUT, partition }));
    const assignments = new Map(members.map((member, at) => [
      member.memberId,
      writeAssignment(partitions.filter(({ partition }) => (partition + generation) % members.length === at)),
    ]));
    const request = { ...this.#member, protocolType: null, protocolName: null, assignments };
    return await client.send(MEMBERS, async ({ groups }) => {
      const synced = await groups.sync(MEMBERS, request);
      assertNoError(synced.error);
      return (readAssignment(synced.assignment) ?? []).map(({ partition }) => partition);
    }, false);
  }

  async #process(partition: PartitionId): Promise<void> {
    const { world, world: { model }, random } = this.#client;
    const from = this.#positions.get(partition) ?? await this.fetchStableOffset(partition);
    const request = { topic: INPUT, partition, offset: from, maxBytes: world.isEnding ? 100_000 : 600 };
    const name = partitionName(INPUT, partition);
    const { records, next } = await this.#client.send(
      name,
      (broker) => fetchCommitted(world, broker, request, 0),
      false,
    );
    if (records.length === 0) return void this.#positions.set(partition, next);
    this.#positions.delete(partition);
    const hasCommitted = await this.#producer.transact(async (transaction) => {
      const values = records.map(({ value }) => model.newValue(transaction, { processor: MEMBERS, input: value! }));
      const stall = () => world.sleep(!world.isEnding && random.chance(1, 6) ? random.below(1_200) : 0);
      await this.#producer.write({ topic: OUTPUT, partition: 0 }, values);
      await stall();
      const offset = { topic: INPUT, partition, offset: next, leaderEpoch: -1, metadata: "" };
      await this.#producer.commitOffsets(MEMBERS, this.#member, [offset]);
      await stall();
      return !world.isEnding && random.chance(1, 6) ? "abort" : "commit";
    });
    if (!hasCommitted) return;
    world.probes.sometimes("offsets were committed in a transaction");
    model.groupOffsets.set(partition, Math.max(next, model.groupOffsets.get(partition) ?? 0));
    if (random.chance(1, 2)) this.#positions.set(partition, next);
  }
}

/** A worker that acknowledges jobs and writes their results in one-shot transactions, as over HTTP. */
export class LeaseProcessor {
  readonly #world: TransactionsWorld;
  readonly #client: QueueClient;

  constructor(world: TransactionsWorld, name: string) {
    this.#world = world;
    this.#client = new QueueClient(world, name);
  }

  async run(): Promise<void> {
    const { world, random, name } = this.#client;
    for (let step = 0; !world.isEnding; step++) {
      await world.sleep(random.below(4 * world.configuration.thinkMs));
      if (world.decides(`${name} ${step}`, "processes jobs")) await this.step();
    }
  }

  async step(): Promise<void> {
    const { world, random } = this.#client;
    const [recordsMax, leaseMs] = world.isEnding ? [1_000, 2_000] : [random.pick([2, 8]), random.pick([100, 600])];
    const mode = this.#world.leaseMode;
    const request = { topics: [INPUT], recordsMax, bytesMax: 1_000_000, waitMs: 200, leaseMs, mode, attemptsMax: null };
    const leases = await this.#client.attempt(({ groups }) => groups.leases.acquire(WORKERS, request).result);
    await Promise.all((leases?.value ?? []).map(async (lease) => {
      const { records } = lease;
      const read = records.map(({ offset, key, value }) => ({ offset, key: textOf(key), value: textOf(value) }));
      const ledger = this.#world.model.ledger(INPUT, lease.partition);
      for (const each of read) ledger.checkRead({ from: each.offset, next: each.offset + 1, records: [each] });
      if (world.isEnding) return await this.#transact(lease, records);
      if (random.chance(1, 5)) await world.sleep(random.below(2 * leaseMs));
      // A second transaction, concurrent or later, may acknowledge some of the same jobs.
      const choose = () => random.chance(2, 3) ? records : records.slice(random.below(records.length));
      const first = this.#transact(lease, choose());
      const second = random.chance(1, 3) && world.sleep(random.below(100)).then(() => this.#transact(lease, choose()));
      await Promise.all([first, second]);
    }));
  }

  async #transact(lease: AcquiredLease, jobs: AcquiredLease["records"]): Promise<void> {
    const { world, random, name } = this.#client;
    const { model } = this.#world;
    const transaction = model.begin(name, null);
    const outputs = jobs.map(({ value }) => model.newValue(transaction, { processor: WORKERS, input: textOf(value)! }));
    const written = [
      { topic: OUTPUT, values: outputs },
      { topic: random.pick([EVENTS, TABLE]), values: [model.newValue(transaction)] },
    ];
    // Without offsets, an acknowledgment would cover only what another transaction has left of the lease.
    const ack: LeaseAck = {
      kind: "ack",
      claim: parseLeaseToken(lease.token),
      offsets: jobs.map(({ offset }) => offset),
    };
    const key = random.chance(1, 3) ? { key: btoa(transaction.name), isRetryKey: false, fingerprint: "same" } : null;
    const request = (): OneShotRequest => ({
      writes: written.map(({ topic, values }) => ({
        topic,
        records: values.map((value) => ({ record: recordOf("key 0", value) })),
      })),
      groupId: WORKERS,
      acks: [ack],
      key,
    });
    transaction.phase = "committing";
    for (let attempts = key === null ? 1 : 3; attempts > 0; attempts--) {
      try {
        const host = random.pick(world.hosts);
        const { ranges, isReplay } = await this.#client.call(host, (broker) => broker.executeTransaction(request()));
        model.onCommitAcknowledged(transaction);
        written.forEach(({ topic, values }, at) =>
          model.ledger(topic, 0).checkAcknowledged(ranges[at]![0]![1], values)
        );
        world.probes.sometimes(isReplay ? "a one-shot transaction was replayed" : "a one-shot transaction committed");
        if (random.chance(2, 3)) return;
      } catch (thrown) {
        const failure = failureOf(thrown);
        if (!(failure instanceof SentinelError)) continue;
        world.probes.sometimes("a worker's transaction was fenced", failure.code === "lease_fenced");
        if (key === null && failure.details["outcome"] !== "unknown") model.onRejected(transaction, failure.message);
      }
    }
  }
}
