/**
 * The produce path of `BrokerApi.produceRecords` and `produceBatch`: partitioning, validation, and appending to local
 * replicas.
 */
import { SentinelError } from "../../base/errors.ts";
import { accountOf, FairShare, type Owner } from "../../base/fair_share.ts";
import { type PartitionId, partitionName } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import type { BufferPool } from "../../bytes/buffer_pool.ts";
import { confirmRejection, type Replica, type ReplicaAppend } from "../../cluster/replica.ts";
import type { Clock } from "../../platform/clock.ts";
import type { Compression } from "../../platform/compression.ts";
import type { RecordInput } from "../../records/record.ts";
import type { RecordBatch } from "../../records/record_batch.ts";
import { assertNotInternal } from "../../metadata/internal_topics.ts";
import type { ProduceStageLatencies } from "../counters.ts";
import { Partitioner, type PartitionerName } from "./partitioner.ts";
import { buildBatches, type PartitionRecords, splitIntoBatches, withClockTolerance } from "./batching.ts";
import { FirstSequenceGuard } from "./first_sequence_guard.ts";
import { ConversionQueue, TopicCreationQueue } from "./ordering.ts";
import {
  assertNotPartlyStored,
  assertNotTransactionalProducer,
  type TransactionVerifier,
} from "./transaction_verifier.ts";
import {
  BatchValidator,
  convertedBatch,
  decompressProduced,
  decompressProducedSync,
  needsRecompression,
} from "./batch_validator.ts";
import { type TopicSettings, topicSettings } from "../../metadata/topic_config.ts";
import { assertTopicName } from "../../metadata/topic_name.ts";
import { replicaOf, type Topic, type TopicRegistry } from "../topic_registry.ts";
import type {
  AckDurability,
  BrokerCounters,
  ProduceAck,
  ProduceOptions,
  ProduceOutcome,
  ProducerRecord,
} from "../types.ts";

export interface ProducerOptions {
  readonly partitioner: PartitionerName;
  readonly topics: TopicRegistry;
  readonly clock: Clock;
  readonly compression: Compression;
  readonly buffers: BufferPool;
  readonly autoCreate: boolean;
  /** True if the broker has no disk, in which case acknowledgments report the durability `memory`. */
  readonly inMemory: boolean;
  readonly counters: BrokerCounters;
  readonly stageLatencies: ProduceStageLatencies;
  readonly verifier: TransactionVerifier;
}

interface CheckedBatch {
  readonly chosen: PartitionId;
  readonly settings: TopicSettings;
  readonly validator: BatchValidator;
  /** Whether the records were validated as well as the header. */
  readonly isChecked: boolean;
}

export class ProduceService {
  readonly #options: ProducerOptions;
  readonly #partitioner: Partitioner;
  readonly #firstSequenceGuard: FirstSequenceGuard;
  readonly #creationQueue: TopicCreationQueue;
  readonly #conversionQueue = new ConversionQueue();
  /** Bytes that have been appended but not yet acknowledged. */
  readonly #pendingBytes = new FairShare(LIMITS.brokerPendingBytesMax, "bytes waiting to be stored");

  constructor(options: ProducerOptions) {
    this.#options = options;
    this.#firstSequenceGuard = new FirstSequenceGuard(options.clock);
    this.#creationQueue = new TopicCreationQueue(options.topics);
    this.#partitioner = new Partitioner(options.partitioner);
  }

