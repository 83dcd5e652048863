/** Generates `bench/RESULTS.md` and `bench/charts/` from the results in `bench/results.jsonl`. */
import { mkdir, readFile, writeFile } from "node:fs/promises";
import { ROOT } from "../runtime.ts";
import { barChartSvg, type BarGroup } from "./bar_chart.ts";
import {
  findResult,
  formatValue,
  type MeasuredCase,
  measuredCase,
  type Outcome,
  SINGLE_RUN_MARGIN,
  type Verdict,
} from "./comparison.ts";
import { bulletList, paragraph, table } from "./markdown.ts";
import { type Question, QUESTIONS, SUMMARY_CASES } from "./questions.ts";
import { formatResults, mergeResults, parseResults, type RecordedResult } from "./results_file.ts";

export const RESULTS_PATH = `${ROOT}bench/results.jsonl`;

interface Section {
  readonly question: Question;
  readonly cases: readonly MeasuredCase[];
}

/** Merges a file that `--out` wrote into `bench/results.jsonl`, and regenerates the page and the charts. */
export async function updateResultsPage(freshPath: string): Promise<void> {
  const read = async (path: string) => parseResults(await readFile(path, "utf8"));
  const merged = formatResults(mergeResults(await read(RESULTS_PATH), await read(freshPath)));
  // Render from the rounded values that are stored, and before writing, so that a missing figure changes no file.
  const files = renderResults(parseResults(merged));
  await writeFile(RESULTS_PATH, merged);
  await mkdir(`${ROOT}bench/charts`, { recursive: true });
  for (const [path, text] of files) await writeFile(`${ROOT}bench/${path}`, text);
}

/** Returns the content of each generated file, keyed by its path relative to `bench/`. */
export function renderResults(results: readonly RecordedResult[]): Map<string, string> {
  const sections = QUESTIONS.map((question) => {
    return { question, cases: question.cases.map((wanted) => measuredCase(results, wanted)) };
  });
  const blocks = [
    ...introduction(sections),
    ...sections.flatMap((section) => sectionBlocks(section, results)),
    ...method(sections),
  ];
  const summary = SUMMARY_CASES.map((wanted) => measuredCase(results, wanted));
  return new Map([
    ["RESULTS.md", `${blocks.join("\n\n")}\n`],
    ["charts/summary.svg", chart("Sentinel compared with Apache Kafka and NATS JetStream", summary, 2, false)],
    ...sections.map(({ question: { id, title, hasSharedScale }, cases }) =>
      [`charts/${id}.svg`, chart(title, cases, 1, hasSharedScale)] as const
    ),
  ]);
}

function chart(title: string, cases: readonly MeasuredCase[], columns: number, hasSharedScale: boolean): string {
  const largest = (some: readonly MeasuredCase[]) =>
    Math.max(...some.flatMap(({ result, outcomes }) => [result, ...outcomes].map(({ value }) => value)));
  const bar = (label: string, value: number) => ({ label, value, text: formatValue(value) });
  const groups = cases.map((measured): BarGroup => ({
    title: measured.label,
    subtitle: `${measured.metric.unit}, ${measured.metric.better} is better`,
    bars: [
      bar(measured.lineup.subject, measured.result.value),
      ...measured.outcomes.map(({ alternative, value }) => bar(alternative, value)),
    ],
    scaleMax: largest(hasSharedScale ? cases : [measured]),
  }));
  const hasDefaults = cases.some(({ outcomes }) => outcomes.length > 1);
  const footer = [
    `All processes on one machine (${distinct(cases.map(({ result }) => result.machine)).join("; ")}).`,
    ...(hasDefaults ? ["“default” acknowledges writes before fsync."] : []),
  ].join(" ");
  return barChartSvg({ title, columns, groups, footer });
}

