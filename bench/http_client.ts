import { concatBytes } from "../src/bytes/concat.ts";
import type { Connection, Network } from "../src/platform/network.ts";
import { type HttpResponse, HttpResponseParser } from "./http_responses.ts";
import type { LoadClient } from "./load.ts";

/** Encodes an HTTP request once, so that it can be sent repeatedly. */
export function httpRequest(
  method: string,
  path: string,
  headers: Readonly<Record<string, string>> = {},
  body: Uint8Array = new Uint8Array(0),
): Uint8Array {
  const all = { host: "localhost", ...headers, ...(method === "GET" ? {} : { "content-length": String(body.length) }) };
  const lines = Object.entries(all).map(([name, value]) => `${name}: ${value}\r\n`).join("");
  return concatBytes([new TextEncoder().encode(`${method} ${path} HTTP/1.1\r\n${lines}\r\n`), body]);
}

/** A keep-alive connection that sends the same request repeatedly. */
export class HttpLoadClient implements LoadClient {
  readonly #connection: Connection;
  readonly #request: readonly Uint8Array[];
  readonly #parser = new HttpResponseParser();

  private constructor(connection: Connection, request: Uint8Array) {
    this.#connection = connection;
    this.#request = [request];
  }

  /** Opens `count` connections that all send `request`. */
  static async open(network: Network, port: number, request: Uint8Array, count: number): Promise<HttpLoadClient[]> {
    const clients: HttpLoadClient[] = [];
    for (let index = 0; index < count; index++) {
      clients.push(new HttpLoadClient(await network.connect({ host: "127.0.0.1", port }), request));
    }
    return clients;
  }

  async exchange(): Promise<void> {
    await this.#connection.write(this.#request);
    const { status } = await readResponse(this.#connection, this.#parser);
    if (status !== 200) throw new Error(`The server responded with status ${status}`);
  }

  close(): void {
    this.#connection.close();
  }
}

/** Sends one request on a new connection and returns the response body. */
export async function sendHttpRequest(network: Network, port: number, request: Uint8Array): Promise<Uint8Array> {
  const connection = await network.connect({ host: "127.0.0.1", port });
  try {
    await connection.write([request]);
    const parser = new HttpResponseParser({ keepsBody: true });
    const { status } = await readResponse(connection, parser);
    const body = concatBytes(parser.body);
    if (status !== 200) {
      throw new Error(`The server responded with status ${status}: ${new TextDecoder().decode(body)}`);
    }
    return body;
  } finally {
    connection.close();
  }
}

async function readResponse(connection: Connection, parser: HttpResponseParser): Promise<HttpResponse> {
  while (true) {
    const chunk = await connection.read();
    if (chunk === null) throw new Error("The server closed the connection");
    const response = parser.push(chunk);
    if (response !== null) return response;
  }
}