  async produceRecords(
    name: string,
    records: readonly ProducerRecord[],
    options: ProduceOptions,
  ): Promise<ProduceOutcome[]> {
    const { clock } = this.#options;
    const nowMs = clock.nowMs();
    const existing = this.#options.topics.get(name);
    const settings = withClockTolerance(existing?.settings ?? this.#settingsForNewTopic(name), clock);
    const partitionCount = existing?.entry.partitions ?? this.#options.topics.partitionsDefault;
    const byPartition = this.route(name, records, partitionCount);
    // Validate everything before creating the topic or writing anything.
    const { buffers } = this.#options;
    const built = byPartition.map((partitionRecords) => ({
      run: partitionRecords,
      batches: buildBatches(
        splitIntoBatches(partitionRecords, settings, nowMs),
        settings,
        { nowMs, buffers },
        sequenced(options, partitionRecords.partition),
      ),
    }));
    const append = (topic: Topic, { run, batches }: typeof built[number]) =>
      this.appendToPartition(topic, run, batches, options);
    const queue = this.#creationQueue;
    const outcomes = built.length === 1
      ? [await queue.run(name, (topic) => append(topic, built[0]!), options.owner)]
      : await queue.run(name, (topic) => Promise.all(built.map((each) => append(topic, each))), options.owner);
    for (const outcome of outcomes) if (!outcome.ok && isOffsetMismatch(outcome.error)) throw outcome.error;
    return outcomes;
  }

  /** Groups the records by partition and validates them against the topic's config. */
  routeAndValidate({ entry, settings }: Topic, records: readonly ProducerRecord[]): readonly PartitionRecords[] {
    const byPartition = this.route(entry.name, records, entry.partitions);
    const { clock } = this.#options;
    for (const run of byPartition) splitIntoBatches(run, withClockTolerance(settings, clock), clock.nowMs());
    return byPartition;
  }

  /** Picks the partition for a batch that specifies none. */
  nextPartition(partitionCount: number): PartitionId {
    return this.#partitioner.next(partitionCount);
  }

  /** Throws unless the missing topic can be auto-created and would accept the records. */
  assertMayCreateFor(name: string, records: readonly ProducerRecord[]): void {
    const { clock, topics } = this.#options;
    const settings = withClockTolerance(this.#settingsForNewTopic(name), clock);
    for (const partitionRecords of this.route(name, records, topics.partitionsDefault)) {
      splitIntoBatches(partitionRecords, settings, clock.nowMs());
    }
  }

  /** Auto-creates the missing topic. Fails like `assertMayCreateFor`. */
  async createFor(name: string, records: readonly ProducerRecord[], owner?: string): Promise<Topic> {
    this.assertMayCreateFor(name, records);
    return await this.#options.topics.getOrCreate(name, owner === undefined ? {} : { owner });
  }

  /**
   * Runs the inexpensive checks and picks the partition. If the topic is missing, validates against the config that it
   * would be created with, and throws if it cannot be auto-created.
   */
  checkBatch(name: string, partition: PartitionId | null, batch: RecordBatch): CheckedBatch {
    assertNotInternal(name);
    const { clock, topics, compression } = this.#options;
    const existing = topics.get(name);
    const settings = existing?.settings ?? this.#settingsForNewTopic(name);
    const partitionCount = existing?.entry.partitions ?? topics.partitionsDefault;
    const chosen = partition ?? this.nextPartition(partitionCount);
    assertPartition(name, chosen, partitionCount);
    // Verified here for every protocol, because a corrupt batch that was stored would later look like disk corruption.
    if (!batch.hasValidCrc()) {
      throw new SentinelError("corrupt_batch", "The batch's checksum does not match its contents");
    }
    const validator = new BatchValidator(
      batch,
      withClockTolerance(settings, clock),
      clock.nowMs(),
      partitionName(name, chosen),
    );
    validator.checkHeader();
    // Compressed contents cannot be trusted, so every batch is decompressed: small ones here, large ones in the
    // conversion queue.
    const plain = batch.codec === "none" ? null : decompressProducedSync(batch, compression);
    const isChecked = batch.codec === "none" || plain !== null;
    if (isChecked) validator.checkRecords(plain);
    return { chosen, settings, validator, isChecked };
  }

  /** Throws synchronously if `checkBatch` rejects the batch. */
  produceBatch(
    name: string,
    partition: PartitionId | null,
    batch: RecordBatch,
    options: ProduceOptions,
  ): Promise<ProduceAck> {
    const { clock, compression } = this.#options;
    const { chosen, settings, validator, isChecked } = this.checkBatch(name, partition, batch);
    if (batch.isTransactional && options.transaction === undefined) {
      const detail = "A transactional batch requires a Kafka Produce request with a transactional id";
      throw new SentinelError("forbidden_transactional_id", detail);
    }
    const inPartition = partitionName(name, chosen);
    const append = (stored: RecordBatch, topic: Topic): Promise<ProduceAck> => {
      if (stored.sizeBytes > settings.replica.log.segmentBytes) throw largerThanSegment(stored.sizeBytes, settings);
      const grownBytes = stored.sizeBytes - batch.sizeBytes;
      const appended = this.#append(topic, replicaOf(topic, chosen), [stored], options);
      return grownBytes > 0 ? appended.then((ack) => ({ ...ack, grownBytes })) : appended;
    };
    const converts = needsRecompression(batch, settings);
    return this.#creationQueue.run(name, (topic) => {
      if (isChecked && !converts && !this.#conversionQueue.isBusy(inPartition)) return append(batch, topic);
      return this.#conversionQueue.run(inPartition, async () => {
        // Decompressed records are not kept while the batch waits: no budget counts that memory.
        const mustDecompress = batch.codec !== "none" && (converts || !isChecked);
        const decompressed = mustDecompress ? await decompressProduced(batch, compression) : null;
        if (decompressed !== null && !isChecked) await validator.checkManyRecords(decompressed, clock);
        return { started: append(await convertedBatch(batch, decompressed, settings, compression), topic) };
      }, options.owner);
    }, options.owner);
  }

  /** The settings that a missing topic would be created with, or `unknown_topic`. */
  #settingsForNewTopic(name: string): TopicSettings {
    assertTopicName(name);
    if (!this.#options.autoCreate) throw new SentinelError("unknown_topic", `The topic ${name} does not exist`);
    const { brokerConfigs, configDefaults } = this.#options.topics;
    return topicSettings(brokerConfigs.inheritedBy(name), configDefaults);
  }

  /**
   * Sorts records by partition; those of one call without key and partition stay together. All produced data passes
   * through this method or `checkBatch`, so both reject internal topics, whichever component is the caller.
   */
  route(name: string, records: readonly ProducerRecord[], partitionCount: number): PartitionRecords[] {
    assertNotInternal(name);
    let sticky: PartitionId | null = null;
    const choose = ({ record, partition }: ProducerRecord): PartitionId => {
      if (partition === undefined) {
        return this.#partitioner.partitionOf(record.key, partitionCount) ??
          (sticky ??= this.#partitioner.next(partitionCount));
      }
      if (!hasPartition(partition, partitionCount)) throw unknownPartitions(name, records, partitionCount);
      return partition;
    };
    if (records.length === 1) {
      return [{ topic: name, partition: choose(records[0]!), records: [records[0]!.record], indexes: [0] }];
    }
    const byPartition = new Map<
      PartitionId,
      { topic: string; partition: PartitionId; records: RecordInput[]; indexes: number[] }
    >();
    for (let index = 0; index < records.length; index++) {
      const { record } = records[index]!;
      const chosen = choose(records[index]!);
      const partitionRecords = byPartition.get(chosen);
      if (partitionRecords === undefined) {
        byPartition.set(chosen, { topic: name, partition: chosen, records: [record], indexes: [index] });
      } else {
        partitionRecords.records.push(record);
        partitionRecords.indexes.push(index);
      }
    }
    return [...byPartition.values()].sort((left, right) => left.partition - right.partition);
  }

  /**
   * Appends the batches that were built for one partition. A rejection by the partition is returned as a failed
   * outcome.
   */
  async appendToPartition(
    topic: Topic,
    partitionRecords: PartitionRecords,
    batches: readonly RecordBatch[],
    options: ProduceOptions,
  ): Promise<ProduceOutcome> {
    const partition = partitionName(topic.entry.name, partitionRecords.partition);
    const { compression } = this.#options;
    const append = (stored: readonly RecordBatch[]): Promise<ProduceAck> =>
      this.#append(topic, replicaOf(topic, partitionRecords.partition), stored, options, 2);
    try {
      const isReady = !batches.some((batch) => needsRecompression(batch, topic.settings)) &&
        !this.#conversionQueue.isBusy(partition);
      const ack = isReady ? await append(batches) : await this.#conversionQueue.run(partition, async () => {
        const stored: RecordBatch[] = [];
        for (const batch of batches) stored.push(await convertedBatch(batch, null, topic.settings, compression));
        return { started: append(stored) };
      }, options.owner);
      return { ok: true, ack, indexes: partitionRecords.indexes };
    } catch (error) {
      return { ok: false, partition: partitionRecords.partition, error, indexes: partitionRecords.indexes };
    } finally {
      for (const batch of batches) batch.refCount?.release();
    }
  }

  /**
   * `copies` is the number of copies of the records in memory. Records that the broker batched are also held in the
   * request.
   */
  #append(
    topic: Topic,
    replica: Replica,
    batches: readonly RecordBatch[],
    options: ProduceOptions,
    copies = 1,
  ): Promise<ProduceAck> {
    const store = (guarded: ProduceOptions) => this.#store(topic, replica, batches, guarded, copies);
    return batches[0]!.hasProducerId
      ? this.#firstSequenceGuard.guard(replica, batches[0]!, options, store)
      : store(options);
  }

  async #store(
    topic: Topic,
    replica: Replica,
    batches: readonly RecordBatch[],
    options: ProduceOptions,
    copies: number,
  ): Promise<ProduceAck> {
    const bytes = batches.reduce((sum, batch) => sum + batch.sizeBytes, 0);
    const release = this.#holdPending(bytes, copies * bytes, options.owner ?? null);
    let isQueued = false;
    try {
      const { clock, stageLatencies } = this.#options;
      const queuedMs = clock.monotonicMs();
      let appended: ReplicaAppend;
      if (batches[0]!.isTransactional) appended = await this.#appendVerified(topic, replica, batches, options);
      else {
        for (let capacity = replica.waitForCapacity(); capacity !== null; capacity = replica.waitForCapacity()) {
          await capacity;
        }
        if (batches[0]!.hasProducerId) assertNotTransactionalProducer(batches[0]!);
        appended = appendBatches(replica, batches, options);
      }
      const { first, acknowledged, original } = appended;
      const appendedMs = clock.monotonicMs();
      stageLatencies.queue.record(appendedMs - queuedMs);
      // A queued batch uses memory until it is stored, even if no caller waits for it.
      acknowledged.then(() => {
        release();
        if (original === undefined && isReplicated(topic)) {
          stageLatencies.replicate.record(clock.monotonicMs() - appendedMs);
        }
      }, release);
      isQueued = true;
      let count = 0;
      for (const batch of batches) count += batch.recordCount;
      if (options.acks !== "none") await acknowledged;
      if (options.flushes) await replica.flush?.();
      if (original === undefined) {
        this.#options.counters.recordsProduced += count;
        this.#options.counters.bytesProduced += bytes;
      }
      return {
        partition: replica.partition,
        first,
        count,
        logAppendTimeMs: topic.settings.timestampType === "LogAppendTime"
          ? (original?.timestamp ?? batches[0]!.maxTimestamp)
          : -1,
        logStart: replica.startOffset,
        durability: this.durabilityOf(topic, options),
      };
    } catch (thrown) {
      const dependsOnLogState = thrown instanceof SentinelError &&
        ["out_of_order_sequence", "offset_mismatch", "invalid_txn_state"].includes(thrown.code);
      throw dependsOnLogState ? await confirmRejection(replica, thrown) : thrown;
    } finally {
      if (!isQueued) release();
    }
  }

  #appendVerified(
    { entry: { topicId } }: Topic,
    replica: Replica,
    batches: readonly RecordBatch[],
    options: ProduceOptions,
  ): Promise<ReplicaAppend> {
    const request = { ...options.transaction!, topicId, batch: batches[0]!, owner: options.owner ?? null };
    return this.#options.verifier.append(replica, request, () => {
      assertNotPartlyStored(replica, batches);
      return appendBatches(replica, batches, options);
    });
  }

  /** Charges `heldBytes` for batches of `bytes`, and returns the function that releases them. Throws `overloaded`. */
  #holdPending(bytes: number, heldBytes: number, owner: Owner): () => void {
    const pending = this.#pendingBytes;
    const bytesMax = pending.capacity * (bytes <= LIMITS.smallRequestBytesMax ? 1 : 0.75);
    if (pending.used > 0 && pending.used + heldBytes > bytesMax) {
      const detail = `Too many bytes are waiting to be stored: ${pending.used}; the limit is ${bytesMax}`;
      throw new SentinelError("overloaded", detail);
    }
    if (pending.usedBy(accountOf(owner)) > 0 && heldBytes > pending.available(owner)) {
      throw pending.error(owner, "Retry later");
    }
    pending.add(owner, heldBytes);
    return () => pending.release(owner, heldBytes);
  }

  /** Returns the durability that an acknowledgment guarantees. */
  durabilityOf(topic: Topic, options: ProduceOptions): AckDurability {
    if (this.#options.inMemory || options.acks === "none") return "memory";
    return isReplicated(topic) ? "quorum-fsync" : options.flushes ? "fsync" : topic.settings.replica.durability;
  }
}

