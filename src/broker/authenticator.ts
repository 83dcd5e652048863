/**
 * Where callers say who they are, and get the broker as they may use it.
 *
 * One rule for all listeners: a broker with a secret asks everybody, also on loopback, whether there are users or not.
 * A broker without one asks for no credentials.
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
import { aclAuthorizer, allowAll, type Authorizer, denyAll, describePrincipal } from "../security/authorizer.ts";
import type { SecurityStore } from "../security/security_store.ts";
import type { TokenEntry, UserEntry } from "../security/security_table.ts";
import type { BrokerApi } from "./broker_api.ts";
import type { CallerDispatcher, Dispatcher } from "./dispatcher.ts";

const SALT_BYTES = 16;

/** For protocols whose requests each say who sends them. */
export interface RequestAuthenticator {
  /** As callers without credentials may use it. */
  readonly broker: BrokerApi;
  /** The broker for one request. Fails with `unauthenticated`. Absent when no credentials are needed. */
  readonly brokerFor?: (caller: RequestCaller) => BrokerApi;
}

/** What a request shows of who sends it; null: nothing. */
export interface RequestCaller {
  readonly authorization: string | null;
  /** Of the connection's checked client certificate. */
  readonly certificateName: string | null;
  /** `host:port`. */
  readonly peer: string;
}

export interface AuthenticatorOptions {
  readonly broker: Dispatcher;
  readonly access: SecurityStore;
  readonly platform: Pick<Platform, "clock" | "random" | "pbkdf2">;
  /** The administrator's passwords, the one to use first; empty when no credentials are needed. */
  readonly adminPasswords: readonly string[];
  /** Gets a line for the log when somebody has changed a right or deleted a topic. */
  readonly onDone?: (line: string) => void;
}

export class Authenticator {
  /** Whether callers need credentials. */
  readonly asks: boolean;
  /** The broker for a caller that has shown none. */
  readonly anonymous: CallerDispatcher;
  readonly #options: AuthenticatorOptions;
  readonly #admin: CallerDispatcher;
  /** Views of tokens: one for each entry, made when it is first used. */
  readonly #views = new WeakMap<TokenEntry, CallerDispatcher>();
  readonly #adminCredentials: ReadonlyMap<ScramMechanism, ScramCredential>;
  /** Of this process: hides which users there are, and passwords that were right before. */
  readonly #key: Uint8Array;
  readonly #rightPasswords = new WeakMap<UserEntry, Uint8Array>();
  readonly #passwordChecks = new Mutex();
  readonly #pending = new PendingRecords();

