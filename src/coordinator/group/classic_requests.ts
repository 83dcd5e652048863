/**
 * Handles JoinGroup, SyncGroup, Heartbeat and LeaveGroup for a classic group, according to the group's state
 * (GroupMetadataManager.java: classicGroupJoin, …Sync, …Heartbeat, …Leave).
 */
import type { ErrorCode } from "../../base/errors.ts";
import { LIMITS } from "../../base/limits.ts";
import { utf8Bytes } from "../../bytes/utf8.ts";
import {
  type GroupEffects,
  type GroupSettings,
  type GroupState,
  joinFailure,
  type JoinRequest,
  type LeaveOutcome,
  type LeavingMember,
  type MemberIdentity,
  type Now,
  type RequestId,
  syncFailure,
  type SyncRequest,
} from "./types.ts";
import { type GroupMember, hasSameProtocols, NO_BYTES } from "./group_members.ts";
import type { GroupRebalance } from "./rebalance.ts";

export class ClassicRequests {
  readonly #settings: GroupSettings;
  readonly #effects: GroupEffects;
  readonly #rebalance: GroupRebalance;
  /** The generation whose assignment is being stored. */
  #assigningGeneration = -1;

  constructor(settings: GroupSettings, effects: GroupEffects, rebalance: GroupRebalance) {
    this.#settings = settings;
    this.#effects = effects;
    this.#rebalance = rebalance;
  }

  join(request: JoinRequest, requestId: RequestId, now: Now): void {
    const error = this.#validateJoin(request);
    if (error !== null) return this.#effects.reply(requestId, joinFailure(error, request.memberId));
    // Only dynamic members get a pending id. Accepting one with an instance id could add that instance twice.
    const isPending = request.instanceId === null && this.#rebalance.memberTable.pending.has(request.memberId);
    if (request.memberId === "") this.#joinNew(request, requestId, now);
    else if (isPending) this.#add(request, request.memberId, requestId, now);
    else this.#rejoin(request, requestId, now);
  }

  sync(request: SyncRequest, requestId: RequestId, now: Now): void {
    const error = this.#validateSync(request);
    if (error !== null) return this.#effects.reply(requestId, syncFailure(error));
    const member = this.#rebalance.memberTable.members.get(request.memberId)!;
    if (this.#state === "Stable") {
      this.#rebalance.onSynced(member);
      this.#rebalance.renewSession(member, now);
      return this.#replySync(member, requestId);
    }
    if (member.pendingSync !== null) this.#effects.reply(member.pendingSync, syncFailure("rebalance_in_progress"));
    member.pendingSync = requestId;
    this.#rebalance.onSynced(member);
    if (
      this.#rebalance.memberTable.leaderId === member.memberId &&
      this.#assigningGeneration !== this.#rebalance.generation
    ) {
      this.#assign(request.assignments, now);
    }
  }

  /** Returns the error code for the Heartbeat response, or null. */
  heartbeat(identity: MemberIdentity, now: Now): ErrorCode | null {
    const error = this.#validateIdentity(identity);
    if (error !== null) return error;
    this.#rebalance.renewSession(this.#rebalance.memberTable.members.get(identity.memberId)!, now);
    return this.#state === "PreparingRebalance" ? "rebalance_in_progress" : null;
  }

