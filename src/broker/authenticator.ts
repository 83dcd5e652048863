/**
 * Authenticates clients, and returns a dispatcher that enforces the principal's ACLs and quotas.
 *
 * The same rule applies to every listener. A broker with a secret file requires credentials from all clients, even on
 * loopback and even if no users exist. A broker without one requires none.
 */
import { hmac } from "@noble/hashes/hmac.js";
import { sha256 } from "@noble/hashes/sha2.js";
import { Mutex } from "../base/async.ts";
import { SentinelError } from "../base/errors.ts";
import { LIMITS } from "../base/limits.ts";
import type { OidcIssuerSettings } from "../base/oidc_settings.ts";
import { PendingRecords } from "../partitions/produce/pending_records.ts";
import type { Platform } from "../platform/platform.ts";
import {
  equalBytes,
  saltPassword,
  SCRAM_MECHANISMS,
  type ScramCredential,
  scramKeys,
  type ScramMechanism,
} from "../sasl/scram.ts";
import { ADMIN } from "../sasl/secret_file.ts";
import type { AuditLog } from "../security/audit_log.ts";
import {
  aclAuthorizer,
  allowAll,
  type Authorizer,
  denyAll,
  mintedAuthorizer,
  type Principal,
} from "../security/authorizer.ts";
import { assertAllowedInUrl, isJwt, JwtVerifier, type VerifiedToken } from "../security/jwt.ts";
import { PasswordThrottle } from "../security/password_throttle.ts";
import type { SecurityStore } from "../security/security_store.ts";
import type { TokenEntry, UserEntry } from "../security/security_table.ts";
import type { BrokerApi } from "./broker_api.ts";
import type { CallerDispatcher, Dispatcher } from "./dispatcher.ts";

const SALT_BYTES = 16;

/** Authentication for protocols in which each request carries its own credentials. */
export interface RequestAuthenticator {
  /** The broker for callers without credentials. */
  readonly broker: BrokerApi;
  /**
   * Returns the broker for one request, or fails with `unauthenticated` or `token_expired`. It returns a promise only for a
   * signed token that is not cached. Absent if no credentials are required.
   */
  readonly brokerFor?: (caller: RequestCaller) => BrokerApi | Promise<BrokerApi>;
}

/** The credentials and the origin of a request. Missing credentials are null. */
export interface RequestCaller {
  readonly authorization: string | null;
  /** The `access_token` query parameter, on the HTTP routes that accept it. */
  readonly urlToken?: string | undefined;
  /** The name in the connection's verified client certificate. */
  readonly certificateName: string | null;
  /** `host:port`. */
  readonly peer: string;
}

export interface AuthenticatorOptions {
  readonly broker: Dispatcher;
  readonly securityStore: SecurityStore;
  readonly platform: Pick<Platform, "clock" | "random" | "pbkdf2" | "jwt" | "outbound">;
  /** The administrator's passwords, with the current one first. Empty if no credentials are required. */
  readonly adminPasswords: readonly string[];
  readonly audit?: AuditLog;
  readonly oidc?: readonly OidcIssuerSettings[] | undefined;
  /** Reports that the keys of an OIDC issuer cannot be loaded. */
  readonly onWarning?: (message: string) => void;
}

export class Authenticator {
  /** Whether callers need credentials. */
  readonly requiresCredentials: boolean;
  /** The broker for callers without credentials. */
  readonly anonymous: CallerDispatcher;
  readonly audit: AuditLog | undefined;
  readonly throttle: PasswordThrottle;
  readonly #options: AuthenticatorOptions;
  readonly #admin: CallerDispatcher;
  /** The dispatcher of each token, created on first use. */
  readonly #tokenDispatchers = new WeakMap<TokenEntry, CallerDispatcher>();
  readonly #adminCredentials: ReadonlyMap<ScramMechanism, ScramCredential>;
  /** A random key for this process. It derives the MACs of verified passwords. */
  readonly #key: Uint8Array;
  readonly #verifiedPasswords = new WeakMap<UserEntry, Uint8Array>();
  readonly #passwordChecks = new Mutex();
  readonly #verifier: JwtVerifier;
  readonly #pending = new PendingRecords();

