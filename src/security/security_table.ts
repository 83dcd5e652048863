/** Users, ACLs and tokens according to the metadata log. This is a deterministic state machine. */
import { z } from "zod";
import { type Acl, aclRulesSchema, aclSchema } from "../base/acl_rule.ts";
import { SentinelError } from "../base/errors.ts";
import { decodeBase64, encodeBase64 } from "../bytes/base64.ts";
import type { MetadataRecord } from "../metadata/metadata_log.ts";
import type { Jwk } from "../platform/jwt.ts";
import { SCRAM_MECHANISMS, type ScramCredential, type ScramMechanism } from "../sasl/scram.ts";
import type { SigningKeyDescription, TokenDescription } from "./types.ts";

export interface TokenEntry extends TokenDescription {
  /** SHA-256 of the token, in base64. */
  readonly hash: string;
}

export interface SigningKeyEntry extends SigningKeyDescription {
  readonly publicKey: Jwk;
}

export interface UserEntry {
  readonly name: string;
  readonly credentials: ReadonlyMap<ScramMechanism, ScramCredential>;
}

const tokenRecordSchema = z.lazy(() =>
  z.object({
    id: z.string(),
    name: z.string(),
    hash: z.string(),
    rules: aclRulesSchema,
    createdMs: z.number(),
    expiresMs: z.number().nullable(),
  })
);

const signingKeyRecordSchema = z.lazy(() =>
  z.object({
    id: z.string(),
    name: z.string(),
    rules: aclRulesSchema,
    maxTtlSeconds: z.number(),
    createdMs: z.number(),
    publicKey: z.object({ kty: z.literal("EC"), crv: z.literal("P-256"), x: z.string(), y: z.string() }),
  })
);

const base64 = z.string().transform((text, context): Uint8Array => {
  const bytes = decodeBase64(text);
  if (bytes !== null) return bytes;
  context.addIssue({ code: "custom", message: "is not base64" });
  return z.NEVER;
});

const userRecordSchema = z.lazy(() =>
  z.object({
    name: z.string(),
    credentials: z.array(z.object({
      mechanism: z.enum(SCRAM_MECHANISMS as [ScramMechanism]),
      iterations: z.number(),
      salt: base64,
      storedKey: base64,
      serverKey: base64,
    })),
  })
);

export function tokenRecord({ id, name, hash, rules, createdMs, expiresMs }: TokenEntry): MetadataRecord {
  return { type: "token", id, name, hash, rules, createdMs, expiresMs };
}

export function signingKeyRecord(entry: SigningKeyEntry): MetadataRecord {
  return { type: "signing_key", ...entry };
}

/** A user without credentials produces a record that removes the user. */
export function userRecord({ name, credentials }: UserEntry): MetadataRecord {
  if (credentials.size === 0) return { type: "user", name, removed: true };
  return {
    type: "user",
    name,
    credentials: [...credentials].map(([mechanism, { salt, iterations, keys: [key] }]) => ({
      mechanism,
      iterations,
      salt: encodeBase64(salt),
      storedKey: encodeBase64(key!.storedKey),
      serverKey: encodeBase64(key!.serverKey),
    })),
  };
}

/** Records that ACLs are enforced even if none exist. Written by a restore, and to a snapshot that has no ACLs. */
export const ACLS_ENFORCED_MARKER: MetadataRecord = { type: "acl", removed: true };

/** An ACL has no id. It is identified by its fields, so there are no duplicates. */
export function aclRecord(acl: Acl): MetadataRecord {
  return { type: "acl", ...acl };
}

function keyOf(acl: Readonly<Record<keyof Acl, unknown>>): string {
  const { principal, host, permission, operation, resource, pattern, name } = acl;
  return JSON.stringify([principal, host, permission, operation, resource, pattern, name]);
}

const NO_ACLS: ReadonlyMap<string, Acl> = new Map();

export class SecurityTable {
  readonly #tokens = new Map<string, TokenEntry>();
  readonly #tokensByHash = new Map<string, TokenEntry>();
  readonly #signingKeys = new Map<string, SigningKeyEntry>();
  readonly #users = new Map<string, UserEntry>();
  /** Keyed by principal, then by `keyOf`. */
  readonly #acls = new Map<string, Map<string, Acl>>();
  #aclCount = 0;
  #aclVersion = 0;
  #aclsEnforced = false;

  get tokens(): ReadonlyMap<string, TokenEntry> {
    return this.#tokens;
  }

  get signingKeys(): ReadonlyMap<string, SigningKeyEntry> {
    return this.#signingKeys;
  }

  get users(): ReadonlyMap<string, UserEntry> {
    return this.#users;
  }

  get aclCount(): number {
    return this.#aclCount;
  }

