/** This node's cluster state: the Raft groups and votes of its replicas, and its view of the other nodes. */
import { type Feature, FEATURES } from "../base/feature_level.ts";
import { PlatformError } from "../base/errors.ts";
import { type NodeId, type Offset, type PartitionId, partitionName } from "../base/ids.ts";
import { LIMITS } from "../base/limits.ts";
import type { Clock } from "../platform/clock.ts";
import type { Random } from "../platform/random.ts";
import type { InitialVoter } from "../storage/data_directory.ts";
import type { PartitionLog } from "../storage/partition_log.ts";
import { ClusterClock } from "./cluster_clock.ts";
import type { ClusterNode, PeerAddress, PeerEvents, Peers } from "./peers.ts";
import { ClusterView } from "./cluster_view.ts";
import type { CommitPolicy } from "./commit_policy.ts";
import type { DiskMonitor } from "./disk_monitor.ts";
import { IsrView } from "./isr_view.ts";
import { RaftDriver, type RaftDriverOptions } from "./raft_driver.ts";
import { ReplicationThrottle } from "./replication_throttle.ts";
import type { VoteStore } from "./vote_store.ts";
import type { Replica } from "./replica.ts";
import { ReplicatedLog } from "./replicated_log.ts";

export interface ClusterMemberOptions extends Pick<RaftDriverOptions, "onError" | "log"> {
  readonly clock: Clock;
  readonly random: Random;
  readonly diskMonitor?: DiskMonitor | undefined;
  readonly rack?: string | undefined;
}

/** A partition and its assigned nodes, preferred leader first. */
export interface ReplicatedPartition {
  readonly topic: string;
  readonly topicId: string;
  readonly partition: PartitionId;
  readonly nodes: readonly NodeId[];
}

export class ClusterMember {
  /** Called when a corrupt replica can be rebuilt, with `<topic id>-<partition>`. See `RaftDriver.markCorrupt`. */
  onRebuild: (group: string) => void = () => {};
  readonly node: NodeId;
  readonly initialVoters: readonly InitialVoter[];
  readonly view: ClusterView;
  readonly isrView: IsrView;
  readonly clusterClock: ClusterClock;
  readonly throttle: ReplicationThrottle;
  readonly peers: Peers;
  /** The racks in the metadata log. `NodeRacks` maintains them; read them through `rackOf`. */
  readonly storedRacks = new Map<NodeId, string | null>();
  /** Nodes that are still replacing another, and are removed if that one returns. `NodeRegistry` maintains them. */
  successors: readonly NodeId[] = [];
  readonly #cluster: ClusterNode;
  readonly #driver: RaftDriver;
  readonly #clock: Clock;
  readonly #votes: VoteStore;
  readonly #diskMonitor: DiskMonitor | undefined;
  #nodes: readonly NodeId[];
  /** Nodes that are being removed from the cluster, or have been. */
  #removed: readonly NodeId[] = [];
  #metadata: CommitPolicy | null = null;
  #featureLevel = 0;