function assertProducerKnown(replica: Replica, { producerId, baseSequence }: RecordBatch): void {
  // A replica that is not the leader or has failed reports its own error on append.
  if (!replica.isLeader || replica.failure !== null || replica.producer(producerId) !== null) return;
  throw new SentinelError(
    "out_of_order_sequence",
    `Producer ${producerId} sent sequence ${baseSequence}, expected 0`,
  );
}

function isReplicated({ entry }: Topic): boolean {
  return (entry.assignment?.[0]?.length ?? 1) > 1;
}

function sequenced({ producer, transaction }: ProduceOptions, partition: PartitionId) {
  if (producer === undefined) return undefined;
  const { producerId, epoch, sequences } = producer;
  return {
    producerId,
    epoch,
    firstSequence: sequences.get(partition) ?? 0,
    isTransactional: transaction !== undefined,
  };
}

function hasPartition(partition: PartitionId, partitionCount: number): boolean {
  return Number.isInteger(partition) && partition >= 0 && partition < partitionCount;
}

function describeUnknownPartition(name: string, partition: PartitionId, count: number): string {
  return `Partition ${partition} does not exist (topic ${name} has ${count} partition${count === 1 ? "" : "s"})`;
}

function assertPartition(name: string, partition: PartitionId, partitionCount: number): void {
  if (hasPartition(partition, partitionCount)) return;
  throw new SentinelError("unknown_partition", describeUnknownPartition(name, partition, partitionCount));
}

