/** The broker's HTTP API: the `/v1` routes, health checks, metrics and the OpenAPI document. */
import { Hono } from "hono";
import { RegExpRouter } from "hono/router/reg-exp-router";
import { CLUSTER } from "../base/acl_rule.ts";
import { asSentinelError, SentinelError } from "../base/errors.ts";
import { ownerOfClient, subjectOfClient, withOrigin } from "../broker/dispatcher.ts";
import { RequestCost, UNAUTHENTICATED_OWNER } from "../broker/request_cost.ts";
import type { BrokerApi } from "../broker/broker_api.ts";
import { runWithinQuota } from "../security/quotas.ts";
import type { RequestContext } from "../platform/http_server.ts";
import { AdmissionControl } from "./admission.ts";
import { createResponseMemory, type ResponseMemory } from "./response_memory.ts";
import { compressResponse, mayCompress, ResponseCompressor } from "./content_encoding.ts";
import { asBody, commonHeaders, Exchange, respondJson } from "./exchange.ts";
import type { HttpAppContext, PathParameters } from "./http_app_context.ts";
import { type HttpAppOptions, httpLimits } from "./http_options.ts";
import { acceptedFormat, documentFormat } from "./media_types.ts";
import { openApiText } from "./openapi.ts";
import { CorsPolicy } from "./cors.ts";
import { withBackpressure } from "./streaming_body.ts";
import { problemResponse } from "./problem.ts";
import { type Route, ROUTES } from "./routes.ts";
import { takeUrlToken, urlTokenNotAccepted, withoutCaching } from "./url_token.ts";

export interface HttpApp {
  /** Handles a request. Never rejects: errors are returned as problem responses. */
  handle(request: Request, context: RequestContext): Promise<Response>;
  /** Ends long polls and streams immediately so that they do not delay shutdown. Other requests continue. */
  stop(): void;
  /** All methods and paths, so that tests can compare them with the OpenAPI document. */
  readonly routes: readonly { readonly method: string; readonly path: string }[];
}

type Bindings = { Bindings: { readonly app: HttpAppContext; readonly exchange: Exchange } };

const EMPTY_KEY = /^\/v1\/topics\/[^/]+\/keys\/$/;
const METHODS: readonly string[] = ["GET", "POST", "PUT", "PATCH", "DELETE"];

/** One router per method, shared by all apps. Created on first use, because compiling routes takes milliseconds. */
const HONOS = new Map<string, Hono<Bindings>>();

/** The GET router also handles HEAD and methods that have no routes. */
function honoFor(requested: string): Hono<Bindings> {
  const method = METHODS.includes(requested) ? requested : "GET";
  let hono = HONOS.get(method);
  if (hono === undefined) HONOS.set(method, hono = withRoutes(method));
  return hono;
}

function withRoutes(method: string): Hono<Bindings> {
  const hono = new Hono<Bindings>({ router: new RegExpRouter(), getPath: routePath });
  for (const route of ROUTES.filter((route) => route.method === method)) {
    hono.on(route.method, route.matchesSubpaths === true ? `${route.path}{.+}` : route.path, (c) => {
      if (route.method === "POST" && route.acceptsIdempotencyKey !== true) rejectMissingKey(c.req.raw);
      const { app, exchange } = c.env;
      const authorized = contextFor(app, route, exchange);
      if (authorized instanceof Promise) {
        return authorized.then((each) => runRoute(each, route, exchange, c.req.param()));
      }
      return runRoute(authorized, route, exchange, c.req.param());
    });
  }
  if (method === "GET") hono.get("/openapi.json", (c) => respondJson(c.env.exchange, 200, openApiText()));
  // Rethrow so that `handleSafely` builds every error response. Hono's own are not RFC 9457 problem documents.
  hono.onError((error) => {
    throw error;
  });
  hono.notFound((c) => handleUnmatched(c.env.exchange));
  return hono;
}

