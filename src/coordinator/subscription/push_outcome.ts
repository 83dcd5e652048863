/** Decides what an endpoint's response means for each job, and for the subscription. See the table in docs/queues.md. */
import type { TimestampMs } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import { PUSH_LIMITS } from "../../base/push_limits.ts";
import { decodeUtf8, utf8Bytes } from "../../bytes/utf8.ts";
import type { PostResult } from "./endpoint_client.ts";

export type JobOutcome =
  | { readonly kind: "ack" }
  /** The delivery does not count as an attempt. */
  | { readonly kind: "release" }
  /** Without `delayMs`, the queue's backoff applies. */
  | { readonly kind: "nack"; readonly reason: string; readonly delayMs?: number; readonly isDead?: boolean };

export interface PushOutcome {
  /** One for each job of the request, in order. */
  readonly jobs: readonly JobOutcome[];
  /**
   * `up`: the endpoint works. `down`: the request failed as a whole. `failing`: the endpoint works, but its handler
   * failed for every job, which may be the fault of those jobs or an outage of something that it needs.
   */
  readonly health: "up" | "down" | "failing";
  /** Why the request failed, or null. Clients can read it, so it never quotes the response. */
  readonly problem: string | null;
  /** Send no request for this long. */
  readonly suspendMs?: number;
  /** The endpoint is gone, so the queue is paused. */
  readonly isGone?: boolean;
}

const ACK: JobOutcome = { kind: "ack" };
const RELEASE: JobOutcome = { kind: "release" };

export function outcomeOf(result: PostResult, ids: readonly string[], nowMs: TimestampMs): PushOutcome {
  const fail = (problem: string, job: JobOutcome): PushOutcome => ({
    jobs: ids.map(() => job),
    health: "down",
    problem,
  });
  const release = (problem: string): PushOutcome => fail(problem, RELEASE);
  const nack = (reason: string): PushOutcome => fail(reason, { kind: "nack", reason });
  if (result.kind !== "response") return result.kind === "unreachable" ? release(result.reason) : nack(result.reason);
  const { status, headers } = result.head;
  const problem = `The endpoint responded with status ${status}`;
  if (status === 207) {
    const jobs = parseMultiStatus(result.body, ids);
    if (jobs === null) return nack(`${problem} and a malformed body`);
    // Count this as a failure, or the same jobs would be sent again in a busy loop.
    if (jobs.every((job) => job === RELEASE)) return release(`${problem} and skipped every job`);
    const isUp = jobs.some((job) => job === ACK || job.kind === "nack" && (job.isDead || job.delayMs !== undefined));
    return isUp
      ? { jobs, health: "up", problem: null }
      : { jobs, health: "failing", problem: "The handler fails for every job" };
  }
  if (status < 300) return { jobs: ids.map(() => ACK), health: "up", problem: null };
  if (status === 410) return { ...release(`${problem}, so the queue was paused`), isGone: true };
  const suspendMs = status === 429 || status === 503 ? retryAfterMs(headers.get("retry-after") ?? "", nowMs) : null;
  return suspendMs === null ? nack(problem) : { ...release(problem), suspendMs };
}

/** Parses `Retry-After` (RFC 9110 §10.2.3), which is a number of seconds or a date. Returns null if it is neither. */
function retryAfterMs(text: string, nowMs: TimestampMs): number | null {
  const isDate = /^\w{3}, \d\d \w{3} \d{4} \d\d:\d\d:\d\d GMT$/.test(text);
  const delayMs = /^\d+$/.test(text) ? Number(text) * 1_000 : isDate ? Date.parse(text) - nowMs : NaN;
  if (Number.isNaN(delayMs)) return null;
  return Math.min(Math.max(delayMs, PUSH_LIMITS.retryAfterMsMin), PUSH_LIMITS.retryAfterMsMax);
}

/**
 * Parses the body of a 207 response. Jobs that it does not list are acknowledged, so a misspelled field or id would lose
 * a job. Anything unexpected therefore makes the whole body malformed, and the result null.
 */
function parseMultiStatus(body: Uint8Array | null, ids: readonly string[]): JobOutcome[] | null {
  let parsed: unknown;
  try {
    parsed = JSON.parse(decodeUtf8(body ?? new Uint8Array(0)) ?? "");
  } catch {
    return null;
  }
  const { failed, skipped, ...unknown } = Object(parsed) as Record<string, unknown>;
  if (Object.keys(unknown).length > 0 || failed === undefined && skipped === undefined) return null;
  const [failures = [], skips = []] = [failed, skipped];
  if (!Array.isArray(failures) || !Array.isArray(skips)) return null;
  const unlisted = [...ids];
  const outcomes = new Map<unknown, JobOutcome>();
  for (const [id, job] of [...failures.map(parseFailure), ...skips.map((id) => [id, RELEASE] as const)]) {
    const at = unlisted.indexOf(id as string);
    if (job === null || at < 0) return null;
    unlisted.splice(at, 1);
    if (!outcomes.has(id)) outcomes.set(id, job);
  }
  // The copies of a dead letter that was stored twice have the same id, and share their outcome.
  return ids.map((id) => outcomes.get(id) ?? ACK);
}

function parseFailure(failure: unknown): readonly [id: unknown, JobOutcome | null] {
  const { id, delayMs, deadLetter = false, reason = "The handler failed", ...unknown } = Object(failure);
  const isValid = Object.keys(unknown).length === 0 && typeof deadLetter === "boolean" &&
    typeof reason === "string" && reason.isWellFormed() && utf8Bytes(reason) <= LIMITS.nackReasonBytesMax &&
    (delayMs === undefined || Number.isInteger(delayMs) && delayMs >= 0 && delayMs <= LIMITS.leaseMsMax);
  if (!isValid) return [id, null];
  return [id, { kind: "nack", reason, isDead: deadLetter, ...(delayMs === undefined ? {} : { delayMs }) }];
}
