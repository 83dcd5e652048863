/** Builds `dist/sentinel`, a self-contained executable that bundles the broker and Bun. The build works offline. */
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
  // Keeps dynamically imported modules from being loaded at startup.
  "--splitting",
  // The binary must not load configuration files from the directory in which it is started.
  "--no-compile-autoload-dotenv",
  "--no-compile-autoload-bunfig",
];

/**
 * Adds 3 MB to the binary and halves its startup time (from 25 ms to 11 ms for an empty program with the same
 * libraries).
 */
export const BYTECODE = "--bytecode";

/** Compiles the program and atomically replaces `outfile`. Returns an error message, or null on success. */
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