/** Creates the app for one listener. The app owns no connections or files; its dependencies come from `options`. */
export function createHttpApp(options: HttpAppOptions): HttpApp {
  const limits = httpLimits(options.limits);
  const memory = createResponseMemory(options, limits);
  const app: HttpAppContext = { ...options, limits, admission: new AdmissionControl(limits), memory };
  const cors = new CorsPolicy(options);
  const compressor = new ResponseCompressor(options.compression, options.clock);
  const nextRequestId = requestIds(options);

  function handle(request: Request, context: RequestContext): Promise<Response> {
    const pending = handleSafely(nextRequestId(), request, context);
    const isUncompressed = request.method !== "HEAD" && !cors.hasCors;
    return isUncompressed ? pending : pending.then((response) => finish(request, response));
  }

  /** Slow path: adds CORS headers, and replaces the body of a HEAD response with its length. */
  async function finish(request: Request, response: Response): Promise<Response> {
    // Copy the headers, because those of a response without a body (such as a 304) may be immutable.
    const headers = new Headers(response.headers);
    for (const [name, value] of Object.entries(cors.corsHeaders(request) ?? {})) headers.append(name, value);
    const { status } = response;
    if (request.method !== "HEAD") return new Response(response.body, { status, headers });
    if (response.body !== null) headers.set("content-length", String((await response.arrayBuffer()).byteLength));
    return new Response(null, { status, headers });
  }

  async function handleSafely(id: string, request: Request, context: RequestContext): Promise<Response> {
    let exchange: Exchange | null = null;
    try {
      const rejection = cors.validate(request);
      if (rejection !== null) throw rejection;
      const taken = takeUrlToken(request);
      exchange = new Exchange(id, taken?.request ?? request, context, app.admission.enter());
      exchange.urlToken = taken?.token;
      const routed = await honoFor(request.method).fetch(exchange.request, { app, exchange });
      const response = taken === null ? routed : withoutCaching(routed);
      // Hono drops the body of a HEAD response. Restore it so that `finish` can compute Content-Length.
      const buffered = exchange.isHead && exchange.body !== null
        ? new Response(asBody(exchange.body), response)
        : response;
      const sent = mayCompress(exchange) ? await compressResponse(exchange, buffered, compressor) : buffered;
      return withBackpressure(exchange, sent, memory);
    } catch (thrown) {
      const error = asSentinelError(thrown);
      if (error.code === "internal") options.onInternalError?.(id, thrown);
      return errorResponse(error, { id, request }, exchange, memory);
    } finally {
      if (exchange !== null && !exchange.isStreaming) app.admission.leave(exchange.reservation);
    }
  }

  return {
    handle,
    stop: () => app.admission.stop(),
    routes: [...ROUTES.map(({ method, path }) => ({ method, path })), { method: "GET", path: "/openapi.json" }],
  };
}

/** A problem document can list thousands of invalid records, so it is charged and sent like any other response. */
function errorResponse(
  error: SentinelError,
  { id, request }: { readonly id: string; readonly request: Request },
  exchange: Exchange | null,
  memory: ResponseMemory,
): Response {
  const format = documentFormat(acceptedFormat(request.headers.get("accept")));
  const headers = error.definition.httpStatus === 401 ? { "www-authenticate": challenge(request, exchange) } : {};
  if (exchange === null) return problemResponse(error, { id, format }, headers);
  const response = problemResponse(error, { id, format }, headers, (body) => exchange.body = body);
  try {
    return withBackpressure(exchange, response, memory);
  } catch (thrown) {
    exchange.cost.release();
    return problemResponse(asSentinelError(thrown), { id, format });
  }
}

/** Runs the route's handler and records its latency. */
async function runRoute(
  app: HttpAppContext,
  route: Route,
  exchange: Exchange,
  path: PathParameters,
): Promise<Response> {
  const startedMs = app.clock.monotonicMs();
  const owner = ownerOfClient(app.broker);
  app.admission.assign(exchange.reservation, owner);
  exchange.reservation.subject = subjectOfClient(app.broker);
  const isAnonymous = route.isPublic === true && app.brokerFor !== undefined;
  exchange.cost = new RequestCost(app.requestMemory, isAnonymous ? UNAUTHENTICATED_OWNER : owner);
  if (route.bodyAcl !== undefined && app.brokerFor !== undefined) {
    const [operation, resource] = route.bodyAcl;
    app.broker.security.authorize(operation, resource, path[resource] ?? CLUSTER);
  }
  const refreshing = path["topic"] === undefined ? null : app.broker.refreshIfUnknown([path["topic"]]);
  if (refreshing !== null) await refreshing;
  const task = () => route.handle(app, exchange, path);
  const response = await (route.isPublic === true ? task() : runWithinQuota(app.broker.security.quota, task));
  app.node?.requestTimes.record("http", route.operationId, app.clock.monotonicMs() - startedMs);
  return response;
}

/**
 * Returns the context with a broker that is authorized as the caller. Rejects an unauthenticated caller before the
 * request body is read.
 */
