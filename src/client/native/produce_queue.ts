import { type ErrorCode, PlatformError, SentinelError } from "../../base/errors.ts";
import type { Offset, PartitionId, ProducerId } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import type { Clock } from "../../platform/clock.ts";
import { buildRecordBatch } from "../../records/build_batch.ts";
import type { RecordInput } from "../../records/record.ts";
import { isConnectionLost, isDataLost, retryAfterMs } from "./reconnecting_transport.ts";
import type { NativeClient } from "./native_client.ts";

/** A record, with its explicit partition if it has one and its input line number for error messages. */
export interface SentRecord {
  readonly record: RecordInput;
  readonly partition?: PartitionId;
  readonly line?: number;
}

export interface QueuedRequest {
  readonly records: readonly SentRecord[];
  /**
   * The partition of all records. If null, each record uses its own partition or is partitioned by key by the broker.
   */
  readonly partition: PartitionId | null;
}

/** Why the queue failed. All records before `next` are stored. Later records may be stored only if `isAmbiguous`. */
export interface ProduceFailure {
  readonly reason: unknown;
  /** The record that the broker rejected, or null if the failure is not specific to one record. */
  readonly rejected: SentRecord | null;
  /** The first record that was not acknowledged. */
  readonly next: SentRecord;
  /** Whether the outcome of the request that starts with `next` is unknown, so that it may have been stored. */
  readonly isAmbiguous: boolean;
}

export interface ProduceQueueOptions {
  readonly topic: string;
  readonly acks: "all" | "leader" | "none";
  /** If set, requests are idempotent and ordered. Null disables both guarantees. */
  readonly producerId: ProducerId | null;
  /** Called when no requests are queued or in flight. */
  readonly onEmpty: () => void;
}

interface SentRequest {
  readonly request: QueuedRequest;
  /** The sequence number of the first record. Only used for single-partition requests. */
  readonly firstSequence: number;
  outcome: "waiting" | "done" | { readonly reason: unknown };
}

/** The broker deduplicates only this many recent batches per producer, so no more may be in flight. */
const IN_FLIGHT_MAX = LIMITS.producerBatchesMax;
/** Sequence numbers wrap to 0 after 2^31 - 1. */
const SEQUENCES = 2 ** 31;
/** The minimum delay before retrying a request that failed with `overloaded`. */
const OVERLOADED_MS = 200;

/** Errors caused by one record. The broker validates a request before storing it, so none of its records are stored. */
const RECORD_ERRORS: ReadonlySet<ErrorCode> = new Set<ErrorCode>(["too_large", "invalid_record", "invalid_timestamp"]);

/**
 * Pipelines produce requests so that the stored records are always a prefix of the queued ones.
 *
 * Records carry producer sequence numbers. After a rejected or lost request, the broker therefore rejects later
 * requests for the same partition, and it deduplicates retries. Sequence numbers are per partition, so a request for
 * another partition waits until all earlier requests are acknowledged.
 */
export class ProduceQueue {
  readonly #client: NativeClient;
  readonly #clock: Clock;
  readonly #options: ProduceQueueOptions;
  #queue: QueuedRequest[] = [];
  #inFlight: SentRequest[] = [];
  /** The next sequence number of each partition written to so far. */
  readonly #sequences = new Map<PartitionId, number>();
  /** Partitions that have state for this producer. Others accept any sequence, so pipelining to them is unsafe. */
  readonly #knownPartitions = new Set<PartitionId>();
  #isPaused = false;
  #change = Promise.withResolvers<void>();
  #failure: ProduceFailure | null = null;
  #acknowledged = 0;
  #lowestOffset: Offset | null = null;

  constructor(client: NativeClient, clock: Clock, options: ProduceQueueOptions) {
    this.#client = client;
    this.#clock = clock;
    this.#options = options;
  }

  /** The number of leading records that were acknowledged, or with acks "none", sent. */
  get acknowledged(): number {
    return this.#acknowledged;
  }

  /** The lowest offset assigned to any record. Null with acks "none". */
  get lowestOffset(): Offset | null {
    return this.#lowestOffset;
  }

  get failure(): ProduceFailure | null {
    return this.#failure;
  }

  /** The number of queued and in-flight requests. */
  get size(): number {
    return this.#queue.length + this.#inFlight.length;
  }

  /** Resolves when the next request completes. */
  changed(): Promise<void> {
    return this.#change.promise;
  }

  push(request: QueuedRequest): void {
    if (this.#failure !== null) return;
    this.#queue.push(request);
    this.#sendAll();
  }

  #sendAll(): void {
    while (!this.#isPaused && this.#queue.length > 0 && this.#maySend(this.#queue[0]!)) {
      this.#send(this.#queue.shift()!);
    }
  }

