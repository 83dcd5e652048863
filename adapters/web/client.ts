/** The package's main entry: a client for every runtime that has `fetch`. docs/client.md shows it. */
import type { Client, ClientOptions } from "../../src/client/http/client_interface.ts";
import { HttpClient } from "../../src/client/http/http_client.ts";
import { jsonCodec } from "../../src/client/http/json_codec.ts";
import { webWorld } from "./platform.ts";

export { ClientError } from "../../src/client/http/client_error.ts";
export type * from "../../src/client/http/client_interface.ts";

/**
 * A client of the broker whose HTTP API is at `url`. It connects when it is used, and holds nothing open in between.
 * Of a cluster, name several nodes with commas between them: when one fails, the next is asked.
 *
 * @example
 * ```ts
 * const log = createClient("http://localhost:8080");
 * await log.produce("orders", { key: "u1", value: { total: 9 } });
 * for await (const record of log.consume("orders")) console.log(record.key, record.json());
 * ```
 */
export function createClient(url: string, options: ClientOptions = {}): Client {
  return new HttpClient(url, options, jsonCodec, webWorld);
}
