/**
 * Reading with patience: a fetch takes what there is. When that is less than it asked for, it waits until enough has come
 * or its time is over. A waiting fetch is one timer and one entry in each of its replicas. Records that arrive
 * meanwhile are read once to be counted (`AccumulatedBytes`), and all of it once more for the answer.
 */
import { asSentinelError, SentinelError } from "../../base/errors.ts";
import type { Offset } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import { assertLeads } from "../../cluster/offline_replica.ts";
import { confirmedRefusal, outOfRange, type Replica } from "../../cluster/replica.ts";
import type { Cancel, Clock } from "../../platform/clock.ts";
import { BATCH_HEADER_BYTES, type RecordBatch } from "../../records/record_batch.ts";
import type { LatencyHistogram } from "../counters.ts";
import { assertTopicId, replicaOf, type TopicRegistry } from "../topic_registry.ts";
import type {
  BrokerCounters,
  EpochEnd,
  FetchedPartition,
  FetchPartition,
  FetchRequest,
  MemoryReservation,
  PendingFetch,
  StartOffset,
} from "../types.ts";
import { checkEpoch } from "./offset_lookup.ts";
import { readVisible } from "./read_visible.ts";

export interface FetchServiceOptions {
  readonly topics: TopicRegistry;
  readonly clock: Clock;
  readonly counters: BrokerCounters;
  /** Time of the reads alone: a wait that the caller asked for is no latency. */
  readonly latency: LatencyHistogram;
}

export class FetchService {
  readonly #options: FetchServiceOptions;
  readonly #waiting = new Set<DelayedFetch>();
  #isStopping = false;

  constructor(options: FetchServiceOptions) {
    this.#options = options;
  }

