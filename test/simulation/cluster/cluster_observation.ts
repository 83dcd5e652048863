import type { PartitionHistory } from "./history.ts";

/** An acknowledged batch. Its records have consecutive offsets starting at `first`. */
export interface AcknowledgedBatch {
  readonly kind: "acknowledged";
  readonly partition: PartitionHistory;
  readonly first: number;
  readonly values: readonly string[];
}

/** A node responded that the offsets [from, next) hold these records; the others hold Raft control batches. */
export interface FetchedRange {
  readonly kind: "read";
  readonly partition: PartitionHistory;
  readonly node: string;
  readonly from: number;
  readonly next: number;
  readonly records: readonly { readonly offset: number; readonly value: string }[];
  readonly highWatermark: number;
}

export type ClusterObservation = AcknowledgedBatch | FetchedRange;
