import { SentinelError } from "../../base/errors.ts";
import type { Offset, PartitionId, ProducerId } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import type { Clock } from "../../platform/clock.ts";
import { recordBytes } from "../../records/build_batch.ts";
import { BATCH_HEADER_BYTES } from "../../records/record_batch.ts";
import type { NativeClient, ProduceParameters } from "./native_client.ts";
import { type ProduceFailure, ProduceQueue, type SentRecord } from "./produce_queue.ts";

/** The maximum request size: large enough for throughput, and small enough not to starve other clients. */
const REQUEST_BYTES = 512 * 1024;
/** The maximum number of pending requests, each of up to `REQUEST_BYTES`. Beyond it, the source must wait. */
const REQUESTS_MAX = 8;
/** Keyless records switch partitions only after this many requests, because a switch drains the pipeline. */
const REQUESTS_IN_A_ROW = 16;

export interface RecordSenderOptions extends ProduceParameters {
  /**
   * Whether to store the records in order, exactly once, and to stop at the first rejected one. If false, requests are
   * independent. Has no effect with acks "none".
   */
  readonly isStream: boolean;
}

/** The topic metadata that the sender needs. */
interface TopicLimits {
  /** The topic's batch size limit, so that batching never causes a rejection. */
  readonly batchBytesMax: number;
  /** Null if the topic does not exist yet. */
  readonly partitionCount: number | null;
  /** The partition with the fewest bytes, where the round-robin starts. */
  readonly emptiest: PartitionId;
}

/**
 * Splits a stream of records into requests. If no request is pending, `idle` sends the buffered records immediately.
 * Otherwise they accumulate until a request is full. A slow source therefore gets low latency and a fast one gets full
 * requests, without a timer.
 */
export class RecordSender {
  readonly #client: NativeClient;
  readonly #options: RecordSenderOptions;
  readonly #queue: ProduceQueue;
  #limits: TopicLimits;
  #pending: SentRecord[] = [];
  #pendingBytes = BATCH_HEADER_BYTES;
  #hasOnePartition = true;
  /** The current partition for records that have neither a key nor a partition. */
  #stickyPartition: PartitionId;
  #stickyRequests = 0;

  private constructor(
    client: NativeClient,
    clock: Clock,
    options: RecordSenderOptions,
    { limits, producerId }: { readonly limits: TopicLimits; readonly producerId: ProducerId | null },
  ) {
    const { topic, acks = "all" } = options;
    this.#client = client;
    this.#options = options;
    this.#queue = new ProduceQueue(client, clock, { topic, acks, producerId, onEmpty: () => this.idle() });
    this.#limits = limits;
    this.#stickyPartition = limits.emptiest;
  }

  /** Rejects if the broker does not respond. Topic errors are reported when the first record is sent. */
  static async open(client: NativeClient, clock: Clock, options: RecordSenderOptions): Promise<RecordSender> {
    const { topic, acks = "all", isStream } = options;
    const limits = await topicLimitsOf(client, topic);
    const producerId = isStream && acks !== "none" ? await client.allocateProducerId() : null;
    return new RecordSender(client, clock, options, { limits, producerId });
  }

  /** The number of leading records that were acknowledged, or with acks "none", sent. */
  get acknowledged(): number {
    return this.#queue.acknowledged;
  }

  /** The lowest offset assigned to any record. Null with acks "none". */
  get lowestOffset(): Offset | null {
    return this.#queue.lowestOffset;
  }

  /** The failure that stopped the sender, or null. */
  get failure(): ProduceFailure | null {
    return this.#queue.failure;
  }

