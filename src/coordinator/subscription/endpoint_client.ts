/**
 * The HTTP/1.1 client of one push subscription. It follows no redirects, and shares no connections with others.
 *
 * The runtimes' clients cannot be restricted to a checked address: `fetch` resolves the name again, and on Deno even
 * `node:https` with its own agent sends requests through `HTTPS_PROXY`.
 */
import { PlatformError } from "../../base/errors.ts";
import { PUSH_LIMITS } from "../../base/push_limits.ts";
import type { Cancel, Clock } from "../../platform/clock.ts";
import type { Connection } from "../../platform/network.ts";
import type { Endpoint } from "./endpoint.ts";
import type { EndpointConnector } from "./endpoint_connector.ts";
import { type ResponseHead, ResponseReader } from "./response_reader.ts";

export type PostResult =
  /** `body` is null if it is malformed, incomplete or too large. */
  | { readonly kind: "response"; readonly head: ResponseHead; readonly body: Uint8Array | null }
  /** The request was not sent. */
  | { readonly kind: "unreachable"; readonly reason: string }
  /** The endpoint may have received the request. */
  | { readonly kind: "failed"; readonly reason: string };

interface OpenConnection {
  readonly connection: Connection;
  readonly reader: ResponseReader;
}

/** The progress of one request. */
interface Exchange {
  open: OpenConnection | null;
  head: ResponseHead | null;
  isAborted: boolean;
}

export class EndpointClient {
  readonly #endpoint: Endpoint;
  readonly #connector: Pick<EndpointConnector, "connect">;
  readonly #clock: Clock;
  /** Unused connections with their idle timers, most recently used last. */
  readonly #idle: { readonly open: OpenConnection; readonly cancel: Cancel }[] = [];
  /** A function for each request in flight that ends it. */
  readonly #aborts = new Set<() => void>();
  #isClosed = false;

  constructor(endpoint: Endpoint, connector: Pick<EndpointConnector, "connect">, clock: Clock) {
    this.#endpoint = endpoint;
    this.#connector = connector;
    this.#clock = clock;
  }

  /** Sends a POST request. `timeoutMs` covers everything from the DNS lookup to the response body. Never rejects. */
  post(headers: Readonly<Record<string, string>>, body: Uint8Array, timeoutMs: number): Promise<PostResult> {
    const { authority, target } = this.#endpoint;
    const lines = Object.entries({ host: authority, "content-length": body.length, ...headers })
      .map(([name, value]) => `${name}: ${value}\r\n`);
    const request = [new TextEncoder().encode(`POST ${target} HTTP/1.1\r\n${lines.join("")}\r\n`), body];
    const exchange: Exchange = { open: null, head: null, isAborted: false };
    return new Promise((resolve) => {
      const finish = (result: PostResult): void => {
        cancel();
        this.#aborts.delete(abort);
        resolve(result);
      };
      const abort = (): void => {
        const { open, head } = exchange;
        exchange.isAborted = true;
        open?.connection.close({ abort: true });
        if (head !== null) finish({ kind: "response", head, body: null });
        else if (open !== null) finish({ kind: "failed", reason: `No response within ${timeoutMs} ms` });
        else finish({ kind: "unreachable", reason: `Cannot connect to ${authority} within ${timeoutMs} ms` });
      };
      const cancel = this.#clock.after(timeoutMs, abort);
      this.#aborts.add(abort);
      void this.#send(request, exchange).then(finish);
    });
  }

  /** Closes the unused connections now, and the others when their requests end. */
  close(): void {
    this.#isClosed = true;
    for (const { open } of [...this.#idle]) this.#evict(open);
  }

  /** Closes all connections. Requests in flight end as if they had timed out. */
  abort(): void {
    this.close();
    for (const abort of [...this.#aborts]) abort();
  }

  async #send(request: readonly Uint8Array[], exchange: Exchange): Promise<PostResult> {
    const idle = this.#idle.pop();
    if (idle !== undefined) {
      idle.cancel();
      const result = await this.#sendOn(idle.open, request, exchange);
      // The server may have closed the connection just as the request was sent. That must not cost an attempt.
      if (result.kind === "response" || exchange.isAborted || idle.open.reader.receivedBytes > 0) return result;
      exchange.open = null;
    }
    let connection: Connection;
    try {
      connection = await this.#connector.connect(this.#endpoint, () => exchange.isAborted);
    } catch (thrown) {
      return { kind: "unreachable", reason: thrown instanceof PlatformError ? thrown.message : "Cannot connect" };
    }
    if (!exchange.isAborted) {
      return await this.#sendOn({ connection, reader: new ResponseReader(connection) }, request, exchange);
    }
    connection.close({ abort: true });
    return { kind: "unreachable", reason: "The request was aborted" };
  }

  async #sendOn(open: OpenConnection, request: readonly Uint8Array[], exchange: Exchange): Promise<PostResult> {
    const { connection, reader } = open;
    exchange.open = open;
    // A server may respond without reading the whole request, so do not wait for the write.
    let isWritten = false;
    connection.write(request).then(() => isWritten = true, () => {});
    let body: Uint8Array | null = null;
    try {
      exchange.head = await reader.readHead();
      body = await reader.readBody(exchange.head);
    } catch {
      // The result reports how much of the response was valid.
    }
    const { head } = exchange;
    const isReusable = body !== null && head!.isPersistent && isWritten && reader.isReusable;
    if (isReusable && !this.#isClosed && !exchange.isAborted) this.#keep(open);
    else connection.close({ abort: !isWritten });
    if (head !== null) return { kind: "response", head, body };
    return { kind: "failed", reason: "The connection ended without a valid HTTP response" };
  }

  #keep(open: OpenConnection): void {
    const evict = (): void => this.#evict(open);
    this.#idle.push({ open, cancel: this.#clock.after(PUSH_LIMITS.idleMsMax, evict) });
    void open.reader.whenReadable().then(evict);
  }

  /** Closes a connection unless it is in use. */
  #evict(open: OpenConnection): void {
    const at = this.#idle.findIndex((each) => each.open === open);
    if (at < 0) return;
    this.#idle.splice(at, 1)[0]!.cancel();
    open.connection.close();
  }
}
