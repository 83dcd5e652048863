import { assert } from "../base/assert.ts";
import type { Epoch, Offset, ReplicaId } from "../base/ids.ts";
import { LIMITS } from "../base/limits.ts";
import type { AppendReply } from "./messages.ts";
import type { LogBatch } from "./raft_log.ts";

/** Records that a follower needs next: batches from `from` on, none beyond `upTo`, about `maxBytes`. */
export interface AppendRange {
  readonly to: ReplicaId;
  readonly epoch: Epoch;
  readonly from: Offset;
  readonly upTo: Offset;
  readonly maxBytes: number;
}

/**
 * What a leader knows of one other replica, and which appends are on their way there.
 *
 * - matchOffset ≤ nextOffset
 * - matchOffset only rises while the same replica leads, unless the follower reports that it has lost records
 */
export class Progress {
  readonly replica: ReplicaId;
  /** Durable there and equal to our log. Zero until it answers. */
  matchOffset: Offset = 0;
  /** The next append begins here. Records between `matchOffset` and this offset are in flight or lost. */
  nextOffset: Offset;
  startOffset: Offset = 0;
  /** The newest round that it has answered. */
  round = 0;
  /** When it answered last. */
  heardMs: number;
  hasAnswered = false;
  isFull = false;
  /** It had all that was committed at the heartbeat before the last one. Only such a replica may become a voter. */
  hasCaughtUp = false;
  /** When it last answered and had caught up. For people: no rule rests on it. */
  caughtUpMs: number;
  /** A learner that must begin again: the end of its log, which the order names. */
  restartsAt: Offset | null = null;

  /** An append did not fit. Only heartbeats go out until one fits. */
  #isProbing = false;
  /** The round of the newest probe. Earlier answers are about positions that we have given up. */
  #probeRound = 0;
  #committedAtHeartbeat: Offset = Infinity;
  /** Appends that are not answered yet, oldest first. */
  #window: { readonly endOffset: Offset; readonly sizeBytes: number }[] = [];
  #windowBytes = 0;

  constructor(replica: ReplicaId, nextOffset: Offset, nowMs: number) {
    this.replica = replica;
    this.nextOffset = nextOffset;
    this.heardMs = nowMs;
    this.caughtUpMs = nowMs;
  }

  /** Whether records may go out. */
  get hasCapacity(): boolean {
    return !this.#isProbing && !this.isFull && this.restartsAt === null &&
      this.#windowBytes < LIMITS.raftWindowBytesMax && this.#window.length < LIMITS.raftWindowAppendsMax;
  }

  beginHeartbeat(committedOffset: Offset): void {
    this.hasCaughtUp = this.hasAnswered && this.matchOffset >= this.#committedAtHeartbeat;
    if (this.hasCaughtUp) this.caughtUpMs = this.heardMs;
    this.#committedAtHeartbeat = committedOffset;
  }

  sent(batches: readonly LogBatch[]): void {
    assert(
      batches[0]!.baseOffset <= this.nextOffset && batches.at(-1)!.endOffset > this.nextOffset,
      () => `Sending from offset ${batches[0]!.baseOffset} to a follower that needs ${this.nextOffset}`,
    );
    const sizeBytes = batches.reduce((sum, batch) => sum + batch.sizeBytes, 0);
    this.nextOffset = batches.at(-1)!.endOffset;
    this.#window.push({ endOffset: this.nextOffset, sizeBytes });
    this.#windowBytes += sizeBytes;
  }

  /** Whether an answer says something about the appends that are on their way now. */
  isCurrent(reply: AppendReply): boolean {
    return reply.round >= this.#probeRound;
  }

  /** What we sent fitted, and the replica has `matchOffset` durably. */
  matched(matchOffset: Offset): void {
    this.#isProbing = false;
    this.matchOffset = Math.max(this.matchOffset, matchOffset);
    this.nextOffset = Math.max(this.nextOffset, this.matchOffset);
    while (this.#window.length > 0 && this.#window[0]!.endOffset <= this.matchOffset) {
      this.#windowBytes -= this.#window.shift()!.sizeBytes;
    }
  }

  /** The follower's log matches ours at most up to `offset`, whatever it acknowledged earlier. */
  rewind(offset: Offset): void {
    if (offset >= this.matchOffset) return;
    this.matchOffset = offset;
    this.startOffset = 0;
    this.hasCaughtUp = false;
  }

  /** Goes back to `nextOffset`, which a heartbeat of `round` will try. */
  probe(nextOffset: Offset, round: number): void {
    this.#isProbing = true;
    this.#probeRound = round;
    this.nextOffset = Math.max(nextOffset, this.matchOffset);
    this.#window = [];
    this.#windowBytes = 0;
  }
}