  /** Incremented on every ACL change. */
  get aclVersion(): number {
    return this.#aclVersion;
  }

  /** True once any ACL has existed. Deleting the last ACL must not grant users more access. */
  get aclsEnforced(): boolean {
    return this.#aclsEnforced;
  }

  /** Yields the ACLs grouped by principal, in the order of each principal's first ACL. */
  *acls(): IterableIterator<Acl> {
    for (const acls of this.#acls.values()) yield* acls.values();
  }

  aclsOf(principal: string): Iterable<Acl> {
    return (this.#acls.get(principal) ?? NO_ACLS).values();
  }

  aclCountOf(principal: string): number {
    return (this.#acls.get(principal) ?? NO_ACLS).size;
  }

  hasAcl(acl: Acl): boolean {
    return this.#acls.get(acl.principal)?.has(keyOf(acl)) === true;
  }

  tokenByHash(hash: string): TokenEntry | undefined {
    return this.#tokensByHash.get(hash);
  }

  /** Applies a metadata record. Returns false if other tables must also see the record. */
  apply(record: MetadataRecord): boolean {
    switch (record.type) {
      case "snapshot":
        this.#tokens.clear();
        this.#tokensByHash.clear();
        this.#signingKeys.clear();
        this.#users.clear();
        this.#acls.clear();
        this.#aclCount = 0;
        this.#aclVersion += 1;
        this.#aclsEnforced = false;
        return false;
      case "token":
        this.#applyToken(record);
        return true;
      case "signing_key":
        this.#applySigningKey(record);
        return true;
      case "user":
        this.#applyUser(record);
        return true;
      case "acl":
        this.#applyAcl(record);
        return true;
      default:
        return false;
    }
  }

  /** Returns the records for a snapshot. */
  snapshot(): MetadataRecord[] {
    const acls = [...this.acls()].map(aclRecord);
    if (acls.length === 0 && this.#aclsEnforced) acls.push(ACLS_ENFORCED_MARKER);
    return [
      ...[...this.#users.values()].map(userRecord),
      ...acls,
      ...[...this.#tokens.values()].map(tokenRecord),
      ...[...this.#signingKeys.values()].map(signingKeyRecord),
    ];
  }

  #applyToken(record: MetadataRecord): void {
    const before = this.#tokens.get(String(record["id"]));
    if (before !== undefined) this.#tokensByHash.delete(before.hash);
    if (record["removed"] === true) {
      this.#tokens.delete(String(record["id"]));
      return;
    }
    const entry = readMetadata(tokenRecordSchema, "token", record);
    this.#tokens.set(entry.id, entry);
    this.#tokensByHash.set(entry.hash, entry);
  }

  #applySigningKey(record: MetadataRecord): void {
    const id = String(record["id"]);
    if (record["removed"] === true) this.#signingKeys.delete(id);
    else this.#signingKeys.set(id, readMetadata(signingKeyRecordSchema, "signing_key", record));
  }

  #applyAcl(
    { removed, principal: rawPrincipal, host, permission, operation, resource, pattern, name }: MetadataRecord,
  ): void {
    this.#aclsEnforced = true;
    this.#aclVersion += 1;
    const principal = String(rawPrincipal);
    const fields = { principal, host, permission, operation, resource, pattern, name };
    const acls = this.#acls.get(principal) ?? new Map<string, Acl>();
    const before = acls.size;
    if (removed === true) {
      acls.delete(keyOf(fields));
    } else {
      const acl = readMetadata(aclSchema, "acl", fields);
      acls.set(keyOf(acl), acl);
    }
    this.#aclCount += acls.size - before;
    if (acls.size === 0) this.#acls.delete(principal);
    else this.#acls.set(principal, acls);
  }

  #applyUser(record: MetadataRecord): void {
    if (record["removed"] === true) {
      this.#users.delete(String(record["name"]));
      return;
    }
    const { name, credentials } = readMetadata(userRecordSchema, "user", record);
    const byMechanism = credentials.map(({ mechanism, iterations, salt, storedKey, serverKey }) =>
      [mechanism, { iterations, salt, keys: [{ storedKey, serverKey }] }] as const
    );
    this.#users.set(name, { name, credentials: new Map(byMechanism) });
  }
}

/**
 * Parses a record. Throws `storage_error` if it is invalid, because ignoring it would change the effective permissions.
 */
export function readMetadata<Schema extends z.ZodType>(schema: Schema, type: string, fields: object): z.output<Schema> {
  const parsed = schema.safeParse(fields);
  if (parsed.success) return parsed.data;
  const where = parsed.error.issues[0]!.path.join(".");
  throw new SentinelError("storage_error", `A record of type ${type} in the metadata log has no valid ${where}`);
}
