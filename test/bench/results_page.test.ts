import assert from "node:assert/strict";
import { readdir, readFile } from "node:fs/promises";
import { test } from "node:test";
import { barChartSvg } from "../../bench/page/bar_chart.ts";
import { verdictOf } from "../../bench/page/comparison.ts";
import { formatResults, mergeResults, parseResults, type RecordedResult } from "../../bench/page/results_file.ts";
import { renderResults, RESULTS_PATH } from "../../bench/page/results_page.ts";
import { ROOT } from "../../bench/runtime.ts";
import { withoutBaseline } from "../../bench/workload.ts";

const STORED = parseResults(await readFile(RESULTS_PATH, "utf8"));

function result(workload: string, figure: string, value: number, runtime = "bun 1.4.4"): RecordedResult {
  const origin = { runtime, commit: "abc1234", machine: "AMD EPYC, 2 cores, linux x64", date: "2026-01-02" };
  return { ...withoutBaseline({ workload, figure, unit: "MB" }, value), ...origin };
}

test("RESULTS.md and the charts are up to date with results.jsonl", async () => {
  const files = renderResults(STORED);
  for (const [path, text] of files) {
    const isCurrent = await readFile(`${ROOT}bench/${path}`, "utf8") === text;
    assert.ok(isCurrent, `bench/${path} is out of date. Run: npm run bench -- --table bench/results.jsonl`);
  }
  const charts = (await readdir(`${ROOT}bench/charts`)).map((name) => `charts/${name}`);
  assert.deepEqual(charts.filter((path) => !files.has(path)), []);
});

test("RESULTS.md names the pinned versions of Kafka and its client", async () => {
  const page = renderResults(STORED).get("RESULTS.md")!.replaceAll(/\s+/g, " ");
  const read = (name: string) => readFile(`${ROOT}bench/peers/${name}`, "utf8");
  const kafka = /kafka_2\.13<\/artifactId>\s*<version>(.+?)</.exec(await read("kafka.pom.xml"))?.[1];
  const client = /CONFLUENT_VERSION = "(.+?)"/.exec(await read("load_tools.ts"))?.[1];
  assert.ok(page.includes(`Apache Kafka ${kafka} `), `The page does not name Kafka ${kafka}`);
  assert.ok(page.includes(`confluent-kafka-python ${client} `), `The page does not name client version ${client}`);
});

test("renderResults() throws when a figure that the page shows is missing", () => {
  const incomplete = STORED.filter(({ figure }) => figure !== "fetch_cold_mb_per_s");
  assert.throws(() => renderResults(incomplete), /needs fetch_cold_mb_per_s of workload kafka-peer/);
});

test("mergeResults() replaces a workload on one runtime and keeps all other results", () => {
  const [otherWorkload, otherRuntime] = [result("tls", "rate", 1), result("soak", "peak", 2, "deno 2.9.6")];
  const stored = [otherWorkload, otherRuntime, result("soak", "peak", 3), result("soak", "removed", 4)];
  const [firstRun, lastRun] = [result("soak", "peak", 5, "bun 1.4.5"), result("soak", "peak", 6, "bun 1.4.5")];
  assert.deepEqual(mergeResults(stored, [firstRun, lastRun]), [lastRun, otherWorkload, otherRuntime]);
});

test("formatResults() rounds to four digits and parseResults() reads its output", () => {
  assert.deepEqual(parseResults(formatResults([result("soak", "peak", 152.71)])), [result("soak", "peak", 152.7)]);
});

test("verdictOf() names a winner only if it won every round or won a single run clearly", () => {
  assert.equal(verdictOf(1.1, [1.05, 1.2], "higher"), "ahead");
  assert.equal(verdictOf(1.1, [1.05, 1.2], "lower"), "behind");
  assert.equal(verdictOf(0.8, [0.7, 0.9], "higher"), "behind");
  assert.equal(verdictOf(1.4, [0.95, 1.5], "higher"), "no clear difference");
  assert.equal(verdictOf(0.9, null, "lower"), "no clear difference");
  assert.equal(verdictOf(0.5, null, "lower"), "ahead");
});

test("barChartSvg() draws bars in proportion to their values and escapes text", () => {
  const bars = [{ label: "a < b & c", value: 100, text: "100" }, { label: "d", value: 50, text: "50" }];
  const groups = [{ title: "Case", subtitle: "ms", bars, scaleMax: 100 }];
  const svg = barChartSvg({ title: "Chart", columns: 1, groups, footer: "" });
  const widthOf = (name: string) => Number(new RegExp(`class="${name}".* width="(\\d+)"`).exec(svg)![1]);
  assert.equal(widthOf("subject"), 2 * widthOf("other"));
  assert.ok(svg.includes(">a &lt; b &amp; c<"));
});
