/**
 * Client quotas and their usage on this node. As in Kafka, the most specific quota applies: user and client id take
 * precedence over user, user over client id, and a named entity over the default.
 */
import { FairShare } from "../base/fair_share.ts";
import { type Quota, type QuotaChange, type QuotaEntity, type QuotaKey, quotaSchema } from "../base/quota.ts";
import { SentinelError } from "../base/errors.ts";
import { LIMITS } from "../base/limits.ts";
import type { MetadataRecord } from "../metadata/metadata_log.ts";
import type { Clock } from "../platform/clock.ts";
import { readMetadata } from "./security_table.ts";

/** Tracks the quota usage of one client. */
export interface ClientQuota {
  /** Whether a quota of this type applies to the client. */
  isLimited(key: QuotaKey): boolean;
  /** The time in milliseconds for which the client must be throttled, or 0 if it is within this quota. */
  throttleTimeMs(key: QuotaKey): number;
  /** Records bytes that the client produced or fetched. */
  use(key: "producer_byte_rate" | "consumer_byte_rate", bytes: number): void;
  /** Runs `task` and charges its synchronous execution time to the request quota. Time spent waiting is not charged. */
  work<Result>(task: () => Result): Result;
}

/** A client to which no quota applies. */
export const UNLIMITED: ClientQuota = {
  isLimited: () => false,
  throttleTimeMs: () => 0,
  use: () => {},
  work: (task) => task(),
};
export const NO_QUOTAS: Pick<Quotas, "quotaFor"> = { quotaFor: () => UNLIMITED };

const QUOTA_LABELS: Readonly<Record<QuotaKey, string>> = {
  producer_byte_rate: "Produce rate",
  consumer_byte_rate: "Fetch rate",
  request_percentage: "Request processing time",
};

/**
 * Returns null if the request can proceed. Requests that a throttled client already has in flight are still accepted. A
 * client that ignores the throttle, or uses many connections, is rejected.
 */
export function quotaError(quota: ClientQuota, key: QuotaKey): SentinelError | null {
  const retryAfterMs = quota.throttleTimeMs(key) - LIMITS.quotaExcessMs;
  if (retryAfterMs <= 0) return null;
  const detail = `${QUOTA_LABELS[key]} exceeds the ${key} quota. Retry in ${Math.ceil(retryAfterMs / 1_000)} s`;
  return new SentinelError("overloaded", detail, { details: { retryAfterMs } });
}

/** Runs `task` under the request quota. Throws `overloaded` if the client is far above that quota. */
export function runWithinQuota<Result>(quota: ClientQuota, task: () => Result): Result {
  const error = quotaError(quota, "request_percentage");
  if (error !== null) throw error;
  return quota.work(task);
}

export function sum(numbers: readonly number[]): number {
  return numbers.reduce((total, each) => total + each, 0);
}

/** `paidMs` is the monotonic time at which the quota rate will have covered all recorded usage. */
interface Meter {
  /** The user whose request created the meter. */
  readonly owner: string;
  paidMs: number;
  /** The version of the quotas under which the usage was recorded. */
  version: number;
}

/** The limit that applies to a client. Clients with the same `meter` share it. */
interface Limit {
  readonly key: QuotaKey;
  readonly perSecond: number;
  readonly meter: string;
  readonly user: string;
}

function keyOf({ user, clientId }: QuotaEntity): string {
  return JSON.stringify([user === undefined ? 0 : user, clientId === undefined ? 0 : clientId]);
}

/** A quota without limits produces a record that removes the entity's quota. */
export function quotaRecord(quota: Quota): MetadataRecord {
  return { type: "quota", ...quota, ...(Object.keys(quota.limits).length === 0 ? { removed: true } : {}) };
}

export class Quotas {
  readonly #clock: Clock;
  readonly #quotas = new Map<string, Quota>();
  readonly #meters = new Map<string, Meter>();
  readonly #meterShare = new FairShare(LIMITS.quotaMetersMax, "quota meters");
  #version = 0;
  #lastEvictionMs = -Infinity;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get size(): number {
    return this.#quotas.size;
  }

  /** Returns all quotas in creation order. */
  all(): readonly Quota[] {
    return [...this.#quotas.values()];
  }

  of(entity: QuotaEntity): Quota | undefined {
    return this.#quotas.get(keyOf(entity));
  }

  /**
   * Returns the quotas of the affected entities after the changes. An entity whose limits were all removed has empty
   * `limits`.
   */
  after(changes: readonly QuotaChange[]): readonly Quota[] {
    const quotas = new Map<string, Quota>();
    for (const { limits, ...entity } of changes) {
      const key = keyOf(entity);
      const before = quotas.get(key) ?? this.#quotas.get(key);
      const remaining = Object.entries({ ...before?.limits, ...limits }).filter(([, rate]) => rate !== null);
      quotas.set(key, { ...entity, limits: Object.fromEntries(remaining) });
    }
    return [...quotas.values()];
  }

  /** Applies a quota record from the metadata log. */
  apply({ type: _, removed, ...fields }: MetadataRecord): void {
    const quota = readMetadata(quotaSchema, "quota", fields);
    if (removed === true) this.#quotas.delete(keyOf(quota));
    else this.#quotas.set(keyOf(quota), quota);
    this.#version += 1;
  }

  clear(): void {
    this.#quotas.clear();
    this.#version += 1;
  }

  /** `clientId` is the id that the client reports, or empty if it reports none. */
  quotaFor(user: string, clientId: string): ClientQuota {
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
          // One second of processing uses 100 percent for one second.
          use("request_percentage", (this.#clock.monotonicMs() - startedMs) / 10);
        }
      },
    };
  }

  #limitOf(key: QuotaKey, user: string, clientId: string): Limit | null {
    if (this.#quotas.size === 0) return null;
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
      return { key, perSecond, user, meter: `${key} ${keyOf(sharing)}` };
    }
    return null;
  }

  /**
   * A user's clients beyond its share of `quotaMetersMax` share one meter per quota type. Once the table is full, so do
   * the clients of all further users.
   */
  #meterOf({ key, user, meter: own }: Limit): Meter {
    const nowMs = this.#clock.monotonicMs();
    let name = own;
    if (!this.#meters.has(own) && !this.#hasCapacity(user, nowMs)) {
      name = `${key} of ${user}`;
      if (!this.#meters.has(name) && this.#meters.size >= LIMITS.quotaMetersMax) name = key;
    }
    let meter = this.#meters.get(name);
    if (meter === undefined) {
      this.#meters.set(name, meter = { owner: user, paidMs: nowMs, version: this.#version });
      this.#meterShare.add(user);
    }
    // Usage recorded under the previous quotas does not cause throttling.
    if (meter.version !== this.#version) meter.paidMs = Math.min(meter.paidMs, nowMs + LIMITS.quotaWindowMs);
    meter.version = this.#version;
    meter.paidMs = Math.max(meter.paidMs, nowMs);
    return meter;
  }

  /** Whether another meter fits. At the limit, evicts idle meters, at most once per second. */
  #hasCapacity(user: string, nowMs: number): boolean {
    if (this.#meterShare.available(user) > 0) return true;
    if (nowMs - this.#lastEvictionMs < 1_000) return false;
    this.#lastEvictionMs = nowMs;
    for (const [name, { owner, paidMs }] of this.#meters) {
      if (paidMs > nowMs) continue;
      this.#meters.delete(name);
      this.#meterShare.release(owner);
    }
    return this.#meterShare.available(user) > 0;
  }
}