  private constructor(
    options: AuthenticatorOptions,
    adminCredentials: ReadonlyMap<ScramMechanism, ScramCredential>,
    key: Uint8Array,
    throttle = new PasswordThrottle(options.platform.clock),
    verifier = createVerifier(options),
  ) {
    const { securityStore, adminPasswords } = options;
    this.#options = options;
    this.#adminCredentials = adminCredentials;
    this.#key = key;
    this.audit = options.audit;
    this.throttle = throttle;
    this.#verifier = verifier;
    this.requiresCredentials = adminPasswords.length > 0;
    const reason = new SentinelError("unauthenticated", "Authentication is required, but no credentials were provided");
    const authorizer = this.requiresCredentials ? denyAll(reason) : allowAll({ kind: "anonymous" });
    this.anonymous = this.#dispatcherFor(authorizer, securityStore);
    // The administrator is exempt from quotas, so that a quota cannot lock it out.
    this.#admin = this.#dispatcherFor(allowAll({ kind: "user", name: ADMIN }));
  }

  static async open(options: AuthenticatorOptions): Promise<Authenticator> {
    const { adminPasswords, platform } = options;
    const salt = new Uint8Array(SALT_BYTES);
    platform.random.fill(salt);
    const iterations = LIMITS.scramIterationsMin;
    const credentials = SCRAM_MECHANISMS.map(async (mechanism) => {
      const keys = await Promise.all(
        adminPasswords.map(async (password) =>
          scramKeys(mechanism, await saltPassword(platform.pbkdf2, mechanism, password, salt, iterations))
        ),
      );
      return [mechanism, { salt, iterations, keys }] as const;
    });
    const key = new Uint8Array(32);
    platform.random.fill(key);
    return new Authenticator(options, new Map(await Promise.all(credentials)), key);
  }

