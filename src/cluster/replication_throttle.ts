/**
 * Limits the rate at which leaders send records to replicas that are catching up, like Kafka's replication quotas
 * (KIP-73). Raft leaders push, so the leader enforces both its own limit and the follower's. The leaders that are sending
 * to the same follower tell each other so, and each uses an equal share of the follower's rate.
 */
import { isSameReplica, type NodeId, type Offset, type ReplicaId } from "../base/ids.ts";
import { LIMITS } from "../base/limits.ts";
import type { Clock } from "../platform/clock.ts";
import type { Progress } from "../raft/progress.ts";
import { isIn, isMajority } from "../raft/quorum.ts";
import type { RaftLog } from "../raft/raft_log.ts";
import type { Peers } from "./peers.ts";

/** A sender frame is the byte `S`, which never starts a Raft frame, followed by the follower's node id as an int32. */
const FIRST_BYTE = 0x53;
const FRAME_BYTES = 5;

/** In bytes per second, for all throttled traffic that leaves the leader or reaches the follower. Null is unlimited. */
export interface ThrottleRates {
  readonly leader: number | null;
  readonly follower: number | null;
}

/** The throttle of one node, shared by all its Raft groups. */
export class ReplicationThrottle {
  /** The limits for a replica of the group `<topic id>-<partition>` that is catching up, or null if it has none. */
  ratesOf: (group: string, follower: NodeId) => ThrottleRates | null = () => null;
  readonly #clock: Pick<Clock, "monotonicMs">;
  readonly #peers: Pick<Peers, "send">;
  readonly #outgoing = new TokenBucket();
  /** By peer. */
  #incoming = new Map<NodeId, IncomingTraffic>();

  constructor(clock: Pick<Clock, "monotonicMs">, others: readonly NodeId[], peers: Pick<Peers, "send">) {
    this.#clock = clock;
    this.#peers = peers;
    this.setOthers(others);
  }

  setOthers(others: readonly NodeId[]): void {
    this.#incoming = new Map(others.map((node) => [node, this.#incoming.get(node) ?? new IncomingTraffic()]));
  }

  /** The size of the next append to `follower`, or 0 if it must wait. A single batch may exceed the size. */
  allowedBytes(follower: NodeId, rates: ThrottleRates): number {
    const nowMs = this.#clock.monotonicMs();
    const outgoingBytes = rates.leader === null ? Infinity : this.#outgoing.refill(rates.leader, nowMs);
    const incoming = this.#incoming.get(follower);
    if (rates.follower === null || incoming === undefined) return outgoingBytes;
    if (nowMs - incoming.announcedMs >= LIMITS.throttleAnnounceMs) {
      incoming.announcedMs = nowMs;
      this.#announce(follower);
    }
    return Math.min(outgoingBytes, incoming.bucket.refill(rates.follower / incoming.senders(nowMs), nowMs));
  }

  recordSent(follower: NodeId, rates: ThrottleRates, sizeBytes: number): void {
    if (rates.leader !== null) this.#outgoing.spend(sizeBytes);
    if (rates.follower !== null) this.#incoming.get(follower)?.bucket.spend(sizeBytes);
  }

  /** Returns false if the frame is not a sender frame. */
  receive(from: NodeId, frame: Uint8Array): boolean {
    if (frame[0] !== FIRST_BYTE || frame.length !== FRAME_BYTES) return false;
    const follower = new DataView(frame.buffer, frame.byteOffset).getInt32(1);
    this.#incoming.get(follower)?.otherSendersMs.set(from, this.#clock.monotonicMs());
    return true;
  }

  #announce(follower: NodeId): void {
    const frame = new Uint8Array(FRAME_BYTES).fill(FIRST_BYTE);
    new DataView(frame.buffer).setInt32(1, follower);
    for (const node of this.#incoming.keys()) if (node !== follower) this.#peers.send(node, [frame]);
  }
}

