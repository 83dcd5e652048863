/** An HTTP proxy between brokers and a real object store, which lets a test intercept each request. */
import { Buffer } from "node:buffer";
import { once } from "node:events";
import { createServer, type IncomingHttpHeaders, type IncomingMessage, request, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { buffer } from "node:stream/consumers";

export interface StoreResponse {
  readonly status: number;
  readonly headers: IncomingHttpHeaders;
  readonly body: Uint8Array;
}

/** `line` is the method and URL, and `pass` forwards the request to the store. Returning null closes the connection. */
export type ProxyRule = (line: string, pass: () => Promise<StoreResponse>) => Promise<StoreResponse | null>;

export const PASS: ProxyRule = (_, pass) => pass();

export function errorResponse(status: number, code: string): StoreResponse {
  return { status, headers: {}, body: Buffer.from(`<Error><Code>${code}</Code></Error>`) };
}

export class StoreProxy implements Disposable {
  rule = PASS;
  readonly #store: string;
  readonly #server = createServer((incoming, response) =>
    void this.#serve(incoming, response).catch(() => response.destroy())
  );

  constructor(store: string) {
    this.#store = store;
  }

  /** Returns the proxy's URL. */
  async listen(): Promise<string> {
    await once(this.#server.listen(0, "127.0.0.1"), "listening");
    return `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}`;
  }

  async #serve(incoming: IncomingMessage, response: ServerResponse): Promise<void> {
    const { method, url, headers } = incoming;
    const body = await buffer(incoming);
    const result = await this.rule(`${method} ${url}`, async () => {
      const [upstream] = await once(request(this.#store + url, { method, headers }).end(body), "response");
      return { status: upstream.statusCode, headers: upstream.headers, body: await buffer(upstream) };
    });
    if (result === null) response.destroy();
    else response.writeHead(result.status, result.headers).end(result.body);
  }

  [Symbol.dispose](): void {
    this.#server.closeAllConnections();
    this.#server.close();
  }
}
