import assert from "node:assert/strict";
import { test } from "node:test";
import { LIMITS } from "../../src/base/limits.ts";
import type { GroupsApi } from "../../src/coordinator/group/groups_api.ts";
import { escapeLabelValue } from "../../src/metrics/prometheus_format.ts";
import { METRICS_PARTITIONS_MAX, readGroupLags } from "../../src/metrics/partition_metrics.ts";
import { renderMetrics } from "../../src/metrics/render_metrics.ts";
import { buildRecordBatch } from "../../src/records/build_batch.ts";
import { NO_GROUPS } from "../broker/stub_groups.ts";
import { FakeBroker } from "../protocols/fake_broker.ts";

const EXTRA = { nowMonotonicMs: 12_345, activeConnections: 1 };

test("renderMetrics() renders the basic families with their help texts and number formats", () => {
  const broker = new FakeBroker();
  Object.assign(broker.counters, {
    recordsProduced: 100,
    recordsConsumed: 50,
    bytesProduced: 10_000,
    bytesConsumed: 5_000,
    errors: 1,
  });
  broker.produceLatency.record(1.5);
  broker.produceLatency.record(2);
  const text = renderMetrics(broker, EXTRA);
  const basicFamilies = [
    ["sentinel_uptime_seconds", "gauge", "Time since the broker started", "12.35"],
    ["sentinel_messages_produced_total", "counter", "Records produced to this node, excluding duplicates", "100"],
    ["sentinel_messages_consumed_total", "counter", "Records fetched from this node by consumers", "50"],
    [
      "sentinel_bytes_produced_total",
      "counter",
      "Bytes of record batches produced to this node, excluding duplicates",
      "10000",
    ],
    ["sentinel_bytes_consumed_total", "counter", "Bytes of record batches fetched from this node by consumers", "5000"],
    ["sentinel_errors_total", "counter", "Failed requests and background errors", "1"],
    ["sentinel_active_connections", "gauge", "Open client connections on all listeners", "1"],
    ["sentinel_produce_latency_ms", "gauge", "Mean produce latency since startup, in milliseconds", "1.75"],
  ];
  const expected = basicFamilies.map(([name, type, help, value]) =>
    `# HELP ${name} ${help}\n# TYPE ${name} ${type}\n${name} ${value}\n\n`
  );
  assert.equal(text.slice(0, expected.join("").length), expected.join(""));
});

test("renderMetrics() reports duplicate records", () => {
  const broker = new FakeBroker();
  Object.assign(broker.counters, { duplicateRecords: 3 });
  const text = renderMetrics(broker, EXTRA);
  assert.match(text, /^# TYPE sentinel_duplicate_records_total counter\nsentinel_duplicate_records_total 3$/m);
});

test("renderMetrics() reports key lookups and key index lag", () => {
  const broker = new FakeBroker();
  Object.assign(broker.counters, { keyLookups: 9, keyLookupsFound: 4, keyIndexRebuilds: 2, keyIndexFailures: 1 });
  broker.indexes = [
    { topic: "a", partition: 0, appliedOffset: 7, highWatermark: 9 },
    { topic: "a", partition: 1, appliedOffset: -1, highWatermark: 5 },
  ];
  const text = renderMetrics(broker, EXTRA);
  const totals = ["lookups", "lookups_found", "index_rebuilds", "index_failures"].map((name) =>
    new RegExp(`^sentinel_key_${name}_total (\\d+)$`, "m").exec(text)?.[1]
  );
  assert.deepEqual(totals, ["9", "4", "2", "1"]);
  assert.match(text, /^sentinel_key_index_lag\{topic="a",partition="0"\} 2\n.+partition="1"\} 5\n\n/m);
  assert.match(text, /^sentinel_key_index_lags_omitted 0$/m);
});

test("renderMetrics() omits mean latencies until there is a sample", () => {
  const text = renderMetrics(new FakeBroker(), EXTRA);
  assert.equal(text.includes("latency_ms"), false);
  assert.equal(text.includes("sentinel_partition_lag"), false);
});

test("renderMetrics() renders cumulative histograms in seconds, ending with +Inf", () => {
  const broker = new FakeBroker();
  for (const ms of [0.05, 1, 3, 20_000]) broker.fetchLatency.record(ms);
  const lines = renderMetrics(broker, EXTRA).split("\n").filter((line) =>
    line.startsWith("sentinel_fetch_duration_seconds")
  );
  assert.equal(lines[0], 'sentinel_fetch_duration_seconds_bucket{le="0.0001"} 1');
  assert.ok(lines.includes('sentinel_fetch_duration_seconds_bucket{le="0.001"} 2'));
  assert.ok(lines.includes('sentinel_fetch_duration_seconds_bucket{le="0.005"} 3'));
  assert.ok(lines.includes('sentinel_fetch_duration_seconds_bucket{le="10"} 3'));
  assert.ok(lines.includes('sentinel_fetch_duration_seconds_bucket{le="+Inf"} 4'));
  assert.ok(lines.includes("sentinel_fetch_duration_seconds_sum 20.00405"));
  assert.equal(lines.at(-1), "sentinel_fetch_duration_seconds_count 4");
});

