/** The cluster's users, ACLs, quotas and tokens, stored in the metadata log. */
import { sha256 } from "@noble/hashes/sha2.js";
import {
  type Acl,
  type AclFilter,
  type AclRule,
  ANY_NAME,
  CLUSTER,
  EVERY_USER,
  type Operation,
  principalOf,
  RESOURCES,
} from "../base/acl_rule.ts";
import { SentinelError } from "../base/errors.ts";
import { ipAddress } from "../base/ip_address.ts";
import { LIMITS } from "../base/limits.ts";
import type { Quota, QuotaChange } from "../base/quota.ts";
import { encodeBase64, encodeBase64Url } from "../bytes/base64.ts";
import type { MetadataLog, MetadataRecord } from "../metadata/metadata_log.ts";
import type { Clock } from "../platform/clock.ts";
import type { Jwt } from "../platform/jwt.ts";
import type { Random } from "../platform/random.ts";
import { type ScramCredential, scramKeys, type ScramMechanism } from "../sasl/scram.ts";
import { ADMIN } from "../sasl/secret_file.ts";
import { Mutex } from "../base/async.ts";
import type {
  AclListing,
  CreatedSigningKey,
  NewSigningKey,
  NewToken,
  SaltedPassword,
  SecurityApi,
  SigningKeyDescription,
  TokenDescription,
  UserDescription,
} from "./types.ts";
import {
  aclRecord,
  ACLS_ENFORCED_MARKER,
  SecurityTable,
  type SigningKeyEntry,
  signingKeyRecord,
  type TokenEntry,
  tokenRecord,
  type UserEntry,
  userRecord,
} from "./security_table.ts";
import { matchesFilter } from "./authorizer.ts";
import { CredentialWatchers } from "./credential_watchers.ts";
import { type ClientQuota, quotaRecord, Quotas, UNLIMITED } from "./quotas.ts";

/** The prefix lets people and secret scanners recognize a leaked token. */
const TOKEN_PREFIX = "sentinel_token_";
const TOKEN_BYTES = 32;
const TOKEN = /^sentinel_token_[A-Za-z0-9_-]{43}$/;
const TOKEN_ID_BYTES = 6;
const SIGNING_KEY_PREFIX = "sentinel_key_";
const SIGNING_KEY_ID_BYTES = 9;
/** A name can contain any character except control characters and line or paragraph separators. */
const NAME = /^[^\p{Cc}\p{Zl}\p{Zp}]+$/u;
const HASH_BYTES: Readonly<Record<ScramMechanism, number>> = { "SCRAM-SHA-256": 32, "SCRAM-SHA-512": 64 };

function ruleFor(
  permission: AclRule["permission"],
  operation: AclRule["operation"],
  resource: AclRule["resource"],
  name: string,
): AclRule {
  return { permission, operation, resource, pattern: "literal", name };
}

/**
 * The permissions of every user until the first ACL is created: everything except changing permissions. A broker with
 * users therefore works without any ACL.
 */
const RULES_WITHOUT_ACLS: readonly AclRule[] = [
  ...RESOURCES.map((resource) => ruleFor("allow", "all", resource, ANY_NAME)),
  ruleFor("deny", "alter", "cluster", CLUSTER),
  // Denies changing quotas.
  ruleFor("deny", "alter_configs", "cluster", CLUSTER),
];

export interface SecurityStoreOptions {
  readonly metadata: Pick<MetadataLog, "append" | "whenCurrent">;
  readonly clock: Clock;
  readonly random: Random;
  /** Whether clients must authenticate. If false, credentials cannot be created, because they would not be enforced. */
  readonly isAuthRequired: boolean;
  /** Generates signing keys. */
  readonly jwt?: Jwt | undefined;
  /** The prefixes of the OIDC issuers. No local name may start with one. */
  readonly reservedPrefixes?: readonly string[] | undefined;
  /** Called when the first ACL is created. From then on, users can do only what ACLs allow. */
  readonly onFirstAcl?: () => void;
}

