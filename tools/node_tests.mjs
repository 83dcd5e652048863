/** The tests that also run on Node.js: the adapter conformance suites, the segment log and the HTTP API. */
import { pathToFileURL } from "node:url";
import { nodeProgram } from "./node_program.mjs";
import { runSteps } from "./steps.mjs";

/** The oldest version that supports `await using`, and can therefore run the tests' TypeScript directly. */
const NODE_MAJOR = 24;

const TESTS = ["test/adapters/*.test.ts", "test/storage/segments/segment_log.test.ts", "test/http/with_broker.test.ts"];

/** Parses the summary of Node's `spec` reporter: `ℹ pass 12`, `ℹ fail 0`. */
export function countNode(output) {
  const last = (word) => Number([...output.matchAll(new RegExp(`^ℹ ${word} (\\d+)$`, "gm"))].at(-1)?.[1] ?? 0);
  return { passed: last("pass"), failed: last("fail") + last("cancelled") };
}

/** Returns the steps for `runSteps`. Installs Node.js if this script runs on a different major version. */
export function nodeSteps() {
  const args = ["--test", "--test-concurrency=2", "--test-timeout=300000", "--test-reporter=spec", ...TESTS];
  return [{ name: "node test", command: nodeProgram(NODE_MAJOR), args, count: countNode }];
}

if (import.meta.url === pathToFileURL(process.argv[1] ?? "").href) {
  const sums = await runSteps(nodeSteps());
  console.log(`${sums.passed} passed, ${sums.failed} failed`);
  process.exitCode = sums.failed === 0 ? 0 : 1;
}
