/**
 * Tracks empty nodes that joined at the address of a member. The member is the _predecessor_, and the empty node its
 * _successor_. The link ends when either node is removed.
 */
import { SentinelError } from "../base/errors.ts";
import type { NodeId } from "../base/ids.ts";
import type { MetadataRecord } from "./metadata_log.ts";

export class NodeReplacements {
  /** Keyed by predecessor. */
  readonly #successors = new Map<NodeId, NodeId>();

  successorOf(id: NodeId): NodeId | null {
    return this.#successors.get(id) ?? null;
  }

  /** A node has several predecessors if its host lost its disk again before the first replacement was complete. */
  predecessorsOf(id: NodeId): NodeId[] {
    return [...this.#successors].filter(([, successor]) => successor === id).map(([predecessor]) => predecessor);
  }

  /** Throws if `apply` would, without changing anything. Returns false for records of other tables. */
  validate({ type, id, successor }: MetadataRecord): boolean {
    if (type !== "node_replacement") return false;
    if (Number.isSafeInteger(id) && (successor === null || Number.isSafeInteger(successor))) return true;
    throw new SentinelError("storage_error", "Invalid node_replacement record in the metadata log");
  }

  /** Applies a metadata record. Returns false if other tables must also see the record. */
  apply(record: MetadataRecord): boolean {
    const id = record["id"] as NodeId;
    if (record.type === "snapshot") this.#successors.clear();
    if (record.type === "node_gone") {
      for (const each of [id, ...this.predecessorsOf(id)]) this.#successors.delete(each);
    }
    if (!this.validate(record)) return false;
    if (record["successor"] === null) this.#successors.delete(id);
    else this.#successors.set(id, record["successor"] as NodeId);
    return true;
  }

  snapshot(): MetadataRecord[] {
    return [...this.#successors].map(([id, successor]) => replacementRecord(id, successor));
  }
}

/** Links a node to its successor, or ends the link if `successor` is null. Needs the `nodeReplacement` feature. */
export function replacementRecord(id: NodeId, successor: NodeId | null): MetadataRecord {
  return { type: "node_replacement", id, successor };
}
