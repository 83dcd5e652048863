import type { Offset, ReplicaId } from "../../../src/base/ids.ts";
import type { Replica } from "../../../src/cluster/replica.ts";
import type { Envelope, RaftMessage, ReplicaReplaced, StoredVote } from "../../../src/raft/messages.ts";
import type { RecordBatch } from "../../../src/records/record_batch.ts";
import type { PartitionLog } from "../../../src/storage/partition_log.ts";
import type { Entry } from "./ledger.ts";
import type { WatchedReplica } from "./watched_replica.ts";

/**
 * Checks one invariant. A checker implements the hooks that it needs and throws a `Violation`. Hooks named in the
 * present tense are called before the event, and hooks named in the past tense after it.
 */
export interface ReplicaChecker {
  /** Called after every event for each running replica. `served` is the replica's client-facing interface. */
  stepped?(replica: WatchedReplica, served: Replica): void;
  created?(id: ReplicaId): void;
  proposes?(leader: WatchedReplica, entry: Entry): void;
  copied?(follower: WatchedReplica, batch: RecordBatch): void;
  truncates?(replica: WatchedReplica, offset: Offset): void;
  commits?(replica: WatchedReplica, offset: Offset): void;
  sent?(from: WatchedReplica, sent: Envelope): void;
  /**
   * Called for election messages and for the first message of an epoch. `durable` is the vote on the sender's disk at
   * that time.
   */
  promised?(
    from: ReplicaId,
    to: ReplicaId,
    message: Exclude<RaftMessage, ReplicaReplaced>,
    durable: StoredVote | null,
  ): void;
  /**
   * Called when recovery produced `log` after the process of `replica` exited, or would produce it if the power failed
   * now. `isSuspect` is true if recovery recorded that the replica may have lost records.
   */
  recovered?(replica: WatchedReplica, log: PartitionLog, isSuspect: boolean): void;
  /** Called when the replica's disk is replaced by an older copy, which the replica cannot detect. */
  rolledBack?(id: ReplicaId): void;
  /** Called with the log that a power loss would leave now, and with all of its batches. */
  audited?(replica: WatchedReplica, log: PartitionLog, batches: readonly RecordBatch[]): void;
  acknowledged?(leader: WatchedReplica, first: Offset, batch: RecordBatch): void;
  read?(leader: WatchedReplica, batches: readonly RecordBatch[]): void;
  /**
   * Called when a quorum confirmed a leader. `committedBefore` is the commit offset when the confirmation was
   * requested.
   */
  confirmed?(leader: WatchedReplica, committedBefore: Offset): void;
}