  /**
   * Adds a record. If it returns a promise, await it before adding another. The promise rejects if an earlier request
   * failed.
   */
  add(sent: SentRecord): Promise<void> | null {
    // Timestamps are stored as deltas from the batch's first one. Assume the worst case: a delta as large as the
    // timestamp.
    const bytes = recordBytes(sent.record, this.#pending.length, sent.record.timestamp ?? 0);
    // Keyed records are partitioned by the broker, which needs individual records instead of a batch.
    const hasOnePartition = sent.partition === undefined &&
      (sent.record.key === null || this.#options.partition !== undefined);
    const isFull = this.#pending.length > 0 &&
      (this.#pendingBytes + bytes > Math.min(REQUEST_BYTES, this.#limits.batchBytesMax) ||
        hasOnePartition !== this.#hasOnePartition ||
        (!hasOnePartition && this.#pending.length === LIMITS.produceRecordsMax));
    if (isFull) this.#send();
    this.#hasOnePartition = hasOnePartition;
    this.#pending.push(sent);
    this.#pendingBytes += bytes;
    if (this.failure !== null) return Promise.reject(this.failure.reason);
    return this.#queue.size >= REQUESTS_MAX ? this.#waitForCapacity() : null;
  }

  /** Call when the source has no more records for the moment. */
  idle(): void {
    if (this.#queue.size > 0 || this.#pending.length === 0) return;
    this.#send();
    // A slow source sends small requests, so switch partitions after each one.
    this.#nextPartition();
  }

  /** Sends the remaining records and waits for all replies. Rejects with the first failure. */
  async finish(): Promise<void> {
    this.#send();
    while (this.#queue.size > 0) await this.#queue.changed();
    if (this.failure !== null) throw this.failure.reason;
  }

  async #waitForCapacity(): Promise<void> {
    while (this.#queue.size >= REQUESTS_MAX) await this.#queue.changed();
    if (this.failure !== null) throw this.failure.reason;
  }

  #send(): void {
    if (this.#pending.length === 0) return;
    const records = this.#pending;
    const { partition = this.#stickyPartition } = this.#options;
    this.#pending = [];
    this.#pendingBytes = BATCH_HEADER_BYTES;
    if (this.#hasOnePartition) this.#queue.push({ records, partition });
    else this.#queue.push({ records: records.map((sent) => withPartition(sent, partition)), partition: null });
    this.#stickyRequests += 1;
    if (this.#stickyRequests === REQUESTS_IN_A_ROW) this.#nextPartition();
  }

  #nextPartition(): void {
    this.#stickyRequests = 0;
    const { partitionCount } = this.#limits;
    if (partitionCount !== null) this.#stickyPartition = (this.#stickyPartition + 1) % partitionCount;
    // The first request has auto-created the topic.
    else if (this.acknowledged > 0) void this.#refreshLimits();
  }

  async #refreshLimits(): Promise<void> {
    try {
      this.#limits = await topicLimitsOf(this.#client, this.#options.topic);
    } catch {
      // The next request hits the same error and reports it.
    }
  }
}

/** Assigns a partition to a keyless record, because a retry must go to the same partition. */
function withPartition(sent: SentRecord, partition: PartitionId): SentRecord {
  return sent.partition !== undefined || sent.record.key !== null ? sent : { ...sent, partition };
}

async function topicLimitsOf(client: NativeClient, topic: string): Promise<TopicLimits> {
  try {
    const { config, partitions } = await client.describeTopic(topic);
    const byBytes = partitions.toSorted((left, right) => left.bytes - right.bytes || left.partition - right.partition);
    return {
      batchBytesMax: Math.min(
        Number(config["max.message.bytes"] ?? LIMITS.batchBytesDefaultMax),
        Number(config["segment.bytes"] ?? Infinity),
      ),
      partitionCount: partitions.length,
      emptiest: byBytes[0]?.partition ?? 0,
    };
  } catch (thrown) {
    // Leave other errors, such as an invalid topic name, for the produce request to report.
    if (!(thrown instanceof SentinelError) || thrown.code === "timed_out") throw thrown;
    return { batchBytesMax: LIMITS.batchBytesDefaultMax, partitionCount: null, emptiest: 0 };
  }
}
