import type { Epoch, NodeId, Offset, PartitionId, TimestampMs } from "../base/ids.ts";

/**
 * The result of a preferred leader election. `not_available` means that the preferred leader is down or has not caught
 * up.
 */
export type PreferredElection = "elected" | "leads_already" | "not_available";

/** Whether a node can be stopped. The reasons are sentences for an operator. */
export interface StopSafety {
  /** Whether every partition and the metadata log keep a working quorum if any one node stops. */
  readonly isSafeToStop: boolean;
  /** Failures, lag and missing information. These end when the cluster is healthy. */
  readonly unsafeReasons: readonly string[];
  /** Groups with fewer than three replicas. They are unavailable during a restart even in a healthy cluster. */
  readonly downtimeReasons: readonly string[];
}

export interface ClusterStatus extends StopSafety {
  /** The voters of the metadata log. The other nodes are observers. */
  readonly voters: readonly NodeId[];
  /**
   * `downMs` is the minimum time for which the node has been unreachable from the responding node, or null if it is up.
   * `clockSkewMs` is set if the node's clock is wrong; see `ClockSkew`.
   */
  readonly nodes: readonly {
    readonly id: NodeId;
    readonly downMs: number | null;
    readonly isLeaving: boolean;
    readonly clockSkewMs?: number | undefined;
  }[];
  /** The time since the responding node was last in contact with a controller, or 0 if it is in contact now. */
  readonly viewAgeMs: number;
  /** `remainingOffsets` is the sum over the new replicas, or null if the partition's leader did not report it. */
  readonly moves: readonly (OngoingReassignment & { readonly remainingOffsets: number | null })[];
  /** The `--throttle` of the reassignments in bytes per second, or null. */
  readonly throttle: number | null;
  readonly removals: readonly OngoingRemoval[];
  readonly troubles: readonly ReplicaProblem[];
}

export interface OngoingRemoval {
  readonly node: NodeId;
  /** What must happen before the node is removed, as sentences for an operator. */
  readonly waitingFor: readonly string[];
}

/** An unhealthy replica on a node that is up. */
export interface ReplicaProblem {
  readonly topic: string;
  readonly partition: PartitionId;
  readonly node: NodeId;
  /** A human-readable description. */
  readonly detail: string;
}

export interface OngoingReassignment {
  readonly topic: string;
  readonly partition: PartitionId;
  /** The target replicas. `before` lists the replicas from before the reassignment. */
  readonly nodes: readonly NodeId[];
  readonly before: readonly NodeId[];
}

/** The controller's view of the metadata log. Peers receive the fields by name, so they cannot be renamed. */
export interface QuorumDescription {
  readonly leader: NodeId;
  readonly epoch: Epoch;
  readonly highWatermark: Offset;
  readonly voters: readonly QuorumReplica[];
  readonly observers: readonly QuorumReplica[];
}

/** The offset and times are -1 if the replica has not replied to this controller. */
export interface QuorumReplica {
  readonly node: NodeId;
  readonly endOffset: Offset;
  readonly lastReplyMs: TimestampMs;
  readonly caughtUpMs: TimestampMs;
}
