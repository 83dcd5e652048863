/**
 * The state of each idempotency key, as a pure state machine driven by requests and by replaying the internal topic.
 * Keys are never evicted early: a full table rejects new keys.
 */
import { SentinelError } from "../../base/errors.ts";
import type { TimestampMs } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import type { IdempotencyRecord, Intent, StoredRange, StoredResult } from "./idempotency_records.ts";

/** An attempt that ended before its result was stored. */
export interface Interrupted {
  readonly state: "interrupted";
  readonly intent: Intent;
  /** All stored ranges of the request, or null until the partitions have been queried. */
  readonly landed: readonly StoredRange[] | null;
}

export type KeyState =
  | { readonly state: "in flight"; readonly hash: string }
  | Interrupted
  | { readonly state: "completed"; readonly result: StoredResult }
  /** The key's stored record is invalid, so it is unknown whether its request was applied. */
  | { readonly state: "invalid" };

interface Entry {
  readonly status: KeyState;
  readonly atMs: TimestampMs;
  readonly bytes: number;
}

/** Estimated memory use of one tuple of three small numbers, and the fixed overhead of one entry. */
const TUPLE_BYTES = 80;
const ENTRY_BYTES = 400;

export interface IdempotencyTableOptions {
  readonly keysMax?: number;
  readonly bytesMax?: number;
}

export class IdempotencyTable {
  /** Ordered by last update. */
  readonly #entries = new Map<string, Entry>();
  readonly #keysMax: number;
  readonly #bytesMax: number;
  #bytes = 0;

  constructor({ keysMax, bytesMax }: IdempotencyTableOptions = {}) {
    this.#keysMax = keysMax ?? LIMITS.idempotencyKeysMax;
    this.#bytesMax = bytesMax ?? LIMITS.idempotencyTableBytesMax;
  }

  get size(): number {
    return this.#entries.size;
  }

  /** Returns the state of a key, or null. Throws if the key belongs to a different request or is still in flight. */
  find(
    scopedKey: string,
    hash: string,
    nowMs: TimestampMs,
  ): Exclude<KeyState, { state: "in flight" | "invalid" }> | null {
    const entry = this.#entries.get(scopedKey);
    if (entry === undefined || isExpired(entry, nowMs)) return null;
    const { status } = entry;
    if (status.state === "invalid") {
      const detail = "The stored record of this idempotency key is invalid, so the outcome of the earlier request is " +
        "unknown. Check whether the topic has its records, and send them with a new key if not";
      throw new SentinelError("idempotency_mismatch", detail);
    }
    if (hashOf(status) !== hash) {
      throw new SentinelError("idempotency_mismatch", "The idempotency key was already used for a different request");
    }
    if (status.state === "in flight") {
      throw new SentinelError("request_in_flight", "The request with this idempotency key is still in flight");
    }
    return status;
  }

  /**
   * Marks a key as in flight. `steps` is the number of tuples in its route and ranges. Throws like `find`, and throws
   * `overloaded` if the key is new and the table is full.
   */
  begin(scopedKey: string, hash: string, steps: number, nowMs: TimestampMs): void {
    this.expire(nowMs);
    const known = this.#entries.get(scopedKey);
    if (known !== undefined) this.find(scopedKey, hash, nowMs);
    const bytes = bytesOf(scopedKey, steps);
    const isFull = this.#entries.size >= this.#keysMax || this.#bytes + bytes > this.#bytesMax;
    if (known === undefined && isFull) {
      throw new SentinelError(
        "overloaded",
        `The idempotency key table is full (${this.#entries.size} keys, ${this.#bytes} bytes); ` +
          "keys expire after one day",
      );
    }
    this.#put(scopedKey, { state: "in flight", hash }, bytes, nowMs);
  }

  /** Records the state in which an attempt ended. */
  end(
    scopedKey: string,
    status: Interrupted | { readonly state: "completed"; readonly result: StoredResult },
    nowMs: number,
  ): void {
    this.#put(scopedKey, status, bytesOf(scopedKey, stepsOf(status)), nowMs);
  }

  /** Ends an in-flight attempt with an unknown outcome. Does nothing if the attempt has already ended. */
  interrupt(scopedKey: string, intent: Intent, nowMs: TimestampMs): void {
    if (this.#entries.get(scopedKey)?.status.state !== "in flight") return;
    this.end(scopedKey, { state: "interrupted", intent, landed: null }, nowMs);
  }

  /** Removes the key, so that it can be used again. */
  release(scopedKey: string): void {
    const entry = this.#entries.get(scopedKey);
    if (entry === undefined) return;
    this.#entries.delete(scopedKey);
    this.#bytes -= entry.bytes;
  }

  /** Releases the key if its request has completed. Returns whether it did. */
  releaseCompleted(scopedKey: string): boolean {
    if (this.#entries.get(scopedKey)?.status.state !== "completed") return false;
    this.release(scopedKey);
    return true;
  }

  /** Applies a record of the internal topic, even if the table is full, because the key was already accepted. */
  replay({ scopedKey, timestamp, value }: IdempotencyRecord): void {
    if (value === null) this.release(scopedKey);
    else if (value.type === "answer") this.end(scopedKey, { state: "completed", result: value }, timestamp);
    else this.end(scopedKey, { state: "interrupted", intent: value, landed: null }, timestamp);
  }

  /** Rejects requests with this key until it expires. Treating the key as unused could store a request twice. */
  markInvalid(scopedKey: string, timestamp: TimestampMs): void {
    this.#put(scopedKey, { state: "invalid" }, bytesOf(scopedKey, 0), timestamp);
  }

  /** The keys whose attempts ended before their results were stored. */
  *interrupted(): Iterable<{ readonly scopedKey: string; readonly status: Interrupted }> {
    for (const [scopedKey, { status }] of this.#entries) {
      if (status.state === "interrupted") yield { scopedKey, status };
    }
  }

  /** Records the ranges that the partitions reported for an interrupted request. */
  setStoredRanges(scopedKey: string, landed: readonly StoredRange[]): void {
    const entry = this.#entries.get(scopedKey);
    if (entry?.status.state === "interrupted") {
      this.#entries.set(scopedKey, { ...entry, status: { ...entry.status, landed } });
    }
  }

  /** Removes keys older than `idempotencyRetentionMs`, except those in flight. */
  expire(nowMs: TimestampMs): void {
    for (const [scopedKey, entry] of this.#entries) {
      if (entry.status.state === "in flight") continue;
      if (!isExpired(entry, nowMs)) break;
      this.release(scopedKey);
    }
  }

  #put(scopedKey: string, status: KeyState, bytes: number, atMs: TimestampMs): void {
    this.release(scopedKey);
    this.#entries.set(scopedKey, { status, bytes, atMs });
    this.#bytes += bytes;
  }
}

function hashOf(status: Exclude<KeyState, { state: "invalid" }>): string {
  if (status.state === "in flight") return status.hash;
  return status.state === "completed" ? status.result.hash : status.intent.hash;
}

function stepsOf(status: Exclude<KeyState, { state: "in flight" | "invalid" }>): number {
  if (status.state === "completed") return status.result.route.length + status.result.pieces.length;
  return status.intent.route.length + status.intent.runs.length + status.intent.landed.length;
}

function bytesOf(scopedKey: string, steps: number): number {
  return ENTRY_BYTES + 2 * scopedKey.length + TUPLE_BYTES * steps;
}

function isExpired({ status, atMs }: Entry, nowMs: TimestampMs): boolean {
  return status.state !== "in flight" && nowMs - atMs >= LIMITS.idempotencyRetentionMs;
}
