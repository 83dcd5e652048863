import type { NodeId } from "../base/ids.ts";
import { LIMITS } from "../base/limits.ts";
import type { Cancel, Clock } from "../platform/clock.ts";
import type { Peers } from "./peers.ts";

/** A clock frame is the byte `T`, which never starts a Raft frame, followed by the sender's wall time as a float64. */
const FIRST_BYTE = 0x54;
const FRAME_BYTES = 9;

/**
 * The clock for everything that deletes data by age. It returns this node's wall time unless that is far from the
 * median of all nodes (the earlier time if there are two), so a jump of a single clock deletes nothing.
 */
export class ClusterClock implements Clock {
  readonly #own: Clock;
  readonly #peers: Pick<Peers, "send">;
  #others: readonly NodeId[];
  /** For each peer: its last reported wall time minus the local monotonic time at which the report arrived. */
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
    const medianMs = times.sort((one, other) => one - other)[(times.length - 1) >> 1]!;
    return Math.abs(ownMs - medianMs) <= LIMITS.clockSkewMsMax ? ownMs : medianMs;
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

  /** Sends this node's wall time to all peers periodically, until `stop` is called. */
  start(): void {
    this.#cancel = this.after(LIMITS.clockSyncIntervalMs, () => {
      for (const node of this.#others) this.sendTime(node);
      this.start();
    });
  }

  stop(): void {
    this.#cancel();
  }

  sendTime(to: NodeId): void {
    const frame = new Uint8Array(FRAME_BYTES).fill(FIRST_BYTE);
    new DataView(frame.buffer).setFloat64(1, this.#own.nowMs());
    this.#peers.send(to, [frame]);
  }

  /** Returns false if the frame is not a clock frame. */
  receive(from: NodeId, frame: Uint8Array): boolean {
    if (frame[0] !== FIRST_BYTE || frame.length !== FRAME_BYTES) return false;
    const wallMs = new DataView(frame.buffer, frame.byteOffset).getFloat64(1);
    if (Number.isSafeInteger(wallMs)) this.#offsetsMs.set(from, wallMs - this.monotonicMs());
    return true;
  }
}
