/** Tests the startup output, exit codes and signal handling of a broker process. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { createTemporaryDirectory } from "../adapters/temporary_directory.ts";
import { setTimeout as pause } from "node:timers/promises";
import { bySize, deepTest } from "../test_size.ts";
import { BrokerProcess, startBroker } from "./broker_process.ts";
import { sentinel } from "./sentinel_command.ts";

deepTest("serve prints its startup lines in order and exits with 0 on SIGTERM", async () => {
  await using directory = await createTemporaryDirectory();
  const dataPath = `${directory.path}/data`;
  await using broker = await startBroker({ dataPath });
  const port = broker.binary.split(":")[1];
  assert.deepEqual(await broker.stop(), { code: 0, signal: null });
  assert.deepEqual(broker.out.replace(/ready in \d+ ms/, "ready in N ms").split("\n"), [
    `Starting Sentinel server on port 0 (data: ${dataPath})`,
    "[INFO] Sentinel Broker Starting…",
    `[INFO] Data directory ready: ${dataPath}`,
    "[INFO] Loading log segments from disk…",
    "[INFO] Loaded 0 log segments from disk",
    "[INFO] Recovered offsets up to 0",
    "[INFO] Listening for producer connections…",
    `Sentinel server listening on port ${port}`,
    `binary: ${broker.binary}`,
    `http: ${broker.http}`,
    `Dashboard: http://localhost:${new URL(broker.http).port}/`,
    "ready in N ms",
    "",
    "Shutting down...",
    "",
  ]);
});

deepTest("serve shuts down on SIGINT and reports the recovered segments after a restart", async () => {
  await using directory = await createTemporaryDirectory();
  {
    await using broker = await startBroker({ dataPath: directory.path });
    await sentinel(["topics", "create", "spread", "--partitions", "2", "-broker", broker.binary]);
    await sentinel(["produce", "-topic", "orders", "-message", "x", "-count", "7", "-broker", broker.binary]);
    broker.signal("SIGINT");
    assert.deepEqual(await broker.stop({ signalSent: true }), { code: 0, signal: null });
    assert.match(broker.out, /\n\nShutting down\.\.\.\n$/);
  }
  await using broker = await startBroker({ dataPath: directory.path });
  // The ready file can appear before the output has arrived through the pipe.
  while (!broker.out.includes("ready in")) await broker.nextOutput();
  assert.match(broker.out, /\n\[INFO\] Loaded 3 log segments from disk\n\[INFO\] Recovered offsets up to 7\n/);
});

test("serve exits on a signal at any point of startup and leaves a usable data directory", async () => {
  await using directory = await createTemporaryDirectory();
  for (let delayMs = 0; delayMs < 120; delayMs += bySize(50, 15)) {
    const starting = new BrokerProcess({ dataPath: directory.path });
    await pause(delayMs);
    // Before the handlers are installed, the signal terminates the process directly.
    const { code, signal } = await starting.stop();
    assert.ok(code === 0 || signal === "SIGTERM" || code === 143, `${code} ${signal} ${starting.errors}`);
  }
  await using broker = await startBroker({ dataPath: directory.path });
  assert.deepEqual(await broker.stop(), { code: 0, signal: null });
});
