/**
 * The sections of `bench/RESULTS.md`. The text here describes setups and mechanisms only. Every measured number and
 * every verdict comes from `bench/results.jsonl`, so the page stays correct when a workload is measured again.
 */
import type { Case, Lineup, Metric } from "./comparison.ts";

export interface Question {
  /** The file name of the chart, without `.svg`. */
  readonly id: string;
  readonly title: string;
  /** A paragraph that describes the load and the settings of each side. */
  readonly setup: string;
  readonly cases: readonly Case[];
  /** Whether all bars of the chart use one scale. Otherwise each case has its own. */
  readonly hasSharedScale: boolean;
  /** Returns a paragraph on how to interpret the results. `valueOf` formats a stored result. */
  notes(valueOf: (workload: string, figure: string) => string): string;
}

const RECORDS: Metric = { unit: "records/s", better: "higher" };
const JOBS: Metric = { unit: "jobs/s", better: "higher" };
const MEGABYTES_PER_SECOND: Metric = { unit: "MB/s", better: "higher" };
const MILLISECONDS: Metric = { unit: "ms", better: "lower" };
const MEGABYTES: Metric = { unit: "MB", better: "lower" };

const KAFKA_BOTH = bothDurabilityLevels("Kafka");
const NATS_BOTH = bothDurabilityLevels("NATS");
const KAFKA = pair("Sentinel", "Kafka");
const REDIS = pair("Sentinel (fsync)", "Redis Streams (fsync)");
const BULLMQ = pair("Sentinel (fsync)", "BullMQ (fsync)");
const HANDLER = { ...pair("Sentinel (fsync)", "Parse-only handler"), isInternal: true };
const ENGINES = { ...pair("LSM engine", "Segments"), isInternal: true };

function bothDurabilityLevels(system: string): Lineup {
  const alternatives = [
    { label: `${system} (default)`, prefix: "default_" },
    { label: `${system} (fsync)`, prefix: "fsync_" },
  ];
  return { subject: "Sentinel (fsync)", alternatives };
}

function pair(subject: string, label: string): Lineup {
  return { subject, alternatives: [{ label, prefix: "" }] };
}

/** Creates a case for each entry of `labels`, which maps a figure to its label. */
function cases(workload: string, lineup: Lineup, metric: Metric, labels: Readonly<Record<string, string>>): Case[] {
  return Object.entries(labels).map(([figure, label]) => ({ label, workload, figure, metric, lineup }));
}

