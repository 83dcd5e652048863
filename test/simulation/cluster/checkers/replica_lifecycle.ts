import type { NodeId, Offset } from "../../../../src/base/ids.ts";
import { Violation } from "../../observation.ts";

/** The current state of a replica, or its last state if its process has exited. */
export interface ReplicaState {
  readonly node: NodeId;
  readonly isVoter: boolean;
  readonly endOffset: Offset;
  /** The offset up to which the log is both committed and locally durable. */
  readonly keptOffset: Offset;
  /** The newest voter set that the replica knows to be committed, and the end offset of its control batch. */
  readonly voters: { readonly nodes: readonly NodeId[]; readonly endOffset: Offset };
}

/**
 * Replica lifecycle (I14): a replica is removed only after a committed voter set excludes it, and a voter never returns
 * with an empty log.
 */
export class ReplicaLifecycle {
  readonly #seen = new Map<string, (() => ReplicaState)[]>();

  opened(group: string, getState: () => ReplicaState): void {
    const now = getState();
    const before = this.#all(group).findLast(({ node }) => node === now.node);
    if (now.isVoter && now.endOffset === 0 && (before?.keptOffset ?? 0) > 0) {
      throw new Violation("I14", `node ${now.node} recreated its replica of ${group} as an empty voter`);
    }
    this.#seen.set(group, [...this.#seen.get(group) ?? [], getState]);
  }

  /** Called when a node removes its replica of a topic that still exists. */
  removed(group: string, node: NodeId): void {
    const [newest] = this.#all(group).map(({ voters }) => voters).sort((one, other) => other.endOffset - one.endOffset);
    if (!newest!.nodes.includes(node)) return;
    throw new Violation("I14", `node ${node} removed its replica of ${group}, but the voters are ${newest!.nodes}`);
  }

  #all(group: string): ReplicaState[] {
    return (this.#seen.get(group) ?? []).map((getState) => getState());
  }
}
