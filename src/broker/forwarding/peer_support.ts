import type { NodeId } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import type { ClusterView } from "../../cluster/cluster_view.ts";
import type { Clock } from "../../platform/clock.ts";

export interface PeerSupportOptions {
  readonly node: NodeId;
  readonly view: Pick<ClusterView, "nodes" | "down">;
  readonly clock: Clock;
  /** Whether the node's handshake reported a feature level that includes the RPC. */
  readonly isAnnounced: (node: NodeId) => boolean;
  /** Sends an RPC that fails with `unsupported_version` on an older version. */
  readonly probe: (node: NodeId) => Promise<unknown>;
}

/**
 * Tracks whether every node runs a version that has an RPC. Unlike a feature level, the result ignores
 * `--feature-level-max` and can become false again, so it suits only features that leave a rollback possible.
 */
export class PeerSupport {
  readonly #options: PeerSupportOptions;
  /** A node that does not respond keeps its last result. */
  readonly #supporting = new Set<NodeId>();
  #probing: Promise<unknown> | null = null;
  #probedMs = -Infinity;

  constructor(options: PeerSupportOptions) {
    this.#options = options;
  }

  /** Call it when the view changes, so that a node's version is known even if it goes down before it is needed. */
  refresh(): void {
    const { node, view, clock, isAnnounced } = this.#options;
    const silent: NodeId[] = [];
    for (const { id } of view.nodes) {
      if (id === node || isAnnounced(id)) this.#supporting.add(id);
      else silent.push(id);
    }
    const isDue = this.#probing === null && clock.monotonicMs() - this.#probedMs >= LIMITS.peerSupportProbeMs;
    if (silent.length === 0 || !isDue) return;
    this.#probedMs = clock.monotonicMs();
    this.#probing = Promise.all(silent.map((id) => this.#probe(id))).then(() => this.#probing = null);
  }

  /** The nodes that are up and not known to have the RPC. */
  get olderNodes(): NodeId[] {
    return this.#options.view.nodes.flatMap(({ id }) => this.#supporting.has(id) ? [] : id);
  }

  async isUniversal(): Promise<boolean> {
    const { view } = this.#options;
    const isKnown = (): boolean => [...view.nodes, ...view.down].every(({ id }) => this.#supporting.has(id));
    this.refresh();
    if (!isKnown()) await this.#probing;
    return isKnown();
  }

  #probe(id: NodeId): Promise<unknown> {
    return this.#options.probe(id).then(() => this.#supporting.add(id), (thrown: { readonly code?: unknown }) => {
      if (thrown.code === "unsupported_version") this.#supporting.delete(id);
    });
  }
}
