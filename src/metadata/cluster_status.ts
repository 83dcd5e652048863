import type { NodeId, PartitionId } from "../base/ids.ts";

/** What came of an election: `not_available` when the preferred leader is down or has not caught up. */
export type PreferredElection = "elected" | "leads_already" | "not_available";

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