  /** Returns an authenticator with the same credentials for another dispatcher of the same broker. */
  to(broker: Dispatcher): Authenticator {
    return new Authenticator(
      { ...this.#options, broker },
      this.#adminCredentials,
      this.#key,
      this.throttle,
      this.#verifier,
    );
  }

  /** Stops the background work of this authenticator and of those that `to` returned. */
  close(): void {
    this.#verifier.close();
  }

  /** Returns the broker for a stored or signed token from a client at `address`. See `JwtVerifier.verify`. */
  byBearerToken(token: string, address: string, isInUrl = false): CallerDispatcher | Promise<CallerDispatcher> {
    const accept = (verified: VerifiedToken | null): CallerDispatcher => {
      if (isInUrl) assertAllowedInUrl(verified, this.#options.securityStore.clock.nowMs());
      return verified === null ? this.byToken(token) : this.#byJwt(verified, address);
    };
    const verified = isJwt(token) ? this.#verifier.verify(token, address) : null;
    return verified instanceof Promise ? verified.then(accept) : accept(verified);
  }

  /** Returns the broker for a stored token's owner. Throws `unauthenticated` or `SecurityStore.notReadyError`. */
  byToken(token: string): CallerDispatcher {
    const { securityStore } = this.#options;
    const entry = securityStore.tokenOf(token);
    if (entry === undefined) throw new SentinelError("unauthenticated", "Invalid token");
    const error = securityStore.validateToken(entry);
    if (error !== null) throw error;
    const known = this.#tokenDispatchers.get(entry);
    if (known !== undefined) return known;
    const principal = { kind: "token", id: entry.id, name: entry.name } as const;
    const authorizer = aclAuthorizer(() => entry.rules, principal, () => securityStore.validateToken(entry));
    const dispatcher = this.#revocableDispatcherFor(authorizer, entry.expiresMs ?? undefined);
    this.#tokenDispatchers.set(entry, dispatcher);
    return dispatcher;
  }

  /**
   * Returns the broker for an authenticated user who connects from `address`. The session ends when `proven`, the
   * credential that the client's password matched, is replaced or removed. It defaults to `passwordCredential`. Throws
   * `unauthenticated` if that has already happened.
   */
  byUser(name: string, address: string, proven = this.passwordCredential(name).credential): CallerDispatcher {
    if (name === ADMIN) return this.#admin;
    const { securityStore } = this.#options;
    // The user's entry is replaced by every change and snapshot, so the keys are compared only when it is a new one.
    let matched: UserEntry | null = null;
    const endedError = (): SentinelError | null => {
      const entry = securityStore.userOf(name);
      if (entry === matched) return null;
      if (entry === undefined) return new SentinelError("unauthenticated", `User ${name} was removed`);
      if (!hasCredential(entry, proven)) {
        return new SentinelError("unauthenticated", `The password of user ${name} was changed`);
      }
      matched = entry;
      return null;
    };
    const reason = endedError();
    if (reason !== null) throw reason;
    return this.#revocableDispatcherFor(this.#userAuthorizer({ kind: "user", name }, address, endedError));
  }

  /** Returns a user's SCRAM credential. An unknown user gets a stable fake salt and no keys, so every password fails. */
  scramCredential(mechanism: ScramMechanism, name: string): ScramCredential {
    if (name === ADMIN) return this.#adminCredentials.get(mechanism)!;
    const known = this.#options.securityStore.userOf(name)?.credentials.get(mechanism);
    if (known !== undefined) return known;
    // The salt comes from the secret, so that it is the same on every node and after a restart, like a real one.
    const encoder = new TextEncoder();
    const key = encoder.encode(this.#options.adminPasswords[0]!);
    const salt = hmac(sha256, key, encoder.encode(`fake salt ${mechanism} ${name}`)).subarray(0, SALT_BYTES);
    return { salt, iterations: LIMITS.scramIterationsMin, keys: [] };
  }

  /**
   * Returns the broker for the user that a client certificate names. The certificate authority vouches for the identity,
   * so the user does not have to exist on this broker.
   */
  byCertificate(name: string, address: string): CallerDispatcher {
    const { securityStore } = this.#options;
    const reserved = securityStore.isReservedName(name)
      ? new SentinelError("unauthenticated", `The certificate's name ${name} starts with the prefix of an OIDC issuer`)
      : null;
    const error = () => reserved ?? securityStore.notReadyError;
    const authorizer = this.#userAuthorizer({ kind: "user", name }, address, error);
    return this.#revocableDispatcherFor({ ...authorizer, origin: { address, isCertificate: true } });
  }

  /** Returns the credential against which a cleartext password is checked. It prefers the cheaper hash. */
  passwordCredential(name: string): { readonly mechanism: ScramMechanism; readonly credential: ScramCredential } {
    const entry = name === ADMIN ? undefined : this.#options.securityStore.userOf(name);
    const mechanism = entry === undefined || entry.credentials.has("SCRAM-SHA-256") ? "SCRAM-SHA-256" : "SCRAM-SHA-512";
    return { mechanism, credential: this.scramCredential(mechanism, name) };
  }

  /**
   * Returns whether a cleartext password is valid for the user. A check takes several milliseconds of CPU time, so checks
   * run one at a time.
   */
  checkPassword(name: string, password: string): Promise<boolean> {
    return this.#passwordChecks.run(() => this.#verifyPassword(name, password));
  }

  async #verifyPassword(name: string, password: string): Promise<boolean> {
    const mac = this.#mac(`${name} ${password}`);
    if (name === ADMIN) {
      return this.#options.adminPasswords.some((each) => equalBytes(mac, this.#mac(`${name} ${each}`)));
    }
    const entry = this.#options.securityStore.userOf(name);
    const verified = entry === undefined ? undefined : this.#verifiedPasswords.get(entry);
    if (verified !== undefined && equalBytes(verified, mac)) return true;
    // An unknown user is hashed too, so that timing does not reveal whether it exists.
    const { mechanism, credential: { salt, iterations, keys } } = this.passwordCredential(name);
    const salted = await saltPassword(this.#options.platform.pbkdf2, mechanism, password, salt, iterations);
    const { storedKey } = scramKeys(mechanism, salted);
    const isValid = keys.some((key) => equalBytes(key.storedKey, storedKey));
    if (isValid && entry !== undefined) this.#verifiedPasswords.set(entry, mac);
    return isValid;
  }

  #byJwt({ principal, minted, expiresMs, error }: VerifiedToken, address: string): CallerDispatcher {
    const authorizer = minted === null
      ? this.#userAuthorizer(principal, address, error)
      : mintedAuthorizer(minted.keyRules, minted.rules, principal, error);
    return this.#revocableDispatcherFor(authorizer, expiresMs);
  }

  /** Returns the dispatcher of a principal whose credentials or permissions can end. */
  #revocableDispatcherFor(base: Authorizer, expiresMs?: number): CallerDispatcher {
    const { securityStore } = this.#options;
    const watch: Authorizer["watch"] = (onChange) => securityStore.watchers.watch(authorizer, onChange);
    const authorizer: Authorizer = { ...base, expiresMs, watch };
    return this.#dispatcherFor(authorizer, securityStore);
  }

  #dispatcherFor(authorizer: Authorizer, quotas?: SecurityStore): CallerDispatcher {
    const { broker, audit } = this.#options;
    return broker.forCaller({ ...authorizer, audit }, quotas, this.#pending);
  }

  /** Returns an authorizer that uses the current ACLs. It reloads the user's rules whenever any ACL has changed. */
  #userAuthorizer(
    principal: Exclude<Principal, { kind: "anonymous" }>,
    address: string,
    authenticationError: () => SentinelError | null,
  ): Authorizer {
    const { securityStore } = this.#options;
    let version = securityStore.rulesVersion;
    const load = () =>
      principal.kind === "oidc"
        ? securityStore.rulesOfOidcUser(principal.name, address)
        : securityStore.rulesOf(principal.name, address);
    let rules = load();
    const current = () => {
      if (version !== securityStore.rulesVersion) {
        version = securityStore.rulesVersion;
        rules = load();
      }
      return rules;
    };
    return {
      ...aclAuthorizer(current, principal, authenticationError),
      origin: { address, isCertificate: false },
      isUnknownUser: () => principal.kind === "oidc" && !current().some(({ permission }) => permission === "allow"),
    };
  }

