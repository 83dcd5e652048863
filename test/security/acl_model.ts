/** What ACLs allow, said a second time, and random ones to compare with. */
import { type Acl, type AclFilter, aclSchema, type Operation, type Resource } from "../../src/base/acl_rule.ts";
import type { SecurityApi } from "../../src/security/types.ts";
import type { SeededRandom } from "../seeded_random.ts";

export const HERE = "10.0.0.1";
export const ELSEWHERE = "10.0.0.2";

export const acl = (principal: string, said: Partial<Acl> = {}): Acl =>
  aclSchema.parse({ principal, operation: "read", resource: "topic", name: "a", ...said });

const OPERATIONS: readonly Operation[] = ["read", "write", "describe", "alter_configs", "describe_configs"];
const NAMES = ["a", "ab", "b"];
export const USERS = ["app", "other"];

/** Kafka's rules, said a second time: all that hold are looked for, one that denies decides, then one that allows. */
function mayDo(
  acls: readonly Acl[],
  [user, address]: readonly [string, string],
  operation: Operation,
  resource: Resource,
  name: string,
): boolean {
  const holding = acls.filter((each) =>
    [`User:${user}`, "User:*"].includes(each.principal) && ["*", address].includes(each.host) &&
    each.resource === resource &&
    (each.pattern === "literal" ? [name, "*"].includes(each.name) : name.startsWith(each.name))
  );
  if (holding.some((each) => each.permission === "deny" && ["all", operation].includes(each.operation))) return false;
  const enough: readonly string[] = operation === "describe"
    ? ["all", "describe", "read", "write", "delete", "alter"]
    : operation === "describe_configs"
    ? ["all", "describe_configs", "alter_configs"]
    : ["all", operation];
  return holding.some((each) => each.permission === "allow" && enough.includes(each.operation));
}

export const keyOf = (each: Acl): string =>
  [each.principal, each.host, each.permission, each.operation, each.resource, each.pattern, each.name].join(" ");

export function randomAcl(random: SeededRandom): Acl {
  const resource = random.pick(["topic", "topic", "group"] as const);
  return acl(random.pick(["User:app", "User:other", "User:*"]), {
    host: random.pick(["*", "*", HERE]),
    permission: random.pick(["allow", "allow", "deny"]),
    operation: random.pick([...OPERATIONS, "all", "two_phase_commit"]),
    resource,
    ...random.pick([{ name: "a" }, { name: "b" }, { name: "*" }, { name: "a", pattern: "prefixed" as const }]),
  });
}

/** Names members of an ACL by chance; `match` is only there with a name. */
export function randomFilter(random: SeededRandom): AclFilter {
  const { principal, host, permission, operation, resource, name, pattern } = randomAcl(random);
  const all = { principal, host, permission, operation, resource, name, pattern };
  const some = Object.entries(all).filter(() => random.below(3) === 0);
  return Object.fromEntries(some) as AclFilter;
}

/** What a user is allowed that it should not be, or the other way round; null: all is as these ACLs say. */
export function rightsFault(acls: readonly Acl[], who: readonly [string, string], access: SecurityApi): string | null {
  for (const resource of ["topic", "group"] as const) {
    for (const name of NAMES) {
      const may = OPERATIONS.filter((operation) => mayDo(acls, who, operation, resource, name)).join();
      const does = access.allowed(OPERATIONS, resource, name).join();
      if (does !== may) return `${who.join(" from ")} may do ${does} with ${resource} ${name}, and should ${may}`;
    }
  }
  return null;
}