  private constructor(
    options: AuthenticatorOptions,
    adminCredentials: ReadonlyMap<ScramMechanism, ScramCredential>,
    key: Uint8Array,
  ) {
    const { access, adminPasswords } = options;
    this.#options = options;
    this.#adminCredentials = adminCredentials;
    this.#key = key;
    this.asks = adminPasswords.length > 0;
    const reason = new SentinelError("unauthenticated", "This broker asks for credentials, and none were given");
    const rights = this.asks ? denyAll(reason) : allowAll({ kind: "anonymous" });
    this.anonymous = this.#viewOf(rights, access);
    // It has no quota, so it cannot be locked out.
    this.#admin = this.#viewOf(allowAll({ kind: "user", name: ADMIN }));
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

  /** The same entrance to another face of the same broker. */
  to(broker: Dispatcher): Authenticator {
    return new Authenticator({ ...this.#options, broker }, this.#adminCredentials, this.#key);
  }

  /** The broker for the owner of a token. Fails with `unauthenticated`, or with `Access.doubt`. */
  byToken(token: string): CallerDispatcher {
    const { access } = this.#options;
    const entry = access.tokenOf(token);
    if (entry === undefined) throw new SentinelError("unauthenticated", "The token is not one of this broker's");
    const fault = access.tokenFault(entry);
    if (fault !== null) throw fault;
    const known = this.#views.get(entry);
    if (known !== undefined) return known;
    const principal = { kind: "token", id: entry.id, name: entry.name } as const;
    const rights = aclAuthorizer(() => entry.rules, principal, () => access.tokenFault(entry));
    const view = this.#viewOf(rights, access);
    this.#views.set(entry, view);
    return view;
  }

  /**
   * The broker for a user who has proved to be this one, and whose connection comes from `address`. Fails with
   * `unauthenticated` when it is gone by now.
   */
  byUser(name: string, address: string): CallerDispatcher {
    if (name === ADMIN) return this.#admin;
    const { access } = this.#options;
    const gone = (): SentinelError | null =>
      access.userOf(name) === undefined ? new SentinelError("unauthenticated", `User ${name} was removed`) : null;
    const reason = gone();
    if (reason !== null) throw reason;
    return this.#viewOf(this.#userRights(name, address, gone), access);
  }

  /** What SCRAM needs of a user. One that does not exist has a salt as well, always the same, and no password is right. */
  scramCredential(mechanism: ScramMechanism, name: string): ScramCredential {
    if (name === ADMIN) return this.#adminCredentials.get(mechanism)!;
    const known = this.#options.access.userOf(name)?.credentials.get(mechanism);
    if (known !== undefined) return known;
    const salt = this.#mac(`${mechanism} ${name}`).subarray(0, SALT_BYTES);
    return { salt, iterations: LIMITS.scramIterationsMin, keys: [] };
  }

  /**
   * The broker for a user whom a client certificate names. The authority that signed it has said who it is, so that the user
   * need not be known here.
   */
  byCertificate(name: string, address: string): CallerDispatcher {
    const { access } = this.#options;
    return this.#viewOf(this.#userRights(name, address, () => access.notReadyError), access);
  }

  /**
   * Whether the password, which came in plain text, is this user's. To find out takes some milliseconds of a processor, and
   * so is done for one caller at a time.
   */
  checkPassword(name: string, password: string): Promise<boolean> {
    return this.#passwordChecks.run(() => this.#isPassword(name, password));
  }

  async #isPassword(name: string, password: string): Promise<boolean> {
    const mac = this.#mac(`${name} ${password}`);
    if (name === ADMIN) {
      return this.#options.adminPasswords.some((each) => equalBytes(mac, this.#mac(`${name} ${each}`)));
    }
    const entry = this.#options.access.userOf(name);
    const before = entry === undefined ? undefined : this.#rightPasswords.get(entry);
    if (before !== undefined && equalBytes(before, mac)) return true;
    // The shorter hash first. A user that does not exist costs as much time as one that does.
    const mechanism: ScramMechanism = entry === undefined || entry.credentials.has("SCRAM-SHA-256")
      ? "SCRAM-SHA-256"
      : "SCRAM-SHA-512";
    const { salt, iterations, keys } = this.scramCredential(mechanism, name);
    const salted = await saltPassword(this.#options.platform.pbkdf2, mechanism, password, salt, iterations);
    const { storedKey } = scramKeys(mechanism, salted);
    const isRight = keys.some((key) => equalBytes(key.storedKey, storedKey));
    if (isRight && entry !== undefined) this.#rightPasswords.set(entry, mac);
    return isRight;
  }

  #viewOf(rights: Authorizer, quotas?: SecurityStore): CallerDispatcher {
    const { broker, onDone } = this.#options;
    const audit = (what: string): void => onDone?.(`${describePrincipal(rights.principal)} ${what}`);
    return broker.forCaller({ ...rights, audit }, quotas, this.#pending);
  }

  /** By the ACLs that there are at each call: they are looked up again when one has changed. */
  #userRights(name: string, address: string, end: () => SentinelError | null): Authorizer {
    const { access } = this.#options;
    let version = access.rulesVersion;
    let rules = access.rulesOf(name, address);
    const current = () => {
      if (version !== access.rulesVersion) {
        version = access.rulesVersion;
        rules = access.rulesOf(name, address);
      }
      return rules;
    };
    return aclAuthorizer(current, { kind: "user", name }, end);
  }

  #mac(text: string): Uint8Array {
    return hmac(sha256, this.#key, new TextEncoder().encode(text));
  }
}

/** `Authorization: Bearer TOKEN` (RFC 6750), as HTTP and gRPC send it. Never in the URL, where logs and histories keep it. */

const BEARER = /^bearer +([\x21-\x7e]+)$/i;

/** The token in the header's value; `unauthenticated` when there is none. */
export function bearerToken(header: string | null): string {
  if (header === null) {
    const detail = "This broker asks for a token: send Authorization: Bearer TOKEN; sentinel tokens create makes one";
    throw new SentinelError("unauthenticated", detail);
  }
  const token = BEARER.exec(header)?.[1];
  if (token === undefined) throw new SentinelError("unauthenticated", "Authorization is not of the form Bearer TOKEN");
  return token;
}