export class SecurityStore implements Omit<SecurityApi, "authorize" | "revokeSigningKey"> {
  /** The clock by which credentials expire. */
  readonly clock: Clock;
  readonly watchers: CredentialWatchers;
  readonly #options: SecurityStoreOptions;
  readonly #table = new SecurityTable();
  readonly #quotas: Quotas;
  /** Unlimited, because only internal callers use the store directly. Protocol handlers use a per-client view. */
  readonly quota: ClientQuota = UNLIMITED;
  /** Serializes changes, so that each one sees the result of the previous ones. */
  readonly #mutex = new Mutex();
  #notReadyError: SentinelError | null = null;

  constructor(options: SecurityStoreOptions) {
    this.#options = options;
    this.clock = options.clock;
    this.watchers = new CredentialWatchers(options.clock);
    this.#quotas = new Quotas(options.clock);
  }

  get size(): number {
    return this.#table.users.size + this.#table.tokens.size + this.#table.signingKeys.size + this.#table.aclCount +
      this.#quotas.size;
  }

  /** See `SecurityTable.apply`. */
  apply(record: MetadataRecord): boolean {
    if (record.type === "snapshot") this.#quotas.clear();
    if (record.type === "quota") {
      this.#quotas.apply(record);
      return true;
    }
    const isHandled = this.#table.apply(record);
    if (isHandled || record.type === "snapshot") this.watchers.notify();
    return isHandled;
  }

