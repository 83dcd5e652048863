/**
 * The members of a group, with pending member ids, static instances and the leader. This is the data half of Kafka's
 * ClassicGroup.java; state transitions and timers are in rebalance.ts.
 *
 * Invariants (`assertInvariants`):
 * - the leader is a member, and a non-empty group has a leader once a generation has started
 * - static instance ids and static members map one-to-one
 * - no id is both pending and a member
 */
import { assert } from "../../base/assert.ts";
import type { ErrorCode } from "../../base/errors.ts";
import { LIMITS } from "../../base/limits.ts";
import type { JoinedMember, MemberProtocol, RequestId, StoredMember } from "./types.ts";

/** A member of a group. Only the owning group modifies it. */
export interface GroupMember {
  readonly memberId: string;
  readonly instanceId: string | null;
  clientId: string;
  clientHost: string;
  sessionTimeoutMs: number;
  rebalanceTimeoutMs: number;
  protocols: readonly MemberProtocol[];
  /** The assignment from the group leader for the current generation. */
  assignment: Uint8Array;
  /** When the session expires unless the member sends another request, on the monotonic clock. */
  sessionDeadlineMs: number;
  /** The member joined after the last generation started. Its pending JoinGroup does not extend its session. */
  isNew: boolean;
  /** The JoinGroup request that is waiting for the join phase to complete. */
  pendingJoin: PendingJoin | null;
  /** The SyncGroup request that is waiting for the leader's assignment. */
  pendingSync: RequestId | null;
}

export interface PendingJoin {
  readonly requestId: RequestId;
  readonly supportsSkippingAssignment: boolean;
}

/** Returns the member's metadata for `protocol`, or an empty buffer if the member does not support it. */
export function metadataOf(member: GroupMember, protocol: string | null): Uint8Array {
  return member.protocols.find(({ name }) => name === protocol)?.metadata ?? NO_BYTES;
}

export function joinedMember(member: GroupMember, protocol: string | null): JoinedMember {
  return { memberId: member.memberId, instanceId: member.instanceId, metadata: metadataOf(member, protocol) };
}

/** Whether both lists have the same protocols, order and metadata, in which case no new assignment is needed. */
export function hasSameProtocols(left: readonly MemberProtocol[], right: readonly MemberProtocol[]): boolean {
  return left.length === right.length && left.every((protocol, at) => {
    const other = right[at]!;
    return protocol.name === other.name && areEqual(protocol.metadata, other.metadata);
  });
}

export function storedMember(member: GroupMember, protocol: string | null, assignment: Uint8Array): StoredMember {
  return {
    memberId: member.memberId,
    instanceId: member.instanceId,
    clientId: member.clientId,
    clientHost: member.clientHost,
    rebalanceTimeoutMs: member.rebalanceTimeoutMs,
    sessionTimeoutMs: member.sessionTimeoutMs,
    subscription: metadataOf(member, protocol),
    assignment,
  };
}

/**
 * Rebuilds a member from its stored form. Its session restarts, because no timer ran while the coordinator was down.
 */
export function restoredMember(stored: StoredMember, protocol: string | null, nowMs: number): GroupMember {
  const { memberId, instanceId, clientId, clientHost, sessionTimeoutMs, rebalanceTimeoutMs, assignment } = stored;
  return {
    memberId,
    instanceId,
    clientId,
    clientHost,
    sessionTimeoutMs,
    rebalanceTimeoutMs,
    protocols: [{ name: protocol ?? "", metadata: stored.subscription }],
    assignment,
    sessionDeadlineMs: nowMs + sessionTimeoutMs,
    isNew: false,
    pendingJoin: null,
    pendingSync: null,
  };
}

/** The memory of a member with these protocols, without its assignment. */
export function memberBytes(protocols: readonly MemberProtocol[]): number {
  return protocols.reduce<number>(
    (sum, { name, metadata }) => sum + name.length + metadata.length,
    LIMITS.groupMemberOverheadBytes,
  );
}

