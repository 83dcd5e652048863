import { deepEqual, doesNotMatch, equal, match, throws } from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { clientTable } from "../../tools/client_table.mjs";
import { countSuite, interopSteps } from "../../tools/interop.mjs";
import { withLock } from "../../tools/lock.mjs";
import { countNode } from "../../tools/node_tests.mjs";
import { BUN, ROOT } from "../../tools/paths.mjs";
import { releaseNotes } from "../../tools/release.mjs";
import { outcome, progressOf, runningTest, runStep } from "../../tools/steps.mjs";
import {
  countBun,
  countDeno,
  deepTestSteps,
  knownBugSteps,
  quickTestSteps,
  sizedTests,
  testSteps,
} from "../../tools/test.mjs";
import { fileTimes, slowestFiles } from "../../tools/test_times.mjs";
import { createTemporaryDirectory } from "../adapters/temporary_directory.ts";

interface Step {
  readonly name: string;
  readonly args: readonly string[];
  readonly env?: Readonly<Record<string, string>>;
  readonly after?: readonly string[];
  readonly mostlyWaits?: boolean;
}

/** Returns the files that the steps run on a runtime. */
function filesOf(steps: readonly Step[], runtime: string): string[] {
  return steps.filter(({ name }) => name.startsWith(`${runtime} test`))
    .flatMap(({ args }) => args.filter((arg) => arg.endsWith(".test.ts")).map((path) => path.replace("./", ""))).sort();
}

test("countBun() and countDeno() read the last summary", () => {
  deepEqual(countBun("(pass) a\n\n 130 pass\n 3 fail\n 1 error\nRan 133 tests"), { passed: 130, failed: 3 });
  deepEqual(countBun("no summary"), { passed: 0, failed: 0 });
  deepEqual(countDeno("ok | 1 passed | 0 failed\nFAILED | 12 passed (3 steps) | 4 failed (2 steps) (11ms)\n"), {
    passed: 12,
    failed: 4,
  });
  deepEqual(countDeno("ok | 7 passed | 0 failed | 2 ignored (1s)"), { passed: 7, failed: 0 });
});

test("countNode() reads the last summary, and counts cancelled tests as failed", () => {
  const summary = "ℹ tests 9\nℹ suites 0\nℹ pass 5\nℹ fail 1\nℹ cancelled 2\nℹ skipped 0\n";
  deepEqual(countNode(`ℹ pass 1\n✔ a test\n${summary}ℹ duration_ms 56.9\n`), { passed: 5, failed: 3 });
  deepEqual(countNode("no summary"), { passed: 0, failed: 0 });
});

