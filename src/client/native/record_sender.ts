import { SentinelError } from "../../base/errors.ts";
import type { Offset, PartitionId, ProducerId } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import type { Clock } from "../../platform/clock.ts";
import { recordBytes } from "../../records/build_batch.ts";
import { BATCH_HEADER_BYTES } from "../../records/record_batch.ts";
import type { NativeClient, ProduceParameters } from "./native_client.ts";
import { type ProduceFailure, ProduceQueue, type SentRecord } from "./produce_queue.ts";

/** What one request carries at most: large enough for speed, small enough that the broker's queue stays fair. */
const REQUEST_BYTES = 512 * 1024;
/** Requests that have no answer yet; a source that is faster waits. Each holds `REQUEST_BYTES`. */
const REQUESTS_MAX = 8;
/** So many requests without keys go to one partition before the next one has its turn: a change waits for all answers. */
const REQUESTS_IN_A_ROW = 16;

export interface RecordSenderOptions extends ProduceParameters {
  /**
   * The records are one stream: stored in order, each once, and nothing behind one that is refused. Without it each
   * request stands for itself. Acks none have neither.
   */
  readonly isStream: boolean;
}

/** What the sender must know of the topic. */
interface TopicBounds {
  /** So that no batch is refused for what its records together make. */
  readonly batchBytesMax: number;
  /** Null: the topic is not there yet. */
  readonly partitionCount: number | null;
  /** The partition with the fewest bytes has the first turn. */
  readonly emptiest: PartitionId;
}

/**
 * Cuts a stream of records into requests. While nothing is under way, `idle` sends at once what is there; else records
 * gather until the request is full. So a slow source sees no delay and a fast one full requests, without a timer.
 */
export class RecordSender {
  readonly #client: NativeClient;
  readonly #options: RecordSenderOptions;
  readonly #queue: ProduceQueue;
  #bounds: TopicBounds;
  #pending: SentRecord[] = [];
  #pendingBytes = BATCH_HEADER_BYTES;
  #hasOnePartition = true;
  /** The partition of records that have neither key nor partition. */
  #turn: PartitionId;
  #requestsInTurn = 0;

  private constructor(
    client: NativeClient,
    clock: Clock,
    options: RecordSenderOptions,
    { bounds, producerId }: { readonly bounds: TopicBounds; readonly producerId: ProducerId | null },
  ) {
    const { topic, acks = "all" } = options;
    this.#client = client;
    this.#options = options;
    this.#queue = new ProduceQueue(client, clock, { topic, acks, producerId, onEmpty: () => this.idle() });
    this.#bounds = bounds;
    this.#turn = bounds.emptiest;
  }

  /** Fails when the broker does not answer; a topic's error is reported when a record is sent. */
  static async open(client: NativeClient, clock: Clock, options: RecordSenderOptions): Promise<RecordSender> {
    const { topic, acks = "all", isStream } = options;
    const bounds = await boundsOf(client, topic);
    const producerId = isStream && acks !== "none" ? await client.allocateProducerId() : null;
    return new RecordSender(client, clock, options, { bounds, producerId });
  }

  /** Records that the broker has acknowledged (with acks none: that were sent), counted from the first on. */
  get acknowledged(): number {
    return this.#queue.acknowledged;
  }

  /** The lowest offset that a record has got; null with acks none. */
  get lowestOffset(): Offset | null {
    return this.#queue.lowestOffset;
  }

  /** Why nothing more is sent, or null. */
  get failure(): ProduceFailure | null {
    return this.#queue.failure;
  }

  /** Adds a record. A promise: too much is under way, wait for it before the next one. Fails as an earlier request did. */
  add(sent: SentRecord): Promise<void> | null {
    // Timestamps are stored as differences from the batch's first, at worst as large as they are themselves.
    const bytes = recordBytes(sent.record, this.#pending.length, sent.record.timestamp ?? 0);
    // The partitioner that looks at keys is the broker's, and it takes records, not batches.
    const hasOnePartition = sent.partition === undefined &&
      (sent.record.key === null || this.#options.partition !== undefined);
    const isFull = this.#pending.length > 0 &&
      (this.#pendingBytes + bytes > Math.min(REQUEST_BYTES, this.#bounds.batchBytesMax) ||
        hasOnePartition !== this.#hasOnePartition ||
        (!hasOnePartition && this.#pending.length === LIMITS.produceRecordsMax));
    if (isFull) this.#send();
    this.#hasOnePartition = hasOnePartition;
    this.#pending.push(sent);
    this.#pendingBytes += bytes;
    if (this.failure !== null) return Promise.reject(this.failure.reason);
    return this.#queue.size >= REQUESTS_MAX ? this.#untilRoom() : null;
  }

  /** The source has nothing more just now. */
  idle(): void {
    if (this.#queue.size > 0 || this.#pending.length === 0) return;
    this.#send();
    // A slow source's requests are small: each goes to another partition.
    this.#nextTurn();
  }

  /** Sends what is left and waits for every answer. Fails with the first failure. */
  async finish(): Promise<void> {
    this.#send();
    while (this.#queue.size > 0) await this.#queue.changed();
    if (this.failure !== null) throw this.failure.reason;
  }

  async #untilRoom(): Promise<void> {
    while (this.#queue.size >= REQUESTS_MAX) await this.#queue.changed();
    if (this.failure !== null) throw this.failure.reason;
  }

  #send(): void {
    if (this.#pending.length === 0) return;
    const records = this.#pending;
    const { partition = this.#turn } = this.#options;
    this.#pending = [];
    this.#pendingBytes = BATCH_HEADER_BYTES;
    if (this.#hasOnePartition) this.#queue.push({ records, partition });
    else this.#queue.push({ records: records.map((sent) => placed(sent, partition)), partition: null });
    this.#requestsInTurn += 1;
    if (this.#requestsInTurn === REQUESTS_IN_A_ROW) this.#nextTurn();
  }

  #nextTurn(): void {
    this.#requestsInTurn = 0;
    const { partitionCount } = this.#bounds;
    if (partitionCount !== null) this.#turn = (this.#turn + 1) % partitionCount;
    // The first request has made the topic.
    else if (this.acknowledged > 0) void this.#learnBounds();
  }

  async #learnBounds(): Promise<void> {
    try {
      this.#bounds = await boundsOf(this.#client, this.#options.topic);
    } catch {
      // The next request meets the same fault, and tells it.
    }
  }
}

/** Sent again, a record without a key must go to the same partition: it cannot be the broker's choice. */
function placed(sent: SentRecord, partition: PartitionId): SentRecord {
  return sent.partition !== undefined || sent.record.key !== null ? sent : { ...sent, partition };
}

async function boundsOf(client: NativeClient, topic: string): Promise<TopicBounds> {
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
    // Whatever is wrong besides, such as the topic's name, produce itself says it best.
    if (!(thrown instanceof SentinelError) || thrown.code === "timed_out") throw thrown;
    return { batchBytesMax: LIMITS.batchBytesDefaultMax, partitionCount: null, emptiest: 0 };
  }
}
