/**
 * A partition's replica on this node. It validates producer sequences, appends batches, and acknowledges them when the
 * commit policy reports them committed. Readers never see uncommitted offsets.
 */
import type { Owner } from "../base/fair_share.ts";
import type { Epoch, NodeId, Offset, PartitionId, ProducerId, TimestampMs } from "../base/ids.ts";
import { assert } from "../base/assert.ts";
import { SentinelError } from "../base/errors.ts";
import { LIMITS } from "../base/limits.ts";
import type { Cancel, Clock } from "../platform/clock.ts";
import { isIn } from "../raft/quorum.ts";
import type { RecordBatch } from "../records/record_batch.ts";
import type { OmittedBytes } from "../storage/committed_reader.ts";
import { isCorruption } from "../storage/corruption.ts";
import type { LogListener } from "../storage/log_listener.ts";
import type { RetentionSettings } from "../storage/retention_point.ts";
import type { PartitionLog } from "../storage/partition_log.ts";
import type { OffsetRange, ProducerBatch, ProducerState } from "../storage/producer_states.ts";
import type { Scrubbing } from "../storage/scrub.ts";
import type { OpenTransaction } from "../storage/transaction_states.ts";
import type { CompactionBounds } from "../storage/log_compaction.ts";
import { CommitDeadline } from "./commit_deadline.ts";
import { type CommitPolicy, LocalCommit, type PartitionMembers } from "./commit_policy.ts";
import type { RemoteLog, RemoteStorage } from "./remote_log.ts";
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
  /** This node's id. */
  readonly node: NodeId;
  readonly topic: string;
  readonly partition: PartitionId;
  readonly clock: Clock;
  readonly settings: ReplicaSettings;
  /** For durability `interval`: how long appended records may stay unsynced. */
  readonly flushIntervalMs: number;
  /** Defaults to `LocalCommit`, the policy for a single replica. */
  readonly commitPolicy?: CommitPolicy;
  /**
   * Adds the log to a Raft group of these nodes, or returns null if there is no other replica. Absent on a single-node
   * broker.
   */
  readonly join?: (nodes: readonly NodeId[]) => CommitPolicy | null;
  /** Null or absent if this node has no tiered storage. */
  readonly createRemoteLog?: ((replica: LocalReplica) => RemoteLog) | null;
  /** Absent if this node has no tiered storage. */
  readonly fence?: Pick<RemoteStorage, "writeRejection"> | undefined;
}

export class LocalReplica implements Replica, LogListener {
  readonly topic: string;
  readonly partition: PartitionId;
  readonly onAdvance = new Set<() => void>();
  readonly onRole = new Set<() => void>();
  readonly compaction: ReplicaCompaction | null;
  readonly scrubbing: Scrubbing | null;
  remote: RemoteLog | null = null;
  lateCommits = 0;
  readonly #deadline: CommitDeadline;
  readonly #createRemoteLog: LocalReplicaOptions["createRemoteLog"];
  readonly #fence: LocalReplicaOptions["fence"];
  readonly #log: PartitionLog;
  readonly #clock: Clock;
  readonly #flushIntervalMs: number;
  readonly #join: NonNullable<LocalReplicaOptions["join"]>;
  #policy: CommitPolicy;
  #settings: ReplicaSettings;
  /** 0 until the group coordinators have reported it. */
  #retainedFrom: Offset = 0;
  /** Unacknowledged appends, in offset order. */
  #waiters: Waiter[] = [];
  #capacityWaiters: Waiter[] = [];
  #flushTimer: Cancel | null = null;
  #idleTimer: Cancel | null = null;
  /** The reason the log was closed. All later calls fail with it. */
  #closed: SentinelError | null = null;

