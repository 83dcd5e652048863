/** Shows the replicas of whole nodes to `ReplicaLives`. A broker has no door for that, so `ClusterMember.join` is wrapped. */
import { partitionName } from "../../../src/base/ids.ts";
import { ClusterMember } from "../../../src/cluster/cluster_member.ts";
import type { Peers } from "../../../src/cluster/peers.ts";
import { LocalReplica } from "../../../src/cluster/local_replica.ts";
import type { PartitionLog } from "../../../src/storage/partition_log.ts";
import type { ClusterWorld } from "./cluster_world.ts";

/** The nodes that are watched, by their connections. */
export const watchedNodes = new WeakMap<
  Peers,
  { readonly world: ClusterWorld; readonly logs: Map<string, PartitionLog> }
>();

const { join } = ClusterMember.prototype;
ClusterMember.prototype.join = function (place, log, began) {
  const rule = join.call(this, place, log, began);
  const watched = watchedNodes.get(this.peers);
  if (rule === null || watched === undefined) return rule;
  const { world, logs } = watched;
  const [{ node }, { lives }] = [this, world];
  const group = partitionName(place.topicId, place.partition);
  logs.set(group, log);
  const first = { voters: rule.members!.voters, endOffset: 0 };
  const look = () => {
    const { endOffset, committedOffset, durableOffset, epochs } = log;
    const set = epochs.voterSets.findLast((each) => each.endOffset <= committedOffset) ?? first;
    const voters = { nodes: set.voters.map((voter) => voter.node), endOffset: set.endOffset };
    // A rebuilt replica keeps its id, but its vote does not count while it is suspect.
    const isVoter = rule.isVoter! && rule.isSuspect !== true;
    return { node, isVoter, endOffset, keptOffset: Math.min(committedOffset, durableOffset), voters };
  };
  void world.guard(async () => {
    lives.opened(group, look);
    // Its owner is being made.
    await null;
    const replica = log.owner as LocalReplica;
    replica.close = (reason) => {
      const isRemoved = reason.code === "not_leader" && world.topics.some(({ topicId }) => topicId === place.topicId);
      if (isRemoved) {
        world.probes.sometimes("a replica that had moved away was removed");
        void world.guard(async () => lives.removed(group, node));
      }
      return LocalReplica.prototype.close.call(replica, reason);
    };
  });
  return rule;
};