  /** Throws if `apply` would, without changing anything. Returns false for records of other tables. */
  validate(record: MetadataRecord): boolean {
    // Whether these records are valid does not depend on the current state.
    return new SecurityStore(this.#options).apply(record);
  }

  snapshot(): MetadataRecord[] {
    return [...this.#table.snapshot(), ...this.#quotas.all().map(quotaRecord)];
  }

  // -- Authentication -----------------------------------------------------------------------------------------------

  /** A retriable error while this node's metadata may be too stale to authenticate users and tokens, otherwise null. */
  get notReadyError(): SentinelError | null {
    return this.#notReadyError;
  }

  /**
   * Rejects authentication until `catchUp` resolves to true. A cluster node starts with only the metadata that it knows
   * to be committed, which may lack a deny ACL, a removal or a new user, even one that it had applied before a crash.
   */
  rejectUntil(catchUp: () => Promise<boolean>): void {
    if (!this.#options.isAuthRequired) return;
    this.#notReadyError = new SentinelError(
      "not_leader",
      "Cannot authenticate yet: this node is still loading users and ACLs from the controller. Retry shortly",
    );
    void catchUp().then((hasCaughtUp) => {
      if (hasCaughtUp) this.#notReadyError = null;
    });
  }

  /** Looks up the token that a client sent, even if it has expired. Throws `notReadyError` if that is set. */
  tokenOf(text: string): TokenEntry | undefined {
    if (this.#notReadyError !== null) throw this.#notReadyError;
    return TOKEN.test(text) ? this.#table.tokenByHash(hashOf(text)) : undefined;
  }

  get isAuthRequired(): boolean {
    return this.#options.isAuthRequired;
  }

  tokenById(id: string): TokenEntry | undefined {
    return this.#table.tokens.get(id);
  }

  /** Returns an error if a previously found token has since been revoked or has expired, otherwise null. */
  validateToken(entry: TokenEntry): SentinelError | null {
    // Compare hashes, because loading a snapshot replaces every entry.
    if (this.#table.tokens.get(entry.id)?.hash !== entry.hash) {
      return new SentinelError("unauthenticated", `Token ${entry.name} was revoked`);
    }
    if (entry.expiresMs === null || this.#options.clock.nowMs() < entry.expiresMs) return null;
    const expiry = new Date(entry.expiresMs).toISOString();
    return new SentinelError("unauthenticated", `Token ${entry.name} expired at ${expiry}`);
  }

  /** Throws `notReadyError` if that is set. */
  userOf(name: string): UserEntry | undefined {
    if (this.#notReadyError !== null) throw this.#notReadyError;
    return this.#table.users.get(name);
  }

  signingKeyOf(id: string): SigningKeyEntry | undefined {
    return this.#table.signingKeys.get(id);
  }

  /** Whether a name belongs to an OIDC issuer. */
  isReservedName(name: string): boolean {
    return this.#options.reservedPrefixes?.some((prefix) => name.startsWith(prefix)) === true;
  }

  /** Changes whenever the result of `rulesOf` may have changed. */
  get rulesVersion(): number {
    return this.#table.aclVersion;
  }

  /** Returns the ACLs that apply to a user who connects from `address`. */
  rulesOf(user: string, address: string): readonly (AclRule | Acl)[] {
    if (!this.#table.aclsEnforced) return RULES_WITHOUT_ACLS;
    return [...this.#table.aclsOf(principalOf(user)), ...this.#table.aclsOf(EVERY_USER)].filter(({ host }) =>
      host === ANY_NAME || ipAddress(host) === address
    );
  }

  /**
   * Like `rulesOf`, for the principal of an OIDC token. Anyone can obtain a token from a public issuer, so only allow rules
   * that name the principal apply.
   */
  rulesOfOidcUser(user: string, address: string): readonly (AclRule | Acl)[] {
    return this.rulesOf(user, address).filter((rule) =>
      rule.permission === "deny" || ("principal" in rule && rule.principal !== EVERY_USER)
    );
  }

  /** Returns a user's quota tracker on this node. `clientId` is empty if the client reports none. */
  quotaFor(user: string, clientId: string): ClientQuota {
    return this.#quotas.quotaFor(user, clientId);
  }

  // -- Changes ------------------------------------------------------------------------------------------------------

  createToken(
    { name, rules, expiresMs }: NewToken,
  ): Promise<{ readonly token: string; readonly description: TokenDescription }> {
    return this.#changeCredentials(async () => {
      this.#assertLocalName(name, "token", "invalid_parameter");
      if (rules.length === 0) throw new SentinelError("invalid_parameter", "A token requires at least one rule");
      if (this.#table.tokens.size >= LIMITS.tokensMax) {
        throw new SentinelError(
          "overloaded",
          `The limit of ${LIMITS.tokensMax} tokens has been reached. Revoke unused tokens`,
        );
      }
      const token = TOKEN_PREFIX + this.#randomString(TOKEN_BYTES);
      const id = this.#randomString(TOKEN_ID_BYTES);
      const createdMs = this.#options.clock.nowMs();
      await this.#append(tokenRecord({ id, name, hash: hashOf(token), rules, createdMs, expiresMs }));
      return { token, description: describeToken(this.#table.tokens.get(id)!) };
    });
  }

  tokens(): readonly TokenDescription[] {
    return [...this.#table.tokens.values()].map(describeToken);
  }

  revokeToken(id: string): Promise<void> {
    return this.#serialized(async () => {
      if (!this.#table.tokens.has(id)) {
        throw new SentinelError("unknown_token", `Token ${id.slice(0, 100)} does not exist`);
      }
      await this.#append({ type: "token", id, removed: true });
    });
  }

  createSigningKey({ name, rules, maxTtlSeconds }: NewSigningKey): Promise<CreatedSigningKey> {
    return this.#changeCredentials(async () => {
      this.#assertLocalName(name, "signing key", "invalid_parameter");
      if (rules.length === 0 || rules.some(({ resource }) => resource === "cluster")) {
        throw new SentinelError("invalid_parameter", "A signing key requires rules, and only on topics and groups");
      }
      const { mintedTtlSecondsMax: ttlMax, signingKeysMax: keysMax } = LIMITS;
      if (!(maxTtlSeconds >= 1 && maxTtlSeconds <= ttlMax)) {
        throw new SentinelError("invalid_parameter", `maxTtlSeconds must be from 1 to ${ttlMax}, got ${maxTtlSeconds}`);
      }
      if (this.#table.signingKeys.size >= keysMax) {
        throw new SentinelError(
          "overloaded",
          `The limit of ${keysMax} signing keys has been reached. Revoke unused keys`,
        );
      }
      const { x, y, d } = await this.#options.jwt!.generateKey();
      const publicKey = { kty: "EC", crv: "P-256", x, y };
      const id = this.#randomString(SIGNING_KEY_ID_BYTES);
      const description = { id, name, rules, maxTtlSeconds, createdMs: this.clock.nowMs() };
      await this.#append(signingKeyRecord({ ...description, publicKey }));
      const jwk = new TextEncoder().encode(JSON.stringify({ ...publicKey, d, kid: id }));
      return { key: SIGNING_KEY_PREFIX + encodeBase64Url(jwk), description };
    });
  }

  signingKeys(): readonly SigningKeyDescription[] {
    return [...this.#table.signingKeys.values()].map(({ publicKey: _, ...description }) => description);
  }

  /** Fails with `unknown_signing_key`. */
  removeSigningKey(id: string): Promise<void> {
    return this.#serialized(async () => {
      if (!this.#table.signingKeys.has(id)) {
        // The id is not quoted, in case the caller has sent the private key instead.
        throw new SentinelError("unknown_signing_key", "No signing key has this ID. List them with sentinel keys");
      }
      await this.#append({ type: "signing_key", id, removed: true });
    });
  }

  setPasswords(user: string, passwords: readonly SaltedPassword[]): Promise<void> {
    return this.#changeCredentials(async () => {
      this.#assertLocalName(user, "user", "invalid_credential");
      if (user === ADMIN) {
        throw new SentinelError(
          "invalid_credential",
          `Cannot set the password of ${ADMIN}: it comes from the secret file`,
        );
      }
      const existing = this.#table.users.get(user);
      if (existing === undefined && this.#table.users.size >= LIMITS.usersMax) {
        throw new SentinelError("overloaded", `The limit of ${LIMITS.usersMax} users has been reached`);
      }
      const credentials = new Map(existing?.credentials);
      for (const password of passwords) credentials.set(password.mechanism, credentialOf(password));
      if (credentials.size === 0) {
        throw new SentinelError("invalid_credential", "A user requires at least one password");
      }
      await this.#append(userRecord({ name: user, credentials }));
    });
  }