  fetch(request: FetchRequest): PendingFetch {
    const fetch = new DelayedFetch(request, this.#options, this.#isStopping ? null : this.#waiting);
    return { result: fetch.run(), cancel: () => fetch.finish() };
  }

  /** A topic has more partitions: ends the waits of those who read all of it. */
  notePartitions(): void {
    for (const fetch of this.#waiting) fetch.wakeIfOutgrown();
  }

  /** Ends all waits with what is there; later fetches do not wait. */
  stop(): void {
    this.#isStopping = true;
    for (const fetch of [...this.#waiting]) fetch.finish();
  }
}

/** Whether there are records that a fetch with `isSmallOnly` did not bring. */
export function isWithheld(answer: readonly FetchedPartition[]): boolean {
  return answer.every(({ batches }) => batches.length === 0) &&
    answer.some(({ error, offset, highWatermark }) => error === undefined && offset < highWatermark);
}

/** One partition of a fetch, its start resolved once: `latest` must not run ahead while the fetch waits. */
interface Target {
  readonly request: FetchPartition;
  /** Empty without a replica. */
  readonly topicId: string;
  readonly replica: Replica | null;
  offset: Offset;
  readonly error: SentinelError | null;
  /** The offset is beyond the end of this replica. */
  readonly beyond?: Replica;
}

/** Whether there was no such topic or partition when the fetch came. Kafka lets the other partitions wait then. */
function isMissing({ error }: Target): boolean {
  return error?.code === "unknown_topic" || error?.code === "unknown_partition";
}

class DelayedFetch {
  readonly #request: FetchRequest;
  readonly #options: FetchServiceOptions;
  /** Null: waiting is over for everyone. */
  readonly #waiting: Set<DelayedFetch> | null;
  readonly #targets: readonly Target[];
  #wake: (() => void) | null = null;
  /** The wait for memory, while there is none. */
  #room: MemoryReservation | null = null;
  #isFinished = false;
  #hasAdvanced = false;

  constructor(request: FetchRequest, options: FetchServiceOptions, waiting: Set<DelayedFetch> | null) {
    this.#request = request;
    this.#options = options;
    this.#waiting = waiting;
    this.#targets = request.partitions.map((partition) => this.#targetOf(partition));
  }

  /** Ends the wait: the promise resolves with what is there. */
  finish(): void {
    this.#isFinished = true;
    this.#wake?.();
    this.#room?.cancel();
  }

  wakeIfOutgrown(): void {
    if (this.#isOutgrown()) this.finish();
  }

  async run(): Promise<readonly FetchedPartition[]> {
    let answer: readonly FetchedPartition[] = await this.#readAll();
    if (this.#isEnough(answer) || this.#request.waitMs <= 0 || this.#waiting === null || this.#isFinished) {
      return this.#count(answer);
    }
    if (this.#waiting.size >= LIMITS.fetchWaitsMax) {
      throw new SentinelError("overloaded", `${this.#waiting.size} fetches wait for data, which is the limit`);
    }
    const onAdvance = (): void => {
      this.#hasAdvanced = true;
      this.#wake?.();
    };
    for (const { replica } of this.#targets) {
      replica?.onAdvance.add(onAdvance);
      replica?.onRole.add(onAdvance);
    }
    this.#waiting.add(this);
    const cancelTimer: Cancel = this.#options.clock.after(this.#request.waitMs, () => this.finish());
    try {
      answer = await this.#readWhenEnough(answer);
    } finally {
      cancelTimer();
      this.#waiting.delete(this);
      for (const { replica } of this.#targets) {
        replica?.onAdvance.delete(onAdvance);
        replica?.onRole.delete(onAdvance);
      }
    }
    return this.#count(answer);
  }

  /** `answer`: what was there when the wait began. */
  async #readWhenEnough(answer: readonly FetchedPartition[]): Promise<readonly FetchedPartition[]> {
    let awaited = this.#awaitedBeyond(answer);
    while (!this.#isFinished && !this.#isOutgrown()) {
      this.#hasAdvanced = false;
      if (await awaited.reach(this.#request.minBytes)) {
        const read = await this.#readAll();
        if (this.#isEnough(read) || read.some(({ batches }) => batches.length > 0)) return read;
        awaited = this.#awaitedBeyond(read);
      }
      if (!this.#hasAdvanced && !this.#isFinished) await new Promise<void>((resolve) => this.#wake = resolve);
      this.#wake = null;
    }
    return await this.#readAll();
  }

  /** Counts on from an answer that is not given. */
  #awaitedBeyond(answer: readonly FetchedPartition[]): AccumulatedBytes {
    const partitions = this.#targets.flatMap(({ replica, offset, request: { maxBytes } }, at) =>
      replica === null ? [] : [{ replica, offset, maxBytes, batches: answer[at]!.batches }]
    );
    return new AccumulatedBytes(partitions);
  }

  #isEnough(answer: readonly FetchedPartition[]): boolean {
    let bytes = 0;
    for (const [at, partition] of answer.entries()) {
      if (partition.diverging !== undefined) return true;
      if (partition.error !== undefined && !isMissing(this.#targets[at]!)) return true;
      for (const batch of partition.batches) bytes += batch.sizeBytes;
    }
    return bytes >= this.#request.minBytes || this.#targets.every(isMissing);
  }

  /** Whether the topic has partitions that the caller does not know, though it reads all. */
  #isOutgrown(): boolean {
    const { partitionsKnown, partitions } = this.#request;
    const topic = partitionsKnown === undefined ? undefined : this.#options.topics.get(partitions[0]!.topic);
    return topic !== undefined && topic.replicas.length > partitionsKnown!;
  }

  #count(answer: readonly FetchedPartition[]): readonly FetchedPartition[] {
    const { counters } = this.#options;
    for (const partition of answer) {
      if (partition.error !== undefined) counters.errors += 1;
      if (this.#request.isPeek) continue;
      for (const batch of partition.batches) {
        counters.recordsConsumed += batch.recordCount;
        counters.bytesConsumed += batch.sizeBytes;
      }
    }
    return answer;
  }

  async #readAll(): Promise<FetchedPartition[]> {
    const { maxBytes, memory, isSmallOnly } = this.#request;
    if (isSmallOnly && !this.#hasAtMost(LIMITS.smallRequestBytesMax)) {
      this.#isFinished = true;
      return await this.#readTargets(0, false);
    }
    const room = memory?.awaitRoom?.(maxBytes, (bytes) => this.#hasAtMost(bytes)) ?? null;
    const grantedBytes = room === null ? memory?.handleFrame(maxBytes) ?? maxBytes : await this.#grantOf(room);
    if (room !== null && grantedBytes === 0) return await this.#readTargets(0, false);
    const startedMs = this.#options.clock.monotonicMs();
    let answer: FetchedPartition[];
    try {
      answer = await this.#readTargets(grantedBytes, true);
    } finally {
      memory?.giveBack(grantedBytes);
    }
    if (!this.#request.isPeek) this.#options.latency.record(this.#options.clock.monotonicMs() - startedMs);
    return answer;
  }

  #hasAtMost(bytes: number): boolean {
    let leftBytes = bytes;
    return this.#targets.every(({ replica, offset }) =>
      (leftBytes -= replica?.tailBytes?.(offset, leftBytes) ?? 0) >= 0
    );
  }

  async #grantOf(room: MemoryReservation): Promise<number> {
    this.#room = room;
    if (this.#isFinished || this.#waiting === null) room.cancel();
    const grantedBytes = await room.result;
    this.#room = null;
    return grantedBytes;
  }

  /** Each partition reports its own error. `isFirst`: the first batch comes whatever its size. */
  async #readTargets(maxBytes: number, isFirst: boolean): Promise<FetchedPartition[]> {
    const answer: FetchedPartition[] = [];
    let bytesLeft = maxBytes;
    for (const target of this.#targets) {
      const fetched = await this.#readOne(target, bytesLeft, isFirst);
      for (const batch of fetched.batches) {
        bytesLeft -= batch.sizeBytes;
        isFirst = false;
      }
      answer.push(fetched);
    }
    return answer;
  }

  async #readOne(target: Target, bytesLeft: number, isFirst: boolean): Promise<FetchedPartition> {
    const { maxBytes } = target.request;
    const { replica } = target;
    if (replica === null) return failed(target, -1, -1, await confirmedRefusal(target.beyond, target.error!));
    const { visibleHighWatermark: highWatermark, startOffset } = replica;
    try {
      // A new leader learns from the bucket where its log begins.
      if (replica.past && target.request.offset === "earliest") {
        await replica.past.whenKnown();
        target.offset = replica.startOffset;
      }
      assertLeads(replica);
      const diverging = divergence(replica, target);
      if (diverging !== null) return { ...ends(target, replica), batches: [], diverging };
      const wanted = Math.min(maxBytes, bytesLeft);
      let batches: readonly RecordBatch[] = [];
      if (wanted > 0 || isFirst) {
        batches = await readOn(replica, target.offset, wanted);
        // Only the first batch of the whole answer may pass the bound.
        if (!isFirst && batches.length > 0 && batches[0]!.sizeBytes > wanted) batches = [];
      }
      return { ...ends(target, replica), batches };
    } catch (thrown) {
      return failed(target, highWatermark, startOffset, asSentinelError(thrown));
    }
  }

  #targetOf(request: FetchPartition): Target {
    try {
      const topic = this.#options.topics.get(request.topic);
      if (topic === undefined) throw new SentinelError("unknown_topic", `The topic ${request.topic} does not exist`);
      assertTopicId(request.topic, topic.entry.topicId, request.topicId);
      const replica = replicaOf(topic, request.partition);
      assertLeads(replica);
      checkEpoch(replica, request.currentEpoch);
      const offset = startOf(request.offset, replica);
      // An offset among trailing Raft control batches is in range: older versions reported such offsets to clients.
      if (offset > replica.highWatermark) {
        return { request, topicId: "", replica: null, offset: -1, error: outOfRange(replica, offset), beyond: replica };
      }
      return { request, topicId: topic.entry.topicId, replica, offset, error: null };
    } catch (thrown) {
      return { request, topicId: "", replica: null, offset: -1, error: asSentinelError(thrown) };
    }
  }
}

/** Where the partition begins and ends now. */
function ends({ request, topicId, offset }: Target, replica: Replica): Omit<FetchedPartition, "batches"> {
  const { topic, partition } = request;
  const { visibleHighWatermark: highWatermark, startOffset } = replica;
  return { topic, topicId, partition, offset, highWatermark, lastStable: highWatermark, logStart: startOffset };
}

function failed(target: Target, highWatermark: Offset, logStart: Offset, error: SentinelError): FetchedPartition {
  const { topic, partition } = target.request;
  return {
    topic,
    partition,
    offset: target.offset,
    batches: [],
    highWatermark,
    lastStable: highWatermark,
    logStart,
    error,
  };
}

/** Where our log left the epoch of the reader's last record, if that record is not ours; else null. */
function divergence(replica: Replica, { request, offset }: Target): EpochEnd | null {
  const { lastFetchedEpoch } = request;
  if (lastFetchedEpoch === undefined || lastFetchedEpoch < 0) return null;
  const end = replica.endOfEpoch(lastFetchedEpoch);
  if (end === null) {
    const detail = `${replica.topic}-${replica.partition} has no epoch ${lastFetchedEpoch}`;
    throw new SentinelError("offset_out_of_range", detail);
  }
  return end.epoch < lastFetchedEpoch || end.endOffset < offset ? end : null;
}

/** Reads until `maxBytes` are there or no more: one read of a log ends with its segment, and more may stand behind it. */
async function readOn(replica: Replica, from: Offset, maxBytes: number): Promise<readonly RecordBatch[]> {
  const first = readVisible(replica, from, maxBytes);
  let batches = first instanceof Promise ? await first : first;
  let bytes = 0;
  for (let counted = 0; batches.length > counted;) {
    for (; counted < batches.length; counted += 1) bytes += batches[counted]!.sizeBytes;
    const next = batches.at(-1)!.endOffset;
    if (bytes >= maxBytes || next >= replica.visibleHighWatermark) break;
    // A batch comes whole: one more of this size would be read in vain.
    if (batches.at(-1)!.sizeBytes > Math.max(maxBytes - bytes, LIMITS.smallRequestBytesMax)) break;
    // The bucket may be slow or fail: what is there should not wait for it.
    if (replica.past && next < replica.past.localStartOffset) break;
    const read = readVisible(replica, next, maxBytes - bytes);
    const more = read instanceof Promise ? await read : read;
    if (more.length === 0 || more[0]!.sizeBytes > maxBytes - bytes) break;
    batches = [...batches, ...more];
  }
  return batches;
}

function startOf(start: StartOffset, replica: Replica): Offset {
  if (start === "earliest") return replica.startOffset;
  return start === "latest" ? replica.visibleHighWatermark : start;
}

/** How much a waiting fetch could be given, counted without reading again what was counted before. */

/** A partition, and what the fetch has read of it. */
export interface AwaitedPartition {
  readonly replica: Replica;
  readonly offset: Offset;
  /** What the fetch takes of it at most. */
  readonly maxBytes: number;
  readonly batches: readonly RecordBatch[];
}

interface Counted {
  readonly replica: Replica;
  readonly maxBytes: number;
  next: Offset;
  bytes: number;
}

export class AccumulatedBytes {
  readonly #partitions: readonly Counted[];

