import type { NodeId } from "../base/ids.ts";
import { LIMITS } from "../base/limits.ts";
import type { Cancel, Clock, TimeBounds } from "../platform/clock.ts";
import type { Peers } from "./peers.ts";

/** A clock frame is the byte `T`, which never starts a Raft frame, followed by the sender's wall time as a float64. */
const FIRST_BYTE = 0x54;
const FRAME_BYTES = 9;

/** How far a node's wall clock is ahead of the cluster's time. Negative if it is behind. */
export interface ClockSkew {
  readonly node: NodeId;
  readonly skewMs: number;
}

export interface ClusterClockOptions {
  readonly node: NodeId;
  readonly others: readonly NodeId[];
  readonly peers: Pick<Peers, "send">;
  readonly log?: ((level: "info" | "warn", message: string) => void) | undefined;
}

interface ClockReport {
  /** The peer's wall time minus the local monotonic time at which the report arrived. */
  readonly offsetMs: number;
  readonly receivedMs: number;
}

/**
 * The wall clock for timestamps and expiry, which tolerates wrong clocks on a minority of the nodes.
 *
 * The true time is no earlier than the time that a majority of all nodes has reached, and no later than the time that a
 * majority has not passed. Once every node of an odd number has reported, both bounds are the median. The local clock
 * is used wherever it is within `clockSkewMsMax` of a bound. A node that is down keeps counting with its last report.
 */
export class ClusterClock implements Clock {
  readonly #own: Clock;
  readonly #options: ClusterClockOptions;
  #others: readonly NodeId[];
  readonly #reports = new Map<NodeId, ClockReport>();
  /** The offsets of `#others` that have reported, ascending. */
  #offsetsMs: readonly number[] = [];
  /** What has been logged: the nodes with a wrong clock, and that the time is unknown. */
  #skewed: readonly NodeId[] = [];
  #isWaitLogged = false;
  #cancel: Cancel = () => {};

  constructor(own: Clock, options: ClusterClockOptions) {
    this.#own = own;
    this.#options = options;
    this.#others = options.others;
  }

  /** The local time, unless a majority contradicts it. To delete data, use `expiryTimeOf` instead. */
  nowMs(): number {
    const ownMs = this.#own.nowMs();
    return preferOwn(ownMs, this.#clusterMs(ownMs));
  }

  bounds(): TimeBounds | null {
    const ownMs = this.#own.nowMs();
    const exact = this.#exactBounds(ownMs);
    return exact && { earliestMs: preferOwn(ownMs, exact.earliestMs), latestMs: preferOwn(ownMs, exact.latestMs) };
  }

  #clusterMs(ownMs: number): number {
    const exact = this.#exactBounds(ownMs);
    return exact === null ? ownMs : clamp(ownMs, exact.earliestMs, exact.latestMs);
  }

  #exactBounds(ownMs: number): TimeBounds | null {
    const offsetsMs = this.#offsetsMs;
    // The number of peers that form a majority together with this node.
    const needed = (this.#others.length + 1) >> 1;
    if (offsetsMs.length < needed) return null;
    const monotonicMs = this.#own.monotonicMs();
    // The time at this index if the local time were sorted into the list.
    const timeAt = (at: number): number =>
      Math.floor(
        clamp(ownMs, monotonicMs + (offsetsMs[at - 1] ?? -Infinity), monotonicMs + (offsetsMs[at] ?? Infinity)),
      );
    return { earliestMs: timeAt(offsetsMs.length - needed), latestMs: timeAt(needed) };
  }

  /** The skew of this node and of every peer that has reported recently. */
  get skews(): ClockSkew[] {
    const [ownMs, monotonicMs] = [this.#own.nowMs(), this.#own.monotonicMs()];
    const clusterMs = this.#clusterMs(ownMs);
    const skews = [{ node: this.#options.node, skewMs: ownMs - clusterMs }];
    for (const node of this.#others) {
      const report = this.#reports.get(node);
      if (report === undefined || monotonicMs - report.receivedMs > LIMITS.clockReportAgeMsMax) continue;
      skews.push({ node, skewMs: Math.round(monotonicMs + report.offsetMs - clusterMs) });
    }
    return skews;
  }

  monotonicMs(): number {
    return this.#own.monotonicMs();
  }

  after(delayMs: number, run: () => void): Cancel {
    return this.#own.after(delayMs, run);
  }

  setOthers(others: readonly NodeId[]): void {
    this.#others = others;
    for (const node of this.#reports.keys()) if (!others.includes(node)) this.#reports.delete(node);
    this.#skewed = this.#skewed.filter((node) => node === this.#options.node || others.includes(node));
    this.#sortOffsets();
  }

  #sortOffsets(): void {
    this.#offsetsMs = this.#others.flatMap((node) => this.#reports.get(node)?.offsetMs ?? []).sort((a, b) => a - b);
  }

  #logChanges(): void {
    const { log } = this.#options;
    const isUnknown = this.bounds() === null;
    if (isUnknown && !this.#isWaitLogged) {
      const known = `${this.#offsetsMs.length + 1} of ${this.#others.length + 1}`;
      log?.("warn", `Only ${known} nodes have reported their clocks. Nothing expires here until a majority has`);
    }
    this.#isWaitLogged = isUnknown;
    for (const { node, skewMs } of this.skews) {
      const isSkewed = Math.abs(skewMs) > LIMITS.clockSkewMsMax;
      if (isSkewed === this.#skewed.includes(node)) continue;
      this.#skewed = isSkewed ? [...this.#skewed, node] : this.#skewed.filter((other) => other !== node);
      if (!isSkewed) log?.("info", `The clock of node ${node} agrees with the cluster again`);
      else {
        const skew = `${Math.round(Math.abs(skewMs) / 1_000)} s ${skewMs > 0 ? "ahead of" : "behind"}`;
        const limit = `the limit is ${LIMITS.clockSkewMsMax / 1_000} s`;
        log?.("warn", `The clock of node ${node} is ${skew} the cluster; ${limit}. Synchronize the clocks with NTP`);
      }
    }
  }

  /** Sends this node's wall time to all peers periodically, until `stop` is called. */
  start(): void {
    this.#cancel = this.after(LIMITS.clockSyncIntervalMs, () => {
      for (const node of this.#others) this.sendTime(node);
      this.#logChanges();
      this.start();
    });
  }

  stop(): void {
    this.#cancel();
  }

  sendTime(to: NodeId): void {
    const frame = new Uint8Array(FRAME_BYTES).fill(FIRST_BYTE);
    new DataView(frame.buffer).setFloat64(1, this.#own.nowMs());
    this.#options.peers.send(to, [frame]);
  }

  /** Returns false if the frame is not a clock frame. */
  receive(from: NodeId, frame: Uint8Array): boolean {
    if (frame[0] !== FIRST_BYTE || frame.length !== FRAME_BYTES) return false;
    const wallMs = new DataView(frame.buffer, frame.byteOffset).getFloat64(1);
    if (!Number.isSafeInteger(wallMs)) return true;
    const receivedMs = this.monotonicMs();
    this.#reports.set(from, { offsetMs: wallMs - receivedMs, receivedMs });
    this.#sortOffsets();
    return true;
  }
}

/** The local clock is more precise than a time that was derived from reports. */
function preferOwn(ownMs: number, clusterMs: number): number {
  return Math.abs(ownMs - clusterMs) <= LIMITS.clockSkewMsMax ? ownMs : clusterMs;
}

function clamp(value: number, min: number, max: number): number {
  return Math.min(Math.max(value, min), max);
}
