/**
 * What the broker counts, in Prometheus' text format. Parts count for themselves; this only reads. Names, help texts and
 * the number formats of the first families are the seed's: dashboards know them.
 *
 * Metrics whose cost grows with the stored data are computed only when they are asked for (`collect`).
 */
import type { BrokerApi } from "../broker/broker_api.ts";
import type { LatencyHistogram } from "../partitions/counters.ts";
import type { BrokerCounters } from "../partitions/types.ts";
import { counter, family, gauge, histograms } from "./prometheus_format.ts";
import { lsmFamilies, nodeFamilies, type NodeMetrics } from "./node_metrics.ts";
import { groupFamilies, type GroupLags, keyIndexFamilies, partitionFamilies } from "./partition_metrics.ts";
import { clusterFamilies, raftFamilies } from "./raft_metrics.ts";

/** Parts of the metrics. `node`: those whose number is fixed. */
export const COLLECTORS = ["node", "raft", "partitions", "groups", "keys"] as const;
export type Collector = typeof COLLECTORS[number];

/** What is counted outside of the broker. */
export interface MetricsExtra {
  readonly nowMonotonicMs: number;
  /** Connections that are open now, on all listeners. */
  readonly activeConnections: number;
  readonly httpRequestsInWork?: number;
  readonly httpWaits?: number;
  readonly httpAnswerBytes?: number;
  readonly node?: NodeMetrics;
  readonly groupLags?: GroupLags;
}

export function renderMetrics(
  broker: BrokerApi,
  extra: MetricsExtra,
  collectors: ReadonlySet<Collector> = new Set(COLLECTORS),
): string {
  return (collectors.has("node") ? brokerFamilies(broker, extra) : "") +
    (collectors.has("raft") ? raftFamilies(broker) : "") +
    (collectors.has("partitions") ? partitionFamilies(broker) : "") +
    (collectors.has("groups") && extra.groupLags !== undefined ? groupFamilies(extra.groupLags) : "") +
    (collectors.has("keys") ? keyIndexFamilies(broker) : "");
}

function brokerFamilies(broker: BrokerApi, extra: MetricsExtra): string {
  const { counters, produceLatency, fetchLatency, produceStages, startedMonotonicMs, lsm } = broker.nodeStats();
  const uptimeSeconds = Math.max(0, extra.nowMonotonicMs - startedMonotonicMs) / 1_000;
  return family("sentinel_uptime_seconds", "gauge", "Time since server started", uptimeSeconds.toFixed(2)) +
    counter("sentinel_messages_produced_total", "Total messages produced", counters.recordsProduced) +
    counter("sentinel_messages_consumed_total", "Total messages consumed", counters.recordsConsumed) +
    counter("sentinel_bytes_produced_total", "Total bytes produced", counters.bytesProduced) +
    counter("sentinel_bytes_consumed_total", "Total bytes consumed", counters.bytesConsumed) +
    counter("sentinel_errors_total", "Total errors", counters.errors) +
    gauge("sentinel_active_connections", "Current active connections", extra.activeConnections) +
    averageLatency("sentinel_produce_latency_ms", "Average produce latency", produceLatency) +
    averageLatency("sentinel_consume_latency_ms", "Average consume latency", fetchLatency) +
    histograms("sentinel_produce_duration_seconds", "Time from a produce request to its acknowledgement", [
      [{}, produceLatency],
    ]) +
    histograms("sentinel_fetch_duration_seconds", "Time from a fetch request to its answer", [[{}, fetchLatency]]) +
    httpFamilies(extra) + clusterFamilies(broker.describeCluster()) +
    (extra.node === undefined ? "" : nodeFamilies(extra.node, produceStages)) +
    gauge("sentinel_idempotency_keys", "Idempotency keys that are kept", counters.idempotencyKeys) +
    counter(
      "sentinel_idempotency_replays_total",
      "Requests that were answered from an idempotency key",
      counters.idempotencyReplays,
    ) +
    compactionFamilies(counters) + scrubFamilies(counters) + bucketFamilies(counters) + keyFamilies(counters) +
    lsmFamilies(lsm);
}

