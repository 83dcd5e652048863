/** Argument checks for callers without a type checker. A misspelled option would make a test pass for the wrong reason. */
import { SentinelError } from "../base/errors.ts";

export function rejectUnknownOptions(what: string, given: object, known: readonly string[]): void {
  const unknown = Object.keys(given).find((key) => !known.includes(key));
  if (unknown !== undefined) {
    throw new SentinelError("invalid_parameter", `Unknown option ${unknown} for ${what}. Options: ${known.join(", ")}`);
  }
}

export function validateInteger(name: string, value: number, min: number, max = Number.MAX_SAFE_INTEGER): void {
  if (Number.isInteger(value) && value >= min && value <= max) return;
  const range = max === Number.MAX_SAFE_INTEGER ? `of at least ${min}` : `from ${min} to ${max}`;
  throw new SentinelError("invalid_parameter", `${name} must be an integer ${range}, got ${String(value)}`);
}
