import { assert } from "../../base/assert.ts";
import { type ErrorCode, ERRORS, SentinelError } from "../../base/errors.ts";
import type { Epoch, Offset, PartitionId, TimestampMs } from "../../base/ids.ts";
import type { Settings } from "../../base/settings.ts";
import type { ConsumerHeartbeatResult, ConsumerMemberDescription, ConsumerRecord } from "./consumer/types.ts";
import { NO_BYTES } from "./group_members.ts";
import type { LeaseDescription, LeaseRecord, QueueRecord } from "./lease/types.ts";
import type { GroupType } from "./membership.ts";
import type { PendingOffsetsRecord } from "./pending_offsets.ts";

/** Requests, results and effects of the classic consumer group state machine. */

/**
 * Kafka's group states. The names must match, because clients and tools print them. A classic group rebalances in
 * PreparingRebalance and CompletingRebalance, and a consumer group (KIP-848) in Assigning and Reconciling.
 */
export const GROUP_STATES = [
  "Empty",
  "PreparingRebalance",
  "CompletingRebalance",
  "Assigning",
  "Reconciling",
  "Stable",
  "Dead",
] as const;
export type GroupState = typeof GROUP_STATES[number];

/** The current time. Durations use the monotonic clock, and stored timestamps use the wall clock. */
export interface Now {
  readonly monotonicMs: number;
  readonly wallMs: TimestampMs;
}

/** Identifies a request that is awaiting its response. Chosen by the caller. */
export type RequestId = number;
/** Identifies an append requested by the state machine. */
export type WriteId = number;

/** The broker's settings that apply to groups. */
export type GroupSettings = Pick<
  Settings,
  | "groupInitialRebalanceDelayMs"
  | "groupMinSessionTimeoutMs"
  | "groupMaxSessionTimeoutMs"
  | "groupMaxSize"
  | "groupConsumerSessionTimeoutMs"
  | "groupConsumerHeartbeatIntervalMs"
  | "groupConsumerAssignmentIntervalMs"
  | "groupConsumerMaxSize"
  | "groupConsumerMigrationPolicy"
  | "offsetsRetentionMinutes"
>;

/** An assignment protocol that a member supports, with opaque metadata for the group leader. */
export interface MemberProtocol {
  readonly name: string;
  readonly metadata: Uint8Array;
}

