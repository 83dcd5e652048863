/**
 * Serves fetches with long polling. If fewer than `minBytes` are available, a fetch waits until enough data arrives or
 * its timeout expires. A delayed fetch costs one timer and one listener entry per replica. Records that arrive during
 * the wait are read once to count them (`AccumulatedBytes`), and everything is read again for the response.
 */
import { asSentinelError, SentinelError } from "../../base/errors.ts";
import { FairShare } from "../../base/fair_share.ts";
import type { Offset } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import { assertLeads } from "../../cluster/offline_replica.ts";
import { confirmRejection, outOfRange, type Replica } from "../../cluster/replica.ts";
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
  Isolation,
  MemoryReservation,
  PendingFetch,
  StartOffset,
} from "../types.ts";
import { checkEpoch } from "./offset_lookup.ts";
import { readableEnd, type ReadScope, readVisible } from "./read_visible.ts";

export interface FetchServiceOptions {
  readonly topics: TopicRegistry;
  readonly clock: Clock;
  readonly counters: BrokerCounters;
  /** Measures only the reads, not the wait time that the client requested. */
  readonly latency: LatencyHistogram;
}

/** The fetches that are waiting for data. */
interface Waits {
  readonly fetches: Set<DelayedFetch>;
  readonly share: FairShare;
}

