/**
 * A group as a pure state machine: its committed and pending offsets, its leases and queue settings, and a `Membership` that
 * implements the group's protocol. Its inputs are requests, time and append results; its outputs (`drainEffects`) are
 * responses and records to append. An offset commit is acknowledged only after its record is committed to the log.
 */
import type { ErrorCode } from "../../base/errors.ts";
import { partitionName } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import type { TxnOutcome, TxnRef } from "../../base/transaction.ts";
import { emptyQueueShares, GroupLeases, type LeasesReset, type QueueShares } from "./lease/group_leases.ts";
import { ClassicGroup } from "./classic_group.ts";
import { ConsumerGroup } from "./consumer/consumer_group.ts";
import { convertMembers } from "./consumer/migration.ts";
import {
  type ConsumerEnvironment,
  type ConsumerHeartbeat,
  type ConsumerHeartbeatResult,
  heartbeatFailure,
  isConsumerRecord,
  JOIN_EPOCH,
  type RegexMatches,
} from "./consumer/types.ts";
import { CONSUMER_PROTOCOL_TYPE, writeAssignment, writeSubscription } from "./consumer_protocol.ts";
import {
  type CommitRequest,
  done,
  type GroupDescription,
  type GroupEffect,
  GroupEffects,
  type GroupListing,
  type GroupRecord,
  type GroupSettings,
  type GroupState,
  joinFailure,
  type JoinRequest,
  type MemberDescription,
  type Now,
  type OffsetToCommit,
  type RequestId,
  type SettingsPolicy,
  type TopicPartition,
  type WriteId,
} from "./types.ts";
import { GroupOffsets, type OffsetTotals } from "./group_offsets.ts";
import { InvalidRecords } from "./invalid_records.ts";
import type { GroupType, Membership, MembershipDescription, MembershipRecord } from "./membership.ts";
import { type PendingChange, PendingOffsets, recordBytesMax } from "./pending_offsets.ts";

/** Totals over all groups of one coordinator shard. */
export type GroupTotals = OffsetTotals & { readonly queues: QueueShares };

export function emptyTotals(queues = emptyQueueShares()): GroupTotals {
  return { committedOffsets: 0, groupsByTopic: new Map(), queues };
}

/** The topic of a committed offset. `topicId` is null if the record does not include it. */
export interface GroupOffset {
  readonly topic: string;
  readonly topicId: string | null;
}

const NO_TOPICS: ConsumerEnvironment = {
  topics: { version: 0, get: () => undefined, nameOf: () => null },
  hasCapacity: () => true,
};

export class Group {
  readonly groupId: string;
  readonly offsets: GroupOffsets;
  readonly pending: PendingOffsets;
  readonly leases: GroupLeases;
  /** While there are any, the group's progress is unknown, so it serves neither committed offsets nor leases. */
  readonly invalidRecords = new InvalidRecords();
  readonly #settings: GroupSettings;
  readonly #effects = new GroupEffects();
  readonly #environment: ConsumerEnvironment;
  #membership: Membership;
  #isDeleted = false;