function introduction(sections: readonly Section[]): string[] {
  const rows = sections.flatMap(({ question, cases }) => {
    const link = `[${question.title}](#${question.title.toLowerCase().replaceAll(" ", "-")})`;
    // The overview counts comparisons with other products only, so it omits upper bounds and Sentinel's own engines.
    const outcomes = cases.filter(({ lineup }) => !lineup.isInternal).flatMap((measured) => measured.outcomes);
    return [...Map.groupBy(outcomes, ({ alternative }) => alternative)].map(([alternative, some], index) => {
      const count = (wanted: Verdict) => String(some.filter(({ verdict }) => verdict === wanted).length);
      return [index === 0 ? link : "", alternative, count("ahead"), count("no clear difference"), count("behind")];
    });
  });
  return [
    "<!-- deno-fmt-ignore-file -->\n<!-- Generated from results.jsonl by the code in bench/page/. Do not edit. -->",
    "# Benchmarks",
    paragraph(`This page compares Sentinel with Apache Kafka, NATS JetStream and Redis Streams. Each comparison ran both
      sides on the same small machine in the same run, so rely on the ratios more than on the absolute numbers.`),
    paragraph(`By default, Sentinel acknowledges a write only after fsync, while Kafka and NATS acknowledge it earlier.
      They therefore appear twice: with their defaults, and configured to fsync. [Method](#method) lists the settings.`),
    "![Summary of the results below](charts/summary.svg)",
    "The table counts the cases on this page in which Sentinel is ahead of or behind another system.",
    table(["Benchmark", "Compared with", "Ahead", "No clear difference", "Behind"], rows, (column) => column > 1),
  ];
}

function sectionBlocks({ question, cases }: Section, results: readonly RecordedResult[]): string[] {
  const workloads = distinct(cases.map(({ workload }) => workload));
  const remarks = distinct(cases.flatMap(({ result }) => result.remark ?? []));
  const measuredAt = distinct(cases.map(({ result }) => `\`${result.commit}\` (${result.date})`));
  return [
    `## ${question.title}`,
    paragraph(question.setup),
    `![Bar chart of the values in the table below](charts/${question.id}.svg)`,
    ...[...Map.groupBy(cases, ({ lineup }) => lineup).values()].map(caseTable),
    ...losses(cases),
    paragraph(question.notes((workload, figure) => formatValue(findResult(results, workload, figure).value))),
    paragraph(`Measured at commit ${measuredAt.join(" and ")}. ${remarks.join(" ")} To reproduce:`),
    shell([`npm run bench -- ${workloads.join(" ")}`]),
  ];
}

/** Formats cases that have the same lineup. */
function caseTable(cases: readonly MeasuredCase[]): string {
  const { subject, alternatives } = cases[0]!.lineup;
  const labels = alternatives.map(({ label }) => label);
  const ratioTitles = labels.map((label) => labels.length === 1 ? "Ratio" : `Ratio to ${label}`);
  const rows = cases.map(({ label, metric, result, outcomes }) => [
    `${label} (${metric.unit})`,
    ...[result, ...outcomes].map(({ value }) => formatValue(value)),
    ...outcomes.map(ratioCell),
  ]);
  return table(["Case", subject, ...labels, ...ratioTitles], rows, (column) => column > 0);
}

function ratioCell({ ratio, range, verdict }: Outcome): string {
  const spread = range === null ? "one run" : range.map(formatRatio).join("–");
  return `${verdict === "behind" ? `**${formatRatio(ratio)}**` : formatRatio(ratio)} (${spread})`;
}

function formatRatio(ratio: number): string {
  return ratio.toFixed(ratio >= 10 ? 1 : ratio >= 0.1 ? 2 : 3);
}

/** Lists the cases in which Sentinel is behind another product. */
function losses(cases: readonly MeasuredCase[]): string[] {
  const items = cases.filter(({ lineup }) => !lineup.isInternal).flatMap(({ label, metric, outcomes }) =>
    outcomes.filter(({ verdict }) => verdict === "behind").map(({ alternative, ratio }) =>
      metric.better === "higher"
        ? `${label}: ${alternative} has ${(1 / ratio).toFixed(1)} times Sentinel's throughput.`
        : `${label}: Sentinel's value is ${ratio.toFixed(1)} times that of ${alternative}.`
    )
  );
  return items.length === 0 ? [] : ["Where Sentinel loses:", bulletList(items)];
}

