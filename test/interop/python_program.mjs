/** Installs the packages for a Python program of `programs/` into the cache directory, once per set of packages. */
import { join } from "node:path";
import process from "node:process";
import { install, installOnce } from "./suite.mjs";

/**
 * Returns the environment in which Python finds the packages. `requirement` is `NAME[EXTRAS]==VERSION`, and `more`
 * lists additional requirements.
 */
export function pythonEnvironment(cache, requirement, more = []) {
  const packages = join(cache, [requirement, ...more].join("+").replace(/[^\w.+]+/g, "-"));
  installOnce(packages, packages, () => {
    install("python3", ["-m", "pip", "install", "-q", "--target", packages, requirement, ...more]);
  });
  return { ...process.env, PYTHONPATH: packages, PYTHONDONTWRITEBYTECODE: "1" };
}