  constructor(groupId: string, settings: GroupSettings, totals = emptyTotals(), environment = NO_TOPICS) {
    this.groupId = groupId;
    this.offsets = new GroupOffsets(groupId, totals);
    this.pending = new PendingOffsets(groupId);
    this.leases = new GroupLeases(groupId, settings, this.#effects, this.offsets, totals.queues);
    this.#settings = settings;
    this.#environment = environment;
    this.#membership = this.#newClassicGroup();
  }

  get membership(): Membership {
    return this.#membership;
  }

  /** The membership if this is a consumer group (KIP-848), or else null. */
  get consumerGroup(): ConsumerGroup | null {
    return this.#membership instanceof ConsumerGroup ? this.#membership : null;
  }

  get state(): GroupState {
    return this.#membership.state;
  }

  get isQueue(): boolean {
    return this.state === "Empty" && !this.leases.isEmpty;
  }

  /** When `tick` must next be called, on the monotonic clock, or Infinity if no timer is due. */
  get deadlineMs(): number {
    return this.#membership.deadlineMs;
  }

  /** Whether the group was deleted or never stored, so that it can be dropped from memory. */
  get isRemovable(): boolean {
    if (this.#effects.writesInFlight > 0) return false;
    if (this.#isDeleted) return true;
    return this.#membership.isUnused && this.offsets.isEmpty && this.pending.isEmpty && this.leases.isEmpty &&
      this.invalidRecords.isEmpty;
  }

  /** Returns and clears the pending effects. */
  drainEffects(): readonly GroupEffect[] {
    return this.#effects.drain();
  }

  appended(write: WriteId, failure: ErrorCode | null, now: Now): void {
    this.#effects.appended(write, failure, now);
  }

  tick(now: Now): void {
    this.#membership.tick(now);
  }

  /** Replays one record from the log. All records are replayed before the first request. */
  restore(record: GroupRecord, now: Now): void {
    this.invalidRecords.supersede([record]);
    if (record.type === "offset") this.offsets.apply(record.topic, record.partition, record.value);
    else if (record.type === "group" || isConsumerRecord(record)) this.#restoreMembership(record, now);
    else if (record.type === "pending offsets") this.pending.restore(record);
    else this.leases.restore(record, now);
  }

  /**
   * Handles a stored record whose value cannot be decoded, and describes the consequence. Invalid membership is
   * discarded, because members rejoin by themselves. An invalid offset or lease is not: consumers would then skip or
   * repeat records without noticing.
   */
  restoreInvalid(tombstone: GroupRecord, now: Now): string {
    const group = `group ${JSON.stringify(this.groupId.slice(0, 100))}`;
    if (tombstone.type === "group" || isConsumerRecord(tombstone)) {
      this.#adoptTypeOf(tombstone);
      this.#membership.restoreInvalid(tombstone, now);
      return `The members of ${group} must rejoin; its committed offsets are kept`;
    }
    this.invalidRecords.add(tombstone);
    const commit = tombstone.type === "offset"
      ? `an offset is committed for ${partitionName(tombstone.topic, tombstone.partition)} or `
      : "";
    return `Unless a later record replaces it, the offsets and leases of ${group} are unavailable until ` +
      `${commit}the group is deleted`;
  }

  /** Called after the replay. */
  onLoaded(now: Now): void {
    this.#membership.onLoaded(now);
  }

  // -- Members ------------------------------------------------------------------------------------------------------

  join(request: JoinRequest, requestId: RequestId, now: Now): void {
    if (this.leases.hasSettings || this.leases.isHeld(now)) {
      return this.#effects.reply(requestId, joinFailure("inconsistent_group_protocol", request.memberId));
    }
    if (this.consumerGroup?.state === "Empty" && request.memberId === "") this.#becomeClassic(now);
    this.#membership.join(request, requestId, now);
  }

  /** Handles a valid ConsumerGroupHeartbeat. A join converts a classic group. */
  consumerHeartbeat(request: ConsumerHeartbeat, matches: RegexMatches | null, requestId: RequestId, now: Now): void {
    const failure = request.memberEpoch === JOIN_EPOCH ? this.#admitConsumer(request, matches, now) : null;
    const group = this.consumerGroup;
    if (failure === null && group !== null) group.consumerHeartbeat(request, matches, requestId, now);
    else this.#effects.reply(requestId, failure ?? heartbeatFailure("unknown_member"));
  }

  /**
   * Returns why leases cannot be acquired or acknowledged, or null. A group uses either members or leases, never both.
   */
  validateLeaseRequest(): ErrorCode | null {
    if (this.state === "Dead" || this.leases.isSuspended || !this.invalidRecords.isEmpty) {
      return "coordinator_unavailable";
    }
    if (this.state !== "Empty") return "inconsistent_group_protocol";
    return this.pending.isEmpty ? null : "coordinator_unavailable";
  }

  /** Fails a request with `error`. */
  reject(requestId: RequestId, error: ErrorCode): void {
    this.#effects.reply(requestId, done(error));
  }

  // -- Offsets ------------------------------------------------------------------------------------------------------

  /** Returns the error for an invalid offset commit, or null. */
  validateOffsetCommit(request: CommitRequest, isTransactional: boolean, now: Now): ErrorCode | null {
    if (this.state === "Dead") return "coordinator_unavailable";
    if (this.leases.isHeld(now)) return "unknown_member";
    return this.#membership.validateOffsetCommit(request, isTransactional);
  }

  commit(request: CommitRequest, requestId: RequestId, now: Now): void {
    const error = this.validateOffsetCommit(request, false, now);
    if (error !== null) return this.#effects.reply(requestId, done(error));
    this.#membership.onOffsetCommit(request.memberId, now);
    const { offsets } = request;
    if (offsets.length === 0) return this.#effects.reply(requestId, done(null));
    if (!this.#canSupersede(offsets)) return this.reject(requestId, "too_large");
    this.#appendOffsets(offsets, this.pending.supersede(offsets), requestId);
  }

  /** Whether a member or a worker consumes this topic, in which case its offsets must not be deleted. */
  isSubscribedTo(topic: string, now: Now): boolean {
    if (this.leases.isHeld(now, topic) || this.leases.queue?.settings?.topics.includes(topic)) return true;
    return this.#membership.isSubscribedTo(topic);
  }

  /** Deletes committed offsets. The caller must check `isSubscribedTo` first. */
  deleteOffsets(partitions: readonly TopicPartition[], requestId: RequestId): void {
    if (!this.#canSupersede(partitions)) return this.reject(requestId, "too_large");
    this.#appendTombstones(partitions, (failure) => this.#effects.reply(requestId, done(failure)));
  }

  /** Removes the committed offsets of deleted topics. */
  removeDeletedTopicOffsets(isTopicDeleted: (offset: GroupOffset) => boolean): void {
    this.#removePending(({ topic, committed }) => isTopicDeleted({ topic, topicId: committed.topicId }));
    this.#removeOffsets(
      this.offsets.partitions().filter(({ topic, partition }) =>
        isTopicDeleted({ topic, topicId: this.offsets.get(topic, partition)?.topicId ?? null })
      ),
    );
  }

  /** Removes the committed offsets of a topic that was just deleted. */
  onTopicDeleted(topic: string): void {
    this.#removePending((offset) => offset.topic === topic);
    this.#removeOffsets(this.offsets.partitionsOf(topic));
  }

  /**
   * Deletes the group and its committed offsets. Fails if it has members or pending offsets. A queue with settings is
   * deleted even if it has active leases, but only if `settingsPolicy` allows it. Any other group must have none.
   */
  delete(requestId: RequestId, now: Now, settingsPolicy: SettingsPolicy = "keep"): void {
    if (this.state === "Dead") return this.#effects.reply(requestId, done("unknown_group"));
    if (!this.pending.isEmpty) return this.reject(requestId, "group_not_empty");
    if (this.leases.hasSettings && this.state === "Empty") {
      if (settingsPolicy !== "delete") {
        return this.reject(requestId, settingsPolicy === "keep" ? "group_not_empty" : "forbidden_group");
      }
      return this.leases.whenIdle((later) => {
        if (this.state === "Dead") return this.reject(requestId, "unknown_group");
        if (!this.pending.isEmpty) return this.reject(requestId, "group_not_empty");
        this.#deleteGroup(later, (failure) => this.#effects.reply(requestId, done(failure)));
      }, now);
    }
    if (this.state !== "Empty" || this.leases.isHeld(now)) {
      return this.#effects.reply(requestId, done("group_not_empty"));
    }
    this.#deleteGroup(now, (failure) => this.#effects.reply(requestId, done(failure)));
  }

  /** Deletes expired offsets, and deletes the group once it is empty and has no offsets left (KIP-211). */
  expire(now: Now): void {
    if (this.state === "Dead" || !this.invalidRecords.isEmpty || this.leases.hasSettings) return;
    if (!this.pending.isEmpty) return;
    const expired = this.offsets.expired(
      now.wallMs,
      this.#settings.offsetsRetentionMinutes * 60_000,
      (offset) => this.leases.isHeld(now, offset.topic) ? null : this.#membership.retentionStartMs(offset),
    );
    const shouldDelete = this.state === "Empty" && !this.leases.isHeld(now) &&
      !this.#membership.hasPendingMembers &&
      this.#effects.writesInFlight === 0 && expired.length === this.offsets.count;
    if (shouldDelete) this.#deleteGroup(now, () => {});
    else if (expired.length > 0) this.#appendTombstones(expired, () => {});
  }

  // -- Transactions -------------------------------------------------------------------------------------------------

  /** The transactions that have pending offsets or pinned leases. */
  get openTransactions(): TxnRef[] {
    return [...[...this.pending.transactions].map(({ ref }) => ref), ...this.leases.pinningTransactions];
  }

  /** Stores pending offsets. The member is validated now, because it may have been fenced while `ref` was verified. */
  commitTransactional(ref: TxnRef, request: CommitRequest, requestId: RequestId, now: Now): void {
    const error = this.validateOffsetCommit(request, true, now);
    if (error !== null || request.offsets.length === 0) return this.#effects.reply(requestId, done(error));
    // The batch that commits the transaction must never be too large, because it is retried forever.
    const bytes = this.pending.bytes + recordBytesMax(this.groupId + ref.transactionalId, request.offsets);
    if (Math.max(bytes, this.#leaseTombstoneBytes) > LIMITS.pendingOffsetsBytesMax) {
      return this.reject(requestId, "too_large");
    }
    this.#append([], this.pending.add(ref, request.offsets), () => this.#effects.reply(requestId, done(null)));
  }

  /** Applies a transaction's outcome to its pending offsets or pinned leases. Responds after an fsync in any case. */
  completeTransaction(ref: TxnRef, outcome: TxnOutcome, requestId: RequestId, now: Now): void {
    const completeOffsets = (): void => {
      const change = this.pending.complete(ref, outcome);
      this.#appendOffsets(change.committed, change, requestId);
    };
    if (this.pending.has(ref) || this.leases.isEmpty) return completeOffsets();
    const isPinned = this.leases.isPinnedBy(ref);
    if (this.state === "Dead" || this.leases.isSuspended || (isPinned && !this.invalidRecords.isEmpty)) {
      return this.reject(requestId, "coordinator_unavailable");
    }
    this.leases.unpin(ref, outcome, now, (failure) => {
      // Without pins, the leases may have had nothing to append.
      if (failure === null && !isPinned) completeOffsets();
      else this.#effects.reply(requestId, done(failure));
    });
  }

  // -- Listing and describing ---------------------------------------------------------------------------------------

  listing(now: Now): GroupListing {
    const { type, protocolType, state } = this.#membership;
    if (!this.leases.isHeld(now)) {
      return { groupId: this.groupId, protocolType, state, ...type !== "classic" && { type } };
    }
    return { groupId: this.groupId, protocolType: CONSUMER_PROTOCOL_TYPE, state: "Stable" };
  }

  describe(now: Now): GroupDescription {
    const leases = this.leases.describe(now);
    const held = this.leases.heldPartitions(now);
    const queue = this.isQueue ? { isQueue: true as const } : {};
    const members = held.length > 0 ? leasesAsMember(held) : this.#membership.describe();
    return { ...this.listing(now), ...members, generation: this.#membership.generation, leases, ...queue };
  }

  assertInvariants(): void {
    this.#membership.assertInvariants();
    this.leases.assertInvariants();
  }

  // -- Group types --------------------------------------------------------------------------------------------------

  /** Returns null if the member may join, and converts a classic group only then. Otherwise returns the response. */
  #admitConsumer(request: ConsumerHeartbeat, matches: RegexMatches | null, now: Now): ConsumerHeartbeatResult | null {
    const classic = this.#membership;
    const group = `Group ${JSON.stringify(this.groupId.slice(0, 100))}`;
    if (this.state === "Dead") return heartbeatFailure("coordinator_unavailable", `${group} is being deleted`);
    if (this.leases.hasSettings || this.leases.isHeld(now)) {
      return heartbeatFailure("unknown_group", `${group} is a queue of HTTP workers. Use another group.id`);
    }
    const checkJoin = (joined: ConsumerGroup): ConsumerHeartbeatResult | null => {
      const rejection = joined.checkJoin(request, matches);
      return rejection && heartbeatFailure(rejection.error, rejection.message);
    };
    if (!(classic instanceof ClassicGroup)) return checkJoin(this.consumerGroup!);
    const stored = classic.snapshot(now);
    const members = classic.memberCount > 0 && this.#settings.groupConsumerMigrationPolicy === "disabled"
      ? "group.consumer.migration.policy is disabled"
      : stored && convertMembers(this.groupId, stored, this.#environment);
    if (members === null) return heartbeatFailure("coordinator_loading", `${group} is converted after its rebalance`);
    if (typeof members === "string") {
      const message = `${group} is a classic group and cannot be converted online, because ${members}. Stop its ` +
        "members first, or use group.protocol=classic";
      return heartbeatFailure("unknown_group", message);
    }
    const converted = this.#newConsumerGroup();
    converted.create(classic.generation, members, now);
    const failure = checkJoin(converted);
    if (failure !== null) return failure;
    this.#membership = converted;
    converted.store(classic.isUnused ? [] : classic.beginDelete(now));
    return null;
  }

  /** An empty group adopts the protocol of the next member. Its generations continue from the group epoch. */
  #becomeClassic(now: Now): void {
    const { protocolType, generation } = this.#membership;
    const value = { protocolType, generation, protocol: null, leader: null, stateTimestampMs: now.wallMs, members: [] };
    const record = { type: "group", group: this.groupId, value } as const;
    this.#effects.appendOrReload([...this.#membership.beginDelete(now), record], () => {});
    this.#restoreMembership(record, now);
  }

  /** The type of a group is that of its latest record with a value. A conversion deletes all records of the old type. */
  #restoreMembership(record: MembershipRecord, now: Now): void {
    if (record.value !== null) this.#adoptTypeOf(record);
    if (typeOf(record) !== this.#membership.type) return;
    if (record.type === "consumerGroup" && record.value === null) this.#membership = this.#newClassicGroup();
    else this.#membership.restore(record, now);
  }

  #adoptTypeOf(record: MembershipRecord): void {
    const type = typeOf(record);
    if (type === this.#membership.type) return;
    this.#membership = type === "classic" ? this.#newClassicGroup() : this.#newConsumerGroup();
  }

  #newClassicGroup(): ClassicGroup {
    return new ClassicGroup(this.groupId, this.#settings, this.#effects);
  }

  #newConsumerGroup(): ConsumerGroup {
    return new ConsumerGroup(this.groupId, this.#settings, this.#effects, this.#environment);
  }

  // -- Records ------------------------------------------------------------------------------------------------------

  /** Appends `records` in one batch with a change to the pending offsets, which may be empty. */
  #append(
    records: readonly GroupRecord[],
    pending: PendingChange,
    onComplete: (failure: ErrorCode | null) => void,
  ): void {
    if (pending.records.length === 0) return this.#effects.append(records, onComplete);
    const onDurable = (): void => {
      pending.onDurable();
      onComplete(null);
    };
    this.#effects.appendOrReload([...records, ...pending.records], onDurable, true);
  }

  #appendOffsets(offsets: readonly OffsetToCommit[], pending: PendingChange, requestId: RequestId): void {
    this.offsets.beginCommit(offsets);
    const leases = this.leases.reset(offsets);
    this.#append([...offsets.map((offset) => this.#offsetRecord(offset)), ...leases.records], pending, (failure) => {
      this.offsets.completeCommit(offsets, failure === null);
      leases.settle(failure === null);
      this.#effects.reply(requestId, done(failure));
    });
  }

  /** A batch that changes pending offsets reloads the whole shard if it is too large, so that is checked first. */
  #canSupersede(partitions: readonly TopicPartition[]): boolean {
    return this.pending.isEmpty || recordBytesMax(this.groupId, partitions) <= LIMITS.pendingOffsetsBytesMax;
  }

