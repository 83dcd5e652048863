import type { NodeId, PartitionId } from "../base/ids.ts";
import type { WantedMove } from "./topic_table.ts";

/** What came of an election: `not_available` when the preferred leader is down or has not caught up. */
export type PreferredElection = "elected" | "leads_already" | "not_available";

/** Which nodes have the partitions, and which of them lead. */
export interface PlacementApi {
  /** Has the first of a partition's replicas lead it. `unknown_topic`, `unknown_partition`. */
  electPreferred(topic: string, partition: PartitionId): Promise<PreferredElection>;
  /**
   * Says where partitions of a topic belong from now on; null: where they were before the move that is under way. They are
   * on their way when it resolves. `unknown_topic`, `unknown_partition`, `invalid_config` for a topic that is not synced,
   * `not_leader` for a partition that cannot be moved now.
   */
  reassign(topic: string, wanted: readonly WantedMove[]): Promise<void>;
  /** What is on its way, by topic. */
  moves(): readonly OngoingReassignment[];
  /**
   * Has a node leave the cluster. When it resolves, its replicas are about to move; then it is refused for ever.
   * `invalid_parameter` with the reason when they could not.
   */
  removeNode(node: NodeId): Promise<void>;
  /** The moves that spread partitions evenly. They are on their way when it resolves, unless it is a dry run. */
  balance(isDryRun: boolean): Promise<readonly OngoingReassignment[]>;
  /** Asks all nodes that are up. */
  status(): Promise<ClusterStatus>;
}

export interface ClusterStatus {
  /** `downMs`: for how long the node that answers has missed it, at least; null: it is up. */
  readonly nodes: readonly { readonly id: NodeId; readonly downMs: number | null; readonly isLeaving: boolean }[];
  /** For how long the node that answers has heard no controller; 0: it hears one. */
  readonly viewAgeMs: number;
  readonly moves: readonly OngoingReassignment[];
  readonly troubles: readonly ReplicaProblem[];
}

/** A replica on a node that is up, on which its partition cannot count. */
export interface ReplicaProblem {
  readonly topic: string;
  readonly partition: PartitionId;
  readonly node: NodeId;
  /** For people. */
  readonly detail: string;
}

export interface OngoingReassignment {
  readonly topic: string;
  readonly partition: PartitionId;
  /** Where it belongs, and where it was. */
  readonly nodes: readonly NodeId[];
  readonly before: readonly NodeId[];
}
