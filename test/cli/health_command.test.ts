import assert from "node:assert/strict";
import { test } from "node:test";
import { startTestBroker } from "../server/any_node.ts";
import { currentPlatform } from "../adapters/current.ts";
import { cli } from "./cli_run.ts";

test("health exits with 0 for a ready broker and with 1 for an unreachable one", async () => {
  const broker = await startTestBroker(currentPlatform({ memory: true }), {});
  const { host } = new URL(broker.http);
  const ready = await cli(["health", "-http", host]);
  assert.deepEqual([ready.code, ready.out], [0, "ready\n"], ready.errors);
  await broker.stop();
  const gone = await cli(["health", "-http", host]);
  assert.equal(gone.code, 1);
  assert.match(gone.errors, /^The broker is not ready: connection_refused: /);
});

test("health rejects an invalid address", async () => {
  const rejected = await cli(["health", "-http", "a b"]);
  assert.deepEqual([rejected.code, rejected.errors], [2, "Error: invalid --http a b: expected HOST:PORT\n"]);
});
