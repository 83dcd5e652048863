import { Violation } from "../../observation.ts";

/**
 * Committed offsets (I30): a group's committed offset never decreases, and never exceeds the highest offset that was
 * sent.
 */
export class CommittedOffsetChecker {
  readonly group: string;
  /** The highest offset that was acknowledged or fetched. */
  known = 0;
  /** The highest offset that was sent. Its commit may take effect at any time. */
  sent = 0;
  /** Unacknowledged commits. A node may still forward one of them after later commits. */
  readonly inFlight = new Set<number>();

  constructor(group: string) {
    this.group = group;
  }

  /** Checks an offset that `node` returned. `least` is the value of `known` when the request was sent. */
  observe(node: string, offset: number, least: number): void {
    if ((offset < least && !this.inFlight.has(offset)) || offset > this.sent) {
      throw new Violation("I30", `${this.group}: ${node} returned ${offset}, expected ${least} to ${this.sent}`);
    }
    this.known = Math.max(this.known, offset);
  }
}
