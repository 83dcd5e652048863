/**
 * Manages the idempotency keys of one `__idempotency_keys` partition while this node leads it. The records of a request
 * are stored exactly once, however often the request is retried.
 *
 * - Each request has exclusive use of a producer id and epoch, and each record has a sequence number. The coordinator
 *   first commits the *intent* (hash, partitions, producer, sequences), then appends the records, then stores the
 *   *result*.
 * - A retry resumes an interrupted attempt, on any node, with the same producer and sequences. The partition accepts
 *   whichever append arrives first, so a delayed append from the old attempt cannot create a duplicate.
 * - A producer id is reused, with the next epoch, only after the previous request's result is durable.
 * - The request body is not stored: the client resends it, and the hash verifies it. Offsets and partition choices are
 *   stored, so that a replay does not depend on settings that have changed since.
 * - A request that definitely stored nothing releases its key. On a single node, that is known after every failure. In
 *   a cluster an append may still be in flight, so the key stays bound to its request.
 * - The table is bounded in keys and bytes. When it is full, new keys get HTTP 429.
 */
import { assert } from "../../base/assert.ts";
import { SentinelError } from "../../base/errors.ts";
import type { PartitionId, ProducerId, TimestampMs } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import type { BufferPool } from "../../bytes/buffer_pool.ts";
import type { InternalLog } from "../runtime/internal_log.ts";
import type { Replica } from "../../cluster/replica.ts";
import { type Clock, expiryTimeOf } from "../../platform/clock.ts";
import type { RecordInput } from "../../records/record.ts";
import { PRODUCER_EPOCH_MAX, type ProducerState, sequenceAfter } from "../../storage/producer_states.ts";
import type { CoordinatorStateMachine } from "../runtime/coordinator_shard.ts";
import { IDEMPOTENCY_TOPIC } from "../../metadata/internal_topics.ts";
import { committedProducer, type PartitionClient } from "../runtime/partition_client.ts";
import {
  buildBatches,
  type PartitionRecords,
  splitIntoBatches,
  withClockTolerance,
} from "../../partitions/produce/batching.ts";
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
import type {
  IdempotencyRecord,
  Intent,
  RouteStep,
  SequenceRange,
  StoredRange,
  StoredResult,
} from "./idempotency_records.ts";
import { IdempotencyTable, type Interrupted } from "./idempotency_table.ts";
import { outcomesOf, remainingRecords, routeOf, scopedKey, storedRanges, topicIdOf } from "./idempotent_request.ts";

export interface IdempotencyStateMachineOptions {
  readonly topics: TopicRegistry;
  readonly produceService: ProduceService;
  readonly buffers: BufferPool;
  readonly clock: Clock;
  readonly counters: BrokerCounters;
  /** The client for operations that other nodes must perform. */
  readonly partitionClient: () => PartitionClient;
  readonly onError: (error: SentinelError) => void;
}

/** A produce request with its topic-scoped idempotency key. */
export interface IdempotentRequest {
  readonly topic: Topic;
  readonly scopedKey: string;
  readonly hash: string;
  readonly records: readonly ProducerRecord[];
  readonly options: ProduceOptions;
}

/** One attempt to store the remaining records of a request. */
interface Attempt extends IdempotentRequest {
  readonly route: readonly RouteStep[];
  /** The ranges stored by earlier attempts. */
  readonly landed: readonly StoredRange[];
  readonly remaining: readonly PartitionRecords[];
  /** The records of `remaining`, split into batches. */
  readonly splitRecords: readonly (readonly (readonly RecordInput[])[])[];
  /**
   * The interrupted attempt that this one resumes, restored if this one appends nothing. Null for the first attempt.
   */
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
  /** Producer ids available for reuse, each with its next unused epoch. */
  readonly #idleProducers: IdleProducer[] = [];
  #isUnloaded = false;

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

