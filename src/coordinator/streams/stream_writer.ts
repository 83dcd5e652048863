/**
 * Changes the streams of one partition during one leader epoch.
 *
 * A request is validated against the stream's *head*: its state including uncommitted events. Requests to one stream are
 * validated one at a time, but wait for their commits together. A head stays in memory until the index has caught up
 * with it. A failed append makes the shard discard this instance, so heads never need to be rolled back.
 */
import { KeyedMutex } from "../../base/async.ts";
import { SentinelError } from "../../base/errors.ts";
import { FairShare } from "../../base/fair_share.ts";
import type { Offset } from "../../base/ids.ts";
import { STREAM_LIMITS } from "../../base/stream_limits.ts";
import { type Clock, expiryTimeOf } from "../../platform/clock.ts";
import type { RecordInput } from "../../records/record.ts";
import type { InternalLog } from "../runtime/internal_log.ts";
import type { StreamIndex } from "./stream_index.ts";
import { applyEvent, encodeEvents, type StreamEvent } from "./stream_records.ts";
import type { Producer, StreamState } from "./types.ts";

export interface Head {
  readonly name: string;
  /** Null if the stream does not exist. */
  state: StreamState | null;
  isLoaded: boolean;
  /** The producers whose last append may not be indexed yet. */
  readonly producers: Map<string, Producer>;
  /** Resolves when the last event is committed. */
  committed: Promise<void> | null;
  users: number;
}

/** With a TTL, `deadlineMs` is on the monotonic clock. Otherwise it is a wall time. */
interface Deadline {
  readonly ttlMs: number | null;
  deadlineMs: number;
}

export class StreamWriter {
  /** Counts the streams by owner. */
  readonly share = new FairShare(STREAM_LIMITS.streamsMax, "streams in one partition");
  /** The deleted streams that may have forks. */
  readonly gone = new Set<string>();
  readonly #log: InternalLog<RecordInput>;
  readonly #index: StreamIndex;
  readonly #clock: Clock;
  readonly #onExpired: () => void;
  readonly #heads = new Map<string, Head>();
  readonly #mutex = new KeyedMutex();
  /** Reads reset a TTL only here. A new leader restarts every TTL, because expiring early would lose data. */
  readonly #deadlines = new Map<string, Deadline>();
  /** At this offset, the index has every event of the streams that have no head. */
  #indexedOffset: Offset = 0;
  #isClosed = false;

  constructor(log: InternalLog<RecordInput>, index: StreamIndex, clock: Clock, onExpired: () => void) {
    this.#log = log;
    this.#index = index;
    this.#clock = clock;
    this.#onExpired = onExpired;
  }

