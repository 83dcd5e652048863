/** The requests that a node sends to a partition leader for deduplicated appends. They cross the peer wire. */
import type { Offset } from "../../base/ids.ts";
import type { RecordInput } from "../../records/record.ts";
import type { ProduceAck } from "../types.ts";

/** A `DedupKind` followed by 24 hexadecimal digits of a hash. See `dedupIdOf`. */
export type DedupId = string;

/**
 * - `d`: one record's `dedupId`. The first write wins, whatever the content of later ones.
 * - `k`: a request's idempotency key. A later request must have the same records.
 * - `r`: like `k`, with the short retry window.
 */
export type DedupKind = "d" | "k" | "r";

/** The records of one request for one partition. */
export interface DedupAppend {
  readonly records: readonly RecordInput[];
  /**
   * The id of each record, or null for a record that is always appended. All records that an idempotency key covers
   * have the same id, and there is at most one such id.
   */
  readonly ids: readonly (DedupId | null)[];
  /**
   * The topic's partition count according to the node that chose the partition, or null if the client chose it. The
   * leader rejects an outdated count.
   */
  readonly partitionCount: number | null;
}

/** Consecutive records of a `DedupAppend` that have consecutive offsets. */
export interface DedupRange {
  readonly first: Offset;
  count: number;
  /** The records were stored earlier, at these offsets. */
  readonly isDuplicate: boolean;
}

export interface DedupAck extends Pick<ProduceAck, "logStart" | "durability" | "logAppendTimeMs"> {
  /** In the order of the records. */
  readonly ranges: readonly DedupRange[];
}
