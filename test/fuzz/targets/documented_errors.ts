import { type ErrorCode, SentinelError } from "../../../src/base/errors.ts";

/** Ignores the errors that a parser is documented to throw, and rethrows all others. */
export function allowErrors(thrown: unknown, codes: readonly ErrorCode[]): void {
  if (thrown instanceof SentinelError && codes.includes(thrown.code)) return;
  throw thrown;
}

/** Like `allowErrors`, for a promise. */
export async function allowRejection(work: Promise<unknown>, codes: readonly ErrorCode[]): Promise<void> {
  try {
    await work;
  } catch (thrown) {
    allowErrors(thrown, codes);
  }
}
