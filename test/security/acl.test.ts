import { equal } from "node:assert/strict";
import { test } from "node:test";
import type { AclRule, Operation } from "../../src/base/acl_rule.ts";
import { isAllowed } from "../../src/security/authorizer.ts";
import { SeededRandom } from "../seeded_random.ts";

const rule = (permission: AclRule["permission"], operation: AclRule["operation"], name: string): AclRule => {
  const isPrefix = name.endsWith("*") && name !== "*";
  return {
    permission,
    operation,
    resource: "topic",
    pattern: isPrefix ? "prefixed" : "literal",
    name: isPrefix ? name.slice(0, -1) : name,
  };
};

test("isAllowed denies by default, and a deny rule overrides every allow rule", () => {
  const rules = [rule("allow", "read", "orders*"), rule("allow", "all", "logs"), rule("deny", "read", "orders-secret")];
  const may = (operation: Operation, name: string): boolean => isAllowed(rules, operation, "topic", name);
  equal(may("read", "orders"), true);
  equal(may("read", "orders-eu"), true);
  equal(may("read", "order"), false);
  equal(may("read", "orders-secret"), false);
  equal(may("write", "orders"), false);
  equal(may("delete", "logs"), true);
  equal(may("delete", "logs-2"), false);
  equal(isAllowed(rules, "read", "group", "orders"), false);
  equal(isAllowed([], "describe", "topic", "orders"), false);
});

test("isAllowed implies Describe from allowed Read, Write, Delete or Alter, but not from denied ones", () => {
  for (const operation of ["read", "write", "delete", "alter"] as const) {
    equal(isAllowed([rule("allow", operation, "a")], "describe", "topic", "a"), true);
    equal(isAllowed([rule("allow", "describe", "a"), rule("deny", operation, "a")], "describe", "topic", "a"), true);
  }
  equal(isAllowed([rule("allow", "create", "a")], "describe", "topic", "a"), false);
  equal(isAllowed([rule("allow", "alter_configs", "a")], "describe_configs", "topic", "a"), true);
  equal(isAllowed([rule("allow", "all", "*"), rule("deny", "describe", "a")], "describe", "topic", "a"), false);
});

test("isAllowed with a null name checks whether any resource name is allowed", () => {
  const random = new SeededRandom(11);
  const names = ["a", "ab", "b", "*", "a*", "ab*", "b*"];
  // One name from each class of names that these rules can distinguish.
  const universe = ["a", "ab", "abc", "ac", "b", "bc", "c"];
  for (let round = 0; round < 1_000; round += 1) {
    const rules = Array.from(
      { length: 1 + random.below(4) },
      () => rule(random.pick(["allow", "deny"]), random.pick(["read", "all"]), random.pick(names)),
    );
    const isAnyAllowed = universe.some((name) => isAllowed(rules, "read", "topic", name));
    const found = isAllowed(rules, "read", "topic", null);
    // Several deny rules can together cover an allow rule that none covers alone. Like Kafka, isAllowed does not detect
    // this.
    if (isAnyAllowed) equal(found, true, JSON.stringify(rules));
    else if (rules.filter(({ permission }) => permission === "deny").length < 2) equal(found, false);
  }
});
