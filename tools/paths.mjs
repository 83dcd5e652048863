/** Paths of the project and of the tools installed in its `node_modules`. */
import { existsSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";

export const ROOT = fileURLToPath(new URL("../", import.meta.url));
const MODULES = join(ROOT, "node_modules");
const WINDOWS = process.platform === "win32";

export const BUN_PACKAGE = join(MODULES, "bun");
export const DENO_PACKAGE = join(MODULES, "deno");
export const BUN = join(BUN_PACKAGE, "bin/bun.exe");
/** The native executable. The package's `bin` entry is a Node.js wrapper that would swallow signals. */
export const DENO = join(DENO_PACKAGE, WINDOWS ? "deno.exe" : "deno");
/** A script that must be run with Node.js. */
export const TSC = join(MODULES, "typescript/bin/tsc");
export const BINARY = join(ROOT, "dist", WINDOWS ? "sentinel.exe" : "sentinel");

/** Whether a file or directory exists at this project-relative path. */
export function has(path) {
  return existsSync(join(ROOT, path));
}
