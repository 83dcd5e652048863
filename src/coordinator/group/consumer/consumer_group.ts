/**
 * The membership of a consumer group (KIP-848) as a pure state machine. The coordinator assigns the partitions, and each
 * member converges on its target through its own heartbeats, so a rebalance never stops the members that it does not
 * affect. A response that carries an epoch or an assignment is sent only after all of the group's changes are durable.
 */
import type { ErrorCode } from "../../../base/errors.ts";
import type { TimestampMs } from "../../../base/ids.ts";
import { CONSUMER_PROTOCOL_TYPE, writeAssignment, writeSubscription } from "../consumer_protocol.ts";
import { memberBytes } from "../group_members.ts";
import type { Membership, MembershipDescription, MembershipRecord } from "../membership.ts";
import {
  type CommitRequest,
  type GroupEffects,
  type GroupRecord,
  type GroupResult,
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
} from "../types.ts";
import { type ConsumerMember, newMember, ownedBy, subscriptionOf } from "./consumer_members.ts";
import { ConsumerHeartbeats } from "./heartbeats.ts";
import { ClassicTranslator } from "./migration.ts";
import { byTopicName, partitionKey, topicIdOf, topicPartitionsOf } from "./partition_keys.ts";
import { Reconciler, type Rejection } from "./reconciler.ts";
import type {
  ConsumerEnvironment,
  ConsumerHeartbeat,
  MemberAssignment,
  MemberMetadata,
  RegexMatches,
  TopicCatalog,
} from "./types.ts";

/**
 * The latest records of a group during the replay. Members are built only afterwards: in a compacted log, two members
 * can appear to own the same partition until the last record has been read.
 */
interface Replayed {
  epoch: number;
  /** When the group's record was written, or −1. */
  timestampMs: TimestampMs;
  /** Null stands for an invalid record. */
  readonly metadata: Map<string, MemberMetadata | null>;
  readonly assignments: Map<string, MemberAssignment | null>;
}

export class ConsumerGroup implements Membership {
  readonly type = "consumer";
  readonly protocolType = CONSUMER_PROTOCOL_TYPE;
  readonly hasPendingMembers = false;
  /** A consumer group is stored from the moment that it is created. */
  readonly isUnused = false;
  readonly #groupId: string;
  readonly #settings: GroupSettings;
  readonly #effects: GroupEffects;
  readonly #catalog: TopicCatalog;
  readonly #reconciler: Reconciler;
  readonly #heartbeats: ConsumerHeartbeats;
  readonly #classic: ClassicTranslator;
  #replayed: Replayed | null = null;
  #isDead = false;

  constructor(groupId: string, settings: GroupSettings, effects: GroupEffects, environment: ConsumerEnvironment) {
    this.#groupId = groupId;
    this.#settings = settings;
    this.#effects = effects;
    this.#catalog = environment.topics;
    this.#reconciler = new Reconciler(groupId, settings, effects, environment);
    this.#heartbeats = new ConsumerHeartbeats(settings, this.#reconciler);
    this.#classic = new ClassicTranslator(settings, this.#reconciler, environment.topics);
  }