  #mac(text: string): Uint8Array {
    return hmac(sha256, this.#key, new TextEncoder().encode(text));
  }
}

function createVerifier({ securityStore: store, platform, oidc = [], onWarning }: AuthenticatorOptions): JwtVerifier {
  return new JwtVerifier({ store, jwt: platform.jwt!, outbound: platform.outbound, issuers: oidc, onWarning });
}

function hasCredential({ credentials }: UserEntry, { keys: [proven] }: ScramCredential): boolean {
  return proven !== undefined &&
    [...credentials.values()].some(({ keys }) => keys.some(({ storedKey }) => equalBytes(storedKey, proven.storedKey)));
}

const BEARER = /^bearer +([\x21-\x7e]+)$/i;

/** Extracts the token from an `Authorization: Bearer TOKEN` header (RFC 6750). Throws `unauthenticated` if there is none. */
export function bearerToken(header: string | null): string {
  if (header === null) {
    const detail =
      "Authentication is required: send Authorization: Bearer TOKEN. Create a token with sentinel tokens create";
    throw new SentinelError("unauthenticated", detail);
  }
  const token = BEARER.exec(header)?.[1];
  if (token === undefined) {
    throw new SentinelError("unauthenticated", "Invalid Authorization header: expected Bearer TOKEN");
  }
  return token;
}
