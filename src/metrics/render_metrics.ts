/**
 * Renders the broker's metrics in the Prometheus text format. Each component maintains its own counters, and this
 * module only reads them. Dashboards depend on the metric names and number formats.
 *
 * Metrics whose cost grows with the stored data are computed only if the `collect` query parameter selects them.
 */
import type { BrokerApi } from "../broker/broker_api.ts";
import type { LatencyHistogram } from "../partitions/counters.ts";
import type { BrokerCounters } from "../partitions/types.ts";
import { counter, family, gauge, histograms } from "./prometheus_format.ts";
import { lsmFamilies, nodeFamilies, type NodeMetrics } from "./node_metrics.ts";
import { groupFamilies, type GroupLags, keyIndexFamilies, partitionFamilies } from "./partition_metrics.ts";
import { queueFamilies } from "./queue_metrics.ts";
import { clockFamilies, clusterFamilies, raftFamilies } from "./raft_metrics.ts";

/** The groups of metrics that a scrape can select. `node` contains those with a fixed number of series. */
export const COLLECTORS = ["node", "raft", "partitions", "groups", "keys"] as const;
export type Collector = typeof COLLECTORS[number];

/** Values that are tracked outside the broker core. */
export interface MetricsExtra {
  readonly nowMonotonicMs: number;
  /** Currently open connections on all listeners. */
  readonly activeConnections: number;
  readonly httpRequestsInFlight?: number;
  readonly httpLongPolls?: number;
  readonly httpResponseBufferBytes?: number;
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
    (collectors.has("groups") ? queueFamilies(extra.groupLags?.queues ?? []) : "") +
    (collectors.has("keys") ? keyIndexFamilies(broker) : "");
}

function brokerFamilies(broker: BrokerApi, extra: MetricsExtra): string {
  const { counters, produceLatency, fetchLatency, produceStages, startedMonotonicMs, lsm } = broker.nodeStats();
  const uptimeSeconds = Math.max(0, extra.nowMonotonicMs - startedMonotonicMs) / 1_000;
  return family("sentinel_uptime_seconds", "gauge", "Time since the broker started", uptimeSeconds.toFixed(2)) +
    counter(
      "sentinel_messages_produced_total",
      "Records produced to this node, excluding duplicates",
      counters.recordsProduced,
    ) +
    counter(
      "sentinel_messages_consumed_total",
      "Records fetched from this node by consumers",
      counters.recordsConsumed,
    ) +
    counter(
      "sentinel_bytes_produced_total",
      "Bytes of record batches produced to this node, excluding duplicates",
      counters.bytesProduced,
    ) +
    counter(
      "sentinel_bytes_consumed_total",
      "Bytes of record batches fetched from this node by consumers",
      counters.bytesConsumed,
    ) +
    counter("sentinel_errors_total", "Failed requests and background errors", counters.errors) +
    gauge("sentinel_active_connections", "Open client connections on all listeners", extra.activeConnections) +
    averageLatency(
      "sentinel_produce_latency_ms",
      "Mean produce latency since startup, in milliseconds",
      produceLatency,
    ) +
    averageLatency("sentinel_consume_latency_ms", "Mean fetch latency since startup, in milliseconds", fetchLatency) +
    histograms("sentinel_produce_duration_seconds", "Produce latency, from request to acknowledgement", [
      [{}, produceLatency],
    ]) +
    histograms("sentinel_fetch_duration_seconds", "Time spent reading for a fetch, excluding long-poll wait time", [[
      {},
      fetchLatency,
    ]]) +
    httpFamilies(extra) + clusterFamilies(broker.describeCluster()) + clockFamilies(broker) +
    (extra.node === undefined ? "" : nodeFamilies(extra.node, produceStages)) +
    counter(
      "sentinel_duplicate_records_total",
      "Records that were not stored again because of their dedupId or idempotency key",
      counters.duplicateRecords,
    ) +
    gauge("sentinel_scheduled_records", "Delayed records that this node will publish", broker.scheduled.ownCount) +
    counter(
      "sentinel_scheduled_records_published_total",
      "Delayed records that this node has appended to their topics",
      counters.scheduledRecordsPublished,
    ) +
    streamFamilies(broker) + transactionFamilies(broker) + compactionFamilies(counters) + scrubFamilies(counters) +
    bucketFamilies(counters) +
    keyFamilies(counters) +
    lsmFamilies(lsm);
}

function httpFamilies({ httpRequestsInFlight, httpLongPolls, httpResponseBufferBytes }: MetricsExtra): string {
  const optionalGauge = (name: string, help: string, value: number | undefined): string =>
    value === undefined ? "" : gauge(name, help, value);
  return optionalGauge("sentinel_http_requests_in_flight", "HTTP requests in flight", httpRequestsInFlight) +
    optionalGauge("sentinel_http_long_polls", "HTTP long polls and streams that are waiting for data", httpLongPolls) +
    optionalGauge(
      "sentinel_http_response_buffer_bytes",
      "Memory held by HTTP responses that clients have not yet read",
      httpResponseBufferBytes,
    );
}

