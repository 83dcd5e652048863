/**
 * Kafka-style access control lists, in the format used in storage, HTTP and native frames. A *rule* allows or denies an
 * operation on a resource. An *ACL* binds a rule to a user. Tokens carry their own rules.
 */
import { z } from "zod";
import { SentinelError } from "./errors.ts";
import { ipAddress } from "./ip_address.ts";
import { LIMITS } from "./limits.ts";

export const OPERATIONS = [
  "read",
  "write",
  "create",
  "delete",
  "alter",
  "describe",
  "cluster_action",
  "describe_configs",
  "alter_configs",
  "idempotent_write",
] as const;
export type Operation = (typeof OPERATIONS)[number];

export const RESOURCES = ["topic", "group", "cluster", "transactional_id", "stream"] as const;
export type Resource = (typeof RESOURCES)[number];

/** The name of the only resource of type `cluster`. */
export const CLUSTER = "kafka-cluster";
/** Wildcard that matches every resource name (in a literal pattern) or every host. */
export const ANY_NAME = "*";

export const aclRuleSchema = z.lazy(() =>
  z.strictObject({
    permission: z.enum(["allow", "deny"]).default("allow"),
    operation: z.enum([...OPERATIONS, "all"]),
    resource: z.enum(RESOURCES),
    pattern: z.enum(["literal", "prefixed"]).default("literal").describe(
      "literal: the exact name, or * for any name; prefixed: every name that starts with this prefix",
    ),
    name: z.string().min(1).max(LIMITS.groupNameBytesMax),
  })
);

export type AclRule = Readonly<z.output<typeof aclRuleSchema>>;

export const aclRulesSchema = z.array(aclRuleSchema).max(LIMITS.tokenRulesMax);

/**
 * Kafka operations and resource types that Sentinel never checks, because it has no two-phase commit or delegation tokens.
 * ACLs that use them are still stored, so that a Kafka cluster's ACLs can be imported unchanged.
 */
const OTHER_OPERATIONS = ["create_tokens", "describe_tokens", "two_phase_commit"] as const;
const OTHER_RESOURCES = ["delegation_token", "user"] as const;

const USER = "User:";
export const EVERY_USER = `${USER}${ANY_NAME}`;

/** Returns the user's ACL principal, `User:NAME`. */
export function principalOf(user: string): string {
  return `${USER}${user}`;
}

const aclShape = {
  principal: z.string().regex(/^User:./su, "must be User:NAME, or User:* for all users")
    .max(USER.length + LIMITS.userNameCharsMax),
  host: z.string().refine(
    (host) => host === ANY_NAME || ipAddress(host) !== null,
    "must be an IP address, or * for any host; host names are not resolved",
  ),
  operation: z.enum([...OPERATIONS, ...OTHER_OPERATIONS, "all"]),
  resource: z.enum([...RESOURCES, ...OTHER_RESOURCES]),
};

/** Rejects ACLs that can never match, because a deny rule with no effect would give a false sense of security. */
export const aclSchema = z.lazy(() =>
  aclRuleSchema.unwrap().extend({ ...aclShape, host: aclShape.host.default(ANY_NAME) }).refine(
    ({ resource, name }) => resource !== "cluster" || name === CLUSTER,
    { path: ["name"], error: `must be ${CLUSTER}, the only name of the cluster` },
  )
);

export type Acl = Readonly<z.output<typeof aclSchema>>;

export const aclsSchema = z.array(aclSchema).min(1).max(LIMITS.aclChangesMax);

/** An omitted field matches every ACL. */
export const aclFilterSchema = z.lazy(() =>
  z.strictObject({
    principal: z.string(),
    host: z.string(),
    permission: aclRuleSchema.unwrap().shape.permission.unwrap(),
    operation: aclShape.operation,
    resource: aclShape.resource,
    pattern: z.enum(["literal", "prefixed", "match"]).describe("match: every pattern that applies to the name"),
    name: z.string(),
  }).partial()
);

export type AclFilter = Readonly<z.output<typeof aclFilterSchema>>;

/** Formats a rule in the syntax that `--rule` accepts. */
export function ruleText({ permission, operation, resource, pattern, name }: AclRule | Acl): string {
  const which = resource === "cluster" ? "" : ` ${name}${pattern === "prefixed" ? "*" : ""}`;
  return `${permission === "deny" ? "deny " : ""}${operation} ${resource}${which}`;
}

/**
 * Throws `invalid_parameter` for a new rule that would not match what it appears to, such as a deny on `*-prod`. Stored
 * rules are not checked, because they must remain loadable.
 */
export function validateRules(rules: readonly (AclRule | Acl)[]): void {
  for (const rule of rules) {
    const problem = nameProblem(rule);
    if (problem === null) continue;
    throw new SentinelError("invalid_parameter", `The rule ${JSON.stringify(ruleText(rule))} is invalid: ${problem}`);
  }
}

/** Returns why the rule's name is misleading, or null. */
export function nameProblem({ resource, pattern, name }: AclRule | Acl): string | null {
  if (pattern === "literal" && name === ANY_NAME) return null;
  if (resource === "cluster") {
    return name === CLUSTER ? null : `the cluster cannot be named ${name}. Its name is ${CLUSTER}`;
  }
  if (name.includes("*")) return "* is a wildcard only as a whole literal name. Only prefixes can be matched";
  if (resource === "topic" && /[^\w.-]/.test(name)) return "topic names contain only letters, digits, '.', '_' and '-'";
  return null;
}
