/**
 * Computes a consumer group's target assignment, and moves each member towards it (KIP-848, CurrentAssignmentBuilder.java).
 * A member first revokes the partitions that are not in its target. It then advances to the group epoch, and receives
 * the rest of its target as other members release it.
 *
 * Safety depends only on the current assignments, so the target is not stored. Changes apply to memory immediately, and
 * `flush` appends their records as one batch.
 *
 * Invariants (`assertInvariants`):
 * - no member epoch exceeds the group epoch, which is bumped whenever the target changes
 * - a member at the group epoch is assigned only partitions of its target
 */
import { assert } from "../../../base/assert.ts";
import type { ErrorCode } from "../../../base/errors.ts";
import type { TimestampMs } from "../../../base/ids.ts";
import { CONSUMER_LIMITS } from "../../../base/consumer_group_limits.ts";
import { hasSameProtocols } from "../group_members.ts";
import type { GroupEffects, GroupRecord, GroupSettings, Now } from "../types.ts";
import { ASSIGNORS, selectAssignor } from "./assignors.ts";
import { type ConsumerMember, ConsumerMembers, newMember, type Subscription } from "./consumer_members.ts";
import { partitionOf, topicIdOf } from "./partition_keys.ts";
import {
  type ConsumerEnvironment,
  JOIN_EPOCH,
  type MemberAssignment,
  type MemberMetadata,
  type PartitionKey,
  STATIC_LEAVE_EPOCH,
  type TopicMetadata,
} from "./types.ts";

/** Why a member cannot join or change its subscription. */
export interface Rejection {
  readonly error: ErrorCode;
  readonly message: string;
}

export class Reconciler {
  readonly members = new ConsumerMembers();
  /** When the last member left. The group's record is written again then, so that its timestamp stores this. */
  emptiedMs: TimestampMs = -1;
  readonly #groupId: string;
  readonly #settings: GroupSettings;
  readonly #effects: GroupEffects;
  readonly #environment: ConsumerEnvironment;
  #epoch = 1;
  /** The subscribed topics for which the target was computed, by id. */
  #topics: ReadonlyMap<string, TopicMetadata> = new Map();
  #partitionCount = 0;
  #catalogVersion = -1;
  #isTargetStale = false;
  /** Caches `isStable` until the next record, because every offset commit reads the state of its group. */
  #isStable: boolean | null = null;
  /** The earliest time at which the target is computed again. */
  #nextAssignmentMs = -Infinity;
  /** A lower bound on all deadlines. Heartbeats extend sessions without updating it. */
  #deadlineMs = Infinity;
  #records: GroupRecord[] = [];
  /** The callbacks that wait for the latest append, or null if it is durable. */
  #waiting: (() => void)[] | null = null;

  constructor(groupId: string, settings: GroupSettings, effects: GroupEffects, environment: ConsumerEnvironment) {
    this.#groupId = groupId;
    this.#settings = settings;
    this.#effects = effects;
    this.#environment = environment;
  }

  get epoch(): number {
    return this.#epoch;
  }

  get deadlineMs(): number {
    return this.#deadlineMs;
  }

  /** Whether members, subscriptions or topics have changed since the target was computed. */
  get isTargetStale(): boolean {
    return this.#isTargetStale;
  }

  /** Whether every member has exactly its target. */
  get isStable(): boolean {
    return this.#isStable ??= [...this.members.values()].every((member) => this.isReconciled(member));
  }

  get assignor(): string {
    return selectAssignor([...this.members.values()].map(({ subscription }) => subscription.metadata.assignor));
  }

