/** Requests, results and records of consumer groups (KIP-848). */
import type { ErrorCode } from "../../../base/errors.ts";
import type { PartitionId, TimestampMs } from "../../../base/ids.ts";
import type { MemberProtocol } from "../types.ts";

/** The member epoch with which a member joins or rejoins. */
export const JOIN_EPOCH = 0;
/** The member epoch with which a member leaves. */
export const LEAVE_EPOCH = -1;
/** The member epoch with which a static member leaves while keeping its assignment for its replacement. */
export const STATIC_LEAVE_EPOCH = -2;

/** A topic id and a partition number, as built by `partitionKey`. */
export type PartitionKey = string;

export interface TopicIdPartitions {
  readonly topicId: string;
  readonly partitions: readonly PartitionId[];
}

export interface NamedTopicPartitions extends TopicIdPartitions {
  readonly topic: string;
}

export interface TopicMetadata {
  readonly name: string;
  readonly topicId: string;
  /** The number of partitions. */
  readonly partitions: number;
}

/** This node's view of the topics. */
export interface TopicCatalog {
  /** Changes whenever a topic is created, changed or deleted. */
  readonly version: number;
  get(name: string): TopicMetadata | undefined;
  nameOf(topicId: string): string | null;
}

/** What a consumer group reads from its coordinator. */
export interface ConsumerEnvironment {
  readonly topics: TopicCatalog;
  /** Whether the group's owner may use this much more member memory. See `GroupShares`. */
  hasCapacity(bytes: number): boolean;
}

/** A ConsumerGroupHeartbeat request. Except in a join, a null field is unchanged since the previous heartbeat. */
export interface ConsumerHeartbeat {
  /** Set by the dispatcher. Owns the group if it has no owner yet. See `GroupShares`. */
  readonly owner?: string;
  /** Chosen by the client. If it is "" in a join (version 0), the coordinator generates one. */
  readonly memberId: string;
  readonly memberEpoch: number;
  readonly instanceId: string | null;
  readonly rackId: string | null;
  readonly clientId: string;
  readonly clientHost: string;
  /** How long the member may take to revoke partitions. */
  readonly rebalanceTimeoutMs: number | null;
  readonly topicNames: readonly string[] | null;
  /** An RE2 pattern that must match entire topic names. "" removes the pattern. */
  readonly topicRegex: string | null;
  readonly assignor: string | null;
  /** The partitions that the member is consuming. */
  readonly owned: readonly TopicIdPartitions[] | null;
}

/** The topics that match a member's pattern and that the member may describe. */
export interface RegexMatches {
  readonly regex: string;
  readonly topics: readonly string[];
}

export interface ConsumerHeartbeatResult {
  readonly kind: "consumerHeartbeat";
  readonly error: ErrorCode | null;
  readonly errorMessage: string | null;
  /** Null on error. */
  readonly memberId: string | null;
  readonly memberEpoch: number;
  readonly heartbeatIntervalMs: number;
  /** The partitions that the member may consume, or null if they are unchanged. */
  readonly assignment: readonly TopicIdPartitions[] | null;
}

export function heartbeatFailure(error: ErrorCode, errorMessage: string | null = null): ConsumerHeartbeatResult {
  const empty = { memberId: null, memberEpoch: 0, heartbeatIntervalMs: 0, assignment: null };
  return { kind: "consumerHeartbeat", error, errorMessage, ...empty };
}

/** What a member has reported about itself. */
export interface MemberMetadata {
  readonly instanceId: string | null;
  readonly rackId: string | null;
  readonly clientId: string;
  readonly clientHost: string;
  readonly topicNames: readonly string[];
  readonly topicRegex: string | null;
  readonly rebalanceTimeoutMs: number;
  readonly assignor: string | null;
  /** Set if the member uses the classic protocol. */
  readonly classic: { readonly sessionTimeoutMs: number; readonly protocols: readonly MemberProtocol[] } | null;
}

/** Maps each partition to the member epoch at which it was assigned. */
export type AssignedPartitions = ReadonlyMap<PartitionKey, number>;

/** The partitions that a member owns. No other member can be assigned any of them. */
export interface MemberAssignment {
  readonly epoch: number;
  /** Also accepted in a heartbeat, because the response with `epoch` may have been lost. */
  readonly previousEpoch: number;
  readonly assigned: AssignedPartitions;
  /** The partitions that the member must revoke, until it confirms that it has. */
  readonly revoking: AssignedPartitions;
  /** Whether the member was waiting for other members to revoke partitions. Stored only for Kafka's tools. */
  readonly isWaiting: boolean;
}

/** A record of `__consumer_offsets`. A null value is a tombstone. */
export type ConsumerRecord =
  | {
    readonly type: "consumerGroup";
    readonly group: string;
    readonly value: { readonly epoch: number } | null;
    /** The record's timestamp in the log. Set only when it is read. */
    readonly timestampMs?: TimestampMs;
  }
  | {
    readonly type: "consumerMember";
    readonly group: string;
    readonly memberId: string;
    readonly value: MemberMetadata | null;
  }
  | {
    readonly type: "consumerAssignment";
    readonly group: string;
    readonly memberId: string;
    readonly value: MemberAssignment | null;
  };

export function isConsumerRecord(record: { readonly type: string }): record is ConsumerRecord {
  return record.type === "consumerGroup" || record.type === "consumerMember" || record.type === "consumerAssignment";
}

/** What a description of a consumer group adds for each member. */
export interface ConsumerMemberDescription {
  readonly epoch: number;
  readonly isClassic: boolean;
  readonly rackId: string | null;
  readonly topicNames: readonly string[];
  readonly topicRegex: string | null;
  readonly assigned: readonly NamedTopicPartitions[];
  readonly target: readonly NamedTopicPartitions[];
}
