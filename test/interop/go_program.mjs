/** Builds a Go program in `programs/go`. Its modules are stored in the cache directory. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import process from "node:process";
import { withLock } from "../../tools/lock.mjs";
import { ROOT } from "../../tools/paths.mjs";
import { install } from "./suite.mjs";

const FOLDER = join(ROOT, "test/interop/programs/go");

/** Returns the program's path and the version of the client module in go.mod. */
export function buildGoProgram(cache, name, module) {
  const program = join(cache, name);
  const env = { ...process.env, GOPATH: join(cache, "go"), GOFLAGS: "-modcacherw", GOTOOLCHAIN: "local" };
  // A version control stamp would make Go link the program again after every commit.
  const args = ["build", "-buildvcs=false", "-o", program, `./${name}`];
  withLock(program, () => install("go", args, { cwd: FOLDER, env }));
  const line = readFileSync(join(FOLDER, "go.mod"), "utf8").split("\n").find((text) => text.includes(`${module} v`));
  const go = install("go", ["env", "GOVERSION"], { cwd: FOLDER, env }).trim();
  return { program, version: `${/ v(\S+)/.exec(line)[1]}, ${go}` };
}
