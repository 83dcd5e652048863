/** A simulated host that runs a complete cluster node. */
import type { SimulatedProcess } from "../../../adapters/simulation/platform.ts";
import { Volume } from "../../../adapters/simulation/volume.ts";
import type { SentinelError } from "../../../src/base/errors.ts";
import { FEATURE_LEVEL_MAX } from "../../../src/base/feature_level.ts";
import type { NodeId } from "../../../src/base/ids.ts";
import { type Settings, settingsWith } from "../../../src/base/settings.ts";
import type { Broker } from "../../../src/broker/broker.ts";
import type { ClusterMember, ReplicatedPartition } from "../../../src/cluster/cluster_member.ts";
import type { CommitPolicy } from "../../../src/cluster/commit_policy.ts";
import { joinCluster } from "../../../src/server/peers/bootstrap.ts";
import type { PartitionLog } from "../../../src/storage/partition_log.ts";
import { CORRUPTION } from "../hosts/corruption.ts";
import { DATA_PATH, Host } from "../hosts/host.ts";
import { Violation } from "../observation.ts";
import type { ClusterWorld } from "./cluster_world.ts";
import { SESSION_MS } from "./group_members.ts";
import "./watch_calls.ts";
import { watchedNodes } from "./watch_replicas.ts";

const BINARY_PORT = 9092;
/** Frequent scrubs, and a memtable so small that the LSM store has tables. */
const WITH_CORRUPTION = { scrubCheckMs: 1_000, scrubPeriodMs: 3_000, lsmMemtableBytes: 16_384 };

/** A replica as the simulator sees it, regardless of what its node reports. */
export interface HostedReplica {
  readonly group: string;
  readonly place: ReplicatedPartition;
  readonly log: PartitionLog;
  readonly policy: CommitPolicy;
  readonly isClosed: boolean;
}

export class NodeHost extends Host<Broker> {
  /** The hosts listed in the node's `--cluster` option. */
  list: readonly string[];
  /** The replicas that the latest process has opened, by Raft group. */
  readonly replicas = new Map<string, HostedReplica>();
  member: ClusterMember | null = null;
  /** The process that has opened its broker and is still waiting for the bucket. Its replicas already vote. */
  awaitingBucket: SimulatedProcess | null = null;
  /** Null until the node on the current disk has joined the cluster. */
  nodeId: NodeId | null = null;
  /** The `--feature-level-max` of the next startup. */
  featureLevelMax = FEATURE_LEVEL_MAX;
  /** Set once the operator has asked the cluster to remove this node. */
  isLeaving = false;
  #wasRemoved = false;
  #isRetired = false;
  readonly #world: ClusterWorld;
  #knownOffset = 0;

  constructor(world: ClusterWorld, name: string, list: readonly string[]) {
    super(world, name);
    this.#world = world;
    this.list = list;
  }

  override start(): void {
    if (!this.#isRetired) super.start();
  }

  /** Kills the process and replaces the disk with an empty one. */
  loseDisk(): void {
    this.kill();
    this.volume = new Volume();
    this.replicas.clear();
    this.member = this.nodeId = null;
    this.#world.membership.lostDisk(this.name);
  }

  /** Shuts the host down permanently. */
  retire(): void {
    if (this.#isRetired) return;
    this.#isRetired = true;
    this.loseDisk();
    this.#world.hosts.splice(this.#world.hosts.indexOf(this), 1);
  }

  get logs(): PartitionLog[] {
    return [...this.replicas.values()].map(({ log }) => log);
  }

  get broker(): Broker | null {
    return this.running;
  }

  /** Whether the replicas of the current process are open. */
  get isReplicating(): boolean {
    return this.broker !== null || (this.process !== null && this.process === this.awaitingBucket);
  }

  /** The highest metadata offset observed on this host, in the current process or an earlier one. */
  get knownOffset(): number {
    return this.#knownOffset = Math.max(this.#knownOffset, this.broker?.metadataOffset ?? 0);
  }

  get isLeading(): boolean {
    return this.#world.topics.some(({ partitions }) => partitions.some(({ leader }) => leader === this.name));
  }

  protected close(broker: Broker): Promise<void> {
    return this.#world.closeBroker(broker);
  }

  protected async open(process: SimulatedProcess): Promise<Broker> {
    const world = this.#world;
    const { isStandalone = false } = world.configuration;
    const settings = settingsWith({
      data: DATA_PATH,
      host: this.name,
      port: BINARY_PORT,
      ...!isStandalone && { cluster: this.list.map((host) => ({ host, port: BINARY_PORT })) },
      autoCreate: false,
      segmentBytesMin: 100,
      offsetsTopicPartitions: 1,
      groupInitialRebalanceDelayMs: 0,
      groupMinSessionTimeoutMs: SESSION_MS,
      ...world.hasFault(CORRUPTION) ? WITH_CORRUPTION : { scrubBytesPerSecond: 0 },
      storageEngine: world.configuration.engine,
      journalBytes: world.configuration.journalBytes,
      featureLevelMax: this.featureLevelMax,
      ...world.settings,
    });
    const hooks = isStandalone ? {} : { cluster: await this.#join(process, settings) };
    // The broker only checks whether a secret file is configured. It does not read the file.
    const secret = world.configuration.hasUsers || world.configuration.hasQueues ? { secretFile: "secret" } : {};
    const { broker, report } = await world.openBroker(process.platform, { ...settings, ...secret }, {
      ...hooks,
      onError: (error) => this.#onError(error),
    });
    if (report.offline.length > 0 && !this.needsRestart && world.victim !== this) {
      throw new Violation(
        "I44",
        `${this.name}: a partition is offline although no corruption was injected: ${report.offline[0]}`,
      );
    }
    if (!isStandalone) broker.setEndpoints({ id: this.nodeId!, host: this.name, port: BINARY_PORT, http: null });
    return broker;
  }

  async #join(process: SimulatedProcess, settings: Settings): ReturnType<typeof joinCluster> {
    const world = this.#world;
    const cluster = await joinCluster(process.platform, settings, {
      log: () => {},
      onRemoved: (reason) => this.#onRemoved(reason),
    }).catch((thrown: unknown) => {
      // A node that restarts after its removal exits, and is not started again.
      if (this.#wasRemoved && this.process === process) this.retire();
      throw thrown;
    });
    const { clusterId, nodeId } = cluster.directory;
    world.membership.observe(this.name, clusterId, nodeId);
    this.nodeId = nodeId;
    this.replicas.clear();
    watchedNodes.set(cluster.peers, { world, host: this });
    return cluster;
  }

  #onRemoved(reason: string): void {
    if (!this.isLeaving) this.#world.violate("I53", `${this.name} was removed without a request: ${reason}`);
    this.#wasRemoved = true;
  }

  #onError(error: SentinelError): void {
    if (error.code === "internal") this.#world.violate("I48", `internal error on ${this.name}: ${error.stack}`);
  }
}
