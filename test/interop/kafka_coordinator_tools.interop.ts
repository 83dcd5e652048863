/**
 * Verifies that `kafka-transactions` and, for a KIP-848 group, `kafka-consumer-groups` print the same results against
 * Sentinel as against Apache Kafka, except for three documented differences.
 */
import { join } from "node:path";
import { setTimeout as pause } from "node:timers/promises";
import { startKafkaForTest } from "../../bench/peers/kafka.ts";
import { ROOT } from "../../tools/paths.mjs";
import { startBroker } from "../clients/broker_process.mjs";
import { ensure } from "../clients/checks.mjs";
import { HANG_MS_MAX } from "../test_timeout.ts";
import { check, runChecks } from "./counted_checks.mjs";
import { compileJava, kafkaClassPath } from "./kafka_libraries.mjs";
import { cacheDirectory } from "./suite.mjs";
import { compileToolRunner, ToolRunner, TOOLS } from "./tool_runner.mjs";

const CLASSES: Readonly<Record<string, string>> = {
  "kafka-transactions": `${TOOLS}.TransactionsCommand`,
  "kafka-consumer-groups": `${TOOLS}.consumer.group.ConsumerGroupCommand`,
  "kafka-groups": `${TOOLS}.GroupsCommand`,
  "fixture": "interop.ToolFixture",
};

/** A documented difference: text in Kafka's output, and what Sentinel prints instead. */
type Difference = readonly [kafka: string, sentinel: string];

/** Sentinel shows the epoch and sequence of a producer's last batch, because markers do not change its producer state. */
const AFTER_MARKER: Difference = ["* 1 0 -1 * None", "* 0 -1 0 * None"];
/** Sentinel does not fence markers by the coordinator's epoch. */
const COORDINATOR_EPOCH: Difference = ["* 0 0 0 * None", "* 0 -1 0 * None"];
/** Sentinel's group epoch rises only with a new assignment. */
const GROUP_EPOCH: Difference = ["Empty 3 2", "Empty 2 2"];

/** Each command, and a pattern that Kafka's output must match, so that two equal failures do not pass. */
const STEPS: readonly (readonly [command: string, expected: RegExp, difference?: Difference])[] = [
  ["kafka-transactions list", /aborted .* CompleteAbort\ncommitted .* CompleteCommit\nopen .* Ongoing/],
  ["kafka-transactions list --transactional-id-pattern .*ted", /CompleteCommit\nterminated .* Ongoing$/],
  ["kafka-transactions describe --transactional-id open", /Ongoing 900000 .* orders-1/],
  ["kafka-transactions describe --transactional-id unused", /Empty/],
  ["kafka-transactions describe --transactional-id committed", /CompleteCommit/],
  ["kafka-transactions describe --transactional-id missing", /^exit code 1/],
  ["kafka-transactions describe-producers --topic orders --partition 0", / 4$/m, AFTER_MARKER],
  ["kafka-transactions find-hanging --broker-id 1 --max-transaction-timeout 0", /^exit code 0\nTopic .*$/],
  ["kafka-transactions forceTerminateTransaction --transactionalId terminated", /^exit code 0/],
  ["kafka-transactions abort --topic orders --partition 1 --start-offset 0", /^exit code 0/],
  ["kafka-transactions abort --topic orders --partition 1 --start-offset 0", /^exit code 1/],
  ["kafka-transactions describe-producers --topic orders --partition 1", /None/, COORDINATOR_EPOCH],
  ["kafka-groups --list", /billing Consumer consumer/],
  ["kafka-consumer-groups --list --type --state", /billing Consumer Stable/],
  ["kafka-consumer-groups --list --type classic", /TYPE$/],
  ["kafka-consumer-groups --describe --group billing --state --verbose", /uniform Stable/],
  ["kafka-consumer-groups --describe --group billing --members --verbose", /static .* orders:0,1/],
  ["kafka-consumer-groups --describe --group billing --offsets", /billing orders 1 1 2 1/],
  ["kafka-consumer-groups --reset-offsets --group billing --topic orders --to-earliest --execute", /inactive/],
  ["kafka-consumer-groups --delete-offsets --group billing --topic orders", /subscribed/],
  ["kafka-consumer-groups --delete --group billing", /GroupNotEmptyException/],
  ["fixture leave", /^exit code 0/],
  ["kafka-consumer-groups --describe --group billing --state --verbose", /Empty/, GROUP_EPOCH],
  ["kafka-consumer-groups --reset-offsets --group billing --topic orders --to-earliest --execute", /orders 1 0/],
  ["kafka-consumer-groups --delete-offsets --group billing --topic orders:0", /Successful/],
  ["kafka-consumer-groups --describe --group billing --offsets", /billing orders 1 0 2 2/],
  ["kafka-consumer-groups --delete --group billing", /successful/],
  ["kafka-consumer-groups --describe --group billing", /GroupIdNotFoundException/],
];

