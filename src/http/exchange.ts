/** One request on its way through the app, and the answers that it can get. */
import type { RequestContext } from "../platform/http_server.ts";
import { type CborInput, encodeCbor } from "../cbor/encode_cbor.ts";
import type { Reservation } from "./admission.ts";
import { acceptedFormat, type AnswerFormat, documentFormat } from "./media_types.ts";

export class Exchange {
  /** Names the request in the answer's `X-Request-Id`, in problems and in the log. */
  readonly id: string;
  readonly request: Request;
  readonly context: RequestContext;
  readonly holding: Reservation;
  /** Set when the answer is a stream: the request leaves when that ends, not when the answer starts. */
  isStreaming = false;
  /** The answer's body where it is whole, so that it can be compressed. */
  body: string | Uint8Array | null = null;
  #accepted: AnswerFormat | null = null;

  constructor(id: string, request: Request, context: RequestContext, holding: Reservation) {
    this.id = id;
    this.request = request;
    this.context = context;
    this.holding = holding;
  }

  /** The form that the caller asked for. */
  get accepted(): AnswerFormat {
    this.#accepted ??= acceptedFormat(this.request.headers.get("accept"));
    return this.#accepted;
  }

  get isHead(): boolean {
    return this.request.method === "HEAD";
  }
}

/** An answer of one document, in the form that the caller asked for. */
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

/** An answer whose JSON text is there already: the short way of produce and read. */
export function respondJson(
  exchange: Exchange,
  status: number,
  text: string,
  headers?: Readonly<Record<string, string>>,
): Response {
  exchange.body = text;
  const all = commonHeaders(exchange);
  all["content-type"] = "application/json";
  return new Response(text, { status, headers: headers === undefined ? all : { ...all, ...headers } });
}

/** On every answer. Nothing may be kept by a cache unless a route says otherwise, and no browser may guess at its type. */
export function commonHeaders(exchange: { readonly id: string }): Record<string, string> {
  return { "x-request-id": exchange.id, "x-content-type-options": "nosniff", "cache-control": "no-store" };
}

/**
 * On a stream of records. A proxy that collects the answer (nginx by default), or compresses it, would hold records back
 * until its buffer is full. Some compress what must not be transformed (Caddy up to 2.6.2), but none does it twice: hence
 * a content encoding that changes nothing.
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

/** The web types want to know that no other thread shares the bytes; ours never do. */
export function asBody<Body extends string | Uint8Array>(
  bytes: Body,
): Body extends string ? Body : Uint8Array<ArrayBuffer> {
  return bytes as Body extends string ? Body : Uint8Array<ArrayBuffer>;
}
