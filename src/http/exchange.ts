/** Per-request state, and helpers that build responses. */
import { RequestCost } from "../broker/request_cost.ts";
import type { RequestContext } from "../platform/http_server.ts";
import { type CborInput, encodeCbor } from "../cbor/encode_cbor.ts";
import type { Reservation } from "./admission.ts";
import { acceptedFormat, documentFormat, type ResponseFormat } from "./media_types.ts";

export class Exchange {
  /** The request id. Appears in the `X-Request-Id` header, in problem documents and in the log. */
  readonly id: string;
  readonly request: Request;
  readonly context: RequestContext;
  readonly reservation: Reservation;
  /** Replaced by a cost that is charged to the caller once the caller is known. */
  cost = new RequestCost();
  /** Set for a streaming response, whose reservation is released when the stream ends instead of when it starts. */
  isStreaming = false;
  /** The response body if it is fully buffered, kept so that it can be compressed. */
  body: string | Uint8Array | null = null;
  /** The `access_token` parameter, which has been removed from the URL of `request`. */
  urlToken: string | undefined;
  #accepted: ResponseFormat | null = null;

  constructor(id: string, request: Request, context: RequestContext, reservation: Reservation) {
    this.id = id;
    this.request = request;
    this.context = context;
    this.reservation = reservation;
  }

  /** The response format negotiated from the `Accept` header. */
  get accepted(): ResponseFormat {
    this.#accepted ??= acceptedFormat(this.request.headers.get("accept"));
    return this.#accepted;
  }

  get isHead(): boolean {
    return this.request.method === "HEAD";
  }
}

/** Responds with one document, in JSON or CBOR according to `Accept`. */
export function respond(
  exchange: Exchange,
  status: number,
  value: CborInput,
  headers?: Readonly<Record<string, string>>,
): Response {
  if (documentFormat(exchange.accepted) === "json") {
    return respondJson(exchange, status, JSON.stringify(value), headers);
  }
  const bytes = encodeCbor(value);
  exchange.body = bytes;
  return new Response(asBody(bytes), {
    status,
    headers: { ...commonHeaders(exchange), "content-type": "application/cbor", ...headers },
  });
}

/** Responds with JSON that is already serialized. */
export function respondJson(
  exchange: Exchange,
  status: number,
  text: string,
  headers?: Readonly<Record<string, string>>,
): Response {
  exchange.body = text;
  if (headers !== undefined) return new Response(text, { status, headers: { ...jsonHeaders(exchange), ...headers } });
  jsonTemplate ??= new Headers(jsonHeaders(exchange));
  jsonTemplate.set("x-request-id", exchange.id);
  return new Response(text, { status, headers: jsonTemplate });
}

/** `Response` copies its headers. On Bun, copying a `Headers` takes a third of the time of converting an object. */
let jsonTemplate: Headers | undefined;

function jsonHeaders(exchange: Exchange): Record<string, string> {
  return { ...commonHeaders(exchange), "content-type": "application/json" };
}

/** Headers of every response. They disable MIME sniffing, and disable caching unless a route overrides that. */
export function commonHeaders(exchange: { readonly id: string }): Record<string, string> {
  return { "x-request-id": exchange.id, "x-content-type-options": "nosniff", "cache-control": "no-store" };
}

/**
 * Headers of a record stream. A proxy that buffers the response (nginx does by default) or compresses it would delay
 * records until its buffer is full. Some proxies ignore `no-transform` (Caddy up to 2.6.2), but none compresses a
 * response that already has a content encoding, so the stream declares `identity`.
 */
export function streamHeaders(exchange: { readonly id: string }, contentType: string): Record<string, string> {
  return {
    ...commonHeaders(exchange),
    "content-type": contentType,
    "cache-control": "no-store, no-transform",
    "content-encoding": "identity",
    "x-accel-buffering": "no",
  };
}

/** Narrows the type for `Response`, which does not accept a SharedArrayBuffer. Bodies never use one. */
export function asBody<Body extends string | Uint8Array>(
  bytes: Body,
): Body extends string ? Body : Uint8Array<ArrayBuffer> {
  return bytes as Body extends string ? Body : Uint8Array<ArrayBuffer>;
}
