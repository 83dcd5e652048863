/**
 * The nodes of the cluster, as the metadata log tells of them: those that founded it, and who came or went since. Each has a
 * vote on every change of the metadata, but for one that leaves and for the second of two.
 */
import { formatAddress, parseAddress } from "../base/address.ts";
import { SentinelError } from "../base/errors.ts";
import type { NodeId } from "../base/ids.ts";
import { LIMITS } from "../base/limits.ts";
import type { ClusterMember } from "../cluster/cluster_member.ts";
import type { MetadataLog, MetadataRecord } from "./metadata_log.ts";
import type { JoiningNode } from "../cluster/peers.ts";
import type { InitialVoter } from "../storage/data_directory.ts";
import { Mutex } from "../base/async.ts";

export interface NodeRegistryOptions {
  readonly member: ClusterMember;
  readonly metadata: MetadataLog;
}

/** A newcomer's id, and all nodes that there are now. */
export interface NodeRegistration {
  readonly nodeId: NodeId;
  readonly nodes: readonly InitialVoter[];
}

export class NodeRegistry {
  readonly #options: NodeRegistryOptions;
  readonly #nodes: Map<NodeId, InitialVoter>;
  /** Ids of nodes that were removed: they are never reused. */
  readonly #gone = new Set<NodeId>();
  /** Those that are removed as soon as nothing needs them. */
  readonly #leaving = new Set<NodeId>();
  readonly #mutex = new Mutex();
  /** A snapshot has begun, and has named no node yet. */
  #isAnew = false;
  #isChanged = false;

  constructor(options: NodeRegistryOptions) {
    this.#options = options;
    this.#nodes = new Map(options.member.founders.map((founder) => [founder.id, founder]));
  }

  /** All nodes, also those that leave. */
  get ids(): NodeId[] {
    return [...this.#nodes.keys()];
  }

  get leaving(): NodeId[] {
    return [...this.#leaving];
  }

  /** Takes over a record of the metadata log; false: it is for others too, or not one of these. */
  apply(record: MetadataRecord): boolean {
    if (record.type === "snapshot") this.#isAnew = true;
    if (!this.validate(record)) return false;
    // A cluster whose nodes never changed has no records of them.
    if (this.#isAnew) {
      this.#nodes.clear();
      this.#leaving.clear();
      this.#gone.clear();
    }
    this.#isAnew = false;
    this.#isChanged = true;
    const id = idOf(record);
    if (record.type === "node_leaves") this.#leaving.add(id);
    else if (record.type === "node_gone") {
      this.#leaving.delete(id);
      this.#nodes.delete(id);
      this.#gone.add(id);
    } else {
      this.#leaving.delete(id);
      this.#nodes.set(id, nodeOf(record));
    }
    return true;
  }

  /** Throws if `apply` would, without changing anything. Returns false for records of other tables. */
  validate(record: MetadataRecord): boolean {
    if (record.type === "node") nodeOf(record);
    else if (record.type === "node_leaves" || record.type === "node_gone") idOf(record);
    else return false;
    return true;
  }

  /** Their records for a snapshot. */
  snapshot(): MetadataRecord[] {
    return [
      ...[...this.#nodes.values()].map(nodeRecord),
      ...this.leaving.map((id) => ({ type: "node_leaves", id })),
      ...[...this.#gone].map((id) => ({ type: "node_gone", id })),
    ];
  }

  /** Records were applied: this node reaches those that there are now. */
  follow(): void {
    // The snapshot of a broker that stood alone names no node.
    this.#isAnew = false;
    if (!this.#isChanged) return;
    this.#isChanged = false;
    this.#options.member.setNodes([...this.#nodes.values()], this.leaving, [...this.#gone]);
    this.keepVoters().catch(() => {});
  }

  /** A controller that knows all that was decided brings the votes on the metadata in line with it. */
  async keepVoters(): Promise<void> {
    const { metadata, member } = this.#options;
    // The view from before this node became leader may be stale.
    metadata.setMembers([]);
    await metadata.whenCurrent();
    const { nodes: staying, node: me, view } = member;
    // Two voters would both be needed.
    const one = staying.includes(me) ? me : staying.find((id) => view.isUp(id)) ?? staying[0]!;
    const voters = staying.length === 2 ? [one] : staying;
    metadata.setMembers(voters, this.ids.filter((id) => !voters.includes(id)));
  }

  /** Says that a node leaves, unless it does or has. `check` gets those that would stay, and may refuse. */
  leave(id: NodeId, check: (staying: readonly NodeId[]) => void): Promise<void> {
    return this.#mutex.run(async () => {
      const { metadata, member } = this.#options;
      await metadata.whenCurrent();
      if (this.#leaving.has(id) || this.#gone.has(id)) return;
      if (!this.#nodes.has(id)) {
        throw new SentinelError("invalid_parameter", `There is no node ${id}; the cluster has ${this.ids.join(", ")}`);
      }
      check(member.nodes.filter((other) => other !== id));
      await metadata.append([{ type: "node_leaves", id }]);
    });
  }

  /** These nodes have no replica and no vote any more. From now on they are refused. */
  async forget(ids: readonly NodeId[]): Promise<void> {
    if (ids.length > 0) await this.#options.metadata.append(ids.map((id) => ({ type: "node_gone", id })));
  }

  /** All others are lost. This one stays, also if it was about to leave. */
  async keepOnly(id: NodeId): Promise<void> {
    const { metadata, member } = this.#options;
    await metadata.append([nodeRecord(member.founders.find((node) => node.id === id)!)]);
    await this.forget(this.ids.filter((other) => other !== id));
  }

  /** Gives an empty node its id. One that asks again, since it did not hear the answer, gets the same. */
  register({ directoryId, address }: JoiningNode): Promise<NodeRegistration> {
    return this.#mutex.run(async () => {
      const { metadata } = this.#options;
      await metadata.whenCurrent();
      const known = [...this.#nodes.values()].find((node) => node.directoryId === directoryId);
      const nodeId = known?.id ?? 1 + Math.max(...this.#nodes.keys(), ...this.#gone);
      if (known === undefined) {
        if (this.#nodes.size >= LIMITS.initialVotersMax) {
          const detail = `The cluster has ${this.#nodes.size} nodes, which is the limit: ${
            formatAddress(address)
          } cannot join`;
          throw new SentinelError("overloaded", detail);
        }
        await metadata.append([nodeRecord({ id: nodeId, address, directoryId })]);
      }
      return { nodeId, nodes: [...this.#nodes.values()] };
    });
  }
}

function nodeRecord({ id, address, directoryId }: InitialVoter): MetadataRecord {
  return { type: "node", id, address: formatAddress(address), directoryId };
}

function idOf(record: MetadataRecord): NodeId {
  const { id } = record;
  if (typeof id !== "number" || !Number.isSafeInteger(id)) throw damaged(record);
  return id;
}

function nodeOf(record: MetadataRecord): InitialVoter {
  const { address: text, directoryId } = record;
  const address = typeof text === "string" ? parseAddress(text) : null;
  if (address === null || typeof directoryId !== "string") throw damaged(record);
  return { id: idOf(record), address, directoryId };
}

function damaged({ type }: MetadataRecord): SentinelError {
  return new SentinelError("storage_error", `A ${type} record of the metadata log is not valid`);
}
