/**
 * The quotas of clients, and what is used of them on this node. As in Kafka, the most exact quota counts: a user with a
 * client id before the user, the user before its client id, a name before everybody.
 */
import { type Quota, type QuotaChange, type QuotaEntity, type QuotaKey, quotaSchema } from "../base/quota.ts";
import { SentinelError } from "../base/errors.ts";
import { LIMITS } from "../base/limits.ts";
import type { MetadataRecord } from "../metadata/metadata_log.ts";
import type { Clock } from "../platform/clock.ts";
import { readMetadata } from "./security_table.ts";

/** What one caller may still send and fetch. */
export interface ClientQuota {
  /** Whether there is a quota for it. */
  isLimited(key: QuotaKey): boolean;
  /** How long it is to pause, in ms, since it has used up its quota of this kind; 0: not at all. */
  throttleTimeMs(key: QuotaKey): number;
  /** It sends or has fetched so many bytes. */
  use(key: "producer_byte_rate" | "consumer_byte_rate", bytes: number): void;
  /** Works on a request of it, and counts how long that keeps the event loop: waits do not count. */
  work<Result>(task: () => Result): Result;
}

/** Where there are no quotas. */
export const UNLIMITED: ClientQuota = {
  isLimited: () => false,
  throttleTimeMs: () => 0,
  use: () => {},
  work: (task) => task(),
};
export const NO_QUOTAS: Pick<Quotas, "allowanceOf"> = { allowanceOf: () => UNLIMITED };

const DONE: Readonly<Record<QuotaKey, string>> = {
  producer_byte_rate: "More was sent",
  consumer_byte_rate: "More was fetched",
  request_percentage: "Requests took more time",
};

/**
 * Null: the caller may go on. A throttled client's requests in flight are still accepted. A client that ignores the
 * throttle, or uses many connections, is refused.
 */
export function quotaError(allowance: ClientQuota, key: QuotaKey): SentinelError | null {
  const retryAfterMs = allowance.throttleTimeMs(key) - LIMITS.quotaExcessMs;
  if (retryAfterMs <= 0) return null;
  const detail = `${DONE[key]} than the quota ${key} allows; go on in ${Math.ceil(retryAfterMs / 1_000)} s`;
  return new SentinelError("overloaded", detail, { facts: { retryAfterMs } });
}

/** Works on a request unless the caller is far ahead of its quota: then it fails with `overloaded`. */
export function workWithin<Result>(allowance: ClientQuota, task: () => Result): Result {
  const refused = quotaError(allowance, "request_percentage");
  if (refused !== null) throw refused;
  return allowance.work(task);
}

export function sum(numbers: readonly number[]): number {
  return numbers.reduce((total, each) => total + each, 0);
}

/** When the rate will have let through all that was used, by the monotonic clock. */
interface Meter {
  paidMs: number;
  /** Of the quotas by which it was used. */
  version: number;
}

/** Which limit is a caller's, and who shares it. */
interface Limit {
  readonly key: QuotaKey;
  readonly perSecond: number;
  readonly meter: string;
}

function keyOf({ user, clientId }: QuotaEntity): string {
  return JSON.stringify([user === undefined ? 0 : user, clientId === undefined ? 0 : clientId]);
}

/** Without limits: the entity has no quota any more. */
export function quotaRecord(quota: Quota): MetadataRecord {
  return { type: "quota", ...quota, ...(Object.keys(quota.limits).length === 0 ? { removed: true } : {}) };
}

