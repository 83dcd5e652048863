import assert from "node:assert/strict";
import { test } from "node:test";
import { startTestBroker } from "../server/any_node.ts";
import { currentPlatform } from "../adapters/current.ts";
import { cli } from "./cli_run.ts";

test("health ends with 0 while the broker takes work, and with 1 when nobody answers", async () => {
  const broker = await startTestBroker(currentPlatform({ memory: true }), {});
  const { host } = new URL(broker.http);
  const ready = await cli(["health", "-http", host]);
  assert.deepEqual([ready.code, ready.out], [0, "ready\n"], ready.errors);
  await broker.stop();
  const gone = await cli(["health", "-http", host]);
  assert.equal(gone.code, 1);
  assert.match(gone.errors, /^The broker is not ready: connection_refused: /);
});

test("health refuses an invalid address", async () => {
  const refused = await cli(["health", "-http", "a b"]);
  assert.deepEqual([refused.code, refused.errors], [2, "Error: -http a b is not host:port\n"]);
});
