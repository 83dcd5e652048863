/** How the command line writes the rules of tokens and users. */
import {
  type Acl,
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

/** For commands that make rules; `before` says with which action they are given. */
export function ruleFlags(before: string) {
  return {
    read: flag(textList(), {
      valueName: "TOPIC",
      isList: true,
      help: `${before} may read this topic; orders* for all that begin so`,
    }),
    write: flag(textList(), {
      valueName: "TOPIC",
      isList: true,
      help: `${before} may write to this topic, and make it`,
    }),
    group: flag(textList(), { valueName: "GROUP", isList: true, help: `${before} may read as this consumer group` }),
    metrics: flag(trueOrFalse().default(false), {
      help: `${before} may see /metrics, and what topics and groups there are`,
    }),
    rule: flag(textList(), {
      valueName: "RULE",
      isList: true,
      help: `${before} any other rule, as the list shows it: 'deny read topic orders-eu*', 'describe cluster'`,
    }),
  };
}

export interface RuleFlags {
  readonly read: readonly string[];
  readonly write: readonly string[];
  readonly group: readonly string[];
  readonly metrics: boolean;
  readonly rule: readonly string[];
}

/** `invalid_parameter` when a `-rule` is none. */
export function rulesOf({ read, write, group, metrics, rule }: RuleFlags): AclRule[] {
  return [
    ...read.map((name) => allow("read", "topic", name)),
    // As Kafka's own tool does for producers: the first record makes the topic.
    ...write.flatMap((name) => [allow("write", "topic", name), allow("create", "topic", name)]),
    ...group.map((name) => allow("read", "group", name)),
    ...(metrics ? onEverything("describe") : []),
    ...rule.map(ruleOf),
  ];
}

export function onEverything(operation: Operation | "all"): AclRule[] {
  return RESOURCES.map((resource) => allow(operation, resource, resource === "cluster" ? CLUSTER : ANY_NAME));
}

/** As `ruleOf` reads it. */
export function ruleText({ permission, operation, resource, pattern, name }: AclRule | Acl): string {
  const which = resource === "cluster" ? "" : ` ${name}${pattern === "prefixed" ? "*" : ""}`;
  return `${permission === "deny" ? "deny " : ""}${operation} ${resource}${which}`;
}

function allow(operation: Operation | "all", resource: Resource, written: string): AclRule {
  return { permission: "allow", operation, resource, ...patternOf(written) };
}

/** `orders*` stands for every name that begins so, `*` for any. */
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
  const detail = `-rule ${JSON.stringify(text)} is not [deny] OPERATION RESOURCE NAME, as in 'delete topic orders*'`;
  throw new SentinelError("invalid_parameter", detail);
}
