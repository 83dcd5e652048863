import { type ErrorCode, PlatformError, SentinelError } from "../../base/errors.ts";
import type { Offset, PartitionId, ProducerId } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import type { Clock } from "../../platform/clock.ts";
import { buildRecordBatch } from "../../records/build_batch.ts";
import type { RecordInput } from "../../records/record.ts";
import { isConnectionLost, isDataLost, retryAfterMs } from "./reconnecting_transport.ts";
import type { NativeClient } from "./native_client.ts";

/** A record with the partition that it names itself, if it does, and the line that it comes from, for error texts. */
export interface SentRecord {
  readonly record: RecordInput;
  readonly partition?: PartitionId;
  readonly line?: number;
}

export interface QueuedRequest {
  readonly records: readonly SentRecord[];
  /** The partition of them all; null: each record's own, or the one that the broker's partitioner gives to its key. */
  readonly partition: PartitionId | null;
}

/** Why the queue has ended, and what is stored: everything before `next`, and nothing from there on unless it is `isDoubtful`. */
export interface ProduceFailure {
  readonly reason: unknown;
  /** The record that was refused; null when the reason is not one record's. */
  readonly refused: SentRecord | null;
  /** The first record that was not acknowledged. */
  readonly next: SentRecord;
  /** The broker may have stored the request that `next` begins: it did not say. */
  readonly isDoubtful: boolean;
}

export interface ProduceQueueOptions {
  readonly topic: string;
  readonly acks: "all" | "leader" | "none";
  /** With one, requests are stored once and in order; null: as they come. */
  readonly producerId: ProducerId | null;
  /** Every request is answered. */
  readonly onEmpty: () => void;
}

interface SentRequest {
  readonly request: QueuedRequest;
  /** The sequence of the first record, of a request to one partition. */
  readonly firstSequence: number;
  outcome: "waiting" | "done" | { readonly reason: unknown };
}

/** Requests under way: of so many the broker knows each when it comes again. */
const IN_FLIGHT_MAX = LIMITS.producerBatchesMax;
/** After 2^31 − 1 comes sequence 0. */
const SEQUENCES = 2 ** 31;
/** Before a request is sent again that the broker had no room for. */
const OVERLOADED_MS = 200;

/** The broker checks all records of a request before it stores one: with such an answer nothing of it is stored. */
const RECORD_FAULTS: ReadonlySet<ErrorCode> = new Set<ErrorCode>(["too_large", "invalid_record", "invalid_timestamp"]);

/**
 * Sends requests in order, some of them at the same time, so that what is stored is always the beginning of what was
 * queued. Records carry their producer's sequence: behind a request that was refused or lost the broker takes no other of
 * the same partition, and a request that is sent again is stored once. Requests to other partitions wait until all before
 * them are acknowledged.
 */
export class ProduceQueue {
  readonly #client: NativeClient;
  readonly #clock: Clock;
  readonly #options: ProduceQueueOptions;
  #queue: QueuedRequest[] = [];
  #inFlight: SentRequest[] = [];
  /** The next one of each partition that was written to. */
  readonly #sequences = new Map<PartitionId, number>();
  /** Partitions that know the producer: of one that they do not know they would take any sequence. */
  readonly #introduced = new Set<PartitionId>();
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

  /** Records that the broker has acknowledged (with acks none: that were sent), counted from the first on. */
  get acknowledged(): number {
    return this.#acknowledged;
  }

  /** The lowest offset that a record has got; null with acks none. */
  get lowestOffset(): Offset | null {
    return this.#lowestOffset;
  }

  get failure(): ProduceFailure | null {
    return this.#failure;
  }

  /** Requests that have no answer yet. */
  get size(): number {
    return this.#queue.length + this.#inFlight.length;
  }

  /** Resolves when a request is answered. */
  changed(): Promise<void> {
    return this.#change.promise;
  }

