/** Users, ACLs, quotas and tokens of this cluster, kept in the metadata log. */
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
} from "../base/acl_rule.ts";
import { SentinelError } from "../base/errors.ts";
import { ipAddress } from "../base/ip_address.ts";
import { LIMITS } from "../base/limits.ts";
import type { Quota, QuotaChange } from "../base/quota.ts";
import { encodeBase64, encodeBase64Url } from "../bytes/base64.ts";
import type { MetadataLog, MetadataRecord } from "../metadata/metadata_log.ts";
import type { Clock } from "../platform/clock.ts";
import type { Random } from "../platform/random.ts";
import { type ScramCredential, scramKeys, type ScramMechanism } from "../sasl/scram.ts";
import { ADMIN } from "../sasl/secret_file.ts";
import { Mutex } from "../base/async.ts";
import type { AclListing, NewToken, SaltedPassword, SecurityApi, TokenDescription, UserDescription } from "./types.ts";
import {
  aclRecord,
  SecurityTable,
  type TokenEntry,
  tokenRecord,
  type UserEntry,
  userRecord,
} from "./security_table.ts";
import { matchesFilter } from "./authorizer.ts";
import { type ClientQuota, quotaRecord, Quotas, UNLIMITED } from "./quotas.ts";

/** So that a token that somebody published is found, by people and by scanners. */
const TOKEN_PREFIX = "sentinel_token_";
const TOKEN_BYTES = 32;
const TOKEN = /^sentinel_token_[A-Za-z0-9_-]{43}$/;
const TOKEN_ID_BYTES = 6;
/** What a name may hold: everything that can be shown in one line. */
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
 * The rights of each user until there is an ACL: everything except changing rights. So a broker with users works
 * without a rule, and nothing changes for them before the operator writes the first one.
 */
const RULES_WITHOUT_ACLS: readonly AclRule[] = [
  ...(["topic", "group", "cluster"] as const).map((resource) => ruleFor("allow", "all", resource, ANY_NAME)),
  ruleFor("deny", "alter", "cluster", CLUSTER),
  // Quotas.
  ruleFor("deny", "alter_configs", "cluster", CLUSTER),
];

export interface SecurityStoreOptions {
  readonly metadata: Pick<MetadataLog, "append" | "whenCurrent">;
  readonly clock: Clock;
  readonly random: Random;
  /** Whether callers are asked for credentials. If not, none can be made: they would protect nothing. */
  readonly asks: boolean;
  /** From now on users may do only what ACLs allow. */
  readonly onFirstAcl?: () => void;
}

export class SecurityStore implements SecurityApi {
  readonly #options: SecurityStoreOptions;
  readonly #table = new SecurityTable();
  readonly #quotas: Quotas;
  /** Protocols never call the broker directly. */
  readonly allowance: ClientQuota = UNLIMITED;
  /** Changes run one at a time: each looks at what the ones before have made. */
  readonly #mutex = new Mutex();
  #notReadyError: SentinelError | null = null;

  constructor(options: SecurityStoreOptions) {
    this.#options = options;
    this.#quotas = new Quotas(options.clock);
  }

  get size(): number {
    return this.#table.users.size + this.#table.tokens.size + this.#table.aclCount + this.#quotas.size;
  }

  /** See `SecurityTable`. */
  apply(record: MetadataRecord): boolean {
    if (record.type === "snapshot") this.#quotas.clear();
    if (record.type !== "quota") return this.#table.apply(record);
    this.#quotas.apply(record);
    return true;
  }