export const NO_BYTES = new Uint8Array(0);

function areEqual(left: Uint8Array, right: Uint8Array): boolean {
  return left.length === right.length && left.every((byte, at) => byte === right[at]);
}

export class GroupMembers {
  readonly members = new Map<string, GroupMember>();
  /** Member ids that were issued but not yet used to join, with their expiry times. */
  readonly pending = new Map<string, number>();
  /** Static instances: instance id to member id. */
  readonly #instances = new Map<string, string>();
  /** The number of members that support each protocol. Maintained incrementally because every join checks it. */
  readonly #supporters = new Map<string, number>();
  #awaitingJoin = 0;
  #bytes = 0;
  leaderId: string | null = null;

  get size(): number {
    return this.members.size;
  }

  /** The memory of the members and pending member ids, without assignments. */
  get bytes(): number {
    return this.#bytes + this.pending.size * LIMITS.groupMemberOverheadBytes;
  }

  memberOfInstance(instanceId: string): GroupMember | undefined {
    const memberId = this.#instances.get(instanceId);
    return memberId === undefined ? undefined : this.members.get(memberId);
  }

  /** Returns the error for an unknown or fenced member, or null (ClassicGroup.validateMember). */
  validateMember(memberId: string, instanceId: string | null): ErrorCode | null {
    if (instanceId !== null) {
      const known = this.#instances.get(instanceId);
      if (known === undefined) return "unknown_member";
      if (known !== memberId) return "member_fenced";
    }
    return this.members.has(memberId) ? null : "unknown_member";
  }

  add(member: GroupMember): void {
    assert(!this.members.has(member.memberId), () => `Member ${member.memberId} is already in the group`);
    this.pending.delete(member.memberId);
    this.members.set(member.memberId, member);
    this.#countProtocols(member, 1);
    if (member.pendingJoin !== null) this.#awaitingJoin += 1;
    if (member.instanceId !== null) this.#instances.set(member.instanceId, member.memberId);
    this.leaderId ??= member.memberId;
  }

  remove(member: GroupMember): void {
    assert(this.members.delete(member.memberId), () => `Cannot remove unknown member ${member.memberId}`);
    this.#countProtocols(member, -1);
    if (member.pendingJoin !== null) this.#awaitingJoin -= 1;
    if (member.instanceId !== null) this.#instances.delete(member.instanceId);
    if (this.leaderId === member.memberId) this.leaderId = this.members.keys().next().value ?? null;
  }

  /** Gives a static member a new member id. If it was the leader, it stays the leader (KIP-345). */
  replace(old: GroupMember, memberId: string): GroupMember {
    assert(old.instanceId !== null, () => `Cannot replace non-static member ${old.memberId}`);
    const wasLeader = this.leaderId === old.memberId;
    const member: GroupMember = { ...old, memberId };
    this.remove(old);
    this.add(member);
    if (wasLeader) this.leaderId = memberId;
    return member;
  }

  setProtocols(member: GroupMember, protocols: readonly MemberProtocol[]): void {
    this.#countProtocols(member, -1);
    member.protocols = protocols;
    this.#countProtocols(member, 1);
  }

  /** Holds a JoinGroup request until the join phase completes. Returns the request that it supersedes, if any. */
  setPendingJoin(member: GroupMember, join: PendingJoin): PendingJoin | null {
    const previous = member.pendingJoin;
    if (previous === null) this.#awaitingJoin += 1;
    member.pendingJoin = join;
    return previous;
  }

  removePendingJoin(member: GroupMember): PendingJoin | null {
    const pending = member.pendingJoin;
    if (pending !== null) this.#awaitingJoin -= 1;
    member.pendingJoin = null;
    return pending;
  }

  get awaitingJoin(): number {
    return this.#awaitingJoin;
  }

  /** Whether all members have rejoined and no member id is pending. */
  get haveAllJoined(): boolean {
    return this.pending.size === 0 && this.#awaitingJoin === this.members.size;
  }

