/** Principals and authorization. */
import { type Acl, type AclFilter, type AclRule, ANY_NAME, type Operation, type Resource } from "../base/acl_rule.ts";
import { SentinelError } from "../base/errors.ts";
import type { Owner } from "../base/fair_share.ts";
import type { Cancel } from "../platform/clock.ts";
import { ADMIN } from "../sasl/secret_file.ts";
import type { AuditLog } from "./audit_log.ts";

/** The identity behind a connection or an HTTP request. */
export type Principal =
  | { readonly kind: "anonymous" }
  | { readonly kind: "user"; readonly name: string }
  | { readonly kind: "token"; readonly id: string; readonly name: string }
  /** A JWT from an OIDC issuer. `name` is the issuer's prefix followed by the principal claim, as in `oidc:alice`. */
  | { readonly kind: "oidc"; readonly name: string }
  /**
   * A JWT that an application minted. `name` is that of the signing key, and `subject` is the `sub` claim. It is
   * short-lived, so it must not own background work.
   */
  | { readonly kind: "minted"; readonly name: string; readonly subject: string };

/**
 * Returns the user who is charged for a principal's quotas. A token uses those of the user with the same
 * name. All minted tokens of a signing key share those of the key's name, because subjects cost nothing to create.
 */
export function userOf(principal: Principal): string {
  return principal.kind === "anonymous" ? "ANONYMOUS" : principal.name;
}

/** Returns the owner to which a principal's entries in shared tables are charged. */
export function shareOwnerOf(principal: Principal): Owner {
  if (principal.kind === "anonymous" || (principal.kind === "user" && principal.name === ADMIN)) return null;
  return ownerOf(principal);
}

/**
 * Returns the owner of a principal's private state, such as deduplication ids. Unlike `userOf`, it distinguishes the
 * subjects of a signing key. It stays the same when a token or key is replaced by one with the same name. The
 * result is stored, so its format must not change. Names cannot contain a line feed, so two owners never collide.
 */
export function ownerOf(principal: Principal): string {
  return principal.kind === "minted" ? `${principal.name}\n${principal.subject}` : userOf(principal);
}

/**
 * Authorizes one client. It is consulted on every request, because credentials can expire or be revoked while a
 * connection is open.
 */
export interface Authorizer {
  readonly principal: Principal;
  /** How a user connected. `identityOf` needs it to evaluate the same ACLs later. */
  readonly origin?: { readonly address: string; readonly isCertificate: boolean };
  /**
   * Returns an error if the client is unauthenticated or its credentials have expired or been revoked, otherwise null.
   */
  authenticationError(): SentinelError | null;
  /** A null `name` checks whether the operation is allowed on at least one resource of this type. */
  allows(operation: Operation, resource: Resource, name: string | null): boolean;
  /** True for an OIDC user that no ACL allows anything. */
  readonly isUnknownUser?: () => boolean;
  /** The wall time at which the credentials expire. Absent if they do not. */
  readonly expiresMs?: number | undefined;
  /**
   * Calls `onChange` whenever the credentials may have ended or the permissions may have changed, until it is canceled.
   * Throws `overloaded` if the principal has too many waiting reads. Absent if neither can happen.
   */
  readonly watch?: (onChange: () => void) => Cancel;
  /** Receives the client's denied requests and administrative changes. */
  readonly audit?: AuditLog | undefined;
}

/** Allows everything. Used for the administrator, and for anonymous clients of a broker without a secret. */
export function allowAll(principal: Principal): Authorizer {
  return { principal, authenticationError: () => null, allows: () => true };
}

/** Denies everything with the given error. */
export function denyAll(reason: SentinelError): Authorizer {
  return { principal: { kind: "anonymous" }, authenticationError: () => reason, allows: () => false };
}

/** Evaluates the current rules on every check. Denies everything once `authenticationError` returns an error. */
export function aclAuthorizer(
  rules: () => readonly (AclRule | Acl)[],
  principal: Principal,
  authenticationError: () => SentinelError | null,
): Authorizer {
  return {
    principal,
    authenticationError,
    allows: (operation, resource, name) =>
      authenticationError() === null && isAllowed(rules(), operation, resource, name),
  };
}

/** Allows what both a signing key's rules and its token's rules allow. Otherwise like `aclAuthorizer`. */
export function mintedAuthorizer(
  keyRules: readonly AclRule[],
  tokenRules: readonly AclRule[],
  principal: Principal,
  authenticationError: () => SentinelError | null,
): Authorizer {
  return {
    principal,
    authenticationError,
    allows: (operation, resource, name) =>
      authenticationError() === null &&
      (name === null
        ? isAllowedSomewhere(intersection(keyRules, tokenRules, operation, resource), operation, resource)
        : isAllowed(keyRules, operation, resource, name) && isAllowed(tokenRules, operation, resource, name)),
  };
}

