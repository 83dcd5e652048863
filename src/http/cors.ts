/**
 * CORS policy and DNS rebinding protection.
 *
 * Any web page can make a developer's browser send requests to a broker on loopback. The broker therefore rejects
 * requests from a foreign `Origin`. A loopback listener also rejects a `Host` that is not one of its own names, because
 * an attacker can point their own domain at 127.0.0.1.
 *
 * So does every listener that requires no credentials, except that it also accepts IP addresses. A container listens on
 * all addresses even if its port is published only on loopback.
 *
 * Other listeners accept any `Host`, because the broker cannot know all of its names on a network. There, an `Origin`
 * that equals `Host` proves nothing: the attacker's domain may resolve to the broker (DNS rebinding). Such a request
 * counts as same-origin only if the host is an IP address, a loopback name or a configured name.
 */
import { SentinelError } from "../base/errors.ts";
import { hostName, validateCorsOrigin, validateHttpName } from "../base/web_origin.ts";
import type { HttpAppOptions } from "./http_options.ts";

const EXPOSED =
  "etag, idempotency-replayed, location, log-cursor, log-offset, log-partition, log-tail, log-timestamp, " +
  "producer-epoch, producer-expected-seq, producer-received-seq, producer-seq, stream-closed, stream-cursor, " +
  "stream-expires-at, stream-next-offset, stream-sse-data-encoding, stream-ttl, stream-up-to-date, " +
  "retry-after, www-authenticate, x-request-id";
const ALLOWED_METHODS = "GET, HEAD, POST, PUT, PATCH, DELETE";
/** How long a browser may cache a preflight response. */
const PREFLIGHT_SECONDS = "600";
const HEADER_NAMES = /^[A-Za-z0-9!#$%&'*+.^_`|~, -]{1,1000}$/;

export class CorsPolicy {
  readonly #origins: ReadonlySet<string>;
  readonly #allowsAny: boolean;
  readonly #isLoopback: boolean;
  readonly #checksHost: boolean;
  /** Host names of this broker, without ports. */
  readonly #names: ReadonlySet<string>;
  /** The value of `--http-name`, including its port if it has one. */
  readonly #publicHost: string | null;
  /** Caches the last accepted `Host`, because most requests send the same one. */
  #lastHost: string | null = null;

  constructor(options: HttpAppOptions) {
    const origins = options.corsOrigins ?? [];
    for (const error of [...origins.map(validateCorsOrigin), validateHttpName(options.httpName ?? "localhost")]) {
      if (error !== null) throw new SentinelError("invalid_parameter", error);
    }
    this.#origins = new Set(origins.map((origin) => origin.toLowerCase()));
    this.#allowsAny = origins.includes("*");
    this.#isLoopback = options.isLoopback === true;
    this.#checksHost = this.#isLoopback || options.isInsecure === true;
    this.#publicHost = options.httpName?.toLowerCase() ?? null;
    const publicName = this.#publicHost === null ? null : hostName(this.#publicHost);
    const names = (options.advertisedHosts ?? []).map((host) => host.toLowerCase());
    this.#names = new Set(publicName === null ? names : [...names, publicName]);
  }

  /** Whether any cross-origin requests are allowed. */
  get hasCors(): boolean {
    return this.#origins.size > 0;
  }

  /** Checks `Host` and `Origin`. Returns the error to reject the request with, or null if it is allowed. */
  validate(request: Request): SentinelError | null {
    if (this.#checksHost) {
      const host = hostOf(request);
      if (host !== this.#lastHost) {
        const name = hostName(host);
        if (name === null || !(this.#isOwnName(name) || (!this.#isLoopback && isAddress(name)))) {
          return new SentinelError(
            "misdirected",
            `Host ${
              JSON.stringify(host)
            } is not a name of this broker. If clients use it, for example through a proxy, set --http-name`,
          );
        }
        this.#lastHost = host;
      }
    }
    const origin = request.headers.get("origin");
    if (origin === null || this.#isListed(origin) || this.#isOwn(origin, hostOf(request))) return null;
    return new SentinelError(
      "forbidden_origin",
      `Origin ${JSON.stringify(origin)} is not allowed. Use --cors-origin to allow a web application, or ` +
        "--http-name to set the name that browsers use to reach this broker",
    );
  }

  /**
   * Returns the CORS response headers, including the preflight headers for OPTIONS. An origin that is not allowed gets
   * only `Vary`. Returns null if CORS is not configured.
   */
  corsHeaders(request: Request): Readonly<Record<string, string>> | null {
    if (this.#origins.size === 0) return null;
    const origin = request.headers.get("origin");
    if (origin === null || !this.#isListed(origin)) return { vary: "origin" };
    const headers: Record<string, string> = {
      "access-control-allow-origin": origin,
      "access-control-expose-headers": EXPOSED,
      vary: "origin",
    };
    if (request.method !== "OPTIONS") return headers;
    headers["access-control-allow-methods"] = ALLOWED_METHODS;
    headers["access-control-max-age"] = PREFLIGHT_SECONDS;
    const requested = request.headers.get("access-control-request-headers");
    if (requested !== null && HEADER_NAMES.test(requested)) headers["access-control-allow-headers"] = requested;
    return headers;
  }

  /** Whether `origin` is a page served by this broker. */
  #isOwn(origin: string, host: string): boolean {
    const match = /^https?:\/\/([^/]+)$/.exec(origin.toLowerCase());
    if (match === null) return false;
    const originHost = match[1]!;
    // A proxy may replace the browser's Host header with its own name for the broker.
    if (originHost === this.#publicHost) return true;
    if (originHost !== host.toLowerCase()) return false;
    const name = hostName(originHost);
    return name !== null && (isAddress(name) || this.#isOwnName(name));
  }

  #isOwnName(name: string): boolean {
    return isLoopbackName(name) || this.#names.has(name);
  }

  #isListed(origin: string): boolean {
    return this.#allowsAny || this.#origins.has(origin.toLowerCase());
  }
}

/** The `host:port` that the client sent. Requests created in this process have no Host header, only a URL. */
function hostOf(request: Request): string {
  const header = request.headers.get("host");
  if (header !== null) return header;
  const start = request.url.indexOf("//") + 2;
  const end = request.url.indexOf("/", start);
  return request.url.slice(start, end === -1 ? undefined : end);
}

function isLoopbackName(name: string): boolean {
  return name === "localhost" || name.endsWith(".localhost") || name === "[::1]" || /^127(\.[0-9]{1,3}){3}$/.test(name);
}

function isAddress(name: string): boolean {
  return name.startsWith("[") || /^[0-9]{1,3}(\.[0-9]{1,3}){3}$/.test(name);
}
