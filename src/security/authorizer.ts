/** Principals and their rights. */
import { type Acl, type AclFilter, type AclRule, ANY_NAME, type Operation, type Resource } from "../base/acl_rule.ts";
import { SentinelError } from "../base/errors.ts";

/** The identity behind a connection or an HTTP request. */
export type Principal =
  | { readonly kind: "anonymous" }
  | { readonly kind: "user"; readonly name: string }
  | { readonly kind: "token"; readonly id: string; readonly name: string };

/** Whose quota counts for it. A token counts for the user of its name. */
export function userOf(principal: Principal): string {
  return principal.kind === "anonymous" ? "ANONYMOUS" : principal.name;
}

/** What a caller may do now: asked at each call, since credentials can end while a connection is open. */
export interface Authorizer {
  readonly principal: Principal;
  /** Why the caller may do nothing, or null: it has shown no credentials, or they have ended. */
  end(): SentinelError | null;
  /** `name` null: on at least one resource of this type. */
  allows(operation: Operation, resource: Resource, name: string | null): boolean;
  /** Is told what the caller has done that must be found in the log, as "deleted topic orders". */
  readonly audit?: (what: string) => void;
}

/** Everything is allowed: to anonymous callers of a broker without a secret, and to the administrator. */
export function allowAll(principal: Principal): Authorizer {
  return { principal, end: () => null, allows: () => true };
}

/** Nothing is allowed, for the reason given. */
export function denyAll(reason: SentinelError): Authorizer {
  return { principal: { kind: "anonymous" }, end: () => reason, allows: () => false };
}

/** What the rules of that moment allow, until `end` says why no longer. */
export function aclAuthorizer(
  rules: () => readonly (AclRule | Acl)[],
  principal: Principal,
  end: () => SentinelError | null,
): Authorizer {
  return {
    principal,
    end,
    allows: (operation, resource, name) => end() === null && isAllowed(rules(), operation, resource, name),
  };
}

const FORBIDDEN = { topic: "forbidden_topic", group: "forbidden_group", cluster: "forbidden_cluster" } as const;

/** Why a call was refused: it names the operation and the resource that are missing. */
export function authorizationError(
  rights: Authorizer,
  operation: Operation,
  resource: Resource,
  name: string | null,
): SentinelError {
  const ended = rights.end();
  if (ended !== null) return ended;
  const which = resource === "cluster" ? "the cluster" : name === null ? `any ${resource}` : `${resource} ${name}`;
  const detail = `${
    describePrincipal(rights.principal)
  } may not do this: it needs the right "${operation}" on ${which}`;
  return new SentinelError(FORBIDDEN[resource], detail);
}

/** As the beginning of a sentence. */
export function describePrincipal(principal: Principal): string {
  if (principal.kind === "anonymous") return "A caller without credentials";
  return principal.kind === "user" ? `User ${principal.name}` : `Token ${principal.name}`;
}

/**
 * Kafka's access control lists: rules that allow or deny an operation on resources of one name, or of all names with one
 * beginning. Pure. As in Kafka a deny wins, and what no rule allows is refused.
 */

/** Of a token, or of a user. */
type Rule = AclRule | Acl;

/** Operations that include another one. They do so only where they are allowed: to deny them denies no more. */
const INCLUDED_IN: Partial<Readonly<Record<Operation, readonly string[]>>> = {
  describe: ["read", "write", "delete", "alter"],
  describe_configs: ["alter_configs"],
};

/** Whether the rules let somebody do this. `name` null: on at least one resource, whichever it is. */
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

/** Whether the filter finds this ACL, by Kafka's rules. */
export function matchesFilter(filter: AclFilter, acl: Acl): boolean {
  for (const member of ["principal", "host", "permission", "operation", "resource"] as const) {
    if (filter[member] !== undefined && filter[member] !== acl[member]) return false;
  }
  const { pattern, name } = filter;
  if (pattern !== undefined && pattern !== "match" && pattern !== acl.pattern) return false;
  if (name === undefined) return true;
  return pattern === "match" ? covers(acl, name) : name === acl.name;
}

function allows(rule: Rule, operation: Operation): boolean {
  return rule.operation === operation || rule.operation === "all" ||
    INCLUDED_IN[operation]?.includes(rule.operation) === true;
}

function covers({ pattern, name }: Rule, asked: string): boolean {
  return pattern === "prefixed" ? asked.startsWith(name) : name === asked || name === ANY_NAME;
}

/** Whether some rule allows it, and no other denies all that this rule allows. */
function isAllowedSomewhere(rules: readonly Rule[], operation: Operation, resource: Resource): boolean {
  const ofResource = rules.filter((rule) => rule.resource === resource);
  const denied = ofResource.filter((rule) =>
    rule.permission === "deny" && (rule.operation === operation || rule.operation === "all")
  );
  return ofResource.some((rule) =>
    rule.permission === "allow" && allows(rule, operation) && !denied.some((deny) => coversAll(deny, rule))
  );
}

/** Whether every name of `inner` is one of `outer`'s. */
function coversAll(outer: Rule, inner: Rule): boolean {
  if (outer.pattern === "literal" && outer.name === ANY_NAME) return true;
  if (inner.pattern === "literal" && inner.name === ANY_NAME) return outer.pattern === "prefixed" && outer.name === "";
  if (outer.pattern === "prefixed") return inner.name.startsWith(outer.name);
  return inner.pattern === "literal" && inner.name === outer.name;
}
