import { deepEqual, equal } from "node:assert/strict";
import { test } from "node:test";
import { ProgressLine } from "../../src/cli/output.ts";
import { ManualClock } from "../server/fake_connection.ts";
import { FakeTerminal } from "./fake_terminal.ts";

async function count(stderrIsTerminal: boolean): Promise<string> {
  const terminal = new FakeTerminal([], { stderrIsTerminal });
  const clock = new ManualClock();
  const progress = new ProgressLine(terminal, clock, "records");
  progress.show(1);
  await clock.pass(500);
  progress.show(200);
  progress.show(300);
  await progress.end();
  return terminal.errors;
}

test("ProgressLine throttles its updates on a terminal and erases the line at the end", async () => {
  equal(await count(true), "\r200 records (400/s)\x1b[K\r\x1b[K");
});

test("ProgressLine shows the completed percentage and the remaining time", async () => {
  const terminal = new FakeTerminal([], { stderrIsTerminal: true });
  const clock = new ManualClock();
  const progress = new ProgressLine(terminal, clock, "records");
  for (const [share, passedMs] of [[0, 1_000], [0.25, 1_000], [0.001, 10_000], [1.5, 1_000]] as const) {
    await clock.pass(passedMs);
    progress.show(100, share);
  }
  deepEqual(terminal.errors.split("\r").slice(1).map((line) => line.replace("\x1b[K", "")), [
    "100 records (100/s)",
    "100 records (50/s), 25%, 0:06 left",
    "100 records (8/s), 0%, 3:19:48 left",
    "100 records (8/s), 100%, 0:00 left",
  ]);
});

test("ProgressLine prints nothing to a pipe", async () => {
  equal(await count(false), "");
});
