/** Chooses the voters of the metadata log. All other nodes are observers, which replicate the log without voting. */
import type { NodeId } from "../../base/ids.ts";
import { quorumSize } from "../../metadata/replication_factor.ts";

export interface VoterCandidate {
  readonly id: NodeId;
  /** `down`: unreachable, perhaps because of a restart. `dead`: unreachable for long enough to lose its vote. */
  readonly state: "up" | "down" | "dead";
  readonly rack?: string | null | undefined;
}

export interface VoterSelection {
  /** The nodes that may vote. Voters that are missing here are replaced. */
  readonly candidates: readonly VoterCandidate[];
  readonly voters: readonly NodeId[];
  readonly controller: NodeId;
}

/**
 * Returns the target voters in ascending order: one, three or five nodes, spread over as many racks as possible. A voter
 * is replaced only if it is dead or the spread improves, and then only by a node that is up. `nextVoterSet` orders the
 * steps toward the target so that none of them reduces fault tolerance.
 */
export function chooseVoters({ candidates, voters, controller }: VoterSelection): NodeId[] {
  const live = candidates.filter(({ state }) => state === "up").length;
  const size = quorumSize(voters.length, live, candidates.length);
  const chosen: VoterCandidate[] = [];
  /** Criteria in order of importance. Lower is better. */
  const rankOf = ({ id, state, rack = null }: VoterCandidate): number[] => {
    const isVoter = voters.includes(id);
    const isUsable = state === "up" || (state === "down" && isVoter);
    const inSameRack = rack === null ? 0 : chosen.filter((other) => other.rack === rack).length;
    const usability = isUsable ? 0 : isVoter ? 1 : 2;
    return [usability, inSameRack, Number(!isVoter), Number(state !== "up"), Number(id !== controller), id];
  };
  while (chosen.length < size) {
    const remaining = candidates.filter((candidate) => !chosen.includes(candidate));
    chosen.push(remaining.reduce((best, next) => isLower(rankOf(next), rankOf(best)) ? next : best));
  }
  return chosen.map(({ id }) => id).sort((one, other) => one - other);
}

function isLower(one: readonly number[], other: readonly number[]): boolean {
  const at = one.findIndex((value, index) => value !== other[index]);
  return one[at]! < other[at]!;
}