  users(): readonly UserDescription[] {
    return [...this.#table.users.values()]
      .map(({ name, credentials }) => ({
        name,
        credentials: [...credentials].map(([mechanism, { iterations }]) => ({ mechanism, iterations })),
      }))
      .sort((left, right) => (left.name < right.name ? -1 : 1));
  }

  removePasswords(user: string, mechanism?: ScramMechanism): Promise<void> {
    return this.#serialized(async () => {
      const existing = this.#table.users.get(user);
      if (existing === undefined || (mechanism !== undefined && !existing.credentials.has(mechanism))) {
        const what = mechanism === undefined ? "" : ` with a password for ${mechanism}`;
        throw new SentinelError("unknown_user", `There is no user ${user.slice(0, 100)}${what}`);
      }
      const remaining = [...existing.credentials].filter(([each]) => mechanism !== undefined && each !== mechanism);
      await this.#append(userRecord({ name: user, credentials: new Map(remaining) }));
    });
  }

  allowed(operations: readonly Operation[]): readonly Operation[] {
    return operations;
  }

  acls(filter: AclFilter): AclListing {
    if (!this.#options.isAuthRequired) throw securityDisabledError();
    const acls = [...this.#table.acls()].filter((acl) => matchesFilter(filter, acl));
    return { acls, aclsEnforced: this.#table.aclsEnforced };
  }

  createAcls(acls: readonly Acl[]): Promise<void> {
    return this.#changeCredentials(async () => {
      const added = acls.filter((acl) => !this.#table.hasAcl(acl));
      this.#ensureCapacityFor(added);
      if (added.length === 0) return;
      const isFirst = !this.#table.aclsEnforced;
      await this.#append(...added.map(aclRecord));
      if (isFirst) this.#options.onFirstAcl?.();
    });
  }

  /** Ends the default permissions of users, as creating the first ACL does. Runs only on the controller. */
  enforceAcls(): Promise<void> {
    return this.#serialized(async () => {
      if (!this.#table.aclsEnforced) await this.#append(ACLS_ENFORCED_MARKER);
    });
  }

  deleteAcls(filters: readonly AclFilter[]): Promise<readonly (readonly Acl[])[]> {
    return this.#changeCredentials(async () => {
      const found = filters.map((filter) => this.acls(filter).acls);
      const removed = new Set(found.flat());
      if (removed.size > 0) await this.#append(...[...removed].map((acl) => ({ ...aclRecord(acl), removed: true })));
      return found;
    });
  }

  quotas(): readonly Quota[] {
    return this.#quotas.all();
  }

  alterQuotas(changes: readonly QuotaChange[]): Promise<void> {
    return this.#serialized(async () => {
      const changed = this.#quotas.after(changes).filter((quota) =>
        Object.keys(quota.limits).length > 0 || this.#quotas.of(quota) !== undefined
      );
      const added = changed.filter((quota) => this.#quotas.of(quota) === undefined);
      if (this.#quotas.size + added.length > LIMITS.quotasMax) {
        throw new SentinelError(
          "overloaded",
          `The change would exceed the limit of ${LIMITS.quotasMax} quotas`,
        );
      }
      if (changed.length > 0) await this.#append(...changed.map(quotaRecord));
    });
  }

  #assertLocalName(name: string, what: string, code: "invalid_parameter" | "invalid_credential"): void {
    if (!isValidName(name)) {
      throw new SentinelError(
        code,
        `A ${what} name must be a single line of 1 to ${LIMITS.userNameCharsMax} characters`,
      );
    }
    if (this.isReservedName(name)) {
      throw new SentinelError(
        code,
        `The ${what} name ${name} starts with the prefix of an OIDC issuer. Choose another`,
      );
    }
  }

  #ensureCapacityFor(acls: readonly Acl[]): void {
    const { aclsMax, aclsPerUserMax } = LIMITS;
    if (this.#table.aclCount + acls.length > aclsMax) {
      throw new SentinelError("overloaded", `The change would exceed the limit of ${aclsMax} ACLs`);
    }
    const counts = new Map<string, number>();
    for (const { principal } of acls) {
      const count = (counts.get(principal) ?? this.#table.aclCountOf(principal)) + 1;
      counts.set(principal, count);
      if (count <= aclsPerUserMax) continue;
      const detail = `${principal} would exceed the limit of ${aclsPerUserMax} ACLs per user. Use prefixed ACLs`;
      throw new SentinelError("overloaded", detail);
    }
  }

  #changeCredentials<Result>(work: () => Promise<Result>): Promise<Result> {
    return this.#options.isAuthRequired ? this.#serialized(work) : Promise.reject(securityDisabledError());
  }

  /** Runs one change at a time, after all committed metadata has been applied. */
  #serialized<Result>(change: () => Promise<Result>): Promise<Result> {
    return this.#mutex.run(async () => {
      await this.#options.metadata.whenCurrent();
      return await change();
    });
  }

  /** The metadata log passes the records to `apply` once they are committed. */
  async #append(...records: readonly MetadataRecord[]): Promise<void> {
    await this.#options.metadata.append(records);
  }

  #randomString(length: number): string {
    const bytes = new Uint8Array(length);
    this.#options.random.fill(bytes);
    return encodeBase64Url(bytes);
  }
}

