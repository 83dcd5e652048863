/** An independent reference model of ACL evaluation, and generators of random ACLs and filters. */
import { type Acl, type AclFilter, aclSchema, type Operation, type Resource } from "../../src/base/acl_rule.ts";
import type { SecurityApi } from "../../src/security/types.ts";
import type { SeededRandom } from "../seeded_random.ts";

export const CLIENT_HOST = "10.0.0.1";
export const OTHER_HOST = "10.0.0.2";

export const acl = (principal: string, overrides: Partial<Acl> = {}): Acl =>
  aclSchema.parse({ principal, operation: "read", resource: "topic", name: "a", ...overrides });

const OPERATIONS: readonly Operation[] = ["read", "write", "describe", "alter_configs", "describe_configs"];
const NAMES = ["a", "ab", "b"];
export const USERS = ["app", "other"];

/** Kafka's authorization rules: among the matching ACLs, any deny wins; otherwise an allow is required. */
function modelAllows(
  acls: readonly Acl[],
  [user, address]: readonly [string, string],
  operation: Operation,
  resource: Resource,
  name: string,
): boolean {
  const matching = acls.filter((each) =>
    [`User:${user}`, "User:*"].includes(each.principal) && ["*", address].includes(each.host) &&
    each.resource === resource &&
    (each.pattern === "literal" ? [name, "*"].includes(each.name) : name.startsWith(each.name))
  );
  if (matching.some((each) => each.permission === "deny" && ["all", operation].includes(each.operation))) return false;
  const sufficient: readonly string[] = operation === "describe"
    ? ["all", "describe", "read", "write", "delete", "alter"]
    : operation === "describe_configs"
    ? ["all", "describe_configs", "alter_configs"]
    : ["all", operation];
  return matching.some((each) => each.permission === "allow" && sufficient.includes(each.operation));
}

export const keyOf = (each: Acl): string =>
  [each.principal, each.host, each.permission, each.operation, each.resource, each.pattern, each.name].join(" ");

export function randomAcl(random: SeededRandom): Acl {
  const resource = random.pick(["topic", "topic", "group"] as const);
  return acl(random.pick(["User:app", "User:other", "User:*"]), {
    host: random.pick(["*", "*", CLIENT_HOST]),
    permission: random.pick(["allow", "allow", "deny"]),
    operation: random.pick([...OPERATIONS, "all", "two_phase_commit"]),
    resource,
    ...random.pick([{ name: "a" }, { name: "b" }, { name: "*" }, { name: "a", pattern: "prefixed" as const }]),
  });
}

/** Returns a filter on a random subset of an ACL's fields. */
export function randomFilter(random: SeededRandom): AclFilter {
  const { principal, host, permission, operation, resource, name, pattern } = randomAcl(random);
  const all = { principal, host, permission, operation, resource, name, pattern };
  const some = Object.entries(all).filter(() => random.below(3) === 0);
  return Object.fromEntries(some) as AclFilter;
}

/** Compares a user's actual permissions with the model. Returns the first mismatch, or null if there is none. */
export function findAclMismatch(
  acls: readonly Acl[],
  client: readonly [string, string],
  security: SecurityApi,
): string | null {
  for (const resource of ["topic", "group"] as const) {
    for (const name of NAMES) {
      const expected = OPERATIONS.filter((operation) => modelAllows(acls, client, operation, resource, name)).join();
      const actual = security.allowed(OPERATIONS, resource, name).join();
      if (actual !== expected) {
        return `${client.join(" from ")} is allowed [${actual}] on ${resource} ${name}; expected [${expected}]`;
      }
    }
  }
  return null;
}