test("renderMetrics() reports each partition's log start offset, high watermark and size", async () => {
  const broker = new FakeBroker();
  await broker.createTopic("orders", { partitions: 2 });
  const batch = buildRecordBatch([{ key: null, value: null, headers: [] }], { nowMs: 1 });
  broker.append("orders", 1, batch);
  const text = renderMetrics(broker, EXTRA);
  assert.match(text, /^sentinel_partition_log_start_offset\{topic="orders",partition="1"\} 0$/m);
  assert.match(text, /^sentinel_partition_high_watermark\{topic="orders",partition="1"\} 1$/m);
  assert.match(
    text,
    new RegExp(`^sentinel_partition_size_bytes\\{topic="orders",partition="1"\\} ${batch.sizeBytes}$`, "m"),
  );
});

test("renderMetrics() omits and counts partitions beyond METRICS_PARTITIONS_MAX", async () => {
  const broker = new FakeBroker();
  await broker.createTopic("a", { partitions: METRICS_PARTITIONS_MAX - 1 });
  assert.match(renderMetrics(broker, EXTRA), /^sentinel_partitions_omitted 0$/m);
  await broker.createTopic("b", { partitions: 1 });
  assert.match(renderMetrics(broker, EXTRA), /^sentinel_partitions_omitted 0$/m);
  await broker.createTopic("c", { partitions: 2 });
  const text = renderMetrics(broker, EXTRA);
  assert.match(text, /^sentinel_partitions_omitted 2$/m);
  assert.equal(text.includes('topic="c"'), false);
});

test("escapeLabelValue() prevents a label value from terminating its quotes or line", () => {
  assert.equal(escapeLabelValue('a"b\\c\nd'), 'a\\"b\\\\c\\nd');
  const broker = new FakeBroker();
  broker.topics.set('x"} 1\n# evil', {
    name: "",
    config: {},
    partitions: [{ batches: [], logStart: 0, highWatermark: 0 }],
  });
  for (const line of renderMetrics(broker, EXTRA).split("\n")) {
    assert.match(line, /^(|# (HELP|TYPE) \S+ .+|[a-z_]+(\{([a-z]+="([^"\\\n]|\\["\\n])*",?)+\})? [0-9.eE+-]+)$/);
  }
});

test("renderMetrics() renders each family's header once and ends each family with a blank line", async () => {
  const broker = new FakeBroker();
  await broker.createTopic("orders", { partitions: 3 });
  broker.fetchLatency.record(1);
  broker.indexes = [{ topic: "orders", partition: 0, appliedOffset: 0, highWatermark: 0 }];
  const text = renderMetrics(broker, { ...EXTRA, httpRequestsInFlight: 1, httpLongPolls: 0 });
  const families = text.trimEnd().split("\n\n");
  const names = families.map((family) => /^# HELP (\S+) .+\n# TYPE \1 (counter|gauge|histogram)\n/.exec(family)?.[1]);
  assert.equal(names.includes(undefined), false);
  assert.equal(new Set(names).size, names.length);
  assert.ok(text.endsWith("\n\n"));
});

test("readGroupLags() stops at metricsLagSeriesMax and reports the number of omitted rows", async () => {
  const broker = new FakeBroker();
  let visited = 0;
  const lag = { groupId: "g", topic: "t", offset: 0, end: 0, lag: 0, advancedMs: 0 };
  const groups: GroupsApi = {
    ...NO_GROUPS,
    *ownLags() {
      for (let partition = 0; partition < 3 * LIMITS.metricsLagSeriesMax; partition += 1) {
        visited += 1;
        yield { ...lag, partition };
      }
    },
    ownOffsetCount: 3 * LIMITS.metricsLagSeriesMax,
    lagsMs: async (lags) => lags.map(() => 0),
  };
  const { rows, omitted } = await readGroupLags(Object.assign(broker, { groups }));
  assert.equal(rows.length, LIMITS.metricsLagSeriesMax);
  assert.equal(omitted, 2 * LIMITS.metricsLagSeriesMax);
  assert.equal(visited, LIMITS.metricsLagSeriesMax + 1);
});