  /** The largest rebalance timeout of any member. */
  get rebalanceTimeoutMs(): number {
    // A client can send a zero or negative timeout, so wait at least 1 ms.
    let longest = 1;
    for (const member of this.members.values()) longest = Math.max(longest, member.rebalanceTimeoutMs);
    return longest;
  }

  /** Keeps the leader if it has rejoined, or else elects the first rejoined member. Returns false if there is none. */
  electJoinedLeader(): boolean {
    if (this.leaderId !== null && this.members.get(this.leaderId)?.pendingJoin != null) return true;
    for (const member of this.members.values()) {
      if (member.pendingJoin === null) continue;
      this.leaderId = member.memberId;
      return true;
    }
    return false;
  }

  /** Whether all current members support at least one of `protocols`. */
  supports(protocols: readonly MemberProtocol[]): boolean {
    return protocols.some(({ name }) => this.#isCommon(name));
  }

  /**
   * Selects the protocol for the next generation. Each member votes for its most preferred protocol among those that
   * all members support. The most votes win, and ties are broken by name. Returns null for an empty group.
   */
  selectProtocol(): string | null {
    if (this.members.size === 0) return null;
    const votes = new Map<string, number>();
    for (const member of this.members.values()) {
      const vote = member.protocols.find(({ name }) => this.#isCommon(name));
      assert(vote !== undefined, () => `Member ${member.memberId} supports no common protocol`);
      votes.set(vote.name, (votes.get(vote.name) ?? 0) + 1);
    }
    const [winner] = [...votes].sort(([leftName, left], [rightName, right]) =>
      right - left || (leftName < rightName ? -1 : leftName > rightName ? 1 : 0)
    );
    return winner![0];
  }

  assertInvariants(): void {
    const pending = [...this.members.values()].filter(({ pendingJoin }) => pendingJoin !== null).length;
    assert(pending === this.#awaitingJoin, () => `Found ${pending} pending joins, expected ${this.#awaitingJoin}`);
    assert(this.leaderId === null || this.members.has(this.leaderId), () => `Leader ${this.leaderId} is not a member`);
    for (const [instanceId, memberId] of this.#instances) {
      const instance = this.members.get(memberId)?.instanceId;
      assert(
        instance === instanceId,
        () => `Instance ${instanceId} maps to ${memberId}, whose instance id is ${instance}`,
      );
    }
    for (const member of this.members.values()) {
      assert(!this.pending.has(member.memberId), () => `${member.memberId} is both a member and pending`);
      if (member.instanceId === null) continue;
      const owner = this.#instances.get(member.instanceId);
      assert(owner === member.memberId, () => `Instance ${member.instanceId} maps to ${owner}, not ${member.memberId}`);
    }
  }

  #isCommon(protocol: string): boolean {
    return (this.#supporters.get(protocol) ?? 0) === this.members.size;
  }

  #countProtocols(member: GroupMember, step: 1 | -1): void {
    this.#bytes += step * memberBytes(member.protocols);
    // A member that lists a protocol twice counts once.
    for (const name of new Set(member.protocols.map((protocol) => protocol.name))) {
      const count = (this.#supporters.get(name) ?? 0) + step;
      if (count === 0) this.#supporters.delete(name);
      else this.#supporters.set(name, count);
    }
  }
}

/** Generates a member id in Kafka's format: the client id or instance id, followed by a random UUID. */
export function generateMemberId(prefix: string, fill: (into: Uint8Array) => void): string {
  const bytes = new Uint8Array(16);
  fill(bytes);
  bytes[6] = (bytes[6]! & 0x0f) | 0x40;
  bytes[8] = (bytes[8]! & 0x3f) | 0x80;
  const hex = [...bytes].map((byte) => byte.toString(16).padStart(2, "0")).join("");
  const parts = [hex.slice(0, 8), hex.slice(8, 12), hex.slice(12, 16), hex.slice(16, 20), hex.slice(20)];
  return `${prefix}-${parts.join("-")}`;
}
