import { assert } from "../base/assert.ts";
import type { Epoch, Offset, ReplicaId } from "../base/ids.ts";
import { LIMITS } from "../base/limits.ts";
import type { AppendReply } from "./messages.ts";
import type { LogBatch } from "./raft_log.ts";

/** The records that a follower needs next: batches in `[from, upTo)`, up to about `maxBytes`. */
export interface AppendRange {
  readonly to: ReplicaId;
  readonly epoch: Epoch;
  readonly from: Offset;
  readonly upTo: Offset;
  readonly maxBytes: number;
}

/**
 * The leader's view of one follower, including the appends in flight to it.
 *
 * - matchOffset ≤ nextOffset
 * - matchOffset only increases under the same leader, unless the follower reports that it has lost records
 */
export class Progress {
  readonly replica: ReplicaId;
  /** The follower's log is durable and matches the leader's up to this offset. Zero until its first reply. */
  matchOffset: Offset = 0;
  /**
   * The offset at which the next append starts. Records between `matchOffset` and this offset are in flight or lost.
   */
  nextOffset: Offset;
  startOffset: Offset = 0;
  /** The latest heartbeat round that the follower has acknowledged. */
  round = 0;
  /** The time of the follower's last reply. */
  lastReplyMs: number;
  hasReplied = false;
  isFull = false;
  /**
   * Whether the follower has reached the commit offset of the previous heartbeat. A learner is promoted only if this is
   * true.
   */
  hasCaughtUp = false;
  /**
   * The time of the last reply at which the follower was caught up. For monitoring only; Raft does not depend on it.
   */
  caughtUpMs: number;
  /** For a learner that must reset its log: its log end offset, which is sent as `InstallSnapshot.onlyAtEnd`. */
  resetAtEnd: Offset | null = null;

  /** Set after a rejected append. Only heartbeats are sent until the follower accepts one. */
  #isProbing = false;
  /** The round of the latest probe. Replies from earlier rounds refer to offsets that the leader has abandoned. */
  #probeRound = 0;
  #committedAtHeartbeat: Offset = Infinity;
  /** A follower that is new to this leader, or was unreachable, must reach this offset to enter the ISR. */
  #isrEntryOffset: Offset;
  /** Unacknowledged appends, oldest first. */
  #inflight: { readonly endOffset: Offset; readonly sizeBytes: number }[] = [];
  #inflightBytes = 0;
  /** The last snapshot, until the follower has reached its offset. */
  #snapshot: { readonly startOffset: Offset; readonly sentMs: number; readonly backoffMs: number } | null = null;

  constructor(replica: ReplicaId, nextOffset: Offset, nowMs: number) {
    this.replica = replica;
    this.nextOffset = nextOffset;
    this.lastReplyMs = nowMs;
    this.caughtUpMs = nowMs;
    this.#isrEntryOffset = nextOffset;
  }

  /** Records the time of a reply. `committedOffset` is the leader's. */
  replied(nowMs: number, committedOffset: Offset): void {
    if (nowMs - this.lastReplyMs >= LIMITS.peerUpMsMax) this.#isrEntryOffset = committedOffset;
    this.lastReplyMs = nowMs;
  }

  /** Whether the follower is replying, and either has no `lag` or was caught up within `replicaLagMsMax`. */
  isInSync(lag: number, nowMs: number): boolean {
    if (nowMs - this.lastReplyMs >= LIMITS.peerUpMsMax) return false;
    return lag === 0 || (this.matchOffset >= this.#isrEntryOffset && nowMs - this.caughtUpMs < LIMITS.replicaLagMsMax);
  }

  /** Whether the leader may send records now. */
  get hasCapacity(): boolean {
    return !this.#isProbing && !this.isFull && this.resetAtEnd === null &&
      this.#inflightBytes < LIMITS.raftWindowBytesMax && this.#inflight.length < LIMITS.raftWindowAppendsMax;
  }

  beginHeartbeat(committedOffset: Offset): void {
    this.hasCaughtUp = this.hasReplied && this.matchOffset >= this.#committedAtHeartbeat;
    if (this.hasCaughtUp) this.caughtUpMs = this.lastReplyMs;
    this.#committedAtHeartbeat = committedOffset;
  }

  sent(batches: readonly LogBatch[]): void {
    assert(
      batches[0]!.baseOffset <= this.nextOffset && batches.at(-1)!.endOffset > this.nextOffset,
      () => `Sending from offset ${batches[0]!.baseOffset} to a follower that needs ${this.nextOffset}`,
    );
    const sizeBytes = batches.reduce((sum, batch) => sum + batch.sizeBytes, 0);
    this.nextOffset = batches.at(-1)!.endOffset;
    this.#inflight.push({ endOffset: this.nextOffset, sizeBytes });
    this.#inflightBytes += sizeBytes;
  }

  /**
   * Returns whether a snapshot should be sent now, and records it if so. Building one costs as much as the log has
   * producers, so an unreachable follower gets none, and retries back off.
   */
  tryBeginSnapshot(startOffset: Offset, nowMs: number): boolean {
    const last = this.#snapshot;
    if (nowMs - this.lastReplyMs >= LIMITS.raftElectionMs) return false;
    if (last !== null && nowMs - last.sentMs < last.backoffMs) return false;
    const backoffMs = Math.min(2 * (last?.backoffMs ?? LIMITS.raftTickMs), LIMITS.raftSnapshotRetryMsMax);
    this.#snapshot = { startOffset, sentMs: nowMs, backoffMs };
    return true;
  }

  /** Whether a reply refers to the appends now in flight, and not to those before the latest probe. */
  isCurrent(reply: AppendReply): boolean {
    return reply.round >= this.#probeRound;
  }

  /** Records that the follower accepted an append and is durable up to `matchOffset`. */
  matched(matchOffset: Offset): void {
    this.#isProbing = false;
    if (matchOffset >= (this.#snapshot?.startOffset ?? Infinity)) this.#snapshot = null;
    this.matchOffset = Math.max(this.matchOffset, matchOffset);
    this.nextOffset = Math.max(this.nextOffset, this.matchOffset);
    while (this.#inflight.length > 0 && this.#inflight[0]!.endOffset <= this.matchOffset) {
      this.#inflightBytes -= this.#inflight.shift()!.sizeBytes;
    }
  }

  /** The follower's log matches the leader's at most up to `offset`, regardless of what it acknowledged earlier. */
  rewind(offset: Offset): void {
    if (offset >= this.matchOffset) return;
    this.matchOffset = offset;
    this.startOffset = 0;
    this.hasCaughtUp = false;
  }

  /** Enters the probe state at `nextOffset`, which the heartbeat of `round` will test. */
  probe(nextOffset: Offset, round: number): void {
    this.#isProbing = true;
    this.#probeRound = round;
    this.nextOffset = Math.max(nextOffset, this.matchOffset);
    this.#inflight = [];
    this.#inflightBytes = 0;
  }
}
