import { settingsWith } from "../base/settings.ts";
import type { Platform } from "../platform/platform.ts";
import { startServer } from "./server.ts";
import type { Server } from "./server.ts";
import type { TestBroker, TestBrokerOptions } from "./test_broker_interface.ts";

/** A short shutdown timeout, so that tests do not wait for lingering clients. */
const STOP_MS = 2_000;

/** Implements `startBroker` for the `testing` entry point of each runtime. */
export async function startTestBroker(
  platform: Platform,
  options: TestBrokerOptions = {},
  start: typeof startServer = startServer,
): Promise<TestBroker> {
  const inMemory = options.memory ?? options.dataPath === undefined;
  const settings = settingsWith({
    port: 0,
    httpPort: 0,
    data: options.dataPath ?? "/memory",
    memory: inMemory,
    partitions: options.partitions ?? 1,
    storageEngine: options.storageEngine ?? "log",
    corsOrigin: [...options.corsOrigins ?? []],
    // Let the first consumer of a group start without waiting for other members.
    groupInitialRebalanceDelayMs: 0,
  });
  const server: Server = await start(platform, settings, { log: options.log ?? (() => {}) });
  const stop = (): Promise<void> => server.stop(STOP_MS);
  return {
    kafka: `127.0.0.1:${server.binary.port}`,
    http: `http://127.0.0.1:${server.http.port}`,
    stop,
    [Symbol.asyncDispose]: stop,
  };
}
