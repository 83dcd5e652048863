/** The HTTP face of the broker: `/v1` for programs that have `fetch()` and nothing else, health, metrics, OpenAPI. */
import { Hono } from "hono";
import { RegExpRouter } from "hono/router/reg-exp-router";
import { asSentinelError, SentinelError } from "../base/errors.ts";
import { workWithin } from "../security/quotas.ts";
import type { RequestContext } from "../platform/http_server.ts";
import { AdmissionControl } from "./admission.ts";
import { answerMemory } from "./response_memory.ts";
import { compressResponse, mayCompress } from "./content_encoding.ts";
import { asBody, commonHeaders, Exchange, respondJson } from "./exchange.ts";
import type { HttpAppContext, PathParameters } from "./http_app_context.ts";
import { type HttpAppOptions, httpLimits } from "./http_options.ts";
import { acceptedFormat, documentFormat } from "./media_types.ts";
import { openApiText } from "./openapi.ts";
import { CorsPolicy } from "./cors.ts";
import { withBackpressure } from "./streaming_body.ts";
import { problemResponse } from "./problem.ts";
import { type Route, ROUTES } from "./routes.ts";

export interface HttpApp {
  /** Answers every request with a `Response`; never fails. */
  handle(request: Request, context: RequestContext): Promise<Response>;
  /** Ends long polls and streams at once, so that they do not hold up a stop; other requests go on. */
  stop(): void;
  /** Paths and methods that there are, for tests that compare. */
  readonly routes: readonly { readonly method: string; readonly path: string }[];
}

type Bindings = { Bindings: { readonly app: HttpAppContext; readonly exchange: Exchange } };

const EMPTY_KEY = /^\/v1\/topics\/[^/]+\/keys\/$/;
const METHODS: readonly string[] = ["GET", "POST", "PUT", "PATCH", "DELETE"];

/** For all apps, by method. Each is made at its first request, since to compile routes takes milliseconds. */
const HONOS = new Map<string, Hono<Bindings>>();

/** GET's also answers HEAD, and the methods that have no routes. */
function honoFor(requested: string): Hono<Bindings> {
  const method = METHODS.includes(requested) ? requested : "GET";
  let hono = HONOS.get(method);
  if (hono === undefined) HONOS.set(method, hono = withRoutes(method));
  return hono;
}

function withRoutes(method: string): Hono<Bindings> {
  const hono = new Hono<Bindings>({ router: new RegExpRouter(), getPath: routePath });
  for (const route of ROUTES.filter((route) => route.method === method)) {
    hono.on(route.method, route.path, (c) => {
      if (route.method === "POST" && route.takesKey !== true) refuseKey(c.req.raw);
      const { app, exchange } = c.env;
      return answerRoute(contextFor(app, route, exchange), route, exchange, c.req.param());
    });
  }
  if (method === "GET") hono.get("/openapi.json", (c) => respondJson(c.env.exchange, 200, openApiText()));
  // Errors are answered in one place, below: Hono's own answers are not problem documents (RFC 9457).
  hono.onError((error) => {
    throw error;
  });
  hono.notFound((c) => missing(c.env.exchange));
  return hono;
}

/** The app for one listener. It holds no connection and no file; everything comes in through `options`. */
export function createHttpApp(options: HttpAppOptions): HttpApp {
  const limits = httpLimits(options.limits);
  const memory = answerMemory(options, limits);
  const app: HttpAppContext = { ...options, limits, admission: new AdmissionControl(limits), memory };
  const rules = new CorsPolicy(options);
  const nextRequestId = requestIds(options);

  function handle(request: Request, context: RequestContext): Promise<Response> {
    const answered = answerSafely(nextRequestId(), request, context);
    const isPlain = request.method !== "HEAD" && !rules.hasCors;
    return isPlain ? answered : answered.then((response) => finish(request, response));
  }

  /** What only few answers need. */
  async function finish(request: Request, response: Response): Promise<Response> {
    // Answers without a body of ours (a 304) may have headers that cannot be changed.
    const headers = new Headers(response.headers);
    for (const [name, value] of Object.entries(rules.corsHeaders(request) ?? {})) headers.append(name, value);
    const { status } = response;
    if (request.method !== "HEAD") return new Response(response.body, { status, headers });
    if (response.body !== null) headers.set("content-length", String((await response.arrayBuffer()).byteLength));
    return new Response(null, { status, headers });
  }

  async function answerSafely(id: string, request: Request, context: RequestContext): Promise<Response> {
    let exchange: Exchange | null = null;
    try {
      const refused = rules.refuse(request);
      if (refused !== null) throw refused;
      exchange = new Exchange(id, request, context, app.admission.enter());
      const response = await honoFor(request.method).fetch(request, { app, exchange });
      // Hono has dropped the body of a HEAD, whose length is to be told.
      const whole = exchange.isHead && exchange.body !== null
        ? new Response(asBody(exchange.body), response)
        : response;
      const sent = mayCompress(exchange) ? await compressResponse(exchange, whole, options.compression) : whole;
      return withBackpressure(exchange, sent, memory);
    } catch (thrown) {
      const error = asSentinelError(thrown);
      if (error.code === "internal") options.onInternalError?.(id, thrown);
      const format = documentFormat(acceptedFormat(request.headers.get("accept")));
      const headers = error.code === "unauthenticated" ? { "www-authenticate": challenge(request) } : {};
      return problemResponse(error, { id, format }, headers);
    } finally {
      if (exchange !== null && !exchange.isStreaming) app.admission.leave(exchange.holding);
    }
  }

  return {
    handle,
    stop: () => app.admission.stop(),
    routes: [...ROUTES.map(({ method, path }) => ({ method, path })), { method: "GET", path: "/openapi.json" }],
  };
}

