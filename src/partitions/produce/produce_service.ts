/** Appending: what `BrokerApi.produceRecords` and `produceBatch` do between a topic and its replicas. */
import { SentinelError } from "../../base/errors.ts";
import { type PartitionId, partitionName } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import type { BufferPool } from "../../bytes/buffer_pool.ts";
import { confirmedRefusal, type Replica, type ReplicaAppend } from "../../cluster/replica.ts";
import type { Clock } from "../../platform/clock.ts";
import type { Compression } from "../../platform/compression.ts";
import type { RecordInput } from "../../records/record.ts";
import type { RecordBatch } from "../../records/record_batch.ts";
import { assertNotInternal } from "../../metadata/internal_topics.ts";
import type { ProduceStageLatencies } from "../counters.ts";
import { Partitioner, type PartitionerName } from "./partitioner.ts";
import { buildBatches, type PartitionRecords, splitIntoBatches } from "./batching.ts";
import { FirstSequenceGuard } from "./first_sequence_guard.ts";
import { ConversionQueue, TopicCreationQueue } from "./ordering.ts";
import {
  BatchValidator,
  convertedBatch,
  decompressProduced,
  needsRecompression,
  openSmallProduced,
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
  RecordsProducer,
} from "../types.ts";

export interface ProducerOptions {
  readonly partitioner: PartitionerName;
  readonly topics: TopicRegistry;
  readonly clock: Clock;
  readonly compression: Compression;
  readonly buffers: BufferPool;
  readonly autoCreate: boolean;
  /** The durability to report when there is no disk, and so no sync. */
  readonly inMemory: boolean;
  readonly counters: BrokerCounters;
  readonly stepTimes: ProduceStageLatencies;
}

interface CheckedBatch {
  readonly chosen: PartitionId;
  readonly settings: TopicSettings;
  readonly check: BatchValidator;
  /** Whether the records were checked, too. */
  readonly isChecked: boolean;
}

export class ProduceService {
  readonly #options: ProducerOptions;
  readonly #partitioner: Partitioner;
  readonly #firstBatches: FirstSequenceGuard;
  readonly #turns: TopicCreationQueue;
  readonly #lanes = new ConversionQueue();
  /** Bytes of calls that are appended and not yet acknowledged. */
  #pendingBytes = 0;

  constructor(options: ProducerOptions) {
    this.#options = options;
    this.#firstBatches = new FirstSequenceGuard(options.clock);
    this.#turns = new TopicCreationQueue(options.topics);
    this.#partitioner = new Partitioner(options.partitioner);
  }