  get assignmentBytes(): number {
    return Math.max(this.#partitionCount, this.members.ownedCount) * CONSUMER_LIMITS.partitionBytes;
  }

  /** Takes over the members of a loaded or converted group, and restarts their timers. */
  start(epoch: number, members: readonly ConsumerMember[], now: Now): void {
    // A member epoch can exceed the group epoch only if the group's own record was invalid.
    this.#epoch = members.reduce((max, { assignment }) => Math.max(max, assignment.epoch), Math.max(1, epoch));
    const topics = new Map<string, TopicMetadata>();
    for (const member of members) {
      if (!this.members.canAdd(member)) {
        this.deleteRecordsOf(member.memberId);
        continue;
      }
      this.members.add(member);
      this.renewSession(member, now);
      if (member.assignment.revoking.size > 0) member.revocationDeadlineMs = this.rebalanceDeadline(member, now);
      for (const key of member.target) {
        const topicId = topicIdOf(key);
        const partitions = Math.max(partitionOf(key) + 1, topics.get(topicId)?.partitions ?? 0);
        topics.set(topicId, { name: "", topicId, partitions });
      }
    }
    this.#topics = topics;
    this.#isStable = null;
    this.#isTargetStale = true;
  }

  // -- Members ------------------------------------------------------------------------------------------------------

  /** Checks the limits for a member that joins, or that replaces `previous` or its subscription. */
  checkLimits(previous: ConsumerMember | undefined, subscription: Subscription): Rejection | null {
    const { groupConsumerMaxSize } = this.#settings;
    if (previous === undefined && this.members.size >= groupConsumerMaxSize) {
      const message = `The group has reached its limit of ${groupConsumerMaxSize} members (group.consumer.max.size)`;
      return { error: "group_full", message };
    }
    const added = subscription.topics.length - (previous?.subscription.topics.length ?? 0);
    if (added > 0 && this.members.subscriptionCount + added > CONSUMER_LIMITS.subscriptionsMax) {
      const message = `The members of a group may have ${CONSUMER_LIMITS.subscriptionsMax} topic subscriptions in ` +
        `total, and this would make it ${this.members.subscriptionCount + added}. Use fewer members or topics`;
      return { error: "group_full", message };
    }
    if (this.#environment.hasCapacity(subscription.bytes - (previous?.subscription.bytes ?? 0))) return null;
    return { error: "coordinator_unavailable", message: "The coordinator has no memory left for this group's members" };
  }

  /** Adds a member without partitions. The caller must then call `reconcile`, which stores its assignment. */
  add(memberId: string, subscription: Subscription): ConsumerMember {
    const member = newMember(memberId, subscription);
    this.members.add(member);
    this.#storeMetadata(member);
    this.#isTargetStale = true;
    return member;
  }

  /** Gives a static member's partitions and target to its replacement, for which the caller must call `reconcile`. */
  replace(old: ConsumerMember, memberId: string): ConsumerMember {
    this.members.remove(old);
    this.deleteRecordsOf(old.memberId);
    const assignment = { ...old.assignment, epoch: JOIN_EPOCH, previousEpoch: JOIN_EPOCH };
    const member = { ...newMember(memberId, old.subscription, assignment), target: old.target };
    this.members.add(member);
    this.#storeMetadata(member);
    return member;
  }

  remove(member: ConsumerMember, now: Now): void {
    this.members.remove(member);
    this.deleteRecordsOf(member.memberId);
    this.#isTargetStale = true;
    if (this.members.size > 0) return;
    this.emptiedMs = now.wallMs;
    this.storeEpoch();
    this.#topics = new Map();
    this.#partitionCount = 0;
    this.#nextAssignmentMs = -Infinity;
  }

  /** Keeps the assignment of a static member that has left, until it is replaced or its session expires. */
  suspend(member: ConsumerMember, now: Now): void {
    this.#setAssignment(member, { ...member.assignment, epoch: STATIC_LEAVE_EPOCH, revoking: new Map() });
    member.revocationDeadlineMs = Infinity;
    this.renewSession(member, now);
  }

  subscribe(member: ConsumerMember, subscription: Subscription): void {
    const before = member.subscription;
    if (subscription === before) return;
    this.members.setSubscription(member, subscription);
    if (!isSameMetadata(before.metadata, subscription.metadata)) this.#storeMetadata(member);
    if (before.metadata.assignor !== subscription.metadata.assignor) this.#isTargetStale = true;
    if (isSameList(before.topics, subscription.topics)) return;
    this.#isTargetStale = true;
    // The response must not assign a topic that the member has dropped. Running the assignor early instead would let
    // every small request cost a whole assignment.
    const topics = new Set(subscription.topics);
    const kept = [...member.target].filter((key) => {
      const name = this.#environment.topics.nameOf(topicIdOf(key));
      return name === null || topics.has(name);
    });
    if (kept.length === member.target.size) return;
    member.target = new Set(kept);
    this.#epoch += 1;
    this.storeEpoch();
  }

  // -- Assignment ---------------------------------------------------------------------------------------------------

  /** Computes the target if it is stale, at most once per assignment interval. */
  updateTarget(now: Now): void {
    const { version } = this.#environment.topics;
    if (version !== this.#catalogVersion && !this.#isTargetStale) {
      const current = this.#subscribedTopics();
      this.#isTargetStale = current.length !== this.#topics.size ||
        current.some(({ topicId, partitions }) => this.#topics.get(topicId)?.partitions !== partitions);
    }
    this.#catalogVersion = version;
    if (!this.#isTargetStale || now.monotonicMs < this.#nextAssignmentMs || this.members.size === 0) return;
    this.#nextAssignmentMs = now.monotonicMs + this.#settings.groupConsumerAssignmentIntervalMs;
    const topics = this.#subscribedTopics();
    const partitionCount = topics.reduce((sum, { partitions }) => sum + partitions, 0);
    if (!this.#environment.hasCapacity(partitionCount * CONSUMER_LIMITS.partitionBytes - this.assignmentBytes)) return;
    this.#topics = new Map(topics.map((topic) => [topic.topicId, topic]));
    this.#partitionCount = partitionCount;
    this.#isTargetStale = false;
    if (!this.#assign(topics)) return;
    this.#epoch += 1;
    this.storeEpoch();
  }

  /** Whether the member has exactly its target. */
  isReconciled({ assignment: { epoch, assigned, revoking }, target }: ConsumerMember): boolean {
    return epoch === this.#epoch && revoking.size === 0 && assigned.size === target.size;
  }

  /** Whether `reconcile` would change the member's assignment once it has revoked what it must. */
  canProgress(member: ConsumerMember): boolean {
    if (this.isReconciled(member)) return false;
    const { epoch, revoking } = member.assignment;
    return epoch !== this.#epoch || revoking.size > 0 || [...member.target].some((key) => !this.members.isOwned(key));
  }

  /** Moves a member as far towards its target as is safe. `owned` is what it consumes, or null if it did not say. */
  reconcile(member: ConsumerMember, owned: ReadonlySet<PartitionKey> | null, now: Now): void {
    if (!this.canProgress(member)) return;
    const { assignment: before, target } = member;
    const mayOwnAny = (keys: Iterable<PartitionKey>): boolean => [...keys].some((key) => owned?.has(key) ?? true);
    // A revocation is never canceled, even if the target has returned the partition, because the member has begun it.
    if (mayOwnAny(before.revoking.keys())) return;
    const assigned = new Map([...before.assigned].filter(([key]) => target.has(key)));
    const revoking = new Map([...before.assigned].filter(([key]) => !target.has(key)));
    if (mayOwnAny(revoking.keys())) {
      // A delayed heartbeat with the previous epoch must not be able to confirm this revocation.
      this.#setAssignment(member, { ...before, previousEpoch: before.epoch, assigned, revoking });
      member.revocationDeadlineMs = this.rebalanceDeadline(member, now);
      return;
    }
    const epoch = this.#epoch;
    for (const key of target) if (!this.members.isOwned(key) || before.revoking.has(key)) assigned.set(key, epoch);
    const previousEpoch = before.epoch === epoch ? before.previousEpoch : before.epoch;
    const isWaiting = assigned.size < target.size;
    this.#setAssignment(member, { epoch, previousEpoch, assigned, revoking: new Map(), isWaiting });
    member.revocationDeadlineMs = Infinity;
  }

  // -- Timers -------------------------------------------------------------------------------------------------------

  renewSession(member: ConsumerMember, now: Now): void {
    const timeoutMs = member.subscription.metadata.classic?.sessionTimeoutMs ??
      this.#settings.groupConsumerSessionTimeoutMs;
    member.sessionDeadlineMs = this.#arm(now.monotonicMs + timeoutMs);
  }

  /** Returns when the member's rebalance timeout would elapse, and ensures that `tick` is due by then. */
  rebalanceDeadline({ subscription }: ConsumerMember, now: Now): number {
    // A classic client can send a zero or negative timeout, so wait at least 1 ms.
    return this.#arm(now.monotonicMs + Math.max(1, subscription.metadata.rebalanceTimeoutMs));
  }

  /** Removes the members that have missed a deadline. */
  tick(now: Now): void {
    if (now.monotonicMs < this.#deadlineMs) return;
    this.#deadlineMs = Infinity;
    for (const member of [...this.members.values()]) {
      const deadlineMs = Math.min(member.sessionDeadlineMs, member.revocationDeadlineMs, member.rejoinDeadlineMs);
      if (deadlineMs <= now.monotonicMs) this.remove(member, now);
      else this.#arm(deadlineMs);
    }
    this.flush();
  }

  // -- Records ------------------------------------------------------------------------------------------------------

  /** Adds a record to the next batch. */
  store(record: GroupRecord): void {
    this.#records.push(record);
    this.#isStable = null;
  }

  storeEpoch(): void {
    this.store({ type: "consumerGroup", group: this.#groupId, value: { epoch: this.#epoch } });
  }

  storeMember(member: ConsumerMember): void {
    this.#storeMetadata(member);
    this.#storeAssignment(member);
  }

  deleteRecordsOf(memberId: string): void {
    this.store({ type: "consumerAssignment", group: this.#groupId, memberId, value: null });
    this.store({ type: "consumerMember", group: this.#groupId, memberId, value: null });
  }

  /**
   * Appends the pending records, and calls `onDurable` once they and all earlier ones are durable. It waits even if
   * nothing is pending, because the response to a retry must not reveal an assignment that a crash would undo.
   */
  flush(onDurable?: () => void): void {
    if (this.#records.length > 0) {
      const waiting: (() => void)[] = this.#waiting = [];
      this.#effects.appendOrReload(this.#records, () => {
        if (this.#waiting === waiting) this.#waiting = null;
        for (const callback of waiting) callback();
      });
      this.#records = [];
    }
    if (this.#waiting === null) onDurable?.();
    else if (onDurable !== undefined) this.#waiting.push(onDurable);
  }

  assertInvariants(): void {
    this.members.assertInvariants();
    assert(this.#records.length === 0, "A change to the group was not appended");
    for (const { memberId, assignment: { epoch, assigned }, target } of this.members.values()) {
      assert(epoch <= this.#epoch, () => `${memberId} has epoch ${epoch}, but the group has ${this.#epoch}`);
      assert(
        epoch < this.#epoch || [...assigned.keys()].every((key) => target.has(key)),
        () => `${memberId} has the group epoch and a partition that is not in its target`,
      );
    }
  }

  // -- Internals ----------------------------------------------------------------------------------------------------

  /** Sorted by name. A new coordinator may not know of partitions that are already assigned, so no count decreases. */
  #subscribedTopics(): TopicMetadata[] {
    return [...this.members.subscribedTopics()].sort().flatMap((name) => {
      const topic = this.#environment.topics.get(name);
      if (topic === undefined) return [];
      const { topicId } = topic;
      return { name, topicId, partitions: Math.max(topic.partitions, this.#topics.get(topicId)?.partitions ?? 0) };
    });
  }

  /** Runs the assignor, and returns whether any member's target has changed. */
  #assign(topics: readonly TopicMetadata[]): boolean {
    const members = [...this.members.values()];
    const input = members.map(({ memberId, subscription: { metadata, topics }, target }) => (
      { memberId, instanceId: metadata.instanceId, topics, target }
    ));
    let hasChanged = false;
    for (const [at, keys] of ASSIGNORS.get(this.assignor)!(input, topics).entries()) {
      const member = members[at]!;
      if (keys.length === member.target.size && keys.every((key) => member.target.has(key))) continue;
      member.target = new Set(keys);
      hasChanged = true;
    }
    return hasChanged;
  }

  #setAssignment(member: ConsumerMember, assignment: MemberAssignment): void {
    this.members.setAssignment(member, assignment);
    this.#storeAssignment(member);
  }

  #storeMetadata({ memberId, subscription }: ConsumerMember): void {
    this.store({ type: "consumerMember", group: this.#groupId, memberId, value: subscription.metadata });
  }

  #storeAssignment({ memberId, assignment }: ConsumerMember): void {
    this.store({ type: "consumerAssignment", group: this.#groupId, memberId, value: assignment });
  }

  #arm(deadlineMs: number): number {
    this.#deadlineMs = Math.min(this.#deadlineMs, deadlineMs);
    return deadlineMs;
  }
}

export function isSameList(left: readonly string[], right: readonly string[]): boolean {
  return left === right || (left.length === right.length && left.every((each, at) => each === right[at]));
}

export function isSameMetadata(left: MemberMetadata, right: MemberMetadata): boolean {
  const fields = [
    "instanceId",
    "rackId",
    "clientId",
    "clientHost",
    "topicRegex",
    "rebalanceTimeoutMs",
    "assignor",
  ] as const;
  return fields.every((field) => left[field] === right[field]) && isSameList(left.topicNames, right.topicNames) &&
    left.classic?.sessionTimeoutMs === right.classic?.sessionTimeoutMs &&
    hasSameProtocols(left.classic?.protocols ?? [], right.classic?.protocols ?? []);
}
