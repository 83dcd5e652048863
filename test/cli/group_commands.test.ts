/** Tests `groups` and `consume --group` against a real broker. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { startTestBroker } from "../server/any_node.ts";
import { currentPlatform } from "../adapters/current.ts";
import { runCli } from "../../src/cli/main.ts";
import { until } from "../coordinator/group/lease/queue_fixture.ts";
import { cli, noParts } from "./cli_run.ts";
import { FakeTerminal } from "./fake_terminal.ts";
import { deepTest } from "../test_size.ts";

async function open() {
  const platform = currentPlatform({ memory: true });
  const broker = await startTestBroker(platform, { partitions: 2 });
  const run = (...args: string[]) => cli([...args, "-broker", broker.kafka]);
  return { broker, run, [Symbol.asyncDispose]: () => broker.stop() };
}

test("consume --group resumes from the committed offsets", async () => {
  await using opened = await open();
  const { run } = opened;
  await run("produce", "-topic", "t", "-message", "m", "-count", "5", "-partition", "0");
  await run("produce", "-topic", "t", "-message", "n", "-count", "2", "-partition", "1");
  const first = await run("consume", "-topic", "t", "-group", "g", "-max-messages", "3");
  assert.equal(first.code, 0, first.errors);
  assert.match(
    first.out,
    /^Consuming from t \(group g, 2 partitions\)\.\.\.\n-{60}\noffset=0 \| key=\(null\) \| value=m-0\n/,
  );
  assert.match(first.out, /Consumed 3 message\(s\)\n$/);
  const second = await run("consume", "-topic", "t", "-group", "g", "-raw");
  assert.equal(second.out, "m-3\nm-4\nn-0\nn-1\n");
  const third = await run("consume", "-topic", "t", "-group", "g", "-raw");
  assert.equal(third.out, "");
  const other = await run("consume", "-topic", "t", "-group", "h", "-raw", "-offset", "latest");
  assert.deepEqual([other.code, other.out], [0, ""]);
});

test("groups lists, describes, resets and deletes groups", async () => {
  await using opened = await open();
  const { run } = opened;
  assert.equal((await run("groups", "list")).out, "Groups:\n");
  await run("produce", "-topic", "t", "-message", "m", "-count", "5", "-partition", "1");
  await run("consume", "-topic", "t", "-group", "g", "-raw", "-max-messages", "2");
  assert.equal((await run("groups")).out, "Groups:\n  g (Empty, classic protocol)\n");
  const described = await run("groups", "describe", "g");
  assert.equal(
    described.out.replace(/\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z/, "a time".padEnd(24)),
    [
      "Group g (Empty, classic protocol, generation 2)",
      "TOPIC  PARTITION  CURRENT-OFFSET  LOG-END-OFFSET  LAG  LAST-PROGRESS             CONSUMER-ID  HOST  CLIENT-ID",
      "t      1          2               5               3    a time                    -            -     -",
      "",
    ].join("\n"),
  );
  const dry = await run("groups", "reset", "g", "-topic", "t", "-to", "latest", "-dry-run");
  assert.equal(
    dry.out,
    "GROUP  TOPIC  PARTITION  NEW-OFFSET\ng      t      0          0\ng      t      1          5\n",
  );
  assert.match((await run("groups", "describe", "g")).out, /t {6}1 {10}2 /);
  await run("groups", "reset", "g", "-topic", "t", "-to", "4", "-partition", "1");
  assert.equal((await run("consume", "-topic", "t", "-group", "g", "-raw")).out, "m-4\n");
  assert.match((await run("groups", "reset", "g", "-topic", "t", "-to", "99")).out, /t {6}1 {10}5\n$/);
  await run("groups", "reset", "g", "-topic", "t", "-to", "@0");
  assert.equal((await run("consume", "-topic", "t", "-group", "g", "-raw")).out, "m-0\nm-1\nm-2\nm-3\nm-4\n");
  assert.equal((await run("groups", "delete", "g")).out, "✓ Deleted group g\n");
  const gone = await run("groups", "describe", "g");
  assert.deepEqual([gone.code, gone.errors], [
    1,
    'Failed to describe group: unknown_group: Group "g": the group does not exist\n',
  ]);
});

test("groups reset creates a missing group only with --create", async () => {
  await using opened = await open();
  const { run } = opened;
  await run("produce", "-topic", "t", "-message", "m");
  const reset = ["groups", "reset", "typo", "-topic", "t", "-to", "latest"];
  assert.match((await run(...reset)).errors, /Group typo does not exist/);
  assert.equal((await run("groups")).out, "Groups:\n");
  assert.equal((await run(...reset, "--create")).code, 0);
});

test("groups describes, pauses, redrives and purges a queue", async () => {
  await using opened = await open();
  const { run, broker } = opened;
  const call = async (method: string, path: string, body: object) => {
    const init = { method, body: JSON.stringify(body), headers: { "content-type": "application/json" } };
    return await (await fetch(`${broker.http}/v1/groups/g${path}`, init)).json() as { leases: { lease: string }[] };
  };
  const failOne = async (): Promise<void> => {
    const { leases } = await call("POST", "/leases", { topics: ["t"], wait: 25 });
    await call("POST", "/ack", { nacks: [{ lease: leases[0]!.lease, reason: "SMTP 451" }] });
    await until(async () => /SMTP 451 +- +m/.test((await run("groups", "dead-letters", "g")).out));
  };
  await run("produce", "-topic", "t", "-message", "m", "-partition", "0");
  await call("PUT", "", { topics: ["t"], maxAttempts: 1 });
  assert.equal((await run("groups", "pause", "g")).out, "✓ Paused group g\n");
  assert.match(
    (await run("groups", "describe", "g")).out,
    /Queue \(paused, ordering none.*\nTOPIC +READY.*\nt +1 +0 +0 +0 +0 /,
  );
  await run("groups", "resume", "g");
  await failOne();
  assert.equal((await run("groups", "redrive", "g")).out, "✓ Redrove 1 dead letter of t\n");
  await failOne();
  assert.equal((await run("groups", "purge", "g")).out, "✓ Purged 1 dead letter of t\n");
  const push = { url: "http://127.0.0.1:1/jobs", secrets: [`whsec_${btoa("x".repeat(32))}`], ratePerSecond: 0.5 };
  await call("PUT", "", { topics: ["t"], push });
  assert.match(
    (await run("groups", "describe", "g")).out,
    /^Push to http:\/\/127.0.0.1:1\/jobs \(batch size 1, concurrency 10, 0.5 requests\/s, timeout 30000 ms\)$/m,
  );
  assert.match((await run("groups", "redrive", "typo")).errors, /Group typo does not exist/);
});

test("groups and consume --group reject invalid arguments", async () => {
  for (
    const [args, message] of [
      [["groups", "invent"], 'Error: unknown command "groups invent"'],
      [["groups", "describe"], "Error: groups describe requires a group"],
      [["groups", "reset", "g", "-to", "latest"], "Error: groups reset requires --topic"],
      [
        ["groups", "reset", "g", "-topic", "t"],
        "Error: groups reset requires --to: expected a number, earliest, latest or @MS",
      ],
      [
        ["groups", "reset", "g", "-topic", "t", "-to", "x"],
        "Error: invalid --to x: expected a number, earliest, latest or @MS",
      ],
      [["groups", "delete", "g", "h"], "Error: unexpected argument h"],
      [["consume", "-topic", "t", "-group", ""], "Error: --group must not be empty"],
      [
        ["consume", "-topic", "t", "-group", "g", "-partition", "1"],
        "Error: --group and --partition cannot be used together: the group assigns partitions",
      ],
    ] as const
  ) {
    assert.deepEqual(await cli([...args]), { code: 2, out: "", errors: `${message}\n` });
  }
});

test("consume --group fails for an unknown topic and does not create it", async () => {
  await using opened = await open();
  const { code, errors } = await opened.run("consume", "-topic", "nothing", "-group", "g");
  assert.equal(code, 1);
  assert.match(errors, /^Error receiving: unknown_topic: /);
  assert.equal((await opened.run("topics", "list")).out, "Topics:\n");
});

test("consume --group commits printed records and leaves the group when interrupted", async () => {
  await using opened = await open();
  const { broker, run } = opened;
  await run("produce", "-topic", "t", "-message", "m", "-count", "3", "-partition", "0");
  const terminal = new FakeTerminal([
    "consume",
    "-topic",
    "t",
    "-group",
    "g",
    "-follow",
    "-raw",
    "-broker",
    broker.kafka,
  ]);
  const code = runCli(currentPlatform({ memory: true }), terminal, noParts);
  await terminal.untilOut("m-2\n");
  terminal.interrupt();
  assert.equal(await code, 0, terminal.errors);
  const { out } = await run("groups", "describe", "g");
  assert.match(out, /^Group g \(Empty, classic protocol, generation 2\)\n.*\nt {6}0 {10}3 {15}3 /);
});

test("consume --group does not commit records written to a closed pipe", async () => {
  await using opened = await open();
  const { broker, run } = opened;
  await run("topics", "create", "t", "-partitions", "1");
  for (const form of ["-raw", "-json", "-max-messages=9"]) {
    const terminal = new FakeTerminal([
      "consume",
      "-topic",
      "t",
      "-group",
      "g",
      "-follow",
      form,
      "-broker",
      broker.kafka,
    ]);
    const code = runCli(currentPlatform({ memory: true }), terminal, noParts);
    terminal.isPipeClosed = true;
    await run("produce", "-topic", "t", "-message", "m");
    assert.deepEqual([await code, terminal.errors], [0, ""]);
  }
  assert.equal((await run("consume", "-topic", "t", "-group", "g", "-raw")).out, "m\nm\nm\n");
});

deepTest("consume --follow reads added partitions from the beginning, with and without a group", async () => {
  await using opened = await open();
  const { broker, run } = opened;
  await run("topics", "create", "t", "-partitions", "1");
  await run("produce", "-topic", "t", "-message", "old");
  const commands = [[], ["-group", "g"]].map((more) => {
    const args = ["consume", "-topic", "t", "-follow", "-offset", "latest", ...more, "-broker", broker.kafka];
    const terminal = new FakeTerminal(args);
    return { terminal, code: runCli(currentPlatform({ memory: true }), terminal, noParts) };
  });
  for (const { terminal } of commands) await terminal.untilOut("Consuming from t");
  await run("topics", "alter", "t", "-partitions", "3");
  await run("produce", "-topic", "t", "-message", "new", "-partition", "2");
  for (const { terminal, code } of commands) {
    await terminal.untilOut("offset=0 | key=(null) | value=new\n");
    terminal.interrupt();
    assert.equal(await code, 0, terminal.errors);
    assert.match(terminal.out, /Consumed 1 message\(s\)\n$/);
  }
});

deepTest("consume --group shares partitions between two members and rebalances when one leaves", async () => {
  await using opened = await open();
  const { run } = opened;
  await run("topics", "create", "t", "-partitions", "2");
  const first = opened.run("consume", "-topic", "t", "-group", "g", "-follow", "-raw", "-max-messages", "4");
  for (let member = 0; member === 0; await sleep(20)) {
    const { out } = await run("groups", "describe", "g");
    if (/^t {6}0 .*\nt {6}1 .*sentinel-cli\n$/m.test(out)) member = 1;
  }
  const second = opened.run("consume", "-topic", "t", "-group", "g", "-follow", "-raw", "-max-messages", "1");
  for (let members = new Set<string>(); members.size < 2; await sleep(50)) {
    const { out } = await run("groups", "describe", "g");
    members = new Set([...out.matchAll(/^t .* (sentinel-cli-\S+) /gm)].map((match) => match[1]!));
  }
  await run("produce", "-topic", "t", "-message", "a", "-partition", "0");
  await run("produce", "-topic", "t", "-message", "b", "-partition", "1");
  const done = await Promise.race([first.then(() => "first"), second.then(() => "second")]);
  assert.equal(done, "second");
  for (const message of ["c", "d", "e"]) await run("produce", "-topic", "t", "-message", message);
  const out = (await first).out + (await second).out;
  assert.deepEqual(out.split("\n").filter((line) => line !== "").sort(), ["a", "b", "c", "d", "e"]);
});
