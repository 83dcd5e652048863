/**
 * Checks Kafka's ConsumerGroupCommand: listing and describing groups, resetting offsets, and deleting offsets and
 * groups.
 */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import process from "node:process";
import { ROOT } from "../../tools/paths.mjs";
import { ensure, equal, freshName, numbered, until } from "../clients/checks.mjs";

const TOOLS = "org.apache.kafka.tools";
const COMMAND = `${TOOLS}.consumer.group.ConsumerGroupCommand`;
const RECORDS = 300;
const PARTITIONS = 3;

export const linesOf = (text) => text.split("\n").filter((line) => line !== "");

/**
 * Parses a table printed by the tool into one object per row. Column widths vary with the content. A missing cell is
 * "".
 */
function rowsOf(text) {
  const lines = linesOf(text);
  const at = lines.findIndex((line) => /^(?:GROUP|TOPIC)\s/.test(line));
  if (at < 0) return [];
  const names = lines[at].trim().split(/\s+/);
  return lines.slice(at + 1).map((line) => {
    const cells = line.trim().split(/\s+/);
    return Object.fromEntries(names.map((name, column) => [name, cells[column] ?? ""]));
  });
}

/** The fixture for one run: topics with known records, a group that has consumed them, and the tool. */
class GroupTools {
  topic = freshName("tools-group");
  other = freshName("tools-other");
  group = freshName("tools-group");
  #tool;
  #at;

  constructor(tool, at) {
    this.#tool = tool;
    this.#at = at;
  }

  command(args) {
    return this.#tool(COMMAND, [...this.#at, ...args]);
  }

  /**
   * Runs a command that must fail and returns its output. The exit code is ignored, because the tool exits with 0 on
   * some errors.
   */
  async expectFailure(args) {
    const text = await this.command(args).catch(({ message }) => message);
    ensure(/Error|does not exist|failed/i.test(text), `${args.join(" ")} unexpectedly succeeded: ${text}`);
    return text;
  }

  async create() {
    for (const topic of [this.topic, this.other]) {
      const args = ["--create", "--topic", topic, "--partitions", String(PARTITIONS)];
      await this.#tool("TopicCommand", [...this.#at, ...args]);
      const input = numbered(RECORDS).map((value, index) => `k${index}:${value}\n`).join("");
      const keyed = ["--reader-property", "parse.key=true", "--reader-property", "key.separator=:"];
      await this.#tool("ConsoleProducer", [...this.#at, "--topic", topic, ...keyed], { input });
      const read = ["--topic", topic, "--group", this.group, "--from-beginning", "--max-messages", String(RECORDS)];
      await this.#tool(`${TOOLS}.consumer.ConsoleConsumer`, [...this.#at, ...read, "--timeout-ms", "20000"]);
    }
  }

  /** Returns the tool's rows for the partitions of `topic` in which the group has committed offsets. */
  async offsets(topic = this.topic) {
    const rows = rowsOf(await this.command(["--describe", "--group", this.group, "--offsets"]));
    return rows.filter(({ TOPIC }) => TOPIC === topic)
      .sort((left, right) => Number(left.PARTITION) - Number(right.PARTITION));
  }

  /** The sum of a column over the partitions. */
  async sum(column, topic = this.topic) {
    return (await this.offsets(topic)).reduce((total, row) => total + Number(row[column]), 0);
  }

  /** Resets the offsets and returns the new offsets that the tool reports, by partition. */
  async reset(how, { scope = this.topic, mode = "--execute" } = {}) {
    const text = await this.command(["--reset-offsets", "--group", this.group, "--topic", scope, ...how, mode]);
    const rows = rowsOf(text).filter(({ GROUP, TOPIC }) => GROUP === this.group && TOPIC === this.topic);
    return Object.fromEntries(rows.map((row) => [row.PARTITION, Number(row["NEW-OFFSET"])]).sort());
  }

  /** Returns the committed offsets, in the same format as `reset`. */
  async current() {
    return Object.fromEntries((await this.offsets()).map((row) => [row.PARTITION, Number(row["CURRENT-OFFSET"])]));
  }
}

const total = (offsets) => Object.values(offsets).reduce((sum, offset) => sum + offset, 0);

export async function groupCommandChecks(check, tool, at, address) {
  const groups = new GroupTools(tool, at);
  await groups.create();
  await check("group", "ConsumerGroupCommand: all variants of --list and --describe", () => describeEmpty(groups));
  await check("group", "ConsumerGroupCommand: every --reset-offsets strategy", () => resetWithEachStrategy(groups));
  await check("group", "ConsumerGroupCommand: a group with an active member", () => withMember(groups, address));
  await check("group", "ConsumerGroupCommand: --delete-offsets and --delete", () => deleteAll(groups));
}

async function describeEmpty(groups) {
  const { group } = groups;
  ensure(linesOf(await groups.command(["--list"])).includes(group), "not listed");
  for (const [column, value] of [["STATE", "Empty"], ["TYPE", "Classic"]]) {
    const rows = rowsOf(await groups.command(["--list", `--${column.toLowerCase()}`]));
    equal(rows.find(({ GROUP }) => GROUP === group)?.[column], value, column);
  }
  equal(await groups.sum("CURRENT-OFFSET"), RECORDS, "offsets");
  equal(await groups.sum("LOG-END-OFFSET"), RECORDS, "ends");
  equal(await groups.sum("LAG"), 0, "lag");
  const [state] = rowsOf(await groups.command(["--describe", "--group", group, "--state", "--verbose"]));
  equal(state?.GROUP, group, "the row of --state");
  ensure(Object.values(state).includes("Empty"), `the state: ${JSON.stringify(state)}`);
  equal(rowsOf(await groups.command(["--describe", "--group", group, "--members", "--verbose"])), [], "members");
  const missing = await groups.expectFailure(["--describe", "--group", `${group}-none`]);
  ensure(missing.includes("GroupIdNotFoundException"), `unknown group: ${missing}`);
}

