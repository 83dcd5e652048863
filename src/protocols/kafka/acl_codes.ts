/** Kafka's numbers for the words of access control lists: a word's number is its place in the list. */
import { type Acl, CLUSTER, type Operation, OPERATIONS, type Resource } from "../../base/acl_rule.ts";
import type { BrokerApi } from "../../broker/broker_api.ts";

/** `unknown` is a word that Kafka does not know; `any` and `match` are for filters alone. */
export const RESOURCE_WORDS = [
  "unknown",
  "any",
  "topic",
  "group",
  "cluster",
  "transactional_id",
  "delegation_token",
  "user",
] as const satisfies readonly (Acl["resource"] | "unknown" | "any")[];

export const PATTERN_WORDS = ["unknown", "any", "match", "literal", "prefixed"] as const;

export const OPERATION_WORDS = [
  "unknown",
  "any",
  "all",
  ...OPERATIONS,
  "create_tokens",
  "describe_tokens",
  "two_phase_commit",
] as const satisfies readonly (Acl["operation"] | "unknown" | "any")[];

export const PERMISSION_WORDS = ["unknown", "any", "deny", "allow"] as const;

/** The number of a word of one of these lists. */
export function toCode<Word extends string>(words: readonly Word[], word: Word): number {
  return words.indexOf(word);
}

/** The word with this number; `unknown` where there is none. */
export function fromCode<Word extends string>(words: readonly Word[], number: number): Word | "unknown" {
  return words[number] ?? "unknown";
}

/** Operations as a set of bits, by their numbers. */
function operationBits(operations: readonly Operation[]): number {
  return operations.reduce((bits, operation) => bits | 1 << toCode(OPERATION_WORDS, operation), 0);
}

/** What a caller may do, for clients that ask, as Kafka's bits. */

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