function securityDisabledError(): SentinelError {
  const detail = "Authentication is disabled on this broker. To enable it, start the broker with " +
    "--secret-file FILE. Create the file with: sentinel secret > FILE";
  return new SentinelError("security_disabled", detail);
}

function hashOf(token: string): string {
  return encodeBase64(sha256(new TextEncoder().encode(token)));
}

function describeToken({ id, name, rules, createdMs, expiresMs }: TokenEntry): TokenDescription {
  return { id, name, rules, createdMs, expiresMs };
}

/** Whether a user, token, signing key or subject may have this name. */
export function isValidName(name: string): boolean {
  return NAME.test(name) && name.length <= LIMITS.userNameCharsMax && name.isWellFormed();
}

function credentialOf({ mechanism, iterations, salt, saltedPassword }: SaltedPassword): ScramCredential {
  const { scramIterationsMin: min, scramIterationsMax: max } = LIMITS;
  if (iterations < min || iterations > max) {
    throw new SentinelError(
      "invalid_credential",
      `The iteration count must be between ${min} and ${max}, got ${iterations}`,
    );
  }
  if (salt.length === 0 || salt.length > LIMITS.userNameCharsMax) {
    const detail = `The salt must have 1 to ${LIMITS.userNameCharsMax} bytes, got ${salt.length}`;
    throw new SentinelError("invalid_credential", detail);
  }
  if (saltedPassword.length !== HASH_BYTES[mechanism]) {
    const detail = `A salted password for ${mechanism} must have ${
      HASH_BYTES[mechanism]
    } bytes, got ${saltedPassword.length}`;
    throw new SentinelError("invalid_credential", detail);
  }
  return { salt: salt.slice(), iterations, keys: [scramKeys(mechanism, saltedPassword)] };
}