  /** Throws if `apply` would, without changing anything. Returns false for records of other tables. */
  validate(record: MetadataRecord): boolean {
    // Whether these records are valid does not depend on the current state.
    return new SecurityStore(this.#options).apply(record);
  }

  snapshot(): MetadataRecord[] {
    return [...this.#table.snapshot(), ...this.#quotas.all().map(quotaRecord)];
  }

  // -- Signing in ---------------------------------------------------------------------------------------------------

  /** Why users and tokens can be neither let in nor turned away for good now, or null. Clients retry after it. */
  get notReadyError(): SentinelError | null {
    return this.#notReadyError;
  }

  /**
   * A node of a cluster starts with what it knows to be committed. That may lack a deny rule, a removal or a new user, also
   * one that it knew before a crash. So its tables count only when `catchUp` has said true.
   */
  rejectUntil(catchUp: () => Promise<boolean>): void {
    if (!this.#options.asks) return;
    this.#notReadyError = new SentinelError(
      "not_leader",
      "This node has not yet heard from the controller who may do what",
    );
    void catchUp().then((hasCaughtUp) => {
      if (hasCaughtUp) this.#notReadyError = null;
    });
  }

  /** The entry of a token as a caller sent it, also when it has expired. Fails with `doubt`. */
  tokenOf(text: string): TokenEntry | undefined {
    if (this.#notReadyError !== null) throw this.#notReadyError;
    return TOKEN.test(text) ? this.#table.tokenByHash(hashOf(text)) : undefined;
  }

  /** Why an entry that was found before is not good any more, or null. */
  tokenFault(entry: TokenEntry): SentinelError | null {
    if (this.#table.tokens.get(entry.id) !== entry) {
      return new SentinelError("unauthenticated", `Token ${entry.name} was revoked`);
    }
    if (entry.expiresMs === null || this.#options.clock.nowMs() < entry.expiresMs) return null;
    const end = new Date(entry.expiresMs).toISOString();
    return new SentinelError("unauthenticated", `Token ${entry.name} has expired at ${end}`);
  }

  /** Fails with `doubt`. */
  userOf(name: string): UserEntry | undefined {
    if (this.#notReadyError !== null) throw this.#notReadyError;
    return this.#table.users.get(name);
  }

  /** Another number when `rulesOf` may answer otherwise. */
  get rulesVersion(): number {
    return this.#table.aclVersion;
  }

  /** What the ACLs say of a user who calls from this address. */
  rulesOf(user: string, address: string): readonly (AclRule | Acl)[] {
    if (!this.#table.aclsEnforced) return RULES_WITHOUT_ACLS;
    return [...this.#table.aclsOf(principalOf(user)), ...this.#table.aclsOf(EVERY_USER)].filter(({ host }) =>
      host === ANY_NAME || ipAddress(host) === address
    );
  }

  /** What quotas leave to a user, on this node; `clientId` is empty when the client does not name itself. */
  allowanceOf(user: string, clientId: string): ClientQuota {
    return this.#quotas.allowanceOf(user, clientId);
  }

  // -- Changes ------------------------------------------------------------------------------------------------------

  createToken(
    { name, rules, expiresMs }: NewToken,
  ): Promise<{ readonly token: string; readonly description: TokenDescription }> {
    return this.#change(async () => {
      assertName(name, "token", "invalid_parameter");
      if (rules.length === 0) throw new SentinelError("invalid_parameter", "A token without rules may do nothing");
      if (this.#table.tokens.size >= LIMITS.tokensMax) {
        throw new SentinelError("overloaded", `There are ${LIMITS.tokensMax} tokens, which is the limit; revoke some`);
      }
      const token = TOKEN_PREFIX + this.#randomText(TOKEN_BYTES);
      const id = this.#randomText(TOKEN_ID_BYTES);
      const createdMs = this.#options.clock.nowMs();
      await this.#append(tokenRecord({ id, name, hash: hashOf(token), rules, createdMs, expiresMs }));
      return { token, description: describeToken(this.#table.tokens.get(id)!) };
    });
  }

  tokens(): readonly TokenDescription[] {
    return [...this.#table.tokens.values()].map(describeToken);
  }

  revokeToken(id: string): Promise<void> {
    return this.#decide(async () => {
      if (!this.#table.tokens.has(id)) {
        throw new SentinelError("unknown_token", `There is no token with the id ${id.slice(0, 100)}`);
      }
      await this.#append({ type: "token", id, removed: true });
    });
  }

  setPasswords(user: string, passwords: readonly SaltedPassword[]): Promise<void> {
    return this.#change(async () => {
      assertName(user, "user", "invalid_credential");
      if (user === ADMIN) {
        throw new SentinelError("invalid_credential", `The password of ${ADMIN} comes from the secret file`);
      }
      const known = this.#table.users.get(user);
      if (known === undefined && this.#table.users.size >= LIMITS.usersMax) {
        throw new SentinelError("overloaded", `There are ${LIMITS.usersMax} users, which is the limit`);
      }
      const credentials = new Map(known?.credentials);
      for (const password of passwords) credentials.set(password.mechanism, credentialOf(password));
      if (credentials.size === 0) throw new SentinelError("invalid_credential", "A user needs a password");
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
    return this.#decide(async () => {
      const known = this.#table.users.get(user);
      if (known === undefined || (mechanism !== undefined && !known.credentials.has(mechanism))) {
        const what = mechanism === undefined ? "" : ` with a password for ${mechanism}`;
        throw new SentinelError("unknown_user", `There is no user ${user.slice(0, 100)}${what}`);
      }
      const left = [...known.credentials].filter(([each]) => mechanism !== undefined && each !== mechanism);
      await this.#append(userRecord({ name: user, credentials: new Map(left) }));
    });
  }

  allowed(operations: readonly Operation[]): readonly Operation[] {
    return operations;
  }

  acls(filter: AclFilter): AclListing {
    if (!this.#options.asks) throw asksNobody();
    const acls = [...this.#table.acls()].filter((acl) => matchesFilter(filter, acl));
    return { acls, aclsEnforced: this.#table.aclsEnforced };
  }

  createAcls(acls: readonly Acl[]): Promise<void> {
    return this.#change(async () => {
      const added = acls.filter((acl) => !this.#table.hasAcl(acl));
      this.#ensureCapacityFor(added);
      if (added.length === 0) return;
      const isFirst = !this.#table.aclsEnforced;
      await this.#append(...added.map(aclRecord));
      if (isFirst) this.#options.onFirstAcl?.();
    });
  }

  deleteAcls(filters: readonly AclFilter[]): Promise<readonly (readonly Acl[])[]> {
    return this.#change(async () => {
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
    return this.#decide(async () => {
      const changed = this.#quotas.after(changes).filter((quota) =>
        Object.keys(quota.limits).length > 0 || this.#quotas.of(quota) !== undefined
      );
      const added = changed.filter((quota) => this.#quotas.of(quota) === undefined);
      if (this.#quotas.size + added.length > LIMITS.quotasMax) {
        throw new SentinelError(
          "overloaded",
          `There would be more than ${LIMITS.quotasMax} quotas, which is the limit`,
        );
      }
      if (changed.length > 0) await this.#append(...changed.map(quotaRecord));
    });
  }

  #ensureCapacityFor(acls: readonly Acl[]): void {
    const { aclsMax, aclsPerUserMax } = LIMITS;
    if (this.#table.aclCount + acls.length > aclsMax) {
      throw new SentinelError("overloaded", `There would be more than ${aclsMax} ACLs, which is the limit`);
    }
    const counts = new Map<string, number>();
    for (const { principal } of acls) {
      const count = (counts.get(principal) ?? this.#table.aclCountOf(principal)) + 1;
      counts.set(principal, count);
      if (count <= aclsPerUserMax) continue;
      const detail = `${principal} would have more than ${aclsPerUserMax} ACLs, which is the limit; use prefixed ones`;
      throw new SentinelError("overloaded", detail);
    }
  }

  #change<Result>(work: () => Promise<Result>): Promise<Result> {
    return this.#options.asks ? this.#decide(work) : Promise.reject(asksNobody());
  }

  /** One change at a time, decided by all that is committed. */
  #decide<Result>(change: () => Promise<Result>): Promise<Result> {
    return this.#mutex.run(async () => {
      await this.#options.metadata.whenCurrent();
      return await change();
    });
  }

  /** The log gives the records back to `apply`. */
  async #append(...records: readonly MetadataRecord[]): Promise<void> {
    await this.#options.metadata.append(records);
  }

  #randomText(length: number): string {
    const bytes = new Uint8Array(length);
    this.#options.random.fill(bytes);
    return encodeBase64Url(bytes);
  }
}