function httpFamilies({ httpRequestsInWork, httpWaits, httpAnswerBytes }: MetricsExtra): string {
  const part = (name: string, help: string, value: number | undefined): string =>
    value === undefined ? "" : gauge(name, help, value);
  return part("sentinel_http_requests_in_work", "HTTP requests in work", httpRequestsInWork) +
    part("sentinel_http_waits", "HTTP long polls and streams that wait", httpWaits) +
    part("sentinel_http_answer_bytes", "Answers that HTTP callers have not taken", httpAnswerBytes);
}

function compactionFamilies(counters: BrokerCounters): string {
  return counter("sentinel_cleaner_passes_total", "Passes of log compaction", counters.compactionPasses) +
    counter("sentinel_cleaner_read_bytes_total", "Bytes that log compaction read", counters.compactionReadBytes) +
    counter(
      "sentinel_cleaner_written_bytes_total",
      "Bytes that log compaction wrote",
      counters.compactionWrittenBytes,
    ) +
    counter(
      "sentinel_cleaner_removed_records_total",
      "Records that were superseded",
      counters.compactionRemovedRecords,
    ) +
    family(
      "sentinel_cleaner_seconds_total",
      "counter",
      "Time that log compaction took",
      (counters.compactionMs / 1_000).toFixed(3),
    ) +
    counter("sentinel_cleaner_failures_total", "Passes that failed", counters.compactionFailures) +
    gauge(
      "sentinel_cleaner_failed_partitions",
      "Compacted partitions that cannot be compacted now",
      counters.compactionFailedPartitions,
    );
}

function bucketFamilies(counters: BrokerCounters): string {
  return counter("sentinel_bucket_uploaded_bytes_total", "Bytes of segments sent", counters.bucketUploadedBytes) +
    counter("sentinel_bucket_downloaded_bytes_total", "Bytes of segments fetched", counters.bucketDownloadedBytes) +
    counter("sentinel_bucket_failures_total", "Work with the bucket that failed", counters.bucketFailures) +
    gauge("sentinel_bucket_pending_bytes", "Bytes that are not in the bucket yet", counters.bucketPendingBytes) +
    gauge(
      "sentinel_bucket_saved_timestamp_seconds",
      "When this node last saved topics and offsets",
      Math.floor(counters.bucketSavedMs / 1_000),
    );
}

function scrubFamilies(counters: BrokerCounters): string {
  return counter("sentinel_scrub_read_bytes_total", "Cold bytes that the scrub read again", counters.scrubReadBytes) +
    counter("sentinel_scrub_passes_total", "Passes of the scrub over everything cold", counters.scrubPasses) +
    counter("sentinel_scrub_damage_total", "Places with damage that the scrub found", counters.scrubDamage) +
    gauge("sentinel_scrub_damaged_places", "Places that are damaged now", counters.scrubDamagedPlaces) +
    gauge(
      "sentinel_scrub_remaining_bytes",
      "Bytes that the scrub's pass has still to read",
      counters.scrubRemainingBytes,
    ) +
    family(
      "sentinel_scrub_lag_seconds",
      "gauge",
      "Time by which the last whole pass is older than its period",
      (counters.scrubLagMs / 1_000).toFixed(0),
    );
}

/** Absent before the first sample: an average of nothing is no number. */
function averageLatency(name: string, help: string, latency: LatencyHistogram): string {
  return latency.count === 0 ? "" : family(name, "gauge", help, (latency.sumMs / latency.count).toFixed(2));
}

function keyFamilies(counters: BrokerCounters): string {
  return counter("sentinel_key_lookups_total", "Lookups by key that were answered", counters.keyLookups) +
    counter("sentinel_key_lookups_found_total", "Lookups by key that found a record", counters.keyLookupsFound) +
    counter(
      "sentinel_key_index_rebuilds_total",
      "Indexes of keys that were not their log's and were built anew",
      counters.keyIndexRebuilds,
    ) +
    counter("sentinel_key_index_failures_total", "Steps of an index that failed", counters.keyIndexFailures);
}
