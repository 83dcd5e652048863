/** Process, disk and LSM store metrics. The number of series does not depend on the stored data. */
import type { NodeStats } from "../broker/operations/cluster.ts";
import type { LatencyHistogram, ProduceStageLatencies } from "../partitions/counters.ts";
import { AUDIT_EVENTS, type AuditLog, CLIENT_PROTOCOLS } from "../security/audit_log.ts";
import type { RequestLatencies } from "./request_latencies.ts";
import type { LogDirectoryDescription } from "../partitions/types.ts";
import type { ProcessUsage } from "../platform/platform.ts";
import { counter, family, formatLabels, gauge, gauges, header, histograms } from "./prometheus_format.ts";
import type { DiskLatencies } from "./instrumented_disk.ts";

export interface NodeMetrics {
  readonly version: string;
  readonly runtime: string;
  readonly startedAtMs: number;
  readonly eventLoopDelay: LatencyHistogram;
  readonly requestTimes: RequestLatencies;
  readonly diskTimes: DiskLatencies;
  readonly audit?: AuditLog;
  readonly usage?: ProcessUsage;
  readonly disk?: LogDirectoryDescription;
}

export function nodeFamilies(node: NodeMetrics, stageLatencies: ProduceStageLatencies): string {
  const { version, runtime, startedAtMs, eventLoopDelay, requestTimes, diskTimes, usage, disk } = node;
  return gauges("sentinel_build_info", "Sentinel version and JavaScript runtime, as labels. The value is always 1", [[{
    version,
    runtime,
  }, 1]]) +
    histograms(
      "sentinel_request_duration_seconds",
      "Request latency by protocol and request type, including long-poll wait time",
      requestTimes.all().map(({ protocol, request, latency }) => [{ protocol, request }, latency]),
    ) +
    histograms(
      "sentinel_produce_step_duration_seconds",
      "Latency of each produce stage: queue, write, sync (fsync) and replicate",
      [
        [{ step: "queue" }, stageLatencies.queue],
        [{ step: "write" }, diskTimes.write],
        [{ step: "sync" }, diskTimes.sync],
        [{ step: "replicate" }, stageLatencies.replicate],
      ],
    ) +
    histograms("sentinel_event_loop_delay_seconds", "Event loop delay, measured as the lateness of a periodic timer", [[
      {},
      eventLoopDelay,
    ]]) +
    processFamilies(startedAtMs, usage) +
    diskFamilies(disk) +
    (node.audit === undefined ? "" : auditFamily(node.audit));
}

function auditFamily(audit: AuditLog): string {
  const name = "sentinel_audit_events_total";
  const samples = AUDIT_EVENTS.flatMap((event) =>
    CLIENT_PROTOCOLS.map((protocol) => `${name}${formatLabels({ event, protocol })} ${audit.count(protocol, event)}\n`)
  );
  const help = "Authentications, failed and throttled attempts, denied operations and administrative changes";
  return `${header(name, "counter", help)}${samples.join("")}\n`;
}

/** The `process_*` metrics use the names and help texts of the official Prometheus client libraries. */
function processFamilies(startedAtMs: number, usage: ProcessUsage | undefined): string {
  const started = family(
    "process_start_time_seconds",
    "gauge",
    "Start time of the process since unix epoch in seconds.",
    (startedAtMs / 1_000).toFixed(3),
  );
  if (usage === undefined) return started;
  const { residentBytes, heapBytes, cpuSeconds } = usage;
  return started +
    family(
      "process_cpu_seconds_total",
      "counter",
      "Total user and system CPU time spent in seconds.",
      cpuSeconds.toFixed(3),
    ) +
    gauge("process_resident_memory_bytes", "Resident memory size in bytes.", residentBytes) +
    gauge("sentinel_heap_bytes", "JavaScript heap memory in use", heapBytes);
}

function diskFamilies(disk: LogDirectoryDescription | undefined): string {
  const { totalBytes = null, usableBytes = null } = disk ?? {};
  return (totalBytes === null
    ? ""
    : gauge("sentinel_disk_size_bytes", "Total size of the file system that holds the data directory", totalBytes)) +
    (usableBytes === null
      ? ""
      : gauge("sentinel_disk_free_bytes", "Disk space available to the broker in the data directory", usableBytes));
}

/** Returns an empty string if the node has no LSM store. */
export function lsmFamilies(stats: NodeStats["lsm"]): string {
  if (stats === null) return "";
  const levels = stats.levels.map((level, index) => [{ level: index }, level] as const);
  return gauge("sentinel_lsm_memtable_bytes", "Estimated size of the active LSM memtable", stats.memtableBytes) +
    gauge("sentinel_lsm_memtables_waiting", "Immutable LSM memtables waiting to be flushed", stats.immutableMemtables) +
    gauges(
      "sentinel_lsm_tables",
      "Number of SSTables per LSM level",
      levels.map(([labels, { tables }]) => [labels, tables]),
    ) +
    gauges(
      "sentinel_lsm_bytes",
      "Total size of the SSTables per LSM level",
      levels.map(([labels, { bytes }]) => [labels, bytes]),
    ) +
    gauge(
      "sentinel_lsm_block_cache_bytes",
      "Size of the SSTable blocks in the LSM block cache",
      stats.blockCacheBytes,
    ) +
    counter("sentinel_lsm_block_cache_hits_total", "LSM block cache hits", stats.blockCacheHits) +
    counter("sentinel_lsm_block_cache_misses_total", "LSM block cache misses", stats.blockCacheMisses) +
    counter(
      "sentinel_lsm_filter_rejections_total",
      "SSTable reads avoided by a Bloom filter",
      stats.filterRejections,
    );
}
