/** The `push` part of a queue's settings. `coordinator/subscription/` delivers the jobs. */
import { PUSH_LIMITS } from "../../../base/push_limits.ts";

export interface PushSettings {
  /** In the normalized form of the WHATWG URL Standard. */
  readonly url: string;
  /** `whsec_…` in a request, sealed by `SecretBox` in storage, and empty in a status. */
  readonly secrets: readonly string[];
  readonly batchSize: number;
  readonly concurrency: number;
  readonly ratePerSecond: number | null;
  readonly timeoutMs: number;
}

export const PUSH_DEFAULTS = { batchSize: 1, concurrency: 10, ratePerSecond: null, timeoutMs: 30_000 } as const;

export function isPushSettings(value: unknown): value is PushSettings {
  const { url, secrets, batchSize, concurrency, ratePerSecond, timeoutMs } = Object(value);
  const isUpTo = (number: number, max: number): boolean => Number.isInteger(number) && number >= 1 && number <= max;
  return typeof url === "string" && Array.isArray(secrets) && isUpTo(secrets.length, PUSH_LIMITS.secretsMax) &&
    secrets.every((secret) => typeof secret === "string") && isUpTo(batchSize, PUSH_LIMITS.batchRecordsMax) &&
    isUpTo(concurrency, PUSH_LIMITS.concurrencyMax) && isUpTo(timeoutMs, PUSH_LIMITS.timeoutMsMax) &&
    (ratePerSecond === null || Number.isFinite(ratePerSecond) && ratePerSecond >= PUSH_LIMITS.ratePerSecondMin);
}
