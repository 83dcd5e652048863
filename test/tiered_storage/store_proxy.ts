/** Stands between brokers and a real store, where a test decides what becomes of each request. */
import { Buffer } from "node:buffer";
import { once } from "node:events";
import { createServer, type IncomingHttpHeaders, type IncomingMessage, request, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { buffer } from "node:stream/consumers";

export interface StoreAnswer {
  readonly status: number;
  readonly headers: IncomingHttpHeaders;
  readonly body: Uint8Array;
}

/** `line`: method and URL. `pass` gives the request to the store. Null: the connection breaks. */
export type ProxyRule = (line: string, pass: () => Promise<StoreAnswer>) => Promise<StoreAnswer | null>;

export const PASS: ProxyRule = (_, pass) => pass();

export function refusal(status: number, code: string): StoreAnswer {
  return { status, headers: {}, body: Buffer.from(`<Error><Code>${code}</Code></Error>`) };
}

export class StoreProxy implements Disposable {
  rule = PASS;
  readonly #store: string;
  readonly #server = createServer((asked, response) =>
    void this.#serve(asked, response).catch(() => response.destroy())
  );

  constructor(store: string) {
    this.#store = store;
  }

  /** Resolves with its URL. */
  async listen(): Promise<string> {
    await once(this.#server.listen(0, "127.0.0.1"), "listening");
    return `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}`;
  }

  async #serve(asked: IncomingMessage, response: ServerResponse): Promise<void> {
    const { method, url, headers } = asked;
    const body = await buffer(asked);
    const answer = await this.rule(`${method} ${url}`, async () => {
      const [got] = await once(request(this.#store + url, { method, headers }).end(body), "response");
      return { status: got.statusCode, headers: got.headers, body: await buffer(got) };
    });
    if (answer === null) response.destroy();
    else response.writeHead(answer.status, answer.headers).end(answer.body);
  }

  [Symbol.dispose](): void {
    this.#server.closeAllConnections();
    this.#server.close();
  }
}
