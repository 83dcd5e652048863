/**
 * Verifies JWTs (RFC 7519, RFC 8725): those that applications mint with a signing key, and those of OIDC issuers.
 *
 * The header's `typ` selects the kind, and `iss` and `kid` select the key, with no fallback. Keys that a token carries or
 * points to (`jwk`, `jku`, `x5u`) are never used. Errors quote a token's claims only after its signature has been verified.
 */
import { sha256 } from "@noble/hashes/sha2.js";
import { z } from "zod";
import { type AclRule, aclRuleSchema, ANY_NAME } from "../base/acl_rule.ts";
import { SentinelError } from "../base/errors.ts";
import { LIMITS } from "../base/limits.ts";
import type { OidcIssuerSettings } from "../base/oidc_settings.ts";
import { decodeBase64Url, encodeBase64 } from "../bytes/base64.ts";
import { decodeUtf8 } from "../bytes/utf8.ts";
import type { Jwk, Jwt, JwtAlgorithm } from "../platform/jwt.ts";
import type { OutboundHttp } from "../platform/outbound_http.ts";
import type { Principal } from "./authorizer.ts";
import { FairQueue } from "./fair_queue.ts";
import { type JsonObject, OidcKeys, parseJsonObject } from "./oidc_keys.ts";
import { isValidName, type SecurityStore } from "./security_store.ts";

/** A token whose signature and claims were valid when it was verified. */
export interface VerifiedToken {
  readonly principal: Extract<Principal, { kind: "minted" | "oidc" }>;
  readonly expiresMs: number;
  /** Null for an OIDC token, whose principal has ordinary ACLs. */
  readonly minted: {
    readonly keyRules: readonly AclRule[];
    readonly rules: readonly AclRule[];
    readonly isForUrls: boolean;
  } | null;
  /** Returns an error if the token has expired or its key is no longer trusted, otherwise null. */
  readonly error: () => SentinelError | null;
}

export interface JwtVerifierOptions {
  readonly store: SecurityStore;
  readonly jwt: Jwt;
  /** Required if there are issuers. */
  readonly outbound?: Pick<OutboundHttp, "get"> | undefined;
  readonly issuers: readonly OidcIssuerSettings[];
  readonly onWarning?: ((message: string) => void) | undefined;
}

const MINTED_TYPE = "sentinel+jwt";
const COMPACT_JWS = /^([\w-]+)\.([\w-]+)\.[\w-]+$/;

/** Seconds since 1970, up to the last time that `Date` can represent. */
const numericDate = () => z.number().min(0).max(8.64e12);

const mintedClaims = z.lazy(() =>
  z.object({
    sub: z.string().refine(isValidName, `must be a single line of 1 to ${LIMITS.userNameCharsMax} characters`),
    iat: numericDate(),
    exp: numericDate(),
    nbf: numericDate().optional(),
    url: z.boolean().default(false),
    rules: z.array(
      aclRuleSchema.refine(({ resource }) => resource !== "cluster", "must not be a cluster rule")
        // A user id that an application puts into a name must not become a wildcard.
        .refine(({ name }) => name !== ANY_NAME, "must not have the name *. Use a prefix"),
    ).min(1).max(LIMITS.mintedRulesMax),
  })
);

const oidcClaims = z.lazy(() =>
  z.object({ exp: numericDate(), nbf: numericDate().optional(), aud: z.union([z.string(), z.array(z.string())]) })
);

/** Distinguishes a JWT from a stored token, which contains no dot. */
export function isJwt(token: string): boolean {
  return token.includes(".");
}

export class JwtVerifier {
  readonly #store: SecurityStore;
  readonly #jwt: Jwt;
  readonly #issuers: ReadonlyMap<unknown, OidcKeys>;
  readonly #queue = new FairQueue(LIMITS.jwtVerificationsMax, LIMITS.jwtQueuedMax, "token verifications");
  /** By token hash, least recently used first. */
  readonly #cache = new Map<string, VerifiedToken>();
  /** Concurrent requests with one token share its verification, and so resume in the order in which they arrived. */
  readonly #verifying = new Map<string, Promise<VerifiedToken>>();

