/** Generates `docs/kafka-clients.md` from the latest results of the Kafka client test suites. */
import { existsSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { ROOT } from "./paths.mjs";

const RESULTS = join(ROOT, ".interop", "clients");
const PAGE = join(ROOT, "docs", "kafka-clients.md");
/** The capabilities that the suites report, in column order. */
const COLUMNS = [
  "produce",
  "codecs",
  "headers",
  "idempotent",
  "transactional",
  "read_committed",
  "offsets by time",
  "group",
  "rebalance",
  "KIP-848",
  "admin",
  "TLS",
  "mutual TLS",
  "PLAIN over TLS",
  "SCRAM",
  "ACL denied",
  "quota",
  "files",
];

const INTRODUCTION = `# Tested Kafka clients

Sentinel is tested with the Kafka clients and tools below. The same test suites also pass against Apache Kafka 4.3.1.
For the supported APIs, see [Kafka compatibility](kafka.md).

## Results

Each cell shows the number of checks that passed, out of those that ran. A dash means that the client lacks the feature,
or that the suite does not test it. Some columns need an explanation:

- **transactional**: commits, aborts, transactional offset commits and fencing.
- **rebalance**: members join and leave a group while a producer writes, and no record is missed.
- **KIP-848**: groups with \`group.protocol=consumer\`. The two previous columns use the classic protocol.
- **ACL denied**: the client runs as a user without write permission.
- **quota**: the client runs as a user with a byte rate quota.
- **files**: Kafka's \`DumpLogSegments\` tool reads the segment files that the test produced.
`;

const REGENERATION = `## Regenerating this page

This page is generated from the latest test results:

\`\`\`sh
npm run test:deep                  # JavaScript clients (test/clients/), against in-memory brokers
npm run test:interop               # all other clients (test/interop/)
npm run test:interop -- --table    # writes this page
\`\`\`

To run a suite against Apache Kafka instead of Sentinel, set \`SENTINEL_KAFKA_PEER=HOST:PORT\`.
`;

/** Writes the page and returns the process exit code. */
export function writeClientTable() {
  const results = existsSync(RESULTS) ? readdirSync(RESULTS).sort().map((file) => readResult(file)) : [];
  if (results.length === 0) {
    console.error("No client test results found. Run npm run test:deep and npm run test:interop first");
    return 1;
  }
  writeFileSync(PAGE, `${INTRODUCTION}\n${clientTable(results)}${notes(results)}\n${REGENERATION}`);
  return 0;
}

function readResult(file) {
  return JSON.parse(readFileSync(join(RESULTS, file), "utf8"));
}

/** Renders a Markdown table with one row per client, padded in the same way as by `deno fmt`. */
export function clientTable(results) {
  const rows = [["client", "version", ...COLUMNS], ...mergeByClient(results).map(rowOf)];
  const widths = rows[0].map((_, column) => Math.max(...rows.map((row) => row[column].length)));
  const line = (cells) => `| ${cells.map((cell, column) => cell.padEnd(widths[column])).join(" | ")} |`;
  return `${[line(rows[0]), line(widths.map((width) => "-".repeat(width))), ...rows.slice(1).map(line)].join("\n")}\n`;
}

/** Merges each client's results, because separate suites test TLS and authentication. */
function mergeByClient(results) {
  const byName = new Map();
  for (const { name, version, checks } of results) {
    const before = byName.get(name) ?? { name, version: "", checks: [] };
    byName.set(name, { name, version: before.version || version, checks: [...before.checks, ...checks] });
  }
  return [...byName.values()];
}

function rowOf({ name, version, checks }) {
  const cells = COLUMNS.map((column) => {
    const executed = checks.filter(({ capability, result }) => capability === column && result !== "none");
    if (executed.length === 0) return "–";
    return `${executed.filter(({ result }) => result === "ok").length}/${executed.length}`;
  });
  return [name, version, ...cells];
}

/** Renders the lists of skipped and failed checks. */
function notes(results) {
  const linesWithResult = (wanted) => {
    const lines = results.flatMap(({ name, checks }) =>
      checks.filter(({ result }) => result === wanted).map((check) => noteLine(name, check))
    );
    return [...new Set(lines)];
  };
  const sections = [["Skipped checks", linesWithResult("none")], ["Failed checks", linesWithResult("failed")]];
  return sections.filter(([, lines]) => lines.length > 0).map(([title, lines]) =>
    `\n## ${title}\n\n${lines.join("\n")}\n`
  )
    .join("");
}

/** A skipped or failed check's text has the form `WHAT: REASON`. */
function noteLine(client, { capability, text }) {
  const [what, ...reason] = text.split(": ");
  return `- **${client}**, ${capability} (${what}): ${reason.join(": ")}`;
}