export interface JoinRequest {
  /** Set by the dispatcher. Owns the group if it has no owner yet. See `GroupShares`. */
  readonly owner?: string;
  /** "" for a member that has no id yet. */
  readonly memberId: string;
  /** The id to give a new member. The caller generates it, so that the state machine stays deterministic. */
  readonly newMemberId: string;
  readonly instanceId: string | null;
  readonly clientId: string;
  readonly clientHost: string;
  readonly sessionTimeoutMs: number;
  readonly rebalanceTimeoutMs: number;
  readonly protocolType: string;
  /** In the order of the member's preference. */
  readonly protocols: readonly MemberProtocol[];
  /** A new dynamic member first receives an id and must rejoin with it (KIP-394, JoinGroup v4+). */
  readonly requiresKnownMemberId: boolean;
  /** The client supports `skipAssignment` (KIP-814, JoinGroup v9+). */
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
  /** −1 on error. */
  readonly generation: number;
  readonly protocolType: string | null;
  readonly protocolName: string | null;
  readonly leader: string;
  /** All members in the leader's result; empty for followers. */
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
  /** Null before SyncGroup v5. */
  readonly protocolType: string | null;
  readonly protocolName: string | null;
  /** Set by the leader; empty for followers. */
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

/** The stored form of a group's committed offset for one partition. */
export interface CommittedOffset {
  /** May be negative: kafkajs commits -1 (latest) or -2 (earliest) to reset a consumer. */
  readonly offset: Offset;
  /** The leader epoch of the last consumed record, or −1 if unknown. */
  readonly leaderEpoch: Epoch;
  readonly metadata: string;
  readonly commitTimestampMs: TimestampMs;
  /** −1 uses the default offset retention. Only OffsetCommit v2–4 can override it. */
  readonly expireTimestampMs: TimestampMs;
  /** The id of the topic at commit time, or null if unknown. */
  readonly topicId: string | null;
}

export interface TopicPartition {
  readonly topic: string;
  readonly partition: PartitionId;
}

export interface OffsetToCommit extends TopicPartition {
  readonly committed: CommittedOffset;
}

/** An admin commit has an empty member id and generation −1. */
export interface CommitRequest extends MemberIdentity {
  readonly offsets: readonly OffsetToCommit[];
}

/** The result of an offset commit, offset deletion or group deletion. `error` is null once the change is durable. */
export interface DoneResult {
  readonly kind: "done";
  readonly error: ErrorCode | null;
}

export type GroupResult = JoinResult | SyncResult | DoneResult | ConsumerHeartbeatResult;

/** The group metadata record, written for each assignment and when the group becomes empty. */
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

/** A record of `__consumer_offsets`. A null value is a tombstone. */
export type GroupRecord =
  | { readonly type: "group"; readonly group: string; readonly value: StoredGroup | null }
  | {
    readonly type: "offset";
    readonly group: string;
    readonly topic: string;
    readonly partition: PartitionId;
    readonly value: CommittedOffset | null;
  }
  | PendingOffsetsRecord
  | ConsumerRecord
  | LeaseRecord
  | QueueRecord;

/** What deleting a group does if it has queue settings: fail as not empty, delete them, or fail as unauthorized. */
export type SettingsPolicy = "keep" | "delete" | "forbidden";

/** A record with the owner of its group, if that has one. */
export type OwnedGroupRecord = GroupRecord & { readonly chargedTo?: string };

/** An output of the state machine. The caller must execute effects in order. */
export type GroupEffect =
  | { readonly kind: "reply"; readonly requestId: RequestId; readonly result: GroupResult }
  /** Append the records as one batch, then call `appended(write, …)`. Completions must be reported in append order. */
  | {
    readonly kind: "append";
    readonly write: WriteId;
    readonly records: readonly GroupRecord[];
    readonly reloadOnFailure: boolean;
    readonly sync: boolean;
  };

export interface GroupListing {
  readonly groupId: string;
  /** Absent for a classic group, which is the only type that older nodes know. */
  readonly type?: Exclude<GroupType, "classic">;
  readonly protocolType: string;
  readonly state: GroupState;
}

export interface MemberDescription extends StoredMember {
  /** The assigned partitions if the group uses the consumer protocol; otherwise empty. */
  readonly partitions: readonly TopicPartition[];
  /** Set in a consumer group (KIP-848). */
  readonly consumer?: ConsumerMemberDescription;
}

export interface GroupDescription extends GroupListing {
  /** The classic generation or the group epoch. */
  readonly generation: number;
  /** The assignor. For a classic group, it is empty unless the group is Stable. */
  readonly protocol: string;
  readonly leader: string | null;
  readonly members: readonly MemberDescription[];
  /**
   * The leases of HTTP workers. While any is active, `members` has one synthetic member that represents all workers.
   */
  readonly leases: readonly LeaseDescription[];
  /** Set if the group has no members, and has queue settings or has been polled by workers. */
  readonly isQueue?: true;
}

/** The generation in an error response. */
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

export function done(error: ErrorCode | null): DoneResult {
  return { kind: "done", error };
}

/** Wraps a group error code in a `SentinelError`, for protocols that cannot return a bare code. */
export function groupError(code: ErrorCode, groupId: string): SentinelError {
  return new SentinelError(code, `Group ${JSON.stringify(groupId.slice(0, 100))}: ${ERRORS[code].title.toLowerCase()}`);
}

export function assertNoGroupError(code: ErrorCode | null, groupId: string): void {
  if (code !== null) throw groupError(code, groupId);
}

/** Called when an append completes. `failure` is null if the records are durable. */
export type WriteOutcome = (failure: ErrorCode | null, now: Now) => void;

/** A group's pending effects, and its callbacks for finished appends. */
export class GroupEffects {
  #effects: GroupEffect[] = [];
  readonly #writes = new Map<WriteId, WriteOutcome>();
  #nextWrite: WriteId = 1;

  get writesInFlight(): number {
    return this.#writes.size;
  }

  reply(requestId: RequestId, result: GroupResult): void {
    this.#effects.push({ kind: "reply", requestId, result });
  }

  /** With `sync`, the append completes only after fsync, whatever the durability of the offsets topic. */
  append(records: readonly GroupRecord[], onComplete: WriteOutcome, sync = false): void {
    this.#append(records, onComplete, false, sync);
  }

  /**
   * Appends records that are already applied in memory and cannot be undone. If the append fails, the group is discarded
   * and loaded again from the log, and its pending requests fail with `not_coordinator`.
   */
  appendOrReload(records: readonly GroupRecord[], onDurable: (now: Now) => void, sync = false): void {
    const onComplete: WriteOutcome = (failure, now) => {
      if (failure === null) onDurable(now);
    };
    this.#append(records, onComplete, true, sync);
  }

  #append(records: readonly GroupRecord[], onComplete: WriteOutcome, reloadOnFailure: boolean, sync: boolean): void {
    const write = this.#nextWrite++;
    this.#writes.set(write, onComplete);
    this.#effects.push({ kind: "append", write, records, reloadOnFailure, sync });
  }

  appended(write: WriteId, failure: ErrorCode | null, now: Now): void {
    const onComplete = this.#writes.get(write);
    assert(onComplete !== undefined, () => `Group write ${write} is unknown or already completed`);
    this.#writes.delete(write);
    onComplete(failure, now);
  }

  /** Returns and clears the pending effects. */
  drain(): readonly GroupEffect[] {
    const effects = this.#effects;
    this.#effects = [];
    return effects;
  }
}