  /** Returns one result per member, in request order. A static member can leave by instance id alone (KIP-345). */
  leave(members: readonly LeavingMember[], now: Now): LeaveOutcome[] {
    const outcomes = members.map((leaving) => ({ ...leaving, error: this.#leaveOne(leaving) }));
    if (outcomes.some(({ error }) => error === null)) this.#rebalance.onMemberRemoved(now);
    return outcomes;
  }

  // -- Joining ------------------------------------------------------------------------------------------------------

  #validateJoin(request: JoinRequest): ErrorCode | null {
    const { sessionTimeoutMs, memberId, protocolType, protocols } = request;
    const { groupMinSessionTimeoutMs, groupMaxSessionTimeoutMs } = this.#settings;
    if (sessionTimeoutMs < groupMinSessionTimeoutMs || sessionTimeoutMs > groupMaxSessionTimeoutMs) {
      return "invalid_session_timeout";
    }
    if (this.#state === "Dead") return "coordinator_unavailable";
    if (!this.#hasCapacityFor(memberId)) {
      this.#rebalance.memberTable.pending.delete(memberId);
      return "group_full";
    }
    if (protocolType === "" || protocols.length === 0) return "inconsistent_group_protocol";
    if (this.#state !== "Empty") {
      const { memberTable } = this.#rebalance;
      if (protocolType !== this.#rebalance.protocolType || !memberTable.supports(protocols)) {
        return "inconsistent_group_protocol";
      }
    }
    return isWithinLimits(request) ? null : "invalid_request";
  }

  #hasCapacityFor(memberId: string): boolean {
    const { memberTable } = this.#rebalance;
    if (memberId === "" && memberTable.pending.size >= LIMITS.groupPendingMembersMax) return false;
    const { groupMaxSize } = this.#settings;
    const member = memberTable.members.get(memberId);
    if (this.#state === "PreparingRebalance") {
      return (member !== undefined && member.pendingJoin !== null) || memberTable.awaitingJoin < groupMaxSize;
    }
    return member !== undefined || memberTable.size < groupMaxSize;
  }

  #joinNew(request: JoinRequest, requestId: RequestId, now: Now): void {
    const { instanceId, newMemberId } = request;
    if (instanceId !== null) {
      const known = this.#rebalance.memberTable.memberOfInstance(instanceId);
      if (known === undefined) this.#add(request, newMemberId, requestId, now);
      else this.#replaceStatic(known, request, requestId, now);
    } else if (request.requiresKnownMemberId) {
      this.#rebalance.addPendingMember(newMemberId, request.sessionTimeoutMs, now);
      this.#effects.reply(requestId, joinFailure("member_id_required", newMemberId));
    } else this.#add(request, newMemberId, requestId, now);
  }

  #add(request: JoinRequest, memberId: string, requestId: RequestId, now: Now): void {
    if (this.#rebalance.memberTable.size === 0) this.#rebalance.protocolType = request.protocolType;
    const { instanceId, clientId, clientHost, sessionTimeoutMs, rebalanceTimeoutMs, protocols } = request;
    const pendingJoin = { requestId, supportsSkippingAssignment: request.supportsSkippingAssignment };
    this.#rebalance.add({
      memberId,
      instanceId,
      clientId,
      clientHost,
      sessionTimeoutMs,
      rebalanceTimeoutMs,
      protocols,
      assignment: NO_BYTES,
      sessionDeadlineMs: Infinity,
      isNew: true,
      pendingJoin,
      pendingSync: null,
    }, now);
  }

  #rejoin(request: JoinRequest, requestId: RequestId, now: Now): void {
    const { memberTable } = this.#rebalance;
    const error = memberTable.validateMember(request.memberId, request.instanceId);
    if (error !== null) return this.#effects.reply(requestId, joinFailure(error, request.memberId));
    const member = memberTable.members.get(request.memberId)!;
    const isSame = hasSameProtocols(member.protocols, request.protocols);
    // The leader rejoins to trigger a new assignment, after partitions were added or during a cooperative rebalance.
    const needsRebalance = this.#state === "PreparingRebalance" || !isSame ||
      (this.#state === "Stable" && memberTable.leaderId === member.memberId);
    if (!needsRebalance) {
      this.#rebalance.renewSession(member, now);
      return this.#effects.reply(requestId, this.#rebalance.joinResult(member));
    }
    this.#update(member, request, requestId, now);
    this.#rebalance.startOrContinue(now);
  }

  #update(member: GroupMember, request: JoinRequest, requestId: RequestId, now: Now): void {
    this.#rebalance.memberTable.setProtocols(member, request.protocols);
    member.clientId = request.clientId;
    member.clientHost = request.clientHost;
    member.sessionTimeoutMs = request.sessionTimeoutMs;
    member.rebalanceTimeoutMs = request.rebalanceTimeoutMs;
    this.#rebalance.renewSession(member, now);
    const { supportsSkippingAssignment } = request;
    this.#rebalance.setPendingJoin(member, { requestId, supportsSkippingAssignment });
  }

  /** A static member rejoined without its member id. It keeps its place in the group under a new id (KIP-345). */
  #replaceStatic(old: GroupMember, request: JoinRequest, requestId: RequestId, now: Now): void {
    const previousLeader = this.#rebalance.memberTable.leaderId;
    this.#rebalance.failPendingRequests(old, "member_fenced");
    const before: GroupMember = { ...old };
    const member = this.#rebalance.memberTable.replace(old, request.newMemberId);
    this.#update(member, request, requestId, now);
    const staysStable = this.#state === "Stable" &&
      this.#rebalance.memberTable.selectProtocol() === this.#rebalance.protocolName;
    if (!staysStable) return this.#rebalance.startOrContinue(now);
    const { generation } = this.#rebalance;
    this.#effects.append([this.#rebalance.record(now)], (failure) => {
      if (this.#rebalance.generation !== generation || this.#state !== "Stable") return;
      if (
        this.#rebalance.memberTable.members.get(member.memberId) !== member ||
        member.pendingJoin?.requestId !== requestId
      ) {
        return;
      }
      if (failure !== null) return this.#rollBack(member, before, failure);
      this.#rebalance.memberTable.removePendingJoin(member);
      const result = this.#rebalance.joinResult(member);
      const { supportsSkippingAssignment } = request;
      const isLeader = this.#rebalance.memberTable.leaderId === member.memberId;
      // An older client would needlessly reassign if it saw itself as the leader, so report the previous leader id.
      this.#effects.reply(
        requestId,
        supportsSkippingAssignment
          ? { ...result, skipAssignment: isLeader }
          : { ...result, leader: previousLeader ?? "", members: [] },
      );
    });
  }

  /** Restores the old member id, which is still the one in the log, after the new id could not be stored. */
  #rollBack(member: GroupMember, before: GroupMember, failure: ErrorCode): void {
    this.#rebalance.failPendingRequests(member, failure);
    const restored = this.#rebalance.memberTable.replace(member, before.memberId);
    this.#rebalance.memberTable.setProtocols(restored, before.protocols);
    restored.clientId = before.clientId;
    restored.clientHost = before.clientHost;
    restored.sessionTimeoutMs = before.sessionTimeoutMs;
    restored.rebalanceTimeoutMs = before.rebalanceTimeoutMs;
  }

  // -- Syncing and leaving ------------------------------------------------------------------------------------------

  #validateIdentity(identity: MemberIdentity): ErrorCode | null {
    if (this.#state === "Dead") return "coordinator_unavailable";
    const error = this.#rebalance.memberTable.validateMember(identity.memberId, identity.instanceId);
    if (error !== null) return error;
    return identity.generation === this.#rebalance.generation ? null : "illegal_generation";
  }

  #validateSync(request: SyncRequest): ErrorCode | null {
    const error = this.#validateIdentity(request);
    if (error !== null) return error;
    const { protocolType, protocolName } = request;
    const isMismatch = (protocolType !== null && protocolType !== this.#rebalance.protocolType) ||
      (protocolName !== null && protocolName !== this.#rebalance.protocolName);
    if (isMismatch) return "inconsistent_group_protocol";
    return this.#state === "PreparingRebalance" ? "rebalance_in_progress" : null;
  }

  /** Stores the leader's assignment, and sends it to the members only after it is committed. */
  #assign(assignments: ReadonlyMap<string, Uint8Array>, now: Now): void {
    const { generation } = this.#rebalance;
    this.#assigningGeneration = generation;
    this.#effects.append([this.#rebalance.record(now, assignments)], (failure, later) => {
      if (failure === null) this.#rebalance.isStored = true;
      if (this.#state !== "CompletingRebalance" || this.#rebalance.generation !== generation) return;
      if (failure !== null) {
        this.#rebalance.failPendingSyncs(failure);
        return this.#rebalance.start(later);
      }
      this.#rebalance.transitionTo("Stable", later);
      for (const member of this.#rebalance.memberTable.members.values()) {
        member.assignment = assignments.get(member.memberId) ?? NO_BYTES;
        if (member.pendingSync === null) continue;
        this.#replySync(member, member.pendingSync);
        member.pendingSync = null;
        this.#rebalance.onSynced(member);
        this.#rebalance.renewSession(member, later);
      }
    });
  }

  #replySync(member: GroupMember, requestId: RequestId): void {
    const { protocolType, protocolName } = this.#rebalance;
    this.#effects.reply(requestId, {
      kind: "sync",
      error: null,
      protocolType,
      protocolName,
      assignment: member.assignment,
    });
  }

  #leaveOne({ memberId, instanceId }: LeavingMember): ErrorCode | null {
    const { memberTable } = this.#rebalance;
    if (this.#state === "Dead") return "coordinator_unavailable";
    if (memberId === "" && instanceId !== null) {
      const member = memberTable.memberOfInstance(instanceId);
      if (member === undefined) return "unknown_member";
      this.#rebalance.removeMember(member);
      return null;
    }
    if (memberTable.pending.delete(memberId)) return null;
    const error = memberTable.validateMember(memberId, instanceId);
    if (error === null) this.#rebalance.removeMember(memberTable.members.get(memberId)!);
    return error;
  }

  get #state(): GroupState {
    return this.#rebalance.state;
  }
}

/** Checks a member's names and metadata against the limits that bound the size of the group metadata record. */
export function isWithinLimits({ memberId, instanceId, clientId, protocolType, protocols }: JoinRequest): boolean {
  const { groupNameBytesMax, groupProtocolsMax, groupMemberBytesMax } = LIMITS;
  const names = [memberId, instanceId ?? "", clientId, protocolType, ...protocols.map(({ name }) => name)];
  if (protocols.length > groupProtocolsMax || instanceId === "") return false;
  if (names.some((name) => utf8Bytes(name) > groupNameBytesMax || !name.isWellFormed())) return false;
  return protocols.reduce((sum, { metadata }) => sum + metadata.length, 0) <= groupMemberBytesMax;
}
