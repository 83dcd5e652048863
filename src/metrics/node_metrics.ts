/** Metrics of the process and of what lies under it. Their number does not depend on what is stored. */
import type { NodeStats } from "../broker/operations/cluster.ts";
import type { LatencyHistogram, ProduceStageLatencies } from "../partitions/counters.ts";
import type { RequestLatencies } from "./request_latencies.ts";
import type { LogDirectoryDescription } from "../partitions/types.ts";
import type { ProcessUsage } from "../platform/platform.ts";
import { counter, family, gauge, gauges, histograms } from "./prometheus_format.ts";
import type { DiskLatencies } from "./instrumented_disk.ts";

export interface NodeMetrics {
  readonly version: string;
  readonly runtime: string;
  readonly startedAtMs: number;
  readonly eventLoopDelay: LatencyHistogram;
  readonly requestTimes: RequestLatencies;
  readonly diskTimes: DiskLatencies;
  readonly usage?: ProcessUsage;
  readonly disk?: LogDirectoryDescription;
}

export function nodeFamilies(node: NodeMetrics, stepTimes: ProduceStageLatencies): string {
  const { version, runtime, startedAtMs, eventLoopDelay, requestTimes, diskTimes, usage, disk } = node;
  return gauges("sentinel_build_info", "Version of the program and of what runs it", [[{ version, runtime }, 1]]) +
    histograms(
      "sentinel_request_duration_seconds",
      "Time from a request to its answer, with the waits that its caller asked for",
      requestTimes.all().map(({ face, request, latency }) => [{ face, request }, latency]),
    ) +
    histograms("sentinel_produce_step_duration_seconds", "Time of one step on the way to the disk", [
      [{ step: "queue" }, stepTimes.queue],
      [{ step: "write" }, diskTimes.write],
      [{ step: "sync" }, diskTimes.sync],
      [{ step: "replicate" }, stepTimes.replicate],
    ]) +
    histograms("sentinel_event_loop_delay_seconds", "How late timers run", [[{}, eventLoopDelay]]) +
    processFamilies(startedAtMs, usage) +
    diskFamilies(disk);
}

/** Under the names that Prometheus' own clients use. */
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
    gauge("sentinel_heap_bytes", "Memory of JavaScript objects", heapBytes);
}

function diskFamilies(disk: LogDirectoryDescription | undefined): string {
  const { totalBytes = null, usableBytes = null } = disk ?? {};
  return (totalBytes === null ? "" : gauge("sentinel_disk_size_bytes", "Size of the data's file system", totalBytes)) +
    (usableBytes === null
      ? ""
      : gauge("sentinel_disk_free_bytes", "Bytes of the disk that this process may still use", usableBytes));
}

/** Of the node's tree; nothing where there is none. */
export function lsmFamilies(stats: NodeStats["lsm"]): string {
  if (stats === null) return "";
  const levels = stats.levels.map((level, index) => [{ level: index }, level] as const);
  return gauge("sentinel_tree_memtable_bytes", "Accounted bytes of the tree's newest memtable", stats.memtableBytes) +
    gauge("sentinel_tree_memtables_waiting", "Memtables that wait to be written", stats.immutableMemtables) +
    gauges(
      "sentinel_tree_tables",
      "Tables of a level of the tree",
      levels.map(([labels, { tables }]) => [labels, tables]),
    ) +
    gauges(
      "sentinel_tree_bytes",
      "Bytes of a level of the tree",
      levels.map(([labels, { bytes }]) => [labels, bytes]),
    ) +
    gauge("sentinel_tree_block_cache_bytes", "Blocks of tables in memory", stats.blockCacheBytes) +
    counter("sentinel_tree_block_cache_hits_total", "Blocks that were in memory", stats.blockCacheHits) +
    counter("sentinel_tree_block_cache_misses_total", "Blocks that were not", stats.blockCacheMisses) +
    counter(
      "sentinel_tree_filter_rejections_total",
      "Tables that a filter kept from being read",
      stats.filterRejections,
    );
}
