/**
 * The idempotency keys of one partition of `__idempotency_keys`, while this node leads it, and the requests that bring
 * them. However often a request is sent, its records are stored once.
 *
 * - A request has a producer id and an epoch of it for itself, and each of its records a sequence. First its *intent*
 *   (hash, partitions, producer, sequences) is made durable, then its records are appended, then its *answer*.
 * - An attempt that was interrupted is taken up by the next one, here or on another node, with the same producer and the
 *   same sequences. So an append of the old one that arrives late is refused, or is the one that counts; whichever comes
 *   first, each record is stored once.
 * - An id serves the next request, with its next epoch, only when the answer of the one before is durable.
 * - The body is not kept: the caller has it, and its hash says that it is the same. Offsets, partitions and the choice
 *   of partitions are kept, so that a replay does not depend on settings that have changed since.
 * - A request of which surely nothing was stored gives its key up. On one node that is known after each failure. In a
 *   cluster an append may still be under way, so that the key stays with its request.
 * - The table is bounded in keys and bytes; full is 429.
 */
import { assert } from "../../base/assert.ts";
import { SentinelError } from "../../base/errors.ts";
import type { PartitionId, ProducerId, TimestampMs } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import type { BufferPool } from "../../bytes/buffer_pool.ts";
import type { InternalLog } from "../runtime/internal_log.ts";
import type { Replica } from "../../cluster/replica.ts";
import type { Clock } from "../../platform/clock.ts";
import type { RecordInput } from "../../records/record.ts";
import { PRODUCER_EPOCH_MAX, type ProducerState, sequenceAfter } from "../../storage/producer_states.ts";
import type { CoordinatorStateMachine } from "../runtime/coordinator_shard.ts";
import { IDEMPOTENCY_TOPIC } from "../../metadata/internal_topics.ts";
import { committedProducer, type PartitionClient } from "../runtime/partition_client.ts";
import { buildBatches, type PartitionRecords, splitIntoBatches } from "../../partitions/produce/batching.ts";
import {
  assertExpectedOffset,
  isOffsetMismatch,
  type ProduceService,
} from "../../partitions/produce/produce_service.ts";
import { replicaOf, type Topic, type TopicRegistry } from "../../partitions/topic_registry.ts";
import type {
  BrokerCounters,
  IdempotentResult,
  ProduceOptions,
  ProduceOutcome,
  ProducerRecord,
} from "../../partitions/types.ts";
import type { IdempotencyRecord, Intent, KeyedAnswer, Piece, RouteStep, SequencedRun } from "./idempotency_records.ts";
import { IdempotencyTable, type Interrupted } from "./idempotency_table.ts";
import { outcomesOf, remainingRecords, routeOf, scopedKey, storedRanges, topicIdOf } from "./idempotent_request.ts";

export interface IdempotencyStateMachineOptions {
  readonly topics: TopicRegistry;
  readonly producing: ProduceService;
  readonly buffers: BufferPool;
  readonly clock: Clock;
  readonly counters: BrokerCounters;
  /** Whom to ask what this node cannot do by itself. */
  readonly leaders: () => PartitionClient;
  readonly onError: (error: SentinelError) => void;
}

/** What a caller asks for, with the key in its topic. */
export interface IdempotentRequest {
  readonly topic: Topic;
  readonly scopedKey: string;
  readonly hash: string;
  readonly records: readonly ProducerRecord[];
  readonly options: ProduceOptions;
}

/** One try to store what is not stored yet. */
interface Attempt extends IdempotentRequest {
  readonly route: readonly RouteStep[];
  /** What earlier attempts have stored. */
  readonly landed: readonly Piece[];
  readonly rest: readonly PartitionRecords[];
  /** The records of `rest`, batch by batch. */
  readonly cuts: readonly (readonly (readonly RecordInput[])[])[];
  /** The attempt that this one takes up, and what is known again when nothing comes of it; null: it is the first. */
  readonly before: Interrupted | null;
}

interface IdleProducer {
  readonly producerId: ProducerId;
  readonly epoch: number;
}

export class IdempotencyStateMachine implements CoordinatorStateMachine<IdempotencyRecord> {
  readonly #options: IdempotencyStateMachineOptions;
  readonly #log: InternalLog<IdempotencyRecord>;
  readonly #table = new IdempotencyTable();
  /** Producers that no request needs any more, with the epochs that were used. */
  readonly #idle: IdleProducer[] = [];
  #isEnded = false;

