import { assert } from "../../base/assert.ts";
import { type ErrorCode, ERRORS, SentinelError } from "../../base/errors.ts";
import type { Epoch, Offset, PartitionId, TimestampMs } from "../../base/ids.ts";
import type { Settings } from "../../base/settings.ts";
import { NO_BYTES } from "./group_members.ts";
import type { LeaseDescription, LeaseRecord } from "./lease/types.ts";

/** Requests, answers and effects of the pure state machine of a classic consumer group. */

/** Kafka's states (ClassicGroupState.java), with its words: clients and tools print them. */
export type GroupState = "Empty" | "PreparingRebalance" | "CompletingRebalance" | "Stable" | "Dead";

/** Now, by both clocks: durations go by the monotonic one, what is stored by the wall clock. */
export interface Now {
  readonly monotonicMs: number;
  readonly wallMs: TimestampMs;
}

/** Names one request that waits for its answer; the caller chooses it. */
export type RequestId = number;
/** Names one append that the machine asked for. */
export type WriteId = number;

/** The broker's settings that apply to groups. */
export type GroupSettings = Pick<
  Settings,
  | "groupInitialRebalanceDelayMs"
  | "groupMinSessionTimeoutMs"
  | "groupMaxSessionTimeoutMs"
  | "groupMaxSize"
  | "offsetsRetentionMinutes"
>;

/** One way of assigning that a member knows, with what it says to the leader for it; opaque here. */
export interface MemberProtocol {
  readonly name: string;
  readonly metadata: Uint8Array;
}

export interface JoinRequest {
  /** "" for a member that has no id yet. */
  readonly memberId: string;
  /** The id that a new member gets: chosen by the caller, since a pure machine knows no chance. */
  readonly newMemberId: string;
  readonly instanceId: string | null;
  readonly clientId: string;
  readonly clientHost: string;
  readonly sessionTimeoutMs: number;
  readonly rebalanceTimeoutMs: number;
  readonly protocolType: string;
  /** In the order of the member's preference. */
  readonly protocols: readonly MemberProtocol[];
  /** A new dynamic member is told its id first and joins with it (KIP-394, JoinGroup from v4 on). */
  readonly requiresKnownMemberId: boolean;
  /** The client understands `skipAssignment` (KIP-814, JoinGroup from v9 on). */
  readonly supportsSkippingAssignment: boolean;
}

export interface JoinedMember {
  readonly memberId: string;
  readonly instanceId: string | null;
  readonly metadata: Uint8Array;
}

export interface JoinResult {
  readonly kind: "join";
  readonly error: ErrorCode | null;
  readonly memberId: string;
  /** −1 with an error. */
  readonly generation: number;
  readonly protocolType: string | null;
  readonly protocolName: string | null;
  readonly leader: string;
  /** All members, for the leader; empty for the others. */
  readonly members: readonly JoinedMember[];
  readonly skipAssignment: boolean;
}

/** The member id and generation that a caller claims. */
export interface MemberIdentity {
  readonly memberId: string;
  readonly instanceId: string | null;
  readonly generation: number;
}

export interface SyncRequest extends MemberIdentity {
  /** Null where the client does not say (below v5). */
  readonly protocolType: string | null;
  readonly protocolName: string | null;
  /** From the leader; empty from the others. */
  readonly assignments: ReadonlyMap<string, Uint8Array>;
}

export interface SyncResult {
  readonly kind: "sync";
  readonly error: ErrorCode | null;
  readonly protocolType: string | null;
  readonly protocolName: string | null;
  readonly assignment: Uint8Array;
}

export interface LeavingMember {
  readonly memberId: string;
  readonly instanceId: string | null;
}

export interface LeaveOutcome extends LeavingMember {
  readonly error: ErrorCode | null;
}

/** A position that a group has committed for one partition, as it is stored. */
export interface CommittedOffset {
  /** May be negative: kafkajs commits -1 (latest) or -2 (earliest) to reset a consumer. */
  readonly offset: Offset;
  /** Epoch of the last consumed record; −1 unknown. */
  readonly leaderEpoch: Epoch;
  readonly metadata: string;
  readonly commitTimestampMs: TimestampMs;
  /** −1: by the group's retention. Only OffsetCommit v2–4 can ask for another. */
  readonly expireTimestampMs: TimestampMs;
  /** The incarnation of the topic that was meant, or null when it is not known. */
  readonly topicId: string | null;
}

export interface TopicPartition {
  readonly topic: string;
  readonly partition: PartitionId;
}

export interface OffsetToCommit extends TopicPartition {
  readonly committed: CommittedOffset;
}

/** An administrator's commit names no member and generation −1. */
export interface CommitRequest extends MemberIdentity {
  readonly offsets: readonly OffsetToCommit[];
}

