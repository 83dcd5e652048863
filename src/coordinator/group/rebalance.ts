/**
 * The rebalance protocol of a classic group (GroupMetadataManager.java): which members to wait for, how long, and which
 * to evict. A pure state machine: time is passed in, and effects go to `GroupEffects`.
 *
 * Empty → PreparingRebalance (awaiting joins) → CompletingRebalance (awaiting the leader's assignment) → Stable. The
 * last two return to PreparingRebalance when a member joins, leaves or changes. A group without members becomes Empty.
 *
 * Invariants (`assertInvariants`):
 * - the generation never decreases
 * - a JoinGroup is pending only during the join phase, or while a static member's new id is being stored
 * - a SyncGroup is pending only in CompletingRebalance
 * - Empty and Dead have no members; CompletingRebalance and Stable have members and a protocol
 */
import { assert } from "../../base/assert.ts";
import { LIMITS } from "../../base/limits.ts";
import type { ErrorCode } from "../../base/errors.ts";
import {
  type GroupEffects,
  type GroupRecord,
  type GroupSettings,
  type GroupState,
  joinFailure,
  type JoinResult,
  type Now,
  type StoredGroup,
  syncFailure,
} from "./types.ts";
import {
  type GroupMember,
  GroupMembers,
  joinedMember,
  NO_BYTES,
  type PendingJoin,
  restoredMember,
  storedMember,
} from "./group_members.ts";

/** The initial rebalance delay, during which an empty group waits for more members (KIP-134). */
interface InitialDelay {
  /** How much longer the delay can be extended. */
  remainingMs: number;
  /** A member joined during the current delay, so the delay is extended again. */
  hasNewMember: boolean;
}

/** The state after a group tombstone. */
const NO_GROUP: StoredGroup = {
  protocolType: "",
  generation: 0,
  protocol: null,
  leader: null,
  stateTimestampMs: -1,
  members: [],
};

export class GroupRebalance {
  readonly memberTable = new GroupMembers();
  readonly #groupId: string;
  readonly #settings: GroupSettings;
  readonly #effects: GroupEffects;
  #state: GroupState = "Empty";
  #stateTimestampMs = -1;
  #generation = 0;
  protocolType: string | null = null;
  /** The log contains a metadata record for this group, so deleting the group requires a tombstone. */
  isStored = false;
  #protocolName: string | null = null;
  #initial: InitialDelay | null = null;
  #joinDeadlineMs = Infinity;
  #syncDeadlineMs = Infinity;
  /** The members that have not sent SyncGroup for this generation. */
  readonly #unsynced = new Set<string>();
  /**
   * A lower bound on all deadlines. Heartbeats extend sessions without updating it, so it can be early but never late.
   */
  #deadlineMs = Infinity;

  constructor(groupId: string, settings: GroupSettings, effects: GroupEffects) {
    this.#groupId = groupId;
    this.#settings = settings;
    this.#effects = effects;
  }

  get state(): GroupState {
    return this.#state;
  }

  /** The wall-clock time of the last state change, or −1 if there was none. */
  get stateTimestampMs(): number {
    return this.#stateTimestampMs;
  }

  get generation(): number {
    return this.#generation;
  }

  get protocolName(): string | null {
    return this.#protocolName;
  }

  /** The latest time at which `tick` must be called. */
  get deadlineMs(): number {
    return this.#deadlineMs;
  }

  transitionTo(state: GroupState, now: Now): void {
    this.#state = state;
    this.#stateTimestampMs = now.wallMs;
  }

  /** Restores the stored group metadata. Null resets the group to its initial state. */
  restore(value: StoredGroup | null, now: Now): void {
    const stored = value ?? NO_GROUP;
    this.isStored = value !== null;
    for (const member of [...this.memberTable.members.values()]) this.memberTable.remove(member);
    this.#state = stored.members.length === 0 ? "Empty" : "Stable";
    this.#stateTimestampMs = stored.stateTimestampMs;
    this.#generation = stored.generation;
    this.protocolType = stored.protocolType === "" ? null : stored.protocolType;
    this.#protocolName = stored.protocol;
    for (const member of stored.members) {
      this.memberTable.add(restoredMember(member, stored.protocol, now.monotonicMs));
      this.#arm(now.monotonicMs + member.sessionTimeoutMs);
    }
    if (stored.leader !== null && this.memberTable.members.has(stored.leader)) {
      this.memberTable.leaderId = stored.leader;
    }
  }

  /** Restarts a member's session timer. */
  renewSession(member: GroupMember, now: Now): void {
    this.#expireAfter(member, member.sessionTimeoutMs, now);
  }

  /** Registers a pending member id, which expires unless a member joins with it within the session timeout. */
  addPendingMember(memberId: string, sessionTimeoutMs: number, now: Now): void {
    const deadlineMs = now.monotonicMs + sessionTimeoutMs;
    this.memberTable.pending.set(memberId, deadlineMs);
    this.#arm(deadlineMs);
  }

