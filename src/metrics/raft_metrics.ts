/** Cluster metrics from this node's point of view. A standalone broker reports a cluster of one node. */
import type { NodeId } from "../base/ids.ts";
import type { BrokerApi } from "../broker/broker_api.ts";
import type { ClusterDescription } from "../partitions/types.ts";
import { gauge, gauges } from "./prometheus_format.ts";

export function clusterFamilies({ nodes, down, controller, controllerEpoch }: ClusterDescription): string {
  return gauge("sentinel_nodes_up", "Nodes that are reachable from this node, including itself", nodes.length) +
    gauge("sentinel_nodes_down", "Nodes that are unreachable from this node", down.length) +
    gauge(
      "sentinel_raft_controller",
      "1 if this node is the controller (the leader of the metadata log), otherwise 0",
      Number(controller === nodes[0]?.id),
    ) +
    gauge(
      "sentinel_raft_controller_epoch",
      "Controller epoch. Increases with each controller election",
      controllerEpoch,
    );
}

export function clockFamilies(broker: BrokerApi): string {
  const { clockSkews = [{ node: broker.describeCluster().nodes[0]?.id ?? 0, skewMs: 0 }] } = broker.nodeStats();
  return gauges(
    "sentinel_clock_skew_seconds",
    "How far each node's clock is ahead of the median of all clocks. Negative if it is behind",
    clockSkews.map(({ node, skewMs }) => [{ node }, skewMs / 1_000]),
  );
}

/**
 * Covers all partitions, including those of internal topics. Replication state is known only to a partition's leader,
 * so only that node reports it.
 */
export function raftFamilies(broker: BrokerApi): string {
  const nodeId = broker.describeCluster().nodes[0]?.id;
  const sums = { leader: 0, leaderless: 0, underReplicated: 0, uncommitted: 0, epochs: 0 };
  const lags = new Map<NodeId, number>();
  for (const topic of broker.topicNames({ withInternal: true })) {
    const states = broker.ownPartitions(topic);
    for (const { partition, leader, epoch, replicas, isr } of broker.describeTopic(topic)!.partitions) {
      sums.epochs += epoch;
      if (leader === null) sums.leaderless += 1;
      if (leader !== nodeId) continue;
      const { end, highWatermark, followers = [] } = states[partition]!;
      sums.leader += 1;
      sums.uncommitted += end - highWatermark;
      if (isr.length < replicas.length) sums.underReplicated += 1;
      for (const { node, lag } of followers) lags.set(node, (lags.get(node) ?? 0) + lag);
    }
  }
  return gauge("sentinel_raft_leader_partitions", "Partitions for which this node is the leader", sums.leader) +
    gauge("sentinel_raft_leaderless_partitions", "Partitions for which this node knows no leader", sums.leaderless) +
    gauge(
      "sentinel_raft_under_replicated_partitions",
      "Partitions led by this node that have a replica that is down or out of sync",
      sums.underReplicated,
    ) +
    gauge(
      "sentinel_raft_uncommitted_records",
      "Records not yet replicated to a quorum, in partitions led by this node",
      sums.uncommitted,
    ) +
    gauge(
      "sentinel_raft_epochs",
      "Sum of the leader epochs of all partitions. Increases with each election",
      sums.epochs,
    ) +
    gauges(
      "sentinel_raft_follower_lag",
      "Committed records that a follower has not yet replicated, summed over the partitions led by this node",
      [...lags].sort(([left], [right]) => left - right).map(([follower, lag]) => [{ follower }, lag]),
    );
}