  /** Reads the owner and expiry of every stream. Call it once, before any other method. */
  async load(): Promise<void> {
    this.#indexedOffset = this.#index.replica.highWatermark;
    const store = await this.#index.at(this.#indexedOffset);
    await store.forEachState((name, state) => this.#track(name, null, state));
  }

  close(): void {
    this.#isClosed = true;
  }

  assertOpen(): void {
    if (this.#isClosed) throw new SentinelError("not_leader", "The leader of the stream's partition has changed");
  }

  /**
   * Runs `decide` on a stream's head, after deleting the stream if it has expired. Its result or error is returned only
   * when everything that it has seen is committed and was still current. `producer` is the one that `decide` may write.
   */
  async change<Result>(
    name: string,
    decide: (head: Head) => Result | Promise<Result>,
    producer: Producer | null = null,
  ): Promise<Result> {
    const head = this.#acquire(name);
    let committed: Promise<void> | null = null;
    let hasWritten = false;
    const decided = this.#mutex.run(name, async () => {
      if (!head.isLoaded) head.state = await (await this.#index.at(this.#indexedOffset)).state(name);
      head.isLoaded = true;
      this.assertOpen();
      if (this.#isExpired(name)) {
        this.remove(head);
        this.#onExpired();
      }
      const before = head.committed;
      try {
        return await decide(head);
      } finally {
        committed = head.committed;
        hasWritten = committed !== before;
      }
    });
    try {
      await decided.catch((thrown: unknown) => this.#index.onLookupError(thrown));
      await committed;
      if (!hasWritten) await this.confirm();
      return await decided;
    } finally {
      void this.#release(head, producer);
    }
  }

  /** Resolves if no other leader has acknowledged anything before the call. */
  async confirm(): Promise<void> {
    await this.#log.confirmLeadership();
    this.assertOpen();
  }

  /** Appends the events atomically. Call it only from the `decide` function of `change`. */
  write(head: Head, events: readonly StreamEvent[]): void {
    this.assertOpen();
    for (const event of events) {
      const before = head.state;
      head.state = applyEvent(before, event);
      if (before?.id !== head.state?.id) {
        head.producers.clear();
        this.#track(head.name, before, head.state);
      }
      if (event.kind === "append" && event.producer) head.producers.set(event.producer.id, event.producer);
    }
    head.committed = this.#log.append(encodeEvents(head.name, events), { reloadOnFailure: true, sync: true });
    // If a later write replaces the promise before anyone awaits it, that one fails too.
    head.committed.catch(() => {});
  }

  /** Deletes a stream's data. Its name stays reserved if it may have forks. */
  remove(head: Head): void {
    const { id, owner, origin, forks } = head.state!;
    this.write(
      head,
      forks === undefined ? [{ kind: "delete" }] : [{ kind: "delete" }, { kind: "gone", id, owner, origin, forks }],
    );
  }

  async producerOf(head: Head, id: string): Promise<Producer | null> {
    return head.producers.get(id) ?? await (await this.#index.at(this.#indexedOffset)).producer(head.state!.id, id);
  }

  /** Whether the index may still show a stream that has expired or is being deleted. */
  isEnding(name: string): boolean {
    const head = this.#heads.get(name);
    return this.#isExpired(name) || (head?.isLoaded === true && (head.state === null || head.state.isGone === true));
  }

  /** Restarts the TTL of a stream that has one, unless it has expired. */
  touch(name: string): void {
    const deadline = this.#deadlines.get(name);
    if (deadline === undefined || deadline.ttlMs === null || this.#isExpired(name)) return;
    deadline.deadlineMs = this.#clock.monotonicMs() + deadline.ttlMs;
  }

  /** Returns up to `countMax` streams that have expired. */
  expired(countMax: number): string[] {
    const [monotonicMs, wallMs] = [this.#clock.monotonicMs(), expiryTimeOf(this.#clock)];
    const names: string[] = [];
    for (const [name, { ttlMs, deadlineMs }] of this.#deadlines) {
      if (deadlineMs <= (ttlMs === null ? wallMs : monotonicMs) && names.push(name) === countMax) break;
    }
    return names;
  }

  #isExpired(name: string): boolean {
    const deadline = this.#deadlines.get(name);
    if (deadline === undefined) return false;
    return deadline.deadlineMs <= (deadline.ttlMs === null ? expiryTimeOf(this.#clock) : this.#clock.monotonicMs());
  }

  #track(name: string, before: StreamState | null, after: StreamState | null): void {
    if (before !== null) this.share.release(before.owner ?? null);
    this.#deadlines.delete(name);
    this.gone.delete(name);
    if (after === null) return;
    const { owner = null, isGone, ttlSeconds, expiresAtMs } = after;
    this.share.add(owner);
    if (isGone === true) this.gone.add(name);
    if (expiresAtMs !== undefined) this.#deadlines.set(name, { ttlMs: null, deadlineMs: expiresAtMs });
    if (ttlSeconds === undefined) return;
    const ttlMs = 1_000 * ttlSeconds;
    this.#deadlines.set(name, { ttlMs, deadlineMs: this.#clock.monotonicMs() + ttlMs });
  }

  #acquire(name: string): Head {
    let head = this.#heads.get(name);
    if (head === undefined) {
      head = { name, state: null, isLoaded: false, producers: new Map(), committed: null, users: 0 };
      this.#heads.set(name, head);
    }
    head.users += 1;
    return head;
  }

  async #release(head: Head, producer: Producer | null): Promise<void> {
    if (head.committed !== null) {
      const { highWatermark } = this.#index.replica;
      try {
        await this.#index.at(highWatermark);
      } catch {
        // The next load of a head waits for the index instead, and reports its error.
      }
      this.#indexedOffset = Math.max(this.#indexedOffset, highWatermark);
      // A stream that is never idle must not collect producers without limit.
      if (producer !== null && head.producers.get(producer.id) === producer) head.producers.delete(producer.id);
    }
    if (--head.users === 0) this.#heads.delete(head.name);
  }
}