  /** Adds a new member with a pending JoinGroup. */
  add(member: GroupMember, now: Now): void {
    this.memberTable.add(member);
    // Limit how long a new member waits for the rebalance. The client will have given up by then.
    this.#expireAfter(member, LIMITS.groupNewMemberJoinMsMax, now);
    if (this.#initial !== null) this.#initial.hasNewMember = true;
    this.startOrContinue(now);
  }

  /**
   * Holds a JoinGroup until the join phase completes. An earlier one from the member fails with REBALANCE_IN_PROGRESS.
   */
  setPendingJoin(member: GroupMember, join: PendingJoin): void {
    const previous = this.memberTable.setPendingJoin(member, join);
    if (previous !== null) {
      this.#effects.reply(previous.requestId, joinFailure("rebalance_in_progress", member.memberId));
    }
  }

  /** Starts a rebalance, or tries to complete the join phase of the current one. */
  startOrContinue(now: Now): void {
    if (this.#state === "PreparingRebalance") this.maybeComplete(now);
    else this.start(now);
  }

  start(now: Now): void {
    const isInitial = this.#state === "Empty";
    this.failPendingSyncs("rebalance_in_progress");
    this.#syncDeadlineMs = Infinity;
    this.transitionTo("PreparingRebalance", now);
    const { groupInitialRebalanceDelayMs } = this.#settings;
    if (isInitial) {
      const remainingMs = Math.max(0, this.memberTable.rebalanceTimeoutMs - groupInitialRebalanceDelayMs);
      this.#initial = { remainingMs, hasNewMember: false };
      this.#armJoin(now.monotonicMs + groupInitialRebalanceDelayMs);
      return;
    }
    this.#initial = null;
    this.#armJoin(now.monotonicMs + this.memberTable.rebalanceTimeoutMs);
    this.maybeComplete(now);
  }

  maybeComplete(now: Now): void {
    if (this.#state === "PreparingRebalance" && this.#initial === null && this.memberTable.haveAllJoined) {
      this.#completeJoin(now);
    }
  }

  /** Removes a member and fails its pending requests. The caller must trigger the resulting rebalance. */
  removeMember(member: GroupMember): void {
    this.failPendingRequests(member, "unknown_member");
    this.#unsynced.delete(member.memberId);
    this.memberTable.remove(member);
  }

  /** Fails a member's pending JoinGroup and SyncGroup requests. */
  failPendingRequests(member: GroupMember, error: ErrorCode): void {
    const { pendingSync } = member;
    const pendingJoin = this.memberTable.removePendingJoin(member);
    member.pendingSync = null;
    if (pendingJoin !== null) this.#effects.reply(pendingJoin.requestId, joinFailure(error, member.memberId));
    if (pendingSync !== null) this.#effects.reply(pendingSync, syncFailure(error));
  }

  onMemberRemoved(now: Now): void {
    if (this.#state === "Stable" || this.#state === "CompletingRebalance") this.start(now);
    else this.maybeComplete(now);
  }

  /** Fails all pending SyncGroup requests, because their assignment has been abandoned. */
  failPendingSyncs(error: ErrorCode): void {
    if (this.#state !== "CompletingRebalance") return;
    for (const member of this.memberTable.members.values()) {
      member.assignment = NO_BYTES;
      if (member.pendingSync === null) continue;
      this.#effects.reply(member.pendingSync, syncFailure(error));
      member.pendingSync = null;
    }
  }

  /** Records that a member has sent SyncGroup for this generation. */
  onSynced(member: GroupMember): void {
    this.#unsynced.delete(member.memberId);
    if (this.#state === "Stable" && this.#unsynced.size === 0) this.#syncDeadlineMs = Infinity;
  }

  /**
   * Builds the JoinGroup result for the current generation. Only the leader gets the member list, to compute the
   * assignment.
   */
  joinResult(member: GroupMember): JoinResult {
    const isLeader = this.memberTable.leaderId === member.memberId;
    const members = isLeader
      ? [...this.memberTable.members.values()].map((each) => joinedMember(each, this.#protocolName))
      : [];
    return {
      kind: "join",
      error: null,
      memberId: member.memberId,
      generation: this.#generation,
      protocolType: this.protocolType,
      protocolName: this.#protocolName,
      leader: this.memberTable.leaderId ?? "",
      members,
      skipAssignment: false,
    };
  }

  /** Builds the group metadata record, with the assignments in `assigned` or else the current ones. */
  record(now: Now, assigned?: ReadonlyMap<string, Uint8Array>): GroupRecord & { type: "group" } {
    const members = [...this.memberTable.members.values()].map((member) =>
      storedMember(
        member,
        this.#protocolName,
        assigned === undefined ? member.assignment : assigned.get(member.memberId) ?? NO_BYTES,
      )
    );
    const value: StoredGroup = {
      protocolType: this.protocolType ?? "",
      generation: this.#generation,
      protocol: this.#protocolName,
      leader: this.memberTable.leaderId,
      stateTimestampMs: now.wallMs,
      members,
    };
    return { type: "group", group: this.#groupId, value };
  }

  tick(now: Now): void {
    const nowMs = now.monotonicMs;
    if (nowMs < this.#deadlineMs) return;
    const { pending } = this.memberTable;
    const expired = [...pending].filter(([, deadlineMs]) => deadlineMs <= nowMs);
    for (const [memberId] of expired) pending.delete(memberId);
    if (expired.length > 0) this.maybeComplete(now);
    this.#expireMembers(now);
    if (this.#joinDeadlineMs <= nowMs) this.#onJoinDeadline(now);
    if (this.#syncDeadlineMs <= nowMs) this.#onSyncDeadline(now);
    this.#deadlineMs = Math.min(this.#joinDeadlineMs, this.#syncDeadlineMs);
    for (const deadlineMs of pending.values()) this.#arm(deadlineMs);
    for (const { sessionDeadlineMs } of this.memberTable.members.values()) this.#arm(sessionDeadlineMs);
  }

  assertInvariants(): void {
    this.memberTable.assertInvariants();
    const { size } = this.memberTable;
    const state = this.#state;
    if (state === "Empty" || state === "Dead") assert(size === 0, () => `A group in ${state} has ${size} members`);
    if (state === "CompletingRebalance" || state === "Stable") {
      assert(size > 0 && this.#protocolName !== null, () => `A group in ${state} has ${size} members`);
    }
    for (const { memberId, pendingSync } of this.memberTable.members.values()) {
      assert(
        pendingSync === null || state === "CompletingRebalance",
        () => `${memberId} has a pending sync in ${state}`,
      );
    }
  }

  // -- Internals ----------------------------------------------------------------------------------------------------

  #completeJoin(now: Now): void {
    this.#joinDeadlineMs = Infinity;
    this.#initial = null;
    for (const member of [...this.memberTable.members.values()]) {
      // A static member may return with the same instance id, so only its session timeout removes it.
      if (member.pendingJoin === null && member.instanceId === null) this.removeMember(member);
    }
    if (this.memberTable.size > 0 && !this.memberTable.electJoinedLeader()) {
      this.#armJoin(now.monotonicMs + this.memberTable.rebalanceTimeoutMs);
      return;
    }
    this.#generation += 1;
    this.#unsynced.clear();
    this.#protocolName = this.memberTable.selectProtocol();
    if (this.memberTable.size === 0) {
      this.transitionTo("Empty", now);
      // No request waits for this write. If it fails, the next load restores the old members, and their sessions
      // expire.
      this.#effects.append([this.record(now)], (failure) => {
        if (failure === null) this.isStored = true;
      });
      return;
    }
    this.transitionTo("CompletingRebalance", now);
    for (const member of this.memberTable.members.values()) {
      this.#unsynced.add(member.memberId);
      member.isNew = false;
      const pendingJoin = this.memberTable.removePendingJoin(member);
      if (pendingJoin === null) continue;
      this.#effects.reply(pendingJoin.requestId, this.joinResult(member));
      this.renewSession(member, now);
    }
    this.#syncDeadlineMs = now.monotonicMs + this.memberTable.rebalanceTimeoutMs;
    this.#arm(this.#syncDeadlineMs);
  }

  #expireMembers(now: Now): void {
    for (const member of [...this.memberTable.members.values()]) {
      if (member.sessionDeadlineMs > now.monotonicMs) continue;
      // Evicting an earlier member may have triggered a rebalance that already removed this one.
      if (this.memberTable.members.get(member.memberId) !== member) continue;
      const hasPendingRequest = member.pendingJoin !== null || member.pendingSync !== null;
      if (hasPendingRequest && !member.isNew) {
        this.renewSession(member, now);
        continue;
      }
      this.removeMember(member);
      this.onMemberRemoved(now);
    }
  }

  #onJoinDeadline(now: Now): void {
    const initial = this.#initial;
    if (initial !== null && initial.hasNewMember && initial.remainingMs > 0) {
      const delayMs = Math.min(this.#settings.groupInitialRebalanceDelayMs, initial.remainingMs);
      initial.hasNewMember = false;
      initial.remainingMs -= delayMs;
      this.#armJoin(now.monotonicMs + delayMs);
      return;
    }
    this.#completeJoin(now);
  }

  /** Evicts the members that joined this generation but never sent SyncGroup. */
  #onSyncDeadline(now: Now): void {
    this.#syncDeadlineMs = Infinity;
    const missing = [...this.memberTable.members.values()].filter(({ memberId }) => this.#unsynced.has(memberId));
    if (missing.length === 0) return;
    for (const member of missing) this.removeMember(member);
    this.start(now);
  }

  #armJoin(deadlineMs: number): void {
    this.#joinDeadlineMs = deadlineMs;
    this.#arm(deadlineMs);
  }

  #expireAfter(member: GroupMember, delayMs: number, now: Now): void {
    member.sessionDeadlineMs = now.monotonicMs + delayMs;
    this.#arm(member.sessionDeadlineMs);
  }

  #arm(deadlineMs: number): void {
    this.#deadlineMs = Math.min(this.#deadlineMs, deadlineMs);
  }
}