async function resetWithEachStrategy(groups) {
  const zero = { 0: 0, 1: 0, 2: 0 };
  const ends = await groups.current();
  // A dry run reports the new offsets without committing them.
  equal(await groups.reset(["--to-earliest"], { mode: "--dry-run" }), zero, "--dry-run");
  equal(await groups.current(), ends, "after --dry-run");
  const resets = [
    [["--to-earliest"], zero],
    [["--to-latest"], ends],
    [["--shift-by", "-7"], Object.fromEntries(Object.entries(ends).map(([at, end]) => [at, end - 7]))],
    [["--shift-by", "3"], Object.fromEntries(Object.entries(ends).map(([at, end]) => [at, end - 4]))],
    [["--shift-by", "-1000000"], zero],
    [["--to-offset", "5"], { 0: 5, 1: 5, 2: 5 }],
    [["--to-offset", "1000000"], ends],
    // All records are less than a day old, and none is newer than now or the year 2100.
    [["--by-duration", "P1D"], zero],
    [["--by-duration", "PT0S"], ends],
    [["--to-datetime", "2000-01-01T00:00:00.000"], zero],
    [["--to-datetime", "2100-01-01T00:00:00.000"], ends],
    [["--to-current"], ends],
  ];
  for (const [how, expected] of resets) {
    equal(await groups.reset(how), expected, how.join(" "));
    equal(await groups.current(), expected, `described after ${how.join(" ")}`);
  }
  // Resetting one partition leaves the others unchanged.
  await groups.reset(["--to-earliest"], { scope: `${groups.topic}:1` });
  equal(await groups.current(), { ...ends, 1: 0 }, "one partition");
  equal(await groups.sum("LAG"), ends[1], "lag after resetting one partition");
  equal(await groups.sum("LAG", groups.other), 0, "the other topic's lag");
  const file = await groups.command([
    ...["--reset-offsets", "--group", groups.group, "--topic", groups.topic, "--to-latest", "--export"],
  ]);
  ensure(linesOf(file).some((line) => /^"?tools-group\S*"?,0,\d+$/.test(line)), `--export: ${file}`);
  await groups.reset(["--to-earliest"]);
  equal(await groups.sum("LAG"), total(ends), "final lag");
}

/** Checks that an active member's assignment is shown, and that its group and offsets cannot be reset or deleted. */
async function withMember(groups, address) {
  const { group, topic } = groups;
  const program = join(ROOT, "test/clients/group_member.mjs");
  const member = spawn(process.execPath, [program, address, topic, group], { stdio: ["ignore", "pipe", "pipe"] });
  let lines = "";
  member.stdout.on("data", (chunk) => lines += chunk);
  const exited = once(member, "exit");
  try {
    await until(
      () => linesOf(lines).length >= RECORDS,
      () => `${linesOf(lines).length} of ${RECORDS} records are read`,
    );
    const [state] = rowsOf(await groups.command(["--describe", "--group", group, "--state", "--verbose"]));
    ensure(Object.values(state).includes("Stable") && Object.values(state).includes("range"), JSON.stringify(state));
    const [one, ...others] = rowsOf(await groups.command(["--describe", "--group", group, "--members", "--verbose"]));
    equal(others, [], "other members");
    equal([one["CLIENT-ID"], one["#PARTITIONS"]], ["group-member", String(PARTITIONS)], "the member");
    equal(one["CURRENT-ASSIGNMENT"], `${topic}:0,1,2`, "the member's assignment");
    for (const row of await groups.offsets()) {
      equal([row["CONSUMER-ID"], row["CLIENT-ID"]], [one["CONSUMER-ID"], "group-member"], "partition owner");
    }
    const toEarliest = ["--reset-offsets", "--group", group, "--topic", topic, "--to-earliest", "--execute"];
    const resetOutput = await groups.expectFailure(toEarliest);
    ensure(/inactive.*Stable/.test(resetOutput), `--reset-offsets: ${resetOutput}`);
    const deleted = await groups.expectFailure(["--delete", "--group", group]);
    ensure(deleted.includes("GroupNotEmptyException"), `--delete: ${deleted}`);
    const subscribed = await groups.expectFailure(["--delete-offsets", "--group", group, "--topic", topic]);
    ensure(/subscribed/.test(subscribed), `--delete-offsets: ${subscribed}`);
  } finally {
    member.kill("SIGTERM");
    await exited;
  }
  equal(await groups.sum("LAG"), 0, "lag after the member left");
}

async function deleteAll(groups) {
  const { group, topic, other } = groups;
  const deleted = await groups.command(["--delete-offsets", "--group", group, "--topic", topic]);
  equal(rowsOf(deleted).map(({ STATUS }) => STATUS), ["Successful", "Successful", "Successful"], "--delete-offsets");
  equal((await groups.offsets()).length, 0, "remaining offsets");
  equal(await groups.sum("CURRENT-OFFSET", other), RECORDS, "the other topic's offsets");
  const text = await groups.command(["--delete", "--group", group]);
  ensure(text.includes("Deletion of requested consumer groups"), text);
  ensure(!linesOf(await groups.command(["--list"])).includes(group), "still listed");
  ensure(
    (await groups.expectFailure(["--delete", "--group", group])).includes("GroupIdNotFoundException"),
    "deleting the group again did not fail with GroupIdNotFoundException",
  );
}