  constructor(log: InternalLog<IdempotencyRecord>, options: IdempotencyStateMachineOptions) {
    this.#log = log;
    this.#options = options;
  }

  restore(record: IdempotencyRecord): void {
    this.#table.replay(record);
  }

  restoreInvalid({ scopedKey }: IdempotencyRecord, timestamp: TimestampMs): string {
    this.#table.markInvalid(scopedKey, timestamp);
    return `Requests with the idempotency key ${JSON.stringify(scopedKey.slice(0, 300))} are rejected until it expires`;
  }

  begin(): void {
    const { topics, clock, onError } = this.#options;
    this.#table.expire(clock.nowMs());
    // On one node now: these ids were not used since the crash, and no partition has had to forget them.
    for (const { scopedKey, is } of [...this.#table.interrupted()]) {
      const topicId = topicIdOf(scopedKey);
      const name = topics.nameOf(topicId) ?? "";
      const topic = topics.get(name);
      if (topic === undefined) {
        if (topics.isAlone) this.#table.giveUp(scopedKey);
        continue;
      }
      if (!isOnOneNode(topic)) continue;
      const unknown = is.intent.runs.find(([partition]) => topic.replicas[partition] === undefined);
      if (unknown !== undefined) {
        const timestamp = clock.nowMs();
        const consequence = this.restoreInvalid({ scopedKey, timestamp, value: null }, timestamp);
        const detail = `Invalid record in ${IDEMPOTENCY_TOPIC}: Topic ${name} has no partition ${unknown[0]}`;
        onError(new SentinelError("storage_error", `${detail}. ${consequence}`));
        continue;
      }
      const replicas = is.intent.runs.map(([partition]) => replicaOf(topic, partition));
      if (replicas.some(({ failure }) => failure !== null)) continue;
      const landed = piecesOf(is.intent, replicas.map((replica) => replica.producer(is.intent.producerId)));
      if (landed.length === 0) this.#table.giveUp(scopedKey);
      else this.#table.settle(scopedKey, landed);
    }
    this.#count();
  }

  end(): void {
    this.#isEnded = true;
    this.#options.counters.idempotencyKeys = 0;
  }

  /** Nothing waits before the key is marked as in work, and no end leaves it so. */
  async produce(request: IdempotentRequest): Promise<IdempotentResult> {
    const { topic, hash, options } = request;
    const { clock, counters } = this.#options;
    for (const done of options.doneKeys ?? []) this.#forget(scopedKey(topic.entry.topicId, done));
    const found = this.#table.find(request.scopedKey, hash, clock.nowMs());
    if (found?.state === "answered") {
      counters.idempotencyReplays += 1;
      return { replayed: true, outcomes: outcomesOfAnswer(topic, found.answer) };
    }
    try {
      return await (found === null ? this.#begin(request) : this.#resume(request, found));
    } finally {
      this.#count();
    }
  }

  // -- Inside -------------------------------------------------------------------------------------------------------

  #count(): void {
    if (!this.#isEnded) this.#options.counters.idempotencyKeys = this.#table.size;
  }

  /** Of an answered request only. Until the log has it, a restart finds the key again, which does no harm. */
  #forget(scopedKey: string): void {
    if (this.#table.forget(scopedKey)) this.#appendFree(scopedKey);
  }

  #appendFree(scopedKey: string): void {
    this.#log.append([{ scopedKey, timestamp: this.#options.clock.nowMs(), value: null }]).catch(ignoreRefusal);
  }

  #begin(request: IdempotentRequest): Promise<IdempotentResult> {
    const { topic, records, options, scopedKey, hash } = request;
    const rest = this.#options.producing.route(topic.entry.name, records, topic.entry.partitions);
    const replicas = rest.map(({ partition }) => replicaOf(topic, partition));
    for (const replica of replicas) if (replica.isLeader) assertExpectedOffset(replica, options);
    if (replicas.every(({ failure }) => failure !== null)) throw replicas[0]!.failure;
    const route = routeOf(rest);
    const nowMs = this.#options.clock.nowMs();
    const cuts = rest.map((run) => splitIntoBatches(run, topic.settings, nowMs));
    this.#table.begin(scopedKey, hash, route.length + rest.length, nowMs);
    return this.#attempt({ ...request, route, landed: [], rest, cuts, before: null }, nowMs);
  }