/** Applies the node's throttle to one Raft group. As in Kafka, in-sync replicas are exempt. */
export class GroupThrottle {
  readonly #throttle: ReplicationThrottle;
  readonly #group: string;
  readonly #log: Pick<RaftLog, "voters" | "committedOffset" | "endOffset">;
  /** The commit offset at which uncommitted records were last seen, and since when. */
  #pending: { readonly offset: Offset; readonly sinceMs: number } | null = null;

  constructor(
    throttle: ReplicationThrottle,
    group: string,
    log: Pick<RaftLog, "voters" | "committedOffset" | "endOffset">,
  ) {
    this.#throttle = throttle;
    this.#group = group;
    this.#log = log;
  }

  /** See `ReplicationThrottle.allowedBytes`. Infinity if the follower is not throttled. */
  allowedBytes(to: ReplicaId, followers: readonly Progress[], nowMs: number): number {
    const rates = this.#ratesOf(to, followers, nowMs);
    return rates === null ? Infinity : this.#throttle.allowedBytes(to.node, rates);
  }

  recordSent(to: ReplicaId, followers: readonly Progress[], nowMs: number, batches: readonly Sized[]): void {
    const rates = this.#ratesOf(to, followers, nowMs);
    if (rates === null) return;
    this.#throttle.recordSent(to.node, rates, batches.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0));
  }

  #ratesOf(to: ReplicaId, followers: readonly Progress[], nowMs: number): ThrottleRates | null {
    const follower = followers.find(({ replica }) => isSameReplica(replica, to))!;
    const isVoter = isIn(this.#log.voters, follower.replica);
    if (isVoter ? this.#isInSync(follower, nowMs) : follower.hasCaughtUp) return null;
    const rates = this.#throttle.ratesOf(this.#group, to.node);
    return rates !== null && isVoter && this.#needsEveryVoter(followers, nowMs) ? null : rates;
  }

  #isInSync(follower: Progress, nowMs: number): boolean {
    return follower.isInSync(Math.max(0, this.#log.committedOffset - follower.matchOffset), nowMs);
  }

  /**
   * Whether the in-sync voters cannot commit by themselves. A voter that has just failed stays in the ISR for a while, so
   * a stalled commit offset counts too.
   */
  #needsEveryVoter(followers: readonly Progress[], nowMs: number): boolean {
    const { voters, committedOffset: offset, endOffset } = this.#log;
    if (offset === endOffset) this.#pending = null;
    else if (this.#pending?.offset !== offset) this.#pending = { offset, sinceMs: nowMs };
    if (this.#pending !== null && nowMs - this.#pending.sinceMs >= LIMITS.throttleCommitStallMs) return true;
    const lagging = followers.filter((each) => isIn(voters, each.replica) && !this.#isInSync(each, nowMs));
    return !isMajority(voters.length - lagging.length, voters.length);
  }
}

interface Sized {
  readonly sizeBytes: number;
}

/** This node's share of the throttled traffic to one follower. */
class IncomingTraffic {
  readonly bucket = new TokenBucket();
  /** When each other leader last announced that it has throttled records for the follower. */
  readonly otherSendersMs = new Map<NodeId, number>();
  announcedMs = -Infinity;

  /** The number of leaders that share the follower's rate, including this one. */
  senders(nowMs: number): number {
    for (const [node, heardMs] of this.otherSendersMs) {
      if (nowMs - heardMs > 3 * LIMITS.throttleAnnounceMs) this.otherSendersMs.delete(node);
    }
    return this.otherSendersMs.size + 1;
  }
}

/** The balance can become negative, because a batch is never split. */
class TokenBucket {
  #balanceBytes = 0;
  #refilledMs: number | null = null;

  /** Returns the number of bytes that may be spent now. */
  refill(bytesPerSecond: number, nowMs: number): number {
    const earnedBytes = bytesPerSecond * (nowMs - (this.#refilledMs ?? nowMs)) / 1_000;
    this.#balanceBytes = Math.min(this.#balanceBytes + earnedBytes, bytesPerSecond * LIMITS.throttleBurstMs / 1_000);
    this.#refilledMs = nowMs;
    return Math.max(0, Math.ceil(this.#balanceBytes));
  }

  spend(sizeBytes: number): void {
    this.#balanceBytes -= sizeBytes;
  }
}
