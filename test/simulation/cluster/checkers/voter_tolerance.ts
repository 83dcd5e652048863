import type { NodeId } from "../../../../src/base/ids.ts";
import { Violation } from "../../observation.ts";
import type { GroundTruth } from "../ground_truth.ts";

const VOTERS_MAX = 5;

/**
 * Metadata voters never tolerate fewer failures after a change (I56). A voter whose disk is lost has used up one of the
 * failures. So has a removed voter that had stopped responding: it is indistinguishable from a lost one, and adding its
 * successor first would raise the quorum while it is missing. The only exception is a cluster that has too few nodes for
 * the old tolerance, or had more than five voters.
 */
export class VoterTolerance {
  #voters: readonly NodeId[] = [];

  /** `staying` counts the hosts that are not leaving. Returns whether the voters have changed. */
  observe(voters: readonly NodeId[], { lost, silent }: Pick<GroundTruth, "lost" | "silent">, staying: number): boolean {
    const before = this.#voters;
    this.#voters = voters;
    if (before.length === 0 || String(before) === String(voters)) return false;
    const toleranceOf = (set: readonly NodeId[]): number =>
      ((set.length - 1) >> 1) -
      set.filter((node) => lost.has(node) || (silent.has(node) && !voters.includes(node))).length;
    // While more than five voters shrink to five, a loss that the controller has not noticed counts against the five.
    const lostOfFive = before.length > VOTERS_MAX ? voters.filter((node) => lost.has(node)).length : 0;
    const expected = Math.min(toleranceOf(before), ((Math.min(staying, VOTERS_MAX) - 1) >> 1) - lostOfFive);
    if (toleranceOf(voters) >= expected) return true;
    throw new Violation(
      "I56",
      `the metadata voters changed from ${before} to ${voters}, which tolerate ${toleranceOf(voters)} failures ` +
        `instead of ${expected} (lost nodes: ${[...lost]})`,
    );
  }
}