function streamFamilies({ streams: { ownStats } }: BrokerApi): string {
  const { streams, waitingReaders, appends, appendedBytes, expired } = ownStats;
  return gauge("sentinel_streams", "Durable streams in the partitions that this node leads", streams) +
    gauge("sentinel_stream_readers", "Live readers that are waiting for those streams", waitingReaders) +
    counter("sentinel_stream_appends_total", "Appends to durable streams that this node has accepted", appends) +
    counter("sentinel_stream_appended_bytes_total", "Size of the messages of those appends", appendedBytes) +
    counter("sentinel_streams_expired_total", "Durable streams that this node has deleted after they expired", expired);
}

function transactionFamilies({ transactions: { stats } }: BrokerApi): string {
  return gauge("sentinel_transactional_ids", "Transactional IDs that this node coordinates", stats.ids) +
    gauge(
      "sentinel_transactions_open",
      "Transactions of this coordinator that are ongoing or being completed",
      stats.open,
    ) +
    gauge(
      "sentinel_transaction_oldest_open_seconds",
      "Age of the oldest of those transactions, or 0",
      stats.oldestOpenMs / 1_000,
    ) +
    counter("sentinel_transactions_committed_total", "Transactions that this node committed", stats.committed) +
    counter(
      "sentinel_transactions_aborted_total",
      "Transactions that this node aborted, for any reason",
      stats.aborted,
    ) +
    counter(
      "sentinel_transactions_timed_out_total",
      "Transactions that this node aborted after their timeout",
      stats.timedOut,
    );
}

function compactionFamilies(counters: BrokerCounters): string {
  return counter("sentinel_cleaner_passes_total", "Log compaction passes", counters.compactionPasses) +
    counter("sentinel_cleaner_read_bytes_total", "Bytes read by log compaction", counters.compactionReadBytes) +
    counter(
      "sentinel_cleaner_written_bytes_total",
      "Bytes written by log compaction",
      counters.compactionWrittenBytes,
    ) +
    counter(
      "sentinel_cleaner_removed_records_total",
      "Records removed by log compaction",
      counters.compactionRemovedRecords,
    ) +
    family(
      "sentinel_cleaner_seconds_total",
      "counter",
      "Time spent in log compaction",
      (counters.compactionMs / 1_000).toFixed(3),
    ) +
    counter("sentinel_cleaner_failures_total", "Failed log compaction passes", counters.compactionFailures) +
    gauge(
      "sentinel_cleaner_failed_partitions",
      "Partitions that currently cannot be compacted because of an error",
      counters.compactionFailedPartitions,
    );
}

function bucketFamilies(counters: BrokerCounters): string {
  return counter(
    "sentinel_bucket_uploaded_bytes_total",
    "Segment bytes uploaded to the object store",
    counters.bucketUploadedBytes,
  ) +
    counter(
      "sentinel_bucket_downloaded_bytes_total",
      "Segment bytes downloaded from the object store",
      counters.bucketDownloadedBytes,
    ) +
    counter("sentinel_bucket_failures_total", "Failed tiered storage operations", counters.bucketFailures) +
    gauge(
      "sentinel_bucket_pending_bytes",
      "Log bytes not yet uploaded to the object store",
      counters.bucketPendingBytes,
    ) +
    gauge(
      "sentinel_bucket_saved_timestamp_seconds",
      "On the controller, the Unix time before which every acknowledged write is in the object store",
      Math.floor(counters.bucketSavedMs / 1_000),
    );
}

function scrubFamilies(counters: BrokerCounters): string {
  return counter(
    "sentinel_scrub_read_bytes_total",
    "Bytes of cold data verified by the scrubber",
    counters.scrubReadBytes,
  ) +
    counter("sentinel_scrub_passes_total", "Completed scrubber passes over all cold data", counters.scrubPasses) +
    counter("sentinel_scrub_corruptions_total", "Corrupt ranges found by the scrubber", counters.scrubCorruptions) +
    gauge(
      "sentinel_scrub_corrupt_ranges",
      "Ranges that are currently known to be corrupt",
      counters.scrubCorruptRanges,
    ) +
    gauge(
      "sentinel_scrub_remaining_bytes",
      "Bytes left to verify in the current scrubber pass",
      counters.scrubRemainingBytes,
    ) +
    family(
      "sentinel_scrub_lag_seconds",
      "gauge",
      "Time by which the age of the last complete scrubber pass exceeds the scrub period",
      (counters.scrubLagMs / 1_000).toFixed(0),
    );
}

/** Omits the metric until there is a sample, because the mean would be NaN. */
function averageLatency(name: string, help: string, latency: LatencyHistogram): string {
  return latency.count === 0 ? "" : family(name, "gauge", help, (latency.sumMs / latency.count).toFixed(2));
}

function keyFamilies(counters: BrokerCounters): string {
  return counter("sentinel_key_lookups_total", "Completed key lookups", counters.keyLookups) +
    counter("sentinel_key_lookups_found_total", "Key lookups that found a record", counters.keyLookupsFound) +
    counter(
      "sentinel_key_index_rebuilds_total",
      "Key indexes that were rebuilt because they did not match their log",
      counters.keyIndexRebuilds,
    ) +
    counter("sentinel_key_index_failures_total", "Failed key index updates", counters.keyIndexFailures);
}