export const QUESTIONS: readonly Question[] = [
  {
    id: "produce-one-node",
    title: "Produce throughput on one node",
    setup: `One librdkafka producer sends uncompressed records for 3 seconds per round, with \`acks=all\`,
      \`linger.ms=5\` and batches of up to 1 MB.`,
    cases: cases("kafka-peer", KAFKA_BOTH, RECORDS, {
      "1p_100b_records_per_s": "100 B records, 1 partition",
      "12p_100b_records_per_s": "100 B records, 12 partitions",
      "1p_1000b_records_per_s": "1 KB records, 1 partition",
      "12p_1000b_records_per_s": "1 KB records, 12 partitions",
    }),
    hasSharedScale: true,
    notes: (valueOf) =>
      `With 100 B records, the Python client is a large part of the cost: against librdkafka's mock broker, which does
      not write to disk, it reaches ${valueOf("kafka-cluster", "client_alone_100b_records_per_s")} records/s. The 1 KB
      cases therefore reveal more about the brokers. With \`durability=os\`, which skips the fsync as Kafka's default
      does, Sentinel writes ${valueOf("kafka-peer", "os_1p_1000b_records_per_s")} records/s of 1 KB to 1 partition and
      ${valueOf("kafka-peer", "os_12p_1000b_records_per_s")} to 12 partitions.`,
  },
  {
    id: "produce-three-nodes",
    title: "Produce throughput on three nodes",
    setup:
      `One producer writes to one partition with three replicas and \`acks=all\`, for 3 seconds per round. The first
      three cases use librdkafka. The last two send pre-encoded Produce requests, five at a time, so that the client
      uses almost no CPU.`,
    cases: cases("kafka-cluster", KAFKA_BOTH, RECORDS, {
      "1000b_records_per_s": "1 KB records, 1 MB batches",
      "100b_records_per_s": "100 B records, 1 MB batches",
      "100b_16k_records_per_s": "100 B records, 16 KiB batches",
      "100b_frames_records_per_s": "100 B records, pre-encoded 100 KB batches",
      "100b_frames_1m_records_per_s": "100 B records, pre-encoded 1 MB batches",
    }),
    hasSharedScale: true,
    notes: () =>
      `Sentinel acknowledges a record when two of the three nodes have synced it. Kafka waits for all in-sync replicas.
      All nodes and the client share the same cores and one disk, so these results mostly reflect the CPU and disk cost
      per record. They do not predict the throughput of three separate machines. 16 KiB is the default batch size of
      Kafka's Java client.`,
  },
  {
    id: "consume",
    title: "Consume throughput",
    setup: `One librdkafka consumer reads 400 MB of 1 KB records from one partition on one node. For the first case, the
      log files are evicted from the page cache before each round.`,
    cases: cases("kafka-peer", KAFKA, MEGABYTES_PER_SECOND, {
      fetch_cold_mb_per_s: "From disk",
      fetch_warm_mb_per_s: "From the page cache",
    }),
    hasSharedScale: true,
    notes: () =>
      `Sentinel verifies the checksum of every batch that it reads from a file, whereas Kafka passes the file to the
      socket with \`sendfile\`. A single Python consumer may be the bottleneck here, which would hide that cost. Many
      concurrent consumers and consuming from a three-node cluster were not measured.`,
  },
  {
    id: "latency",
    title: "End-to-end latency with fsync",
    setup: `A librdkafka producer sends 10,000 records of 100 B per second to one partition on one node, with
      \`acks=all\` and \`linger.ms=1\`. Latency is the time from the producer's send to the consumer's poll. The run lasts
      6 seconds, of which the first is discarded.`,
    cases: cases("kafka-peer", KAFKA_BOTH, MILLISECONDS, {
      end_to_end_p50_ms: "Median",
      end_to_end_p99_ms: "99th percentile",
    }),
    hasSharedScale: true,
    notes: (valueOf) =>
      `This is one short run, so the 99th percentile is only a rough estimate. The fsync is part of Sentinel's latency,
      and a slower disk will increase it. With \`durability=os\`, Sentinel's median is
      ${valueOf("kafka-peer", "os_end_to_end_p50_ms")} ms. On three nodes at 5,000 records/s with fsync, its median is
      ${valueOf("kafka-cluster", "end_to_end_p50_ms")} ms and its 99th percentile is
      ${valueOf("kafka-cluster", "end_to_end_p99_ms")} ms.`,
  },
  {
    id: "small-writes",
    title: "Unbatched writes on three nodes",
    setup: `Each request carries one 1 KB record to the leader of a random partition (a stream, in NATS JetStream) with
      three replicas. A small C client keeps 64 requests in flight. Sentinel receives Kafka
      Produce requests and uses its default storage engine, segments.`,
    cases: cases("nats-cluster", NATS_BOTH, RECORDS, {
      "1p_records_per_s": "1 partition",
      "30p_records_per_s": "30 partitions",
      "300p_records_per_s": "300 partitions",
      one_node_300p_records_per_s: "300 partitions, one node",
    }),
    hasSharedScale: true,
    notes: () =>
      `Small writes to all partitions of a Sentinel node share one fsync of its
      [journal](../docs/storage.md#the-journal). By default, NATS syncs only every two minutes, so it can lose
      acknowledged records in a power failure.`,
  },
  {
    id: "job-queue",
    title: "Job queue",
    setup: `64 producers enqueue small jobs on one node, and a worker with a concurrency of 100 runs a handler that does
      nothing. Latency is the time from \`enqueue\` to the handler on an idle queue. Redis runs with
      \`appendfsync always\`, so both systems sync a job when it is enqueued, delivered and acknowledged.`,
    cases: [
      ...cases("queue", BULLMQ, JOBS, { jobs_per_s: "One job per call", bulk_jobs_per_s: "100 jobs per call" }),
      ...cases("queue", BULLMQ, MILLISECONDS, {
        latency_p50_ms: "Median latency",
        latency_p99_ms: "99th percentile latency",
      }),
    ],
    hasSharedScale: false,
    notes: () => `The producers and the worker share one process, which competes with the server for the CPU.`,
  },
  {
    id: "http-produce",
    title: "Produce throughput over HTTP",
    setup: `Clients post records to one node, which responds after the fsync. The first case keeps 50 requests in flight
      and compares Sentinel with \`XADD\` over Redis's own protocol. The other cases compare it with an upper bound: a
      Hono handler on the same runtime that parses the body and stores nothing.`,
    cases: [
      ...cases("small-http", REDIS, RECORDS, { requests_per_s: "One 100 B JSON record per request, 50 connections" }),
      ...cases("http-produce", HANDLER, RECORDS, {
        single_records_per_s: "One 1 KB JSON record per request, 256 connections",
        batched_records_per_s: "1,000 CBOR records of 1 KB per request, 8 connections",
      }),
    ],
    hasSharedScale: false,
    notes: (valueOf) =>
      `Batching matters most. A 1 KB record costs the broker ${
        valueOf("http-produce", "single_server_us_per_record")
      } µs
      of CPU time in its own JSON request, and ${valueOf("http-produce", "batched_server_us_per_record")} µs as part of
      a CBOR batch.`,
  },
  {
    id: "storage-engines",
    title: "Segments or the LSM engine",
    setup: `These cases compare Sentinel's two [storage engines](../docs/storage.md) in one process, without a network.
      The first two append and read 64 KB batches without waiting for an fsync. The last two write one record to every
      partition and wait until all of them are synced.`,
    cases: [
      ...cases("lsm-log", ENGINES, MEGABYTES_PER_SECOND, {
        appended_mb_per_s: "Append to 1 partition",
        read_mb_per_s: "Read 1 partition",
      }),
      ...cases("lsm-log", ENGINES, RECORDS, { synced_batches_per_s: "Synced 1 KB writes to 100 partitions" }),
      ...cases("many-partitions", ENGINES, RECORDS, {
        records_into_1000_partitions_per_s: "Synced 200 B writes to 1,000 partitions",
      }),
    ],
    hasSharedScale: false,
    notes: (valueOf) =>
      `All partitions in the LSM engine share one write-ahead log. Writing to 1,000 partitions took an average of
      ${valueOf("many-partitions", "fsyncs_per_round_lsm")} fsyncs there and
      ${valueOf("many-partitions", "fsyncs_per_round_log")} with segments. In exchange, the LSM engine rewrites records
      during compaction. Use segments (the default) for a few busy partitions, and \`storage.engine=lsm\` for many
      partitions that each receive little data.`,
  },
  {
    id: "startup-and-memory",
    title: "Startup time and memory",
    setup: `Startup is the time from launching the process with no topics until it is ready (Sentinel) or responds to an
      ApiVersions request (Kafka). It excludes formatting Kafka's storage. Memory is the resident set size right after
      startup and again after the throughput and latency runs above. It excludes the page cache.`,
    cases: [
      ...cases("kafka-peer", KAFKA, MILLISECONDS, { start_ms: "Startup, one node" }),
      ...cases("kafka-peer", KAFKA, MEGABYTES, {
        idle_mb: "Memory when idle, one node",
        after_load_mb: "Memory after load, one node",
      }),
      ...cases("kafka-cluster", KAFKA, MEGABYTES, { after_load_mb: "Memory after load, three nodes in total" }),
    ],
    hasSharedScale: false,
    notes: () =>
      `Kafka's memory use depends on its heap settings, here \`-Xms512m -Xmx1g\`. None of these values is a peak: both
      brokers can use more memory while they are under load.`,
  },
];

/** The cases in `bench/charts/summary.svg`, which is drawn for the README. */
export const SUMMARY_CASES: readonly Case[] = [
  ...cases("kafka-peer", KAFKA_BOTH, RECORDS, { "1p_1000b_records_per_s": "Produce 1 KB records, one node" }),
  ...cases("kafka-cluster", KAFKA_BOTH, RECORDS, { "1000b_records_per_s": "Produce 1 KB records, three nodes" }),
  ...cases("kafka-peer", KAFKA_BOTH, MILLISECONDS, { end_to_end_p50_ms: "Median end-to-end latency, one node" }),
  ...cases("nats-cluster", NATS_BOTH, RECORDS, {
    "300p_records_per_s": "Unbatched writes, 300 partitions, three nodes",
  }),
  ...cases("kafka-peer", KAFKA, MILLISECONDS, { start_ms: "Startup time" }),
  ...cases("kafka-peer", KAFKA, MEGABYTES, { after_load_mb: "Memory after load, one node" }),
];
