/**
 * The groups of one partition of `__consumer_offsets`, while this node leads it: pure machines, fed from connections,
 * clock and log, and what they want done. An answer that tells of a change leaves only when the log has it.
 *
 * - A generation that was not stored with its assignment can come again after a crash; nobody owned anything in it.
 * - A commit names an offset from 0 on of a partition that there is; Kafka takes any. Offsets of a deleted topic go
 *   with it, and at a load those of topics that are gone. Offsets set for a group without members live on from then,
 *   where Kafka counts from the end of the last member.
 * - A native member is a member of protocol type `consumer` with protocol `range` in Kafka's form: it shares a group
 *   with Kafka's consumers, and its leader assigns in the client.
 */
import { assert } from "../../base/assert.ts";
import { asSentinelError, type ErrorCode, type SentinelError } from "../../base/errors.ts";
import { LIMITS } from "../../base/limits.ts";
import type { InternalLog } from "../runtime/internal_log.ts";
import type { Cancel, Clock } from "../../platform/clock.ts";
import type { Random } from "../../platform/random.ts";
import type { CoordinatorStateMachine } from "../runtime/coordinator_shard.ts";
import { ClassicGroup, emptyTotals, type GroupOffset } from "./classic_group.ts";
import {
  done,
  type DoneAnswer,
  type GroupAnswer,
  type GroupRecord,
  type GroupSettings,
  joinFailure,
  type JoinRequest,
  type JoinResult,
  type LeaveOutcome,
  type LeavingMember,
  type MemberIdentity,
  type Now,
  type RequestId,
  syncFailure,
  type SyncRequest,
  type SyncResult,
} from "./types.ts";
import { makeMemberId } from "./group_members.ts";

export interface GroupStateMachineOptions {
  readonly clock: Clock;
  readonly random: Random;
  readonly settings: GroupSettings;
  /** Whether a position that was read is of a topic that is gone: a crash may come between its end and theirs. */
  readonly isGone: (position: GroupOffset) => boolean;
  /** Resolves when `isGone` can be believed of these topics. */
  readonly confirmGone: (topicIds: Iterable<string>) => Promise<void>;
  /** Whether this node has as many groups as it may have. */
  readonly isFull: () => boolean;
}

/** A group with its timer. */
interface Entry {
  readonly group: ClassicGroup;
  timer: Cancel | null;
  timerMs: number;
}

/** A request that has no answer yet. */
interface Waiting {
  readonly answer: (answer: GroupAnswer) => void;
  readonly fail: (error: ErrorCode) => void;
}

export class GroupStateMachine implements CoordinatorStateMachine<GroupRecord> {
  readonly totals = emptyTotals();
  /** Called when its time is over: its groups are coordinated elsewhere, or by another machine. */
  readonly onEnd = new Set<() => void>();
  readonly #options: GroupStateMachineOptions;
  readonly #log: Pick<InternalLog<GroupRecord>, "append">;
  readonly #entries = new Map<string, Entry>();
  readonly #waiting = new Map<RequestId, Waiting>();
  #nextTicket: RequestId = 1;
  #isStopping = false;
  #isEnded = false;

  constructor(log: Pick<InternalLog<GroupRecord>, "append">, options: GroupStateMachineOptions) {
    this.#log = log;
    this.#options = options;
  }

  get isEnded(): boolean {
    return this.#isEnded;
  }

  get size(): number {
    return this.#entries.size;
  }

