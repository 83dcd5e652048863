import type { PartitionHistory } from "./history.ts";

/** The records of one batch, in order, have the offsets from `first` on. */
export interface AcknowledgedBatch {
  readonly kind: "acknowledged";
  readonly partition: PartitionHistory;
  readonly first: number;
  readonly values: readonly string[];
}

/** A node responded that the offsets [from, next) hold these records; the others hold Raft control batches. */
export interface ReadPart {
  readonly kind: "read";
  readonly partition: PartitionHistory;
  readonly node: string;
  readonly from: number;
  readonly next: number;
  readonly records: readonly { readonly offset: number; readonly value: string }[];
  readonly highWatermark: number;
}

export type ClusterObservation = AcknowledgedBatch | ReadPart;