/** The route's answer; how long it took is noted. */
async function answerRoute(
  app: HttpAppContext,
  route: Route,
  exchange: Exchange,
  path: PathParameters,
): Promise<Response> {
  const startedMs = app.clock.monotonicMs();
  if (path["topic"] !== undefined) await app.broker.learnTopics([path["topic"]]);
  const task = () => route.handle(app, exchange, path);
  const response = await (route.isOpen === true ? task() : workWithin(app.broker.access.allowance, task));
  app.node?.requestTimes.record("http", route.operationId, app.clock.monotonicMs() - startedMs);
  return response;
}

/** The app as the request's caller may use it. Refuses a caller without credentials before anything of its body is read. */
function contextFor(app: HttpAppContext, route: Route, { request, context }: Exchange): HttpAppContext {
  if (app.brokerFor === undefined) return app;
  const authorization = request.headers.get("authorization");
  const certificateName = context.tls?.certificateName ?? null;
  if (route.isOpen === true && authorization === null && certificateName === null) return app;
  try {
    return { ...app, broker: app.brokerFor({ authorization, certificateName, peer: context.peer }) };
  } catch (thrown) {
    // A node that cannot judge credentials yet is alive all the same.
    if (route.isOpen === true && asSentinelError(thrown).row.retryable) return app;
    throw thrown;
  }
}

/** What an answer of 401 says of the way in. */
function challenge(request: Request): string {
  const isWrong = request.headers.get("authorization") !== null;
  return `Bearer realm="sentinel"${isWrong ? ', error="invalid_token"' : ""}`;
}

/** Another method of a path that there is, or a path that there is not. */
function missing(exchange: Exchange): Response {
  const { request, id } = exchange;
  const path = rawPath(request);
  const methods = METHODS.filter((method) => honoFor(method).router.match(method, routePath(request))[0].length > 0);
  if (methods.length === 0) {
    throw new SentinelError("unknown_route", `There is nothing at ${path.slice(0, 300)}`);
  }
  if (methods.includes("GET")) methods.push("HEAD");
  const allow = [...methods, "OPTIONS"].join(", ");
  if (request.method === "OPTIONS") {
    return new Response(null, { status: 204, headers: { ...commonHeaders(exchange), allow } });
  }
  const error = new SentinelError("method_not_allowed", `${path.slice(0, 300)} has ${allow}, not ${request.method}`);
  return problemResponse(error, { id, format: documentFormat(exchange.accepted) }, { allow });
}

/** A header that asks for a guarantee must not be passed over. The other methods are idempotent by themselves. */
function refuseKey(request: Request): void {
  if (request.headers.get("idempotency-key") !== null) {
    throw new SentinelError("invalid_parameter", "Idempotency-Key is for appending records; leave it out here");
  }
}

/** The path as it was sent: a parameter is decoded once, when its handler asks for it, and never before. */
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

/** A slash at the end changes nothing, but for a key: there it says that the key has no bytes. */
function routePath(request: Request): string {
  const path = rawPath(request);
  const hasSlash = path.length > 1 && path.charCodeAt(path.length - 1) === 0x2f;
  return hasSlash && !EMPTY_KEY.test(path) ? path.slice(0, -1) : path;
}

/** Ids that no two requests share: a part of the app's own, and a number. */
function requestIds(options: HttpAppOptions): () => string {
  const prefix = options.random.uint32().toString(36).padStart(7, "0");
  let count = 0;
  return () => `${prefix}-${(count++).toString(36)}`;
}