export class FetchService {
  readonly #options: FetchServiceOptions;
  readonly #waiting: Waits = {
    fetches: new Set(),
    share: new FairShare(LIMITS.fetchWaitsMax, "fetches waiting for data"),
  };
  #isStopping = false;

  constructor(options: FetchServiceOptions) {
    this.#options = options;
  }

  fetch(request: FetchRequest): PendingFetch {
    const fetch = new DelayedFetch(request, this.#options, this.#isStopping ? null : this.#waiting);
    return { result: fetch.run(), cancel: () => fetch.finish() };
  }

  /** Called when a topic gains partitions. Completes the delayed fetches that read all partitions of that topic. */
  onPartitionsAdded(): void {
    for (const fetch of this.#waiting.fetches) fetch.wakeIfOutgrown();
  }

  /** Completes all delayed fetches with the available data. Later fetches do not wait. */
  stop(): void {
    this.#isStopping = true;
    for (const fetch of [...this.#waiting.fetches]) fetch.finish();
  }
}

/** Whether a fetch with `isSmallOnly` returned nothing although records are available. */
export function isWithheld(response: readonly FetchedPartition[], isolation: Isolation = "committed"): boolean {
  const end = isolation === "committed" ? "lastStable" : "highWatermark";
  return response.every(({ batches }) => batches.length === 0) &&
    response.some((partition) => partition.error === undefined && partition.offset < partition[end]);
}

/**
 * One partition of a fetch. Its start offset is resolved once, so that `latest` does not advance while the fetch waits.
 */
interface Target {
  readonly request: FetchPartition;
  /** Empty if `replica` is null. */
  readonly topicId: string;
  readonly replica: Replica | null;
  offset: Offset;
  readonly error: SentinelError | null;
  /** Set if the offset is beyond this replica's high watermark. */
  readonly beyond?: Replica;
}

/**
 * Whether the topic or partition did not exist when the fetch arrived. As in Kafka, the other partitions still wait.
 */
function isMissing({ error }: Target): boolean {
  return error?.code === "unknown_topic" || error?.code === "unknown_partition";
}

class DelayedFetch {
  readonly #request: FetchRequest;
  readonly #options: FetchServiceOptions;
  /** Null during shutdown, when no fetch may wait. */
  readonly #waiting: Waits | null;
  readonly #scope: ReadScope;
  readonly #targets: readonly Target[];
  #wake: (() => void) | null = null;
  /** The pending memory reservation, while the fetch waits for one. */
  #reservation: MemoryReservation | null = null;
  #isFinished = false;
  #hasAdvanced = false;

  constructor(request: FetchRequest, options: FetchServiceOptions, waiting: Waits | null) {
    this.#request = request;
    this.#options = options;
    this.#waiting = waiting;
    this.#scope = { isolation: request.isolation ?? "committed", omittedBytes: 0 };
    this.#targets = request.partitions.map((partition) => this.#targetOf(partition));
  }

  /** Ends the wait, so that the fetch resolves with the available data. */
  finish(): void {
    this.#isFinished = true;
    this.#wake?.();
    this.#reservation?.cancel();
  }

  wakeIfOutgrown(): void {
    if (this.#isOutgrown()) this.finish();
  }

  async run(): Promise<readonly FetchedPartition[]> {
    let response: readonly FetchedPartition[] = await this.#readAll();
    if (this.#isEnough(response) || this.#request.waitMs <= 0 || this.#waiting === null || this.#isFinished) {
      return this.#recordMetrics(response);
    }
    const { fetches, share } = this.#waiting;
    const owner = this.#request.owner ?? null;
    if (!share.tryAdd(owner)) throw share.error(owner, "Use fewer consumers, or retry later");
    const onAdvance = (): void => {
      this.#hasAdvanced = true;
      this.#wake?.();
    };
    for (const { replica } of this.#targets) {
      replica?.onAdvance.add(onAdvance);
      replica?.onRole.add(onAdvance);
    }
    fetches.add(this);
    const cancelTimer: Cancel = this.#options.clock.after(this.#request.waitMs, () => this.finish());
    try {
      response = await this.#readWhenEnough(response);
    } finally {
      cancelTimer();
      fetches.delete(this);
      share.release(owner);
      for (const { replica } of this.#targets) {
        replica?.onAdvance.delete(onAdvance);
        replica?.onRole.delete(onAdvance);
      }
    }
    return this.#recordMetrics(response);
  }

  /** `response` holds the data that was available when the wait started. */
  async #readWhenEnough(response: readonly FetchedPartition[]): Promise<readonly FetchedPartition[]> {
    let accumulated = this.#accumulateFrom(response);
    while (!this.#isFinished && !this.#isOutgrown()) {
      this.#hasAdvanced = false;
      if (await accumulated.reach(this.#request.minBytes)) {
        const read = await this.#readAll();
        if (this.#isEnough(read) || read.some(({ batches }) => batches.length > 0)) return read;
        accumulated = this.#accumulateFrom(read);
      }
      if (!this.#hasAdvanced && !this.#isFinished) await new Promise<void>((resolve) => this.#wake = resolve);
      this.#wake = null;
    }
    return await this.#readAll();
  }

  /** Starts counting bytes from a response that was too small to return. */
  #accumulateFrom(response: readonly FetchedPartition[]): AccumulatedBytes {
    const partitions = this.#targets.flatMap(({ replica, offset, request: { maxBytes } }, at) =>
      replica === null ? [] : [{ replica, offset, maxBytes, batches: response[at]!.batches }]
    );
    return new AccumulatedBytes(partitions, this.#scope);
  }

  #isEnough(response: readonly FetchedPartition[]): boolean {
    // Aborted batches count, as in Kafka. Otherwise a consumer would wait after every response that skips over them.
    let bytes = this.#scope.omittedBytes;
    for (const [at, partition] of response.entries()) {
      if (partition.diverging !== undefined) return true;
      if (partition.error !== undefined && !isMissing(this.#targets[at]!)) return true;
      for (const batch of partition.batches) bytes += batch.sizeBytes;
    }
    return bytes >= this.#request.minBytes || this.#targets.every(isMissing);
  }

  /** Whether the fetch reads all partitions of a topic that has since gained more. */
  #isOutgrown(): boolean {
    const { partitionsKnown, partitions } = this.#request;
    const topic = partitionsKnown === undefined ? undefined : this.#options.topics.get(partitions[0]!.topic);
    return topic !== undefined && topic.replicas.length > partitionsKnown!;
  }

  #recordMetrics(response: readonly FetchedPartition[]): readonly FetchedPartition[] {
    const { counters } = this.#options;
    for (const partition of response) {
      if (partition.error !== undefined) counters.errors += 1;
      if (this.#request.isPeek) continue;
      for (const batch of partition.batches) {
        if (!batch.isControl) counters.recordsConsumed += batch.recordCount;
        counters.bytesConsumed += batch.sizeBytes;
      }
    }
    return response;
  }

  async #readAll(): Promise<FetchedPartition[]> {
    const { maxBytes, memory, isSmallOnly } = this.#request;
    if (isSmallOnly && !this.#hasAtMost(LIMITS.smallRequestBytesMax)) {
      this.#isFinished = true;
      return await this.#readTargets(0, false);
    }
    const reservation = memory?.waitForCapacity?.(maxBytes, (bytes) => this.#hasAtMost(bytes)) ?? null;
    const grantedBytes = reservation === null
      ? memory?.reserve(maxBytes) ?? maxBytes
      : await this.#awaitReservation(reservation);
    if (reservation !== null && grantedBytes === 0) return await this.#readTargets(0, false);
    const startedMs = this.#options.clock.monotonicMs();
    let response: FetchedPartition[];
    try {
      response = await this.#readTargets(grantedBytes, true);
    } finally {
      memory?.release(grantedBytes);
    }
    if (!this.#request.isPeek) this.#options.latency.record(this.#options.clock.monotonicMs() - startedMs);
    return response;
  }

  #hasAtMost(bytes: number): boolean {
    let remainingBytes = bytes;
    return this.#targets.every(({ replica, offset }) =>
      replica === null || offset >= readableEnd(replica, this.#scope.isolation) ||
      (remainingBytes -= replica.tailBytes?.(offset, remainingBytes) ?? 0) >= 0
    );
  }

  async #awaitReservation(reservation: MemoryReservation): Promise<number> {
    this.#reservation = reservation;
    if (this.#isFinished || this.#waiting === null) reservation.cancel();
    const grantedBytes = await reservation.result;
    this.#reservation = null;
    return grantedBytes;
  }

  /**
   * Errors are reported per partition. If `isFirst` is true, the first batch is returned even if it exceeds `maxBytes`.
   */
  async #readTargets(maxBytes: number, isFirst: boolean): Promise<FetchedPartition[]> {
    const response: FetchedPartition[] = [];
    let bytesLeft = maxBytes;
    this.#scope.omittedBytes = 0;
    for (const target of this.#targets) {
      const fetched = await this.#readOne(target, bytesLeft - this.#scope.omittedBytes, isFirst);
      for (const batch of fetched.batches) {
        bytesLeft -= batch.sizeBytes;
        isFirst = false;
      }
      response.push(fetched);
    }
    return response;
  }

  async #readOne(target: Target, bytesLeft: number, isFirst: boolean): Promise<FetchedPartition> {
    const { maxBytes } = target.request;
    const { replica } = target;
    if (replica === null) return failed(target, await confirmRejection(target.beyond, target.error!));
    const { visibleHighWatermark: highWatermark, visibleLastStableOffset: lastStable, startOffset: logStart } = replica;
    try {
      // A new leader must first load its log start offset from the remote log.
      if (replica.remote && target.request.offset === "earliest") {
        await replica.remote.whenKnown();
        target.offset = replica.startOffset;
      }
      assertLeads(replica);
      const diverging = divergence(replica, target);
      if (diverging !== null) return { ...partitionOffsets(target, replica), batches: [], diverging };
      const limitBytes = Math.min(maxBytes, bytesLeft);
      let batches: readonly RecordBatch[] = [];
      if (limitBytes > 0 || isFirst) {
        batches = await readAcrossSegments(replica, target.offset, limitBytes, this.#scope);
        // Only the first batch of the entire response may exceed the limit.
        if (!isFirst && batches.length > 0 && batches[0]!.sizeBytes > limitBytes) batches = [];
      }
      return { ...partitionOffsets(target, replica), batches };
    } catch (thrown) {
      return { ...failed(target, asSentinelError(thrown)), highWatermark, lastStable, logStart };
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
      const offset = startOf(request.offset, replica, this.#scope.isolation);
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

/** Returns the partition's current log start offset, last stable offset and high watermark. */
function partitionOffsets({ request, topicId, offset }: Target, replica: Replica): Omit<FetchedPartition, "batches"> {
  const { topic, partition } = request;
  const { visibleHighWatermark: highWatermark, visibleLastStableOffset: lastStable, startOffset } = replica;
  return { topic, topicId, partition, offset, highWatermark, lastStable, logStart: startOffset };
}

function failed({ request: { topic, partition }, offset }: Target, error: SentinelError): FetchedPartition {
  return { topic, partition, offset, batches: [], highWatermark: -1, lastStable: -1, logStart: -1, error };
}

/**
 * If the client's last fetched record is not in this log, returns the end of its epoch in this log. Otherwise returns
 * null.
 */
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

/** Reads up to `maxBytes`. A single log read stops at the end of a segment, so this continues into later segments. */
async function readAcrossSegments(
  replica: Replica,
  from: Offset,
  maxBytes: number,
  scope: ReadScope,
): Promise<readonly RecordBatch[]> {
  const omittedBefore = scope.omittedBytes;
  const first = readVisible(replica, from, maxBytes, scope);
  let batches = first instanceof Promise ? await first : first;
  let bytes = 0;
  for (let counted = 0; batches.length > counted;) {
    for (; counted < batches.length; counted += 1) bytes += batches[counted]!.sizeBytes;
    const next = batches.at(-1)!.endOffset;
    if (bytes + scope.omittedBytes - omittedBefore >= maxBytes || next >= readableEnd(replica, scope.isolation)) break;
    // Batches are never split, so another batch of this size would be read and then discarded.
    if (batches.at(-1)!.sizeBytes > Math.max(maxBytes - bytes, LIMITS.smallRequestBytesMax)) break;
    // The object store may be slow or unavailable. Return the data read so far instead of waiting for it.
    if (replica.remote && next < replica.remote.localStartOffset) break;
    const read = readVisible(replica, next, maxBytes - bytes, scope);
    const more = read instanceof Promise ? await read : read;
    if (more.length === 0 || more[0]!.sizeBytes > maxBytes - bytes) break;
    batches = [...batches, ...more];
  }
  return batches;
}

function startOf(start: StartOffset, replica: Replica, isolation: Isolation): Offset {
  if (start === "earliest") return replica.startOffset;
  return start === "latest" ? readableEnd(replica, isolation) : start;
}

/** Counts the bytes available to a delayed fetch incrementally, without rereading batches that were already counted. */

/** A partition of a delayed fetch, with the batches read so far. */
export interface AwaitedPartition {
  readonly replica: Replica;
  readonly offset: Offset;
  /** The fetch's byte limit for this partition. */
  readonly maxBytes: number;
  readonly batches: readonly RecordBatch[];
}

interface PartitionProgress {
  readonly replica: Replica;
  readonly maxBytes: number;
  next: Offset;
  bytes: number;
}

export class AccumulatedBytes {
  readonly #partitions: readonly PartitionProgress[];
  readonly #scope: ReadScope;

  constructor(partitions: readonly AwaitedPartition[], scope: ReadScope) {
    this.#scope = scope;
    this.#partitions = partitions.map(({ replica, offset, maxBytes, batches }) => {
      const counted = { replica, maxBytes, next: offset, bytes: 0 };
      count(counted, batches);
      return counted;
    });
  }

  /** Returns true if `minBytes` are now available, or if a partition can no longer be read. */
  async reach(minBytes: number): Promise<boolean> {
    const scope = this.#scope;
    let missing = minBytes - scope.omittedBytes;
    for (const { bytes } of this.#partitions) missing -= bytes;
    for (const partition of this.#partitions) {
      const { replica } = partition;
      while (missing > 0 && partition.bytes < partition.maxBytes) {
        // Every batch is at least this large, so the next one is sufficient without reading it.
        if (missing <= BATCH_HEADER_BYTES && partition.next < readableEnd(replica, scope.isolation)) return true;
        const before = partition.bytes;
        const omittedBefore = scope.omittedBytes;
        try {
          // A read at the high watermark returns nothing, but still fails if the partition was deleted.
          const read = readVisible(replica, partition.next, Math.min(missing, partition.maxBytes - before), scope);
          count(partition, read instanceof Promise ? await read : read);
        } catch {
          return true;
        }
        if (partition.bytes === before) break;
        missing -= partition.bytes - before + scope.omittedBytes - omittedBefore;
      }
    }
    return missing <= 0;
  }
}

/** Counts the batches, up to the partition's byte limit, and releases their buffers. */
function count(partition: PartitionProgress, batches: readonly RecordBatch[]): void {
  let bytes = partition.bytes;
  for (const { sizeBytes, endOffset, refCount } of batches) {
    bytes += sizeBytes;
    partition.next = endOffset;
    refCount?.release();
  }
  partition.bytes = Math.min(bytes, partition.maxBytes);
}
