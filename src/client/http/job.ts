/** Jobs and the errors with which a handler controls their retries. Polling and push workers both use them. */
import { brand } from "./brand.ts";
import { ClientError } from "./client_error.ts";
import type { Job } from "./client_interface.ts";

/** The broker's maximum retry delay: 12 hours. */
export const RETRY_DELAY_MS_MAX = 43_200_000;
/** The broker accepts a reason of 1 KiB, and a UTF-16 code unit takes at most 3 bytes of UTF-8. */
const REASON_LENGTH_MAX = 341;

/**
 * Thrown by a job handler to retry the job after `delayMs` milliseconds, instead of after the queue's backoff. The
 * delivery still counts as an attempt. The delay is rounded up and clamped to between 0 and 12 hours.
 *
 * @example
 * ```ts
 * if (response.status === 429) throw new RetryAfter(60_000);
 * ```
 */
export class RetryAfter extends Error {
  static {
    brand(this, "RetryAfter");
  }

  override readonly name = "RetryAfter";
  readonly delayMs: number;

  constructor(delayMs: number, message?: string, options?: ErrorOptions) {
    if (typeof delayMs !== "number" || Number.isNaN(delayMs)) {
      throw new ClientError("invalid_parameter", `RetryAfter needs a number of milliseconds, got ${String(delayMs)}`);
    }
    const clamped = Math.min(Math.max(Math.ceil(delayMs), 0), RETRY_DELAY_MS_MAX);
    super(message ?? `Retry after ${clamped} ms`, options);
    this.delayMs = clamped;
  }
}

/**
 * Thrown by a job handler to send the job to the dead-letter topic at once, without further attempts.
 *
 * @example
 * ```ts
 * if (response.status === 404) throw new NonRetryable("The account was deleted");
 * ```
 */
export class NonRetryable extends Error {
  static {
    brand(this, "NonRetryable");
  }

  override readonly name = "NonRetryable";
}

/** The fields of a nack. Without `delayMs` and `deadLetter`, the broker applies the queue's backoff. */
export interface JobFailure {
  readonly reason: string;
  readonly delayMs?: number;
  readonly deadLetter?: true;
}

/**
 * Converts whatever a handler threw to a nack. Compares names instead of using `instanceof`, because each entry point
 * and module format of the package has its own copy of the classes.
 */
export function failureOf(thrown: unknown): JobFailure {
  const { name, delayMs } = Object(thrown) as { name?: unknown; delayMs?: unknown };
  const reason = messageOf(thrown).slice(0, REASON_LENGTH_MAX).toWellFormed();
  if (name === "NonRetryable") return { reason, deadLetter: true };
  return name === "RetryAfter" && Number.isInteger(delayMs) ? { reason, delayMs: delayMs as number } : { reason };
}

/** Creates the job for a record. Throws `NonRetryable` if the value is not JSON, which no retry can change. */
export function jobOf<Data>(job: Omit<Job, "data">): Job<Data> {
  try {
    return { ...job, data: job.record.json<Data>() };
  } catch (cause) {
    throw new NonRetryable(`The value of job ${job.id} is not JSON. Add jobs with enqueue, or produce JSON`, { cause });
  }
}

function messageOf(thrown: unknown): string {
  try {
    const { message } = Object(thrown) as { message?: unknown };
    return typeof message === "string" && message !== "" ? message : String(thrown);
  } catch {
    return "The handler threw a value that cannot be converted to a string";
  }
}