/** Throws `unknown_partition` if a record names a partition that the topic does not have. */
export function assertPartitionsExist(name: string, records: readonly ProducerRecord[], partitionCount: number): void {
  for (const { partition } of records) {
    if (partition === undefined || hasPartition(partition, partitionCount)) continue;
    throw unknownPartitions(name, records, partitionCount);
  }
}

/** Points at every record with an unknown partition, so that a client can resend the others in one request. */
function unknownPartitions(name: string, records: readonly ProducerRecord[], partitionCount: number): SentinelError {
  const errors = records.flatMap(({ partition }, index) =>
    partition === undefined || hasPartition(partition, partitionCount)
      ? []
      : [{ pointer: `/records/${index}`, detail: describeUnknownPartition(name, partition, partitionCount) }]
  );
  return new SentinelError("unknown_partition", errors[0]!.detail, { errors });
}

/**
 * Appends an idempotent producer's batches one by one in the same tick, so that each sequence number is checked. If one
 * fails, the earlier ones remain stored, which the caller can detect from the producer's state.
 */
function appendBatches(
  replica: Replica,
  batches: readonly RecordBatch[],
  options: ProduceOptions,
): ReplicaAppend {
  assertExpectedOffset(replica, options);
  if (options.followsFirst) assertProducerKnown(replica, batches[0]!);
  const { leaderEpoch } = options;
  if (leaderEpoch !== undefined) return replica.append(batches, { epoch: leaderEpoch });
  if (batches.length === 1 || !batches[0]!.hasProducerId) return replica.append(batches, options);
  const { first, acknowledged } = replica.append([batches[0]!], options);
  const all = [acknowledged];
  try {
    for (const batch of batches.slice(1)) all.push(replica.append([batch]).acknowledged);
  } catch (thrown) {
    all.push(Promise.reject(thrown));
  }
  return { first, acknowledged: allSettled(all) };
}

