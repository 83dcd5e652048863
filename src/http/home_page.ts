/** `GET /`: serves the dashboard to browsers, and the broker's addresses and first topics to other clients. */
import { assert } from "../base/assert.ts";
import { LIMITS } from "../base/limits.ts";
import { decodeBase64 } from "../bytes/base64.ts";
import { acceptsCodec } from "./content_encoding.ts";
import { DOCUMENT, SCRIPT_SHA256, STYLE_SHA256 } from "./dashboard.generated.ts";
import { matches } from "./etag.ts";
import { asBody, commonHeaders, type Exchange, respond } from "./exchange.ts";
import type { HttpAppContext } from "./http_app_context.ts";
import { queryReader } from "./query.ts";
import { noQuerySchema } from "./schemas.ts";
import { topicRows } from "./topic_routes.ts";

const readNoQuery = queryReader(noQuerySchema);

/** Responds with the dashboard if `Accept` includes HTML, and otherwise with JSON or CBOR. */
export async function getHome(app: HttpAppContext, exchange: Exchange): Promise<Response> {
  const { url, headers } = exchange.request;
  if (/\btext\/html\b/i.test(headers.get("accept") ?? "")) return await dashboard(app, exchange);
  readNoQuery(url);
  return respond(exchange, 200, await summaryOf(app, exchange.request), VARIES);
}

const VARIES = { vary: "accept" };

/**
 * Allows only the dashboard's own script and style, and connections only to this broker. Trusted Types with no policy
 * make the browser reject every API that parses a string as markup.
 */
const CONTENT_SECURITY_POLICY = [
  "default-src 'none'",
  `script-src 'sha256-${SCRIPT_SHA256}'`,
  `style-src 'sha256-${STYLE_SHA256}'`,
  "connect-src 'self'",
  "img-src data:",
  "base-uri 'none'",
  "form-action 'none'",
  "frame-ancestors 'none'",
  "require-trusted-types-for 'script'",
  "trusted-types 'none'",
].join("; ");

let gzipped: Uint8Array | null = null;

async function dashboard({ compression }: HttpAppContext, exchange: Exchange): Promise<Response> {
  const { request } = exchange;
  gzipped ??= decodeBase64(DOCUMENT.replaceAll("\n", ""));
  assert(gzipped !== null, "The embedded dashboard must be valid base64");
  const acceptsGzip = acceptsCodec(request.headers.get("accept-encoding"), "gzip");
  const etag = `"${SCRIPT_SHA256.slice(0, 12)}${STYLE_SHA256.slice(0, 12)}${acceptsGzip ? "-gzip" : ""}"`;
  const headers: Record<string, string> = {
    ...commonHeaders(exchange),
    etag,
    vary: "accept, accept-encoding",
    // The browser revalidates on every load and downloads the page again only if it has changed.
    "cache-control": "no-cache",
    "content-security-policy": CONTENT_SECURITY_POLICY,
    "referrer-policy": "no-referrer",
  };
  if (matches(request.headers.get("if-none-match"), etag)) return new Response(null, { status: 304, headers });
  const body = acceptsGzip ? gzipped : await compression.decompress("gzip", gzipped, LIMITS.dashboardBytesMax);
  headers["content-type"] = "text/html; charset=utf-8";
  if (acceptsGzip) headers["content-encoding"] = "gzip";
  headers["content-length"] = String(body.length);
  return new Response(asBody(body), { status: 200, headers });
}

async function summaryOf(app: HttpAppContext, request: Request) {
  const { nodes } = app.broker.describeCluster();
  const names = app.broker.topicNames();
  const { host, port } = nodes[0]!;
  return {
    http: addressOf(request),
    kafka: `${host.includes(":") ? `[${host}]` : host}:${port}`,
    topics: await topicRows(app, names.slice(0, LIMITS.httpHomeTopicsMax)),
    topicCount: names.length,
  };
}

/** The base URL that the client used, so that the returned address is reachable from that client. */
function addressOf(request: Request): string {
  const { protocol, host } = new URL(request.url);
  const isSecure = protocol === "https:" || request.headers.get("x-forwarded-proto") === "https";
  return `${isSecure ? "https" : "http"}://${request.headers.get("host") ?? host}`;
}
