/** Explains to clients why a node is not ready. */
import { SentinelError } from "../base/errors.ts";

/** The only entry of `BrokerNode.notReadyReasons` once shutdown has started. */
export const SHUTTING_DOWN = "The broker is shutting down";

/** The part of a reason that needs no credentials. Paths, topic names and addresses belong after a colon or in parentheses. */
export function publicSummaryOf(reason: string): string {
  return reason.split(/: | \(/, 1)[0]!;
}

export function notReadyError(reasons: readonly string[]): SentinelError {
  return new SentinelError(reasons.includes(SHUTTING_DOWN) ? "shutting_down" : "not_ready", reasons.join(". "));
}
