/** The cluster world: several hosts, each with its own disk and one node, and clients that know all nodes. */
import { SimulatedRandom } from "../../../adapters/simulation/random.ts";
import { LIMITS } from "../../../src/base/limits.ts";
import { STREAM_LIMITS } from "../../../src/base/stream_limits.ts";
import type { Settings } from "../../../src/base/settings.ts";
import { Broker } from "../../../src/broker/broker.ts";
import { METADATA_LOG_SETTINGS } from "../../../src/metadata/metadata_log.ts";
import { Violation } from "../observation.ts";
import { Probes } from "../probes.ts";
import type { Script } from "../script.ts";
import { HostsRun } from "../hosts/hosts_run.ts";
import { CLUSTER_PROBES } from "./cluster_probes.ts";
import { type ClusterConfiguration, drawCluster } from "./cluster_swarm.ts";
import { MetadataConvergence } from "./checkers/metadata_convergence.ts";
import { Membership } from "./checkers/membership.ts";
import { ReplicaLifecycle } from "./checkers/replica_lifecycle.ts";
import { HonestStatus } from "./checkers/honest_status.ts";
import { ReadyReplacements } from "./checkers/ready_replacements.ts";
import { VoterTolerance } from "./checkers/voter_tolerance.ts";
import { FULL_QUEUE, WRONG_CLOCK } from "./cluster_faults.ts";
import { CONSUMER_SETTINGS } from "./consumers/consumer_scenario.ts";
import { GroundTruth } from "./ground_truth.ts";
import { MEMBERSHIP_CHANGES } from "./operator.ts";
import { NodeHost } from "./node_host.ts";
import type { ClusterObservation } from "./cluster_observation.ts";
import { oneRecordPerOffset } from "./checkers/one_record_per_offset.ts";
import { nothingMissing } from "./checkers/nothing_missing.ts";
import { PUSH_ALLOW } from "./queue/queue_workers.ts";
import { runCluster } from "./run_cluster.ts";
import type { TopicHistory } from "./history.ts";
import { LOWERED_STREAM_LIMITS } from "./stream_sessions.ts";

const CHECKERS = [oneRecordPerOffset, nothingMissing] as const;

/** How often the state of the nodes is inspected. */
const CHECK_INTERVAL_US = 100_000;

export class ClusterWorld extends HostsRun {
  readonly configuration: ClusterConfiguration;
  readonly probes = new Probes(CLUSTER_PROBES);
  /** The hosts that have not been retired. */
  readonly hosts: NodeHost[];
  /** The topics that clients currently use. */
  readonly topics: TopicHistory[] = [];
  /** Config entries applied to every topic. */
  readonly topicConfig: Readonly<Record<string, string>> = {};
  /** The host whose files are corrupted in this run. */
  victim: NodeHost | null = null;
  /** The host whose clock is wrong by days in this run. */
  clockVictim: NodeHost | null = null;
  /** By partition name: the fewest replicas that any injected reassignment has requested. */
  readonly reassigned = new Map<string, number>();
  readonly truth: GroundTruth = new GroundTruth(this);
  readonly honestStatus = new HonestStatus();
  readonly readyReplacements = new ReadyReplacements();
  readonly #voterTolerance = new VoterTolerance();
  readonly #restores: (() => void)[] = [];
  replicaLifecycle = new ReplicaLifecycle();
  membership = new Membership();
  readonly #convergence = new MetadataConvergence();
  #nextCheckUs = 0;

  constructor(script: Script) {
    const random = new SimulatedRandom(script.seed).stream(script.scenario);
    const configuration = drawCluster(random.stream("swarm"), script.scenario);
    super(script, random, configuration.networkTiming);
    this.configuration = configuration;
    const names = Array.from({ length: configuration.nodes }, (_, at) => `n${at + 1}`);
    this.hosts = names.map((name) => new NodeHost(this, name, names));
    const limits = random.stream("limits");
    if (this.hasFault(FULL_QUEUE)) {
      const [peerUnsentBytesMax, peerBacklogBytesMax] = limits.pick([[300, 1_000_000], [4_000, 16_000]] as const);
      this.lower(LIMITS, { peerUnsentBytesMax, peerBacklogBytesMax });
    }
    if (configuration.hasStreams) this.lower(STREAM_LIMITS, LOWERED_STREAM_LIMITS);
    if (this.changesMembers && limits.chance(1, 2)) this.trimMetadataOften();
  }

  /**
   * Lowers limits that have no setting until the run ends, so that a short run reaches them. This is safe because runs
   * never overlap within a process.
   */
  protected lower<Limits extends object>(limits: Limits, lowered: { [Name in keyof Limits]?: number }): void {
    const real = { ...limits };
    this.atEnd(() => void Object.assign(limits, real));
    Object.assign(limits, lowered);
  }

  /** Makes the metadata log take snapshots and delete segments, so that new nodes cannot replay it from the start. */
  protected trimMetadataOften(): void {
    this.lower(LIMITS, { metadataRecordsBeforeSnapshot: 5 });
    this.lower(METADATA_LOG_SETTINGS, { segmentBytes: 4_000 });
  }

