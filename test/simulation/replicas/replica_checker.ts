import type { Offset, ReplicaId } from "../../../src/base/ids.ts";
import type { Replica } from "../../../src/cluster/replica.ts";
import type { Envelope, RaftMessage, ReplicaReplaced, StoredVote } from "../../../src/raft/messages.ts";
import type { RecordBatch } from "../../../src/records/record_batch.ts";
import type { PartitionLog } from "../../../src/storage/partition_log.ts";
import type { Entry } from "./ledger.ts";
import type { WatchedReplica } from "./watched_replica.ts";

/**
 * One invariant. It listens to what concerns it, and throws a `Violation`. A name in the present tense is told before it
 * happens, one in the past tense after.
 */
export interface ReplicaChecker {
  /** After every event, for each replica that runs. `served`: what clients can ask it. */
  stepped?(replica: WatchedReplica, served: Replica): void;
  made?(id: ReplicaId): void;
  proposes?(leader: WatchedReplica, entry: Entry): void;
  copied?(follower: WatchedReplica, batch: RecordBatch): void;
  truncates?(replica: WatchedReplica, offset: Offset): void;
  commits?(replica: WatchedReplica, offset: Offset): void;
  sent?(from: WatchedReplica, sent: Envelope): void;
  /** A message of an election, or the first of an epoch. `durable`: the vote that the sender's device had at that moment. */
  promised?(
    from: ReplicaId,
    to: ReplicaId,
    message: Exclude<RaftMessage, ReplicaReplaced>,
    durable: StoredVote | null,
  ): void;
  /**
   * A start has found `log` where `replica` has ended, or would if the power failed now. `isSuspect`: the start has
   * recorded that the replica may have lost records.
   */
  recovered?(replica: WatchedReplica, log: PartitionLog, isSuspect: boolean): void;
  /** The replica's disk is replaced by an older copy, which it cannot detect. */
  rolledBack?(id: ReplicaId): void;
  /** The same, with all batches of it. */
  audited?(replica: WatchedReplica, log: PartitionLog, batches: readonly RecordBatch[]): void;
  acknowledged?(leader: WatchedReplica, first: Offset, batch: RecordBatch): void;
  read?(leader: WatchedReplica, batches: readonly RecordBatch[]): void;
  /** A leader was confirmed. When it was asked, the log was committed up to `committedBefore`. */
  confirmed?(leader: WatchedReplica, committedBefore: Offset): void;
}
