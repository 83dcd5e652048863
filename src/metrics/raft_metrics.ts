/** Metrics of a cluster as this node sees it. A broker that stands alone is a cluster of one. */
import type { NodeId } from "../base/ids.ts";
import type { BrokerApi } from "../broker/broker_api.ts";
import { inSync } from "../partitions/describe_topic.ts";
import type { ClusterDescription } from "../partitions/types.ts";
import { gauge, gauges } from "./prometheus_format.ts";

export function clusterFamilies({ nodes, down, controller, controllerEpoch }: ClusterDescription): string {
  return gauge("sentinel_nodes_up", "Nodes that this one reaches, and itself", nodes.length) +
    gauge("sentinel_nodes_down", "Nodes that it does not reach", down.length) +
    gauge("sentinel_raft_controller", "1 while this node leads the metadata log", Number(controller === nodes[0]?.id)) +
    gauge("sentinel_raft_controller_epoch", "Rises with each election of a controller", controllerEpoch);
}

/** Of all partitions, those of groups and of idempotency keys too. What only a leader knows counts on its node alone. */
export function raftFamilies(broker: BrokerApi): string {
  const own = broker.describeCluster().nodes[0]?.id;
  const sums = { led: 0, leaderless: 0, underReplicated: 0, uncommitted: 0, epochs: 0 };
  const lags = new Map<NodeId, number>();
  for (const topic of broker.topicNames({ withInternal: true })) {
    const states = broker.ownPartitions(topic);
    for (const { partition, leader, epoch, replicas, isr } of broker.describeTopic(topic)!.partitions) {
      sums.epochs += epoch;
      if (leader === null) sums.leaderless += 1;
      if (leader !== own) continue;
      const { end, highWatermark, followers = [] } = states[partition]!;
      sums.led += 1;
      sums.uncommitted += end - highWatermark;
      if (inSync(isr, followers).length < replicas.length) sums.underReplicated += 1;
      for (const { node, lag } of followers) lags.set(node, (lags.get(node) ?? 0) + lag);
    }
  }
  return gauge("sentinel_raft_led_partitions", "Partitions that this node leads", sums.led) +
    gauge("sentinel_raft_leaderless_partitions", "Partitions of which it knows no leader", sums.leaderless) +
    gauge(
      "sentinel_raft_under_replicated_partitions",
      "Led partitions with a replica that is down or does not keep up",
      sums.underReplicated,
    ) +
    gauge("sentinel_raft_uncommitted_records", "Records of led partitions that no majority has yet", sums.uncommitted) +
    gauge("sentinel_raft_epochs", "Leader epochs of all partitions together: rises with each election", sums.epochs) +
    gauges(
      "sentinel_raft_follower_lag",
      "Committed records of led partitions that another node lacks",
      [...lags].sort(([left], [right]) => left - right).map(([follower, lag]) => [{ follower }, lag]),
    );
}
