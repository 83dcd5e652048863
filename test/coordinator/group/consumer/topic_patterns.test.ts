import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { test } from "node:test";
import { lazyRegex } from "../../../../adapters/node/regex.ts";
import { CONSUMER_LIMITS } from "../../../../src/base/consumer_group_limits.ts";
import { TopicPatterns } from "../../../../src/coordinator/group/consumer/topic_patterns.ts";
import { ManualClock } from "../../../manual_clock.ts";

function open(initial: readonly string[]) {
  const names = new Set(initial);
  const state = { aclVersion: 0, compiles: 0, yields: 0 };
  const patterns = new TopicPatterns({
    topics: { names: () => [...names], get: (name) => names.has(name) ? {} : undefined },
    regex: {
      compile(source) {
        state.compiles += 1;
        return lazyRegex.compile(source);
      },
    },
    clock: Object.assign(new ManualClock(), {
      after(_delayMs: number, run: () => void) {
        state.yields += 1;
        run();
        return () => {};
      },
    }),
    aclVersion: () => state.aclVersion,
  });
  return { names, state, patterns, resolve: (source: string) => patterns.resolve(source, null, null) };
}

test("TopicPatterns matches entire names, skips internal topics, and follows topic changes", async () => {
  const { names, state, patterns, resolve } = open(["orders", "orders.eu", "old.orders", "__consumer_offsets"]);
  deepEqual(await resolve("orders"), ["orders"]);
  deepEqual(await resolve(".*"), ["old.orders", "orders", "orders.eu"]);
  await resolve(".*");
  equal(state.compiles, 2);
  names.delete("orders");
  names.add("new");
  for (const name of ["orders", "new", "orders.eu"]) patterns.onTopicChanged(name);
  deepEqual(await resolve(".*"), ["new", "old.orders", "orders.eu"]);
});

test("TopicPatterns filters the matches by each member's current permissions", async () => {
  const { state, patterns } = open(["a", "b"]);
  let denied = "a";
  const viewer = { authenticationError: () => null, allows: (...[, , name]: unknown[]) => name !== denied };
  deepEqual(await patterns.resolve(".", viewer, null), ["b"]);
  deepEqual(await patterns.resolve(".", null, null), ["a", "b"]);
  denied = "b";
  state.aclVersion += 1;
  deepEqual(await patterns.resolve(".", viewer, null), ["a"]);
});

test("TopicPatterns rejects invalid and expensive patterns, most of them without compiling", async () => {
  const { state, resolve } = open([]);
  const error = { code: "invalid_regular_expression" };
  const nested = `((${"a".repeat(60)})\\Q\\E{30})\\Q\\E{30}`;
  for (
    const source of ["a".repeat(5_000), `(${"ab".repeat(50)}){1000}`, nested, "(?i)\\pL", `[${"\\pL".repeat(1_000)}]`]
  ) {
    await rejects(resolve(source), error);
  }
  equal(state.compiles, 0);
  for (const source of ["(a", "(a)\\1", "a{1000}".repeat(6)]) await rejects(resolve(source), error);
  deepEqual(await resolve("\\p{L}+-\\p{N}+"), []);
  deepEqual(await resolve("(?i)tenant-[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}\\.[a-z]{1,50}"), []);
});

test("TopicPatterns does not backtrack, yields during a long scan, and limits the scans of one owner", async () => {
  const { state, patterns, resolve } = open(Array.from({ length: 60 }, (_, at) => `${"a".repeat(200)}${at}`));
  deepEqual(await resolve("(a+)+b"), []);
  ok(state.yields > 0);
  const scans = Array.from(
    { length: CONSUMER_LIMITS.regexScansMax / 2 },
    (_, at) => patterns.resolve(`x${at}`, null, "eve"),
  );
  await Promise.all([
    rejects(patterns.resolve("y", null, "eve"), { code: "overloaded" }),
    patterns.resolve("z", null, "bob"),
    ...scans,
  ]);
});

test("TopicPatterns leaves the event loop idle for as long as each compilation or match has blocked it", async () => {
  const events: string[] = [];
  let nowMs = 0;
  const block = (event: string): boolean => {
    events.push(event);
    nowMs += 100;
    return true;
  };
  const patterns = new TopicPatterns({
    topics: { names: () => ["t"], get: () => ({}) },
    regex: {
      compile(source) {
        block(`compile ${source}`);
        return Promise.resolve({ programSize: 1, matches: () => block(`match ${source}`) });
      },
    },
    clock: Object.assign(new ManualClock(), {
      monotonicMs: () => nowMs,
      after(delayMs: number, run: () => void) {
        events.push(`idle ${delayMs}`);
        nowMs += delayMs;
        run();
        return () => {};
      },
    }),
    aclVersion: () => 0,
  });
  deepEqual(await Promise.all(["a", "b"].map((source) => patterns.resolve(source, null, "eve"))), [["t"], ["t"]]);
  deepEqual(events, ["compile a", "idle 100", "compile b", "idle 100", "match a", "idle 100", "match b"]);
});
