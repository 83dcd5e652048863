/** Parses and formats the ACL rules that the `tokens` and `acls` commands accept. */
import {
  type AclRule,
  aclRuleSchema,
  ANY_NAME,
  CLUSTER,
  type Operation,
  type Resource,
  RESOURCES,
} from "../base/acl_rule.ts";
import { SentinelError } from "../base/errors.ts";
import { flag, textList, trueOrFalse } from "./flags.ts";

/** The flags that define ACL rules. `before` prefixes each help text and names the subcommands that accept them. */
export function ruleFlags(before: string) {
  return {
    read: flag(textList(), {
      valueName: "TOPIC",
      isList: true,
      help: `${before} Allow reading this topic; a trailing * matches a prefix, as in 'orders*'`,
    }),
    write: flag(textList(), {
      valueName: "TOPIC",
      isList: true,
      help: `${before} Allow writing to this topic and creating it`,
    }),
    group: flag(textList(), { valueName: "GROUP", isList: true, help: `${before} Allow using this consumer group` }),
    transactionalId: flag(textList(), {
      valueName: "ID",
      isList: true,
      help: `${before} Allow Kafka transactions with this transactional id`,
    }),
    stream: flag(textList(), {
      valueName: "NAME",
      isList: true,
      help: `${before} Allow creating, writing, reading and deleting this durable stream`,
    }),
    metrics: flag(trueOrFalse().default(false), {
      help: `${before} Allow reading /metrics and describing all topics, groups, transactions, streams and the cluster`,
    }),
    rule: flag(textList(), {
      valueName: "RULE",
      isList: true,
      help: `${before} Any other rule, such as 'deny read topic orders-eu*' or 'describe cluster'`,
    }),
  };
}

export const RULE_FLAGS = ["read", "write", "group", "transactionalId", "stream", "metrics", "rule"] as const;

export interface RuleFlags {
  readonly read: readonly string[];
  readonly write: readonly string[];
  readonly group: readonly string[];
  readonly transactionalId: readonly string[];
  readonly stream: readonly string[];
  readonly metrics: boolean;
  readonly rule: readonly string[];
}

/** Converts the flags to rules. Throws `invalid_parameter` if a `--rule` is malformed. */
export function rulesOf({ read, write, group, transactionalId, stream, metrics, rule }: RuleFlags): AclRule[] {
  return [
    ...read.map((name) => allow("read", "topic", name)),
    // Like `kafka-acls --producer`, also allow create, because the first record auto-creates the topic.
    ...write.flatMap((name) => [allow("write", "topic", name), allow("create", "topic", name)]),
    ...group.map((name) => allow("read", "group", name)),
    ...transactionalId.map((name) => allow("write", "transactional_id", name)),
    ...stream.flatMap((name) =>
      (["create", "write", "read", "delete"] as const).map((each) => allow(each, "stream", name))
    ),
    ...(metrics ? onEverything("describe") : []),
    ...rule.map(ruleOf),
  ];
}

export function onEverything(operation: Operation | "all"): AclRule[] {
  return RESOURCES.map((resource) => allow(operation, resource, resource === "cluster" ? CLUSTER : ANY_NAME));
}

function allow(operation: Operation | "all", resource: Resource, written: string): AclRule {
  return { permission: "allow", operation, resource, ...patternOf(written) };
}

/** `orders*` matches every name with that prefix, and `*` matches any name. */
function patternOf(written: string): Pick<AclRule, "pattern" | "name"> {
  const isPrefix = written.endsWith("*") && written !== ANY_NAME;
  return isPrefix ? { pattern: "prefixed", name: written.slice(0, -1) } : { pattern: "literal", name: written };
}

function ruleOf(text: string): AclRule {
  const words = text.trim().split(/\s+/);
  const permission = words[0] === "deny" || words[0] === "allow" ? words.shift() : "allow";
  const [operation, resource, written = resource === "cluster" ? CLUSTER : "", ...more] = words;
  const parsed = aclRuleSchema.safeParse({ permission, operation, resource, ...patternOf(written) });
  if (parsed.success && more.length === 0) return parsed.data;
  const expected = "expected [deny] OPERATION RESOURCE NAME, as in 'delete topic orders*'";
  const detail = `--rule ${JSON.stringify(text)} is invalid: ${expected}`;
  throw new SentinelError("invalid_parameter", detail);
}