function contextFor(
  app: HttpAppContext,
  route: Route,
  { request, context, reservation, urlToken }: Exchange,
): HttpAppContext | Promise<HttpAppContext> {
  if (urlToken !== undefined && route.acceptsUrlToken !== true) throw urlTokenNotAccepted();
  if (app.brokerFor === undefined) {
    if (urlToken !== undefined) {
      throw new SentinelError("security_disabled", "Authentication is not enabled on this broker. Omit access_token");
    }
    // Without authentication, reads and produce requests cause no audit events.
    if (route.method === "GET" || route.acceptsIdempotencyKey === true) return app;
    return { ...app, broker: withOrigin(app.broker, { protocol: "http", peer: context.peer }) };
  }
  const authorization = request.headers.get("authorization");
  const certificateName = context.tls?.certificateName ?? null;
  if (route.isPublic === true && authorization === null && certificateName === null) return app;
  const accept = (broker: BrokerApi): HttpAppContext => {
    context.onAuthenticated?.(ownerOfClient(broker));
    return { ...app, broker };
  };
  const reject = (thrown: unknown): HttpAppContext => {
    // Public routes such as `/livez` must still work while the node cannot verify credentials yet.
    const isAdmitted = reservation.kind === "work";
    if (route.isPublic === true && isAdmitted && asSentinelError(thrown).definition.retryable) return app;
    throw thrown;
  };
  try {
    const broker = app.brokerFor({ authorization, urlToken, certificateName, peer: context.peer });
    if (!(broker instanceof Promise)) return accept(broker);
    // Forged tokens that wait for their verification must not take the capacity of authenticated requests.
    broker.catch(() => {});
    app.admission.assign(reservation, UNAUTHENTICATED_OWNER);
    return broker.then(accept, reject);
  } catch (thrown) {
    return reject(thrown);
  }
}

/** The `WWW-Authenticate` header of a 401 response (RFC 6750). */
function challenge(request: Request, exchange: Exchange | null): string {
  const hasCredentials = request.headers.get("authorization") !== null || exchange?.urlToken !== undefined;
  return `Bearer realm="sentinel"${hasCredentials ? ', error="invalid_token"' : ""}`;
}

/** Handles a request that matches no route: 404 for an unknown path, 204 for OPTIONS, and otherwise 405. */
function handleUnmatched(exchange: Exchange): Response {
  const { request, id } = exchange;
  const path = rawPath(request);
  const methods = METHODS.filter((method) => honoFor(method).router.match(method, routePath(request))[0].length > 0);
  if (methods.length === 0) {
    throw new SentinelError("unknown_route", `No route matches ${path.slice(0, 300)}`);
  }
  if (methods.includes("GET")) methods.push("HEAD");
  const allow = [...methods, "OPTIONS"].join(", ");
  if (request.method === "OPTIONS") {
    return new Response(null, { status: 204, headers: { ...commonHeaders(exchange), allow } });
  }
  const detail = `Method ${request.method} is not allowed for ${path.slice(0, 300)}. Allowed methods: ${allow}`;
  const error = new SentinelError("method_not_allowed", detail);
  return problemResponse(error, { id, format: documentFormat(exchange.accepted) }, { allow });
}

/**
 * Rejects `Idempotency-Key` on POST routes that do not support it, because ignoring it would silently drop a guarantee.
 * The other methods are already idempotent.
 */
function rejectMissingKey(request: Request): void {
  if (request.headers.get("idempotency-key") !== null) {
    throw new SentinelError("invalid_parameter", "Idempotency-Key is only supported when producing records");
  }
}

/** The path without percent-decoding. Each parameter is decoded exactly once, when it is passed to the handler. */
function rawPath(request: Request): string {
  const { url } = request;
  const start = url.indexOf("/", url.indexOf("//") + 2);
  if (start === -1) return "/";
  for (let at = start; at < url.length; at++) {
    const unit = url.charCodeAt(at);
    if (unit === 0x3f || unit === 0x23) return url.slice(start, at);
  }
  return url.slice(start);
}

/** Strips a trailing slash, except in `/keys/`, where it denotes the empty key. */
function routePath(request: Request): string {
  const path = rawPath(request);
  const hasSlash = path.length > 1 && path.charCodeAt(path.length - 1) === 0x2f;
  return hasSlash && !EMPTY_KEY.test(path) ? path.slice(0, -1) : path;
}

/** Returns a generator of unique request ids: a random prefix for this app, followed by a counter. */
function requestIds(options: HttpAppOptions): () => string {
  const prefix = options.random.uint32().toString(36).padStart(7, "0");
  let count = 0;
  return () => `${prefix}-${(count++).toString(36)}`;
}
