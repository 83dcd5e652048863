/**
 * The membership of a classic group (JoinGroup and SyncGroup) as a pure state machine. The semantics follow Kafka's
 * GroupMetadataManager.java (classicGroup…). An assignment is acknowledged only after its record is committed to the log.
 */
import type { ErrorCode } from "../../base/errors.ts";
import type { TimestampMs } from "../../base/ids.ts";
import { ClassicRequests } from "./classic_requests.ts";
import { CONSUMER_PROTOCOL_TYPE, readAssignment, readSubscription } from "./consumer_protocol.ts";
import { memberBytes, metadataOf, NO_BYTES, storedMember } from "./group_members.ts";
import type { Membership, MembershipDescription, MembershipRecord } from "./membership.ts";
import { GroupRebalance } from "./rebalance.ts";
import type {
  CommitRequest,
  GroupEffects,
  GroupRecord,
  GroupSettings,
  GroupState,
  JoinRequest,
  LeaveOutcome,
  LeavingMember,
  MemberDescription,
  MemberIdentity,
  Now,
  OffsetToCommit,
  RequestId,
  StoredGroup,
  SyncRequest,
} from "./types.ts";

export class ClassicGroup implements Membership {
  readonly type = "classic";
  readonly #groupId: string;
  readonly #rebalance: GroupRebalance;
  readonly #requests: ClassicRequests;
  /** The size of the assignments, measured once per generation and state, because only a transition changes it. */
  #assigned = { generation: -1, state: "Empty" as GroupState, bytes: 0 };

