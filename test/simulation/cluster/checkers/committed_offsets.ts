import { Violation } from "../../observation.ts";

/**
 * Committed offsets (I30): a group's committed offset never decreases, and never exceeds the highest offset that was
 * sent. The one exception is a commit that got no response. Commits have no sequence numbers, as in Kafka, so it may be
 * delivered after later ones and overwrite them. It can do that only once.
 */
export class CommittedOffsetChecker {
  readonly group: string;
  /** The offset that was last acknowledged or fetched. */
  known = 0;
  /** The highest offset that was sent. Its commit may take effect at any time. */
  sent = 0;
  /** Commits that have been neither acknowledged nor fetched. */
  readonly inFlight = new Set<number>();

  constructor(group: string) {
    this.group = group;
  }

  /** Checks an offset that `node` returned. `least` is the value of `known` when the request was sent. */
  observe(node: string, offset: number, least: number): void {
    if ((offset < least && !this.inFlight.has(offset)) || offset > this.sent) {
      throw new Violation("I30", `${this.group}: ${node} returned ${offset}, expected ${least} to ${this.sent}`);
    }
    this.inFlight.delete(offset);
    this.known = offset;
  }
}
