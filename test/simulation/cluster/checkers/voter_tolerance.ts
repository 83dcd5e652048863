import type { NodeId } from "../../../../src/base/ids.ts";
import { Violation } from "../../observation.ts";

const VOTERS_MAX = 5;

/**
 * Metadata voters never tolerate fewer failures after a change (I56). A voter whose disk is lost has used up one of the
 * failures. The only exception is a cluster that has too few nodes for the old tolerance, or had more than five voters.
 */
export class VoterTolerance {
  #voters: readonly NodeId[] = [];

  /** `staying` counts the hosts that nobody has asked to leave. Returns whether the voters have changed. */
  observe(voters: readonly NodeId[], lost: ReadonlySet<NodeId>, staying: number): boolean {
    const before = this.#voters;
    this.#voters = voters;
    if (before.length === 0 || String(before) === String(voters)) return false;
    const toleranceOf = (set: readonly NodeId[]): number =>
      ((set.length - 1) >> 1) - set.filter((node) => lost.has(node)).length;
    const expected = Math.min(toleranceOf(before), (Math.min(staying, VOTERS_MAX) - 1) >> 1);
    if (toleranceOf(voters) >= expected) return true;
    throw new Violation(
      "I56",
      `the metadata voters changed from ${before} to ${voters}, which tolerate ${toleranceOf(voters)} failures ` +
        `instead of ${expected} (lost nodes: ${[...lost]})`,
    );
  }
}