const FORBIDDEN = {
  topic: "forbidden_topic",
  group: "forbidden_group",
  cluster: "forbidden_cluster",
  transactional_id: "forbidden_transactional_id",
  stream: "forbidden_stream",
} as const;

/** Returns the error for a denied request. It names the required operation and resource. */
export function authorizationError(
  authorizer: Authorizer,
  operation: Operation,
  resource: Resource,
  name: string | null,
): SentinelError {
  const authenticationError = authorizer.authenticationError();
  if (authenticationError !== null) return authenticationError;
  const target = resource === "cluster" ? "the cluster" : name === null ? `any ${resource}` : `${resource} ${name}`;
  const detail = `${
    describePrincipal(authorizer.principal)
  } is not authorized: this request requires the "${operation}" permission on ${target}`;
  return new SentinelError(FORBIDDEN[resource], detail);
}

/** The result is capitalized, for use at the start of a sentence. */
export function describePrincipal(principal: Principal): string {
  if (principal.kind === "anonymous") return "An anonymous client";
  if (principal.kind === "minted") return `Subject ${principal.subject} of signing key ${principal.name}`;
  return principal.kind === "token" ? `Token ${principal.name}` : `User ${principal.name}`;
}

/**
 * Kafka-style ACL evaluation. A rule allows or denies an operation on resources with a literal name or a name prefix.
 * As in Kafka, deny takes precedence, and anything that no rule allows is denied.
 */

/** A token's rule or a user's ACL. */
type Rule = AclRule | Acl;

/** The operations that imply each key. Implication applies only to allow rules, not to deny rules. */
const IMPLIED_BY: Partial<Readonly<Record<Operation, readonly string[]>>> = {
  describe: ["read", "write", "delete", "alter"],
  describe_configs: ["alter_configs"],
};

/** Whether the rules allow the operation. A null `name` checks whether it is allowed on at least one resource. */
export function isAllowed(
  rules: readonly Rule[],
  operation: Operation,
  resource: Resource,
  name: string | null,
): boolean {
  if (name === null) return isAllowedSomewhere(rules, operation, resource);
  let isAllowedHere = false;
  for (const rule of rules) {
    if (rule.resource !== resource || !covers(rule, name)) continue;
    if (rule.permission === "allow") isAllowedHere ||= allows(rule, operation);
    else if (rule.operation === operation || rule.operation === "all") return false;
  }
  return isAllowedHere;
}

/** Whether the ACL matches the filter, by Kafka's rules. */
export function matchesFilter(filter: AclFilter, acl: Acl): boolean {
  for (const field of ["principal", "host", "permission", "operation", "resource"] as const) {
    if (filter[field] !== undefined && filter[field] !== acl[field]) return false;
  }
  const { pattern, name } = filter;
  if (pattern !== undefined && pattern !== "match" && pattern !== acl.pattern) return false;
  if (name === undefined) return true;
  return pattern === "match" ? covers(acl, name) : name === acl.name;
}

function allows(rule: Rule, operation: Operation): boolean {
  return rule.operation === operation || rule.operation === "all" ||
    IMPLIED_BY[operation]?.includes(rule.operation) === true;
}

function covers({ pattern, name }: Rule, resourceName: string): boolean {
  return pattern === "prefixed" ? resourceName.startsWith(name) : name === resourceName || name === ANY_NAME;
}

/** Whether some allow rule permits the operation and is not entirely covered by a deny rule. */
function isAllowedSomewhere(rules: readonly Rule[], operation: Operation, resource: Resource): boolean {
  const ofResource = rules.filter((rule) => rule.resource === resource);
  const denied = ofResource.filter((rule) =>
    rule.permission === "deny" && (rule.operation === operation || rule.operation === "all")
  );
  return ofResource.some((rule) =>
    rule.permission === "allow" && allows(rule, operation) && !denied.some((deny) => coversAll(deny, rule))
  );
}

/** Returns rules that allow the operation exactly where both lists do. Two patterns are either disjoint or nested. */
function intersection(left: readonly Rule[], right: readonly Rule[], operation: Operation, resource: Resource): Rule[] {
  const grants = (rule: Rule) => rule.resource === resource && rule.permission === "allow" && allows(rule, operation);
  const within = (inner: readonly Rule[], outer: readonly Rule[]) =>
    inner.filter((rule) =>
      rule.permission === "deny" || (grants(rule) && outer.some((other) => grants(other) && coversAll(other, rule)))
    );
  return [...within(left, right), ...within(right, left)];
}

/** Whether `outer` matches every name that `inner` matches. */
function coversAll(outer: Rule, inner: Rule): boolean {
  if (outer.pattern === "literal" && outer.name === ANY_NAME) return true;
  if (inner.pattern === "literal" && inner.name === ANY_NAME) return outer.pattern === "prefixed" && outer.name === "";
  if (outer.pattern === "prefixed") return inner.name.startsWith(outer.name);
  return inner.pattern === "literal" && inner.name === outer.name;
}
