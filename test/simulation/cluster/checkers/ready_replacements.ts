import type { NodeId } from "../../../../src/base/ids.ts";
import { Violation } from "../../observation.ts";
import type { GroupState } from "../ground_truth.ts";

/**
 * A ready replacement has its replicas (I55). When an empty node at a lost node's address first reports ready, no group
 * still counts on the lost node, and each of that node's groups has as many voters as before. Where the new node is a
 * voter, it has everything that was committed when the disk was lost. The next disk can then be replaced safely.
 */
export class ReadyReplacements {
  /** By host: the lost node, and its groups at the time of the loss. */
  readonly #pending = new Map<string, { readonly node: NodeId; readonly groups: readonly GroupState[] }>();

  lostDisk(host: string, node: NodeId, groups: readonly GroupState[]): void {
    if (this.isPending(host)) return;
    this.#pending.set(host, { node, groups: groups.filter(({ voters }) => voters.some((each) => each.node === node)) });
  }

  isPending(host: string): boolean {
    return this.#pending.has(host);
  }

  /** `reassigned` has the fewest replicas that an operator has requested, by partition name. */
  becameReady(
    host: string,
    node: NodeId,
    groups: readonly GroupState[],
    reassigned: ReadonlyMap<string, number>,
  ): void {
    const lost = this.#pending.get(host)!;
    this.#pending.delete(host);
    for (const before of lost.groups) {
      const voters = groups.find(({ id }) => id === before.id)?.voters;
      if (voters === undefined) continue;
      const context = `${host} is ready as node ${node} in place of node ${lost.node}, but ${before.name}`;
      const nodes = voters.map((voter) => voter.node);
      // A voter change passes through a set with one additional voter.
      const countMin = Math.min(
        before.voters.length - 1 + before.voters.length % 2,
        reassigned.get(before.name) ?? Infinity,
      );
      if (nodes.includes(lost.node) || nodes.length < countMin) {
        throw new Violation("I55", `${context} has the voters ${nodes}`);
      }
      const { durableOffset = Infinity } = voters.find((voter) => voter.node === node) ?? {};
      if (durableOffset >= before.committedOffset) continue;
      throw new Violation("I55", `${context} ends at ${durableOffset} there, before ${before.committedOffset}`);
    }
  }
}