/** Columns whose values depend on the broker's choice of ids or on the time. */
const VARIABLE_COLUMNS = ["ProducerId", "LastTimestamp", "CONSUMER-ID", "TransactionDurationMs"];

/** Removes stack traces, padding and variable values, and sorts the rows of a table. */
function normalize(text: string): string {
  const lines = text.split("\n").filter((line) => line.trim() !== "" && !/^\s+(at|\.\.\.) /.test(line));
  const rows = lines.map((line) => line.trim().replace(/127\.0\.0\.1:\d+/g, "ADDRESS").split(/\s+/));
  const headerAt = rows.findIndex((row) => row.some((cell) => /^(GROUP|TOPIC|ProducerId)$/.test(cell)));
  const isVariable = (column: number): boolean => VARIABLE_COLUMNS.includes(rows[headerAt]?.[column] ?? "");
  const body = rows.slice(headerAt + 1).map((row) =>
    row.map((cell, column) => isVariable(column) && /\w\w|\d/.test(cell) && cell !== "None" ? "*" : cell)
      .join(" ").replace(/\b\d{13}\b/g, "TIME")
  );
  return [...rows.slice(0, headerAt + 1).map((row) => row.join(" ")), ...body.sort()].join("\n");
}

async function run(runner: ToolRunner, address: string, command: string): Promise<string> {
  const [tool, ...args] = command.split(" ") as [string, ...string[]];
  const server = tool === "fixture" ? [address] : ["--bootstrap-server", address];
  const { code, out, errors } = await runner.execute(CLASSES[tool]!, [...server, ...args]);
  return [`exit code ${code}`, normalize(out), normalize(errors)].filter((text) => text !== "").join("\n");
}

/** Runs all steps. Markers are written in the background, so it first waits until the transactions are complete. */
async function transcript(runner: ToolRunner, address: string): Promise<string[]> {
  await runner.run(CLASSES["fixture"]!, [address, "start"]);
  const endMs = performance.now() + HANG_MS_MAX;
  while (/Prepare/.test(await run(runner, address, "kafka-transactions list")) && performance.now() < endMs) {
    await pause(100);
  }
  const outputs: string[] = [];
  for (const [command] of STEPS) outputs.push(await run(runner, address, command));
  return outputs;
}

await runChecks(async () => {
  const cache = cacheDirectory();
  const fixture = join(ROOT, "test/interop/programs/ToolFixture.java");
  const classPath = compileJava(cache, compileToolRunner(cache, kafkaClassPath(cache)), fixture);
  const fewPartitions = { "offsets.topic.num.partitions": "1", "transaction.state.log.num.partitions": "1" };
  await using kafka = await startKafkaForTest(cache, fewPartitions);
  const sentinel = await startBroker("bun");
  const runner = new ToolRunner(classPath);
  try {
    const theirs = await transcript(runner, `${kafka.host}:${kafka.port}`);
    const ours = await transcript(runner, sentinel.address);
    for (const [at, [command, expected, difference]] of STEPS.entries()) {
      await check(command, () => {
        const outputs = `Kafka:\n${theirs[at]}\nSentinel:\n${ours[at]}`;
        ensure(expected.test(theirs[at]!), `Kafka's output does not match ${expected}. ${outputs}`);
        ensure(ours[at] === (difference ? theirs[at]!.replaceAll(...difference) : theirs[at]), outputs);
        ensure(difference === undefined || ours[at] !== theirs[at], "the listed difference no longer occurs");
      });
    }
  } finally {
    runner.stop();
    await sentinel.stop();
  }
});
