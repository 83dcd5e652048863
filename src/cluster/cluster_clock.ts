import type { NodeId } from "../base/ids.ts";
import { LIMITS } from "../base/limits.ts";
import type { Cancel, Clock } from "../platform/clock.ts";
import type { Peers } from "./peers.ts";

/** A frame is `T`, which no frame of Raft's begins with, and the sender's wall clock as a float of 64 bits. */
const FIRST_BYTE = 0x54;
const FRAME_BYTES = 9;

/**
 * The clock for all that deletes by age. Its wall time is this node's, unless that is far from the middle one of all nodes'
 * (of two: the earlier). So one clock that jumps deletes nothing.
 */
export class ClusterClock implements Clock {
  readonly #own: Clock;
  readonly #peers: Pick<Peers, "send">;
  #others: readonly NodeId[];
  /** Each other node's wall time as it was told last, less the monotonic time here. */
  readonly #offsetsMs = new Map<NodeId, number>();
  #cancel: Cancel = () => {};

  constructor(own: Clock, others: readonly NodeId[], peers: Pick<Peers, "send">) {
    this.#own = own;
    this.#others = others;
    this.#peers = peers;
  }

  nowMs(): number {
    const [ownMs, monotonicMs] = [this.#own.nowMs(), this.#own.monotonicMs()];
    const times = [ownMs];
    for (const offsetMs of this.#offsetsMs.values()) times.push(Math.floor(monotonicMs + offsetMs));
    const middleMs = times.sort((one, other) => one - other)[(times.length - 1) >> 1]!;
    return Math.abs(ownMs - middleMs) <= LIMITS.clockSkewMsMax ? ownMs : middleMs;
  }

  monotonicMs(): number {
    return this.#own.monotonicMs();
  }

  after(delayMs: number, run: () => void): Cancel {
    return this.#own.after(delayMs, run);
  }

  setOthers(others: readonly NodeId[]): void {
    this.#others = others;
    for (const node of this.#offsetsMs.keys()) if (!others.includes(node)) this.#offsetsMs.delete(node);
  }

  /** Tells the others this node's time again and again, until `stop`. */
  start(): void {
    this.#cancel = this.after(LIMITS.clockSyncIntervalMs, () => {
      for (const node of this.#others) this.tell(node);
      this.start();
    });
  }

  stop(): void {
    this.#cancel();
  }

  tell(to: NodeId): void {
    const frame = new Uint8Array(FRAME_BYTES).fill(FIRST_BYTE);
    new DataView(frame.buffer).setFloat64(1, this.#own.nowMs());
    this.#peers.send(to, [frame]);
  }

  /** False: the frame is none of these. */
  receive(from: NodeId, frame: Uint8Array): boolean {
    if (frame[0] !== FIRST_BYTE || frame.length !== FRAME_BYTES) return false;
    const wallMs = new DataView(frame.buffer, frame.byteOffset).getFloat64(1);
    if (Number.isSafeInteger(wallMs)) this.#offsetsMs.set(from, wallMs - this.monotonicMs());
    return true;
  }
}