/** `commit`, `delete offsets`, `delete group`: done when it is durable, or why not. */
export interface DoneAnswer {
  readonly kind: "done";
  readonly error: ErrorCode | null;
}

export type GroupAnswer = JoinResult | SyncResult | DoneAnswer;

/** What the log keeps of a group with members, or after its last one left. */
export interface StoredGroup {
  readonly protocolType: string;
  readonly generation: number;
  readonly protocol: string | null;
  readonly leader: string | null;
  readonly stateTimestampMs: TimestampMs;
  readonly members: readonly StoredMember[];
}

export interface StoredMember {
  readonly memberId: string;
  readonly instanceId: string | null;
  readonly clientId: string;
  readonly clientHost: string;
  readonly rebalanceTimeoutMs: number;
  readonly sessionTimeoutMs: number;
  readonly subscription: Uint8Array;
  readonly assignment: Uint8Array;
}

/** One record of `__consumer_offsets`; null is a tombstone. */
export type GroupRecord =
  | { readonly type: "group"; readonly group: string; readonly value: StoredGroup | null }
  | {
    readonly type: "offset";
    readonly group: string;
    readonly topic: string;
    readonly partition: PartitionId;
    readonly value: CommittedOffset | null;
  }
  | LeaseRecord;

/** What the machine wants done, in this order. */
export type GroupEffect =
  | { readonly kind: "reply"; readonly ticket: RequestId; readonly answer: GroupAnswer }
  /** Append as one batch; then `appended(write, …)`, in the order of the appends. */
  | { readonly kind: "append"; readonly write: WriteId; readonly records: readonly GroupRecord[] };

export interface GroupListing {
  readonly groupId: string;
  readonly protocolType: string;
  readonly state: GroupState;
}

export interface MemberDescription extends StoredMember {
  /** Partitions of the assignment where it is the consumer protocol's; else empty. */
  readonly partitions: readonly TopicPartition[];
}

export interface GroupDescription {
  readonly groupId: string;
  readonly state: GroupState;
  readonly generation: number;
  readonly protocolType: string;
  /** "" unless a protocol is chosen. */
  readonly protocol: string;
  readonly leader: string | null;
  readonly members: readonly MemberDescription[];
  /** Of workers over HTTP. While one is live, the group has one member that stands for all of them. */
  readonly leases: readonly LeaseDescription[];
}

/** Generation of an answer that has none. */
const NO_GENERATION = -1;

export function joinFailure(error: ErrorCode, memberId: string): JoinResult {
  return {
    kind: "join",
    error,
    memberId,
    generation: NO_GENERATION,
    protocolType: null,
    protocolName: null,
    leader: "",
    members: [],
    skipAssignment: false,
  };
}

export function syncFailure(error: ErrorCode): SyncResult {
  return { kind: "sync", error, protocolType: null, protocolName: null, assignment: NO_BYTES };
}

export function done(error: ErrorCode | null): DoneAnswer {
  return { kind: "done", error };
}

/** A group's answer as an error, for the faces that have no place for a bare code. */
export function groupError(code: ErrorCode, groupId: string): SentinelError {
  return new SentinelError(code, `Group ${JSON.stringify(groupId.slice(0, 100))}: ${ERRORS[code].title.toLowerCase()}`);
}

/** Fails unless there is no error. */
export function assertNoGroupError(code: ErrorCode | null, groupId: string): void {
  if (code !== null) throw groupError(code, groupId);
}

/** What becomes of an append: null when it is durable, or why it is not. */
export type WriteOutcome = (failure: ErrorCode | null, now: Now) => void;

/** A group's pending effects, and its callbacks for finished appends. */
export class GroupEffects {
  #effects: GroupEffect[] = [];
  readonly #writes = new Map<WriteId, WriteOutcome>();
  #nextWrite: WriteId = 1;

  /** Appends that have not come back. */
  get writesInFlight(): number {
    return this.#writes.size;
  }

  reply(ticket: RequestId, answer: GroupAnswer): void {
    this.#effects.push({ kind: "reply", ticket, answer });
  }

  append(records: readonly GroupRecord[], then: WriteOutcome): void {
    const write = this.#nextWrite++;
    this.#writes.set(write, then);
    this.#effects.push({ kind: "append", write, records });
  }

  appended(write: WriteId, failure: ErrorCode | null, now: Now): void {
    const then = this.#writes.get(write);
    assert(then !== undefined, () => `Write ${write} of a group has come back twice or was never asked for`);
    this.#writes.delete(write);
    then(failure, now);
  }

  /** Hands over what is to be done, once. */
  take(): readonly GroupEffect[] {
    const effects = this.#effects;
    this.#effects = [];
    return effects;
  }
}
