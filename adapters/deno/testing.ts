/** The package's `/testing` entry point for Deno: runs a real broker inside `deno test`. */
import { startTestBroker } from "../../src/server/test_broker.ts";
import type { TestBroker, TestBrokerOptions } from "../../src/server/test_broker_interface.ts";
import { memoryDisk } from "../memory/disk.ts";
import { logErrors } from "../node/log_errors.ts";
import { denoPlatform } from "./platform.ts";

export type { TestBroker, TestBrokerOptions };

/**
 * Starts a broker in this process, listening on free loopback ports. It keeps its data in memory unless `dataPath` is
 * set. Stop it with `await using` or `broker.stop()`.
 *
 * @returns The running broker, with its Kafka bootstrap address and HTTP base URL.
 *
 * @example
 * ```ts
 * import { createClient } from "@sentinel-log/broker";
 * import { startBroker } from "@sentinel-log/broker/testing";
 *
 * await using broker = await startBroker({ partitions: 3 });
 * await createClient(broker.http).produce("orders", { value: "hello" });
 * ```
 */
export function startBroker(options: TestBrokerOptions = {}): Promise<TestBroker> {
  const inMemory = options.memory ?? options.dataPath === undefined;
  return startTestBroker(denoPlatform(inMemory ? { disk: memoryDisk() } : {}), {
    ...options,
    log: options.log ?? logErrors,
  });
}
