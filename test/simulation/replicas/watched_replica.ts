/** One replica during the lifetime of one process. Every change to its log is reported to the checkers. */
import type { Epoch, ReplicaId } from "../../../src/base/ids.ts";
import type { CommitPolicy } from "../../../src/cluster/commit_policy.ts";
import type { VoterSet } from "../../../src/raft/raft_log.ts";
import type { StoredReplica } from "../../../src/storage/node_state.ts";
import type { PartitionLog } from "../../../src/storage/partition_log.ts";
import { nameOf } from "./ledger.ts";
import type { ReplicasWorld } from "./replicas_world.ts";

export class WatchedReplica {
  id: ReplicaId;
  /** The id as a string. */
  name: string;
  readonly log: PartitionLog;
  /** Null for a standalone replica. */
  commitPolicy: CommitPolicy | null = null;
  isClosed = false;
  readonly #firstVoters: VoterSet;

  constructor(world: ReplicasWorld, id: ReplicaId, log: PartitionLog, stored: StoredReplica) {
    this.id = id;
    this.name = nameOf(id);
    this.log = log;
    this.#firstVoters = stored.voters;
    const before = world.ledger.replicas.get(this.name);
    const isSuspect = stored.integrity !== undefined;
    world.probes.sometimes("a replica started as a suspect", isSuspect);
    if (before !== undefined) world.notifyCheckers((checker) => checker.recovered?.(before, log, isSuspect));
    if (before !== undefined) world.ledger.restarted(before);
    world.ledger.replicas.set(this.name, this);
    this.#watch(world);
  }

  become(id: ReplicaId): void {
    this.id = id;
    this.name = nameOf(id);
  }

  get epoch(): Epoch {
    return this.commitPolicy?.epoch ?? 0;
  }

  /** Whether the replica is the elected leader. It may not be ready to serve yet. */
  get isElectedLeader(): boolean {
    return this.commitPolicy?.leader === this.id.node;
  }

  get voters(): VoterSet {
    return this.log.epochs.voterSets.at(-1)?.voters ?? this.#firstVoters;
  }

  #watch(world: ReplicasWorld): void {
    const { log } = this;
    const { appendAsLeader, appendAsFollower, truncateFrom, commitTo, resetTo } = log;
    log.appendAsLeader = (batch, epoch) => {
      const entry = world.ledger.entryFor(log, batch, epoch);
      if (log.failure === null) world.notifyCheckers((checker) => checker.proposes?.(this, entry));
      const appended = appendAsLeader.call(log, batch, epoch);
      world.ledger.add(entry);
      world.probes.sometimes("the voters changed", entry.voters !== null);
      world.probes.sometimes("a standalone partition became replicated", entry.before?.epoch === 0 && epoch > 0);
      return appended;
    };
    log.appendAsFollower = (batches) => {
      appendAsFollower.call(log, batches);
      for (const batch of batches) world.notifyCheckers((checker) => checker.copied?.(this, batch));
    };
    log.truncateFrom = (offset) => {
      world.probes.sometimes("a follower truncated its log", this.commitPolicy !== null);
      world.notifyCheckers((checker) => checker.truncates?.(this, offset));
      truncateFrom.call(log, offset);
      world.auditSoon(this.id.node);
    };
    log.commitTo = (offset) => {
      if (offset <= log.committedOffset) return;
      world.notifyCheckers((checker) => checker.commits?.(this, offset));
      world.ledger.commit(this, offset);
      commitTo.call(log, offset);
    };
    log.resetTo = (snapshot) => {
      world.probes.sometimes("a log was reset");
      resetTo.call(log, snapshot);
      world.auditSoon(this.id.node);
    };
  }
}