  async #resume(request: IdempotentRequest, found: Interrupted): Promise<IdempotentResult> {
    const { topic, records, scopedKey, hash } = request;
    const { route, runs } = found.intent;
    const nowMs = this.#options.clock.nowMs();
    this.#table.begin(scopedKey, hash, route.length + runs.length + found.intent.landed.length, nowMs);
    let attempt: Attempt;
    try {
      const landed = found.landed ?? await this.#storedRanges(topic, found.intent);
      const before: Interrupted = { ...found, landed };
      const rest = remainingRecords(topic.entry.name, records, route, landed);
      const cuts = rest.map((run) => splitIntoBatches(run, topic.settings, nowMs));
      const { expectedOffset: _, ...always } = request.options;
      const options = landed.length > 0 ? always : request.options;
      attempt = { ...request, options, route, landed, rest, cuts, before };
    } catch (thrown) {
      this.#table.end(scopedKey, found, nowMs);
      throw thrown;
    }
    if (attempt.rest.length === 0) return await this.#keepAnswer(attempt, attempt.landed, null, true);
    return await this.#attempt(attempt, nowMs);
  }

  async #attempt(attempt: Attempt, nowMs: TimestampMs): Promise<IdempotentResult> {
    const { scopedKey, before } = attempt;
    let intent: Intent;
    try {
      intent = await this.#intend(attempt, nowMs);
    } catch (thrown) {
      // Nothing is appended yet.
      if (before === null) this.#table.giveUp(scopedKey);
      else this.#table.end(scopedKey, before, nowMs);
      throw thrown;
    }
    try {
      const outcomes = await this.#append(attempt, intent, nowMs);
      const stored = outcomes.flatMap((outcome): Piece[] =>
        outcome.ok ? [[outcome.ack.partition, outcome.ack.first, outcome.ack.count]] : []
      );
      if (stored.length < outcomes.length) return await this.#fail(attempt, intent, outcomes);
      const pieces = [...attempt.landed, ...stored].sort((left, right) => left[0] - right[0]);
      return await this.#keepAnswer(attempt, pieces, intent, false);
    } catch (thrown) {
      this.#table.interrupt(scopedKey, intent, nowMs);
      throw thrown;
    }
  }

  async #intend({ scopedKey, hash, route, landed, rest, before }: Attempt, nowMs: TimestampMs): Promise<Intent> {
    const { producerId, epoch } = before?.intent ?? this.#idle.pop() ??
      { producerId: await this.#options.leaders().allocateProducerId(), epoch: 0 };
    const runs = rest.map(({ partition, records }): SequencedRun => {
      const [, first, count] = before?.intent.runs.find((run) => run[0] === partition) ?? [0, 0, records.length];
      return [partition, sequenceAfter(first, count - records.length), records.length];
    });
    const intent: Intent = { type: "intent", hash, producerId, epoch, route, runs, landed };
    await this.#log.append([{ scopedKey, timestamp: nowMs, value: intent }]);
    return intent;
  }

  async #append(attempt: Attempt, intent: Intent, nowMs: TimestampMs): Promise<ProduceOutcome[]> {
    const { topic, rest, cuts, options } = attempt;
    const { producerId, epoch, runs } = intent;
    const elsewhere: PartitionRecords[] = [];
    const appends: Promise<ProduceOutcome | ProduceOutcome[]>[] = [];
    for (const [at, run] of rest.entries()) {
      if (isLedElsewhere(replicaOf(topic, run.partition))) {
        elsewhere.push(run);
        continue;
      }
      const batches = buildBatches(cuts[at]!, topic.settings, { nowMs, buffers: this.#options.buffers }, {
        producerId,
        epoch,
        firstSequence: runs[at]![1],
      });
      appends.push(this.#options.producing.appendRun(topic, run, batches, options));
    }
    if (elsewhere.length > 0) appends.push(this.#appendElsewhere(attempt, intent, elsewhere));
    return (await Promise.all(appends)).flat();
  }

  async #appendElsewhere(
    { topic, options: { doneKeys: _, ...options } }: Attempt,
    { producerId, epoch, runs }: Intent,
    elsewhere: readonly PartitionRecords[],
  ): Promise<ProduceOutcome[]> {
    const sequences = new Map(runs.map(([partition, first]) => [partition, first]));
    const indexes = elsewhere.flatMap((run) => run.indexes);
    const records = elsewhere.flatMap(({ partition, records }) => records.map((record) => ({ record, partition })));
    const sent = { ...options, producer: { producerId, epoch, sequences } };
    try {
      const outcomes = await this.#options.leaders().produceRecords(topic.entry.name, records, sent);
      return outcomes.map((outcome) => ({ ...outcome, indexes: outcome.indexes.map((index) => indexes[index]!) }));
    } catch (error) {
      return elsewhere.map((run) => ({ ok: false, partition: run.partition, error, indexes: run.indexes }));
    }
  }

  /** Everything is stored. The answer's record only makes the intent needless: without it the same answer is found again. */
  async #keepAnswer(
    { topic, scopedKey, hash, route, options }: Attempt,
    pieces: readonly Piece[],
    used: IdleProducer | null,
    replayed: boolean,
  ): Promise<IdempotentResult> {
    const durability = this.#options.producing.durabilityOf(topic, options);
    const answer: KeyedAnswer = { type: "answer", hash, route, pieces, durability };
    const timestamp = this.#options.clock.nowMs();
    let isKept = true;
    try {
      await this.#log.append([{ scopedKey, timestamp, value: answer }]);
    } catch (thrown) {
      if (!(thrown instanceof SentinelError)) throw thrown;
      isKept = false;
    }
    const mayServe = isKept && used !== null && used.epoch < PRODUCER_EPOCH_MAX;
    if (mayServe && this.#idle.length < LIMITS.idempotencyProducersMax) {
      this.#idle.push({ producerId: used.producerId, epoch: used.epoch + 1 });
    }
    this.#table.end(scopedKey, { state: "answered", answer }, timestamp);
    return { replayed, outcomes: outcomesOfAnswer(topic, answer) };
  }

  /** Some records are not stored, or their outcome is unknown. */
  async #fail(attempt: Attempt, intent: Intent, outcomes: readonly ProduceOutcome[]): Promise<IdempotentResult> {
    const { topic, scopedKey, before } = attempt;
    let landed: readonly Piece[] | null = null;
    try {
      landed = await this.#storedRanges(topic, intent);
    } catch (thrown) {
      // A partition cannot tell now.
      if (!(thrown instanceof SentinelError)) throw thrown;
    }
    const mismatch = outcomes.find((outcome) => !outcome.ok && isOffsetMismatch(outcome.error));
    const isRejected = isOnOneNode(topic) || (mismatch !== undefined && before === null);
    if (landed?.length === 0 && isRejected) {
      this.#table.giveUp(scopedKey);
      // Without this record the next start finds out by itself that nothing is stored.
      this.#appendFree(scopedKey);
    } else this.#table.end(scopedKey, { state: "interrupted", intent, landed }, this.#options.clock.nowMs());
    if (mismatch?.ok === false) throw mismatch.error;
    const durability = this.#options.producing.durabilityOf(topic, attempt.options);
    const stored = outcomesOf(intent.route, attempt.landed, ackOf(topic, durability));
    return { replayed: false, outcomes: [...stored, ...outcomes] };
  }

  /** All that is stored of a request. Fails when a partition cannot tell. */
  async #storedRanges(topic: Topic, intent: Intent): Promise<readonly Piece[]> {
    const ask = (partition: PartitionId): Promise<ProducerState | null> => {
      const replica = replicaOf(topic, partition);
      if (!isLedElsewhere(replica)) return committedProducer(replica, intent.producerId);
      return this.#options.leaders().committedProducer(topic.entry.name, partition, intent.producerId);
    };
    return piecesOf(intent, await Promise.all(intent.runs.map(([partition]) => ask(partition))));
  }
}

/** `producers`: what the partition of each run knows of the intent's producer. */
function piecesOf(intent: Intent, producers: readonly (ProducerState | null)[]): Piece[] {
  return [...intent.landed, ...intent.runs.flatMap((run, at) => storedRanges(producers[at]!, intent, run))];
}

function isOnOneNode({ entry }: Topic): boolean {
  return entry.assignment === null;
}

function isLedElsewhere({ isLeader, failure }: Replica): boolean {
  return !isLeader && failure === null;
}

function outcomesOfAnswer(topic: Topic, { route, pieces, durability }: KeyedAnswer): ProduceOutcome[] {
  return outcomesOf(route, pieces, ackOf(topic, durability));
}

function ackOf(topic: Topic, durability: KeyedAnswer["durability"]) {
  return { durability, logStartOf: (partition: number) => topic.replicas[partition]?.startOffset ?? 0 };
}

function ignoreRefusal(thrown: unknown): void {
  assert(thrown instanceof SentinelError, () => `An append failed with ${thrown}`);
}
