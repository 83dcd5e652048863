/** The package's `/cbor` entry point: the same client, but records are sent as CBOR, which avoids base64. */
import type { Client, ClientOptions } from "../../src/client/http/client_interface.ts";
import { HttpClient } from "../../src/client/http/http_client.ts";
import { cborCodec } from "./cbor_codec.ts";
import { webPlatform } from "./platform.ts";

export { ClientError } from "../../src/client/http/client_error.ts";
export { NonRetryable, RetryAfter } from "../../src/client/http/job.ts";
export { receive } from "./receive.ts";
export type * from "../../src/client/http/client_interface.ts";

/**
 * Creates a client that sends records as CBOR, which is more compact than JSON for binary values. It takes the same
 * arguments as `createClient` of the main entry point. The `value` of a record that is read is always a `Uint8Array` or
 * null.
 *
 * @example
 * ```ts
 * import { createClient } from "@sentinel-log/broker/cbor";
 *
 * const client = createClient("http://localhost:8080");
 * await client.produce("images", { key: "logo", value: new Uint8Array([137, 80, 78, 71]) });
 * const { records } = await client.read("images");
 * console.log(records[0]?.bytes());
 * ```
 */
export function createClient(url: string, options: ClientOptions = {}): Client {
  return new HttpClient(url, options, cborCodec, webPlatform);
}