  constructor(groupId: string, settings: GroupSettings, effects: GroupEffects) {
    this.#groupId = groupId;
    this.#rebalance = new GroupRebalance(groupId, settings, effects);
    this.#requests = new ClassicRequests(settings, effects, this.#rebalance);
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

  get memberCount(): number {
    return this.#rebalance.memberTable.size;
  }

  get memberBytes(): number {
    return this.#rebalance.memberTable.bytes + this.assignmentBytes;
  }

  get assignmentBytes(): number {
    const { generation, state, memberTable } = this.#rebalance;
    if (this.#assigned.generation !== generation || this.#assigned.state !== state) {
      let bytes = 0;
      for (const { assignment } of memberTable.members.values()) bytes += assignment.length;
      this.#assigned = { generation, state, bytes };
    }
    return this.#assigned.bytes;
  }

  bytesAddedBy({ memberId, instanceId, protocols }: Omit<JoinRequest, "newMemberId">): number {
    const { memberTable } = this.#rebalance;
    const member = instanceId === null ? memberTable.members.get(memberId) : memberTable.memberOfInstance(instanceId);
    if (member !== undefined) return memberBytes(protocols) - memberBytes(member.protocols);
    return memberBytes(protocols) - (memberTable.pending.has(memberId) ? memberBytes([]) : 0);
  }

  get deadlineMs(): number {
    return this.#rebalance.deadlineMs;
  }

  get hasPendingMembers(): boolean {
    return this.#rebalance.memberTable.pending.size > 0;
  }

  get isUnused(): boolean {
    const { state, generation, isStored } = this.#rebalance;
    return state === "Empty" && generation === 0 && !isStored && !this.hasPendingMembers;
  }

  tick(now: Now): void {
    this.#rebalance.tick(now);
  }

  restore(record: MembershipRecord, now: Now): void {
    if (record.type === "group") this.#rebalance.restore(record.value, now);
  }

  restoreInvalid(_tombstone: MembershipRecord, now: Now): void {
    this.#rebalance.restore(null, now);
    // The invalid record is still in the log; expiry removes it with a tombstone.
    this.#rebalance.isStored = true;
  }

  onLoaded(now: Now): void {
    for (const member of this.#rebalance.memberTable.members.values()) this.#rebalance.renewSession(member, now);
  }

  join(request: JoinRequest, requestId: RequestId, now: Now): void {
    this.#requests.join(request, requestId, now);
  }

  sync(request: SyncRequest, requestId: RequestId, now: Now): void {
    this.#requests.sync(request, requestId, now);
  }

  heartbeat(identity: MemberIdentity, now: Now): ErrorCode | null {
    return this.#requests.heartbeat(identity, now);
  }

  leave(members: readonly LeavingMember[], now: Now): LeaveOutcome[] {
    return this.#requests.leave(members, now);
  }

  /** Follows `validateOffsetCommit` in Kafka's ClassicGroup.java. */
  validateOffsetCommit(
    { memberId, instanceId, generation }: CommitRequest,
    isTransactional: boolean,
  ): ErrorCode | null {
    if (generation < 0 && this.state === "Empty") return null;
    // Before KIP-447, a transactional commit does not identify its member.
    if (generation < 0 && memberId === "" && instanceId === null) return isTransactional ? null : "unknown_member";
    const error = this.#rebalance.memberTable.validateMember(memberId, instanceId);
    if (error !== null) return error;
    if (generation !== this.generation) return "illegal_generation";
    return this.state === "CompletingRebalance" && !isTransactional ? "rebalance_in_progress" : null;
  }

  onOffsetCommit(memberId: string, now: Now): void {
    const member = this.#rebalance.memberTable.members.get(memberId);
    if (member !== undefined) this.#rebalance.renewSession(member, now);
  }

  /** Returns true if the members' subscriptions cannot be parsed. */
  isSubscribedTo(topic: string): boolean {
    const topics = this.#subscribedTopics();
    return topics === null ? this.#rebalance.memberTable.size > 0 : topics.has(topic);
  }

  retentionStartMs({ topic, committed }: OffsetToCommit): TimestampMs | null {
    if (this.#rebalance.protocolType === null) return committed.commitTimestampMs;
    if (this.state === "Empty") return Math.max(this.#rebalance.stateTimestampMs, committed.commitTimestampMs);
    return this.state === "Stable" && !this.isSubscribedTo(topic) ? committed.commitTimestampMs : null;
  }

  describe(): MembershipDescription {
    const { memberTable, protocolName } = this.#rebalance;
    const isStable = this.state === "Stable";
    const members = [...memberTable.members.values()].map((member): MemberDescription => {
      const stored = storedMember(member, protocolName, isStable ? member.assignment : NO_BYTES);
      const partitions = this.protocolType === CONSUMER_PROTOCOL_TYPE ? readAssignment(stored.assignment) ?? [] : [];
      return { ...stored, subscription: isStable ? stored.subscription : NO_BYTES, partitions };
    });
    return { protocol: isStable ? protocolName ?? "" : "", leader: memberTable.leaderId, members };
  }

  /** Returns the members and their assignments, or null during a rebalance or the replacement of a static member. */
  snapshot(now: Now): StoredGroup | null {
    const isSettled = this.state === "Empty" || this.state === "Stable";
    return isSettled && this.#rebalance.memberTable.awaitingJoin === 0 ? this.#rebalance.record(now).value : null;
  }

  beginDelete(now: Now): GroupRecord[] {
    this.#rebalance.memberTable.pending.clear();
    this.#rebalance.transitionTo("Dead", now);
    return [{ type: "group", group: this.#groupId, value: null }];
  }

  cancelDelete(now: Now): void {
    this.#rebalance.transitionTo("Empty", now);
  }

  failPendingRequests(error: ErrorCode): void {
    for (const member of this.#rebalance.memberTable.members.values()) {
      this.#rebalance.failPendingRequests(member, error);
    }
  }

  assertInvariants(): void {
    this.#rebalance.assertInvariants();
  }

  #subscribedTopics(): ReadonlySet<string> | null {
    const { memberTable, protocolName, protocolType } = this.#rebalance;
    if (protocolType !== CONSUMER_PROTOCOL_TYPE) return null;
    const topics = new Set<string>();
    for (const member of memberTable.members.values()) {
      const subscribed = readSubscription(metadataOf(member, protocolName ?? member.protocols[0]?.name ?? null));
      if (subscribed === null) return null;
      for (const topic of subscribed) topics.add(topic);
    }
    return topics;
  }
}
