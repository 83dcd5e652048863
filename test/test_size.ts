/**
 * The test size: `quick` in `npm test`, `deep` in `npm run test:deep` and `release` in `npm run test:release`. The deep
 * run includes every test file that imports this module.
 */
import process from "node:process";
import { test, type TestContext } from "node:test";

const SIZES = ["quick", "deep", "release"] as const;
export type TestSize = typeof SIZES[number];

export const TEST_SIZE: TestSize = sizeNamed(process.env["SENTINEL_TEST_SIZE"] ?? "quick");

function sizeNamed(name: string): TestSize {
  const size = SIZES.find((known) => known === name);
  if (size === undefined) throw new Error(`SENTINEL_TEST_SIZE is ${name}; use one of ${SIZES.join(", ")}`);
  return size;
}

/** Selects a value, such as a seed count or a list of scenarios, for the current test size. */
export function bySize<T>(quick: T, deep: T, release: T = deep): T {
  return { quick, deep, release }[TEST_SIZE];
}

/**
 * A test that `npm test` skips, because it is slow and catches only rare bugs. The runner selects these tests by the
 * suffix of their titles, so they must not depend on other tests of the file.
 */
export function deepTest(title: string, run: (t: TestContext) => Promise<void> | void): void {
  if (TEST_SIZE !== "quick") test(`${title} (deep)`, run);
}