  /** An upper bound on the size of the tombstones of all leases. It cannot grow while offsets are pending. */
  get #leaseTombstoneBytes(): number {
    let bytes = 0;
    for (const leased of this.leases.all()) bytes += (leased.unfinished + 1) * recordBytesMax(this.groupId, [leased]);
    return bytes;
  }

  #removePending(isSelected: (offset: OffsetToCommit) => boolean): void {
    const change = this.pending.remove(isSelected);
    if (change.records.length > 0) this.#append([], change, () => {});
  }

  /**
   * Removes the offsets of a deleted topic from memory immediately, so that a new topic with the same name does not
   * inherit them. In-flight commits are removed when the tombstones are committed.
   */
  #removeOffsets(partitions: readonly TopicPartition[]): void {
    if (partitions.length === 0) return;
    for (const { topic, partition } of partitions) this.offsets.apply(topic, partition, null);
    const leases = this.leases.reset(partitions);
    leases.settle(true);
    this.#appendTombstones(partitions, () => {}, { records: leases.records, settle: () => {} });
  }

  #offsetRecord({ topic, partition, committed }: OffsetToCommit): GroupRecord {
    return { type: "offset", group: this.groupId, topic, partition, value: committed };
  }

  #appendTombstones(
    partitions: readonly TopicPartition[],
    onComplete: (failure: ErrorCode | null) => void,
    leases: LeasesReset = this.leases.reset(partitions),
  ): void {
    if (partitions.length === 0) return onComplete(null);
    const records = partitions.map((each): GroupRecord => ({
      type: "offset",
      group: this.groupId,
      ...each,
      value: null,
    }));
    this.#append([...records, ...leases.records], this.pending.supersede(partitions), (failure) => {
      leases.settle(failure === null);
      if (failure === null) {
        for (const { topic, partition } of partitions) this.offsets.apply(topic, partition, null);
      }
      onComplete(failure);
    });
  }

  /**
   * Deletes the group. It rejects joins while the tombstones are in flight, and returns to Empty if the write fails.
   */
  #deleteGroup(now: Now, onComplete: (failure: ErrorCode | null) => void): void {
    const partitions = this.offsets.partitions();
    const records = partitions.map((each): GroupRecord => ({
      type: "offset",
      group: this.groupId,
      ...each,
      value: null,
    }));
    const leases = this.leases.resetAll();
    const membership = this.#membership.beginDelete(now);
    this.#effects.append(
      [...records, ...leases.records, ...this.invalidRecords.tombstones, ...membership],
      (failure, later) => {
        leases.settle(failure === null);
        if (failure === null) {
          for (const { topic, partition } of partitions) this.offsets.apply(topic, partition, null);
          this.#isDeleted = true;
        } else this.#membership.cancelDelete(later);
        onComplete(failure);
      },
    );
  }
}

function typeOf(record: MembershipRecord): GroupType {
  return record.type === "group" ? "classic" : "consumer";
}

/**
 * Presents all lease workers to Kafka's tools as one member that owns their partitions. The tools then show the group's
 * progress, and do not reset or delete the group while it is in use.
 */
function leasesAsMember(
  partitions: readonly TopicPartition[],
): MembershipDescription {
  const member: MemberDescription = {
    memberId: "leases",
    instanceId: null,
    clientId: "http",
    clientHost: "/http",
    rebalanceTimeoutMs: -1,
    sessionTimeoutMs: -1,
    subscription: writeSubscription([...new Set(partitions.map(({ topic }) => topic))]),
    assignment: writeAssignment(partitions),
    partitions,
  };
  return { protocol: "lease", leader: member.memberId, members: [member] };
}