  constructor(cluster: ClusterNode, votes: VoteStore, options: ClusterMemberOptions) {
    const { clock } = options;
    const { directory, initialVoters, peers } = cluster;
    this.#cluster = cluster;
    this.#votes = votes;
    this.#clock = clock;
    this.node = directory.nodeId;
    this.initialVoters = initialVoters;
    this.#nodes = initialVoters.map(({ id }) => id);
    this.peers = peers;
    const others = initialVoters.filter(({ id }) => id !== this.node);
    this.view = new ClusterView(this.node, others, peers, options.rack);
    this.isrView = new IsrView(this.node, others.map(({ id }) => id), peers);
    this.clusterClock = new ClusterClock(clock, {
      ...options,
      node: this.node,
      others: others.map(({ id }) => id),
      peers,
    });
    const throttle = this.throttle = new ReplicationThrottle(clock, others.map(({ id }) => id), peers);
    // After a crash the metadata can be stale, and a leader acting on it would undo completed reassignments.
    const isAssignmentCurrent = (): boolean => this.#metadata?.isCurrent ?? true;
    const onRebuild = (group: string): void => this.onRebuild(group);
    const isAbandoned = (node: NodeId): boolean => this.#removed.includes(node) && !peers.isUp(node);
    const isDiskStalled = (node: NodeId): boolean => this.view.isDiskStalled(node);
    this.#diskMonitor = options.diskMonitor;
    if (this.#diskMonitor !== undefined) this.#diskMonitor.onChange = () => this.#onDiskChange(options.log);
    const hooks = { isDiskStalled, isAssignmentCurrent, onRebuild, isAbandoned };
    this.#driver = new RaftDriver({
      ...options,
      ...hooks,
      clock: this.clusterClock,
      node: this.node,
      throttle,
      votes,
      peers,
    });
  }

  /** Describes the disk operation that hung, or null while the disk is healthy. */
  get diskStall(): string | null {
    return this.#diskMonitor?.stall ?? null;
  }

  #onDiskChange(log: ClusterMemberOptions["log"]): void {
    const stall = this.diskStall;
    this.view.setDiskStalled(stall !== null);
    if (stall === null) log?.("info", "The disk responds again; this node can lead partitions");
    else log?.("warn", `The disk is stalled: ${stall}. Healthy nodes take over leadership where they have a quorum`);
  }

  /** Whether this node has had no contact with a controller for longer than an election takes. */
  get isCutOff(): boolean {
    return (this.#metadata?.leaderlessMs ?? 0) >= LIMITS.controllerContactMsMax;
  }

  /** The nodes that can be assigned new replicas: all except those that are being removed or are on standby. */
  get nodes(): readonly NodeId[] {
    return this.#nodes;
  }

  /** Updates the cluster membership after a node has joined, or been fenced or removed. See `NodeRegistry.standby`. */
  setNodes(
    nodes: readonly PeerAddress[],
    leaving: readonly NodeId[],
    removed: readonly NodeId[],
    standby: readonly NodeId[] = [],
    fenced: readonly NodeId[] = [],
  ): void {
    this.#nodes = nodes.map(({ id }) => id).filter((id) => !leaving.includes(id) && !standby.includes(id));
    this.#removed = [...leaving, ...removed];
    const others = nodes.filter(({ id }) => id !== this.node);
    this.view.setOthers(others);
    this.throttle.setOthers(others.map(({ id }) => id));
    this.isrView.setOthers(others.map(({ id }) => id));
    this.view.forgetNodes(removed);
    this.#driver.forgetNodes(removed);
    this.clusterClock.setOthers(others.map(({ id }) => id));
    this.#cluster.setNodes(nodes.filter(({ id }) => !fenced.includes(id)), [...removed, ...fenced]);
  }

  /** The node's `--rack`, or null if it has none or it is not known yet. For a node that is down, its last rack. */
  rackOf(node: NodeId): string | null {
    const [announced, stored] = [this.view.announcedRack(node), this.storedRacks.get(node)];
    if (announced !== undefined && (this.view.isUp(node) || stored === undefined)) return announced;
    return stored ?? null;
  }

  /** The cluster's feature level, according to the metadata that this node has applied. */
  get featureLevel(): number {
    return this.#featureLevel;
  }

  set featureLevel(level: number) {
    this.#featureLevel = level;
    this.#cluster.setFeatureLevel?.(level);
  }

  /** Whether every node supports the feature, now and in the future. */
  isEnabled(feature: Feature): boolean {
    return this.#featureLevel >= FEATURES[feature];
  }

  /** Starts receiving from peers. `onCall` handles their RPC requests. */
  begin({ onCall, onJoin }: Pick<PeerEvents, "onCall" | "onJoin">): void {
    this.clusterClock.start();
    this.#cluster.begin({
      onFrame: (from, frame, refCount) => {
        if (this.throttle.receive(from, frame)) return;
        if (this.isrView.receive(from, frame)) return;
        if (!this.view.receive(from, frame) && !this.clusterClock.receive(from, frame)) {
          this.#driver.receive(from, frame, refCount);
        }
      },
      onCall,
      onJoin,
      isMetadataCurrent: () => this.#metadata?.isCurrent === true,
      onConnected: (node) => {
        this.clusterClock.sendTime(node);
        this.isrView.sendTo(node);
        this.view.sendFullState(node);
      },
      onStopped: (node) => {
        this.isrView.forget(node);
        this.#driver.nodeStopped(node);
      },
    });
  }

  /** See `ClusterNode.notReadyReasons`. */
  get identityProblems(): readonly string[] {
    return this.#cluster.notReadyReasons?.() ?? [];
  }

  /** Whether this node joined an existing cluster, and therefore started without any of its data. */
  get hasJoined(): boolean {
    return this.#cluster.directory.hasJoined === true;
  }

  /** Whether the directory was opened by `sentinel cluster recover`. No peer can repair anything then. */
  get isRecovering(): boolean {
    return this.#cluster.isRecovering === true;
  }

  /** See `RaftDriver.markCorrupt`. */
  markCorrupt(group: string, committedOffset: Offset): void {
    this.#driver.markCorrupt(group, committedOffset);
  }

  /**
   * Adds an open log to its Raft group. Returns null if the partition has never had another replica and needs no Raft.
   * For `initialNodes`, see `RaftDriver.join`.
   */
  join(
    { topic, topicId, partition, nodes }: ReplicatedPartition,
    log: PartitionLog,
    initialNodes: readonly NodeId[] = nodes,
  ): CommitPolicy | null {
    const group = { id: partitionName(topicId, partition), name: partitionName(topic, partition) };
    this.#cluster.onLogOpened?.(group.id, log);
    const { epoch = 0, voters = null } = this.#votes.get(group.id) ?? {};
    const isSoleReplica = nodes.length === 1 && nodes[0] === this.node && (voters ?? initialNodes).length === 1;
    if (isSoleReplica && epoch === 0 && log.epochs.latest <= 0) return null;
    if (this.#cluster.becomesSoleVoter !== undefined) this.#recover(group.id, log, nodes.length === 0);
    const policy = this.#driver.join(group, log, nodes, initialNodes);
    // Only the metadata log joins without an assignment, because it stores its own.
    if (nodes.length === 0) this.#metadata = policy;
    return policy;
  }

  /** Unsafe recovery: appends a voter set that no majority of the previous voters has agreed to. */
  #recover(group: string, log: PartitionLog, isMetadata: boolean): void {
    const { epoch, votedFor, incarnation, voters, minEndOffset = 0 } = this.#votes.get(group)!;
    const raftLog = new ReplicatedLog(log, voters, this.#clock);
    const isSoleReplica = this.#cluster.becomesSoleVoter!(group);
    // Other partitions stop waiting for a node when it is removed, but removing it needs a controller.
    if (isSoleReplica || isMetadata) {
      // The operator has accepted this log as it is. If the write fails, the recovery can be repeated.
      const accepted = { epoch, votedFor, incarnation, voters, minEndOffset: isSoleReplica ? 0 : minEndOffset };
      this.#votes.put(group, accepted).catch((thrown: unknown) => {
        if (!(thrown instanceof PlatformError)) throw thrown;
      });
    }
    if (!isSoleReplica) return;
    raftLog.appendVoters(Math.max(epoch, log.epochs.latest) + LIMITS.recoveryEpochs, [{
      node: this.node,
      incarnation,
    }]);
  }

  /** Notifies the other nodes whenever this node becomes the partition's leader or resigns. */
  announce({ topicId, partition }: ReplicatedPartition, replica: Replica): void {
    const onRoleChange = (): void => {
      if (replica.leader === null) this.view.resign(topicId, partition, replica.epoch);
      this.view.lead(topicId, partition, replica.isLeader ? replica.epoch : null);
    };
    replica.onRole.add(onRoleChange);
    if (replica.isLeader) onRoleChange();
  }

  /** See `RaftDriver.hasCaughtUp`. */
  get hasCaughtUp(): boolean {
    return this.#driver.hasCaughtUp;
  }

  /** See `RaftDriver.transferLeadership`. */
  transferLeadership(msMax: number): Promise<void> {
    this.view.leave();
    return this.#driver.transferLeadership(msMax);
  }

  /** Closes all peer connections. */
  async close(): Promise<void> {
    this.#diskMonitor?.stop();
    this.clusterClock.stop();
    this.#driver.close();
    await this.#cluster.close();
  }
}
