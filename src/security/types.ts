/**
 * The API for users, ACLs, quotas and tokens that protocol handlers call. A change is durable when its promise
 * resolves, and applies from the next request on.
 */
import type { Acl, AclFilter, AclRule, Operation, Resource } from "../base/acl_rule.ts";
import type { NodeId, TimestampMs } from "../base/ids.ts";
import type { Quota, QuotaChange } from "../base/quota.ts";
import type { ScramMechanism } from "../sasl/scram.ts";
import type { ClientQuota } from "./quotas.ts";

/** A bearer token for the HTTP and native protocols. The broker stores only a hash of the token itself. */
export interface TokenDescription {
  readonly id: string;
  /** A human-readable label, which need not be unique. */
  readonly name: string;
  readonly rules: readonly AclRule[];
  readonly createdMs: TimestampMs;
  /** The time from which the token is rejected, or null if it never expires. */
  readonly expiresMs: TimestampMs | null;
}

export interface NewToken {
  readonly name: string;
  readonly rules: readonly AclRule[];
  readonly expiresMs: TimestampMs | null;
}

export interface NewSigningKey {
  /** Need not be unique. Keys with the same name share quotas and limits, so a key can be rotated. */
  readonly name: string;
  /** The most that the key's tokens can do. */
  readonly rules: readonly AclRule[];
  /** Tokens that expire later than this from now are rejected. */
  readonly maxTtlSeconds: number;
}

/** A key with which an application mints tokens. The broker stores only its public half. */
export interface SigningKeyDescription extends NewSigningKey {
  readonly id: string;
  readonly createdMs: TimestampMs;
}

export interface CreatedSigningKey {
  /** `sentinel_key_` followed by the private JWK (RFC 7517) as JSON in base64url. */
  readonly key: string;
  readonly description: SigningKeyDescription;
}

export interface UserDescription {
  readonly name: string;
  readonly credentials: readonly { readonly mechanism: ScramMechanism; readonly iterations: number }[];
}

/** A password that the client has already salted and hashed, so that the broker never sees the plaintext. */
export interface SaltedPassword {
  readonly mechanism: ScramMechanism;
  readonly iterations: number;
  readonly salt: Uint8Array;
  readonly saltedPassword: Uint8Array;
}

export interface AclListing {
  readonly acls: readonly Acl[];
  /**
   * Whether users can do only what ACLs allow. True once the first ACL was created, even if all have since been
   * deleted.
   */
  readonly aclsEnforced: boolean;
}

export interface SecurityApi {
  /** Returns the subset of `operations` that the client may perform on a resource. */
  allowed(operations: readonly Operation[], resource: Resource, name: string): readonly Operation[];

  /** Throws the authorization error unless the client may perform `operation` on a resource. */
  authorize(operation: Operation, resource: Resource, name: string): void;

  /**
   * This is the only time that `token` is returned. Fails with `invalid_parameter`, `overloaded` or
   * `security_disabled`.
   */
  createToken(request: NewToken): Promise<{ readonly token: string; readonly description: TokenDescription }>;
  /** Returns all tokens in creation order, including expired ones. */
  tokens(): readonly TokenDescription[];
  /** Fails with `unknown_token`. */
  revokeToken(id: string): Promise<void>;

  /**
   * This is the only time that the private key is returned. Fails with `invalid_parameter`, `overloaded` or
   * `security_disabled`.
   */
  createSigningKey(request: NewSigningKey): Promise<CreatedSigningKey>;
  /** Returns all signing keys in creation order. */
  signingKeys(): readonly SigningKeyDescription[];
  /**
   * Ends every token of a key. Returns the nodes that could not be reached, which accept the key until they have caught up.
   * Fails with `unknown_signing_key`.
   */
  revokeSigningKey(id: string): Promise<readonly NodeId[]>;

  /**
   * Creates a user, or replaces its credentials for the given mechanisms. Fails with `invalid_credential`, `overloaded`
   * or `security_disabled`.
   */
  setPasswords(user: string, passwords: readonly SaltedPassword[]): Promise<void>;
  /** Returns the users sorted by name. Excludes the administrator, whose password comes from the secret file. */
  users(): readonly UserDescription[];
  /**
   * Removes the credential for `mechanism`, or all credentials if it is omitted. Removing the last credential removes
   * the user. Fails with `unknown_user`.
   */
  removePasswords(user: string, mechanism?: ScramMechanism): Promise<void>;

  /** Returns the user ACLs that match the filter. Throws `security_disabled`. */
  acls(filter: AclFilter): AclListing;
  /** Creates the ACLs atomically, skipping those that exist. Fails with `overloaded` or `security_disabled`. */
  createAcls(acls: readonly Acl[]): Promise<void>;
  /** Deletes the ACLs that match each filter, and returns them per filter. Fails with `security_disabled`. */
  deleteAcls(filters: readonly AclFilter[]): Promise<readonly (readonly Acl[])[]>;

  /** The client's quota tracker on this node. */
  readonly quota: ClientQuota;
  /**
   * Returns all quotas in creation order. Works without a secret, because client ids and the user ANONYMOUS can have
   * quotas.
   */
  quotas(): readonly Quota[];
  /** Applies the changes atomically. An entity with no remaining limits loses its quota. Fails with `overloaded`. */
  alterQuotas(changes: readonly QuotaChange[]): Promise<void>;
}
