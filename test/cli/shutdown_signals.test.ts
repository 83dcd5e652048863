import { deepEqual, equal } from "node:assert/strict";
import { test } from "node:test";
import { ShutdownSignals } from "../../src/cli/shutdown_signals.ts";
import { FakeTerminal } from "./fake_terminal.ts";

test("process 1 of a container ends at a signal that no command has taken over", () => {
  const container = new FakeTerminal([], { processId: 1 });
  const stops = new ShutdownSignals(container);
  const signals: string[] = [];
  const cancel = stops.takeOver((signal) => void signals.push(signal));
  container.interrupt();
  deepEqual([signals, container.exitedNow], [["SIGINT"], null]);
  cancel();
  container.interrupt();
  deepEqual([signals, container.exitedNow], [["SIGINT"], 130]);
});

test("any other process keeps the system's own end", () => {
  const terminal = new FakeTerminal([]);
  const stops = new ShutdownSignals(terminal);
  terminal.interrupt();
  equal(terminal.exitedNow, null);
  stops.takeOver(() => {});
  terminal.interrupt();
  equal(terminal.exitedNow, null);
  terminal.interrupt();
  equal(terminal.exitedNow, 1, "a second signal ends a command that has taken over");
});