  constructor(log: PartitionLog, options: LocalReplicaOptions) {
    this.#log = log;
    this.topic = options.topic;
    this.partition = options.partition;
    this.#clock = options.clock;
    this.#flushIntervalMs = options.flushIntervalMs;
    this.#settings = options.settings;
    this.#deadline = new CommitDeadline({
      name: `${this.topic}-${this.partition}`,
      clock: options.clock,
      progress: () => this.#awaitedOffset,
      obstacle: () => this.#policy.quorumObstacle ?? null,
      onExpired: (reason) => this.#expire(reason),
    });
    log.owner = this;
    this.#join = options.join ?? (() => null);
    this.#policy = options.commitPolicy ?? new LocalCommit(options.node, log, () => this.#settings.durability);
    this.#subscribeToPolicy();
    this.scrubbing = log.scrubbing;
    const { compaction } = log;
    this.compaction = {
      need: (nowMs, upTo) => compaction.need(this.#compactionBounds(nowMs, upTo)),
      compact: (nowMs, tools, latestMs = nowMs, upTo) =>
        compaction.compact({ ...this.#compactionBounds(nowMs, upTo), latestMs }, tools).catch((thrown: unknown) => {
          if (isCorruption(thrown)) this.onCorruption(thrown);
          throw thrown;
        }),
    };
    this.#createRemoteLog = options.createRemoteLog;
    this.#fence = options.fence;
    this.#updateRemoteLog();
  }

  get highWatermark(): Offset {
    return this.#log.committedOffset;
  }

  get visibleHighWatermark(): Offset {
    return this.#visibleEnd(this.#log.committedOffset);
  }

  get lastStableOffset(): Offset {
    const { lastStableOffset, committedOffset } = this.#log;
    if (lastStableOffset === committedOffset) return committedOffset;
    return Math.min(committedOffset, Math.max(lastStableOffset, this.localStartOffset, this.startOffset));
  }

  get visibleLastStableOffset(): Offset {
    return this.#visibleEnd(this.#log.lastStableOffset);
  }

  get nonTransactionalEnd(): Offset {
    return this.#log.producers.transactions.nonTransactionalEnd(this.#log.committedOffset);
  }

  get visibleEndOffset(): Offset {
    return this.#visibleEnd(this.#log.endOffset);
  }

  #visibleEnd(offset: Offset): Offset {
    return Math.max(this.#log.visibleEnd(offset), this.localStartOffset, this.startOffset);
  }

  /** Time-based retention keeps the records from this offset on, because a queue has not finished them. */
  get retainedFrom(): Offset {
    return this.#settings.retainsUnfinished === true ? this.#retainedFrom : Infinity;
  }

  /** The retention of the entire log, including its remote part. */
  get retention(): RetentionSettings {
    return this.#settings.bucket ?? this.#settings.log;
  }

  get startOffset(): Offset {
    return this.remote === null ? this.localStartOffset : this.remote.startOffset;
  }

  /** The start offset of the local log, ignoring records that exist only in the remote log. */
  get localStartOffset(): Offset {
    return Math.max(this.#log.startOffset, this.#policy.readableFrom ?? 0);
  }

  get endOffset(): Offset {
    return this.#log.endOffset;
  }

  get dedupRange(): OffsetRange | null {
    return this.#log.producers.dedupRange;
  }

  get durableOffset(): Offset {
    return this.#log.durableOffset;
  }

  get epoch(): Epoch {
    return this.#policy.epoch;
  }

  get leader(): NodeId | null {
    return this.#policy.leader;
  }

  get isLeader(): boolean {
    return this.#policy.isLeader;
  }

  get followers(): readonly FollowerState[] {
    if (!this.isLeader) return [];
    const nowMs = this.#clock.monotonicMs();
    const voters = this.members?.voters ?? [];
    return (this.#policy.followers ?? []).map((progress) => {
      const { replica, matchOffset, hasReplied, lastReplyMs, caughtUpMs } = progress;
      const lag = Math.max(0, this.highWatermark - Math.max(matchOffset, this.localStartOffset));
      const isInSync = isIn(voters, replica) && progress.isInSync(lag, nowMs);
      const follower = { node: replica.node, lag, isInSync };
      if (!hasReplied) return follower;
      return {
        ...follower,
        replyAgeMs: nowMs - lastReplyMs,
        caughtUpAgeMs: nowMs - (lag === 0 ? lastReplyMs : caughtUpMs),
      };
    });
  }

  get sizeBytes(): number {
    return this.#log.sizeBytes;
  }

  get failure(): SentinelError | null {
    return this.#log.failure;
  }

  get appendRejection(): SentinelError | null {
    return this.#deadline.rejection;
  }

  waitForCapacity(): Promise<void> | null {
    // The append will fail, and the caller must not wait for a stalled disk to find that out.
    if (!this.isLeader || this.#deadline.rejection !== null) return null;
    if (this.#capacityWaiters.length === 0 && this.#log.pendingBytes <= LIMITS.logPendingBytesMax) return null;
    if (this.#capacityWaiters.length >= LIMITS.produceWaitsMax) {
      return Promise.reject(
        new SentinelError(
          "overloaded",
          `Too many produce requests are waiting for ${this.topic}-${this.partition}: ` +
            `the limit is ${LIMITS.produceWaitsMax}`,
        ),
      );
    }
    return new Promise((resolve, reject) => {
      this.#capacityWaiters.push({ first: 0, endOffset: 0, resolve, reject });
      this.#deadline.start();
    });
  }

  append(batches: readonly RecordBatch[], options: AppendOptions = {}): ReplicaAppend {
    const needsSync = options.sync === true || batches[0]!.isTransactional;
    const appended = this.#append(batches, options);
    if (!needsSync || this.#settings.durability === "fsync") return appended;
    this.#log.requestSync();
    // Raft commits only what a majority has synced.
    if (!(this.#policy instanceof LocalCommit)) return appended;
    return { ...appended, acknowledged: Promise.all([appended.acknowledged, this.#log.flush()]).then(() => {}) };
  }

  #append(batches: readonly RecordBatch[], { epoch: expected, owner }: AppendOptions): ReplicaAppend {
    if (this.#closed !== null) throw this.#closed;
    const { acceptsAppends, epoch } = this.#policy;
    if (!acceptsAppends) throw notLeader(this);
    if (expected !== undefined && expected !== epoch) {
      const detail =
        `The append expects leader epoch ${expected}, but ${this.topic}-${this.partition} is in epoch ${epoch}`;
      throw new SentinelError("not_leader", detail);
    }
    const fenced = this.#fence?.writeRejection;
    if (fenced) throw fenced;
    const original = this.#findDuplicate(batches, owner ?? null);
    if (original !== null) {
      return { first: original.baseOffset, acknowledged: this.#waitForOriginal(original), original };
    }
    const { rejection } = this.#deadline;
    if (rejection !== null) throw rejection;
    const first = this.#log.endOffset;
    let endOffset = first;
    for (const batch of batches) endOffset = this.#log.appendAsLeader(batch, epoch).endOffset;
    const acknowledged = new Promise<void>((resolve, reject) =>
      this.#waiters.push({ first, endOffset, resolve, reject })
    );
    if (this.#settings.durability === "fsync") this.#log.requestSync();
    else if (this.#settings.durability === "interval") this.#scheduleFlush();
    this.#policy.logAdvanced();
    this.#deadline.start();
    return { first, acknowledged };
  }

  flush(): Promise<void> {
    return this.#log.flush();
  }

  endOfEpoch(epoch: Epoch): { readonly epoch: Epoch; readonly endOffset: Offset } | null {
    if (this.#closed !== null) throw this.#closed;
    const { endOffset, startOffset } = this.#log;
    // The current epoch is not in the log until a record is appended in it.
    const latest = Math.max(this.#log.epochAt(endOffset), this.#policy.epoch);
    if (epoch >= latest) return epoch === latest ? { epoch, endOffset } : null;
    for (let known = epoch; known >= 0; known -= 1) {
      const end = this.#log.endOffsetForEpoch(known);
      if (end !== null) return { epoch: known, endOffset: end };
    }
    return this.remote?.endOfEpoch(epoch) ?? { epoch, endOffset: startOffset };
  }

  epochAt(offset: Offset): Epoch {
    return (this.remote !== null && offset < this.localStartOffset ? this.remote : this.#log).epochAt(offset);
  }

  producer(producerId: ProducerId): ProducerState | null {
    return this.#log.producers.get(producerId, this.#clock.monotonicMs());
  }

  producers(): readonly ProducerState[] {
    return this.#log.producers.active(this.#clock.monotonicMs());
  }

  openTransaction(producerId: ProducerId): OpenTransaction | null {
    return this.#log.producers.transactions.openOf(producerId);
  }

  openTransactions(): readonly OpenTransaction[] {
    return this.#log.producers.transactions.allOpen();
  }

  read(from: Offset, maxBytes: number): RecordBatch[] | Promise<RecordBatch[]> {
    if (this.#closed !== null) throw this.#closed;
    const isTiered = this.#settings.bucket !== undefined;
    if (isTiered && from < this.localStartOffset) return this.#requireRemoteLog().read(from, maxBytes);
    if (from < this.startOffset) throw outOfRange(this, from);
    const read = this.#log.read(from, { maxBytes, upTo: this.#log.committedOffset });
    if (!isTiered || Array.isArray(read)) return read;
    // Local retention can delete the segment during the read. Retry from the remote log in that case.
    return read.catch((thrown) => from < this.localStartOffset ? this.read(from, maxBytes) : Promise.reject(thrown));
  }

  readCommitted(from: Offset, maxBytes: number, counter?: OmittedBytes): RecordBatch[] | Promise<RecordBatch[]> {
    if (this.#closed !== null) throw this.#closed;
    const isTiered = this.#settings.bucket !== undefined;
    if (isTiered && from < this.localStartOffset) {
      return this.#requireRemoteLog().readCommitted(from, maxBytes, counter);
    }
    if (from < this.startOffset) throw outOfRange(this, from);
    const read = this.#log.committed.read(from, maxBytes, counter);
    if (!isTiered || Array.isArray(read)) return read;
    return read.catch((thrown) =>
      from < this.localStartOffset ? this.readCommitted(from, maxBytes, counter) : Promise.reject(thrown)
    );
  }

  async batchForTimestamp(timestamp: TimestampMs, from = this.startOffset): Promise<RecordBatch | null> {
    if (this.#closed !== null) throw this.#closed;
    if (this.remote !== null) return await this.remote.batchForTimestamp(timestamp, from);
    return await this.#log.batchForTimestamp(timestamp, this.#log.committedOffset, from);
  }

  tailBytes(from: Offset, bytesMax: number): number {
    return from >= this.visibleHighWatermark ? 0 : this.#log.tailCache.bytesFrom(from, bytesMax);
  }

  withDeadline<Result>(work: Promise<Result>): Promise<Result> {
    if (this.members === null || !this.isLeader) return work;
    const { promise, resolve, reject } = Promise.withResolvers<Result>();
    const name = `${this.topic}-${this.partition}`;
    const onRole = (): void => {
      if (!this.isLeader) reject(new SentinelError("not_leader", `This node is no longer the leader of ${name}`));
    };
    const cancelTimer = this.#clock.after(LIMITS.clientDiskWaitMsMax, () => {
      const detail = `The storage of ${name} did not respond within ${LIMITS.clientDiskWaitMsMax} ms`;
      reject(new SentinelError("timed_out", detail));
    });
    this.onRole.add(onRole);
    work.then(resolve, reject);
    const cleanUp = (): void => {
      cancelTimer();
      this.onRole.delete(onRole);
    };
    promise.then(cleanUp, cleanUp);
    return promise;
  }

  trimBefore(offset: Offset): Promise<void> {
    // A replica that is reset or restored learns nothing about transactions below the log start offset.
    if (offset > this.lastStableOffset) return Promise.reject(outOfRange(this, offset));
    return this.#settings.bucket === undefined
      ? this.trimLocalBefore(offset)
      : this.#requireRemoteLog().trimBefore(offset);
  }

  /** Trims the local logs of all replicas. */
  trimLocalBefore(offset: Offset): Promise<void> {
    return this.#policy.trimBefore?.(offset) ?? this.#log.trimBefore(offset);
  }

  /**
   * Every replica expires its idle producers. Only the leader deletes segments; followers adopt its log start offset.
   * Tiered segments are kept until they are uploaded. If `retainedFrom` is omitted, its previous value applies.
   */
  applyRetention(nowMs: TimestampMs, retainedFrom = this.#retainedFrom): Promise<number> {
    this.#retainedFrom = this.isLeader ? retainedFrom : 0;
    if (!this.isLeader) {
      this.#log.producers.expire(this.#clock.monotonicMs());
      return Promise.resolve(0);
    }
    this.remote?.scheduleRetention();
    const wasTiered = this.#settings.bucket !== undefined;
    return this.#log.applyRetention(nowMs, (offset) => {
      const isTiered = wasTiered || this.#settings.bucket !== undefined;
      return this.trimLocalBefore(isTiered ? Math.min(offset, this.remote?.endOffset ?? 0) : offset);
    }, wasTiered ? Infinity : this.retainedFrom);
  }

  configure(settings: ReplicaSettings): void {
    this.#settings = settings;
    this.#log.configure(settings.log);
    this.#updateRemoteLog();
    // The new durability level also applies to pending appends: a stricter one needs a sync, and a weaker one can
    // acknowledge them immediately.
    this.#log.requestSync();
    this.onProgress();
  }

  confirmLeadership(): Promise<void> | null {
    return this.#policy.confirmLeadership?.() ?? null;
  }

  transferLeadershipTo(node: NodeId): boolean {
    return this.#policy.transferLeadershipTo(node);
  }

  get members(): PartitionMembers | null {
    return this.#policy.members ?? null;
  }

  get leaderMessages(): number {
    return this.#policy.leaderMessages ?? 0;
  }

  get quorumProblem(): "disk_full" | "no_voter" | null {
    return this.#log.isFull ? "disk_full" : this.#policy.isVoter === false ? "no_voter" : null;
  }

  get isSuspect(): boolean {
    return this.#policy.isSuspect ?? false;
  }

  get isCorrupt(): boolean {
    return this.#policy.isCorrupt ?? false;
  }

  setMembers(nodes: readonly NodeId[], observers?: readonly NodeId[]): void {
    if (this.#closed !== null) return;
    if (this.#policy.setMembers !== undefined) return this.#policy.setMembers(nodes, observers);
    const joined = this.#join(nodes);
    if (joined === null) return;
    // The partition was not replicated until now. The Raft group takes over committing the pending appends.
    this.#policy = joined;
    this.#subscribeToPolicy();
    this.#notifyRoleChange();
  }

  async close(reason: SentinelError): Promise<void> {
    this.#closed ??= reason;
    this.remote?.close();
    this.#policy.close();
    this.#flushTimer?.();
    this.#flushTimer = null;
    this.#idleTimer?.();
    this.#deadline.reset();
    // Pending appends are still written and acknowledged, so a shutdown loses nothing that the log can store.
    try {
      await this.#log.close();
    } finally {
      this.#rejectAll(reason);
      this.#notify();
    }
  }

  // -- Log listener -------------------------------------------------------------------------------------------------

  onProgress(): void {
    this.#policy.logAdvanced();
    this.#checkpointWhenIdle();
    if (this.#capacityWaiters.length > 0 && this.#log.pendingBytes <= LIMITS.logPendingBytesMax / 2) {
      for (const waiter of this.#capacityWaiters.splice(0)) waiter.resolve();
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
    if (!this.#deadline.unblock(committedOffset)) return;
    this.lateCommits += 1;
    this.#notifyRoleChange();
  }

  onWriteRejected(error: SentinelError): void {
    this.#policy.onWriteRejected(error);
    const { endOffset } = this.#log;
    const rejected = this.#waiters.filter((waiter) => waiter.endOffset > endOffset);
    this.#waiters = this.#waiters.filter((waiter) => waiter.endOffset <= endOffset);
    for (const waiter of rejected) {
      waiter.reject(waiter.first < endOffset ? partialAppendError(waiter, endOffset, error) : error);
    }
    for (const waiter of this.#capacityWaiters.splice(0)) waiter.resolve();
  }

  onFailure(error: SentinelError): void {
    this.#rejectAll(this.#closed ?? error);
    this.#notify();
  }

  onCorruption(error: SentinelError): void {
    if (this.#closed === null) this.#policy.onCorruption?.(error);
  }

  // -- Internals ----------------------------------------------------------------------------------------------------

  #updateRemoteLog(): void {
    if (this.#settings.bucket !== undefined && this.#closed === null) {
      this.remote ??= this.#createRemoteLog?.(this) ?? null;
    } else {
      this.remote?.close();
      this.remote = null;
    }
  }

  #requireRemoteLog(): RemoteLog {
    if (this.remote !== null) return this.remote;
    throw new SentinelError(
      "storage_error",
      `Topic ${this.topic} uses tiered storage, but this node was started without --bucket`,
    );
  }

  #subscribeToPolicy(): void {
    this.#policy.onRole = () => this.#notifyRoleChange();
    this.#policy.onLeadershipLost = (error) => {
      this.#deadline.reset();
      this.#reject(this.#waiters, error);
      for (const waiter of this.#capacityWaiters.splice(0)) waiter.resolve();
    };
  }

  #notifyRoleChange(): void {
    for (const listener of [...this.onRole]) listener();
  }

  #compactionBounds(nowMs: TimestampMs, limit: Offset = Infinity): CompactionBounds {
    const tombstonesBelow = this.#policy.beginCompaction?.() ?? Infinity;
    // Above the written offset the files may still hold records that a truncation or a reset is about to remove.
    const upTo = Math.min(this.#log.lastStableOffset, this.#log.writtenOffset, limit);
    return { nowMs, upTo, tombstonesBelow };
  }

  /** Returns the stored batch that this batch duplicates, or null if it should be appended. */
  #findDuplicate(batches: readonly RecordBatch[], owner: Owner): ProducerBatch | null {
    const batch = batches[0]!;
    if (!batch.hasProducerId || batch.isControl) return null;
    assert(
      batches.length === 1,
      () => `Producer ${batch.producerId} must append one batch at a time, got ${batches.length}`,
    );
    // A failed log cannot detect duplicates, because it does not know which batches reached the disk.
    if (this.#log.failure !== null) throw this.#log.failure;
    const verdict = this.#log.producers.check(batch, this.#clock.monotonicMs(), owner);
    if (verdict.kind === "duplicate") return verdict.original;
    if (verdict.kind === "append") return null;
    throw new SentinelError(verdict.code, `${this.topic}-${this.partition}: ${verdict.detail}`);
  }

  /** A duplicate shares the outcome of the original batch, which may be uncommitted and can still be rolled back. */
  #waitForOriginal({ baseOffset: first, lastOffset }: ProducerBatch): Promise<void> {
    const endOffset = lastOffset + 1;
    if (endOffset <= this.#log.committedOffset) return Promise.resolve();
    return new Promise((resolve, reject) => {
      // Keep the waiters sorted by end offset, the order in which they are resolved.
      let at = this.#waiters.length;
      while (at > 0 && this.#waiters[at - 1]!.endOffset > endOffset) at -= 1;
      this.#waiters.splice(at, 0, { first, endOffset, resolve, reject });
      this.#deadline.start();
    });
  }

  /** Null without replication, where an append either fails or has nowhere else to go. */
  get #awaitedOffset(): Offset | null {
    if (this.#policy instanceof LocalCommit) return null;
    if (this.#waiters.length > 0) return this.#log.committedOffset;
    return this.#capacityWaiters.length > 0 ? this.#log.writtenOffset : null;
  }

  #expire(reason: string): void {
    if (this.#log.endOffset > this.#log.committedOffset) this.#deadline.block(this.#log.endOffset, reason);
    this.#reject(this.#waiters, new SentinelError("timed_out", reason, { details: { outcome: "unknown" } }));
    this.#reject(this.#capacityWaiters, new SentinelError("storage_error", reason));
    this.#notify();
  }

  #scheduleFlush(): void {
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
    this.#reject(this.#capacityWaiters, error);
  }

  #reject(waiters: Waiter[], error: SentinelError): void {
    for (const waiter of waiters.splice(0)) waiter.reject(error);
  }

  #notify(): void {
    for (const listener of [...this.onAdvance]) listener();
  }
}

/**
 * The error for a multi-batch append whose first batches were stored. Consumers will see those, so the error must say
 * so.
 */
function partialAppendError(
  { first, endOffset }: Waiter,
  truncationOffset: Offset,
  error: SentinelError,
): SentinelError {
  const stored = truncationOffset - first;
  const detail = `Only the first ${stored} of ${endOffset - first} records were stored, at offset ${first}. ` +
    `The rest failed: ${error.message}`;
  return new SentinelError(error.code, detail, { details: { first, stored }, cause: error });
}
