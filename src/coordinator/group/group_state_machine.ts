/**
 * The groups of one `__consumer_offsets` partition while this node leads it. Feeds requests, timers and append results
 * to the pure `Group` state machines and executes their effects. A response that reports a change is sent only
 * after the change is committed to the log.
 *
 * - A generation that was not stored with its assignment can be reused after a crash. No member owned partitions in it.
 * - A commit must name an existing partition. The offsets of a topic are deleted with the topic, or at the next load.
 *   Offsets committed to an empty group are retained from the time of the commit, whereas Kafka counts from when the
 *   last member left.
 * - A native client joins with protocol type `consumer` and protocol `range` in Kafka's encoding, so it can share a
 *   group with Kafka consumers. The group leader computes the assignment on the client.
 */
import { assert } from "../../base/assert.ts";
import { asSentinelError, type ErrorCode, type SentinelError } from "../../base/errors.ts";
import type { Owner } from "../../base/fair_share.ts";
import { randomUuid } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import type { TxnOutcome, TxnRef } from "../../base/transaction.ts";
import type { InternalLog } from "../runtime/internal_log.ts";
import { type Cancel, type Clock, timeBoundsOf } from "../../platform/clock.ts";
import type { Random } from "../../platform/random.ts";
import type { CoordinatorStateMachine } from "../runtime/coordinator_shard.ts";
import { emptyTotals, Group, type GroupOffset, type GroupTotals } from "./group.ts";
import type { QueueShares } from "./lease/group_leases.ts";
import { emptyCharge, type GroupCharge, type GroupShares } from "./group_shares.ts";
import {
  done,
  type DoneResult,
  type GroupEffect,
  type GroupRecord,
  type GroupResult,
  type GroupSettings,
  joinFailure,
  type JoinRequest,
  type JoinResult,
  type LeaveOutcome,
  type LeavingMember,
  type MemberIdentity,
  type Now,
  type OwnedGroupRecord,
  type RequestId,
  syncFailure,
  type SyncRequest,
  type SyncResult,
} from "./types.ts";
import { generateMemberId } from "./group_members.ts";
import {
  type ConsumerHeartbeat,
  type ConsumerHeartbeatResult,
  heartbeatFailure,
  JOIN_EPOCH,
  type RegexMatches,
  type TopicCatalog,
} from "./consumer/types.ts";

export interface GroupStateMachineOptions {
  readonly clock: Clock;
  readonly random: Random;
  readonly settings: GroupSettings;
  readonly catalog: TopicCatalog;
  /** Whether a loaded offset belongs to a deleted topic. A crash can occur between deleting a topic and its offsets. */
  readonly isTopicDeleted: (offset: GroupOffset) => boolean;
  /** Resolves once the metadata is recent enough for `isTopicDeleted` to be reliable for these topics. */
  readonly confirmDeletedTopics: (topicIds: Iterable<string>) => Promise<void>;
  /** Shared by all state machines of the node. */
  readonly shares: GroupShares;
  readonly queueShares?: QueueShares;
  /** Called when the state machine starts serving requests. */
  readonly onLoaded?: (machine: GroupStateMachine) => void;
}

/** A group with its timer. */
interface Entry {
  readonly group: Group;
  readonly charge: GroupCharge;
  timer: Cancel | null;
  timerMs: number;
}

/** A request that is awaiting its response. */
interface PendingRequest {
  readonly respond: (result: GroupResult) => void;
  readonly fail: (error: ErrorCode) => void;
}

export class GroupStateMachine implements CoordinatorStateMachine<GroupRecord> {
  readonly totals: GroupTotals;
  /** Called when this state machine is unloaded, because another node or a newer state machine took over its groups. */
  readonly unloadListeners = new Set<() => void>();
  readonly #options: GroupStateMachineOptions;
  readonly #log: Pick<InternalLog<GroupRecord>, "append">;
  readonly #entries = new Map<string, Entry>();
  readonly #pendingRequests = new Map<RequestId, PendingRequest>();
  readonly #groupsWithPending = new Set<string>();
  #nextRequestId: RequestId = 1;
  #isStopping = false;
  #isUnloaded = false;

  constructor(log: Pick<InternalLog<GroupRecord>, "append">, options: GroupStateMachineOptions) {
    this.#log = log;
    this.#options = options;
    this.totals = emptyTotals(options.queueShares);
  }

  get isUnloaded(): boolean {
    return this.#isUnloaded;
  }

  get size(): number {
    return this.#entries.size;
  }

