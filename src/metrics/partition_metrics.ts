/** Metrics that grow with what is stored: of partitions, of groups, of indexes of keys. */
import { LIMITS } from "../base/limits.ts";
import type { BrokerApi } from "../broker/broker_api.ts";
import type { GroupLag } from "../coordinator/group/groups_api.ts";
import { withLeaderEndOffsets } from "../coordinator/group/lag.ts";
import { gauge, gauges, type Labels } from "./prometheus_format.ts";

/** Series of partitions that one answer shows, for each family: a scrape of more is slower than its interval. */
export const METRICS_PARTITIONS_MAX = 10_000;

type Row = readonly [Labels, number];

export function partitionFamilies(broker: BrokerApi): string {
  const start: Row[] = [];
  const end: Row[] = [];
  const size: Row[] = [];
  const sums = { partitions: 0, offline: 0, damaged: 0, bytes: 0, left: 0 };
  const own = broker.describeCluster().nodes[0]?.id ?? -1;
  for (const topic of broker.topicNames()) {
    const placed = broker.describeTopic(topic)!.partitions;
    const partitions = broker.ownPartitions(topic).filter(({ partition }) => placed[partition]!.replicas.includes(own));
    const isShown = start.length + partitions.length <= METRICS_PARTITIONS_MAX;
    if (!isShown) sums.left += partitions.length;
    for (const { partition, start: first, highWatermark, bytes, offline, damaged } of partitions) {
      sums.partitions += 1;
      sums.bytes += bytes;
      if (offline !== undefined) sums.offline += 1;
      if (damaged !== undefined) sums.damaged += 1;
      if (!isShown) continue;
      const labels = { topic, partition };
      start.push([labels, first]);
      end.push([labels, highWatermark]);
      size.push([labels, bytes]);
    }
  }
  return gauge("sentinel_partitions", "Partitions of this node", sums.partitions) +
    gauge("sentinel_partitions_offline", "Partitions that cannot be used: damaged or failed storage", sums.offline) +
    gauge("sentinel_partitions_damaged", "Partitions in which the scrub has found damage", sums.damaged) +
    gauge("sentinel_logs_size_bytes", "Bytes of the logs of all partitions", sums.bytes) +
    gauges("sentinel_partition_log_start_offset", "First offset of the partition", start) +
    gauges(
      "sentinel_partition_high_watermark",
      "Offset after the last committed record of the partition",
      end,
    ) +
    gauges("sentinel_partition_size_bytes", "Bytes of the partition's log", size) +
    gauge("sentinel_partitions_not_shown", "Partitions left out of this answer", sums.left);
}

/** How far groups are behind, as it was looked up for one answer. */
export interface GroupLags {
  readonly rows: readonly GroupLag[];
  /** Of each row, in milliseconds; null: not known. */
  readonly lagsMs: readonly (number | null)[];
  /** Rows that are left out. */
  readonly left: number;
}

/** The first ones: the same are left out each time, and cost nothing. */
export async function readGroupLags(broker: BrokerApi): Promise<GroupLags> {
  const { groups } = broker;
  const own: GroupLag[] = [];
  let left = 0;
  for (const lag of groups.ownLags()) {
    if (own.length === LIMITS.metricsLagSeriesMax) {
      left = groups.ownPositions - own.length;
      break;
    }
    own.push(lag);
  }
  const rows = await withLeaderEndOffsets(broker, own);
  return { rows, lagsMs: await groups.lagsMs(rows), left };
}

export function groupFamilies({ rows, lagsMs, left }: GroupLags): string {
  if (rows.length === 0) return "";
  const labelled = rows.map((lag, at) => ({
    labels: { group: lag.groupId, topic: lag.topic, partition: lag.partition },
    lag,
    lagMs: lagsMs[at] ?? null,
  }));
  const seconds = labelled.flatMap(({ labels, lagMs }): Row[] => lagMs === null ? [] : [[labels, lagMs / 1_000]]);
  return gauges(
    "sentinel_group_committed_offset",
    "Offset that the group has committed",
    labelled.map(({ labels, lag }) => [labels, lag.offset]),
  ) +
    gauges(
      "sentinel_group_lag",
      "Records between the group's committed offset and the high watermark",
      labelled.map(({ labels, lag }) => [labels, lag.lag]),
    ) +
    gauges("sentinel_group_lag_seconds", "Age of the first record that the group has not committed", seconds) +
    gauges(
      "sentinel_group_advanced_timestamp_seconds",
      "When the group's committed offset last changed",
      labelled.map(({ labels, lag }) => [labels, lag.advancedMs / 1_000]),
    ) +
    gauge("sentinel_group_lags_not_shown", "Group lags left out of this answer", left) +
    gauges("sentinel_partition_lag", "Lag per partition", furthestBehind(rows));
}

/** The group that is furthest behind decides; the label has topic and partition in one. */
function furthestBehind(rows: readonly GroupLag[]): Row[] {
  const lags = new Map<string, number>();
  for (const { topic, partition, lag } of rows) {
    const name = `${topic}:${partition}`;
    lags.set(name, Math.max(lags.get(name) ?? 0, lag));
  }
  return [...lags].map(([partition, lag]) => [{ partition }, lag]);
}

/** How far each index of keys is behind. Sorted, so that the same ones are left out each time. */
export function keyIndexFamilies({ keys }: BrokerApi): string {
  const rows = keys.progress();
  const shown = rows.slice(0, LIMITS.metricsLagSeriesMax);
  if (shown.length === 0) return "";
  return gauges(
    "sentinel_key_index_lag",
    "Offsets between the index of the partition's keys and its high watermark",
    shown.map(({ topic, partition, appliedOffset, highWatermark }) => [
      { topic, partition },
      Math.max(0, highWatermark - Math.max(0, appliedOffset)),
    ]),
  ) + gauge("sentinel_key_index_lags_not_shown", "Index lags left out of this answer", rows.length - shown.length);
}
