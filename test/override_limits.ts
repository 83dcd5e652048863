import { LIMITS } from "../src/base/limits.ts";

/** Changes limits until the result is disposed, so that a test reaches them quickly. */
export function overrideLimits(limits: Partial<Record<keyof typeof LIMITS, number>>): Disposable {
  const before = { ...LIMITS };
  Object.assign(LIMITS, limits);
  return { [Symbol.dispose]: () => void Object.assign(LIMITS, before) };
}
