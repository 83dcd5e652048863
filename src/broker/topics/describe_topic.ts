import type { NodeId } from "../../base/ids.ts";
import type { ClusterView } from "../../cluster/cluster_view.ts";
import type { Replica } from "../../cluster/replica.ts";
import type { ReplicaTrouble } from "../placement/placement_api.ts";
import type { Topic } from "./topics.ts";
import type { PartitionDescription, PartitionState, TopicDescription } from "../types.ts";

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
    end: replica.endOffset,
    highWatermark: replica.highWatermark,
    bytes: replica.sizeBytes,
    ...offlineOf(replica),
    ...damageOf(replica),
    ...followersOf(replica),
  }));
}

/** What is wrong with the replicas of a topic that belong on `node`, which is this one. */
export function describeTroubles({ entry, replicas }: Topic, node: NodeId): ReplicaTrouble[] {
  return replicas.flatMap((replica) => {
    const { topic, partition, failure, handicap = null, sizeBytes } = replica;
    const hindered = handicap === "disk_full" ? "its disk is full" : `it is being copied, ${sizeBytes} bytes so far`;
    const detail = failure?.message ?? damageOf(replica).damaged ?? (handicap === null ? null : hindered);
    return detail === null || entry.assignment?.[partition]?.includes(node) === false
      ? []
      : [{ topic, partition, node, detail }];
  });
}

function offlineOf({ failure }: Replica): Pick<PartitionState, "offline"> {
  return failure === null ? {} : { offline: failure.message };
}

function followersOf({ followers = [] }: Replica): Pick<PartitionState, "followers"> {
  return followers.length === 0 ? {} : { followers };
}

function damageOf({ scrubbing }: Replica): Pick<PartitionState, "damaged"> {
  const [first, ...others] = scrubbing?.damage ?? [];
  if (first === undefined) return {};
  const more = others.length === 0 ? "" : `, and ${others.length} places more`;
  return { damaged: `${first.path} at position ${first.position}: ${first.detail}${more}` };
}
