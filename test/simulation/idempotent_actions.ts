/**
 * Clients that retry until acknowledged: idempotent producers, and requests with an idempotency key. Their records must
 * not be duplicated (`oneRecordPerOffset` checks this), reordered or permanently rejected. Every request must have
 * succeeded by the end of the run.
 */
import type { RecordInput } from "../../src/records/record.ts";
import type { SimulatedRandom } from "../../adapters/simulation/random.ts";
import { SentinelError } from "../../src/base/errors.ts";
import type { BrokerApi } from "../../src/broker/broker_api.ts";
import { buildRecordBatch } from "../../src/records/build_batch.ts";
import { HALTED, unlessHalted } from "./broker_actions.ts";
import type { ClientActor } from "./client_actor.ts";
import type { PartitionModel, SentRecord, TopicModel, TopicSlot } from "./model.ts";
import { recordAck, recordError } from "./outcomes.ts";
import type { World } from "./world.ts";

const IN_FLIGHT_MAX = 5;

interface SentBatch {
  readonly sequence: number;
  readonly sent: readonly SentRecord[];
  readonly records: readonly RecordInput[];
  attempts: number;
}

/** A sender that retries until its records are acknowledged. */
export interface RetryingSender {
  readonly slot: TopicSlot;
  readonly topic: TopicModel;
  readonly isDone: boolean;
  readonly lastFailure: string;
  /** Sends one round of requests. Resolves when all of them have completed or the broker process has died. */
  step(actor: ClientActor, random: SimulatedRandom): Promise<void>;
}

export class SequencedSender implements RetryingSender {
  readonly slot: TopicSlot;
  readonly topic: TopicModel;
  readonly partition: PartitionModel;
  #producerId: bigint | null = null;
  #sequence = 0;
  #unacknowledged: SentBatch[] = [];
  /** The newest acknowledged batch. */
  #lastAcknowledged: SentBatch | null = null;
  #isBusy = false;
  #isGivenUp = false;
  lastFailure = "";

  constructor(slot: TopicSlot, partition: PartitionModel) {
    this.slot = slot;
    this.topic = partition.topic;
    this.partition = partition;
  }

  get isDone(): boolean {
    return this.#isGivenUp || this.#unacknowledged.length === 0;
  }

