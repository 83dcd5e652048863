import assert from "node:assert/strict";
import { setImmediate as nextTick } from "node:timers/promises";
import { test } from "node:test";
import { PlatformError } from "../../src/base/errors.ts";
import { createLogger } from "../../src/cli/logger.ts";
import { platform } from "./cli_run.ts";
import { FakeTerminal } from "./fake_terminal.ts";

/** A terminal whose standard error can be slow or on a full disk. */
class FailingTerminal extends FakeTerminal {
  isFull = false;
  /** Writes block until this resolves. */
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

test("createLogger() drops lines that cannot be written and reports the count after recovering", async () => {
  const terminal = new FailingTerminal([]);
  const log = createLogger(terminal, platform.clock, "text");
  terminal.isFull = true;
  log("info", "one");
  await nextTick();
  log("error", "two");
  await nextTick();
  assert.equal(terminal.errors, "");
  terminal.isFull = false;
  log("info", "three");
  await nextTick();
  log("info", "four");
  await nextTick();
  assert.deepEqual(messages(terminal), ["[INFO] three", "[WARN] Dropped 2 log lines", "[INFO] four"]);
});

test("createLogger() queues at most 1,000 lines for a slow reader and reports how many it dropped", async () => {
  const terminal = new FailingTerminal([]);
  let openGate = (): void => {};
  terminal.gate = new Promise((resolve) => {
    openGate = resolve;
  });
  const log = createLogger(terminal, platform.clock, "text");
  // The first line is being written while 1,000 more are queued.
  for (let line = 0; line < 1_005; line++) log("info", `line ${line}`);
  openGate();
  await nextTick();
  const logged = messages(terminal);
  assert.equal(logged.length, 1_002);
  assert.equal(logged[1_000], "[INFO] line 1000");
  assert.equal(logged[1_001], "[WARN] Dropped 4 log lines");
});

test("createLogger() writes each event as one line without control characters", async () => {
  for (const format of ["text", "json"] as const) {
    const terminal = new FailingTerminal([]);
    const log = createLogger(terminal, platform.clock, format);
    log("warn", "Client a\r\nb\x1b[2J\x1b]0;title\x07c\x9b31md\u2028e sent nothing");
    await nextTick();
    assert.match(terminal.errors, /^[^\p{Cc}]*Client a[^\p{Cc}]* sent nothing[^\p{Cc}]*\n$/u, format);
  }
});
