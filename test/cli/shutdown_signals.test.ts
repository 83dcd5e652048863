import { deepEqual, equal } from "node:assert/strict";
import { test } from "node:test";
import { ShutdownSignals } from "../../src/cli/shutdown_signals.ts";
import { FakeTerminal } from "./fake_terminal.ts";

test("ShutdownSignals exits PID 1 on a signal that no command handles", () => {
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

test("ShutdownSignals leaves the default signal action in place for other processes", () => {
  const terminal = new FakeTerminal([]);
  const stops = new ShutdownSignals(terminal);
  terminal.interrupt();
  equal(terminal.exitedNow, null);
  stops.takeOver(() => {});
  terminal.interrupt();
  equal(terminal.exitedNow, null);
  terminal.interrupt();
  equal(terminal.exitedNow, 1, "a second signal must exit a command that handles signals");
});