  /** Undoes a change to global state when the run ends. */
  atEnd(restore: () => void): void {
    this.#restores.unshift(restore);
  }

  override end(): void {
    super.end();
    for (const restore of this.#restores) restore();
  }

  /**
   * I52 promises progress only while the faults affect a minority. A lost disk plus a torn write on another voter is a
   * majority of three: the torn record may have been acknowledged by those two alone, so the group must wait for an
   * operator (`raft/repair.ts`). Such a run ends at its first timeout. All safety invariants were checked until then.
   */
  override fail(thrown: unknown): void {
    const isTimeout = thrown instanceof Violation && thrown.invariant === "I52";
    if (isTimeout && this.truth.hasLostMajority()) this.isDone = true;
    else super.fail(thrown);
  }

  override get faults(): readonly string[] {
    return [...super.faults, ...this.configuration.operations];
  }

  get changesMembers(): boolean {
    return MEMBERSHIP_CHANGES.some((change) => this.hasFault(change));
  }

  /** Settings of every node, in addition to those in `NodeHost`. */
  get settings(): Partial<Settings> {
    return {
      replaceNodeAfterMs: this.random.stream("replacement").pick([1_000, 5_000]),
      ...this.hasFault(WRONG_CLOCK) && { retentionCheckMs: 500 },
      ...this.configuration.hasStreams && { compactionCheckMs: 1_000 },
      ...this.configuration.hasQueues && { retentionCheckMs: 500, pushAllow: PUSH_ALLOW },
      ...this.configuration.hasConsumers && CONSUMER_SETTINGS,
    };
  }

  async run(): Promise<void> {
    await runCluster(this);
    this.isDone = true;
  }

  openBroker(...args: Parameters<typeof Broker.open>): ReturnType<typeof Broker.open> {
    return Broker.open(...args);
  }

  closeBroker(broker: Broker): Promise<void> {
    return broker.close();
  }

  checkInvariants(): void {
    const { scheduler, hosts, probes } = this;
    if (scheduler.nowUs < this.#nextCheckUs) return;
    this.#nextCheckUs = scheduler.nowUs + CHECK_INTERVAL_US;
    for (const { name, broker } of hosts) {
      // A node that waits for a snapshot reports offset 0, which makes no claim about the topics that it still has.
      if (broker === null || broker.metadataOffset === 0) continue;
      const isEqual = this.#convergence.observe(name, broker.metadataOffset, topicsOf(broker));
      probes.sometimes("two nodes had equal metadata", isEqual);
    }
    this.checkGroups();
  }

  /** Passes the true state of all Raft groups to the checkers. */
  checkGroups(): void {
    const groups = this.truth.groups();
    this.honestStatus.observe(this.nowMs, groups);
    const metadata = groups.find(({ isMetadata }) => isMetadata);
    if (metadata !== undefined) {
      const staying = this.hosts.filter(({ isLeaving }) => !isLeaving).length;
      const isChanged = this.#voterTolerance.observe(metadata.voters.map(({ node }) => node), this.truth, staying);
      this.probes.sometimes("the metadata voters changed", isChanged);
      this.probes.sometimes("a node was an observer", this.isEnding && metadata.voters.length < staying);
    }
    for (const { name, nodeId, broker } of this.hosts) {
      if (!this.readyReplacements.isPending(name) || broker?.isReady !== true) continue;
      this.readyReplacements.becameReady(name, nodeId!, groups, this.reassigned);
      this.probes.sometimes("a replacement became ready");
    }
  }

  /** Returns the topic id that each running node has for this name, or null for a node that has no such topic. */
  idsOf(topic: string): (string | null)[] {
    return this.hosts.flatMap(({ broker }) => broker === null ? [] : [broker.describeTopic(topic)?.topicId ?? null]);
  }

  isKnownToMajority(topic: string, topicId: string | null): boolean {
    return 2 * this.idsOf(topic).filter((id) => id === topicId).length > this.hosts.length;
  }

  /** Whether at most one node may still have an earlier topic with this name. */
  isKnownToAllButOne(topic: string, topicId: string): boolean {
    const unaware = this.hosts.filter(({ nodeId, broker }) =>
      nodeId !== null && broker?.describeTopic(topic)?.topicId !== topicId
    );
    return unaware.length <= 1;
  }

  observe(observation: ClusterObservation): void {
    try {
      for (const check of CHECKERS) check(observation);
    } catch (thrown) {
      this.fail(thrown);
    }
  }
}

/** Serializes a node's topic metadata for comparison. */
function topicsOf(broker: Broker): string {
  return broker.topicNames({ withInternal: true }).map((name) => {
    const { topicId, config, partitions } = broker.describeTopic(name)!;
    return `${name} ${topicId} ${partitions.length} ${JSON.stringify(config)}`;
  }).join("\n");
}