  async produceRecords(
    name: string,
    records: readonly ProducerRecord[],
    options: ProduceOptions,
  ): Promise<ProduceOutcome[]> {
    const nowMs = this.#options.clock.nowMs();
    const known = this.#options.topics.get(name);
    const settings = known?.settings ?? this.#settingsOfNew(name);
    const partitionCount = known?.entry.partitions ?? this.#options.topics.partitionsDefault;
    const runs = this.route(name, records, partitionCount);
    // Everything is checked before a topic is made or a byte written.
    const { buffers } = this.#options;
    const built = runs.map((run) => ({
      run,
      batches: buildBatches(
        splitIntoBatches(run, settings, nowMs),
        settings,
        { nowMs, buffers },
        sequenced(options.producer, run.partition),
      ),
    }));
    const outcomes = await this.#turns.run(
      name,
      (topic) => Promise.all(built.map(({ run, batches }) => this.appendRun(topic, run, batches, options))),
    );
    for (const outcome of outcomes) if (!outcome.ok && isOffsetMismatch(outcome.error)) throw outcome.error;
    return outcomes;
  }

  /** The records by partition, all of them such as the topic takes. */
  checkedRuns({ entry, settings }: Topic, records: readonly ProducerRecord[]): readonly PartitionRecords[] {
    const runs = this.route(entry.name, records, entry.partitions);
    const nowMs = this.#options.clock.nowMs();
    for (const run of runs) splitIntoBatches(run, settings, nowMs);
    return runs;
  }

  /** For a batch that may go to any partition. */
  nextPartition(partitionCount: number): PartitionId {
    return this.#partitioner.next(partitionCount);
  }

  /** Fails unless the topic that is missing may be made, and the records are such as it would take. */
  assertMayCreateFor(name: string, records: readonly ProducerRecord[]): void {
    const { clock, topics } = this.#options;
    const settings = this.#settingsOfNew(name);
    for (const run of this.route(name, records, topics.partitionsDefault)) {
      splitIntoBatches(run, settings, clock.nowMs());
    }
  }

  /** Makes the topic that is missing; fails as `assertMayCreateFor` does. */
  async createFor(name: string, records: readonly ProducerRecord[]): Promise<Topic> {
    this.assertMayCreateFor(name, records);
    return await this.#options.topics.getOrCreate(name);
  }

  /**
   * Checks all that needs no long work, and chooses the partition. A topic that is missing is taken for one that has just been
   * made: fails unless it may be.
   */
  checkBatch(name: string, partition: PartitionId | null, batch: RecordBatch): CheckedBatch {
    assertNotInternal(name);
    const { clock, topics, compression } = this.#options;
    const known = topics.get(name);
    const settings = known?.settings ?? this.#settingsOfNew(name);
    const partitionCount = known?.entry.partitions ?? topics.partitionsDefault;
    const chosen = partition ?? this.nextPartition(partitionCount);
    assertPartition(name, chosen, partitionCount);
    // Checked in this one place for every protocol: a damaged batch that got in would be taken for a damaged disk later.
    if (!batch.hasValidCrc()) throw new SentinelError("corrupt_batch", "The batch does not agree with its checksum");
    const check = new BatchValidator(batch, settings, clock.nowMs(), partitionName(name, chosen));
    check.checkHeader();
    // There are no transactions yet. Every client gives up at once on this answer of Kafka's; others it would try again.
    if (batch.isTransactional) {
      throw new SentinelError(
        "forbidden_transactional_id",
        "This broker has no transactions: the batch belongs to one",
      );
    }
    // A client may be wrong about what it has compressed, so every batch is opened: a small one now, others in their turn.
    const plain = batch.codec === "none" ? null : openSmallProduced(batch, compression);
    const isChecked = batch.codec === "none" || plain !== null;
    if (isChecked) check.checkRecords(plain);
    return { chosen, settings, check, isChecked };
  }

  /** Throws at once for what `checkBatch` refuses. */
  produceBatch(
    name: string,
    partition: PartitionId | null,
    batch: RecordBatch,
    options: ProduceOptions,
  ): Promise<ProduceAck> {
    const { clock, compression } = this.#options;
    const { chosen, settings, check, isChecked } = this.checkBatch(name, partition, batch);
    const inPartition = partitionName(name, chosen);
    const append = (stored: RecordBatch, topic: Topic): Promise<ProduceAck> => {
      if (stored.sizeBytes > settings.replica.log.segmentBytes) throw largerThanSegment(stored.sizeBytes, settings);
      const grownBytes = stored.sizeBytes - batch.sizeBytes;
      const appended = this.#append(topic, replicaOf(topic, chosen), [stored], options);
      return grownBytes > 0 ? appended.then((ack) => ({ ...ack, grownBytes })) : appended;
    };
    const converts = needsRecompression(batch, settings);
    return this.#turns.run(name, (topic) => {
      if (isChecked && !converts && !this.#lanes.isBusy(inPartition)) return append(batch, topic);
      return this.#lanes.run(inPartition, async () => {
        // Decompressed records are not kept while the batch waits: no budget counts that memory.
        const mustOpen = batch.codec !== "none" && (converts || !isChecked);
        const opened = mustOpen ? await decompressProduced(batch, compression) : null;
        if (opened !== null && !isChecked) await check.checkManyRecords(opened, clock);
        return { begun: append(await convertedBatch(batch, opened, settings, compression), topic) };
      });
    });
  }

  /** The settings that a missing topic would be created with, or `unknown_topic`. */
  #settingsOfNew(name: string): TopicSettings {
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
    const runs = new Map<
      PartitionId,
      { topic: string; partition: PartitionId; records: RecordInput[]; indexes: number[] }
    >();
    let sticky: PartitionId | null = null;
    for (let index = 0; index < records.length; index++) {
      const { record, partition } = records[index]!;
      let chosen: PartitionId;
      if (partition !== undefined) {
        if (!hasPartition(partition, partitionCount)) throw unknownPartitions(name, records, partitionCount);
        chosen = partition;
      } else {
        chosen = this.#partitioner.partitionOf(record.key, partitionCount) ??
          (sticky ??= this.#partitioner.next(partitionCount));
      }
      const run = runs.get(chosen);
      if (run === undefined) runs.set(chosen, { topic: name, partition: chosen, records: [record], indexes: [index] });
      else {
        run.records.push(record);
        run.indexes.push(index);
      }
    }
    return [...runs.values()].sort((left, right) => left.partition - right.partition);
  }

  /** Appends what `splitIntoBatches` and `buildBatches` made of a run. Does not fail for what the partition refuses. */
  async appendRun(
    topic: Topic,
    run: PartitionRecords,
    batches: readonly RecordBatch[],
    options: ProduceOptions,
  ): Promise<ProduceOutcome> {
    const partition = partitionName(topic.entry.name, run.partition);
    const { compression } = this.#options;
    const append = (stored: readonly RecordBatch[]): Promise<ProduceAck> =>
      this.#append(topic, replicaOf(topic, run.partition), stored, options, 2);
    try {
      const isReady = !batches.some((batch) => needsRecompression(batch, topic.settings)) &&
        !this.#lanes.isBusy(partition);
      const ack = isReady ? await append(batches) : await this.#lanes.run(partition, async () => {
        const stored: RecordBatch[] = [];
        for (const batch of batches) stored.push(await convertedBatch(batch, null, topic.settings, compression));
        return { begun: append(stored) };
      });
      return { ok: true, ack, indexes: run.indexes };
    } catch (error) {
      return { ok: false, partition: run.partition, error, indexes: run.indexes };
    } finally {
      for (const batch of batches) batch.refCount?.release();
    }
  }

  /** `copies`: how often the records are in memory. Those of which we have built batches are in their request, too. */
  #append(
    topic: Topic,
    replica: Replica,
    batches: readonly RecordBatch[],
    options: ProduceOptions,
    copies = 1,
  ): Promise<ProduceAck> {
    const store = (guarded: ProduceOptions) => this.#store(topic, replica, batches, guarded, copies);
    return batches[0]!.hasProducerId ? this.#firstBatches.guard(replica, batches[0]!, options, store) : store(options);
  }

  async #store(
    topic: Topic,
    replica: Replica,
    batches: readonly RecordBatch[],
    options: ProduceOptions,
    copies: number,
  ): Promise<ProduceAck> {
    const bytes = batches.reduce((sum, batch) => sum + batch.sizeBytes, 0);
    const heldBytes = copies * bytes;
    const bytesMax = LIMITS.brokerPendingBytesMax * (bytes <= LIMITS.smallRequestBytesMax ? 1 : 0.75);
    if (this.#pendingBytes > 0 && this.#pendingBytes + heldBytes > bytesMax) {
      throw new SentinelError("overloaded", `${this.#pendingBytes} bytes wait to be stored; the limit is ${bytesMax}`);
    }
    this.#pendingBytes += heldBytes;
    const release = (): void => void (this.#pendingBytes -= heldBytes);
    let isQueued = false;
    try {
      const { clock, stepTimes } = this.#options;
      const queuedMs = clock.monotonicMs();
      for (let room = replica.waitForRoom(); room !== null; room = replica.waitForRoom()) await room;
      const appendedMs = clock.monotonicMs();
      stepTimes.queue.record(appendedMs - queuedMs);
      assertExpectedOffset(replica, options);
      if (options.followsFirst) assertKnown(replica, batches[0]!);
      const { first, acknowledged, original } = appendBatches(replica, batches);
      // A queued batch takes room until it is stored, even if no caller waits for it.
      acknowledged.then(() => {
        release();
        if (original === undefined && isReplicated(topic)) stepTimes.replicate.record(clock.monotonicMs() - appendedMs);
      }, release);
      isQueued = true;
      let count = 0;
      for (const batch of batches) count += batch.recordCount;
      if (options.acks !== "none") await acknowledged;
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
      const isByLog = thrown instanceof SentinelError &&
        ["out_of_order_sequence", "offset_mismatch"].includes(thrown.code);
      throw isByLog ? await confirmedRefusal(replica, thrown) : thrown;
    } finally {
      if (!isQueued) release();
    }
  }

  /** What an acknowledgement stands on. */
  durabilityOf(topic: Topic, options: ProduceOptions): AckDurability {
    if (this.#options.inMemory || options.acks === "none") return "memory";
    return isReplicated(topic) ? "quorum-fsync" : topic.settings.replica.durability;
  }
}

function assertKnown(replica: Replica, { producerId, baseSequence }: RecordBatch): void {
  // A replica that takes no records says why.
  if (!replica.isLeader || replica.failure !== null || replica.producer(producerId) !== null) return;
  throw new SentinelError(
    "out_of_order_sequence",
    `Producer ${producerId} sent sequence ${baseSequence}, expected 0`,
  );
}

function isReplicated({ entry }: Topic): boolean {
  return (entry.assignment?.[0]?.length ?? 1) > 1;
}

function sequenced(producer: RecordsProducer | undefined, partition: PartitionId) {
  if (producer === undefined) return undefined;
  const { producerId, epoch, sequences } = producer;
  return { producerId, epoch, firstSequence: sequences.get(partition) ?? 0 };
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
 * Several batches of one producer are checked one after another, and appended in one go. A failure in the middle leaves
 * the earlier batches stored. The caller finds out from the producer's state.
 */
function appendBatches(replica: Replica, batches: readonly RecordBatch[]): ReplicaAppend {
  if (batches.length === 1 || !batches[0]!.hasProducerId) return replica.append(batches);
  const { first, acknowledged } = replica.append([batches[0]!]);
  const all = [acknowledged];
  try {
    for (const batch of batches.slice(1)) all.push(replica.append([batch]).acknowledged);
  } catch (thrown) {
    all.push(Promise.reject(thrown));
  }
  return { first, acknowledged: allSettled(all) };
}

/** Waits for all, whatever becomes of them, then fails with the first failure. */
async function allSettled(promises: readonly Promise<void>[]): Promise<void> {
  const failed = (await Promise.allSettled(promises)).find(({ status }) => status === "rejected");
  if (failed?.status === "rejected") throw failed.reason;
}

export function isOffsetMismatch(thrown: unknown): boolean {
  return thrown instanceof SentinelError && thrown.code === "offset_mismatch";
}

/**
 * Fails with `offset_mismatch` unless the log ends at the offset that the caller expects, if it expects one. Trailing Raft
 * control batches do not count, so an election does not fail a conditional append.
 */
export function assertExpectedOffset(replica: Replica, options: ProduceOptions): void {
  const { expectedOffset } = options;
  if (expectedOffset === undefined) return;
  const { visibleEndOffset, endOffset } = replica;
  if (expectedOffset >= visibleEndOffset && expectedOffset <= endOffset) return;
  throw new SentinelError(
    "offset_mismatch",
    `The next offset of ${replica.topic}-${replica.partition} is ${visibleEndOffset}, not ${expectedOffset}`,
    { facts: { tail: visibleEndOffset } },
  );
}

function largerThanSegment(sizeBytes: number, settings: TopicSettings): SentinelError {
  return new SentinelError(
    "too_large",
    `A batch of ${sizeBytes} bytes does not fit into a segment of ${settings.replica.log.segmentBytes} bytes`,
  );
}
