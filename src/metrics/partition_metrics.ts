/** Metrics whose number of series grows with the stored data: partitions, consumer groups and key indexes. */
import { LIMITS } from "../base/limits.ts";
import type { BrokerApi } from "../broker/broker_api.ts";
import type { GroupLag, GroupSummary } from "../coordinator/group/groups_api.ts";
import { withLeaderEndOffsets } from "../coordinator/group/lag.ts";
import type { QueueStatus } from "../coordinator/group/lease/leases_api.ts";
import { gauge, gauges, type Labels } from "./prometheus_format.ts";

/**
 * The maximum number of partitions per metric family in one response. A larger scrape would outlast the scrape
 * interval.
 */
export const METRICS_PARTITIONS_MAX = 10_000;

type Row = readonly [Labels, number];

export function partitionFamilies(broker: BrokerApi): string {
  const start: Row[] = [];
  const end: Row[] = [];
  const size: Row[] = [];
  const sums = { partitions: 0, offline: 0, corrupt: 0, bytes: 0, omitted: 0 };
  const own = broker.describeCluster().nodes[0]?.id ?? -1;
  for (const topic of broker.topicNames()) {
    const assignments = broker.describeTopic(topic)!.partitions;
    const partitions = broker.ownPartitions(topic).filter(({ partition }) =>
      assignments[partition]!.replicas.includes(own)
    );
    const isIncluded = start.length + partitions.length <= METRICS_PARTITIONS_MAX;
    if (!isIncluded) sums.omitted += partitions.length;
    for (const { partition, start: first, highWatermark, bytes, offline, damaged } of partitions) {
      sums.partitions += 1;
      sums.bytes += bytes;
      if (offline !== undefined) sums.offline += 1;
      if (damaged !== undefined) sums.corrupt += 1;
      if (!isIncluded) continue;
      const labels = { topic, partition };
      start.push([labels, first]);
      end.push([labels, highWatermark]);
      size.push([labels, bytes]);
    }
  }
  return gauge("sentinel_partitions", "Partition replicas on this node, excluding internal topics", sums.partitions) +
    gauge(
      "sentinel_partitions_offline",
      "Partition replicas on this node that are offline because of corruption or a storage failure",
      sums.offline,
    ) +
    gauge(
      "sentinel_partitions_corrupt",
      "Partition replicas on this node in which the scrubber found corruption",
      sums.corrupt,
    ) +
    gauge(
      "sentinel_logs_size_bytes",
      "Total log size of the partition replicas on this node, excluding internal topics",
      sums.bytes,
    ) +
    gauges("sentinel_partition_log_start_offset", "Log start offset of the partition", start) +
    gauges(
      "sentinel_partition_high_watermark",
      "High watermark of the partition: the offset after the last committed record",
      end,
    ) +
    gauges("sentinel_partition_size_bytes", "Log size of the partition", size) +
    gauge(
      "sentinel_partitions_omitted",
      "Partitions omitted from the per-partition metrics by the series limit",
      sums.omitted,
    );
}

/** Consumer group lag, collected for one scrape. */
export interface GroupLags {
  readonly rows: readonly GroupLag[];
  /** The time lag of each row in milliseconds, or null if unknown. */
  readonly lagsMs: readonly (number | null)[];
  /** The number of rows omitted because of `metricsLagSeriesMax`. */
  readonly omitted: number;
  readonly queues?: readonly QueueStatus[];
  /** The first `metricsGroupsMax` groups. */
  readonly groups?: readonly GroupSummary[];
}

