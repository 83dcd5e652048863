/**
 * Kafka's access control lists: rules that allow or deny an operation on resources of one name, or of all names with one
 * beginning. Pure. As in Kafka a deny wins, and what no rule allows is refused.
 */

import { type Acl, type AclFilter, type AclRule, ANY_NAME, type Operation, type Resource } from "../base/acl_rule.ts";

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
