/** The client observations that are passed to the checkers. */
import type { StoredRecord } from "../../src/records/record.ts";
import type { Model, PartitionModel, SentRecord } from "./model.ts";

/** An acknowledged produce request. Its records have consecutive offsets starting at `first`. */
export interface Acknowledged {
  readonly kind: "acknowledged";
  readonly partition: PartitionModel;
  readonly first: number;
  readonly records: readonly SentRecord[];
  /** Whether the topic's durability level guarantees that the records survive a power loss. */
  readonly isDurable: boolean;
}

export interface ReadResponse {
  readonly kind: "read";
  readonly partition: PartitionModel;
  /** The requested offset, or null for `earliest` and `latest`. */
  readonly requested: number | null;
  readonly records: readonly StoredRecord[];
  readonly next: number;
  readonly highWatermark: number;
  readonly logStart: number;
  /** The state known when the read started. The response must not reflect an older state. */
  readonly before: { readonly highWatermark: number; readonly logStart: number };
}

/** The result of a key lookup. */
export interface LookupResponse {
  readonly kind: "lookup";
  readonly partition: PartitionModel;
  /** In hexadecimal. */
  readonly key: string;
  /** Contains at most one record. */
  readonly records: readonly StoredRecord[];
  readonly highWatermark: number;
  /**
   * The state known when the lookup started. `newest` is the offset of the key's newest acknowledged record that must
   * exist, or −1.
   */
  readonly before: { readonly highWatermark: number; readonly newest: number };
}

/** A fetch at `requested` was rejected because the partition spans [earliest, tail]. */
export interface OutOfRange {
  readonly kind: "out-of-range";
  readonly partition: PartitionModel;
  readonly requested: number;
  readonly earliest: number;
  readonly tail: number;
  /** The durable end offset when the read started. */
  readonly before: { readonly durableEnd: number };
}

/** The final offset range of a partition, reported after all faults are healed and all records are read. */
export interface FinalState {
  readonly kind: "final";
  readonly partition: PartitionModel;
  readonly logStart: number;
  readonly end: number;
}

export type Observation = Acknowledged | ReadResponse | LookupResponse | OutOfRange | FinalState;

export class Violation extends Error {
  override readonly name = "Violation";
  readonly invariant: string;

  constructor(invariant: string, detail: string) {
    super(`${invariant}: ${detail}`);
    this.invariant = invariant;
  }
}

/** Inspects every observation and throws a `Violation` if it breaks an invariant. */
export type Checker = (observation: Observation, model: Model) => void;
