/** Maps ACL enum names to and from Kafka's wire codes, and builds the authorized-operations bit sets of KIP-430. */
import { type Acl, CLUSTER, type Operation, OPERATIONS, type Resource } from "../../base/acl_rule.ts";
import type { BrokerApi } from "../../broker/broker_api.ts";

/** In each of these lists, a name's index is its wire code. `any` and `match` are valid only in filters. */
export const ACL_RESOURCE_TYPES = [
  "unknown",
  "any",
  "topic",
  "group",
  "cluster",
  "transactional_id",
  "delegation_token",
  "user",
] as const satisfies readonly (Acl["resource"] | "unknown" | "any")[];

export const ACL_PATTERN_TYPES = ["unknown", "any", "match", "literal", "prefixed"] as const;

export const ACL_OPERATION_TYPES = [
  "unknown",
  "any",
  "all",
  ...OPERATIONS,
  "create_tokens",
  "describe_tokens",
  "two_phase_commit",
] as const satisfies readonly (Acl["operation"] | "unknown" | "any")[];

export const ACL_PERMISSION_TYPES = ["unknown", "any", "deny", "allow"] as const;

/** Returns the wire code of `name`. */
export function toCode<Name extends string>(names: readonly Name[], name: Name): number {
  return names.indexOf(name);
}

/** Returns the name for a wire code, or `unknown` if the code is out of range. */
export function fromCode<Name extends string>(names: readonly Name[], code: number): Name | "unknown" {
  return names[code] ?? "unknown";
}

/** Encodes operations as a bit set in which each operation's wire code is its bit position. */
function operationBits(operations: readonly Operation[]): number {
  return operations.reduce((bits, operation) => bits | 1 << toCode(ACL_OPERATION_TYPES, operation), 0);
}

/** The value of an authorized-operations field that the client did not request. */
export const OPERATIONS_OMITTED = -2_147_483_648;

/** The operations that apply to each resource type (Kafka's `AclEntry.supportedOperations`). */
const SUPPORTED: Readonly<Record<Resource, readonly Operation[]>> = {
  topic: ["read", "write", "create", "delete", "alter", "describe", "describe_configs", "alter_configs"],
  group: ["read", "delete", "describe", "describe_configs", "alter_configs"],
  transactional_id: ["write", "describe"],
  stream: ["read", "write", "create", "delete", "describe"],
  cluster: [
    "create",
    "alter",
    "describe",
    "cluster_action",
    "describe_configs",
    "alter_configs",
    "idempotent_write",
  ],
};

/** Returns the operations that the caller may perform on a topic or group, as a bit set. */
export function operationsOn(
  resource: Exclude<Resource, "cluster">,
  name: string,
  { security }: BrokerApi,
): number {
  return operationBits(security.allowed(SUPPORTED[resource], resource, name));
}

export function operationsOnCluster({ security }: BrokerApi): number {
  return operationBits(security.allowed(SUPPORTED.cluster, "cluster", CLUSTER));
}