  onLoaded(): void {
    const { topics, clock, onError } = this.#options;
    this.#table.expire(expiryTimeOf(clock));
    // Resolve unreplicated topics now, before the partitions can expire the producer state that predates the crash.
    for (const { scopedKey, status } of [...this.#table.interrupted()]) {
      const topicId = topicIdOf(scopedKey);
      const name = topics.nameOf(topicId) ?? "";
      const topic = topics.get(name);
      if (topic === undefined) {
        if (topics.isStandalone) this.#table.release(scopedKey);
        continue;
      }
      if (!isUnreplicated(topic)) continue;
      const unknown = status.intent.runs.find(([partition]) => topic.replicas[partition] === undefined);
      if (unknown !== undefined) {
        const timestamp = clock.nowMs();
        const consequence = this.restoreInvalid({ scopedKey, timestamp, value: null }, timestamp);
        const detail = `Invalid record in ${IDEMPOTENCY_TOPIC}: Topic ${name} has no partition ${unknown[0]}`;
        onError(new SentinelError("storage_error", `${detail}. ${consequence}`));
        continue;
      }
      const replicas = status.intent.runs.map(([partition]) => replicaOf(topic, partition));
      if (replicas.some(({ failure }) => failure !== null)) continue;
      const landed = allStoredRanges(
        status.intent,
        replicas.map((replica) => replica.producer(status.intent.producerId)),
      );
      if (landed.length === 0) this.#table.release(scopedKey);
      else this.#table.setStoredRanges(scopedKey, landed);
    }
    this.#updateKeyCount();
  }

  onUnloaded(): void {
    this.#isUnloaded = true;
    this.#options.counters.idempotencyKeys = 0;
  }

  /** Marks the key as in flight before the first `await`, and clears that state on every exit path. */
  async produce(request: IdempotentRequest): Promise<IdempotentResult> {
    const { topic, hash, options } = request;
    const { clock, counters } = this.#options;
    for (const done of options.doneKeys ?? []) this.#releaseCompleted(scopedKey(topic.entry.topicId, done));
    const found = this.#table.find(request.scopedKey, hash, expiryTimeOf(clock));
    if (found?.state === "completed") {
      counters.idempotencyReplays += 1;
      return { replayed: true, outcomes: outcomesOfResult(topic, found.result) };
    }
    try {
      return await (found === null ? this.#start(request) : this.#resume(request, found));
    } finally {
      this.#updateKeyCount();
    }
  }

  // -- Internals ----------------------------------------------------------------------------------------------------

  #updateKeyCount(): void {
    if (!this.#isUnloaded) this.#options.counters.idempotencyKeys = this.#table.size;
  }

  /**
   * Releases the key of a completed request. A restart before the tombstone is durable restores the key, which is
   * harmless.
   */
  #releaseCompleted(scopedKey: string): void {
    if (this.#table.releaseCompleted(scopedKey)) this.#appendTombstone(scopedKey);
  }

  #appendTombstone(scopedKey: string): void {
    this.#log.append([{ scopedKey, timestamp: this.#options.clock.nowMs(), value: null }]).catch(ignoreRejection);
  }

  #start(request: IdempotentRequest): Promise<IdempotentResult> {
    const { topic, records, options, scopedKey, hash } = request;
    const remaining = this.#options.produceService.route(topic.entry.name, records, topic.entry.partitions);
    const replicas = remaining.map(({ partition }) => replicaOf(topic, partition));
    for (const replica of replicas) if (replica.isLeader) assertExpectedOffset(replica, options);
    if (replicas.every((replica) => replica.failure !== null && !hasNonLocalLeader(topic, replica))) {
      throw replicas[0]!.failure;
    }
    const route = routeOf(remaining);
    const nowMs = this.#options.clock.nowMs();
    const settings = withClockTolerance(topic.settings, this.#options.clock);
    const splitRecords = remaining.map((run) => splitIntoBatches(run, settings, nowMs));
    this.#table.begin(scopedKey, hash, route.length + remaining.length, expiryTimeOf(this.#options.clock));
    return this.#attempt({ ...request, route, landed: [], remaining, splitRecords, before: null }, nowMs);
  }

  async #resume(request: IdempotentRequest, found: Interrupted): Promise<IdempotentResult> {
    const { topic, records, scopedKey, hash } = request;
    const { route, runs } = found.intent;
    const nowMs = this.#options.clock.nowMs();
    this.#table.begin(
      scopedKey,
      hash,
      route.length + runs.length + found.intent.landed.length,
      expiryTimeOf(this.#options.clock),
    );
    let attempt: Attempt;
    try {
      const landed = found.landed ?? await this.#storedRanges(topic, found.intent);
      const before: Interrupted = { ...found, landed };
      const remaining = remainingRecords(topic.entry.name, records, route, landed);
      const settings = withClockTolerance(topic.settings, this.#options.clock);
      const splitRecords = remaining.map((run) => splitIntoBatches(run, settings, nowMs));
      const { expectedOffset: _, ...unconditional } = request.options;
      const options = landed.length > 0 ? unconditional : request.options;
      attempt = { ...request, options, route, landed, remaining, splitRecords, before };
    } catch (thrown) {
      this.#table.end(scopedKey, found, nowMs);
      throw thrown;
    }
    if (attempt.remaining.length === 0) return await this.#storeResult(attempt, attempt.landed, null, true);
    return await this.#attempt(attempt, nowMs);
  }

  async #attempt(attempt: Attempt, nowMs: TimestampMs): Promise<IdempotentResult> {
    const { scopedKey, before } = attempt;
    let intent: Intent;
    try {
      intent = await this.#writeIntent(attempt, nowMs);
    } catch (thrown) {
      // No records have been appended yet.
      if (before === null) this.#table.release(scopedKey);
      else this.#table.end(scopedKey, before, nowMs);
      throw thrown;
    }
    try {
      const outcomes = await this.#append(attempt, intent, nowMs);
      const stored = outcomes.flatMap((outcome): StoredRange[] =>
        outcome.ok ? [[outcome.ack.partition, outcome.ack.first, outcome.ack.count]] : []
      );
      if (stored.length < outcomes.length) return await this.#fail(attempt, intent, outcomes);
      const ranges = [...attempt.landed, ...stored].sort((left, right) => left[0] - right[0]);
      return await this.#storeResult(attempt, ranges, intent, false);
    } catch (thrown) {
      this.#table.interrupt(scopedKey, intent, nowMs);
      throw thrown;
    }
  }

