/**
 * A classic consumer group as a pure machine: requests, time and the outcome of appends come in, answers and records to
 * append go out (`take`). Semantics are Kafka's (GroupMetadataManager.java, classicGroup…); what is durable is decided
 * here: an assignment or a position is answered only after its record has come back from the log.
 */
import type { ErrorCode } from "../../base/errors.ts";
import { partitionName } from "../../base/ids.ts";
import { GroupLeases, type LeasesReset } from "./lease/group_leases.ts";
import type { LeaseTotals } from "./lease/leased_partition.ts";
import {
  CONSUMER_PROTOCOL_TYPE,
  readAssignment,
  readSubscription,
  writeAssignment,
  writeSubscription,
} from "./consumer_protocol.ts";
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
  type LeaveOutcome,
  type LeavingMember,
  type MemberDescription,
  type MemberIdentity,
  type Now,
  type OffsetToCommit,
  type RequestId,
  type SyncRequest,
  type TopicPartition,
  type WriteId,
} from "./types.ts";
import { metadataOf, NO_BYTES, storedMember } from "./group_members.ts";
import { GroupOffsets, type OffsetTotals } from "./group_offsets.ts";
import { InvalidRecords } from "./invalid_records.ts";
import { GroupMembership } from "./membership.ts";
import { GroupRebalance } from "./rebalance.ts";

/** What all groups of a machine have together. */
export type GroupTotals = OffsetTotals & LeaseTotals;

export function emptyTotals(): GroupTotals {
  return { positions: 0, groupsOf: new Map(), leasedRecords: 0 };
}

/** Which topic a position is of; its id is null where it was not stored. */
export interface GroupOffset {
  readonly topic: string;
  readonly topicId: string | null;
}

export class ClassicGroup {
  readonly groupId: string;
  readonly offsets: GroupOffsets;
  readonly leases: GroupLeases;
  /** While there are any, the group's progress is unknown, so it serves neither committed offsets nor leases. */
  readonly invalidRecords = new InvalidRecords();
  readonly #settings: GroupSettings;
  readonly #outbox = new GroupEffects();
  readonly #rebalance: GroupRebalance;
  readonly #membership: GroupMembership;
  #isDeleted = false;

