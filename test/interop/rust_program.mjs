import { readFileSync } from "node:fs";
import { join } from "node:path";
import process from "node:process";
import { ROOT } from "../../tools/paths.mjs";
import { install } from "./suite.mjs";

const FOLDER = join(ROOT, "test/interop/programs/rust");

/** Builds the rskafka check program. */
export function buildRustProgram(cache) {
  const target = join(cache, "cargo");
  const env = { ...process.env, CARGO_TARGET_DIR: target };
  install("cargo", ["build", "--quiet", "--release", "--locked"], { cwd: FOLDER, env });
  const [, version] = /name = "rskafka"\nversion = "(.+)"/.exec(readFileSync(join(FOLDER, "Cargo.lock"), "utf8"));
  return { version, program: join(target, "release", "rskafka-checks") };
}
