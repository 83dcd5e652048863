import { deepEqual, equal, ok, rejects, throws } from "node:assert/strict";
import { test } from "node:test";
import { memoryDisk } from "../../adapters/memory/disk.ts";
import {
  isLoopbackHost,
  isWildcardHost,
  validateAdvertised,
  validateListener,
} from "../../src/server/listener_validation.ts";
import { startServer } from "../../src/server/server.ts";
import type { StartStep } from "../../src/server/server.ts";
import { settingsWith } from "../../src/base/settings.ts";
import { currentPlatform } from "../adapters/current.ts";
import { freeClusterPorts } from "../cluster/free_ports.ts";

const SETTINGS = settingsWith({ data: "/data", port: 0, httpPort: 0, memory: true });

function memoryPlatform(disk = memoryDisk()) {
  return { ...currentPlatform(), disk };
}

test("isLoopbackHost() accepts exactly the loopback addresses", () => {
  for (const host of ["127.0.0.1", "127.8.9.10", "localhost", "::1", "[::1]"]) ok(isLoopbackHost(host), host);
  for (
    const host of ["0.0.0.0", "::", "10.0.0.1", "128.0.0.1", "localhost.example", "1127.0.0.1", "127.0.0.1.example"]
  ) {
    ok(!isLoopbackHost(host), host);
  }
});

test("validateListener() rejects a public address without --secret-file or --insecure", () => {
  validateListener({ host: "127.0.0.1", insecure: false });
  validateListener({ host: "0.0.0.0", insecure: true });
  validateListener({ host: "0.0.0.0", insecure: false, secretFile: "secret" });
  let thrown: unknown;
  try {
    validateListener({ host: "0.0.0.0", insecure: false });
  } catch (error) {
    thrown = error;
  }
  ok(thrown instanceof Error && thrown.message.includes("0.0.0.0") && thrown.message.includes("--insecure"));
});

test("isWildcardHost() accepts every spelling of a wildcard and no other address", () => {
  const wildcards = ["0.0.0.0", "0", "00.0.0.0", "::", "[::]", "0::0", "0:0:0:0:0:0:0:0"];
  for (const host of wildcards) ok(isWildcardHost(host), host);
  for (const host of ["127.0.0.1", "::1", "[::1]", "10.0.0.0", "0.0.0.0.example", "0.0.0.10", "localhost", "fe80::"]) {
    ok(!isWildcardHost(host), host);
  }
});

test("validateAdvertised() rejects advertising a wildcard address", () => {
  validateAdvertised("127.0.0.1", 9092, undefined);
  validateAdvertised("10.0.0.1", 9092, undefined);
  validateAdvertised("0.0.0.0", 9092, { host: "10.0.0.1", port: 9092 });
  throws(
    () => validateAdvertised("0.0.0.0", 9093, undefined),
    /wildcard address 0\.0\.0\.0.*--advertise broker\.example:9093/,
  );
  throws(() => validateAdvertised("::", 0, undefined), /wildcard address :: .*--advertise broker\.example:9092/);
  throws(
    () => validateAdvertised("127.0.0.1", 9092, { host: "0.0.0.0", port: 19092 }),
    /wildcard address 0\.0\.0\.0.*--advertise broker\.example:19092/,
  );
});

test("startServer() reports its steps in order: directory, recovery, listeners", async () => {
  const steps: string[] = [];
  const onStep = (step: StartStep) => steps.push(step.step === "listening" ? step.listener : step.step);
  const server = await startServer(memoryPlatform(), SETTINGS, { log: () => {}, onStep });
  deepEqual(steps, ["directory-ready", "recovered", "binary", "http"]);
  ok(server.binary.port > 0 && server.http.port > 0);
  const [node] = server.broker.describeCluster().nodes;
  // Not "localhost": a client that tries only its first address, ::1, could not connect.
  deepEqual([node!.host, node!.port], ["127.0.0.1", server.binary.port]);
  equal(node!.http, `http://localhost:${server.http.port}`);
  await server.stop(1_000);
});

test("startServer() rolls back and unlocks the data directory when a port is in use", async () => {
  const disk = memoryDisk();
  const first = await startServer(memoryPlatform(), SETTINGS, { log: () => {} });
  const taken = { ...SETTINGS, httpPort: first.http.port };
  await rejects(startServer(memoryPlatform(disk), taken, { log: () => {} }), { code: "address_in_use" });
  const second = await startServer(memoryPlatform(disk), SETTINGS, { log: () => {} });
  await Promise.all([first.stop(1_000), second.stop(1_000)]);
});

test("Server.stop() is idempotent, completes long polls and closes the listeners", async () => {
  const server = await startServer(memoryPlatform(), SETTINGS, { log: () => {} });
  const http = `http://127.0.0.1:${server.http.port}`;
  await server.broker.createTopic("orders");
  const poll = fetch(`${http}/v1/topics/orders/partitions/0/records?from=latest&wait=25`);
  // Wait until the poll is counted as an open request.
  while (!(await (await fetch(`${http}/metrics`)).text()).includes("sentinel_active_connections 2")) {
    await Promise.resolve();
  }
  await Promise.all([server.stop(5_000), server.stop(5_000)]);
  const response = await poll;
  equal(response.status, 200);
  deepEqual(((await response.json()) as { records: unknown[] }).records, []);
  await rejects(fetch(`${http}/livez`));
});

test("startServer() serves /livez and /readyz while a node waits for its cluster", async () => {
  const platform = memoryPlatform();
  const [port, other, httpPort] = await freeClusterPorts(platform.network, 3) as [number, number, number];
  const cluster = [port, other].map((port) => ({ host: "127.0.0.1", port }));
  const [waiting, shutdown] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  const hooks = { log: () => waiting.resolve(), shutdownRequested: shutdown.promise };
  const starting = startServer(platform, { ...SETTINGS, port, httpPort, cluster }, hooks);
  try {
    await waiting.promise;
    const live = await fetch(`http://127.0.0.1:${httpPort}/livez`);
    deepEqual([live.status, await live.json()], [200, { status: "ok" }]);
    const ready = await fetch(`http://127.0.0.1:${httpPort}/readyz`);
    equal(ready.status, 503);
    ok((await ready.text()).includes(`127.0.0.1:${other + 2} is unreachable`));
  } finally {
    shutdown.resolve();
    await rejects(starting, { code: "shutting_down" });
  }
});
