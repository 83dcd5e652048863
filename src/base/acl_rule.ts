/**
 * Access control lists in Kafka's terms, as they are stored and as HTTP and native frames carry them: a *rule* says what is
 * allowed or denied, an *ACL* is a rule for a user. Tokens have rules of their own.
 */
import { z } from "zod";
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

export const RESOURCES = ["topic", "group", "cluster"] as const;
export type Resource = (typeof RESOURCES)[number];

/** The one resource of type `cluster`. */
export const CLUSTER = "kafka-cluster";
/** The literal name that stands for every name; the host that stands for every address. */
export const ANY_NAME = "*";

export const aclRuleSchema = z.lazy(() =>
  z.strictObject({
    permission: z.enum(["allow", "deny"]).default("allow"),
    operation: z.enum([...OPERATIONS, "all"]),
    resource: z.enum(RESOURCES),
    pattern: z.enum(["literal", "prefixed"]).default("literal").describe(
      "literal: this name only, and * for any; prefixed: every name that begins so",
    ),
    name: z.string().min(1).max(LIMITS.groupNameBytesMax),
  })
);

export type AclRule = Readonly<z.output<typeof aclRuleSchema>>;

export const aclRulesSchema = z.array(aclRuleSchema).max(LIMITS.tokenRulesMax);

/**
 * What Kafka has besides, and nothing here asks for: there are no transactions and no delegation tokens. Such ACLs are kept,
 * so that those of a Kafka can be taken over as they are.
 */
const OTHER_OPERATIONS = ["create_tokens", "describe_tokens", "two_phase_commit"] as const;
const OTHER_RESOURCES = ["transactional_id", "delegation_token", "user"] as const;

const USER = "User:";
export const EVERY_USER = `${USER}${ANY_NAME}`;

/** How an ACL names a user. */
export function principalOf(user: string): string {
  return `${USER}${user}`;
}

const aclShape = {
  principal: z.string().regex(/^User:./su, "is not User:NAME, or User:* for all users")
    .max(USER.length + LIMITS.userNameCharsMax),
  host: z.string().refine(
    (host) => host === ANY_NAME || ipAddress(host) !== null,
    "is not an IP address, or * for any; names are not looked up",
  ),
  operation: z.enum([...OPERATIONS, ...OTHER_OPERATIONS, "all"]),
  resource: z.enum([...RESOURCES, ...OTHER_RESOURCES]),
};

/** Rules that could never hold are refused: a deny without an effect would be a trap. */
export const aclSchema = z.lazy(() =>
  aclRuleSchema.unwrap().extend({ ...aclShape, host: aclShape.host.default(ANY_NAME) }).refine(
    ({ resource, name }) => resource !== "cluster" || name === CLUSTER,
    { path: ["name"], error: `must be ${CLUSTER}, the only name of the cluster` },
  )
);

export type Acl = Readonly<z.output<typeof aclSchema>>;

export const aclsSchema = z.array(aclSchema).min(1).max(LIMITS.aclChangesMax);

/** Members that are left out match every ACL. */
export const aclFilterSchema = z.lazy(() =>
  z.strictObject({
    principal: z.string(),
    host: z.string(),
    permission: aclRuleSchema.unwrap().shape.permission.unwrap(),
    operation: aclShape.operation,
    resource: aclShape.resource,
    pattern: z.enum(["literal", "prefixed", "match"]).describe("match: all patterns that hold for the name"),
    name: z.string(),
  }).partial()
);

export type AclFilter = Readonly<z.output<typeof aclFilterSchema>>;