/** Reads only the first `metricsLagSeriesMax` rows, so every scrape omits the same rows and does no work for them. */
export async function readGroupLags(broker: BrokerApi): Promise<GroupLags> {
  const { groups } = broker;
  const own: GroupLag[] = [];
  let omitted = 0;
  for (const lag of groups.ownLags()) {
    if (own.length === LIMITS.metricsLagSeriesMax) {
      omitted = groups.ownOffsetCount - own.length;
      break;
    }
    own.push(lag);
  }
  const rows = await withLeaderEndOffsets(broker, own);
  const queues = await groups.queues.ownStatuses(LIMITS.metricsQueuesMax);
  const summaries: GroupSummary[] = [];
  for (const summary of groups.ownGroups()) if (summaries.push(summary) === LIMITS.metricsGroupsMax) break;
  return { rows, lagsMs: await groups.lagsMs(rows), omitted, queues, groups: summaries };
}

export function groupFamilies(lags: GroupLags): string {
  return memberFamilies(lags.groups ?? []) + lagFamilies(lags);
}

function memberFamilies(groups: readonly GroupSummary[]): string {
  if (groups.length === 0) return "";
  const rows = (field: "members" | "generation"): Row[] =>
    groups.map((group) => [{ group: group.groupId, type: group.type }, group[field]]);
  return gauges(
    "sentinel_group_members",
    "Members of the group, by group protocol: classic or consumer (KIP-848)",
    rows("members"),
  ) +
    gauges(
      "sentinel_group_generation",
      "Generation or epoch of the group, which rises with every rebalance",
      rows("generation"),
    );
}

function lagFamilies({ rows, lagsMs, omitted }: GroupLags): string {
  if (rows.length === 0) return "";
  const labelled = rows.map((lag, at) => ({
    labels: { group: lag.groupId, topic: lag.topic, partition: lag.partition },
    lag,
    lagMs: lagsMs[at] ?? null,
  }));
  const seconds = labelled.flatMap(({ labels, lagMs }): Row[] => lagMs === null ? [] : [[labels, lagMs / 1_000]]);
  return gauges(
    "sentinel_group_committed_offset",
    "Committed offset of the consumer group",
    labelled.map(({ labels, lag }) => [labels, lag.offset]),
  ) +
    gauges(
      "sentinel_group_lag",
      "Consumer lag in records: the high watermark minus the committed offset. Excludes the finished jobs of a queue",
      labelled.map(({ labels, lag }) => [labels, lag.lag]),
    ) +
    gauges("sentinel_group_lag_seconds", "Consumer lag in seconds: the age of the oldest uncommitted record", seconds) +
    gauges(
      "sentinel_group_advanced_timestamp_seconds",
      "Unix time at which the group's committed offset last changed",
      labelled.map(({ labels, lag }) => [labels, lag.advancedMs / 1_000]),
    ) +
    gauge(
      "sentinel_group_lags_omitted",
      "Committed offsets omitted from the group metrics by the series limit",
      omitted,
    ) +
    gauges(
      "sentinel_partition_lag",
      "Highest lag of any consumer group, in records, per topic:partition",
      maxLagByPartition(rows),
    );
}

/** Returns the highest lag of any group for each partition. The label combines both names, as `topic:partition`. */
function maxLagByPartition(rows: readonly GroupLag[]): Row[] {
  const lags = new Map<string, number>();
  for (const { topic, partition, lag } of rows) {
    const name = `${topic}:${partition}`;
    lags.set(name, Math.max(lags.get(name) ?? 0, lag));
  }
  return [...lags].map(([partition, lag]) => [{ partition }, lag]);
}

/** The lag of each key index. The rows are sorted, so every scrape omits the same ones. */
export function keyIndexFamilies({ keys }: BrokerApi): string {
  const rows = keys.progress();
  const included = rows.slice(0, LIMITS.metricsLagSeriesMax);
  if (included.length === 0) return "";
  return gauges(
    "sentinel_key_index_lag",
    "Key index lag: the high watermark minus the offset up to which the partition is indexed",
    included.map(({ topic, partition, appliedOffset, highWatermark }) => [
      { topic, partition },
      Math.max(0, highWatermark - Math.max(0, appliedOffset)),
    ]),
  ) +
    gauge(
      "sentinel_key_index_lags_omitted",
      "Key indexes omitted from sentinel_key_index_lag by the series limit",
      rows.length - included.length,
    );
}
