/** Installs the packages for a Python program of `programs/` into the cache directory, once per set of packages. */
import { existsSync, renameSync } from "node:fs";
import { join } from "node:path";
import process from "node:process";
import { install } from "./suite.mjs";

/**
 * Returns the environment in which Python finds the packages. `requirement` is `NAME[EXTRAS]==VERSION`, and `more`
 * lists additional requirements.
 */
export function pythonEnvironment(cache, requirement, more = []) {
  const packages = join(cache, [requirement, ...more].join("+").replace(/[^\w.+]+/g, "-"));
  if (!existsSync(packages)) {
    const part = `${packages}.part`;
    install("python3", ["-m", "pip", "install", "-q", "--target", part, requirement, ...more]);
    renameSync(part, packages);
  }
  return { ...process.env, PYTHONPATH: packages, PYTHONDONTWRITEBYTECODE: "1" };
}
