/** The durable settings of a queue. They are one record in the group's partition of `__consumer_offsets`. */
import type { Identity } from "../../../security/identity.ts";
import type { PushSettings } from "./push_settings.ts";
import type { LeaseMode } from "./types.ts";

/**
 * `none`: any number of workers share a partition. `partition`: a partition has one active lease at a time. `key`: a
 * record key has one active lease at a time.
 */
export type Ordering = "none" | "partition" | "key";

/** The delay after a nack. It starts at `initialMs` and doubles with each attempt, up to `maxMs`. */
export interface Backoff {
  readonly initialMs: number;
  readonly maxMs: number;
}

export interface QueueSettings {
  readonly topics: readonly string[];
  readonly ordering: Ordering;
  /** The duration of a lease. */
  readonly visibilityTimeoutMs: number;
  /** A record is dead-lettered after this many deliveries. Null means unlimited. */
  readonly maxAttempts: number | null;
  readonly backoff: Backoff;
  /** Where the group starts in a topic for which it has no committed offset when the settings are stored. */
  readonly start: "earliest" | "latest";
  /** Whether time-based retention keeps the records that the group has not finished. */
  readonly retainUnfinished: boolean;
  /** Makes the broker send the jobs to an HTTP endpoint. */
  readonly push?: PushSettings | undefined;
}

/** The timeout and the attempts are the defaults of Kafka's share groups. */
export const QUEUE_DEFAULTS = {
  ordering: "none",
  visibilityTimeoutMs: 30_000,
  maxAttempts: 5,
  backoff: { initialMs: 10_000, maxMs: 900_000 },
  start: "earliest",
  retainUnfinished: false,
} as const satisfies Omit<QueueSettings, "topics">;

export interface StoredQueue {
  /** Null if workers poll the group without having configured it. */
  readonly settings: QueueSettings | null;
  /** The principal that background work runs as: the caller that stored the settings or, without any, polled last. */
  readonly owner: Identity | null;
  /** If only minted tokens have polled the group, so that it has no owner: the name that its leases are charged to. */
  readonly chargedTo?: string | undefined;
  readonly isPaused: boolean;
  /** Without settings: whether the group uses `partition` ordering, which was once the default. */
  readonly isOrdered: boolean;
}

export const MODE_OF_ORDERING: Readonly<Record<Ordering, LeaseMode>> = {
  none: "share",
  partition: "ordered",
  key: "key",
};
export const ORDERING_OF_MODE: Readonly<Record<LeaseMode, Ordering>> = {
  share: "none",
  ordered: "partition",
  key: "key",
};

/** Returns the delay after attempt number `attempt`. `jitter`, from 0 to 1, shortens it by up to a quarter. */
export function backoffMs({ initialMs, maxMs }: Backoff, attempt: number, jitter: number): number {
  const doublings = Math.min(Math.max(0, attempt - 1), 32);
  return Math.round(Math.min(maxMs, initialMs * 2 ** doublings) * (1 - jitter / 4));
}
