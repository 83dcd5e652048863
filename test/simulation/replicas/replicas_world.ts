/**
 * The replicas world: one partition on one to five hosts, without the surrounding brokers. A run is much cheaper than a
 * cluster run, and the checkers see every append, truncation, commit and message.
 */
import { SimulatedRandom } from "../../../adapters/simulation/random.ts";
import type { NodeId } from "../../../src/base/ids.ts";
import { firstReplica } from "../../../src/cluster/vote_store.ts";
import type { VoterSet } from "../../../src/raft/raft_log.ts";
import { CORRUPTION_PROBES } from "../hosts/corruption.ts";
import { HOST_PROBES } from "../hosts/host_faults.ts";
import { HostsRun } from "../hosts/hosts_run.ts";
import { Probes } from "../probes.ts";
import type { Script } from "../script.ts";
import { FrameNetwork } from "./frame_network.ts";
import { entriesUpTo, Ledger, nameOf } from "./ledger.ts";
import { runReplicas } from "./run_replicas.ts";
import type { ReplicaChecker } from "./replica_checker.ts";
import { REPLICA_CHECKERS } from "./replica_checkers.ts";
import { REPLICA_FAULTS } from "./replica_faults.ts";
import { ReplicaHost, type RunningReplica } from "./replica_host.ts";
import { drawReplicas, type ReplicasConfiguration } from "./replicas_swarm.ts";

/** Probes that must fire at least once in a batch of runs. See `probes.ts`. */
export const REPLICAS_PROBES = [
  ...HOST_PROBES,
  ...Object.keys(REPLICA_FAULTS),
  ...CORRUPTION_PROBES,
  "a replica started as a suspect",
  "a replica was restored from an old copy",
  "a batch was acknowledged",
  "a retried batch was deduplicated",
  "two replicas claimed leadership",
  "a follower truncated its log",
  "a log was reset",
  "the voters changed",
  "a replica was recreated",
  "a standalone partition became replicated",
  "a learner was behind a dropped tombstone",
  "a trim succeeded",
  "a leader was confirmed",
  "compaction removed records",
  "a majority made progress despite a permanent fault",
];

export class ReplicasWorld extends HostsRun {
  readonly configuration: ReplicasConfiguration;
  readonly probes = new Probes(REPLICAS_PROBES);
  /** All hosts that have or had a replica. */
  readonly hosts: ReplicaHost[];
  readonly network: FrameNetwork = new FrameNetwork(this);
  readonly ledger: Ledger;
  /** The nodes to which the partition is assigned. */
  members: readonly NodeId[];
  /**
   * Hosts with injected corruption in this run. Corruption can stay undetected for a long time, so they must remain a
   * minority throughout.
   */
  readonly victims = new Set<ReplicaHost>();
  readonly #firstVoters: VoterSet;
  readonly #checkers: readonly ReplicaChecker[];
  readonly #afterEachEvent: readonly ReplicaChecker[];
  readonly #audits = this.random.stream("audits");

  constructor(script: Script) {
    const random = new SimulatedRandom(script.seed).stream(script.scenario);
    const configuration = drawReplicas(random.stream("swarm"), script.scenario);
    super(script, random, configuration.networkTiming);
    this.configuration = configuration;
    this.members = Array.from({ length: configuration.replicas }, (_, at) => at + 1);
    this.#firstVoters = firstReplica(this.members).voters;
    this.hosts = this.members.map((node) => new ReplicaHost(this, node, "first"));
    this.ledger = new Ledger("compaction" in configuration.log);
    this.#checkers = REPLICA_CHECKERS.map((create) => create(this.ledger));
    this.#afterEachEvent = this.#checkers.filter(({ stepped }) => stepped !== undefined);
  }

  run(): Promise<void> {
    return runReplicas(this);
  }

