import { withoutDirectories } from "../base/errors.ts";
import type { NodeId } from "../base/ids.ts";
import type { ClusterMember } from "../cluster/cluster_member.ts";
import type { Replica } from "../cluster/replica.ts";
import type { ReplicaProblem } from "../metadata/cluster_status.ts";
import type { Topic } from "./topic_registry.ts";
import type {
  PartitionDescription,
  PartitionState,
  PartitionStateSource,
  TopicDescription,
  TopicWithState,
} from "./types.ts";

/**
 * Describes a topic for clients. A standalone broker (`member` is null) is the leader of all its partitions, even offline
 * ones. In a cluster, a leader that is down is reported as no leader.
 */
export function describeTopic(topic: Topic, nodeId: NodeId, member: ClusterMember | null): TopicDescription {
  const view = member?.view ?? null;
  const { config, entry: { name, topicId, assignment, moves } } = topic;
  const partitions = topic.replicas.map((replica): PartitionDescription => {
    const { partition } = replica;
    // During a reassignment, only the original replicas are certain to have the complete log.
    const originalReplicas = moves.get(partition) ?? null;
    const replicas = [...new Set([...assignment?.[partition] ?? [nodeId], ...originalReplicas ?? []])];
    const localLeader = { node: replica.leader ?? nodeId, epoch: replica.epoch };
    const isKnown = view === null || (replica.leader !== null && view.isUp(replica.leader));
    const leader = isKnown ? localLeader : view.leaderOf(topicId, partition);
    const isr = member?.isrView.of(topicId, replica, leader, originalReplicas ?? replicas) ?? replicas;
    const down = replicas.filter((node) => view?.isUp(node) === false && !isr.includes(node));
    return {
      partition,
      leader: leader?.node ?? null,
      epoch: leader?.epoch ?? replica.epoch,
      replicas,
      isr: replicas.filter((node) => isr.includes(node)),
      ...down.length === 0 ? {} : { down },
      ...offlineOf(replica),
    };
  });
  return { name, topicId, config, partitions };
}

/** Returns the state of this node's replicas of a topic. */
export function describeReplicas(topic: Topic): PartitionState[] {
  return topic.replicas.map((replica) => ({
    partition: replica.partition,
    start: replica.startOffset,
    end: replica.visibleEndOffset,
    highWatermark: replica.visibleHighWatermark,
    ...lastStableOf(replica),
    bytes: replica.sizeBytes,
    ...offlineOf(replica),
    ...corruptionOf(replica, withoutDirectories),
    ...followersOf(replica),
  }));
}

/**
 * Returns the problems of a topic's replicas that are assigned to `node`, the local node. `down` lists the unreachable
 * nodes.
 */
export function describeProblems({ entry, replicas }: Topic, node: NodeId, down: readonly NodeId[]): ReplicaProblem[] {
  return replicas.flatMap((replica) => {
    const assigned = entry.assignment?.[replica.partition] ?? [node];
    return assigned.includes(node)
      ? describeReplicaProblem(replica, node, assigned.filter((id) => down.includes(id)))
      : [];
  });
}

/**
 * Like `describeProblems`, for one replica. `missing` lists the nodes that are assigned to the partition and are down.
 */
export function describeReplicaProblem(replica: Replica, node: NodeId, missing: readonly NodeId[]): ReplicaProblem[] {
  const { topic, partition, failure, isSuspect = false, leader } = replica;
  const problem = failure?.message ?? corruptionOf(replica).damaged ?? quorumProblemOf(replica);
  if (problem === null) return [];
  const isWaiting = (isSuspect || failure !== null) && leader === null && missing.length > 0;
  const nodes = `${missing.length === 1 ? "node" : "nodes"} ${missing.join(", ")}`;
  const detail = isWaiting ? `${problem}; no leader can be elected without ${nodes}` : problem;
  return [{ topic, partition, node, detail }];
}

function quorumProblemOf({ quorumProblem, isSuspect, sizeBytes }: Replica): string | null {
  if (quorumProblem === "disk_full") return "its disk is full";
  if (quorumProblem === "no_voter") return `it is being copied, ${sizeBytes} bytes so far`;
  return isSuspect === true ? "suspect: it may have lost acknowledged records, and its vote does not count" : null;
}

function lastStableOf(replica: Replica): Pick<PartitionState, "lastStable"> {
  const lastStable = replica.visibleLastStableOffset;
  return lastStable < replica.visibleHighWatermark ? { lastStable } : {};
}

function offlineOf({ failure }: Replica): Pick<PartitionState, "offline"> {
  return failure === null ? {} : { offline: withoutDirectories(failure.message) };
}

function followersOf({ followers = [] }: Replica): Pick<PartitionState, "followers"> {
  return followers.length === 0 ? {} : { followers };
}

function corruptionOf({ scrubbing }: Replica, formatPath = (path: string) => path): Pick<PartitionState, "damaged"> {
  const [first, ...others] = scrubbing?.corruption ?? [];
  if (first === undefined) return {};
  const more = others.length === 0 ? "" : `, and ${others.length} more corrupt range(s)`;
  return { damaged: `${formatPath(first.path)} at position ${first.position}: ${first.detail}${more}` };
}

/** Adds partition states to the topics by querying the partition leaders. */
export async function topicsWithStates(
  broker: PartitionStateSource,
  topics: readonly TopicDescription[],
): Promise<readonly TopicWithState[]> {
  const states = await broker.partitionStates(topics.map(({ name }) => name));
  return topics.map((topic, at) => ({
    ...topic,
    partitions: topic.partitions.map(({ partition, leader, epoch, replicas, isr }) => {
      const { followers: _, ...state } = states[at]?.[partition] ?? deletedState(partition);
      return { leader, epoch, replicas, isr, ...state };
    }),
  }));
}

export async function withPartitionStates(
  broker: PartitionStateSource,
  topic: TopicDescription,
): Promise<TopicWithState> {
  return (await topicsWithStates(broker, [topic]))[0]!;
}

/** The state of a partition whose topic was deleted after it was described. */
function deletedState(partition: number): PartitionState {
  return { partition, start: 0, end: 0, highWatermark: 0, bytes: 0, offline: "The topic was deleted" };
}