test("releaseNotes() includes only the version's changes, and marks untested files", () => {
  const entries = [
    "0.2.0\n\nNewer.\n",
    "0.1.0 - 2026-01-02\n\nThe first.\n\n### Added\n\n- One\n",
    "0.0.1\n\nOlder.\n",
  ];
  const changelog = ["# Changelog\n", ...entries].join("\n## ");
  const files = [{ file: "a.tar.gz", isTested: true }, { file: "b-musl.tar.gz", isTested: false }];
  const notes = releaseNotes(changelog, "0.1.0", files);
  match(notes, /^# Sentinel 0\.1\.0 - 2026-01-02\n\nThe first\.\n\n### Added\n\n- One\n\n### Files\n/);
  match(notes, /\n- `a\.tar\.gz`\n- `b-musl\.tar\.gz`: untested, .*; needs libstdc/);
  doesNotMatch(notes, /Newer|Older/);
  throws(() => releaseNotes(changelog, "0.3.0", files), /CHANGELOG\.md has no entry/);
});

test("countSuite() fails a suite whose last line is not a summary", () => {
  deepEqual(countSuite("1 passed, 0 failed\n2 passed, 3 failed\n"), { passed: 2, failed: 3 });
  deepEqual(countSuite("2 passed, 0 failed\ncrashed"), { passed: 0, failed: 1 });
});

test("outcome() fails a step that exits with an error or runs no tests", () => {
  const tests = (passed: number, failed: number) => ({ count: () => ({ passed, failed }) });
  deepEqual(outcome({}, 0, ""), { passed: 1, failed: 0 });
  deepEqual(outcome({}, 1, ""), { passed: 0, failed: 1 });
  deepEqual(outcome(tests(5, 0), 0, ""), { passed: 5, failed: 0 });
  deepEqual(outcome(tests(5, 0), 1, ""), { passed: 5, failed: 1 });
  deepEqual(outcome(tests(5, 2), 0, ""), { passed: 5, failed: 2 });
  deepEqual(outcome(tests(0, 0), 0, ""), { passed: 0, failed: 1 });
});

test("runStep() captures output, and fails for a missing or killed program", async () => {
  const script = (text: string) => ({ name: "x", command: "/bin/sh", args: ["-c", text] });
  const good = await runStep(script("echo out; echo err >&2"));
  deepEqual([good.passed, good.failed, good.output.split("\n").sort()], [1, 0, ["", "err", "out"]]);
  const killed = await runStep(script("kill -9 $$"));
  deepEqual([killed.passed, killed.failed, killed.output], [0, 1, "Terminated by SIGKILL\n"]);
  const missing = await runStep({ name: "x", command: "/nonexistent/program", args: [] });
  deepEqual([missing.passed, missing.failed], [0, 1]);
});

test("runStep() kills a silent program, but not a slow one that writes output", async () => {
  const script = (text: string) => ({ name: "x", command: "/bin/sh", args: ["-c", text], silentMsMax: 1_000 });
  const silent = await runStep(script("exec sleep 600"));
  deepEqual([silent.failed, silent.output], [1, "Killed: no output for 1 s\n"]);
  const slow = await runStep({ ...script("for i in 1 2 3 4 5 6; do echo $i; sleep 0.2; done"), silentMsMax: 60_000 });
  deepEqual([slow.failed, slow.output], [0, "1\n2\n3\n4\n5\n6\n"]);
});

test("progressOf() counts the passed tests of each runtime, and shows the last line of other programs", () => {
  equal(
    progressOf("test/a.test.ts:\n(pass) a [1.20ms]\n(fail) b\n(pass) c [10.00ms]\n(pass) unfini"),
    ", 2 tests passed",
  );
  equal(progressOf("running 2 tests from ./a.test.ts\na ... ok (12ms)\nb ... FAILED (1ms)\n"), ", 1 tests passed");
  equal(progressOf("✔ a (1.2ms)\n"), ", 1 tests passed");
  equal(progressOf("scenario one\nscenario two\n"), ", scenario two");
  equal(progressOf(""), "");
});

test("slowestFiles() sums test durations per file from Bun and Deno output", () => {
  const bun =
    "\ntest/a.test.ts:\n(pass) a [1500.00ms]\n(pass) b [500.00ms]\n\ntest/b.test.ts:\n(pass) c [3000.00ms]\nRan 3 tests. [5.10s]\n";
  const deno = "running 2 tests from ./test/a.test.ts\na ... ok (1m2s)\nb (why) ... ok (5s)\n\nok | 2 passed (1m3s)\n";
  deepEqual([...fileTimes(bun)], [["test/a.test.ts", 2_000], ["test/b.test.ts", 3_000]]);
  const results = [{ step: { name: "bun test" }, output: bun }, { step: { name: "deno test" }, output: deno }];
  deepEqual(slowestFiles(results, 2), [
    "   67.0 s  deno test  test/a.test.ts",
    "    3.0 s  bun test   test/b.test.ts",
  ]);
});

test("testSteps() runs each test once per runtime, with waiting tests in separate steps", () => {
  const steps: readonly Step[] = testSteps("quick", ["test/bytes", "test/cli"]);
  deepEqual(steps.map(({ name, mostlyWaits }) => [name, mostlyWaits]), [
    ["bun test, waits", true],
    ["deno test, waits", true],
    ["bun test", false],
    ["deno test", false],
  ]);
  for (const { args, mostlyWaits } of steps) {
    const folders = new Set(args.filter((arg) => arg.endsWith(".test.ts")).map((path) => path.split("/").at(-2)));
    deepEqual([...folders], [mostlyWaits ? "cli" : "bytes"]);
  }
  const ofBinary: readonly Step[] = testSteps("quick", ["test/binary"]);
  deepEqual(ofBinary.map(({ name, after }) => [name, after]), [["compile", undefined], ["bun test, waits", [
    "compile",
  ]]]);
});

test("the quick and deep steps together run every file once at the quick size on each runtime", () => {
  const all = readdirSync(join(ROOT, "test"), { recursive: true }).map((path) => `test/${path}`)
    .filter((path) => path.endsWith(".test.ts")).sort();
  const steps: readonly Step[] = [...quickTestSteps(), ...deepTestSteps("deep")];
  const quick = steps.filter(({ env }) => env?.["SENTINEL_TEST_SIZE"] === "quick");
  deepEqual(filesOf(quick, "bun"), all);
  deepEqual(filesOf(quick, "deno"), all.filter((path) => !path.startsWith("test/binary/")));
});

test("deepTestSteps() runs every sized file on Bun, and at the release size also on Deno", () => {
  const sized = sizedTests().sort();
  deepEqual(filesOf(deepTestSteps("deep"), "bun"), sized);
  const steps: readonly Step[] = deepTestSteps("release");
  const full = steps.filter(({ env }) => env?.["SENTINEL_TEST_SIZE"] === "release");
  deepEqual(filesOf(full, "deno"), sized.filter((path: string) => !path.startsWith("test/binary/")));
  for (const path of filesOf(steps.filter(({ args }) => args.includes("--test-name-pattern")), "bun")) {
    doesNotMatch(readFileSync(join(ROOT, path), "utf8"), /\bbySize[(<]|\bTEST_SIZE\b/, path);
  }
});

test("interopSteps() runs long forms alone, and does not count a suite that cannot run", () => {
  for (const { slots, env } of interopSteps(true)) deepEqual([slots, env.SENTINEL_INTEROP_NAMED], [3, "1"]);
  const [step] = interopSteps(false);
  deepEqual(outcome(step, 0, "cannot run: no Java\n"), { passed: 0, failed: 0 });
  deepEqual(outcome(step, 0, "cannot run: no Java\ncrashed\n"), { passed: 0, failed: 1 });
});

test("runningTest() names the unfinished test of Deno and the current file of Bun", () => {
  equal(runningTest("running 2 tests from ./a.mjs\na ... ok (1ms)\nb hangs ..."), '"b hangs"');
  equal(runningTest("test/a.test.ts:\n(pass) a [1ms]\n\ntest/b.test.ts:\n(pass) b [1ms]\n"), "test/b.test.ts");
  equal(runningTest("a ... ok (1ms)\n"), null);
});

test("withLock() takes over the lock of a dead process, and releases it after an error", async () => {
  await using directory = await createTemporaryDirectory();
  const path = join(directory.path, "tool");
  mkdirSync(`${path}.lock`);
  writeFileSync(`${path}.lock/pid`, String(spawnSync(BUN, ["--version"]).pid));
  equal(withLock(path, () => existsSync(`${path}.lock`)), true);
  throws(() => withLock(path, () => JSON.parse("")), SyntaxError);
  deepEqual(readdirSync(directory.path), []);
});

test("sizedTests() returns the files that use test sizes", () => {
  const files = sizedTests();
  equal(files.includes("test/crash/crash.test.ts"), true);
  equal(files.includes("test/architecture/runner.test.ts"), false);
});

test("the known bugs step fails only when a test passes", async () => {
  await using directory = await createTemporaryDirectory();
  const run = async (body: string) => {
    const text = `import { test } from "node:test";\ntest("a fault", { todo: true }, () => { ${body} });\n`;
    await writeFile(join(directory.path, "fault.test.ts"), text);
    const [step] = knownBugSteps(directory.path);
    return await runStep(step!);
  };
  deepEqual(knownBugSteps(directory.path), []);
  equal((await run('throw new Error("wrong")')).failed, 0);
  const fixed = await run("");
  equal(fixed.failed, 1);
  match(fixed.output, /marked as todo but passes/);
});

test("clientTable() shows passed and total checks, or a dash if none apply", () => {
  const checks = [
    { result: "ok", capability: "codecs", text: "gzip" },
    { result: "failed", capability: "codecs", text: "lz4" },
    { result: "none", capability: "codecs", text: "zstd" },
    { result: "none", capability: "admin", text: "all of it" },
  ];
  const [head, rule, row] = clientTable([{ name: "kcat", version: "1", checks }]).split("\n");
  const cells = (line: string | undefined) => line?.split("|").map((cell) => cell.trim());
  deepEqual(cells(head)?.slice(1, 5), ["client", "version", "produce", "codecs"]);
  equal(/^\|( -+ \|)+$/.test(rule ?? ""), true);
  const [name, version, produce, codecs, ...others] = cells(row)!.slice(1, -1);
  deepEqual([name, version, produce, codecs], ["kcat", "1", "–", "1/2"]);
  deepEqual(new Set(others), new Set(["–"]));
});
