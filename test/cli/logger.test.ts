import assert from "node:assert/strict";
import { setImmediate as turn } from "node:timers/promises";
import { test } from "node:test";
import { PlatformError } from "../../src/base/errors.ts";
import { createLogger } from "../../src/cli/logger.ts";
import { platform } from "./cli_run.ts";
import { FakeTerminal } from "./fake_terminal.ts";

/** Standard error whose disk may be full, or whose reader may be slow. */
class FailingTerminal extends FakeTerminal {
  isFull = false;
  /** Writes wait for it. */
  gate: Promise<void> = Promise.resolve();

  override async writeError(bytes: Uint8Array): Promise<boolean> {
    await this.gate;
    if (this.isFull) throw new PlatformError("no_space", "write to", "standard error");
    return await super.writeError(bytes);
  }
}

function messages(terminal: FakeTerminal): string[] {
  return terminal.errors.trimEnd().split("\n").map((line) => line.replace(/^\S+ /, ""));
}

test("createLogger() loses lines that cannot be written, goes on, and tells how many when it can", async () => {
  const terminal = new FailingTerminal([]);
  const log = createLogger(terminal, platform.clock, "text");
  terminal.isFull = true;
  log("info", "one");
  await turn();
  log("error", "two");
  await turn();
  assert.equal(terminal.errors, "");
  terminal.isFull = false;
  log("info", "three");
  await turn();
  log("info", "four");
  await turn();
  assert.deepEqual(messages(terminal), ["[INFO] three", "[WARN] 2 lines of the log were lost", "[INFO] four"]);
});

test("createLogger() keeps at most 1,000 lines for a slow reader, and tells how many it lost", async () => {
  const terminal = new FailingTerminal([]);
  let openGate = (): void => {};
  terminal.gate = new Promise((resolve) => {
    openGate = resolve;
  });
  const log = createLogger(terminal, platform.clock, "text");
  // The first is being written; a thousand wait.
  for (let line = 0; line < 1_005; line++) log("info", `line ${line}`);
  openGate();
  await turn();
  const told = messages(terminal);
  assert.equal(told.length, 1_002);
  assert.equal(told[1_000], "[INFO] line 1000");
  assert.equal(told[1_001], "[WARN] 4 lines of the log were lost");
});

test("a log's event is one line of plain text, whatever names are in it", async () => {
  for (const format of ["text", "json"] as const) {
    const terminal = new FailingTerminal([]);
    const log = createLogger(terminal, platform.clock, format);
    log("warn", "Client a\r\nb\x1b[2J\x1b]0;title\x07c\x9b31md\u2028e sent nothing");
    await turn();
    assert.match(terminal.errors, /^[^\p{Cc}]*Client a[^\p{Cc}]* sent nothing[^\p{Cc}]*\n$/u, format);
  }
});
