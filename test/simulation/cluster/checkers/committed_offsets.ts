import { Violation } from "../../observation.ts";

/**
 * Committed offsets (I30): a group's committed offset never decreases, and never exceeds the highest offset that was
 * sent. The one exception is a commit that got no response. Commits have no sequence numbers, as in Kafka, so it may be
 * delivered after later ones and overwrite them.
 *
 * A commit that is sent directly to the coordinator can do that only once. A node that forwards a commit retries it if
 * the coordinator changes, as a Kafka client does, and both attempts may take effect. The node does not know that its
 * client has given up, so "only once" would be the wrong rule for forwarded commits.
 */
export class CommittedOffsetChecker {
  readonly group: string;
  /** The offset that was last acknowledged or fetched. */
  known = 0;
  /** The highest offset that was sent. Its commit may take effect at any time. */
  sent = 0;
  /** Commits that may still take effect. */
  readonly inFlight = new Set<number>();

  readonly #isForwarded: boolean;

  constructor(group: string, isForwarded = false) {
    this.group = group;
    this.#isForwarded = isForwarded;
  }

  /** Checks an offset that `node` returned. `least` is the value of `known` when the request was sent. */
  observe(node: string, offset: number, least: number): void {
    if ((offset < least && !this.inFlight.has(offset)) || offset > this.sent) {
      throw new Violation("I30", `${this.group}: ${node} returned ${offset}, expected ${least} to ${this.sent}`);
    }
    if (!this.#isForwarded) this.inFlight.delete(offset);
    this.known = offset;
  }

  /** Records the acknowledgment of a commit, which must never overwrite a later one. */
  acknowledge(node: string, offset: number): void {
    this.observe(node, offset, 0);
    this.inFlight.delete(offset);
  }
}