  constructor(groupId: string, settings: GroupSettings, totals = emptyTotals()) {
    this.groupId = groupId;
    this.offsets = new GroupOffsets(groupId, totals);
    this.leases = new GroupLeases(groupId, this.#outbox, this.offsets, totals);
    this.#settings = settings;
    this.#rebalance = new GroupRebalance(groupId, settings, this.#outbox);
    this.#membership = new GroupMembership(settings, this.#outbox, this.#rebalance);
  }

  get state(): GroupState {
    return this.#rebalance.state;
  }

  get generation(): number {
    return this.#rebalance.generation;
  }

  get protocolType(): string {
    return this.#rebalance.protocolType ?? "";
  }

  /** When `tick` is to be called, by the monotonic clock; Infinity: never. */
  get deadlineMs(): number {
    return this.#rebalance.deadlineMs;
  }

  /** Deleted, or never stored: nothing is lost when it is forgotten. */
  get isVacant(): boolean {
    if (this.#outbox.writesInFlight > 0) return false;
    if (this.#isDeleted) return true;
    const { roster, state, generation, isStored } = this.#rebalance;
    const isUnused = state === "Empty" && generation === 0 && !isStored && roster.pending.size === 0;
    return isUnused && this.offsets.isEmpty && this.leases.isEmpty && this.invalidRecords.isEmpty;
  }

  /** What is to be done, once. */
  take(): readonly GroupEffect[] {
    return this.#outbox.take();
  }

  appended(write: WriteId, failure: ErrorCode | null, now: Now): void {
    this.#outbox.appended(write, failure, now);
  }

  tick(now: Now): void {
    this.#rebalance.tick(now);
  }

  /** What the log says, record after record, before anything is asked. */
  restore(record: GroupRecord, now: Now): void {
    this.invalidRecords.supersede([record]);
    if (record.type === "offset") this.offsets.apply(record.topic, record.partition, record.value);
    else if (record.type === "group") this.#rebalance.restore(record.value, now);
    else this.leases.restore(record, now);
  }

  /**
   * Handles a stored record whose value cannot be decoded, and describes the consequence. Invalid membership is
   * discarded, because members rejoin by themselves. An invalid offset or lease is not: consumers would then skip or
   * repeat records without noticing.
   */
  restoreInvalid(tombstone: GroupRecord, now: Now): string {
    const group = `group ${JSON.stringify(this.groupId.slice(0, 100))}`;
    if (tombstone.type === "group") {
      this.#rebalance.restore(null, now);
      // The invalid record is still in the log; expiry removes it with a tombstone.
      this.#rebalance.isStored = true;
      return `The members of ${group} must rejoin; its committed offsets are kept`;
    }
    this.invalidRecords.add(tombstone);
    const commit = `an offset is committed for ${partitionName(tombstone.topic, tombstone.partition)} or `;
    return `Unless a later record replaces it, the offsets and leases of ${group} are unavailable until ` +
      `${tombstone.type === "offset" ? commit : ""}the group is deleted`;
  }

  /** Everything was restored. Members could not be heard until now: their sessions begin anew. */
  begin(now: Now): void {
    for (const member of this.#rebalance.roster.members.values()) this.#rebalance.touch(member, now);
  }

  // -- Members ------------------------------------------------------------------------------------------------------

  join(request: JoinRequest, ticket: RequestId, now: Now): void {
    if (this.leases.isHeld(now)) {
      return this.#outbox.reply(ticket, joinFailure("inconsistent_group_protocol", request.memberId));
    }
    this.#membership.join(request, ticket, now);
  }

  sync(request: SyncRequest, ticket: RequestId, now: Now): void {
    this.#membership.sync(request, ticket, now);
  }

  /** The error that a heartbeat is answered with, or null. */
  heartbeat(claim: MemberIdentity, now: Now): ErrorCode | null {
    return this.#membership.heartbeat(claim, now);
  }

  /** Each member's outcome, in the order given. A static one may leave by its instance id alone (KIP-345). */
  leave(members: readonly LeavingMember[], now: Now): LeaveOutcome[] {
    return this.#membership.leave(members, now);
  }

  /** Why no lease can be given out or acknowledged, or null: a group is used through one protocol at a time. */
  leaseFault(): ErrorCode | null {
    if (this.state === "Dead" || this.leases.isSuspended || !this.invalidRecords.isEmpty) {
      return "coordinator_unavailable";
    }
    return this.state === "Empty" ? null : "inconsistent_group_protocol";
  }

  /** Answers a request that this group does not take now. */
  refuse(ticket: RequestId, error: ErrorCode): void {
    this.#outbox.reply(ticket, done(error));
  }

  // -- Positions ----------------------------------------------------------------------------------------------------

  /** Why this commit is not taken, or null (ClassicGroup.validateOffsetCommit). */
  commitFault(claim: MemberIdentity, now: Now): ErrorCode | null {
    const { memberId, instanceId, generation } = claim;
    if (this.state === "Dead") return "coordinator_unavailable";
    if (this.leases.isHeld(now)) return "unknown_member";
    if (generation < 0 && this.state === "Empty") return null;
    if (generation < 0 && memberId === "" && instanceId === null) return "unknown_member";
    const fault = this.#rebalance.roster.claimFault(memberId, instanceId);
    if (fault !== null) return fault;
    if (generation !== this.generation) return "illegal_generation";
    return this.state === "CompletingRebalance" ? "rebalance_in_progress" : null;
  }

  commit(request: CommitRequest, ticket: RequestId, now: Now): void {
    const fault = this.commitFault(request, now);
    if (fault !== null) return this.#outbox.reply(ticket, done(fault));
    const member = this.#rebalance.roster.members.get(request.memberId);
    if (member !== undefined) this.#rebalance.touch(member, now);
    const { offsets } = request;
    if (offsets.length === 0) return this.#outbox.reply(ticket, done(null));
    this.offsets.begin(offsets);
    const leases = this.leases.reset(offsets);
    this.#outbox.append([...offsets.map((offset) => this.#offsetRecord(offset)), ...leases.records], (failure) => {
      this.offsets.settle(offsets, failure === null);
      leases.settle(failure === null);
      this.#outbox.reply(ticket, done(failure));
    });
  }

  /** Whether a member or a worker reads this topic: its positions are not to be deleted then. Not known counts as yes. */
  isSubscribedTo(topic: string, now: Now): boolean {
    if (this.leases.isHeld(now, topic)) return true;
    const topics = this.#subscribedTopics();
    return topics === null ? this.#rebalance.roster.size > 0 : topics.has(topic);
  }

  /** Deletes positions; which may go is decided before (`isSubscribedTo`). */
  deleteOffsets(partitions: readonly TopicPartition[], ticket: RequestId): void {
    this.#appendTombstones(partitions, (failure) => this.#outbox.reply(ticket, done(failure)));
  }

  /** Forgets the positions of topics that are gone. */
  forgetGone(isGone: (position: GroupOffset) => boolean): void {
    this.#forget(
      this.offsets.partitions().filter(({ topic, partition }) =>
        isGone({ topic, topicId: this.offsets.get(topic, partition)?.topicId ?? null })
      ),
    );
  }

  /** The same of a topic that was just deleted. */
  forgetTopic(topic: string): void {
    this.#forget(this.offsets.partitionsOf(topic));
  }

  /** Deletes the group with all its positions, if it has no members. */
  delete(ticket: RequestId, now: Now): void {
    if (this.state === "Dead") return this.#outbox.reply(ticket, done("unknown_group"));
    if (this.state !== "Empty" || this.leases.isHeld(now)) return this.#outbox.reply(ticket, done("group_not_empty"));
    this.#end(now, (failure) => this.#outbox.reply(ticket, done(failure)));
  }

  /** Deletes what its time has made worthless: positions, and the group when nothing of it is left (KIP-211). */
  expire(now: Now): void {
    if (this.state === "Dead" || !this.invalidRecords.isEmpty) return;
    const expired = this.offsets.expired(
      now.wallMs,
      this.#settings.offsetsRetentionMinutes * 60_000,
      ({ topic, committed }) => {
        if (this.leases.isHeld(now, topic)) return null;
        if (this.#rebalance.protocolType === null) return committed.commitTimestampMs;
        if (this.state === "Empty") return Math.max(this.#rebalance.stateTimestampMs, committed.commitTimestampMs);
        return this.state === "Stable" && !this.isSubscribedTo(topic, now) ? committed.commitTimestampMs : null;
      },
    );
    const isEnd = this.state === "Empty" && !this.leases.isHeld(now) && this.#rebalance.roster.pending.size === 0 &&
      this.#outbox.writesInFlight === 0 && expired.length === this.offsets.count;
    if (isEnd) this.#end(now, () => {});
    else if (expired.length > 0) this.#appendTombstones(expired, () => {});
  }

  // -- For people ---------------------------------------------------------------------------------------------------

  listing(now: Now): GroupListing {
    if (!this.leases.isHeld(now)) return { groupId: this.groupId, protocolType: this.protocolType, state: this.state };
    return { groupId: this.groupId, protocolType: CONSUMER_PROTOCOL_TYPE, state: "Stable" };
  }

  describe(now: Now): GroupDescription {
    const leases = this.leases.describe(now);
    const held = this.leases.heldPartitions(now);
    if (held.length > 0) return { ...this.listing(now), ...leasesAsMember(held), generation: this.generation, leases };
    const { roster, protocolName } = this.#rebalance;
    const isStable = this.state === "Stable";
    const members = [...roster.members.values()].map((member): MemberDescription => {
      const stored = storedMember(member, protocolName, isStable ? member.assignment : NO_BYTES);
      const partitions = this.protocolType === CONSUMER_PROTOCOL_TYPE ? readAssignment(stored.assignment) ?? [] : [];
      return { ...stored, subscription: isStable ? stored.subscription : NO_BYTES, partitions };
    });
    return {
      groupId: this.groupId,
      state: this.state,
      generation: this.generation,
      protocolType: this.protocolType,
      protocol: isStable ? protocolName ?? "" : "",
      leader: roster.leaderId,
      members,
      leases,
    };
  }

  assertInvariants(): void {
    this.#rebalance.assertInvariants();
    this.leases.assertInvariants();
  }

  /** Answers all that waits, at the end of this coordinator's time. */
  endWaits(error: ErrorCode): void {
    for (const member of this.#rebalance.roster.members.values()) this.#rebalance.endWaits(member, error);
  }

  // -- Records ------------------------------------------------------------------------------------------------------

  /**
   * Forgets positions that nobody can use any more. At once, since the next topic of that name must not be read from
   * there; those that are under way when their records have come.
   */
  #forget(partitions: readonly TopicPartition[]): void {
    if (partitions.length === 0) return;
    for (const { topic, partition } of partitions) this.offsets.apply(topic, partition, null);
    const leases = this.leases.reset(partitions);
    leases.settle(true);
    this.#appendTombstones(partitions, () => {}, { records: leases.records, settle: () => {} });
  }

  #subscribedTopics(): ReadonlySet<string> | null {
    const { roster, protocolName, protocolType } = this.#rebalance;
    if (protocolType !== CONSUMER_PROTOCOL_TYPE) return null;
    const topics = new Set<string>();
    for (const member of roster.members.values()) {
      const subscribed = readSubscription(metadataOf(member, protocolName ?? member.protocols[0]?.name ?? null));
      if (subscribed === null) return null;
      for (const topic of subscribed) topics.add(topic);
    }
    return topics;
  }

  #offsetRecord({ topic, partition, committed }: OffsetToCommit): GroupRecord {
    return { type: "offset", group: this.groupId, topic, partition, value: committed };
  }

  #appendTombstones(
    partitions: readonly TopicPartition[],
    then: (failure: ErrorCode | null) => void,
    leases: LeasesReset = this.leases.reset(partitions),
  ): void {
    if (partitions.length === 0) return then(null);
    const records = partitions.map((each): GroupRecord => ({
      type: "offset",
      group: this.groupId,
      ...each,
      value: null,
    }));
    this.#outbox.append([...records, ...leases.records], (failure) => {
      leases.settle(failure === null);
      if (failure === null) {
        for (const { topic, partition } of partitions) this.offsets.apply(topic, partition, null);
      }
      then(failure);
    });
  }

  /** Deletes the group. Until its tombstones are stored nobody can join it; if they are not, it is as before. */
  #end(now: Now, then: (failure: ErrorCode | null) => void): void {
    const partitions = this.offsets.partitions();
    const records = partitions.map((each): GroupRecord => ({
      type: "offset",
      group: this.groupId,
      ...each,
      value: null,
    }));
    const leases = this.leases.reset(this.leases.partitions());
    const end: GroupRecord = { type: "group", group: this.groupId, value: null };
    this.#rebalance.roster.pending.clear();
    this.#rebalance.enter("Dead", now);
    this.#outbox.append([...records, ...leases.records, ...this.invalidRecords.tombstones, end], (failure, later) => {
      leases.settle(failure === null);
      if (failure === null) {
        for (const { topic, partition } of partitions) this.offsets.apply(topic, partition, null);
        this.#isDeleted = true;
      } else this.#rebalance.enter("Empty", later);
      then(failure);
    });
  }
}

/**
 * How Kafka's tools see workers with leases: one member that has their partitions. So they show where the group stands,
 * and neither reset nor delete it meanwhile.
 */
function leasesAsMember(
  partitions: readonly TopicPartition[],
): Pick<GroupDescription, "protocol" | "leader" | "members"> {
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
