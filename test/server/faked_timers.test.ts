/** Verifies that `startBroker` works when a test runner fakes the global timers, as `jest.useFakeTimers()` does. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { currentRuntime } from "../adapters/current.ts";
import { HANG_MS_MAX } from "../test_timeout.ts";

const TIMERS = [
  "setTimeout",
  "setInterval",
  "setImmediate",
  "clearTimeout",
  "clearInterval",
  "clearImmediate",
] as const;

/** Replaces the same globals as sinon's fake-timers. Returns a function that restores them. */
function fakeTime(): () => void {
  const globals = globalThis as unknown as Record<string, unknown>;
  const before = new Map([...TIMERS, "Date", "performance"].map((name) => [name, globals[name]]));
  for (const name of TIMERS) globals[name] = () => ({ ref() {}, unref() {} });
  globals["Date"] = class extends Date {
    static override now = () => 0;
  };
  globals["performance"] = { now: () => 0 };
  return () => {
    for (const [name, value] of before) globals[name] = value;
  };
}

test("startBroker() stops under fake timers while a stream is open", { timeout: HANG_MS_MAX }, async () => {
  const { startBroker } = await import(`../../adapters/${currentRuntime}/testing.ts`);
  const broker = await startBroker();
  const path = `${broker.http}/v1/topics/orders/records`;
  const headers = { "content-type": "application/json" };
  const produced = await fetch(path, { method: "POST", headers, body: `{"records":[{"value":"one"}]}` });
  assert.equal(produced.status, 200);
  await produced.body?.cancel();
  const stream = await fetch(`${path}?from=earliest`, { headers: { accept: "text/event-stream" } });
  const reader = stream.body!.getReader();
  await reader.read();
  const restore = fakeTime();
  try {
    await broker.stop();
  } finally {
    restore();
    await reader.cancel().catch(() => {});
  }
  await assert.rejects(fetch(path));
});
