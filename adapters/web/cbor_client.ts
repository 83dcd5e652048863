/** The package's entry `…/cbor`: the same client, whose records travel in CBOR. Values are bytes, without base64. */
import type { Client, ClientOptions } from "../../src/client/http/client_interface.ts";
import { HttpClient } from "../../src/client/http/http_client.ts";
import { cborCodec } from "./cbor_codec.ts";
import { webWorld } from "./platform.ts";

export { ClientError } from "../../src/client/http/client_error.ts";
export type * from "../../src/client/http/client_interface.ts";

/** As `createClient` of the main entry. */
export function createClient(url: string, options: ClientOptions = {}): Client {
  return new HttpClient(url, options, cborCodec, webWorld);
}
