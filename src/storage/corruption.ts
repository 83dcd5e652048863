import { SentinelError } from "../base/errors.ts";
import type { CorruptRange } from "./scrub.ts";

/**
 * Damage where bytes were known to be safe: below the recovery point, or anywhere after a clean stop. It is never cut
 * away: the partition goes offline, or a replica repairs it.
 */
export function corruption(path: string, position: number, detail: string): SentinelError {
  return new SentinelError("storage_error", `${headOf(path, position)}${detail}`, { facts: { file: path, position } });
}

export function isCorruption(thrown: unknown): thrown is SentinelError {
  return thrown instanceof SentinelError && typeof thrown.facts["position"] === "number";
}

/** What `corruption` has told of a file; what any other failure says, as damage of the whole of it. */
export function corruptionOf(error: SentinelError, path: string): CorruptRange {
  const { file, position } = error.facts;
  if (typeof file !== "string" || typeof position !== "number") {
    return { path, position: 0, detail: error.message, isMended: false };
  }
  return { path: file, position, detail: error.message.slice(headOf(file, position).length), isMended: false };
}

function headOf(path: string, position: number): string {
  return `Damaged file ${path} at position ${position}: `;
}
