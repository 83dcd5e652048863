/** The package's main entry point: a client for any runtime that has `fetch`. See docs/client.md. */
import type { Client, ClientOptions } from "../../src/client/http/client_interface.ts";
import { HttpClient } from "../../src/client/http/http_client.ts";
import { jsonCodec } from "../../src/client/http/json_codec.ts";
import { webPlatform } from "./platform.ts";

export { ClientError } from "../../src/client/http/client_error.ts";
export { NonRetryable, RetryAfter } from "../../src/client/http/job.ts";
export { receive } from "./receive.ts";
export type * from "../../src/client/http/client_interface.ts";

/**
 * Creates a client for a broker's HTTP API. The client connects on demand and does not need to be closed.
 *
 * @param url The base URL of the HTTP API. For a cluster, pass several URLs separated by commas. The client fails over to
 * the next one when a node fails.
 * @param options Authentication, timeouts and retries.
 * @throws {TypeError} If a URL, header or token is malformed.
 * @throws {ClientError} `invalid_parameter` if a URL is not an HTTP URL, or contains credentials.
 *
 * @example
 * ```ts
 * import { createClient } from "@sentinel-log/broker";
 *
 * const client = createClient("http://localhost:8080");
 * await client.produce("orders", { key: "u1", value: { total: 9 } });
 * for await (const record of client.consume("orders", { follow: false })) {
 *   console.log(record.key, record.json());
 * }
 * ```
 */
export function createClient(url: string, options: ClientOptions = {}): Client {
  return new HttpClient(url, options, jsonCodec, webPlatform);
}