  #maySend({ partition }: QueuedRequest): boolean {
    if (this.#inFlight.length === 0) return true;
    if (this.#inFlight.length >= IN_FLIGHT_MAX) return false;
    if (this.#inFlight.some(({ outcome }) => typeof outcome === "object")) return false;
    if (this.#options.producerId === null) return true;
    return partition !== null && this.#knownPartitions.has(partition) &&
      this.#inFlight.every(({ request }) => request.partition === partition);
  }

  #send(request: QueuedRequest): void {
    const { partition, records } = request;
    const firstSequence = partition === null ? 0 : this.#sequences.get(partition) ?? 0;
    if (partition !== null) this.#sequences.set(partition, (firstSequence + records.length) % SEQUENCES);
    const sent: SentRequest = { request, firstSequence, outcome: "waiting" };
    this.#inFlight.push(sent);
    this.#produce(sent).then(() => sent.outcome = "done", (reason: unknown) => sent.outcome = { reason })
      .then(() => this.#settle());
  }

  async #produce({ request: { partition, records }, firstSequence }: SentRequest): Promise<void> {
    const { topic, acks, producerId } = this.#options;
    if (partition !== null) {
      const sequenced = producerId === null ? {} : { producerId, producerEpoch: 0, baseSequence: firstSequence };
      const batch = buildRecordBatch(records.map(({ record }) => record), { nowMs: this.#clock.nowMs(), ...sequenced });
      this.#onAcks((await this.#client.produceBatch({ topic, partition, acks }, batch)).acks);
      return;
    }
    const list = records.map(({ record, partition: own }) =>
      own === undefined ? record : { ...record, partition: own }
    );
    const producer = producerId === null ? undefined : { id: producerId, sequences: this.#sequences };
    const reply = await this.#client.produceRecords(
      { topic, acks, ...(producer === undefined ? {} : { producer }) },
      list,
    );
    this.#onAcks(reply.acks);
    for (const { partition: written, count } of reply.acks) {
      this.#sequences.set(written, ((this.#sequences.get(written) ?? 0) + count) % SEQUENCES);
    }
  }

  #onAcks(acks: readonly { readonly partition: PartitionId; readonly first: Offset }[]): void {
    for (const { partition, first } of acks) {
      this.#knownPartitions.add(partition);
      this.#lowestOffset = Math.min(first, this.#lowestOffset ?? first);
    }
  }

  /** Handles a completed request. Recovery from a failure waits until all in-flight requests have completed. */
  #settle(): void {
    while (this.#inFlight[0]?.outcome === "done") this.#acknowledged += this.#inFlight.shift()!.request.records.length;
    const [first] = this.#inFlight;
    const isSettled = !this.#inFlight.some(({ outcome }) => outcome === "waiting");
    if (first !== undefined && typeof first.outcome === "object" && isSettled) {
      this.#recover(first, first.outcome.reason);
    }
    this.#sendAll();
    if (this.size === 0) this.#options.onEmpty();
    this.#change.resolve();
    this.#change = Promise.withResolvers();
  }

  /** Retries from the first failed request, splits that request in two, or fails the queue. */
  #recover({ request, firstSequence }: SentRequest, reason: unknown): void {
    const rest = this.#inFlight.slice(1).map((sent) => sent.request);
    this.#inFlight = [];
    if (request.partition !== null) this.#sequences.set(request.partition, firstSequence);
    const { records, partition } = request;
    if (this.#mayRetry(reason)) {
      this.#queue.unshift(request, ...rest);
    } else if (isRecordError(reason, request) && records.length > 1) {
      // Bisect to isolate the invalid record and store all records before it.
      const middle = Math.ceil(records.length / 2);
      const halves = [records.slice(0, middle), records.slice(middle)].map((half) => ({ records: half, partition }));
      this.#queue.unshift(...halves, ...rest);
    } else {
      this.#queue = [];
      const rejected = isRecordError(reason, request) ? records[0]! : null;
      this.#failure = { reason, rejected, next: records[0]!, isAmbiguous: isAmbiguous(reason) };
    }
  }

  #mayRetry(reason: unknown): boolean {
    const { acks, producerId } = this.#options;
    if (!this.#client.reconnects || (producerId === null && acks !== "none")) return false;
    if (isConnectionLost(reason) || isDataLost(reason)) {
      // A broker that lost its data accepts the remaining records, but has no state for this producer.
      this.#knownPartitions.clear();
      return true;
    }
    if (!(reason instanceof SentinelError) || reason.code !== "overloaded") return false;
    this.#isPaused = true;
    this.#clock.after(Math.max(OVERLOADED_MS, retryAfterMs(reason)), () => {
      this.#isPaused = false;
      this.#sendAll();
    });
    return true;
  }
}

function isRecordError(reason: unknown, { partition }: QueuedRequest): boolean {
  if (!(reason instanceof SentinelError)) return false;
  // If records specify their own partitions, `unknown_partition` is caused by one of them.
  return RECORD_ERRORS.has(reason.code) || (reason.code === "unknown_partition" && partition === null);
}

/** A 4xx error is raised before anything is stored. A server or network error can occur afterward. */
function isAmbiguous(reason: unknown): boolean {
  return reason instanceof PlatformError || (reason instanceof SentinelError && reason.definition.httpStatus >= 500);
}
