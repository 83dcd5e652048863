/**
 * The members of a consumer group, indexed by instance id, partition and topic.
 *
 * Invariants (`assertInvariants`):
 * - a partition is assigned to or pending revocation by at most one member
 * - static instance ids and static members map one-to-one
 */
import { assert } from "../../../base/assert.ts";
import { CONSUMER_LIMITS } from "../../../base/consumer_group_limits.ts";
import { memberBytes } from "../group_members.ts";
import { JOIN_EPOCH, type MemberAssignment, type MemberMetadata, type PartitionKey } from "./types.ts";

/** What a member subscribes to. It is replaced as a whole. */
export interface Subscription {
  readonly metadata: MemberMetadata;
  /** The topics that match `metadata.topicRegex`. They are not stored. */
  readonly regexTopics: readonly string[];
  /** The union of `metadata.topicNames` and `regexTopics`. */
  readonly topics: readonly string[];
  /** An estimate of the member's memory, without its partitions. */
  readonly bytes: number;
}

export interface ConsumerMember {
  readonly memberId: string;
  subscription: Subscription;
  assignment: MemberAssignment;
  /** The partitions that the member should have at the group epoch. They are not stored. */
  target: ReadonlySet<PartitionKey>;
  /** The member is removed at the earliest of these times, on the monotonic clock. Infinity means not set. */
  sessionDeadlineMs: number;
  revocationDeadlineMs: number;
  /** For a classic member that must send JoinGroup or SyncGroup. */
  rejoinDeadlineMs: number;
}

export const NO_ASSIGNMENT: MemberAssignment = {
  epoch: JOIN_EPOCH,
  previousEpoch: JOIN_EPOCH,
  assigned: new Map(),
  revoking: new Map(),
  isWaiting: false,
};

export function subscriptionOf(metadata: MemberMetadata, regexTopics: readonly string[] = []): Subscription {
  const { topicNames, topicRegex, rackId, classic } = metadata;
  const topics = regexTopics.length === 0 ? topicNames : [...new Set([...topicNames, ...regexTopics])];
  let bytes = memberBytes(classic?.protocols ?? []) + (topicRegex?.length ?? 0) + (rackId?.length ?? 0);
  for (const name of topicNames) bytes += name.length;
  return { metadata, regexTopics, topics, bytes: bytes + topics.length * CONSUMER_LIMITS.subscriptionOverheadBytes };
}

/** Returns a member whose target is its current assignment, with no timer running. */
export function newMember(memberId: string, subscription: Subscription, assignment = NO_ASSIGNMENT): ConsumerMember {
  const deadlines = { sessionDeadlineMs: Infinity, revocationDeadlineMs: Infinity, rejoinDeadlineMs: Infinity };
  return { memberId, subscription, assignment, target: new Set(assignment.assigned.keys()), ...deadlines };
}

export function ownedBy({ assigned, revoking }: MemberAssignment): PartitionKey[] {
  return [...assigned.keys(), ...revoking.keys()];
}

export class ConsumerMembers {
  readonly #members = new Map<string, ConsumerMember>();
  readonly #instances = new Map<string, ConsumerMember>();
  /** The partitions that are assigned or pending revocation. */
  readonly #owned = new Set<PartitionKey>();
  /** The number of subscribers of each topic name. */
  readonly #subscribers = new Map<string, number>();
  #subscriptionCount = 0;
  #bytes = 0;

  get size(): number {
    return this.#members.size;
  }

  /** The memory of the members, without their partitions. */
  get bytes(): number {
    return this.#bytes;
  }

  /** The number of pairs of a member and a topic that it subscribes to. */
  get subscriptionCount(): number {
    return this.#subscriptionCount;
  }

  get ownedCount(): number {
    return this.#owned.size;
  }

  get(memberId: string): ConsumerMember | undefined {
    return this.#members.get(memberId);
  }

  ofInstance(instanceId: string | null): ConsumerMember | undefined {
    return instanceId === null ? undefined : this.#instances.get(instanceId);
  }

  values(): IterableIterator<ConsumerMember> {
    return this.#members.values();
  }

  subscribedTopics(): IterableIterator<string> {
    return this.#subscribers.keys();
  }

  isSubscribedTo(topic: string): boolean {
    return this.#subscribers.has(topic);
  }

  isOwned(key: PartitionKey): boolean {
    return this.#owned.has(key);
  }

  /** Whether the member's id, instance id and partitions are all unused. */
  canAdd({ memberId, subscription, assignment }: ConsumerMember): boolean {
    if (this.#members.has(memberId) || this.ofInstance(subscription.metadata.instanceId) !== undefined) return false;
    const owned = ownedBy(assignment);
    return new Set(owned).size === owned.length && !owned.some((key) => this.#owned.has(key));
  }

  add(member: ConsumerMember): void {
    assert(this.canAdd(member), () => `Member ${member.memberId} conflicts with another member of the group`);
    this.#members.set(member.memberId, member);
    const { instanceId } = member.subscription.metadata;
    if (instanceId !== null) this.#instances.set(instanceId, member);
    this.#count(member.subscription, 1);
    for (const key of ownedBy(member.assignment)) this.#owned.add(key);
  }

  remove(member: ConsumerMember): void {
    assert(this.#members.delete(member.memberId), () => `Cannot remove unknown member ${member.memberId}`);
    const { instanceId } = member.subscription.metadata;
    if (instanceId !== null) this.#instances.delete(instanceId);
    this.#count(member.subscription, -1);
    for (const key of ownedBy(member.assignment)) this.#owned.delete(key);
  }

  setSubscription(member: ConsumerMember, subscription: Subscription): void {
    const { instanceId } = member.subscription.metadata;
    assert(subscription.metadata.instanceId === instanceId, "A member's instance id cannot change");
    this.#count(member.subscription, -1);
    member.subscription = subscription;
    this.#count(subscription, 1);
  }

  setAssignment(member: ConsumerMember, assignment: MemberAssignment): void {
    for (const key of ownedBy(member.assignment)) this.#owned.delete(key);
    member.assignment = assignment;
    for (const key of ownedBy(assignment)) {
      assert(!this.#owned.has(key), () => `Partition ${key} of ${member.memberId} already has an owner`);
      this.#owned.add(key);
    }
  }

  assertInvariants(): void {
    const members = [...this.#members.values()];
    const owned = members.flatMap(({ assignment }) => ownedBy(assignment));
    assert(owned.length === this.#owned.size, () => `${this.#owned.size} partitions have ${owned.length} owners`);
    assert(owned.every((key) => this.#owned.has(key)), "An owned partition is missing from the index");
    const statics = members.filter(({ subscription }) => subscription.metadata.instanceId !== null);
    assert(statics.length === this.#instances.size, "The static members do not match the instance ids");
  }

  #count({ topics, bytes }: Subscription, step: 1 | -1): void {
    this.#bytes += step * bytes;
    this.#subscriptionCount += step * topics.length;
    for (const topic of topics) {
      const count = (this.#subscribers.get(topic) ?? 0) + step;
      if (count === 0) this.#subscribers.delete(topic);
      else this.#subscribers.set(topic, count);
    }
  }
}
