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
import { aclAuthorizer, allowAll, type Authorizer, denyAll } from "../security/authorizer.ts";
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
  /** Returns the broker for one request, or throws `unauthenticated`. Absent if no credentials are required. */
  readonly brokerFor?: (caller: RequestCaller) => BrokerApi;
}

/** The credentials and the origin of a request. Missing credentials are null. */
export interface RequestCaller {
  readonly authorization: string | null;
  /** The name in the connection's verified client certificate. */
  readonly certificateName: string | null;
  /** `host:port`. */
  readonly peer: string;
}

export interface AuthenticatorOptions {
  readonly broker: Dispatcher;
  readonly securityStore: SecurityStore;
  readonly platform: Pick<Platform, "clock" | "random" | "pbkdf2">;
  /** The administrator's passwords, with the current one first. Empty if no credentials are required. */
  readonly adminPasswords: readonly string[];
  readonly audit?: AuditLog;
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
  readonly #pending = new PendingRecords();

  private constructor(
    options: AuthenticatorOptions,
    adminCredentials: ReadonlyMap<ScramMechanism, ScramCredential>,
    key: Uint8Array,
    throttle = new PasswordThrottle(options.platform.clock),
  ) {
    const { securityStore, adminPasswords } = options;
    this.#options = options;
    this.#adminCredentials = adminCredentials;
    this.#key = key;
    this.audit = options.audit;
    this.throttle = throttle;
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
    return new Authenticator({ ...this.#options, broker }, this.#adminCredentials, this.#key, this.throttle);
  }

  /** Returns the broker for a token's owner. Throws `unauthenticated` or `SecurityStore.notReadyError`. */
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
    const dispatcher = this.#dispatcherFor(authorizer, securityStore);
    this.#tokenDispatchers.set(entry, dispatcher);
    return dispatcher;
  }

  /**
   * Returns the broker for an authenticated user who connects from `address`. Throws `unauthenticated` if the user has
   * been removed in the meantime.
   */
  byUser(name: string, address: string): CallerDispatcher {
    if (name === ADMIN) return this.#admin;
    const { securityStore } = this.#options;
    const removedError = (): SentinelError | null =>
      securityStore.userOf(name) === undefined
        ? new SentinelError("unauthenticated", `User ${name} was removed`)
        : null;
    const reason = removedError();
    if (reason !== null) throw reason;
    return this.#dispatcherFor(this.#userAuthorizer(name, address, removedError), securityStore);
  }

  /** Returns a user's SCRAM credential. An unknown user gets a stable fake salt and no keys, so every password fails. */
  scramCredential(mechanism: ScramMechanism, name: string): ScramCredential {
    if (name === ADMIN) return this.#adminCredentials.get(mechanism)!;
    const known = this.#options.securityStore.userOf(name)?.credentials.get(mechanism);
    if (known !== undefined) return known;
    // The salt comes from the secret, so that it is the same on every node and after a restart, like a real one.
    const encoder = new TextEncoder();
    const key = encoder.encode(this.#options.adminPasswords[0]);
    const salt = hmac(sha256, key, encoder.encode(`fake salt ${mechanism} ${name}`)).subarray(0, SALT_BYTES);
    return { salt, iterations: LIMITS.scramIterationsMin, keys: [] };
  }

  /**
   * Returns the broker for the user that a client certificate names. The certificate authority vouches for the identity,
   * so the user does not have to exist on this broker.
   */
  byCertificate(name: string, address: string): CallerDispatcher {
    const { securityStore } = this.#options;
    return this.#dispatcherFor(this.#userAuthorizer(name, address, () => securityStore.notReadyError), securityStore);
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
    // Prefer the cheaper hash. An unknown user is hashed too, so that timing does not reveal whether it exists.
    const mechanism: ScramMechanism = entry === undefined || entry.credentials.has("SCRAM-SHA-256")
      ? "SCRAM-SHA-256"
      : "SCRAM-SHA-512";
    const { salt, iterations, keys } = this.scramCredential(mechanism, name);
    const salted = await saltPassword(this.#options.platform.pbkdf2, mechanism, password, salt, iterations);
    const { storedKey } = scramKeys(mechanism, salted);
    const isValid = keys.some((key) => equalBytes(key.storedKey, storedKey));
    if (isValid && entry !== undefined) this.#verifiedPasswords.set(entry, mac);
    return isValid;
  }

  #dispatcherFor(authorizer: Authorizer, quotas?: SecurityStore): CallerDispatcher {
    const { broker, audit } = this.#options;
    return broker.forCaller({ ...authorizer, audit }, quotas, this.#pending);
  }

  /** Returns an authorizer that uses the current ACLs. It reloads the user's rules whenever any ACL has changed. */
  #userAuthorizer(name: string, address: string, authenticationError: () => SentinelError | null): Authorizer {
    const { securityStore } = this.#options;
    let version = securityStore.rulesVersion;
    let rules = securityStore.rulesOf(name, address);
    const current = () => {
      if (version !== securityStore.rulesVersion) {
        version = securityStore.rulesVersion;
        rules = securityStore.rulesOf(name, address);
      }
      return rules;
    };
    return aclAuthorizer(current, { kind: "user", name }, authenticationError);
  }

  #mac(text: string): Uint8Array {
    return hmac(sha256, this.#key, new TextEncoder().encode(text));
  }
}

/** HTTP and gRPC accept tokens only in this header. A token in a URL would end up in logs and browser histories. */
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