export class Quotas {
  readonly #clock: Clock;
  readonly #quotas = new Map<string, Quota>();
  readonly #meters = new Map<string, Meter>();
  #version = 0;
  #sweptMs = -Infinity;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get size(): number {
    return this.#quotas.size;
  }

  /** In the order in which they were made. */
  all(): readonly Quota[] {
    return [...this.#quotas.values()];
  }

  of(entity: QuotaEntity): Quota | undefined {
    return this.#quotas.get(keyOf(entity));
  }

  /** The quotas of these entities as they are after the changes; without limits where none are left. */
  after(changes: readonly QuotaChange[]): readonly Quota[] {
    const quotas = new Map<string, Quota>();
    for (const { limits, ...entity } of changes) {
      const key = keyOf(entity);
      const before = quotas.get(key) ?? this.#quotas.get(key);
      const left = Object.entries({ ...before?.limits, ...limits }).filter(([, rate]) => rate !== null);
      quotas.set(key, { ...entity, limits: Object.fromEntries(left) });
    }
    return [...quotas.values()];
  }

  /** Takes over a record of the metadata log. */
  apply({ type: _, removed, ...said }: MetadataRecord): void {
    const quota = readMetadata(quotaSchema, "quota", said);
    if (removed === true) this.#quotas.delete(keyOf(quota));
    else this.#quotas.set(keyOf(quota), quota);
    this.#version += 1;
  }

  clear(): void {
    this.#quotas.clear();
    this.#version += 1;
  }

  /** `clientId`: as the client calls itself; empty when it does not. */
  allowanceOf(user: string, clientId: string): ClientQuota {
    let version = -1;
    const limits = new Map<QuotaKey, Limit | null>();
    const limitOf = (key: QuotaKey): Limit | null => {
      if (version !== this.#version) limits.clear();
      version = this.#version;
      let limit = limits.get(key);
      if (limit === undefined) limits.set(key, limit = this.#limitOf(key, user, clientId));
      return limit;
    };
    const use = (key: QuotaKey, amount: number): void => {
      const limit = limitOf(key);
      if (limit !== null) this.#meterOf(limit).paidMs += (amount / limit.perSecond) * 1_000;
    };
    return {
      isLimited: (key) => limitOf(key) !== null,
      throttleTimeMs: (key) => {
        const limit = limitOf(key);
        if (limit === null) return 0;
        return Math.max(0, Math.ceil(this.#meterOf(limit).paidMs - this.#clock.monotonicMs() - LIMITS.quotaWindowMs));
      },
      use,
      work: (task) => {
        if (limitOf("request_percentage") === null) return task();
        const startedMs = this.#clock.monotonicMs();
        try {
          return task();
        } finally {
          // A second of work is 100 % of a second.
          use("request_percentage", (this.#clock.monotonicMs() - startedMs) / 10);
        }
      },
    };
  }

  #limitOf(key: QuotaKey, user: string, clientId: string): Limit | null {
    const entities: readonly QuotaEntity[] = [
      { user, clientId },
      { user, clientId: null },
      { user },
      { user: null, clientId },
      { user: null, clientId: null },
      { user: null },
      { clientId },
      { clientId: null },
    ];
    for (const entity of entities) {
      const perSecond = this.of(entity)?.limits[key];
      if (perSecond === undefined) continue;
      // A default quota applies to each client separately.
      const sharing = { ...("user" in entity ? { user } : {}), ...("clientId" in entity ? { clientId } : {}) };
      return { key, perSecond, meter: `${key} ${keyOf(sharing)}` };
    }
    return null;
  }

  /** All for whom there is no room share one. */
  #meterOf({ key, meter: own }: Limit): Meter {
    const nowMs = this.#clock.monotonicMs();
    const name = this.#meters.has(own) || this.#hasCapacity(nowMs) ? own : key;
    const meter = this.#meters.get(name) ?? { paidMs: nowMs, version: this.#version };
    this.#meters.set(name, meter);
    // Use under the old quotas causes no pause.
    if (meter.version !== this.#version) meter.paidMs = Math.min(meter.paidMs, nowMs + LIMITS.quotaWindowMs);
    meter.version = this.#version;
    meter.paidMs = Math.max(meter.paidMs, nowMs);
    return meter;
  }

  /** Forgets those who have used nothing lately, at most once a second. */
  #hasCapacity(nowMs: number): boolean {
    if (this.#meters.size < LIMITS.quotaMetersMax) return true;
    if (nowMs - this.#sweptMs < 1_000) return false;
    this.#sweptMs = nowMs;
    for (const [name, { paidMs }] of this.#meters) if (paidMs <= nowMs) this.#meters.delete(name);
    return this.#meters.size < LIMITS.quotaMetersMax;
  }
}
