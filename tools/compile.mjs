/** Builds `dist/sentinel`: the broker and Bun in one file, which needs nothing else on the host. Works offline. */
import { spawnSync } from "node:child_process";
import { mkdirSync, renameSync, rmSync, statSync } from "node:fs";
import { dirname, join } from "node:path";
import { BINARY, BUN, ROOT } from "./paths.mjs";

const FLAGS = [
  "build",
  "--compile",
  "--minify-syntax",
  "--minify-whitespace",
  "--format=esm",
  // What is imported late is not loaded at the start.
  "--splitting",
  // A binary that is started in someone's project must not read that project's files.
  "--no-compile-autoload-dotenv",
  "--no-compile-autoload-bunfig",
];

/** Halves the start-up time (25 ms to 11 ms for an empty program with our libraries) for 3 MB of size. */
export const BYTECODE = "--bytecode";

/** Compiles the program into `outfile`; returns what went wrong, or null. An old file stays until the new one is whole. */
export function compileInto(outfile, ...moreFlags) {
  mkdirSync(dirname(outfile), { recursive: true });
  const fresh = `${outfile}.${process.pid}.tmp`;
  const args = [...FLAGS, ...moreFlags, join(ROOT, "adapters/bun/main.ts"), "--outfile", fresh];
  const build = spawnSync(BUN, args, { cwd: ROOT, encoding: "utf8" });
  if (build.status !== 0) {
    rmSync(fresh, { force: true });
    return `${build.stdout ?? ""}${build.stderr ?? ""}Cannot compile (exit ${build.status})`;
  }
  renameSync(fresh, outfile);
  return null;
}

/** Returns the exit code. */
export function compile() {
  const failure = compileInto(BINARY, BYTECODE);
  if (failure !== null) {
    console.error(failure);
    return 1;
  }
  console.log(`dist/sentinel: ${(statSync(BINARY).size / 1_000_000).toFixed(1)} MB`);
  return 0;
}
