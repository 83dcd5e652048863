/** An HTTP server on any `Network`, whose responses a test writes byte by byte. */
import { concatBytes } from "../../../src/bytes/concat.ts";
import type { Address, Connection, Listener, Network } from "../../../src/platform/network.ts";
import type { ServerIdentity } from "../../../src/platform/tls.ts";

export interface ReceivedRequest {
  readonly line: string;
  readonly headers: Readonly<Record<string, string>>;
  readonly body: string;
  readonly connection: Connection;
}

/** Returns the raw response, or null to close the connection without one. */
export type Respond = (request: ReceivedRequest) => string | null | Promise<string | null>;

export function httpResponse(status: number, body = "", headers = ""): string {
  return `HTTP/1.1 ${status} Status\r\ncontent-length: ${
    new TextEncoder().encode(body).length
  }\r\n${headers}\r\n${body}`;
}

export class ScriptedEndpoint {
  readonly requests: ReceivedRequest[] = [];
  readonly connections: Connection[] = [];
  respond: Respond = () => httpResponse(200);
  listener!: Listener;

  static async listen(network: Network, address: Address, identity?: () => ServerIdentity): Promise<ScriptedEndpoint> {
    const endpoint = new ScriptedEndpoint();
    endpoint.listener = await network.listen(address, (connection) => {
      endpoint.connections.push(connection);
      const close = (): void => connection.close();
      endpoint.#serve(connection).then(close, close);
    }, identity);
    return endpoint;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const connection of this.connections) connection.close({ abort: true });
    await this.listener.close();
  }

  async #serve(connection: Connection): Promise<void> {
    for (let request = await read(connection); request !== null; request = await read(connection)) {
      this.requests.push(request);
      const response = await this.respond(request);
      if (response === null) return;
      await connection.write([new TextEncoder().encode(response)]);
      if (/^HTTP\/1\.0|connection: close/.test(response)) return;
    }
  }
}

async function read(connection: Connection): Promise<ReceivedRequest | null> {
  let bytes: Uint8Array = new Uint8Array(0);
  for (let chunk = await connection.read(); chunk !== null; chunk = await connection.read()) {
    bytes = concatBytes([bytes, chunk]);
    const text = new TextDecoder().decode(bytes);
    const end = text.indexOf("\r\n\r\n");
    if (end < 0) continue;
    const [line = "", ...fields] = text.slice(0, end).split("\r\n");
    const headers = Object.fromEntries(fields.map((field) => field.split(": ")));
    const isComplete = bytes.length >= end + 4 + Number(headers["content-length"]);
    if (isComplete) return { line, headers, body: text.slice(end + 4), connection };
  }
  return null;
}
