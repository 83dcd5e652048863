/** The state of every Raft group, read from the hosts' logs instead of from what the nodes report. */
import { type NodeId, type Offset, partitionName } from "../../../src/base/ids.ts";
import { LIMITS } from "../../../src/base/limits.ts";
import { METADATA_GROUP, METADATA_TOPIC } from "../../../src/cluster/partition_store.ts";
import type { ClusterWorld } from "./cluster_world.ts";
import type { HostedReplica } from "./node_host.ts";

/** The election timeout, less the time between two inspections. */
const SILENCE_MS = LIMITS.raftElectionMs - 200;
const SUSPECT = "may have lost records";

export interface VoterState {
  readonly node: NodeId;
  /** Why the voter cannot vote or store records now, or null. */
  readonly problem: string | null;
  readonly durableOffset: Offset;
}

export interface GroupState {
  /** `id` is unique. A recreated topic has the same `name`. */
  readonly id: string;
  readonly name: string;
  readonly isMetadata: boolean;
  readonly committedOffset: Offset;
  /** The newest voter set that any replica has known to be committed. */
  readonly voters: readonly VoterState[];
}

interface KnownGroup {
  readonly place: HostedReplica["place"];
  committedOffset: Offset;
  voters: readonly NodeId[];
  votersOffset: Offset;
}

export class GroundTruth {
  /** The nodes whose disks are permanently lost. */
  readonly lost = new Set<NodeId>();
  /** The nodes that had stopped responding to the controller when they were last seen as metadata voters. */
  readonly silent = new Set<NodeId>();
  readonly #world: ClusterWorld;
  readonly #known = new Map<string, KnownGroup>();

  constructor(world: ClusterWorld) {
    this.#world = world;
  }

  /** Returns the groups of the metadata log and of all topics that no node knows to be deleted. */
  groups(): GroupState[] {
    const { hosts } = this.#world;
    for (const { replicas } of hosts) for (const replica of replicas.values()) this.#learn(replica);
    this.#findSilentVoters();
    const newest = hosts.flatMap(({ broker }) => broker ?? [])
      .sort((one, other) => other.metadataOffset - one.metadataOffset)[0];
    return [...this.#known].flatMap(([id, { place: { topic, topicId, partition }, committedOffset, voters }]) => {
      const isMetadata = topic === METADATA_TOPIC;
      if (!isMetadata && newest?.describeTopic(topic)?.topicId !== topicId) return [];
      const name = partitionName(topic, partition);
      return [{ id, name, isMetadata, committedOffset, voters: voters.map((node) => this.#stateOf(id, node)) }];
    });
  }

  /**
   * Whether the node's disk can be destroyed without breaking a promise: every voter set that includes it, committed or
   * not, keeps a majority of intact disks. A reassignment in progress could end in a set that does not.
   */
  canLose(node: NodeId): boolean {
    const { hosts } = this.#world;
    const committed = this.groups();
    const pending = hosts.flatMap(({ replicas }) => [...replicas.values()])
      .filter(({ group, isClosed, policy }) => !isClosed && !policy.members!.isCommitted && this.#known.has(group))
      .map(({ policy }) => policy.members!.voters.map((voter) => voter.node));
    const keepsMajority = (voters: readonly NodeId[]): boolean =>
      !voters.includes(node) ||
      2 * voters.filter((voter) => voter !== node && !this.lost.has(voter)).length > voters.length;
    return hosts.every(({ broker }) => broker?.placement.moves().length === 0) &&
      committed.every(({ voters }) => voters.every(({ problem }) => problem === null)) &&
      [...committed.map(({ voters }) => voters.map((voter) => voter.node)), ...pending].every(keepsMajority);
  }

  /** Whether some group has a voter without a disk and a suspect voter, and no majority of other voters. */
  hasLostMajority(): boolean {
    return this.groups().some(({ voters }) => {
      const lost = voters.filter(({ node }) => this.lost.has(node)).length;
      const suspect = voters.filter(({ problem }) => problem === SUSPECT).length;
      return lost > 0 && suspect > 0 && 2 * (lost + suspect) >= voters.length;
    });
  }

  #findSilentVoters(): void {
    const { hosts, nowMs } = this.#world;
    const [controller] = hosts.flatMap(({ broker, replicas }) =>
      broker === null ? [] : replicas.get(METADATA_GROUP)?.policy ?? []
    )
      .filter(({ isLeader }) => isLeader).sort((one, other) => other.epoch - one.epoch);
    for (const { node } of controller?.members?.voters ?? []) {
      const follower = controller!.followers!.find(({ replica }) => replica.node === node);
      if (nowMs - (follower?.lastReplyMs ?? nowMs) > SILENCE_MS) this.silent.add(node);
      else this.silent.delete(node);
    }
  }

  #learn({ group, place, log, policy }: HostedReplica): void {
    const known = this.#known.get(group) ?? { place, committedOffset: 0, voters: [], votersOffset: -1 };
    const set = log.epochs.voterSets.findLast(({ endOffset }) => endOffset <= log.committedOffset);
    // The initial voters are not in the log.
    const isInitial = log.epochs.voterSets.length === 0 && policy.isVoter === true;
    const { voters, endOffset } = set ?? { voters: policy.members!.voters, endOffset: isInitial ? 0 : -1 };
    if (endOffset > known.votersOffset) {
      [known.voters, known.votersOffset] = [voters.map(({ node }) => node), endOffset];
    }
    known.committedOffset = Math.max(known.committedOffset, log.committedOffset);
    if (known.votersOffset >= 0) this.#known.set(group, known);
  }

  #stateOf(group: string, node: NodeId): VoterState {
    const host = this.#world.hosts.find(({ nodeId }) => nodeId === node);
    const replica = host?.replicas.get(group);
    const problem = host === undefined
      ? "has lost its disk"
      : !host.isReplicating || host.process!.events.isStopped
      ? "is not running"
      : replica === undefined || replica.isClosed
      ? "has no open replica"
      : replica.log.failure !== null
      ? "has a failed log"
      : replica.policy.isSuspect === true
      ? SUSPECT
      : null;
    return { node, problem, durableOffset: replica?.log.durableOffset ?? 0 };
  }
}