  /** The groups that are not Dead, in creation order. */
  *groups(): IterableIterator<Group> {
    for (const { group } of this.#entries.values()) if (group.state !== "Dead") yield group;
  }

  get(groupId: string): Group | undefined {
    return this.#entries.get(groupId)?.group;
  }

  join(groupId: string, request: Omit<JoinRequest, "newMemberId">): Promise<JoinResult> {
    const { memberId, instanceId, clientId, owner = null } = request;
    const fail = (error: ErrorCode): JoinResult => joinFailure(error, memberId);
    if (this.#isStopping) return Promise.resolve(fail("not_coordinator"));
    // Only a new member creates a group. If the member has an id and the group is missing, the group was deleted.
    const entry = memberId === "" ? this.#getOrCreate(groupId, owner) : this.#entries.get(groupId) ?? "unknown_member";
    if (typeof entry === "string") return Promise.resolve(fail(entry));
    const { shares } = this.#options;
    shares.adopt(entry.charge, entry.group, owner);
    if (shares.check("memberBytes", entry.charge.owner, entry.group.membership.bytesAddedBy(request)) !== null) {
      // Removes the group if it was just created.
      this.#processEffects(entry);
      return Promise.resolve(fail("coordinator_unavailable"));
    }
    const newMemberId = memberId === ""
      ? generateMemberId(instanceId ?? clientId, (into) => this.#options.random.fill(into))
      : memberId;
    // Copy the metadata so that it does not keep the whole request frame in memory.
    const protocols = request.protocols.map(({ name, metadata }) => ({ name, metadata: metadata.slice() }));
    return this.#submit(entry, fail, (requestId, now) => {
      entry.group.join({ ...request, protocols, newMemberId }, requestId, now);
    });
  }

  sync(groupId: string, request: SyncRequest): Promise<SyncResult> {
    const error = this.#isStopping ? "not_coordinator" : validateAssignments(request);
    if (error !== null) return Promise.resolve(syncFailure(error));
    const entry = this.#entries.get(groupId);
    if (entry === undefined) return Promise.resolve(syncFailure("unknown_member"));
    let addedBytes = -entry.group.membership.assignmentBytes;
    for (const { length } of request.assignments.values()) addedBytes += length;
    if (this.#options.shares.check("memberBytes", entry.charge.owner, addedBytes) !== null) {
      return Promise.resolve(syncFailure("coordinator_unavailable"));
    }
    const assignments = new Map([...request.assignments].map(([memberId, bytes]) => [memberId, bytes.slice()]));
    return this.#submit(
      entry,
      syncFailure,
      (requestId, now) => entry.group.membership.sync({ ...request, assignments }, requestId, now),
    );
  }

  heartbeat(groupId: string, identity: MemberIdentity): ErrorCode | null {
    const entry = this.#entries.get(groupId);
    if (entry === undefined) return "unknown_member";
    const result = entry.group.membership.heartbeat(identity, this.now);
    this.#processEffects(entry);
    return result;
  }

  leave(groupId: string, members: readonly LeavingMember[]): LeaveOutcome[] {
    const entry = this.#entries.get(groupId);
    if (entry === undefined) return members.map((member) => ({ ...member, error: "unknown_member" }));
    const outcomes = entry.group.membership.leave(members, this.now);
    this.#processEffects(entry);
    return outcomes;
  }

  /**
   * Handles a valid ConsumerGroupHeartbeat. If the group is missing, as after a restore from tiered storage, a member gets
   * `unknown_member` and rejoins. Kafka's GROUP_ID_NOT_FOUND would be fatal to the Java client.
   */
  consumerHeartbeat(
    groupId: string,
    request: ConsumerHeartbeat,
    matches: RegexMatches | null,
  ): Promise<ConsumerHeartbeatResult> {
    if (this.#isStopping) return Promise.resolve(heartbeatFailure("not_coordinator"));
    const { owner = null } = request;
    const entry = request.memberEpoch === JOIN_EPOCH
      ? this.#getOrCreate(groupId, owner)
      : this.#entries.get(groupId) ?? "unknown_member";
    if (typeof entry === "string") return Promise.resolve(heartbeatFailure(entry));
    this.#options.shares.adopt(entry.charge, entry.group, owner);
    const memberId = request.memberId || randomUuid((into) => this.#options.random.fill(into));
    return this.#submit(entry, heartbeatFailure, (requestId, now) => {
      entry.group.consumerHeartbeat({ ...request, memberId }, matches, requestId, now);
    });
  }

  /** Returns null if the group may add offsets of this weight. `owner` applies if the group has no owner yet. */
  checkOffsetCapacity(groupId: string, owner: Owner, weight: number): SentinelError | null {
    return this.#options.shares.check("offsets", this.#entries.get(groupId)?.charge.owner ?? owner, weight);
  }

