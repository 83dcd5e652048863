import type { TestContext } from "node:test";
import { TRANSACTION_LIMITS } from "../../../src/base/transaction_limits.ts";

/** Overrides transaction limits until the test ends. */
export function withLimits(t: TestContext, limits: Partial<Record<keyof typeof TRANSACTION_LIMITS, number>>): void {
  const before = { ...TRANSACTION_LIMITS };
  Object.assign(TRANSACTION_LIMITS, limits);
  t.after(() => void Object.assign(TRANSACTION_LIMITS, before));
}