  constructor({ store, jwt, outbound, issuers, onWarning }: JwtVerifierOptions) {
    this.#store = store;
    this.#jwt = jwt;
    this.#issuers = new Map(issuers.map((settings) => {
      const onRefresh = (failure: string | null): void => {
        if (failure !== null) onWarning?.(`Cannot load the keys of the OIDC issuer ${settings.issuer}. ${failure}`);
        store.watchers.notify();
      };
      return [settings.issuer, new OidcKeys(settings, { clock: store.clock, outbound: outbound!, onRefresh })];
    }));
  }

  /**
   * Verifies a token from a client at `address`, synchronously if its signature is cached. Fails with `unauthenticated` or
   * `token_expired`, or with a retryable error if the node cannot verify it now.
   */
  verify(token: string, address: string): VerifiedToken | Promise<VerifiedToken> {
    if (this.#store.notReadyError !== null) throw this.#store.notReadyError;
    if (token.length > LIMITS.jwtBytesMax) {
      throw invalid(`its ${token.length} bytes exceed the limit of ${LIMITS.jwtBytesMax}`);
    }
    const hash = encodeBase64(sha256(new TextEncoder().encode(token)));
    const cached = this.#cache.get(hash);
    // A token that has ended is verified again, because its key may have returned to the issuer's JWKS.
    if (cached !== undefined && this.#cache.delete(hash) && cached.error() === null) {
      this.#cache.set(hash, cached);
      return cached;
    }
    let pending = this.#verifying.get(hash);
    if (pending === undefined) {
      this.#verifying.set(hash, pending = this.#verifyAndCache(token, hash, address));
      const forget = (): void => void this.#verifying.delete(hash);
      pending.then(forget, forget);
    }
    return pending;
  }

  /** Stops refreshing the keys of the OIDC issuers. */
  close(): void {
    for (const keys of this.#issuers.values()) keys.close();
  }

  async #verifyAndCache(token: string, hash: string, address: string): Promise<VerifiedToken> {
    const [, headerText = "", claimsText = ""] = COMPACT_JWS.exec(token) ?? [];
    const [header, claims] = [decodePart(headerText), decodePart(claimsText)];
    if (header === null || claims === null) throw invalid("it is not a signed JWT");
    const { typ, kid, alg, crit } = header;
    if (crit !== undefined) throw invalid("the crit header is not supported");
    if (typeof kid !== "string") throw invalid("it has no kid header");
    const checkSignature = async (key: Jwk, algorithms: readonly JwtAlgorithm[]): Promise<void> => {
      const algorithm = algorithms.find((each) => each === alg);
      if (algorithm === undefined) throw invalid(`its key requires the algorithm ${algorithms.join(" or ")}`);
      const isValid = await this.#queue.run(address, () => this.#jwt.verify(token, key, algorithm));
      if (!isValid) throw invalid("its signature does not match");
    };
    const unverified = { kid, alg, claims, checkSignature };
    const verified = await (typ === MINTED_TYPE ? this.#verifyMinted(unverified) : this.#verifyOidc(unverified));
    // The key may have been revoked while the signature was being checked.
    const error = verified.error();
    if (error !== null) throw error;
    if (this.#cache.size >= LIMITS.jwtCacheEntriesMax) this.#cache.delete(this.#cache.keys().next().value!);
    this.#cache.set(hash, verified);
    return verified;
  }

  async #verifyMinted({ kid, claims, checkSignature }: UnverifiedToken): Promise<VerifiedToken> {
    const store = this.#store;
    const key = store.signingKeyOf(kid);
    if (key === undefined) throw invalid("its signing key does not exist or was revoked");
    await checkSignature(key.publicKey, ["ES256"]);
    const { sub, exp, nbf, url, rules } = parseClaims(mintedClaims, claims);
    this.#checkStart(nbf);
    // The lifetime is measured from now, because the minter chooses `iat`.
    const leftMs = 1_000 * exp - store.clock.nowMs();
    if (leftMs > 1_000 * key.maxTtlSeconds + LIMITS.jwtClockSkewMs) {
      throw invalid(`it expires in ${Math.round(leftMs / 1_000)} s, but its key allows at most ${key.maxTtlSeconds} s`);
    }
    const revoked = () => new SentinelError("unauthenticated", `Signing key ${key.name} (${key.id}) was revoked`);
    return {
      principal: { kind: "minted", name: key.name, subject: sub },
      expiresMs: 1_000 * exp,
      minted: { keyRules: key.rules, rules, isForUrls: url },
      error: () => store.signingKeyOf(key.id) === undefined ? revoked() : this.#expiryError(1_000 * exp),
    };
  }

  async #verifyOidc({ kid, alg, claims, checkSignature }: UnverifiedToken): Promise<VerifiedToken> {
    const keys = this.#issuers.get(claims["iss"]);
    if (keys === undefined) throw invalid(`its typ is not ${MINTED_TYPE}, and its iss is not listed in --oidc`);
    const { issuer, audience, principalClaim, prefix } = keys.settings;
    const key = (await keys.find(kid)).find(({ algorithms }) => algorithms.some((each) => each === alg));
    if (key === undefined) throw invalid(`${issuer} has no RS256, PS256, ES256 or EdDSA key with its kid and alg`);
    await checkSignature(key.jwk, key.algorithms);
    const { exp, nbf, aud } = parseClaims(oidcClaims, claims);
    if (![aud].flat().includes(audience)) throw invalid(`its aud claim does not include ${audience}`);
    this.#checkStart(nbf);
    const claim = claims[principalClaim];
    const name = typeof claim === "string" && claim !== "" ? prefix + claim : "";
    if (!isValidName(name)) {
      const max = LIMITS.userNameCharsMax - prefix.length;
      throw invalid(`its ${principalClaim} claim must be a single line of 1 to ${max} characters`);
    }
    // Such a user can only predate the issuer's configuration.
    if (this.#store.userOf(name) !== undefined) {
      throw invalid(`${name} is a local user. Remove it or change the prefix`);
    }
    return {
      principal: { kind: "oidc", name },
      expiresMs: 1_000 * exp,
      minted: null,
      error: () => this.#expiryError(1_000 * exp) ?? keys.validate(key),
    };
  }

  #checkStart(nbf: number | undefined): void {
    if (nbf === undefined || 1_000 * nbf <= this.#store.clock.nowMs() + LIMITS.jwtClockSkewMs) return;
    throw invalid(`it is not valid before ${new Date(1_000 * nbf).toISOString()}`);
  }

  #expiryError(expiresMs: number): SentinelError | null {
    if (this.#store.clock.nowMs() < expiresMs) return null;
    return new SentinelError("token_expired", `The token expired at ${new Date(expiresMs).toISOString()}`);
  }
}

