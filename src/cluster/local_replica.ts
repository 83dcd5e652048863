/**
 * A partition's replica on this node. It checks producers' sequences, appends, and resolves whoever waits when the commit
 * rule says that the records will never be taken back. No reader sees an offset before that.
 */
import type { Epoch, NodeId, Offset, PartitionId, ProducerId, TimestampMs } from "../base/ids.ts";
import { assert } from "../base/assert.ts";
import { SentinelError } from "../base/errors.ts";
import { LIMITS } from "../base/limits.ts";
import type { Cancel, Clock } from "../platform/clock.ts";
import type { RecordBatch } from "../records/record_batch.ts";
import { isCorruption } from "../storage/corruption.ts";
import type { LogListener } from "../storage/log_listener.ts";
import type { RetentionSettings } from "../storage/retention_point.ts";
import type { PartitionLog } from "../storage/partition_log.ts";
import type { ProducerBatch, ProducerState } from "../storage/producer_states.ts";
import type { Scrubbing } from "../storage/scrub.ts";
import type { CompactionBounds } from "../storage/log_compaction.ts";
import { type CommitPolicy, LocalCommit, type PartitionMembers } from "./commit_policy.ts";
import type { RemoteLog } from "./remote_log.ts";
import {
  type AppendOptions,
  type FollowerState,
  notLeader,
  outOfRange,
  type Replica,
  type ReplicaAppend,
  type ReplicaCompaction,
  type ReplicaSettings,
} from "./replica.ts";

interface Waiter {
  readonly first: Offset;
  readonly endOffset: Offset;
  readonly resolve: () => void;
  readonly reject: (error: SentinelError) => void;
}

export interface LocalReplicaOptions {
  /** The node that it is on. */
  readonly node: NodeId;
  readonly topic: string;
  readonly partition: PartitionId;
  readonly clock: Clock;
  readonly settings: ReplicaSettings;
  /** For durability `interval`: how long appended records may stay unsynced. */
  readonly flushIntervalMs: number;
  /** Default: a partition with one replica. */
  readonly rule?: CommitPolicy;
  /** Makes the log a replica of a group with these nodes; null: there is no other. Left out: there never is. */
  readonly join?: (nodes: readonly NodeId[]) => CommitPolicy | null;
  /** Null or left out: this node has no bucket. */
  readonly pastOf?: ((replica: LocalReplica) => RemoteLog) | null;
}

export class LocalReplica implements Replica, LogListener {
  readonly topic: string;
  readonly partition: PartitionId;
  readonly onAdvance = new Set<() => void>();
  readonly onRole = new Set<() => void>();
  readonly compaction: ReplicaCompaction | null;
  readonly scrubbing: Scrubbing | null;
  past: RemoteLog | null = null;
  readonly #pastOf: LocalReplicaOptions["pastOf"];
  readonly #log: PartitionLog;
  readonly #clock: Clock;
  readonly #flushIntervalMs: number;
  readonly #join: NonNullable<LocalReplicaOptions["join"]>;
  #rule: CommitPolicy;
  #settings: ReplicaSettings;
  /** Unacknowledged appends in offset order; the first ones are settled first. */
  #waiters: Waiter[] = [];
  #roomWaiters: Waiter[] = [];
  #flushTimer: Cancel | null = null;
  #idleTimer: Cancel | null = null;
  /** Why the log was closed, which is what everyone hears from then on. */
  #closed: SentinelError | null = null;

  constructor(log: PartitionLog, options: LocalReplicaOptions) {
    this.#log = log;
    this.topic = options.topic;
    this.partition = options.partition;
    this.#clock = options.clock;
    this.#flushIntervalMs = options.flushIntervalMs;
    this.#settings = options.settings;
    log.owner = this;
    this.#join = options.join ?? (() => null);
    this.#rule = options.rule ?? new LocalCommit(options.node, log, () => this.#settings.durability);
    this.#hearRule();
    this.scrubbing = log.scrubbing;
    const { compaction } = log;
    this.compaction = {
      need: (nowMs) => compaction.need(this.#compactionBounds(nowMs)),
      compact: (nowMs, tools) =>
        compaction.compact(this.#compactionBounds(nowMs), tools).catch((thrown: unknown) => {
          if (isCorruption(thrown)) this.onCorruption(thrown);
          throw thrown;
        }),
    };
    this.#pastOf = options.pastOf;
    this.#followBucket();
  }

  get highWatermark(): Offset {
    return this.#log.committedOffset;
  }

  get visibleHighWatermark(): Offset {
    return this.#visibleEnd(this.#log.committedOffset);
  }

  get visibleEndOffset(): Offset {
    return this.#visibleEnd(this.#log.endOffset);
  }

