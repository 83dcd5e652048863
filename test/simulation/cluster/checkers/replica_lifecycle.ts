import type { NodeId, Offset } from "../../../../src/base/ids.ts";
import { Violation } from "../../observation.ts";

/** A replica as it is now, or as it was when its process ended. */
export interface SeenReplica {
  readonly node: NodeId;
  readonly isVoter: boolean;
  readonly endOffset: Offset;
  /** Committed, and durable here. */
  readonly keptOffset: Offset;
  /** The newest voter set that it knows to be committed, and where that ends in the log. */
  readonly voters: { readonly nodes: readonly NodeId[]; readonly endOffset: Offset };
}

/** I14: a replica goes only when the committed voters are without it, and no voter comes back without its records. */
export class ReplicaLives {
  readonly #seen = new Map<string, (() => SeenReplica)[]>();

  opened(group: string, look: () => SeenReplica): void {
    const now = look();
    const before = this.#all(group).findLast(({ node }) => node === now.node);
    if (now.isVoter && now.endOffset === 0 && (before?.keptOffset ?? 0) > 0) {
      throw new Violation("I14", `node ${now.node} has made its replica of ${group} again, as a voter`);
    }
    this.#seen.set(group, [...this.#seen.get(group) ?? [], look]);
  }

  /** Its node gives it up, and its topic lives on. */
  removed(group: string, node: NodeId): void {
    const [newest] = this.#all(group).map(({ voters }) => voters).sort((one, other) => other.endOffset - one.endOffset);
    if (!newest!.nodes.includes(node)) return;
    throw new Violation("I14", `node ${node} removes its replica of ${group}, whose voters are ${newest!.nodes}`);
  }

  #all(group: string): SeenReplica[] {
    return (this.#seen.get(group) ?? []).map((look) => look());
  }
}
