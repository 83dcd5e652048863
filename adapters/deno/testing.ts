/** The package's `/testing` entry point for Deno: runs a real broker inside `deno test`. */
import { startTestBroker } from "../../src/testing/test_broker.ts";
import type { TestBroker, TestBrokerOptions } from "../../src/testing/test_broker_interface.ts";
import { testRuntime } from "../node/test_runtime.ts";
import { denoPlatform } from "./platform.ts";

export type * from "../../src/testing/test_broker_interface.ts";

/**
 * Starts a broker or a cluster in this process, listening on free loopback ports. It keeps its data in memory unless
 * `dataPath` is set. Stop it with `await using` or `broker.stop()`.
 *
 * @returns The running broker, with its addresses, a client, and controls for its nodes, faults and clock.
 *
 * @example
 * ```ts
 * import { startBroker } from "@sentinel-log/broker/testing";
 *
 * await using broker = await startBroker({ partitions: 3 });
 * await broker.client.produce("orders", { value: "hello" });
 * ```
 */
export function startBroker<Token extends string = string>(
  options: TestBrokerOptions<Token> = {},
): Promise<TestBroker<Token>> {
  return startTestBroker(testRuntime(denoPlatform()), options);
}