function asksNobody(): SentinelError {
  const detail = "This broker asks nobody for credentials, so that they would protect nothing: start it with " +
    "--secret-file FILE; sentinel secret > FILE makes one";
  return new SentinelError("security_disabled", detail);
}

function hashOf(token: string): string {
  return encodeBase64(sha256(new TextEncoder().encode(token)));
}

function describeToken({ id, name, rules, createdMs, expiresMs }: TokenEntry): TokenDescription {
  return { id, name, rules, createdMs, expiresMs };
}

function assertName(name: string, what: string, code: "invalid_parameter" | "invalid_credential"): void {
  if (NAME.test(name) && name.length <= LIMITS.userNameCharsMax && name.isWellFormed()) return;
  const detail = `The name of a ${what} has 1 to ${LIMITS.userNameCharsMax} characters in one line`;
  throw new SentinelError(code, detail);
}

function credentialOf({ mechanism, iterations, salt, saltedPassword }: SaltedPassword): ScramCredential {
  const { scramIterationsMin: min, scramIterationsMax: max } = LIMITS;
  if (iterations < min || iterations > max) {
    throw new SentinelError("invalid_credential", `${iterations} iterations are not between ${min} and ${max}`);
  }
  if (salt.length === 0 || salt.length > LIMITS.userNameCharsMax) {
    const detail = `A salt has 1 to ${LIMITS.userNameCharsMax} bytes, not ${salt.length}`;
    throw new SentinelError("invalid_credential", detail);
  }
  if (saltedPassword.length !== HASH_BYTES[mechanism]) {
    const detail = `A salted password for ${mechanism} has ${
      HASH_BYTES[mechanism]
    } bytes, not ${saltedPassword.length}`;
    throw new SentinelError("invalid_credential", detail);
  }
  return { salt: salt.slice(), iterations, keys: [scramKeys(mechanism, saltedPassword)] };
}