  #visibleEnd(offset: Offset): Offset {
    return Math.max(this.#log.visibleEnd(offset), this.localStartOffset, this.startOffset);
  }

  /** Of the whole log. */
  get retention(): RetentionSettings {
    return this.#settings.bucket ?? this.#settings.log;
  }

  get startOffset(): Offset {
    return this.past === null ? this.localStartOffset : this.past.startOffset;
  }

  /** Where the log begins without what is only in a bucket. */
  get localStartOffset(): Offset {
    return Math.max(this.#log.startOffset, this.#rule.readableFrom ?? 0);
  }

  get endOffset(): Offset {
    return this.#log.endOffset;
  }

  get epoch(): Epoch {
    return this.#rule.epoch;
  }

  get leader(): NodeId | null {
    return this.#rule.leader;
  }

  get isLeader(): boolean {
    return this.#rule.isLeader;
  }

  get followers(): readonly FollowerState[] {
    if (!this.isLeader) return [];
    return (this.#rule.followers ?? []).map(({ replica: { node }, matchOffset, caughtUpMs }) => {
      const lag = Math.max(0, this.highWatermark - Math.max(matchOffset, this.localStartOffset));
      return { node, lag, isInSync: lag === 0 || this.#clock.monotonicMs() - caughtUpMs < LIMITS.replicaLagMsMax };
    });
  }

  get sizeBytes(): number {
    return this.#log.sizeBytes;
  }

  get failure(): SentinelError | null {
    return this.#log.failure;
  }

  waitForRoom(): Promise<void> | null {
    if (this.#roomWaiters.length === 0 && this.#log.pendingBytes <= LIMITS.logPendingBytesMax) return null;
    if (this.#roomWaiters.length >= LIMITS.produceWaitsMax) {
      return Promise.reject(
        new SentinelError(
          "overloaded",
          `${this.#roomWaiters.length} produce requests wait for ${this.topic}-${this.partition}, which is the limit`,
        ),
      );
    }
    return new Promise((resolve, reject) => this.#roomWaiters.push({ first: 0, endOffset: 0, resolve, reject }));
  }

  append(batches: readonly RecordBatch[], { epoch: expected }: AppendOptions = {}): ReplicaAppend {
    if (this.#closed !== null) throw this.#closed;
    const { acceptsAppends, epoch } = this.#rule;
    if (!acceptsAppends) throw notLeader(this);
    if (expected !== undefined && expected !== epoch) {
      const detail = `${this.topic}-${this.partition} is in epoch ${epoch}; the append is of epoch ${expected}`;
      throw new SentinelError("not_leader", detail);
    }
    const original = this.#originalOf(batches);
    if (original !== null) return { first: original.baseOffset, acknowledged: this.#settled(original), original };
    const first = this.#log.endOffset;
    let endOffset = first;
    for (const batch of batches) endOffset = this.#log.appendAsLeader(batch, epoch).endOffset;
    const acknowledged = new Promise<void>((resolve, reject) =>
      this.#waiters.push({ first, endOffset, resolve, reject })
    );
    if (this.#settings.durability === "fsync") this.#log.requestSync();
    else if (this.#settings.durability === "interval") this.#flushLater();
    this.#rule.logAdvanced();
    return { first, acknowledged };
  }

  endOfEpoch(epoch: Epoch): { readonly epoch: Epoch; readonly endOffset: Offset } | null {
    if (this.#closed !== null) throw this.#closed;
    const { endOffset, startOffset } = this.#log;
    // A log in which nothing is written knows no epoch yet, but its leader does.
    const latest = Math.max(this.#log.epochAt(endOffset), this.#rule.epoch);
    if (epoch >= latest) return epoch === latest ? { epoch, endOffset } : null;
    for (let known = epoch; known >= 0; known -= 1) {
      const end = this.#log.endOffsetForEpoch(known);
      if (end !== null) return { epoch: known, endOffset: end };
    }
    return this.past?.endOfEpoch(epoch) ?? { epoch, endOffset: startOffset };
  }

  epochAt(offset: Offset): Epoch {
    return (this.past !== null && offset < this.localStartOffset ? this.past : this.#log).epochAt(offset);
  }

  producer(producerId: ProducerId): ProducerState | null {
    return this.#log.producers.get(producerId, this.#clock.monotonicMs());
  }

  producers(): readonly ProducerState[] {
    return this.#log.producers.active(this.#clock.monotonicMs());
  }

  read(from: Offset, maxBytes: number): RecordBatch[] | Promise<RecordBatch[]> {
    if (this.#closed !== null) throw this.#closed;
    const hasPast = this.#settings.bucket !== undefined;
    if (hasPast && from < this.localStartOffset) return this.#mustHavePast().read(from, maxBytes);
    if (from < this.startOffset) throw outOfRange(this, from);
    const read = this.#log.read(from, { maxBytes, upTo: this.#log.committedOffset });
    if (!hasPast || Array.isArray(read)) return read;
    // The disk may drop it meanwhile.
    return read.catch((thrown) => from < this.localStartOffset ? this.read(from, maxBytes) : Promise.reject(thrown));
  }

  async batchForTimestamp(timestamp: TimestampMs, from = this.startOffset): Promise<RecordBatch | null> {
    if (this.#closed !== null) throw this.#closed;
    if (this.past !== null) return await this.past.batchForTimestamp(timestamp, from);
    return await this.#log.batchForTimestamp(timestamp, this.#log.committedOffset, from);
  }

  tailBytes(from: Offset, bytesMax: number): number {
    return from >= this.visibleHighWatermark ? 0 : this.#log.tailCache.bytesFrom(from, bytesMax);
  }

  trimBefore(offset: Offset): Promise<void> {
    return this.#settings.bucket === undefined ? this.trimLocalBefore(offset) : this.#mustHavePast().trimBefore(offset);
  }

  /** Trims the disks of all replicas. */
  trimLocalBefore(offset: Offset): Promise<void> {
    return this.#rule.trimBefore?.(offset) ?? this.#log.trimBefore(offset);
  }

  /** Followers begin where their leader does. What should be in a bucket stays until it is. */
  applyRetention(nowMs: TimestampMs): Promise<number> {
    if (!this.isLeader) return Promise.resolve(0);
    this.past?.requestRetention();
    const hadPast = this.#settings.bucket !== undefined;
    return this.#log.applyRetention(nowMs, (offset) => {
      const hasPast = hadPast || this.#settings.bucket !== undefined;
      return this.trimLocalBefore(hasPast ? Math.min(offset, this.past?.endOffset ?? 0) : offset);
    });
  }

  configure(settings: ReplicaSettings): void {
    this.#settings = settings;
    this.#log.configure(settings.log);
    this.#followBucket();
    // A stricter level counts for what is under way too, and a laxer one settles what waited for a sync.
    this.#log.requestSync();
    this.onProgress();
  }

  confirmLeadership(): Promise<void> | null {
    return this.#rule.confirmLeadership?.() ?? null;
  }

  handOverTo(node: NodeId): boolean {
    return this.#rule.handOverTo(node);
  }

  get members(): PartitionMembers | null {
    return this.#rule.members ?? null;
  }

  get leaderMessages(): number {
    return this.#rule.leaderMessages ?? 0;
  }

  get handicap(): "disk_full" | "no_voter" | null {
    return this.#log.isFull ? "disk_full" : this.#rule.isVoter === false ? "no_voter" : null;
  }

  get isSuspect(): boolean {
    return this.#rule.isSuspect ?? false;
  }

  get isCorrupt(): boolean {
    return this.#rule.isCorrupt ?? false;
  }

  setMembers(nodes: readonly NodeId[], observers?: readonly NodeId[]): void {
    if (this.#closed !== null) return;
    if (this.#rule.setMembers !== undefined) return this.#rule.setMembers(nodes, observers);
    const joined = this.#join(nodes);
    if (joined === null) return;
    // It stood alone. Records that wait for their sync are now committed by the group.
    this.#rule = joined;
    this.#hearRule();
    this.#tellRole();
  }

  async close(reason: SentinelError): Promise<void> {
    this.#closed ??= reason;
    this.past?.close();
    this.#rule.close();
    this.#flushTimer?.();
    this.#flushTimer = null;
    this.#idleTimer?.();
    // Appended records are still stored and acknowledged: a stop loses nothing that the log can keep.
    try {
      await this.#log.close();
    } finally {
      this.#rejectAll(reason);
      this.#notify();
    }
  }

  // -- What the log tells -------------------------------------------------------------------------------------------

  onProgress(): void {
    this.#rule.logAdvanced();
    this.#checkpointWhenIdle();
    if (this.#roomWaiters.length > 0 && this.#log.pendingBytes <= LIMITS.logPendingBytesMax / 2) {
      for (const waiter of this.#roomWaiters.splice(0)) waiter.resolve();
    }
  }

  onCommitted(): void {
    const { committedOffset } = this.#log;
    let settled = 0;
    while (settled < this.#waiters.length && this.#waiters[settled]!.endOffset <= committedOffset) {
      this.#waiters[settled]!.resolve();
      settled += 1;
    }
    this.#waiters.splice(0, settled);
    this.#checkpointWhenIdle();
    this.#notify();
  }

  onWriteRejected(error: SentinelError): void {
    this.#rule.onWriteRejected(error);
    const { endOffset } = this.#log;
    const refused = this.#waiters.filter((waiter) => waiter.endOffset > endOffset);
    this.#waiters = this.#waiters.filter((waiter) => waiter.endOffset <= endOffset);
    for (const waiter of refused) {
      waiter.reject(waiter.first < endOffset ? storedInPart(waiter, endOffset, error) : error);
    }
    for (const waiter of this.#roomWaiters.splice(0)) waiter.resolve();
  }

  onFailure(error: SentinelError): void {
    this.#rejectAll(this.#closed ?? error);
    this.#notify();
  }

  onCorruption(error: SentinelError): void {
    if (this.#closed === null) this.#rule.onCorruption?.(error);
  }

  // -- Inside -------------------------------------------------------------------------------------------------------

  #followBucket(): void {
    if (this.#settings.bucket !== undefined && this.#closed === null) this.past ??= this.#pastOf?.(this) ?? null;
    else {
      this.past?.close();
      this.past = null;
    }
  }

  #mustHavePast(): RemoteLog {
    if (this.past !== null) return this.past;
    throw new SentinelError("storage_error", `${this.topic} has its past in a bucket, and this node has no --bucket`);
  }

  #hearRule(): void {
    this.#rule.onRole = () => this.#tellRole();
    this.#rule.onLeadershipLost = (error) => this.#reject(this.#waiters, error);
  }

  #tellRole(): void {
    for (const changed of [...this.onRole]) changed();
  }

  /** Without transactions everything that is committed is stable. */
  #compactionBounds(nowMs: TimestampMs): CompactionBounds {
    const tombstonesBelow = this.#rule.beginCompaction?.() ?? Infinity;
    // Above the written offset the files may still hold records that a truncation or a reset is about to remove.
    const upTo = Math.min(this.#log.committedOffset, this.#log.writtenOffset);
    return { nowMs, upTo, abortedTransactions: [], tombstonesBelow };
  }

  /** The batch in the log that this one is a retry of, or null: append it. */
  #originalOf(batches: readonly RecordBatch[]): ProducerBatch | null {
    const batch = batches[0]!;
    if (!batch.hasProducerId) return null;
    assert(batches.length === 1, () => `${batches.length} batches of producer ${batch.producerId} at once`);
    // A log that has failed does not know which of its batches are there.
    if (this.#log.failure !== null) throw this.#log.failure;
    const verdict = this.#log.producers.check(batch, this.#clock.monotonicMs());
    if (verdict.kind === "duplicate") return verdict.original;
    if (verdict.kind === "append") return null;
    throw new SentinelError(verdict.code, `${this.topic}-${this.partition}: ${verdict.detail}`);
  }

  /** A retry is acknowledged when its original is, and fails with it: that may be appended, and still be taken back. */
  #settled({ baseOffset: first, lastOffset }: ProducerBatch): Promise<void> {
    const endOffset = lastOffset + 1;
    if (endOffset <= this.#log.committedOffset) return Promise.resolve();
    return new Promise((resolve, reject) => {
      // Waiters stand in the order of their ends: the first ones are settled first.
      let at = this.#waiters.length;
      while (at > 0 && this.#waiters[at - 1]!.endOffset > endOffset) at -= 1;
      this.#waiters.splice(at, 0, { first, endOffset, resolve, reject });
    });
  }

  #flushLater(): void {
    this.#flushTimer ??= this.#clock.after(this.#flushIntervalMs, () => {
      this.#flushTimer = null;
      this.#log.requestSync();
    });
  }

  /**
   * A busy log checkpoints after its syncs. Without this, the last records of an idle log would stay above the recovery
   * point indefinitely, where corruption looks like a torn write.
   */
  #checkpointWhenIdle(): void {
    if (this.#idleTimer !== null || this.#closed !== null) return;
    const { durableOffset } = this.#log;
    this.#idleTimer = this.#clock.after(LIMITS.recoveryPointMsMax, () => {
      this.#idleTimer = null;
      if (this.#log.durableOffset === durableOffset) this.#log.checkpointIdle();
      else this.#checkpointWhenIdle();
    });
  }

  #rejectAll(error: SentinelError): void {
    this.#reject(this.#waiters, error);
    this.#reject(this.#roomWaiters, error);
  }

  #reject(waiters: Waiter[], error: SentinelError): void {
    for (const waiter of waiters.splice(0)) waiter.reject(error);
  }

  #notify(): void {
    for (const advanced of [...this.onAdvance]) advanced();
  }
}

/** A run of several batches of which the first are stored and will be seen: "not stored" would be wrong. */
function storedInPart({ first, endOffset }: Waiter, cutOffset: Offset, error: SentinelError): SentinelError {
  const stored = cutOffset - first;
  const detail = `The first ${stored} of ${
    endOffset - first
  } records are stored, at offset ${first}; for the others: ${error.message}`;
  return new SentinelError(error.code, detail, { facts: { first, stored }, cause: error });
}