  /** Groups that are there, in the order in which they were made. */
  *groups(): IterableIterator<ClassicGroup> {
    for (const { group } of this.#entries.values()) if (group.state !== "Dead") yield group;
  }

  get(groupId: string): ClassicGroup | undefined {
    return this.#entries.get(groupId)?.group;
  }

  join(groupId: string, request: Omit<JoinRequest, "newMemberId">): Promise<JoinResult> {
    const { memberId, instanceId, clientId } = request;
    const fail = (error: ErrorCode): JoinResult => joinFailure(error, memberId);
    if (this.#isStopping) return Promise.resolve(fail("not_coordinator"));
    // Only a new member creates a group. A member with an id belongs to a group that is gone.
    const entry = memberId === "" ? this.#getOrMake(groupId) : this.#entries.get(groupId) ?? "unknown_member";
    if (typeof entry === "string") return Promise.resolve(fail(entry));
    const newMemberId = memberId === ""
      ? makeMemberId(instanceId ?? clientId, (into) => this.#options.random.fill(into))
      : memberId;
    // Copy them, or they would keep the whole frame alive.
    const protocols = request.protocols.map(({ name, metadata }) => ({ name, metadata: metadata.slice() }));
    return this.#ask(entry, fail, (ticket, now) => {
      entry.group.join({ ...request, protocols, newMemberId }, ticket, now);
    });
  }

  sync(groupId: string, request: SyncRequest): Promise<SyncResult> {
    const fault = this.#isStopping ? "not_coordinator" : validateAssignments(request);
    if (fault !== null) return Promise.resolve(syncFailure(fault));
    const entry = this.#entries.get(groupId);
    if (entry === undefined) return Promise.resolve(syncFailure("unknown_member"));
    const assignments = new Map([...request.assignments].map(([memberId, bytes]) => [memberId, bytes.slice()]));
    return this.#ask(entry, syncFailure, (ticket, now) => entry.group.sync({ ...request, assignments }, ticket, now));
  }

  heartbeat(groupId: string, claim: MemberIdentity): ErrorCode | null {
    const entry = this.#entries.get(groupId);
    if (entry === undefined) return "unknown_member";
    const answer = entry.group.heartbeat(claim, this.now);
    this.#settle(entry);
    return answer;
  }

  leave(groupId: string, members: readonly LeavingMember[]): LeaveOutcome[] {
    const entry = this.#entries.get(groupId);
    if (entry === undefined) return members.map((member) => ({ ...member, error: "unknown_member" }));
    const outcomes = entry.group.leave(members, this.now);
    this.#settle(entry);
    return outcomes;
  }

  /** Runs `ask` on a group that is there, or is made when `mayMake` says so. */
  change(
    groupId: string,
    mayMake: boolean,
    ask: (group: ClassicGroup, ticket: RequestId, now: Now) => void,
  ): Promise<DoneAnswer> {
    if (this.#isEnded) return Promise.resolve(done("not_coordinator"));
    const entry = mayMake ? this.#getOrMake(groupId) : this.#entries.get(groupId) ?? "unknown_group";
    if (typeof entry === "string") return Promise.resolve(done(entry));
    return this.#ask(entry, done, (ticket, now) => ask(entry.group, ticket, now));
  }

  /** Deletes the positions of a topic that is gone, in every group. */
  forget(topic: string): void {
    for (const groupId of [...this.totals.groupsOf.get(topic) ?? []]) {
      const entry = this.#entries.get(groupId);
      if (entry === undefined) continue;
      entry.group.forgetTopic(topic);
      this.#settle(entry);
    }
  }

  /** Deletes positions and groups whose time is over. */
  expire(): void {
    const now = this.now;
    for (const entry of [...this.#entries.values()]) {
      entry.group.expire(now);
      this.#settle(entry);
    }
  }

  /** By both clocks, as the groups see them. */
  get now(): Now {
    const { clock } = this.#options;
    return { monotonicMs: clock.monotonicMs(), wallMs: clock.nowMs() };
  }

  // -- Its time -----------------------------------------------------------------------------------------------------

  restore(record: GroupRecord): void {
    this.#loadedGroup(record.group).restore(record, this.now);
  }

  restoreInvalid(tombstone: GroupRecord): string {
    return this.#loadedGroup(tombstone.group).restoreInvalid(tombstone, this.now);
  }

  prepare(): Promise<void> {
    return this.#options.confirmGone(this.#topicIds());
  }

  *#topicIds(): IterableIterator<string> {
    for (const { group } of this.#entries.values()) {
      for (const { committed: { topicId } } of group.offsets.committed()) if (topicId !== null) yield topicId;
    }
  }

  begin(): void {
    for (const entry of [...this.#entries.values()]) {
      entry.group.begin(this.now);
      entry.group.forgetGone(this.#options.isGone);
      this.#settle(entry);
    }
  }

  /** Answers members that wait for others, and refuses further waits. Positions are taken until the log closes. */
  stop(): void {
    this.#isStopping = true;
    for (const entry of [...this.#entries.values()]) {
      entry.group.endWaits("not_coordinator");
      this.#settle(entry);
      entry.timer?.();
      entry.timer = null;
      entry.timerMs = Infinity;
    }
  }

  /** An append in flight may be stored or not: the next machine reads it from the log. */
  end(): void {
    this.#isEnded = true;
    for (const { timer } of this.#entries.values()) timer?.();
    this.#entries.clear();
    const waiting = [...this.#waiting.values()];
    this.#waiting.clear();
    for (const { fail } of waiting) fail("not_coordinator");
    for (const ended of [...this.onEnd]) ended();
  }

  // -- Inside -------------------------------------------------------------------------------------------------------

  #makeEntry(groupId: string): Entry {
    return { group: new ClassicGroup(groupId, this.#options.settings, this.totals), timer: null, timerMs: Infinity };
  }

  /** Stored groups are loaded even if they exceed the limit on groups. */
  #loadedGroup(groupId: string): ClassicGroup {
    let entry = this.#entries.get(groupId);
    if (entry === undefined) this.#entries.set(groupId, entry = this.#makeEntry(groupId));
    return entry.group;
  }

  #getOrMake(groupId: string): Entry | ErrorCode {
    const known = this.#entries.get(groupId);
    if (known !== undefined) return known;
    if (this.#options.isFull()) return "coordinator_unavailable";
    const entry = this.#makeEntry(groupId);
    this.#entries.set(groupId, entry);
    return entry;
  }

  #ask<Answer extends GroupAnswer>(
    entry: Entry,
    failure: (error: ErrorCode) => Answer,
    ask: (ticket: RequestId, now: Now) => void,
  ): Promise<Answer> {
    const ticket = this.#nextTicket++;
    return new Promise((resolve) => {
      const answer = (given: GroupAnswer): void => resolve(given as Answer);
      this.#waiting.set(ticket, { answer, fail: (error) => resolve(failure(error)) });
      ask(ticket, this.now);
      this.#settle(entry);
    });
  }

  /** Does what a group wants done, forgets it when nothing of it is left, and sets its timer. */
  #settle(entry: Entry): void {
    const { group } = entry;
    const now = this.now;
    while (group.deadlineMs <= now.monotonicMs) group.tick(now);
    for (const effect of group.take()) {
      if (effect.kind === "reply") this.#reply(effect.ticket, effect.answer);
      else this.#append(entry, effect.write, effect.records);
    }
    if (group.isVacant) {
      if (this.#entries.get(group.groupId) === entry) this.#entries.delete(group.groupId);
      entry.timer?.();
      entry.timer = null;
    } else if (group.deadlineMs < entry.timerMs && !this.#isStopping) this.#schedule(entry);
  }

  #reply(ticket: RequestId, answer: GroupAnswer): void {
    const waiting = this.#waiting.get(ticket);
    assert(waiting !== undefined, () => `Request ${ticket} of a group is answered twice`);
    this.#waiting.delete(ticket);
    waiting.answer(answer);
  }

  #append(entry: Entry, write: number, records: readonly GroupRecord[]): void {
    const settle = (failure: ErrorCode | null): void => {
      // All waiting calls were answered.
      if (this.#isEnded) return;
      if (failure === null) entry.group.invalidRecords.supersede(records);
      entry.group.appended(write, failure, this.now);
      this.#settle(entry);
    };
    const acknowledged = this.#log.append(records);
    acknowledged.then(() => settle(null), (thrown: unknown) => settle(writeFailure(asSentinelError(thrown))));
  }

  #schedule(entry: Entry): void {
    entry.timer?.();
    const { deadlineMs } = entry.group;
    entry.timerMs = deadlineMs;
    entry.timer = this.#options.clock.after(Math.max(0, deadlineMs - this.now.monotonicMs), () => {
      entry.timer = null;
      entry.timerMs = Infinity;
      this.#settle(entry);
    });
  }
}

function validateAssignments({ assignments }: SyncRequest): ErrorCode | null {
  let bytes = 0;
  for (const assignment of assignments.values()) {
    if (assignment.length > LIMITS.groupMemberBytesMax) return "invalid_request";
    bytes += assignment.length;
  }
  return bytes > LIMITS.groupAssignmentsBytesMax ? "invalid_request" : null;
}

/** The client's error for a failed append (CoordinatorRuntime.java): retry here, or find the coordinator again. */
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
