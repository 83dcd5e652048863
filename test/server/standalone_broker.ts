/** A broker on the unmodified platform, so that tests reach the runtime's own HTTP server and can replace the disk. */
import { settingsWith } from "../../src/base/settings.ts";
import type { Platform } from "../../src/platform/platform.ts";
import { type ServerHooks, startServer } from "../../src/server/server.ts";
import { TEST_LIMITS } from "../../src/testing/limits.ts";
import type * as testing from "../../src/testing/test_broker_interface.ts";

export type TestBroker = Pick<testing.TestBroker, "kafka" | "http" | "stop"> & AsyncDisposable;
export type TestBrokerOptions =
  & Pick<testing.TestBrokerOptions, "memory" | "dataPath" | "partitions" | "storageEngine" | "corsOrigins">
  & Partial<Pick<ServerHooks, "log">>;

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
  const server = await start(platform, settings, { log: options.log ?? (() => {}) });
  const stop = (): Promise<void> => server.stop(TEST_LIMITS.stopMsMax);
  return {
    kafka: `127.0.0.1:${server.binary.port}`,
    http: `http://127.0.0.1:${server.http.port}`,
    stop,
    [Symbol.asyncDispose]: stop,
  };
}