/** Waits for all promises to settle, then rejects with the first failure, if any. */
async function allSettled(promises: readonly Promise<void>[]): Promise<void> {
  const failed = (await Promise.allSettled(promises)).find(({ status }) => status === "rejected");
  if (failed?.status === "rejected") throw failed.reason;
}

export function isOffsetMismatch(thrown: unknown): boolean {
  return thrown instanceof SentinelError && thrown.code === "offset_mismatch";
}

/**
 * Fails with `offset_mismatch` unless the log ends at the offset that the caller expects, if it expects one. Trailing
 * Raft control batches do not count, so an election does not fail a conditional append.
 */
export function assertExpectedOffset(replica: Replica, options: ProduceOptions): void {
  const { expectedOffset } = options;
  if (expectedOffset === undefined) return;
  const { visibleEndOffset, endOffset } = replica;
  if (expectedOffset >= visibleEndOffset && expectedOffset <= endOffset) return;
  throw new SentinelError(
    "offset_mismatch",
    `The next offset of ${replica.topic}-${replica.partition} is ${visibleEndOffset}, not ${expectedOffset}`,
    { details: { tail: visibleEndOffset } },
  );
}

function largerThanSegment(sizeBytes: number, settings: TopicSettings): SentinelError {
  return new SentinelError(
    "too_large",
    `A batch of ${sizeBytes} bytes does not fit into a segment of ${settings.replica.log.segmentBytes} bytes`,
  );
}
