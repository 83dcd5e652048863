/**
 * Limits how long requests wait for a replicated partition that makes no progress. A slow partition never times out:
 * its queue is bounded, so each request completes eventually.
 *
 * Records whose append has timed out stay in the log and may commit later. Until they do, new appends are rejected.
 * That bounds the log's growth, and ensures that no writer derives a record from state that lacks them.
 */
import { SentinelError } from "../base/errors.ts";
import type { Offset } from "../base/ids.ts";
import { LIMITS } from "../base/limits.ts";
import type { Cancel, Clock } from "../platform/clock.ts";

export interface CommitDeadlineOptions {
  /** The partition's name in error messages. */
  readonly name: string;
  readonly clock: Clock;
  /** The offset whose advance the pending requests wait for, or null if none is pending. */
  readonly progress: () => Offset | null;
  /** See `CommitPolicy.quorumObstacle`. */
  readonly obstacle: () => string | null;
  /** Must fail all pending requests. */
  readonly onExpired: (reason: string) => void;
}

export class CommitDeadline {
  readonly #options: CommitDeadlineOptions;
  #timer: Cancel | null = null;
  #blocked: { readonly endOffset: Offset; readonly reason: string } | null = null;

  constructor(options: CommitDeadlineOptions) {
    this.#options = options;
  }

  /** The error for new appends, or null if they are accepted. */
  get rejection(): SentinelError | null {
    return this.#blocked && new SentinelError("storage_error", this.#blocked.reason);
  }

  /** Call it after a request has started to wait. */
  start(): void {
    if (this.#timer === null) this.#schedule(this.#options.progress(), 0);
  }

  /** Rejects new appends until the records below `endOffset` are committed. */
  block(endOffset: Offset, reason: string): void {
    this.#blocked = { endOffset, reason };
  }

  /** Returns true if appends were blocked and are now accepted again. */
  unblock(committedOffset: Offset): boolean {
    if (this.#blocked === null || committedOffset < this.#blocked.endOffset) return false;
    this.#blocked = null;
    return true;
  }

  /** Call it when this replica is no longer the leader. */
  reset(): void {
    this.#timer?.();
    this.#timer = this.#blocked = null;
  }

  #schedule(before: Offset | null, waitedMs: number): void {
    if (before === null) return;
    this.#timer = this.#options.clock.after(LIMITS.commitCheckMs, () => {
      this.#timer = null;
      this.#check(before, waitedMs + LIMITS.commitCheckMs);
    });
  }

  #check(before: Offset, waitedMs: number): void {
    const { name, progress, obstacle, onExpired } = this.#options;
    const current = progress();
    if (current !== before) return this.#schedule(current, 0);
    const cause = obstacle();
    if (waitedMs < (cause === null ? LIMITS.commitWaitMsMax : LIMITS.fullQuorumWaitMsMax)) {
      return this.#schedule(current, waitedMs);
    }
    onExpired(`Cannot commit records to ${name}: ${cause ?? `its replicas have stored nothing for ${waitedMs} ms`}`);
  }
}
