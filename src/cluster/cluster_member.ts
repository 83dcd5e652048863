/** This node's part in the cluster: its replicas' groups and votes, and what it knows of the other nodes. */
import { type NodeId, type Offset, type PartitionId, partitionName } from "../base/ids.ts";
import { LIMITS } from "../base/limits.ts";
import type { Clock } from "../platform/clock.ts";
import type { Disk } from "../platform/disk.ts";
import type { Random } from "../platform/random.ts";
import type { Founder } from "../storage/data_directory.ts";
import type { PartitionLog } from "../storage/partition_log.ts";
import type { ClusterNode, PeerAddress } from "./cluster_node.ts";
import { ClusterView } from "./cluster_view.ts";
import type { CommitRule } from "./commit_rule.ts";
import { firstReplica, GroupDriver, newReplica, type StoredReplica } from "./group_driver.ts";
import type { PeerEvents, Peers } from "./peers.ts";
import type { Replica } from "./replica.ts";
import { ReplicatedLog } from "./replicated_log.ts";
import { VoteFile } from "./vote_file.ts";

export interface ClusterMemberOptions {
  readonly disk: Disk;
  readonly clock: Clock;
  readonly random: Random;
  readonly path: string;
}

/** A partition and the nodes that have its replicas, the preferred leader first. */
export interface ReplicatedPartition {
  readonly topic: string;
  readonly topicId: string;
  readonly partition: PartitionId;
  readonly nodes: readonly NodeId[];
}

export class ClusterMember {
  readonly node: NodeId;
  readonly founders: readonly Founder[];
  readonly view: ClusterView;
  readonly peers: Peers;
  readonly #cluster: ClusterNode;
  readonly #driver: GroupDriver;
  readonly #clock: Clock;
  readonly #random: Random;
  readonly #votes: VoteFile;
  #nodes: readonly NodeId[];

  private constructor(cluster: ClusterNode, votes: VoteFile, { clock, random }: ClusterMemberOptions) {
    const { directory, founders, peers } = cluster;
    this.#cluster = cluster;
    this.#votes = votes;
    this.#clock = clock;
    this.#random = random;
    this.node = directory.nodeId;
    this.founders = founders;
    this.#nodes = founders.map(({ id }) => id);
    this.peers = peers;
    this.view = new ClusterView(this.node, founders.filter(({ id }) => id !== this.node), peers);
    this.#driver = new GroupDriver({ node: this.node, clock, random, votes, peers });
  }

  static async open(cluster: ClusterNode, options: ClusterMemberOptions): Promise<ClusterMember> {
    const { isNew, wasAlone = false } = cluster.directory;
    const votes = await VoteFile.open(options, isNew || wasAlone);
    return new ClusterMember(cluster, votes, options);
  }

  /** The nodes that take new replicas: all of the cluster but those that leave it. */
  get nodes(): readonly NodeId[] {
    return this.#nodes;
  }

  /** Nodes have come or gone. */
  setNodes(nodes: readonly PeerAddress[], leaving: readonly NodeId[], gone: readonly NodeId[]): void {
    this.#nodes = nodes.map(({ id }) => id).filter((id) => !leaving.includes(id));
    this.view.setOthers(nodes.filter(({ id }) => id !== this.node));
    this.#cluster.setNodes(nodes, gone);
  }

