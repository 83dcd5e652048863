/** What leases are made of, in memory, in the log and in what protocols ask. */
import type { Offset, PartitionId, TimestampMs } from "../../../base/ids.ts";

/**
 * `ordered`: a partition has at most one live lease, and what comes back is given out first. `share`: many workers take
 * records of one partition, each with a lease of its own.
 */
export type LeaseMode = "ordered" | "share";

/** Records of one partition that one worker has, or had and did not acknowledge. */
export interface StoredLease {
  /** What is not acknowledged, ascending; never empty. */
  readonly offsets: readonly Offset[];
  /** How often these records were given out. */
  readonly attempt: number;
  /** After so many they go to the dead-letter topic; null: never. */
  readonly attemptsMax: number | null;
  /** Random text that only the worker knows. */
  readonly secret: string;
  /** A worker has it until `untilMs`. Else it came back, and is not given out before `untilMs`. */
  readonly isLive: boolean;
  readonly untilMs: TimestampMs;
  /** How long that was when it was said: after a restart no more is left, wherever the clock was set. */
  readonly lengthMs: number;
}

/** What a group's leases in one partition have together. */
export interface StoredLeasedPartition {
  readonly mode: LeaseMode;
  /** Of the newest lease; each gets the next one. */
  readonly generation: number;
  /** Records from here on were never given out. Below it, a record that is in no lease is acknowledged. */
  readonly next: Offset;
  /** `generation:secret` of the last leases that an acknowledgement has ended, the oldest first. */
  readonly finished: readonly string[];
}

interface LeaseRecordPlace {
  readonly group: string;
  readonly topic: string;
  readonly partition: PartitionId;
}

/** Records of ours in `__consumer_offsets`; null is a tombstone. */
export type LeaseRecord =
  | LeaseRecordPlace & { readonly type: "leased partition"; readonly value: StoredLeasedPartition | null }
  | LeaseRecordPlace & { readonly type: "lease"; readonly generation: number; readonly value: StoredLease | null };

/** On which terms records are given out. */
export interface LeaseTerms {
  readonly mode: LeaseMode;
  readonly leaseMs: number;
  readonly attemptsMax: number | null;
}

/** Names a live lease to its group. */
export interface LeaseClaim {
  readonly topic: string;
  readonly partition: PartitionId;
  readonly generation: number;
  readonly secret: string;
}

/** What a worker says of a lease that it has. Without `offsets` and `upTo` it speaks of all records that are left in it. */
export type LeaseChange =
  | {
    readonly kind: "ack";
    readonly claim: LeaseClaim | null;
    /** The last acknowledged offset. */
    readonly upTo?: Offset | undefined;
    readonly offsets?: readonly Offset[] | undefined;
  }
  | {
    readonly kind: "nack";
    readonly claim: LeaseClaim | null;
    readonly offsets?: readonly Offset[] | undefined;
    readonly delayMs: number;
    /** To the dead-letter topic, however often they were tried. */
    readonly isDead: boolean;
  }
  | { readonly kind: "extend"; readonly claim: LeaseClaim | null; readonly ms: number };

export interface LeaseDescription {
  readonly topic: string;
  readonly partition: PartitionId;
  readonly generation: number;
  readonly first: Offset;
  readonly last: Offset;
  /** Records that are not acknowledged. */
  readonly records: number;
  readonly attempt: number;
  /** `leased` until the time, `returned` and free from the time on, or `dead`: the next call moves them away. */
  readonly state: "leased" | "returned" | "dead";
  readonly untilMs: TimestampMs;
}

const TOKEN = /^([a-zA-Z0-9._-]{1,249}):(0|[1-9][0-9]{0,5}):([1-9][0-9]{0,14}):([0-9a-f]{16})$/;

/** The text that a worker shows to acknowledge. */
export function formatLeaseToken({ topic, partition, generation, secret }: LeaseClaim): string {
  return `${topic}:${partition}:${generation}:${secret}`;
}

/** Null: no lease ever had this token. */
export function parseLeaseToken(text: string): LeaseClaim | null {
  const match = TOKEN.exec(text);
  if (match === null) return null;
  const [, topic = "", partition, generation, secret = ""] = match;
  return { topic, partition: Number(partition), generation: Number(generation), secret };
}
