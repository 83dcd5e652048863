/** Loads and refreshes the public keys of one OIDC issuer (OpenID Connect Discovery 1.0, RFC 7517). */
import { SentinelError } from "../base/errors.ts";
import { LIMITS } from "../base/limits.ts";
import { isHttpsUrl, isLoopbackUrl, type OidcIssuerSettings } from "../base/oidc_settings.ts";
import type { Cancel, Clock } from "../platform/clock.ts";
import type { Jwk, JwtAlgorithm } from "../platform/jwt.ts";
import type { OutboundHttp } from "../platform/outbound_http.ts";

export type JsonObject = Readonly<Record<string, unknown>>;

export interface OidcKey {
  readonly id: string;
  readonly jwk: Jwk;
  readonly algorithms: readonly JwtAlgorithm[];
}

export interface OidcKeysOptions {
  readonly clock: Clock;
  readonly outbound: Pick<OutboundHttp, "get">;
  /** Called after every attempt to load the keys, with the reason if it failed. */
  readonly onRefresh: (failure: string | null) => void;
}

/** The supported key types: the public members of their JWKs, and the algorithms that they verify. */
const KEY_TYPES: readonly { kty: string; crv?: string; members: string[]; algorithms: JwtAlgorithm[] }[] = [
  { kty: "RSA", members: ["kty", "n", "e"], algorithms: ["RS256", "PS256"] },
  { kty: "EC", crv: "P-256", members: ["kty", "crv", "x", "y"], algorithms: ["ES256"] },
  { kty: "OKP", crv: "Ed25519", members: ["kty", "crv", "x"], algorithms: ["EdDSA"] },
];

/** Sends no request until the first token of the issuer arrives. From then on it refreshes the keys periodically. */
export class OidcKeys {
  readonly settings: OidcIssuerSettings;
  readonly #options: OidcKeysOptions;
  /** A refresh keeps the object of an unchanged key, so sessions can compare keys by identity. */
  #keys: ReadonlySet<OidcKey> = new Set();
  /** The times of the last success and of the last attempt, on the monotonic clock. */
  #loadedMs = -Infinity;
  #attemptedMs = -Infinity;
  #refreshing: Promise<boolean> | null = null;
  #cancelTimer: Cancel = () => {};
  #isClosed = false;

  constructor(settings: OidcIssuerSettings, options: OidcKeysOptions) {
    this.settings = settings;
    this.#options = options;
  }

  /**
   * Returns the keys with this id, which is an empty list if the issuer has none. Fails with the retryable `not_ready` if
   * that cannot be determined now.
   */
  async find(id: string): Promise<OidcKey[]> {
    const matching = () => this.#isStale ? [] : [...this.#keys].filter((key) => key.id === id);
    if (matching().length > 0) return matching();
    const waitMs = this.#attemptedMs + LIMITS.oidcRefreshGapMsMin - this.#options.clock.monotonicMs();
    if (this.#refreshing === null && waitMs > 0) throw this.#unavailable(waitMs);
    if (!await this.#refresh()) throw this.#unavailable(LIMITS.oidcRefreshGapMsMin);
    return matching();
  }

  /** Returns an error if a key that `find` returned is no longer trusted, otherwise null. */
  validate(key: OidcKey): SentinelError | null {
    if (this.#isStale) return this.#unavailable(LIMITS.oidcRefreshGapMsMin);
    if (this.#keys.has(key)) return null;
    return new SentinelError("unauthenticated", `${this.settings.issuer} has withdrawn the key that signed the token`);
  }

  close(): void {
    this.#isClosed = true;
    this.#cancelTimer();
  }

  get #isStale(): boolean {
    return this.#options.clock.monotonicMs() - this.#loadedMs >= LIMITS.oidcKeysAgeMsMax;
  }

  #unavailable(retryAfterMs: number): SentinelError {
    const detail = `Cannot verify the token yet: its key has not been loaded from ${this.settings.issuer}. Retry later`;
    return new SentinelError("not_ready", detail, { details: { retryAfterMs: Math.ceil(retryAfterMs) } });
  }

  /** Resolves to whether the keys were loaded. Concurrent callers share one attempt. */
  #refresh(): Promise<boolean> {
    const { clock, onRefresh } = this.#options;
    const finish = (failure: string | null): boolean => {
      this.#refreshing = null;
      this.#attemptedMs = clock.monotonicMs();
      this.#cancelTimer();
      if (!this.#isClosed) this.#cancelTimer = clock.after(LIMITS.oidcRefreshMs, () => void this.#refresh());
      onRefresh(failure);
      return failure === null;
    };
    return this.#refreshing ??= this.#load().then(
      () => finish(null),
      (thrown: unknown) => finish(thrown instanceof Error ? thrown.message : String(thrown)),
    );
  }

  async #load(): Promise<void> {
    const url = this.settings.jwksUri ?? await this.#discover();
    const { keys } = await this.#get(url);
    if (!Array.isArray(keys)) throw new SentinelError("invalid_config", `${url} is not a JWKS: it has no keys array`);
    const known = new Map([...this.#keys].map((key) => [JSON.stringify(key), key]));
    this.#keys = new Set(keys.flatMap(usableKey).map((key) => known.get(JSON.stringify(key)) ?? key));
    this.#loadedMs = this.#options.clock.monotonicMs();
  }

  async #discover(): Promise<string> {
    const { issuer } = this.settings;
    const url = `${issuer.replace(/\/$/, "")}/.well-known/openid-configuration`;
    const { issuer: named, jwks_uri: uri } = await this.#get(url);
    if (named !== issuer) {
      throw new SentinelError("invalid_config", `${url} names the issuer ${JSON.stringify(named)}, not ${issuer}`);
    }
    // A remote issuer must not direct the broker to a service on the broker's own host.
    if (typeof uri === "string" && (isLoopbackUrl(uri) ? isLoopbackUrl(issuer) : isHttpsUrl(uri))) return uri;
    throw new SentinelError(
      "invalid_config",
      `The jwks_uri ${JSON.stringify(uri)} of ${url} is not a remote HTTPS URL`,
    );
  }

  async #get(url: string): Promise<JsonObject> {
    const { outbound } = this.#options;
    const limits = { timeoutMs: LIMITS.oidcRequestMsMax, bytesMax: LIMITS.oidcResponseBytesMax };
    const { status, text } = await outbound.get(url, limits);
    const document = status === 200 ? parseJsonObject(text) : null;
    if (document !== null) return document;
    throw new SentinelError("invalid_config", `${url} returned status ${status}; expected 200 and a JSON object`);
  }
}

/** Returns null unless `text` is a JSON object. */
export function parseJsonObject(text: string): JsonObject | null {
  try {
    const value: unknown = JSON.parse(text);
    return typeof value === "object" && !Array.isArray(value) ? value as JsonObject | null : null;
  } catch {
    return null;
  }
}

/** Returns no key for an entry that cannot verify signatures. RFC 7517 §5 requires that such entries are ignored. */
function usableKey(entry: JsonObject | null): OidcKey[] {
  const { kid: id, kty, crv, alg, use = "sig" } = entry ?? {};
  const type = KEY_TYPES.find((each) => each.kty === kty && each.crv === crv);
  if (type === undefined || typeof id !== "string" || use !== "sig") return [];
  const members = type.members.map((name) => [name, entry![name]]);
  if (members.some(([, value]) => typeof value !== "string")) return [];
  const algorithms = type.algorithms.filter((each) => alg === undefined || alg === each);
  return [{ id, jwk: Object.fromEntries(members), algorithms }];
}
