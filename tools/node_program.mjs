/** Provides the Node.js versions that the tests need, regardless of which version runs this script. */
import { spawnSync } from "node:child_process";
import { existsSync, mkdirSync } from "node:fs";
import { join } from "node:path";
import { withLock } from "./lock.mjs";
import { ROOT } from "./paths.mjs";

/**
 * Returns the path of a Node.js executable of this major version. If necessary, installs it from npm into the interop
 * cache. Throws if the installation fails.
 */
export function nodeProgram(major) {
  if (Number(process.versions.node.split(".")[0]) === major) return process.execPath;
  const name = `node-${process.platform}-${process.arch}`;
  const directory = join(process.env.SENTINEL_INTEROP_CACHE ?? join(ROOT, ".interop"), `node-${major}`);
  return withLock(directory, () => installNode(directory, name, major));
}

function installNode(directory, name, major) {
  const program = join(directory, "node_modules", name, "bin/node");
  if (existsSync(program)) return program;
  mkdirSync(directory, { recursive: true });
  const args = ["install", "--prefix", directory, "--no-audit", "--no-fund", `${name}@${major}`];
  const run = spawnSync("npm", args, { encoding: "utf8" });
  if (run.status === 0 && existsSync(program)) return program;
  throw new Error(`npm cannot install Node.js ${major}: ${run.error?.message ?? run.stderr.trim()}`);
}
