/** What a replica gives its driver after each input. */
import type { Epoch, Offset, ReplicaId } from "../base/ids.ts";
import type { Addressed } from "./messages.ts";

/** What a replica must remember over a crash beside its log: it votes once an epoch. */
export interface StoredVote {
  readonly epoch: Epoch;
  readonly votedFor: ReplicaId | null;
}

/** What a replica knows at startup about records that it may have lost. See `Repair`. */
export interface StoredLoss {
  /**
   * `suspect`: the log is readable, but may lack acknowledged records. `corrupt`: the log must be rebuilt before it is
   * used again. Absent: no loss is known.
   */
  readonly integrity?: "suspect" | "corrupt" | undefined;
  /**
   * Every future leader has the records below it. A replica with a shorter log is suspect, and a suspect supports no
   * candidate with a shorter log, including itself.
   */
  readonly minEndOffset?: Offset;
}

export interface RaftOutput {
  /** To be stored before any of the messages leaves; null: nothing has changed. */
  readonly vote: StoredVote | null;
  readonly messages: readonly Addressed[];
}