  get state(): GroupState {
    const reconciler = this.#reconciler;
    if (this.#isDead) return "Dead";
    if (reconciler.members.size === 0) return "Empty";
    if (reconciler.isTargetStale) return "Assigning";
    return reconciler.isStable ? "Stable" : "Reconciling";
  }

  get generation(): number {
    return this.#reconciler.epoch;
  }

  get memberCount(): number {
    return this.#reconciler.members.size;
  }

  get memberBytes(): number {
    return this.#reconciler.members.bytes + this.assignmentBytes;
  }

  get assignmentBytes(): number {
    return this.#reconciler.assignmentBytes;
  }

  get deadlineMs(): number {
    return this.#reconciler.deadlineMs;
  }

  tick(now: Now): void {
    this.#reconciler.tick(now);
  }

  // -- Creating and loading -----------------------------------------------------------------------------------------

  /** Starts the group with the converted members of a classic group. It has no effects until `store` is called. */
  create(epoch: number, members: readonly ConsumerMember[], now: Now): void {
    this.#reconciler.start(epoch, members, now);
  }

  /** Returns why a heartbeat with `JOIN_EPOCH` would be rejected, or null. */
  checkJoin(request: ConsumerHeartbeat, matches: RegexMatches | null): Rejection | null {
    return this.#heartbeats.checkJoin(request, matches);
  }

  /** Stores a created group in one batch with the classic group's `tombstones` and the records of the first heartbeat. */
  store(tombstones: readonly GroupRecord[]): void {
    const reconciler = this.#reconciler;
    for (const tombstone of tombstones) reconciler.store(tombstone);
    reconciler.storeEpoch();
    for (const member of reconciler.members.values()) reconciler.storeMember(member);
  }

  restore(record: MembershipRecord): void {
    const replayed = this.#replay();
    if (record.type === "consumerGroup") {
      replayed.epoch = record.value?.epoch ?? 0;
      replayed.timestampMs = record.timestampMs ?? -1;
    } else if (record.type === "consumerMember") setOrDelete(replayed.metadata, record.memberId, record.value);
    else if (record.type === "consumerAssignment") setOrDelete(replayed.assignments, record.memberId, record.value);
  }

  restoreInvalid(tombstone: MembershipRecord): void {
    const replayed = this.#replay();
    if (tombstone.type === "consumerMember") replayed.metadata.set(tombstone.memberId, null);
    else if (tombstone.type === "consumerAssignment") replayed.assignments.set(tombstone.memberId, null);
  }

  /** The topics of the replayed assignments. An unknown one must be confirmed as deleted before `onLoaded`. */
  *replayedTopicIds(): IterableIterator<string> {
    for (const assignment of this.#replayed?.assignments.values() ?? []) {
      if (assignment !== null) yield* new Set(ownedBy(assignment).map(topicIdOf));
    }
  }

  onLoaded(now: Now): void {
    const { epoch, timestampMs, metadata, assignments } = this.#replay();
    this.#replayed = null;
    const members: ConsumerMember[] = [];
    for (const memberId of new Set([...metadata.keys(), ...assignments.keys()])) {
      const stored = metadata.get(memberId) ?? null;
      const assignment = assignments.get(memberId) ?? null;
      if (stored === null || assignment === null) {
        this.#reconciler.deleteRecordsOf(memberId);
        continue;
      }
      // Matching a pattern needs the member's permissions, so until its next heartbeat it keeps its assigned topics.
      const regexTopics = stored.topicRegex === null
        ? []
        : byTopicName(assignment.assigned.keys(), this.#catalog).map(({ topic }) => topic);
      members.push(newMember(memberId, subscriptionOf(stored, regexTopics), assignment));
    }
    this.#reconciler.start(epoch, members, now);
    if (members.length === 0) this.#reconciler.emptiedMs = timestampMs;
    this.#reconciler.updateTarget(now);
    this.#reconciler.flush();
  }

  // -- Requests -----------------------------------------------------------------------------------------------------

  consumerHeartbeat(request: ConsumerHeartbeat, matches: RegexMatches | null, requestId: RequestId, now: Now): void {
    this.#replyWhenDurable(requestId, this.#heartbeats.handle(request, matches, now));
  }

  /** The pattern that a member subscribes to, or null. */
  regexOf(memberId: string): string | null {
    return this.#reconciler.members.get(memberId)?.subscription.metadata.topicRegex ?? null;
  }

  /** An empty group becomes a classic group when a classic member joins. Otherwise `join` checks the capacity itself. */
  bytesAddedBy({ protocols }: Pick<JoinRequest, "protocols">): number {
    return this.memberCount === 0 ? memberBytes(protocols) : 0;
  }

  join(request: JoinRequest, requestId: RequestId, now: Now): void {
    if (this.#isDead) return this.#effects.reply(requestId, joinFailure("coordinator_unavailable", request.memberId));
    this.#replyWhenDurable(requestId, this.#classic.join(request, now));
  }

  sync(request: SyncRequest, requestId: RequestId, now: Now): void {
    this.#replyWhenDurable(requestId, this.#classic.sync(request, now));
  }

  heartbeat(identity: MemberIdentity, now: Now): ErrorCode | null {
    const error = this.#classic.heartbeat(identity, now);
    this.#reconciler.flush();
    return error;
  }

  leave(members: readonly LeavingMember[], now: Now): LeaveOutcome[] {
    const outcomes = members.map((leaving) => ({ ...leaving, error: this.#classic.leave(leaving, now) }));
    this.#reconciler.flush();
    return outcomes;
  }

  // -- Offsets ------------------------------------------------------------------------------------------------------

  /**
   * An older epoch is accepted for partitions that the member has owned since then (KIP-1251). Otherwise every bump of the
   * member epoch would fail the commits in flight, and abort their transactions.
   */
  validateOffsetCommit(request: CommitRequest, isTransactional: boolean): ErrorCode | null {
    const { memberId, instanceId, generation, offsets } = request;
    const { members } = this.#reconciler;
    // Before KIP-447, a transactional commit does not identify its member.
    const isAnonymous = memberId === "" && instanceId === null;
    if (generation < 0 && (members.size === 0 || (isTransactional && isAnonymous))) return null;
    const member = members.get(memberId);
    if (member === undefined) return members.ofInstance(instanceId) === undefined ? "unknown_member" : "member_fenced";
    const { epoch, assigned, revoking } = member.assignment;
    const hasOwnedSince = ({ topic, partition }: OffsetToCommit): boolean => {
      const key = partitionKey(this.#catalog.get(topic)?.topicId ?? "", partition);
      return (assigned.get(key) ?? revoking.get(key) ?? Infinity) <= generation;
    };
    if (generation > 0 && (generation === epoch || (generation < epoch && offsets.every(hasOwnedSince)))) return null;
    return isTransactional || member.subscription.metadata.classic !== null
      ? "illegal_generation"
      : "stale_member_epoch";
  }

  /** Returns the error for an OffsetFetch (v9+) that names a member, or null. */
  validateOffsetFetch(memberId: string, memberEpoch: number): ErrorCode | null {
    const member = this.#reconciler.members.get(memberId);
    if (member === undefined) return "unknown_member";
    if (member.assignment.epoch === memberEpoch) return null;
    return member.subscription.metadata.classic === null ? "stale_member_epoch" : "illegal_generation";
  }

  onOffsetCommit(memberId: string, now: Now): void {
    const member = this.#reconciler.members.get(memberId);
    if (member?.subscription.metadata.classic != null) this.#reconciler.renewSession(member, now);
  }

  isSubscribedTo(topic: string): boolean {
    return this.#reconciler.members.isSubscribedTo(topic);
  }

  retentionStartMs({ topic, committed }: OffsetToCommit): TimestampMs | null {
    return this.isSubscribedTo(topic) ? null : Math.max(this.#reconciler.emptiedMs, committed.commitTimestampMs);
  }

  // -- Describing and deleting --------------------------------------------------------------------------------------

  describe(): MembershipDescription {
    const members = [...this.#reconciler.members.values()].map((member) => this.#describeMember(member));
    return { protocol: this.#reconciler.assignor, leader: null, members };
  }

  /** The members of an Empty group were deleted when they left. */
  beginDelete(): GroupRecord[] {
    this.#isDead = true;
    return [{ type: "consumerGroup", group: this.#groupId, value: null }];
  }

  cancelDelete(): void {
    this.#isDead = false;
  }

  /** No request waits for another member. */
  failPendingRequests(): void {}

  assertInvariants(): void {
    this.#reconciler.assertInvariants();
  }

  // -- Internals ----------------------------------------------------------------------------------------------------

  #replay(): Replayed {
    return this.#replayed ??= { epoch: 0, timestampMs: -1, metadata: new Map(), assignments: new Map() };
  }

  #replyWhenDurable(requestId: RequestId, result: GroupResult): void {
    this.#reconciler.flush(() => this.#effects.reply(requestId, result));
  }

  #describeMember(member: ConsumerMember): MemberDescription {
    const { instanceId, rackId, clientId, clientHost, topicNames, topicRegex, rebalanceTimeoutMs, classic } =
      member.subscription.metadata;
    const { epoch } = member.assignment;
    const assigned = byTopicName(member.assignment.assigned.keys(), this.#catalog);
    const target = byTopicName(member.target, this.#catalog);
    const partitions = topicPartitionsOf(assigned);
    return {
      memberId: member.memberId,
      instanceId,
      clientId,
      clientHost,
      rebalanceTimeoutMs,
      sessionTimeoutMs: classic?.sessionTimeoutMs ?? this.#settings.groupConsumerSessionTimeoutMs,
      subscription: writeSubscription(topicNames),
      assignment: writeAssignment(partitions),
      partitions,
      consumer: { epoch, isClassic: classic !== null, rackId, topicNames, topicRegex, assigned, target },
    };
  }
}

function setOrDelete<Value>(map: Map<string, Value | null>, key: string, value: Value | null): void {
  if (value === null) map.delete(key);
  else map.set(key, value);
}
