/** Installs the packages of a Python program of `programs/` below the cache directory, once for each set of them. */
import { existsSync, renameSync } from "node:fs";
import { join } from "node:path";
import process from "node:process";
import { install } from "./suite.mjs";

/** The environment in which Python finds the packages: `requirement` is `NAME[EXTRAS]==VERSION`, `more` what it needs besides. */
export function pythonEnvironment(cache, requirement, more = []) {
  const packages = join(cache, [requirement, ...more].join("+").replace(/[^\w.+]+/g, "-"));
  if (!existsSync(packages)) {
    const part = `${packages}.part`;
    install("python3", ["-m", "pip", "install", "-q", "--target", part, requirement, ...more]);
    renameSync(part, packages);
  }
  return { ...process.env, PYTHONPATH: packages, PYTHONDONTWRITEBYTECODE: "1" };
}
