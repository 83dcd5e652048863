import { Violation } from "../../observation.ts";

/** I30: a group's committed position never goes back, and is never one that nobody has sent. */
export class GroupPosition {
  readonly group: string;
  /** The last one that was acknowledged or shown. */
  known = 0;
  /** The largest that was sent: it may take effect at any time. */
  sent = 0;
  /** Commits that were not acknowledged: a node may still pass one on, after later ones. */
  readonly underWay = new Set<number>();

  constructor(group: string) {
    this.group = group;
  }

  /** `least`: what was known when the question was sent. */
  show(node: string, offset: number, least: number): void {
    if ((offset < least && !this.underWay.has(offset)) || offset > this.sent) {
      throw new Violation("I30", `${this.group}: ${node} says ${offset}, committed were ${least} to ${this.sent}`);
    }
    this.known = Math.max(this.known, offset);
  }
}