interface UnverifiedToken {
  readonly kid: string;
  readonly alg: unknown;
  readonly claims: JsonObject;
  /** Rejects unless the token is signed by `key` with one of the algorithms. */
  readonly checkSignature: (key: Jwk, algorithms: readonly JwtAlgorithm[]) => Promise<void>;
}

/** Throws `unauthenticated` unless the token is harmless enough to appear in a URL, which proxies and browsers record. */
export function assertAllowedInUrl(token: VerifiedToken | null, nowMs: number): void {
  if (token?.minted?.isForUrls !== true) {
    throw invalid("access_token requires a minted token with url: true. Send others in the Authorization header");
  }
  const isReadOnly = token.minted.rules.every(({ permission, operation, resource }) =>
    permission === "deny" || (operation === "read" && (resource === "topic" || resource === "stream"))
  );
  if (!isReadOnly) throw invalid("a token in a URL may only read topics and streams");
  const leftMs = token.expiresMs - nowMs;
  if (leftMs <= LIMITS.urlTokenMsMax + LIMITS.jwtClockSkewMs) return;
  throw invalid(
    `it expires in ${Math.round(leftMs / 1_000)} s; the limit in a URL is ${LIMITS.urlTokenMsMax / 1_000} s`,
  );
}

function decodePart(text: string): JsonObject | null {
  const bytes = decodeBase64Url(text);
  return bytes === null ? null : parseJsonObject(decodeUtf8(bytes) ?? "");
}

function parseClaims<Schema extends z.ZodType>(schema: Schema, claims: JsonObject): z.output<Schema> {
  const parsed = schema.safeParse(claims);
  if (parsed.success) return parsed.data;
  const { path, message } = parsed.error.issues[0]!;
  throw invalid(`claim ${path.join(".")}: ${message.slice(0, 200)}`);
}

function invalid(reason: string): SentinelError {
  return new SentinelError("unauthenticated", `Invalid token: ${reason}`);
}