  async #writeIntent(
    { scopedKey, hash, route, landed, remaining, before }: Attempt,
    nowMs: TimestampMs,
  ): Promise<Intent> {
    const { producerId, epoch } = before?.intent ?? this.#idleProducers.pop() ??
      { producerId: await this.#options.partitionClient().allocateProducerId(), epoch: 0 };
    const runs = remaining.map(({ partition, records }): SequenceRange => {
      const [, first, count] = before?.intent.runs.find((run) => run[0] === partition) ?? [0, 0, records.length];
      return [partition, sequenceAfter(first, count - records.length), records.length];
    });
    const intent: Intent = { type: "intent", hash, producerId, epoch, route, runs, landed };
    await this.#log.append([{ scopedKey, timestamp: nowMs, value: intent }]);
    return intent;
  }

  async #append(attempt: Attempt, intent: Intent, nowMs: TimestampMs): Promise<ProduceOutcome[]> {
    const { topic, remaining, splitRecords, options } = attempt;
    const { producerId, epoch, runs } = intent;
    const nonLocal: PartitionRecords[] = [];
    const appends: Promise<ProduceOutcome | ProduceOutcome[]>[] = [];
    for (const [at, run] of remaining.entries()) {
      if (hasNonLocalLeader(topic, replicaOf(topic, run.partition))) {
        nonLocal.push(run);
        continue;
      }
      const batches = buildBatches(splitRecords[at]!, topic.settings, { nowMs, buffers: this.#options.buffers }, {
        producerId,
        epoch,
        firstSequence: runs[at]![1],
      });
      appends.push(this.#options.produceService.appendToPartition(topic, run, batches, options));
    }
    if (nonLocal.length > 0) appends.push(this.#appendOnOtherNodes(attempt, intent, nonLocal));
    return (await Promise.all(appends)).flat();
  }

  async #appendOnOtherNodes(
    { topic, options: { doneKeys: _, ...options } }: Attempt,
    { producerId, epoch, runs }: Intent,
    nonLocal: readonly PartitionRecords[],
  ): Promise<ProduceOutcome[]> {
    const sequences = new Map(runs.map(([partition, first]) => [partition, first]));
    const indexes = nonLocal.flatMap((run) => run.indexes);
    const records = nonLocal.flatMap(({ partition, records }) => records.map((record) => ({ record, partition })));
    const sent = { ...options, producer: { producerId, epoch, sequences } };
    try {
      const outcomes = await this.#options.partitionClient().produceRecords(topic.entry.name, records, sent);
      return outcomes.map((outcome) => ({ ...outcome, indexes: outcome.indexes.map((index) => indexes[index]!) }));
    } catch (error) {
      return nonLocal.map((run) => ({ ok: false, partition: run.partition, error, indexes: run.indexes }));
    }
  }

  /**
   * Called once all records are stored. The result record is an optimization: the same result can be derived from the
   * intent.
   */
  async #storeResult(
    { topic, scopedKey, hash, route, options }: Attempt,
    ranges: readonly StoredRange[],
    used: IdleProducer | null,
    replayed: boolean,
  ): Promise<IdempotentResult> {
    const durability = this.#options.produceService.durabilityOf(topic, options);
    const result: StoredResult = { type: "answer", hash, route, pieces: ranges, durability };
    const timestamp = this.#options.clock.nowMs();
    let isStored = true;
    try {
      await this.#log.append([{ scopedKey, timestamp, value: result }]);
    } catch (thrown) {
      if (!(thrown instanceof SentinelError)) throw thrown;
      isStored = false;
    }
    const isReusable = isStored && used !== null && used.epoch < PRODUCER_EPOCH_MAX;
    if (isReusable && this.#idleProducers.length < LIMITS.idempotencyProducersMax) {
      this.#idleProducers.push({ producerId: used.producerId, epoch: used.epoch + 1 });
    }
    this.#table.end(scopedKey, { state: "completed", result }, timestamp);
    return { replayed, outcomes: outcomesOfResult(topic, result) };
  }

  /** Handles an attempt in which some records were not stored or have an unknown outcome. */
  async #fail(attempt: Attempt, intent: Intent, outcomes: readonly ProduceOutcome[]): Promise<IdempotentResult> {
    const { topic, scopedKey, before } = attempt;
    let landed: readonly StoredRange[] | null = null;
    try {
      landed = await this.#storedRanges(topic, intent);
    } catch (thrown) {
      // A partition is unavailable, so the stored ranges stay unknown.
      if (!(thrown instanceof SentinelError)) throw thrown;
    }
    const mismatch = outcomes.find((outcome) => !outcome.ok && isOffsetMismatch(outcome.error));
    const isRejected = isUnreplicated(topic) || (mismatch !== undefined && before === null);
    if (landed?.length === 0 && isRejected) {
      this.#table.release(scopedKey);
      // If this tombstone is lost, the next load also concludes that nothing was stored.
      this.#appendTombstone(scopedKey);
    } else this.#table.end(scopedKey, { state: "interrupted", intent, landed }, this.#options.clock.nowMs());
    if (mismatch?.ok === false) throw mismatch.error;
    const durability = this.#options.produceService.durabilityOf(topic, attempt.options);
    const stored = outcomesOf(intent.route, attempt.landed, ackOf(topic, durability));
    return { replayed: false, outcomes: [...stored, ...outcomes] };
  }

  /** Returns all stored ranges of a request. Fails if a partition is unavailable. */
  async #storedRanges(topic: Topic, intent: Intent): Promise<readonly StoredRange[]> {
    const producerStateOf = (partition: PartitionId): Promise<ProducerState | null> => {
      const replica = replicaOf(topic, partition);
      if (!hasNonLocalLeader(topic, replica)) return committedProducer(replica, intent.producerId);
      return this.#options.partitionClient().committedProducer(topic.entry.name, partition, intent.producerId);
    };
    return allStoredRanges(intent, await Promise.all(intent.runs.map(([partition]) => producerStateOf(partition))));
  }
}

/** `producers` holds the state of the intent's producer in each partition of `intent.runs`. */
function allStoredRanges(intent: Intent, producers: readonly (ProducerState | null)[]): StoredRange[] {
  return [...intent.landed, ...intent.runs.flatMap((run, at) => storedRanges(producers[at]!, intent, run))];
}

function isUnreplicated({ entry }: Topic): boolean {
  return entry.assignment === null;
}

/** If this node's replica has failed, another replica of the partition can still be the leader. */
function hasNonLocalLeader({ entry }: Topic, { partition, isLeader, failure }: Replica): boolean {
  return !isLeader && (failure === null || (entry.assignment?.[partition]?.length ?? 1) > 1);
}

function outcomesOfResult(topic: Topic, { route, pieces: ranges, durability }: StoredResult): ProduceOutcome[] {
  return outcomesOf(route, ranges, ackOf(topic, durability));
}

function ackOf(topic: Topic, durability: StoredResult["durability"]) {
  return { durability, logStartOf: (partition: number) => topic.replicas[partition]?.startOffset ?? 0 };
}

function ignoreRejection(thrown: unknown): void {
  assert(thrown instanceof SentinelError, () => `Unexpected append error: ${thrown}`);
}
