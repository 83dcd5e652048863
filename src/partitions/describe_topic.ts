import type { NodeId } from "../base/ids.ts";
import type { ClusterView } from "../cluster/cluster_view.ts";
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
 * A topic as clients see it. A node that stands alone (`view` null) leads all its partitions, also while they are offline.
 * In a cluster a leader that is down is none, and the replicas that are up count as in sync.
 */
export function describeTopic(topic: Topic, nodeId: NodeId, view: ClusterView | null): TopicDescription {
  const { config, entry: { name, topicId, assignment, moves } } = topic;
  const partitions = topic.replicas.map((replica): PartitionDescription => {
    const { partition } = replica;
    // While a partition moves, those that had it before are sure to have all of it.
    const whole = moves.get(partition) ?? null;
    const replicas = [...new Set([...assignment?.[partition] ?? [nodeId], ...whole ?? []])];
    const own = { node: replica.leader ?? nodeId, epoch: replica.epoch };
    const isKnown = view === null || (replica.leader !== null && view.isUp(replica.leader));
    const leader = isKnown ? own : view.leaderOf(topicId, partition);
    return {
      partition,
      leader: leader?.node ?? null,
      epoch: leader?.epoch ?? replica.epoch,
      replicas,
      isr: replicas.filter((node) =>
        (view?.isUp(node) ?? true) && (whole === null || whole.includes(node) || node === leader?.node)
      ),
      ...offlineOf(replica),
    };
  });
  return { name, topicId, config, partitions };
}

/** What this node's replicas of a topic know. */
export function describeReplicas(topic: Topic): PartitionState[] {
  return topic.replicas.map((replica) => ({
    partition: replica.partition,
    start: replica.startOffset,
    end: replica.visibleEndOffset,
    highWatermark: replica.visibleHighWatermark,
    bytes: replica.sizeBytes,
    ...offlineOf(replica),
    ...corruptionOf(replica),
    ...followersOf(replica),
  }));
}

/** What is wrong with the replicas of a topic that belong on `node`, which is this one. `down`: nodes it cannot reach. */
export function describeProblems({ entry, replicas }: Topic, node: NodeId, down: readonly NodeId[]): ReplicaProblem[] {
  return replicas.flatMap((replica) => {
    const assigned = entry.assignment?.[replica.partition] ?? [node];
    return assigned.includes(node) ? describeTrouble(replica, node, assigned.filter((id) => down.includes(id))) : [];
  });
}

/** The same for one replica. `missing`: nodes that should have a replica of its partition and are down. */
export function describeTrouble(replica: Replica, node: NodeId, missing: readonly NodeId[]): ReplicaProblem[] {
  const { topic, partition, failure, isSuspect = false, leader } = replica;
  const problem = failure?.message ?? corruptionOf(replica).damaged ?? handicapOf(replica);
  if (problem === null) return [];
  const isWaiting = (isSuspect || failure !== null) && leader === null && missing.length > 0;
  const nodes = `${missing.length === 1 ? "node" : "nodes"} ${missing.join(", ")}`;
  const detail = isWaiting ? `${problem}; no leader can be elected without ${nodes}` : problem;
  return [{ topic, partition, node, detail }];
}

function handicapOf({ handicap, isSuspect, sizeBytes }: Replica): string | null {
  if (handicap === "disk_full") return "its disk is full";
  if (handicap === "no_voter") return `it is being copied, ${sizeBytes} bytes so far`;
  return isSuspect === true ? "suspect: it may have lost acknowledged records, and its vote does not count" : null;
}

function offlineOf({ failure }: Replica): Pick<PartitionState, "offline"> {
  return failure === null ? {} : { offline: failure.message };
}

function followersOf({ followers = [] }: Replica): Pick<PartitionState, "followers"> {
  return followers.length === 0 ? {} : { followers };
}

function corruptionOf({ scrubbing }: Replica): Pick<PartitionState, "damaged"> {
  const [first, ...others] = scrubbing?.corruption ?? [];
  if (first === undefined) return {};
  const more = others.length === 0 ? "" : `, and ${others.length} places more`;
  return { damaged: `${first.path} at position ${first.position}: ${first.detail}${more}` };
}

/** Asks the leaders of all partitions of these topics. */
export async function wholeTopics(
  broker: PartitionStateSource,
  topics: readonly TopicDescription[],
): Promise<readonly TopicWithState[]> {
  const states = await broker.partitionStates(topics.map(({ name }) => name));
  return topics.map((topic, at) => ({
    ...topic,
    partitions: topic.partitions.map(({ partition, leader, epoch, replicas, isr }) => {
      const { followers, ...state } = states[at]?.[partition] ?? goneState(partition);
      return { leader, epoch, replicas, isr: inSync(isr, followers), ...state };
    }),
  }));
}

/** Every node knows which replicas are up. Only the leader knows which of them keep up. */
export function inSync(up: readonly NodeId[], followers: PartitionState["followers"] = []): NodeId[] {
  return up.filter((node) => followers.every((follower) => follower.node !== node || follower.isInSync));
}

export async function withPartitionStates(
  broker: PartitionStateSource,
  topic: TopicDescription,
): Promise<TopicWithState> {
  return (await wholeTopics(broker, [topic]))[0]!;
}

/** The topic was deleted after it was described. */
function goneState(partition: number): PartitionState {
  return { partition, start: 0, end: 0, highWatermark: 0, bytes: 0, offline: "The topic was deleted" };
}
