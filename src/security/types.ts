/**
 * Users, their rights and quotas, and tokens: what a protocol may ask. Changes are durable when they resolve, and hold
 * from the next request on.
 */
import type { Acl, AclFilter, AclRule, Operation, Resource } from "../base/acl_rule.ts";
import type { TimestampMs } from "../base/ids.ts";
import type { Quota, QuotaChange } from "../base/quota.ts";
import type { ScramMechanism } from "../sasl/scram.ts";
import type { ClientQuota } from "./quotas.ts";

/** A bearer token for HTTP and native frames; only its owner knows the token itself. */
export interface TokenDescription {
  readonly id: string;
  /** For people; several tokens may have one name. */
  readonly name: string;
  readonly rules: readonly AclRule[];
  readonly createdMs: TimestampMs;
  /** From then on it is refused; null: it has no end. */
  readonly expiresMs: TimestampMs | null;
}

export interface NewToken {
  readonly name: string;
  readonly rules: readonly AclRule[];
  readonly expiresMs: TimestampMs | null;
}

export interface UserDescription {
  readonly name: string;
  readonly credentials: readonly { readonly mechanism: ScramMechanism; readonly iterations: number }[];
}

/** A password as its owner hashed it, so that the broker never sees it. */
export interface SaltedPassword {
  readonly mechanism: ScramMechanism;
  readonly iterations: number;
  readonly salt: Uint8Array;
  readonly saltedPassword: Uint8Array;
}

export interface AclListing {
  readonly acls: readonly Acl[];
  /** Whether users may do only what ACLs allow. So it is since the first one was made, also when none is left. */
  readonly aclsEnforced: boolean;
}

export interface SecurityApi {
  /** What the caller may do with one resource, of the operations that are asked about. */
  allowed(operations: readonly Operation[], resource: Resource, name: string): readonly Operation[];

  /** `token` is told this once. `invalid_parameter`, `overloaded`, `security_disabled`. */
  createToken(asked: NewToken): Promise<{ readonly token: string; readonly description: TokenDescription }>;
  /** In the order in which they were made, those that have expired too. */
  tokens(): readonly TokenDescription[];
  /** `unknown_token`. */
  revokeToken(id: string): Promise<void>;

  /** Makes a user, or changes its credentials of these mechanisms. `invalid_credential`, `overloaded`, `security_disabled`. */
  setPasswords(user: string, passwords: readonly SaltedPassword[]): Promise<void>;
  /** Sorted by name. The administrator is not among them: its password comes from the secret file. */
  users(): readonly UserDescription[];
  /** Removes one credential, and the user with its last one; without a mechanism all of them. `unknown_user`. */
  removePasswords(user: string, mechanism?: ScramMechanism): Promise<void>;

  /** The ACLs of users that the filter finds. `security_disabled`. */
  acls(filter: AclFilter): AclListing;
  /** Makes all of these, or none; one that is there already stays. `overloaded`, `security_disabled`. */
  createAcls(acls: readonly Acl[]): Promise<void>;
  /** Removes what each filter finds, and says what that was. `security_disabled`. */
  deleteAcls(filters: readonly AclFilter[]): Promise<readonly (readonly Acl[])[]>;

  /** What quotas leave to the caller on this node. */
  readonly allowance: ClientQuota;
  /** In the order in which they were made. Also without a secret: client ids and the user ANONYMOUS can have quotas. */
  quotas(): readonly Quota[];
  /** Makes all of these changes, or none. An entity that has no limit left has no quota. `overloaded`. */
  alterQuotas(changes: readonly QuotaChange[]): Promise<void>;
}
