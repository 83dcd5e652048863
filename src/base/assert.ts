/**
 * Assertions check invariants. They stay enabled in production, because a broker that continues after an invariant is
 * violated could acknowledge data that it has lost. A failed assertion is always a bug in Sentinel. Invalid input is
 * reported with `SentinelError` instead.
 */

/** Thrown when an invariant is violated. It terminates the process or takes the affected replica offline. */
export class AssertionError extends Error {
  override readonly name = "AssertionError";
}

/** Throws `AssertionError` unless `condition` is true. `message` should give the expected and the actual values. */
export function assert(condition: boolean, message: string | (() => string)): asserts condition {
  if (!condition) throw new AssertionError(typeof message === "string" ? message : message());
}

/** Exhaustiveness check for the last branch over a union: the compiler proves that it is never reached. */
export function unreachable(value: never): never {
  throw new AssertionError(`Unreachable value ${String(value)}`);
}
