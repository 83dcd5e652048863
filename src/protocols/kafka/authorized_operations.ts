/** What a caller may do, for clients that ask, as Kafka's bits. */
import { CLUSTER, type Operation, type Resource } from "../../base/acl_rule.ts";
import type { BrokerApi } from "../../broker/broker_api.ts";
import { operationBits } from "./acl_codes.ts";

/** The client did not ask. */
export const OPERATIONS_OMITTED = -2_147_483_648;

/** All that there is for each kind of resource (Kafka's `AclEntry.supportedOperations`). */
const SUPPORTED: Readonly<Record<Resource, readonly Operation[]>> = {
  topic: ["read", "write", "create", "delete", "alter", "describe", "describe_configs", "alter_configs"],
  group: ["read", "delete", "describe", "describe_configs", "alter_configs"],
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

export function operationsOn(resource: Exclude<Resource, "cluster">, name: string, { access }: BrokerApi): number {
  return operationBits(access.allowed(SUPPORTED[resource], resource, name));
}

export function operationsOnCluster({ access }: BrokerApi): number {
  return operationBits(access.allowed(SUPPORTED.cluster, "cluster", CLUSTER));
}
