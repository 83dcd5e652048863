/**
 * The origins that may call from a browser. Any web page can make the browser of a developer post to a broker on
 * loopback: so a request from a foreign `Origin` is refused, and on a loopback listener a `Host` that is no loopback
 * name too (a name of the attacker's own that points to 127.0.0.1).
 *
 * On other listeners every `Host` is taken, since the names of a network cannot be known. But an `Origin` that equals the
 * `Host` proves nothing there: the attacker's page has a name that points to the broker (DNS rebinding). It counts as the
 * broker's own page only under an IP address, which no DNS answer can give to somebody else, or under a name that the
 * broker was told.
 */
import { SentinelError } from "../base/errors.ts";
import { corsOriginFault, hostName, httpNameFault } from "../base/web_origin.ts";
import type { HttpAppOptions } from "./http_options.ts";

const EXPOSED =
  "etag, idempotency-replayed, location, log-cursor, log-offset, log-partition, log-tail, log-timestamp, " +
  "retry-after, www-authenticate, x-request-id";
const ALLOWED_METHODS = "GET, HEAD, POST, PUT, PATCH, DELETE";
/** A preflight's answer may be kept for this long. */
const PREFLIGHT_SECONDS = "600";
const HEADER_NAMES = /^[A-Za-z0-9!#$%&'*+.^_`|~, -]{1,1000}$/;

export class CorsPolicy {
  readonly #origins: ReadonlySet<string>;
  readonly #allowsAny: boolean;
  readonly #isLoopback: boolean;
  /** Names of this broker, without port. */
  readonly #names: ReadonlySet<string>;
  /** The public name, with its port if it has one. */
  readonly #publicHost: string | null;
  /** The last `Host` that passed: most requests bring the same. */
  #lastHost: string | null = null;

  constructor(options: HttpAppOptions) {
    const origins = options.corsOrigins ?? [];
    for (const fault of [...origins.map(corsOriginFault), httpNameFault(options.httpName ?? "localhost")]) {
      if (fault !== null) throw new SentinelError("invalid_parameter", fault);
    }
    this.#origins = new Set(origins.map((origin) => origin.toLowerCase()));
    this.#allowsAny = origins.includes("*");
    this.#isLoopback = options.isLoopback === true;
    this.#publicHost = options.httpName?.toLowerCase() ?? null;
    const publicName = this.#publicHost === null ? null : hostName(this.#publicHost);
    const names = (options.advertisedHosts ?? []).map((host) => host.toLowerCase());
    this.#names = new Set(publicName === null ? names : [...names, publicName]);
  }

  /** Whether other origins than the broker's own may call. */
  get hasCors(): boolean {
    return this.#origins.size > 0;
  }

  /** The fault of a request that this broker must not serve, or null. */
  refuse(request: Request): SentinelError | null {
    if (this.#isLoopback) {
      const host = hostOf(request);
      if (host !== this.#lastHost) {
        const name = hostName(host);
        if (name === null || !this.#isOwnName(name)) {
          return new SentinelError(
            "misdirected",
            `Host ${JSON.stringify(host)} is no name of this broker; --http-name says the one that a proxy passes on`,
          );
        }
        this.#lastHost = host;
      }
    }
    const origin = request.headers.get("origin");
    if (origin === null || this.#isListed(origin) || this.#isOwn(origin, hostOf(request))) return null;
    return new SentinelError(
      "forbidden_origin",
      `Origin ${JSON.stringify(origin)} is not allowed; --cors-origin allows a web application, --http-name says by ` +
        "which name browsers reach this broker",
    );
  }

  /** Headers of an answer to a listed origin, with the preflight's own where that was asked; null for the others. */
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
    const wanted = request.headers.get("access-control-request-headers");
    if (wanted !== null && HEADER_NAMES.test(wanted)) headers["access-control-allow-headers"] = wanted;
    return headers;
  }

  /** A page that the broker itself served. */
  #isOwn(origin: string, host: string): boolean {
    const match = /^https?:\/\/([^/]+)$/.exec(origin.toLowerCase());
    if (match === null) return false;
    const originHost = match[1]!;
    // A proxy may pass its own name for the broker in place of the Host that the browser sent.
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

/** `host:port` as the caller wrote it. A request that was made in this process has it in its URL only. */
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
