/**
 * Runs the suites that need third-party programs: `test/interop/<name>.interop.ts` (on Bun) or `.mjs` (on Node.js).
 * Each suite installs its dependencies under `SENTINEL_INTEROP_CACHE`. Its last line of output is `N passed, N failed`
 * or `cannot run: <reason>`.
 */
import { mkdirSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { writeClientTable } from "./client_table.mjs";
import { BINARY, BUN, has, ROOT } from "./paths.mjs";
import { runStep } from "./steps.mjs";

const FOLDER = "test/interop";

/**
 * Runs all suites, or only the named ones, and returns the exit code. Naming a suite also enables its dependencies that
 * take minutes to build. `--table` runs no suite and generates `docs/kafka-clients.md` from the latest results.
 */
export async function runInterop(names) {
  if (names.includes("--table")) return writeClientTable();
  const files = has(FOLDER) ? readdirSync(join(ROOT, FOLDER)).filter((file) => /\.interop\.(ts|mjs)$/.test(file)) : [];
  const cache = join(ROOT, ".interop");
  const sums = { passed: 0, failed: 0 };
  for (const file of files.sort()) {
    const name = file.replace(/\.interop\.\w+$/, "");
    if (names.length > 0 && !names.includes(name)) continue;
    mkdirSync(cache, { recursive: true });
    const result = await runSuite(name, file, cache, names.length > 0);
    sums.passed += result.passed;
    sums.failed += result.failed;
  }
  console.log(`${sums.passed} passed, ${sums.failed} failed`);
  return sums.failed === 0 ? 0 : 1;
}

async function runSuite(name, file, cache, isNamed) {
  const result = await runStep({
    name,
    command: file.endsWith(".ts") ? BUN : process.execPath,
    args: [join(ROOT, FOLDER, file)],
    env: { SENTINEL_INTEROP_CACHE: cache, SENTINEL_BINARY: BINARY, SENTINEL_INTEROP_NAMED: isNamed ? "1" : "" },
    count: countSuite,
  });
  const cannot = /^cannot run: (.*)$/.exec(result.output.trimEnd().split("\n").at(-1) ?? "");
  if (cannot !== null) {
    console.log(`not run ${name}: ${cannot[1]}`);
    return { passed: 0, failed: 0 };
  }
  if (result.failed > 0) console.log(`---- ${name}\n${result.output.trimEnd()}\n----`);
  const mark = result.failed > 0 ? "FAILED" : "ok    ";
  console.log(`${mark} ${name}  ${result.passed} passed, ${result.failed} failed  ${(result.ms / 1000).toFixed(1)} s`);
  return result;
}

export function countSuite(output) {
  const counts = /^(\d+) passed, (\d+) failed$/.exec(output.trimEnd().split("\n").at(-1) ?? "");
  return counts === null ? { passed: 0, failed: 1 } : { passed: Number(counts[1]), failed: Number(counts[2]) };
}
