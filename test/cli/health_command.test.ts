import assert from "node:assert/strict";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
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

test("health prints what the broker is waiting for", async () => {
  const body = JSON.stringify({ detail: 'The cluster has no "controller"', code: "not_ready" });
  const server = createServer((_, response) => response.writeHead(503).end(body));
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  const waiting = await cli(["health", "-http", `127.0.0.1:${(server.address() as AddressInfo).port}`]);
  server.close();
  assert.deepEqual([waiting.code, waiting.errors], [1, 'The broker is not ready: The cluster has no "controller"\n']);
});

test("health rejects an invalid address", async () => {
  const rejected = await cli(["health", "-http", "a b"]);
  assert.deepEqual([rejected.code, rejected.errors], [2, "Error: invalid --http a b: expected HOST:PORT\n"]);
});