  push(request: QueuedRequest): void {
    if (this.#failure !== null) return;
    this.#queue.push(request);
    this.#sendAll();
  }

  // -- Inside -------------------------------------------------------------------------------------------------------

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
    return partition !== null && this.#introduced.has(partition) &&
      this.#inFlight.every(({ request }) => request.partition === partition);
  }

  #send(request: QueuedRequest): void {
    const { partition, records } = request;
    const firstSequence = partition === null ? 0 : this.#sequences.get(partition) ?? 0;
    if (partition !== null) this.#sequences.set(partition, (firstSequence + records.length) % SEQUENCES);
    const sent: SentRequest = { request, firstSequence, outcome: "waiting" };
    this.#inFlight.push(sent);
    this.#ask(sent).then(() => sent.outcome = "done", (reason: unknown) => sent.outcome = { reason })
      .then(() => this.#settle());
  }

  async #ask({ request: { partition, records }, firstSequence }: SentRequest): Promise<void> {
    const { topic, acks, producerId } = this.#options;
    if (partition !== null) {
      const sequenced = producerId === null ? {} : { producerId, producerEpoch: 0, baseSequence: firstSequence };
      const batch = buildRecordBatch(records.map(({ record }) => record), { nowMs: this.#clock.nowMs(), ...sequenced });
      this.#note((await this.#client.produceBatch({ topic, partition, acks }, batch)).acks);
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
    this.#note(reply.acks);
    for (const { partition: written, count } of reply.acks) {
      this.#sequences.set(written, ((this.#sequences.get(written) ?? 0) + count) % SEQUENCES);
    }
  }

  #note(acks: readonly { readonly partition: PartitionId; readonly first: Offset }[]): void {
    for (const { partition, first } of acks) {
      this.#introduced.add(partition);
      this.#lowestOffset = Math.min(first, this.#lowestOffset ?? first);
    }
  }

  /** The outcome of the requests behind a failed one is known when all are answered. */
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

  /** Sends everything from the first failed request on again, cuts that one in two, or gives up. */
  #recover({ request, firstSequence }: SentRequest, reason: unknown): void {
    const rest = this.#inFlight.slice(1).map((sent) => sent.request);
    this.#inFlight = [];
    if (request.partition !== null) this.#sequences.set(request.partition, firstSequence);
    const { records, partition } = request;
    if (this.#mayRepeat(reason)) {
      this.#queue.unshift(request, ...rest);
    } else if (isRecordFault(reason, request) && records.length > 1) {
      // So the one bad record is found, and all before it are stored.
      const middle = Math.ceil(records.length / 2);
      const halves = [records.slice(0, middle), records.slice(middle)].map((half) => ({ records: half, partition }));
      this.#queue.unshift(...halves, ...rest);
    } else {
      this.#queue = [];
      const refused = isRecordFault(reason, request) ? records[0]! : null;
      this.#failure = { reason, refused, next: records[0]!, isDoubtful: isDoubtful(reason) };
    }
  }

  #mayRepeat(reason: unknown): boolean {
    const { acks, producerId } = this.#options;
    if (!this.#client.hasImmutableRecords || (producerId === null && acks !== "none")) return false;
    if (isConnectionLost(reason) || isDataLost(reason)) {
      // A broker that has lost its data takes the rest of the stream, but does not know the producer.
      this.#introduced.clear();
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

function isRecordFault(reason: unknown, { partition }: QueuedRequest): boolean {
  if (!(reason instanceof SentinelError)) return false;
  // Where records name their partitions themselves, one of them may name a wrong one.
  return RECORD_FAULTS.has(reason.code) || (reason.code === "unknown_partition" && partition === null);
}

/** The broker refuses before it stores; a failure of its own, or of the way to it, may come later. */
function isDoubtful(reason: unknown): boolean {
  return reason instanceof PlatformError || (reason instanceof SentinelError && reason.definition.httpStatus >= 500);
}
