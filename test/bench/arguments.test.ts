import assert from "node:assert/strict";
import { test } from "node:test";
import { parseBenchArguments } from "../../bench/arguments.ts";

const NAMES = ["log-append", "http-produce", "soak"];
const parse = (...args: string[]) => parseBenchArguments(args, NAMES, ["soak"]);
const NOTHING = {
  workloads: [],
  isSmoke: false,
  isShort: false,
  baselinePath: null,
  isJson: false,
  outPath: null,
  tablePath: null,
};

test("parseBenchArguments() selects nothing without arguments", () => {
  assert.deepEqual(parse(), NOTHING);
});

test("parseBenchArguments() accepts workloads, flags and files in any order", () => {
  assert.deepEqual(parse("--json", "soak", "--out", "r.jsonl", "log-append"), {
    ...NOTHING,
    workloads: ["soak", "log-append"],
    isJson: true,
    outPath: "r.jsonl",
  });
  assert.deepEqual(parse("--table=r.jsonl"), { ...NOTHING, tablePath: "r.jsonl" });
  assert.deepEqual(parse("--short", "--baseline", "old"), { ...NOTHING, isShort: true, baselinePath: "old" });
});

test("parseBenchArguments() excludes long workloads from all, and selects every workload for a bare --smoke", () => {
  assert.deepEqual(parse("all"), { ...NOTHING, workloads: ["log-append", "http-produce"] });
  assert.deepEqual(parse("--smoke"), { ...NOTHING, workloads: NAMES, isSmoke: true });
  assert.deepEqual(parse("--smoke", "soak"), { ...NOTHING, workloads: ["soak"], isSmoke: true });
});

test("parseBenchArguments() returns an error for an unknown workload, an unknown flag or a missing value", () => {
  assert.deepEqual(parse("log-apend"), { error: "Unknown workload: log-apend" });
  assert.ok("error" in parse("--fast"));
  assert.ok("error" in parse("--out"));
});