  constructor(partitions: readonly AwaitedPartition[]) {
    this.#partitions = partitions.map(({ replica, offset, maxBytes, batches }) => {
      const counted = { replica, maxBytes, next: offset, bytes: 0 };
      count(counted, batches);
      return counted;
    });
  }

  /** Whether `minBytes` are there by now, or a partition cannot be read any more. */
  async reach(minBytes: number): Promise<boolean> {
    let missing = minBytes;
    for (const { bytes } of this.#partitions) missing -= bytes;
    for (const partition of this.#partitions) {
      const { replica } = partition;
      while (missing > 0 && partition.bytes < partition.maxBytes) {
        // No batch is smaller: the next one is enough, whatever its size.
        if (missing <= BATCH_HEADER_BYTES && partition.next < replica.visibleHighWatermark) return true;
        const before = partition.bytes;
        try {
          // At the high watermark it reads nothing, and fails when the partition is gone.
          const read = readVisible(replica, partition.next, Math.min(missing, partition.maxBytes - before));
          count(partition, read instanceof Promise ? await read : read);
        } catch {
          return true;
        }
        if (partition.bytes === before) break;
        missing -= partition.bytes - before;
      }
    }
    return missing <= 0;
  }
}

/** Adds what was read, as far as the fetch can take it, and gives its memory back. */
function count(partition: Counted, batches: readonly RecordBatch[]): void {
  let bytes = partition.bytes;
  for (const { sizeBytes, endOffset, refCount: lease } of batches) {
    bytes += sizeBytes;
    partition.next = endOffset;
    lease?.release();
  }
  partition.bytes = Math.min(bytes, partition.maxBytes);
}
