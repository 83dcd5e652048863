/**
 * Reports the replicas of cluster nodes to their hosts and to `ReplicaLifecycle`. The broker has no hook for this, so `ClusterMember.join`
 * is wrapped.
 */
import { partitionName } from "../../../src/base/ids.ts";
import { ClusterMember } from "../../../src/cluster/cluster_member.ts";
import type { Peers } from "../../../src/cluster/peers.ts";
import { LocalReplica } from "../../../src/cluster/local_replica.ts";
import type { ClusterWorld } from "./cluster_world.ts";
import type { NodeHost } from "./node_host.ts";

/** The watched nodes, keyed by their `Peers`. */
export const watchedNodes = new WeakMap<
  Peers,
  { readonly world: ClusterWorld; readonly host: NodeHost }
>();

const { join } = ClusterMember.prototype;
ClusterMember.prototype.join = function (place, log, ...rest) {
  const policy = join.call(this, place, log, ...rest);
  const watched = watchedNodes.get(this.peers);
  if (policy === null || watched === undefined) return policy;
  const { world, host } = watched;
  const [{ node }, { replicaLifecycle }] = [this, world];
  const group = partitionName(place.topicId, place.partition);
  const state = { group, place, log, policy, isClosed: false };
  host.replicas.set(group, state);
  host.member = this;
  const first = { voters: policy.members!.voters, endOffset: 0 };
  const getState = () => {
    const { endOffset, committedOffset, durableOffset, epochs } = log;
    const set = epochs.voterSets.findLast((each) => each.endOffset <= committedOffset) ?? first;
    const voters = { nodes: set.voters.map((voter) => voter.node), endOffset: set.endOffset };
    // A rebuilt replica keeps its id, but its vote does not count while it is suspect.
    const isVoter = policy.isVoter! && policy.isSuspect !== true;
    return { node, isVoter, endOffset, keptOffset: Math.min(committedOffset, durableOffset), voters };
  };
  void world.guard(async () => {
    replicaLifecycle.opened(group, getState);
    // Yield, because the log's owner is still being constructed.
    await null;
    const replica = log.owner as LocalReplica;
    replica.close = (reason) => {
      state.isClosed = true;
      const isRemoved = reason.code === "not_leader" && world.topics.some(({ topicId }) => topicId === place.topicId);
      if (isRemoved) {
        world.probes.sometimes("a replica was removed after a reassignment");
        void world.guard(async () => replicaLifecycle.removed(group, node));
      }
      return LocalReplica.prototype.close.call(replica, reason);
    };
  });
  return policy;
};
