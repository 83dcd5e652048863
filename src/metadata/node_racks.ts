/**
 * Stores each node's `--rack` in the metadata log, so that it is known while the node is down. A running node announces
 * its own rack, and the controller commits it when it differs from the stored one.
 */
import { SentinelError } from "../base/errors.ts";
import type { NodeId } from "../base/ids.ts";
import type { ClusterMember } from "../cluster/cluster_member.ts";
import type { MetadataLog, MetadataRecord } from "./metadata_log.ts";

export interface NodeRacksOptions {
  readonly member: Pick<ClusterMember, "storedRacks" | "rackOf" | "isEnabled">;
  readonly metadata: Pick<MetadataLog, "append">;
}

export class NodeRacks {
  readonly #options: NodeRacksOptions;

  constructor(options: NodeRacksOptions) {
    this.#options = options;
  }

  /** Throws if `apply` would, without changing anything. Returns false for records of other tables. */
  validate({ type, id, rack }: MetadataRecord): boolean {
    if (type !== "node_rack") return false;
    if (Number.isSafeInteger(id) && (rack === null || typeof rack === "string")) return true;
    throw new SentinelError("storage_error", "Invalid node_rack record in the metadata log");
  }

  /** Applies a metadata record. Returns false if other tables must also see the record. */
  apply(record: MetadataRecord): boolean {
    const { storedRacks } = this.#options.member;
    if (record.type === "snapshot") storedRacks.clear();
    if (record.type === "node_gone") storedRacks.delete(record["id"] as NodeId);
    if (!this.validate(record)) return false;
    storedRacks.set(record["id"] as NodeId, record["rack"] as string | null);
    return true;
  }

  snapshot(): MetadataRecord[] {
    return [...this.#options.member.storedRacks].map(([id, rack]) => ({ type: "node_rack", id, rack }));
  }

  /** On the controller, commits the racks that have changed. */
  async store(nodes: readonly NodeId[]): Promise<void> {
    const { member, metadata } = this.#options;
    if (!member.isEnabled("racks")) return;
    const changed = nodes.filter((id) => member.rackOf(id) !== (member.storedRacks.get(id) ?? null));
    if (changed.length === 0) return;
    await metadata.append(changed.map((id) => ({ type: "node_rack", id, rack: member.rackOf(id) })));
  }
}