function method(sections: readonly Section[]): string[] {
  const results = sections.flatMap(({ cases }) => cases.map(({ result }) => result));
  const runs = [...Map.groupBy(results, ({ commit, date, runtime }) => `${commit} ${date} ${runtime}`).values()];
  const workloadsOf = (some: readonly RecordedResult[]) => distinct(some.map(({ workload }) => workload));
  const listed = (of: (result: RecordedResult) => string | undefined) =>
    distinct(results.flatMap((result) => of(result) ?? [])).join("; ");
  return [
    "## Method",
    bulletList([
      `**Machine:** ${listed(({ machine }) => machine)}. All servers and clients run on it and connect over loopback.`,
      `**Environment:** ${listed(({ environment }) => environment)}.`,
      `**Versions:** Apache Kafka 4.3.1 in KRaft mode, confluent-kafka-python 2.16.1 (librdkafka) and
        ${listed(({ beside }) => beside?.match(/^NATS [\d.]+/)?.[0])}. Sentinel runs from its TypeScript source.`,
      `**Rounds:** The systems run alternately. After one warm-up round, each value is the median of three to seven
        rounds, unless the table shows "one run".`,
      `**Ratios:** A ratio is the value in the first column divided by the other system's value. The lowest and highest
        ratio of a single round follow in parentheses. A side counts as ahead only if it won every round, or by a factor
        of ${SINGLE_RUN_MARGIN} when there was only one run. Bold marks the cases in which the first column is behind.`,
      `**Limitations:** The rounds last seconds and use no TLS, compression or real network. The results do not show
        sustained disk throughput or how any of the systems scales to more cores.`,
    ]),
    "### Durability settings",
    table(["Label", "Setting", "A write is acknowledged when"], [
      ["Sentinel (fsync)", "`durability=fsync` (the default)", "a majority of the replicas have synced it to disk"],
      ["Kafka (default)", "defaults, `acks=all`", "all in-sync replicas have it in the page cache"],
      ["Kafka (fsync)", "`flush.messages=1`, `acks=all`", "all in-sync replicas have synced it to disk"],
      ["NATS (default)", "file storage, defaults", "a majority of the replicas have it, without waiting for fsync"],
      ["NATS (fsync)", "file storage, `sync_interval: always`", "a majority of the replicas have synced it to disk"],
      ["Redis Streams (fsync)", "`appendfsync always`", "the append-only file has been synced to disk"],
    ]),
    "### When each workload was measured",
    paragraph(`A workload keeps its results until it is run again, so the sections can come from different commits.
      Results from an earlier commit were carried over and do not reflect later changes. A \`+\` marks a working tree
      with uncommitted changes.`),
    table(
      ["Commit", "Date", "Runtime", "Workloads"],
      runs.map((run) => {
        const { commit, date, runtime } = run[0]!;
        return [`\`${commit}\``, date, runtime, workloadsOf(run).map((name) => `\`${name}\``).join(", ")];
      }),
    ),
    "### Updating this page",
    paragraph(`The workloads need Linux, Java 17 or later, Maven, Python with pip, a C compiler, \`nats-server\` and
      \`redis-server\`. Run any of them on an otherwise idle machine, and then merge the output:`),
    shell([
      `npm run bench -- ${workloadsOf(results).join(" ")} --out run.jsonl`,
      "npm run bench -- --table run.jsonl",
    ]),
    paragraph(`The second command updates [results.jsonl](results.jsonl) and regenerates this page and its charts. That
      file also holds results that are not shown here, including microbenchmarks, the Java producer, TLS, overload and
      Deno. \`npm run bench\` lists all workloads.`),
  ];
}

function shell(commands: readonly string[]): string {
  return ["```sh", ...commands, "```"].join("\n");
}

function distinct(values: readonly string[]): string[] {
  return [...new Set(values)];
}
