import type { Epoch, NodeId, Offset, PartitionId } from "../base/ids.ts";
import type { SentinelError } from "../base/errors.ts";
import type { RecordBatch } from "../records/record_batch.ts";
import type { LeaderHint } from "./cluster_view.ts";
import { notLeader, type Replica, type ReplicaAppend } from "./replica.ts";

/** A partition that has no open log on this node. Every operation fails with `rejection`. */
abstract class ReplicaWithoutLog implements Replica {
  readonly topic: string;
  readonly partition: PartitionId;
  readonly highWatermark: Offset = 0;
  readonly startOffset: Offset = 0;
  readonly endOffset: Offset = 0;
  readonly visibleHighWatermark: Offset = 0;
  readonly lastStableOffset: Offset = 0;
  readonly visibleLastStableOffset: Offset = 0;
  readonly visibleEndOffset: Offset = 0;
  readonly isLeader = false;
  readonly sizeBytes = 0;
  readonly onAdvance = new Set<() => void>();
  readonly onRole = new Set<() => void>();
  abstract readonly epoch: Epoch;
  abstract readonly leader: NodeId | null;
  abstract readonly failure: SentinelError | null;
  abstract readonly rejection: SentinelError;

  constructor(topic: string, partition: PartitionId) {
    this.topic = topic;
    this.partition = partition;
  }

  waitForCapacity(): null {
    return null;
  }

  append(): ReplicaAppend {
    throw this.rejection;
  }

  read(): RecordBatch[] {
    throw this.rejection;
  }

  readCommitted(): RecordBatch[] {
    throw this.rejection;
  }

  batchForTimestamp(): Promise<RecordBatch | null> {
    return Promise.reject(this.rejection);
  }

  endOfEpoch(): null {
    throw this.rejection;
  }

  epochAt(): Epoch {
    return -1;
  }

  producer(): null {
    return null;
  }

  producers(): [] {
    return [];
  }

  openTransaction(): null {
    return null;
  }

  openTransactions(): [] {
    return [];
  }

  trimBefore(): Promise<void> {
    return Promise.reject(this.rejection);
  }

  applyRetention(): Promise<number> {
    return Promise.resolve(0);
  }

  configure(): void {}

  transferLeadershipTo(): boolean {
    return false;
  }

  close(): Promise<void> {
    return Promise.resolve();
  }
}

/** A partition whose log could not be opened. */
export class OfflineReplica extends ReplicaWithoutLog {
  readonly failure: SentinelError;
  readonly epoch: Epoch = -1;
  readonly leader = null;

  constructor(topic: string, partition: PartitionId, failure: SentinelError) {
    super(topic, partition);
    this.failure = failure;
  }

  get rejection(): SentinelError {
    return this.failure;
  }
}

/** A partition whose replicas are on other nodes, or whose local replica is still being created. */
export class NonLocalReplica extends ReplicaWithoutLog {
  readonly failure = null;
  readonly #leader: () => LeaderHint | null;

  constructor(topic: string, partition: PartitionId, leader: () => LeaderHint | null) {
    super(topic, partition);
    this.#leader = leader;
  }

  get epoch(): Epoch {
    return this.#leader()?.epoch ?? -1;
  }

  get leader(): NodeId | null {
    return this.#leader()?.node ?? null;
  }

  get rejection(): SentinelError {
    return notLeader(this);
  }
}

/** Throws unless this node leads the partition: the storage error if the replica is offline, otherwise `not_leader`. */
export function assertLeads(replica: Replica): void {
  if (replica.isLeader) return;
  throw replica instanceof ReplicaWithoutLog ? replica.rejection : notLeader(replica);
}

/** Throws `not_leader` if this node has no replica of the partition, or the storage error if its replica is offline. */
export function assertHasLog(replica: Replica): void {
  if (replica instanceof ReplicaWithoutLog) throw replica.rejection;
}
