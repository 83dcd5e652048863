/**
 * The light world: one partition on one to five hosts, without the brokers around it. A seed costs a small part of a whole
 * cluster's, and the checkers see every append, cut, commit and message.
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
import { playReplicas } from "./run_replicas.ts";
import type { ReplicaChecker } from "./replica_checker.ts";
import { REPLICA_CHECKERS } from "./replica_checkers.ts";
import { REPLICA_FAULTS } from "./replica_faults.ts";
import { ReplicaHost, type RunningReplica } from "./replica_host.ts";
import { drawReplicas, type ReplicasConfiguration } from "./replicas_swarm.ts";

/** What must happen in some run of a batch, see `probes.ts`. */
export const REPLICAS_PROBES = [
  ...HOST_PROBES,
  ...Object.keys(REPLICA_FAULTS),
  ...CORRUPTION_PROBES,
  "a replica started as a suspect",
  "a replica was restored from an old copy",
  "a batch was acknowledged",
  "a batch that was sent again was found in the log",
  "two replicas took themselves for the leader",
  "a follower cut its log",
  "a log began anew",
  "the voters changed",
  "a replica was made again",
  "a partition that stood alone got company",
  "a learner was behind a dropped tombstone",
  "a trim was answered",
  "a leader was confirmed",
  "compaction removed records",
  "a majority went on while the others stayed broken",
];

export class ReplicasWorld extends HostsRun {
  readonly configuration: ReplicasConfiguration;
  readonly probes = new Probes(REPLICAS_PROBES);
  /** All that have or had a replica. */
  readonly hosts: ReplicaHost[];
  readonly network: FrameNetwork = new FrameNetwork(this);
  readonly ledger: Ledger;
  /** The nodes that should have replicas. */
  members: readonly NodeId[];
  /** When a replica was last lost with its disk. */
  lostMs = -Infinity;
  /** Hosts that have had corruption in this run. It may stay undetected for long, so they remain a minority throughout. */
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
    this.#checkers = REPLICA_CHECKERS.map((make) => make(this.ledger));
    this.#afterEachEvent = this.#checkers.filter(({ stepped }) => stepped !== undefined);
  }

  play(): Promise<void> {
    return playReplicas(this);
  }

  look(): void {
    for (const { running } of this.hosts) {
      if (running === null) continue;
      for (const checker of this.#afterEachEvent) checker.stepped!(running.watched, running.replica);
    }
  }

  /** Shows something to each checker. */
  tell(show: (checker: ReplicaChecker) => void): void {
    try {
      for (const checker of this.#checkers) show(checker);
    } catch (thrown) {
      this.fail(thrown);
    }
  }

  hostOf(node: NodeId): ReplicaHost {
    return this.hosts.find((host) => host.node === node)!;
  }

  /** Those that would answer a client as the leader: there may be old ones among them. */
  get leaders(): RunningReplica[] {
    return this.hosts.filter((host) => host.isLeading && !host.process!.events.isStopped).map((host) => host.running!)
      .filter(({ watched }) => !watched.isClosed);
  }

  /** Whether the members are the voters, no other change is under way, and each has all that is committed. */
  get isHealthy(): boolean {
    const replicas = this.members.map((node) => this.hostOf(node).running?.watched);
    const names = replicas.map((replica) => replica?.name).sort().join();
    const last = this.ledger.committed.at(-1);
    return last !== undefined && replicas.some((replica) => replica?.rule?.isLeader ?? true) &&
      replicas.every((replica) =>
        replica?.voters.map(nameOf).sort().join() === names && replica.rule?.members?.isCommitted !== false &&
        replica.epoch === last.epoch && replica.rule?.isSuspect !== true && replica.log.failure === null &&
        this.ledger.isDurableOn(replica.id, last)
      );
  }

  /** Whether the members are the committed voters, with no change or lost disk pending. Some may be down or behind. */
  get hasStableVoters(): boolean {
    const replicas = this.members.map((node) => this.hostOf(node).latest);
    const names = replicas.map((replica) => replica?.name).sort().join();
    return replicas.every((replica) =>
      replica?.voters.map(nameOf).sort().join() === names && replica.rule?.members?.isCommitted === true
    );
  }

  /**
   * How many replicas can be corrupt and still be a minority, whatever becomes of the pending changes of voters. A
   * replica need not know yet that the newest voter set is committed.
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

  /** The partition should be on these nodes from now on. */
  assign(nodes: readonly NodeId[]): void {
    this.members = nodes;
    for (const node of nodes.filter((node) => !this.hosts.some((host) => host.node === node))) {
      this.hosts.push(new ReplicaHost(this, node, "later"));
      this.hostOf(node).start();
    }
    if (this.hosts.length === 1) return;
    for (const host of this.hosts) host.process?.events.sleep(() => host.running?.replica.setMembers(this.members));
  }

  /** The files of this node's log are about to follow a cut or a reset: a power loss on the way is tried. */
  auditSoon(node: NodeId): void {
    const host = this.hostOf(node);
    const audit = (): void => void this.guard(() => host.audit(this.#audits));
    for (const syncs of [1, 5]) {
      this.scheduler.after(this.#audits.below(syncs * host.pace.timing.syncUs), "audit", audit);
    }
  }

  /** A line for each replica. */
  describe(): string {
    return this.hosts.map(({ name, running }) => {
      if (running === null) return `\n${name} does not run`;
      const { name: id, epoch, rule, voters, log } = running.watched;
      return `\n${id}: epoch ${epoch}, leader ${rule?.leader}, voters ${
        voters.map(nameOf)
      }, offsets ${log.startOffset} ` +
        `to ${log.endOffset}, committed ${log.committedOffset}, durable ${log.durableOffset} ` +
        `${rule?.isSuspect ? "suspect " : ""}${log.failure ?? ""}`;
    }).join("");
  }
}