  /** Begins to hear the other nodes. `onCall` does what another node asks for. */
  begin({ onCall, onJoin }: Pick<PeerEvents, "onCall" | "onJoin">): void {
    this.#cluster.begin({
      onFrame: (from, frame) => {
        if (!this.view.receive(from, frame)) this.#driver.receive(from, frame);
      },
      onCall,
      onJoin,
      onConnected: (node) => this.view.tellAll(node),
      onStopped: (node) => this.#driver.nodeStopped(node),
    });
  }

  /** Whether this node came into a cluster that there was: it begins with nothing that the others have. */
  get hasJoined(): boolean {
    return this.#cluster.directory.hasJoined === true;
  }

  /** Whether this node has made its replica, so that an empty or missing log has lost something. */
  hasMade({ topicId, partition }: ReplicatedPartition): boolean {
    return this.#votes.get(partitionName(topicId, partition)) !== null;
  }

  /** See `GroupDriver.onLeaderOf`. */
  onLeaderOf({ topicId, partition }: ReplicatedPartition, heard: () => void): void {
    this.#driver.onLeaderOf(partitionName(topicId, partition), heard);
  }

  /** This node has made and removed replicas because of metadata below this offset. Older ones say nothing of its files. */
  get metadataOffset(): Offset {
    return this.#votes.metadataOffset;
  }

  /**
   * The files of these replicas are there, and empty. `first`: the partitions were made with them. `later`: others had the
   * partitions before, so they begin as learners, with ids that no replica had.
   */
  noteMade(
    partitions: readonly ReplicatedPartition[],
    metadataOffset: Offset,
    when: "first" | "later" = "first",
  ): Promise<void> {
    const made = partitions.map(({ topicId, partition, nodes }): [string, StoredReplica] => {
      const replica = when === "first" ? firstReplica(nodes) : newReplica(this.#random);
      return [partitionName(topicId, partition), replica];
    });
    return this.#votes.add(made, metadataOffset);
  }

  /** The partition has moved to other nodes, and its files here are gone. */
  async forgetReplica({ topicId, partition }: ReplicatedPartition, metadataOffset: Offset): Promise<void> {
    this.view.lead(topicId, partition, null);
    await this.#votes.remove([partitionName(topicId, partition)], metadataOffset);
  }

  /** The topic is gone. To be called before its files are removed: a replica that was made must have them. */
  async forget(topicId: string, partitions: number, metadataOffset: Offset): Promise<void> {
    this.view.forget(topicId, partitions);
    const groups = Array.from({ length: partitions }, (_, partition) => partitionName(topicId, partition));
    await this.#votes.remove(groups, metadataOffset);
  }

  /**
   * Makes an open log a replica of its group. Null: it is the only replica, and always was. `began`: see
   * `GroupDriver.join`.
   */
  join(
    { topic, topicId, partition, nodes }: ReplicatedPartition,
    log: PartitionLog,
    began: readonly NodeId[] = nodes,
  ): CommitRule | null {
    const group = { id: partitionName(topicId, partition), name: partitionName(topic, partition) };
    const { epoch = 0, voters = null } = this.#votes.get(group.id) ?? {};
    const isAlone = nodes.length === 1 && nodes[0] === this.node && (voters ?? began).length === 1;
    if (isAlone && epoch === 0 && log.epochs.latest <= 0) return null;
    if (this.#cluster.goesOnAlone !== undefined) this.#recover(this.#votes.get(group.id)!, log);
    return this.#driver.join(group, log, nodes, began);
  }

  /** Appends what no leader would: a voter set that no majority of the old one has agreed to. */
  #recover({ epoch, incarnation, voters }: StoredReplica, log: PartitionLog): void {
    const raftLog = new ReplicatedLog(log, voters, this.#clock);
    if (!this.#cluster.goesOnAlone!(raftLog.voters.map(({ node }) => node))) return;
    raftLog.appendVoters(Math.max(epoch, log.epochs.latest) + LIMITS.recoveryEpochs, [{
      node: this.node,
      incarnation,
    }]);
  }

  /** Tells the other nodes when this one leads the partition. */
  announce({ topicId, partition }: ReplicatedPartition, replica: Replica): void {
    const tell = (): void => {
      if (replica.leader === null) this.view.resign(topicId, partition, replica.epoch);
      this.view.lead(topicId, partition, replica.isLeader ? replica.epoch : null);
    };
    replica.onRole.add(tell);
    if (replica.isLeader) tell();
  }

  /** See `GroupDriver.hasCaughtUp`. */
  get hasCaughtUp(): boolean {
    return this.#driver.hasCaughtUp;
  }

  /** See `GroupDriver.handOver`. */
  handOver(msMax: number): Promise<void> {
    this.view.leave();
    return this.#driver.handOver(msMax);
  }

  /** Ends all connections. */
  async close(): Promise<void> {
    this.#driver.close();
    await this.#cluster.close();
  }
}
