import { SentinelError } from "../base/errors.ts";
import type { CorruptRange } from "./scrub.ts";

/**
 * Creates the error for corruption of bytes that were known to be durable: below the recovery point, or anywhere after
 * a clean shutdown. Such bytes are never truncated. The partition goes offline or is repaired from a replica.
 */
export function corruption(path: string, position: number, detail: string): SentinelError {
  return new SentinelError("storage_error", `${messagePrefix(path, position)}${detail}`, {
    details: { file: path, position },
  });
}

export function isCorruption(thrown: unknown): thrown is SentinelError {
  return thrown instanceof SentinelError && typeof thrown.details["position"] === "number";
}

/** Converts an error from `corruption` to a range. Any other error is reported at position 0 of `path`. */
export function corruptionOf(error: SentinelError, path: string): CorruptRange {
  const { file, position } = error.details;
  if (typeof file !== "string" || typeof position !== "number") {
    return { path, position: 0, detail: error.message, isRepaired: false };
  }
  return { path: file, position, detail: error.message.slice(messagePrefix(file, position).length), isRepaired: false };
}

function messagePrefix(path: string, position: number): string {
  return `Corrupt file ${path} at position ${position}: `;
}