  checkInvariants(): void {
    for (const { running } of this.hosts) {
      if (running === null) continue;
      for (const checker of this.#afterEachEvent) checker.stepped!(running.watched, running.replica);
    }
  }

  /** Passes an event to every checker. */
  notifyCheckers(notify: (checker: ReplicaChecker) => void): void {
    try {
      for (const checker of this.#checkers) notify(checker);
    } catch (thrown) {
      this.fail(thrown);
    }
  }

  hostOf(node: NodeId): ReplicaHost {
    return this.hosts.find((host) => host.node === node)!;
  }

  /** The replicas that would serve a client as the leader. Stale leaders may be among them. */
  get leaders(): RunningReplica[] {
    return this.hosts.filter((host) => host.isLeading && !host.process!.events.isStopped).map((host) => host.running!)
      .filter(({ watched }) => !watched.isClosed);
  }

  /**
   * Whether the assigned nodes are the voters, no voter change is in progress, and every replica has all committed
   * records.
   */
  get isHealthy(): boolean {
    const replicas = this.members.map((node) => this.hostOf(node).running?.watched);
    const names = replicas.map((replica) => replica?.name).sort().join();
    const last = this.ledger.committed.at(-1);
    return last !== undefined && replicas.some((replica) => replica?.commitPolicy?.isLeader ?? true) &&
      replicas.every((replica) =>
        replica?.voters.map(nameOf).sort().join() === names && replica.commitPolicy?.members?.isCommitted !== false &&
        replica.epoch === last.epoch && replica.commitPolicy?.isSuspect !== true && replica.log.failure === null &&
        this.ledger.isDurableOn(replica.id, last)
      );
  }

  /**
   * Whether the assigned nodes are the committed voters, with no voter change or lost disk pending. Some may be down or
   * lagging.
   */
  get hasStableVoters(): boolean {
    const replicas = this.members.map((node) => this.hostOf(node).latest);
    const names = replicas.map((replica) => replica?.name).sort().join();
    return replicas.every((replica) =>
      replica?.voters.map(nameOf).sort().join() === names && replica.commitPolicy?.members?.isCommitted === true
    );
  }

  /**
   * The number of replicas that can be corrupt and still be a minority, regardless of how pending voter changes end. A
   * replica may not know yet that the newest voter set is committed.
   */
  get corruptionsMax(): number {
    const committed = entriesUpTo(this.ledger.committed.at(-1)).findLast(({ voters }) => voters !== null);
    const voters = committed?.voters ?? this.#firstVoters;
    const isPending = this.hosts.some(({ latest }) =>
      (latest?.log.epochs.voterSets.at(-1)?.endOffset ?? 0) > (committed?.endOffset ?? 0)
    );
    const hasLostDisk = voters.some((voter) => this.hostOf(voter.node).latest?.name !== nameOf(voter));
    return isPending || hasLostDisk ? 0 : (Math.min(voters.length, this.members.length) - 1) >> 1;
  }

  /** Reassigns the partition to `nodes`. */
  assign(nodes: readonly NodeId[]): void {
    this.members = nodes;
    for (const node of nodes.filter((node) => !this.hosts.some((host) => host.node === node))) {
      this.hosts.push(new ReplicaHost(this, node, "later"));
      this.hostOf(node).start();
    }
    if (this.hosts.length === 1) return;
    for (const host of this.hosts) host.process?.events.sleep(() => host.running?.replica.setMembers(this.members));
  }

  /** Schedules simulated power losses while the node applies a truncation or a reset to its log files. */
  auditSoon(node: NodeId): void {
    const host = this.hostOf(node);
    const audit = (): void => void this.guard(() => host.audit(this.#audits));
    for (const syncs of [1, 5]) {
      this.scheduler.after(this.#audits.below(syncs * host.latency.timing.syncUs), "audit", audit);
    }
  }

  /** Returns one status line per replica. */
  describe(): string {
    return this.hosts.map(({ name, running }) => {
      if (running === null) return `\n${name} is down`;
      const { name: id, epoch, commitPolicy, voters, log } = running.watched;
      return `\n${id}: epoch ${epoch}, leader ${commitPolicy?.leader}, voters ${
        voters.map(nameOf)
      }, offsets ${log.startOffset} ` +
        `to ${log.endOffset}, committed ${log.committedOffset}, durable ${log.durableOffset} ` +
        `${commitPolicy?.isSuspect ? "suspect " : ""}${log.failure ?? ""}`;
    }).join("");
  }
}