  /**
   * Runs `operation` on the group. Creates a missing group if `createIfMissing` is set. A group without an owner is given
   * to `owner`.
   */
  change(
    groupId: string,
    createIfMissing: boolean,
    operation: (group: Group, requestId: RequestId, now: Now) => void,
    owner: Owner = null,
  ): Promise<DoneResult> {
    if (this.#isUnloaded) return Promise.resolve(done("not_coordinator"));
    const entry = createIfMissing ? this.#getOrCreate(groupId, owner) : this.#entries.get(groupId) ?? "unknown_group";
    if (typeof entry === "string") return Promise.resolve(done(entry));
    this.#options.shares.adopt(entry.charge, entry.group, owner);
    return this.#submit(entry, done, (requestId, now) => operation(entry.group, requestId, now));
  }

  /** See `Group.completeTransaction`. The limit on groups does not apply, because a missing group is not kept. */
  completeTransaction(groupId: string, ref: TxnRef, outcome: TxnOutcome): Promise<DoneResult> {
    if (!this.#isUnloaded) this.#loadedGroup(groupId);
    return this.change(
      groupId,
      false,
      (group, requestId, now) => group.completeTransaction(ref, outcome, requestId, now),
    );
  }

  /** Deletes a deleted topic's committed and pending offsets from every group. */
  onTopicDeleted(topic: string): void {
    for (const groupId of new Set([...this.totals.groupsByTopic.get(topic) ?? [], ...this.#groupsWithPending])) {
      const entry = this.#entries.get(groupId);
      if (entry === undefined) continue;
      entry.group.onTopicDeleted(topic);
      this.#processEffects(entry);
    }
  }

  /** Deletes expired offsets and groups. */
  expire(): void {
    const time = timeBoundsOf(this.#options.clock);
    if (time === null) return;
    const now = { ...this.now, wallMs: time.earliestMs };
    for (const entry of [...this.#entries.values()]) {
      entry.group.expire(now);
      this.#processEffects(entry);
    }
  }

  get now(): Now {
    const { clock } = this.#options;
    return { monotonicMs: clock.monotonicMs(), wallMs: clock.nowMs() };
  }

  // -- Lifecycle ----------------------------------------------------------------------------------------------------

  restore(record: OwnedGroupRecord): void {
    this.#loadedGroup(record.group).restore(record, this.now);
    // Nothing is charged before `onLoaded`. The tombstone of a group means that a later one may have another owner.
    const { charge } = this.#entries.get(record.group)!;
    const isGroupTombstone = (record.type === "group" || record.type === "consumerGroup") && record.value === null;
    charge.owner = isGroupTombstone ? null : record.chargedTo ?? charge.owner;
  }

  restoreInvalid(tombstone: GroupRecord): string {
    return this.#loadedGroup(tombstone.group).restoreInvalid(tombstone, this.now);
  }

  prepare(): Promise<void> {
    return this.#options.confirmDeletedTopics(this.#topicIds());
  }

  *#topicIds(): IterableIterator<string> {
    for (const { group } of this.#entries.values()) {
      const pending = [...group.pending.transactions].flatMap(({ offsets }) => offsets);
      for (const { committed: { topicId } } of [...group.offsets.committed(), ...pending]) {
        if (topicId !== null) yield topicId;
      }
      yield* group.consumerGroup?.replayedTopicIds() ?? [];
    }
  }

  onLoaded(): void {
    for (const entry of [...this.#entries.values()]) {
      entry.group.onLoaded(this.now);
      entry.group.removeDeletedTopicOffsets(this.#options.isTopicDeleted);
      this.#processEffects(entry);
    }
    this.#options.onLoaded?.(this);
  }

  /** Fails pending and future JoinGroup and SyncGroup requests. Offset commits are accepted until the log closes. */
  stop(): void {
    this.#isStopping = true;
    for (const entry of [...this.#entries.values()]) {
      entry.group.membership.failPendingRequests("not_coordinator");
      this.#processEffects(entry);
      entry.timer?.();
      entry.timer = null;
      entry.timerMs = Infinity;
    }
  }

  /** An in-flight append may or may not be committed. The next coordinator finds out when it replays the log. */
  onUnloaded(): void {
    this.#isUnloaded = true;
    for (const { timer, charge, group } of this.#entries.values()) {
      timer?.();
      this.#options.shares.update(charge, null);
      group.leases.unload();
    }
    this.#entries.clear();
    const waiting = [...this.#pendingRequests.values()];
    this.#pendingRequests.clear();
    for (const { fail } of waiting) fail("not_coordinator");
    for (const listener of [...this.unloadListeners]) listener();
  }

  // -- Internals ----------------------------------------------------------------------------------------------------

  #createEntry(groupId: string): Entry {
    const { settings, shares, catalog: topics } = this.#options;
    const charge = emptyCharge();
    const hasCapacity = (bytes: number): boolean => shares.check("memberBytes", charge.owner, bytes) === null;
    const group = new Group(groupId, settings, this.totals, { topics, hasCapacity });
    return { group, charge, timer: null, timerMs: Infinity };
  }

  /** Stored groups are loaded even if they exceed the limit on groups. */
  #loadedGroup(groupId: string): Group {
    let entry = this.#entries.get(groupId);
    if (entry === undefined) this.#entries.set(groupId, entry = this.#createEntry(groupId));
    return entry.group;
  }

  #getOrCreate(groupId: string, owner: Owner): Entry | ErrorCode {
    const known = this.#entries.get(groupId);
    if (known !== undefined) return known;
    if (this.#options.shares.check("groups", owner, 1) !== null) return "coordinator_unavailable";
    const entry = this.#createEntry(groupId);
    this.#entries.set(groupId, entry);
    return entry;
  }

  #submit<Result extends GroupResult>(
    entry: Entry,
    failure: (error: ErrorCode) => Result,
    operation: (requestId: RequestId, now: Now) => void,
  ): Promise<Result> {
    const requestId = this.#nextRequestId++;
    return new Promise((resolve) => {
      const respond = (result: GroupResult): void => resolve(result as Result);
      this.#pendingRequests.set(requestId, { respond, fail: (error) => resolve(failure(error)) });
      operation(requestId, this.now);
      this.#processEffects(entry);
    });
  }

  /**
   * Fires the group's due timers and executes its effects. Then removes the group if it is unused, or rearms its timer.
   */
  #processEffects(entry: Entry): void {
    const { group } = entry;
    const now = this.now;
    while (group.deadlineMs <= now.monotonicMs) group.tick(now);
    for (const effect of group.drainEffects()) {
      if (effect.kind === "reply") this.#reply(effect.requestId, effect.result);
      else this.#append(entry, effect);
    }
    this.#options.shares.update(entry.charge, group.isRemovable || this.#isUnloaded ? null : group);
    if (group.pending.isEmpty) this.#groupsWithPending.delete(group.groupId);
    else this.#groupsWithPending.add(group.groupId);
    if (group.isRemovable) {
      if (this.#entries.get(group.groupId) === entry) this.#entries.delete(group.groupId);
      entry.timer?.();
      entry.timer = null;
    } else if (group.deadlineMs < entry.timerMs && !this.#isStopping) this.#schedule(entry);
  }

  #reply(requestId: RequestId, result: GroupResult): void {
    const waiting = this.#pendingRequests.get(requestId);
    assert(waiting !== undefined, () => `Duplicate response to group request ${requestId}`);
    this.#pendingRequests.delete(requestId);
    waiting.respond(result);
  }

  #append(entry: Entry, effect: Extract<GroupEffect, { kind: "append" }>): void {
    const { write, reloadOnFailure, sync } = effect;
    const records = withOwner(effect.records, entry.charge.owner);
    const onAppended = (failure: ErrorCode | null): void => {
      // `onUnloaded` has already failed all pending requests.
      if (this.#isUnloaded) return;
      if (failure === null) entry.group.invalidRecords.supersede(records);
      entry.group.appended(write, failure, this.now);
      this.#processEffects(entry);
    };
    const acknowledged = this.#log.append(records, { reloadOnFailure, sync });
    acknowledged.then(() => onAppended(null), (thrown: unknown) => onAppended(writeFailure(asSentinelError(thrown))));
  }

  #schedule(entry: Entry): void {
    entry.timer?.();
    const { deadlineMs } = entry.group;
    entry.timerMs = deadlineMs;
    entry.timer = this.#options.clock.after(Math.max(0, deadlineMs - this.now.monotonicMs), () => {
      entry.timer = null;
      entry.timerMs = Infinity;
      this.#processEffects(entry);
    });
  }
}

function withOwner(records: readonly GroupRecord[], chargedTo: Owner): readonly OwnedGroupRecord[] {
  return chargedTo === null
    ? records
    : records.map((record) => record.value === null ? record : { ...record, chargedTo });
}

function validateAssignments({ assignments }: SyncRequest): ErrorCode | null {
  let bytes = 0;
  for (const assignment of assignments.values()) {
    if (assignment.length > LIMITS.groupMemberBytesMax) return "invalid_request";
    bytes += assignment.length;
  }
  return bytes > LIMITS.groupAssignmentsBytesMax ? "invalid_request" : null;
}

/**
 * Maps a failed append to the client's error, as CoordinatorRuntime.java does: retry, or rediscover the coordinator.
 */
function writeFailure(error: SentinelError): ErrorCode {
  switch (error.code) {
    case "overloaded":
    case "not_enough_replicas":
    case "timed_out":
    case "coordinator_unavailable":
      return "coordinator_unavailable";
    case "not_leader":
    case "storage_error":
    case "shutting_down":
    case "unknown_topic":
      return "not_coordinator";
    case "too_large":
    case "invalid_parameter":
      return error.code;
    default:
      return "internal";
  }
}