  async step(actor: ClientActor, random: SimulatedRandom): Promise<void> {
    if (this.#isBusy || this.#isGivenUp) return;
    this.#isBusy = true;
    try {
      this.#producerId ??= await this.#newProducerId(actor.world);
      if (this.#producerId === null) return;
      // Resend as if the response had been lost. With nothing else in flight, the batch is among the last five that the
      // broker tracks.
      const canResend = this.#unacknowledged.length === 0 && this.topic.isAlwaysFsync && !this.partition.isCorrupt;
      if (this.#lastAcknowledged !== null && canResend && random.chance(1, 3)) {
        await this.#send(actor.world, this.#lastAcknowledged);
      }
      const count = random.between(1, IN_FLIGHT_MAX);
      while (!actor.world.isEnding && this.#unacknowledged.length < count) this.#createBatch(actor, random);
      await Promise.all([...this.#unacknowledged].map((batch) => this.#send(actor.world, batch)));
    } finally {
      this.#isBusy = false;
    }
  }

  async #newProducerId(world: World): Promise<bigint | null> {
    const { running } = world.node;
    if (running === null) return null;
    try {
      const producerId = await unlessHalted(running.broker.allocateProducerId(), running.process.disk.halted);
      if (producerId === HALTED) return null;
      if (world.producerIds.has(producerId)) world.violate("I21", `producer id ${producerId} was allocated twice`);
      world.producerIds.add(producerId);
      return producerId;
    } catch (thrown) {
      recordError(world, thrown);
      return null;
    }
  }

  #createBatch(actor: ClientActor, random: SimulatedRandom): void {
    const { world } = actor;
    const created = Array.from(
      { length: random.between(1, 3) },
      () => newRecord(actor, this.partition, `producer ${this.#producerId}`, random),
    );
    this.#unacknowledged.push({
      sequence: this.#sequence,
      sent: created.map(({ sent }) => sent),
      records: created.map(({ record }) => record),
      attempts: 0,
    });
    this.#sequence += created.length;
    world.probes.sometimes("an idempotent producer sent a batch");
  }

  async #send(world: World, batch: SentBatch): Promise<void> {
    const { running, powerLosses } = world.node;
    if (running === null) return;
    const { topic, partition } = this;
    batch.attempts += 1;
    const producer = { producerId: this.#producerId!, producerEpoch: 0, baseSequence: batch.sequence };
    const stored = buildRecordBatch(batch.records, { nowMs: 0, ...producer });
    try {
      const ack = await unlessHalted(
        running.broker.produceBatch(topic.name, partition.partition, stored, { acks: "all" }),
        running.process.disk.halted,
      );
      if (ack === HALTED) return;
      this.#unacknowledged = this.#unacknowledged.filter((other) => other !== batch);
      if (batch.sequence > (this.#lastAcknowledged?.sequence ?? -1)) this.#lastAcknowledged = batch;
      world.probes.sometimes("a retried batch was acknowledged", batch.attempts > 1);
      recordAck(world, partition, batch.sent, { ...ack, isDurable: topic.durability === "fsync", powerLosses });
    } catch (thrown) {
      this.#onFailure(world, batch, thrown);
    }
  }

  #onFailure(world: World, batch: SentBatch, thrown: unknown): void {
    recordError(world, thrown);
    this.lastFailure = String(thrown);
    if (!(thrown instanceof SentinelError)) return;
    const { partition, topic } = this;
    // The batch can never fit, which leaves a gap in the sequence. A real client would bump its epoch.
    if (thrown.code === "too_large") {
      this.#isGivenUp = true;
      if (batch.attempts === 1) { for (const sent of batch.sent) sent.outcome = "rejected"; }
    }
    const isNext = (this.#unacknowledged[0] ?? this.#lastAcknowledged) === batch;
    const isLost = thrown.code === "out_of_order_sequence" && isNext;
    const isFatal = isLost || thrown.code === "invalid_producer_epoch";
    if (!isFatal) return;
    // A power loss can drop records acknowledged with weaker durability, and corruption can drop any record. A real
    // producer would then start over.
    this.#isGivenUp = true;
    if (!topic.isAlwaysFsync || partition.isCorrupt) return;
    world.violate(
      "I21",
      `${partition.name}: a retry was rejected although no earlier batch was lost: ${thrown.message}`,
    );
  }
}

interface RequestRecord {
  readonly partition: PartitionModel;
  readonly sent: SentRecord;
  readonly record: RecordInput;
}

export class IdempotencyKeySender implements RetryingSender {
  readonly slot: TopicSlot;
  readonly topic: TopicModel;
  readonly #key: string;
  readonly #parts: readonly RequestRecord[];
  #attempts = 0;
  /** The lowest offset at which each record can have been stored. */
  #offsetsMin: readonly number[] | null = null;
  #isBusy = false;
  isDone = false;
  lastFailure = "";

  constructor(slot: TopicSlot, topic: TopicModel, key: string, parts: readonly RequestRecord[]) {
    this.slot = slot;
    this.topic = topic;
    this.#key = key;
    this.#parts = parts;
  }

  static create(actor: ClientActor, slot: TopicSlot, topic: TopicModel, random: SimulatedRandom): IdempotencyKeySender {
    const key = `key-${actor.world.model.records.size}`;
    const parts = Array.from({ length: random.between(1, 6) }, () => {
      const partition = random.pick(topic.partitions);
      return { partition, ...newRecord(actor, partition, key, random) };
    });
    return new IdempotencyKeySender(slot, topic, key, parts);
  }

  async step({ world }: ClientActor, random: SimulatedRandom): Promise<void> {
    if (this.#isBusy || this.isDone) return;
    this.#isBusy = true;
    try {
      await this.#send(world);
      // Resend as if the response had been lost.
      if (this.isDone && random.chance(1, 3)) await this.#send(world);
    } finally {
      this.#isBusy = false;
    }
  }

  /**
   * An id is stored in its batch, and indexed later without a sync. As documented, the broker may therefore have
   * forgotten the id of a batch that was deleted from the log, so the client gives up.
   */
  async #mayBeTrimmed(broker: BrokerApi): Promise<boolean> {
    const [states] = await broker.partitionStates([this.topic.name]).catch(() => []);
    return this.#parts.some(({ partition }, at) =>
      (states?.[partition.partition]?.start ?? 0) > this.#offsetsMin![at]!
    );
  }

  async #send(world: World): Promise<void> {
    const { running, powerLosses } = world.node;
    if (running === null) return;
    this.#offsetsMin ??= this.#parts.map(({ partition }) => partition.highWatermark);
    if (this.#attempts > 0) {
      const mayBeTrimmed = await unlessHalted(this.#mayBeTrimmed(running.broker), running.process.disk.halted);
      if (mayBeTrimmed === true) this.isDone = true;
      if (mayBeTrimmed !== false) return;
    }
    this.#attempts += 1;
    const isReplay = this.isDone;
    const records = this.#parts.map(({ record, partition }) => ({ record, partition: partition.partition }));
    try {
      const response = await unlessHalted(
        running.broker.produceIdempotent(this.topic.name, this.#key, records, { acks: "all" }),
        running.process.disk.halted,
      );
      if (response === HALTED) return;
      if (isReplay && response.outcomes.some((outcome) => outcome.ok && !outcome.isDuplicate)) {
        world.violate("I21", `${this.#key} was already acknowledged, but was stored again`);
      }
      world.probes.sometimes("an idempotency key's response was replayed", response.replayed);
      world.probes.sometimes(
        "a request with an idempotency key completed on retry",
        this.#attempts > 1 && !response.replayed,
      );
      // With weaker durability the records may have been lost, while the replayed response still contains their
      // offsets.
      if (!this.topic.isAlwaysFsync) return void (this.isDone = true);
      for (const outcome of response.outcomes) {
        if (!outcome.ok) continue;
        const sent = outcome.indexes.map((index) => this.#parts[index]!.sent);
        const { partition } = this.#parts[outcome.indexes[0]!]!;
        recordAck(world, partition, sent, { ...outcome.ack, isDurable: true, powerLosses });
      }
      if (response.outcomes.every(({ ok }) => ok)) this.isDone = true;
    } catch (thrown) {
      recordError(world, thrown);
      this.lastFailure = String(thrown);
      if (thrown instanceof SentinelError && thrown.code === "too_large") {
        this.isDone = true;
        if (this.#attempts === 1) { for (const { sent } of this.#parts) sent.outcome = "rejected"; }
      }
      if (thrown instanceof SentinelError && thrown.code === "idempotency_mismatch") {
        world.violate("I21", `an identical retry of ${this.#key} was rejected: ${thrown.message}`);
      }
    }
  }
}

/** Runs one round of an existing sender, or of a new one. */
export async function sendWithRetries(
  actor: ClientActor,
  slot: TopicSlot,
  partition: PartitionModel,
  action: "sequenced" | "keyed",
  random: SimulatedRandom,
): Promise<void> {
  const { world } = actor;
  const { topic } = partition;
  if (!topic.isAlwaysFsync) return;
  const candidates = world.retryingSenders.filter((each) => each.slot === slot && each.topic === topic);
  let next: RetryingSender | undefined;
  if (action === "keyed") {
    next = candidates.find((each) => each instanceof IdempotencyKeySender && !each.isDone && random.chance(1, 2)) ??
      IdempotencyKeySender.create(actor, slot, topic, random);
  } else {
    next = candidates.find((each) =>
      each instanceof SequencedSender && each.partition === partition && random.chance(2, 3)
    ) ??
      new SequencedSender(slot, partition);
  }
  if (!candidates.includes(next)) world.retryingSenders.push(next);
  await next.step(actor, random);
}

function newRecord(actor: ClientActor, partition: PartitionModel, session: string, random: SimulatedRandom) {
  const { world, clock } = actor;
  return world.model.newRecord(
    random,
    { topicName: partition.topic.name, partition: partition.partition, session, order: world.model.records.size },
    {
      nowMs: clock.nowMs(),
      bytesMean: world.configuration.recordBytesMean,
      isCompacted: partition.topic.isCompacted,
    },
  );
}
