/**
 * The cluster's nodes according to the metadata log: the initial voters, adjusted for nodes that have joined or left
 * since. `NodeController` decides which of them vote on the metadata log.
 */
import { formatAddress, isSameAddress, parseAddress } from "../base/address.ts";
import { SentinelError } from "../base/errors.ts";
import { type Feature, featureLevelMismatch } from "../base/feature_level.ts";
import type { NodeId } from "../base/ids.ts";
import { LIMITS } from "../base/limits.ts";
import type { ClusterMember } from "../cluster/cluster_member.ts";
import { FeatureLevels } from "./feature_levels.ts";
import type { MetadataLog, MetadataRecord } from "./metadata_log.ts";
import { NodeRacks } from "./node_racks.ts";
import { NodeReplacements, replacementRecord } from "./node_replacements.ts";
import { ReassignmentThrottle } from "./reassignment_throttle.ts";
import type { JoiningNode } from "../cluster/peers.ts";
import type { InitialVoter } from "../storage/data_directory.ts";
import { Mutex } from "../base/async.ts";

export interface NodeRegistryOptions {
  readonly member: ClusterMember;
  readonly metadata: MetadataLog;
  /** The highest feature level that this node supports. */
  readonly featureLevelMax: number;
  readonly log?: ((level: "info" | "warn", message: string) => void) | undefined;
}

/** The id assigned to a joining node, and the current nodes of the cluster. */
export interface NodeRegistration {
  readonly nodeId: NodeId;
  readonly nodes: readonly InitialVoter[];
}

export class NodeRegistry {
  /** Called after the set of nodes has changed. Must not throw. */
  onChange: () => void = () => {};
  readonly racks: NodeRacks;
  readonly throttle: ReassignmentThrottle;
  readonly replacements = new NodeReplacements();
  readonly #options: NodeRegistryOptions;
  readonly #nodes: Map<NodeId, InitialVoter>;
  /** Ids of nodes that were removed: they are never reused. */
  readonly #removed = new Set<NodeId>();
  /** Nodes that will be removed once they have no replicas and no vote. */
  readonly #leaving = new Set<NodeId>();
  /** Nodes that were declared lost. They are rejected like removed nodes, but may still have replicas and a vote. */
  readonly #fenced = new Set<NodeId>();
  readonly #mutex = new Mutex();
  readonly #levels: FeatureLevels;
  /** True from the start of a snapshot until its first node record. */
  #isResetPending = false;
  #isChanged = false;
  #hasAppliedJoin: boolean;

  constructor(options: NodeRegistryOptions) {
    this.#options = options;
    this.#hasAppliedJoin = !options.member.hasJoined;
    this.racks = new NodeRacks(options);
    this.throttle = new ReassignmentThrottle(options.metadata);
    this.#levels = new FeatureLevels({ ...options, supported: options.featureLevelMax });
    this.#nodes = new Map(options.member.initialVoters.map((initialVoter) => [initialVoter.id, initialVoter]));
  }

  /** The ids of all nodes, including leaving ones. */
  get ids(): NodeId[] {
    return [...this.#nodes.keys()];
  }

  find(id: NodeId): InitialVoter | undefined {
    return this.#nodes.get(id);
  }

  get leaving(): NodeId[] {
    return [...this.#leaving];
  }

  isFenced(id: NodeId): boolean {
    return this.#fenced.has(id);
  }

  /**
   * Empty nodes that have not started to replace their predecessor. They get no replicas and no vote, because the empty
   * directory may only mean that a volume is not mounted.
   */
  get standby(): NodeId[] {
    return this.#standbyIf(this.leaving);
  }

  #standbyIf(leaving: readonly NodeId[]): NodeId[] {
    return this.ids.flatMap((id) => leaving.includes(id) ? [] : this.replacements.successorOf(id) ?? []);
  }

  /** The nodes that could hold replicas if node `id` were leaving. */
  remainingWithout(id: NodeId): NodeId[] {
    const leaving = [...this.leaving, id];
    const excluded = [...leaving, ...this.#standbyIf(leaving)];
    return this.ids.filter((other) => !excluded.includes(other));
  }

  /** False until this node has applied the record of its own join, and thereby knows whether it has a predecessor. */
  get hasAppliedJoin(): boolean {
    return this.#hasAppliedJoin;
  }

  /** On the controller, raises the feature level if every node supports a higher one. */
  raiseFeatureLevel(): Promise<void> {
    // The mutex keeps an older node from joining between the check and the commit.
    return this.#mutex.run(async () => {
      await this.#options.metadata.whenCurrent();
      await this.#levels.raise(this.ids);
    });
  }

  /** On the controller, commits the addresses of the nodes that have moved. */
  storeAddresses(): Promise<void> {
    return this.#mutex.run(async () => {
      const { metadata, member } = this.#options;
      await metadata.whenCurrent();
      if (!member.isEnabled("addressChanges")) return;
      const records = [...this.#nodes.values()].flatMap((node) => {
        const address = member.peers.verifiedAddress?.(node.id) ?? node.address;
        return isSameAddress(address, node.address)
          ? []
          : [{ ...nodeRecord({ ...node, address }), type: "node_address" }];
      });
      if (records.length > 0) await metadata.append(records);
    });
  }

  /** Throws `invalid_request` unless the feature is enabled. `action` completes the sentence "Cannot …". */
  requireFeature(feature: Feature, action: string): void {
    const reason = this.#levels.whyDisabled(feature, this.ids);
    if (reason !== null) throw new SentinelError("invalid_request", `Cannot ${action}: ${reason}`);
  }

  /** Applies a metadata record. Returns false if other tables must also see the record. */
  apply(record: MetadataRecord): boolean {
    if (record.type === "snapshot") this.#isResetPending = true;
    if (this.#levels.apply(record) || this.racks.apply(record) || this.throttle.apply(record)) return true;
    if (this.replacements.apply(record)) return this.#isChanged = true;
    if (!this.validate(record)) return false;
    // Clear lazily, because a cluster whose membership never changed has no node records.
    if (this.#isResetPending) {
      this.#nodes.clear();
      this.#leaving.clear();
      this.#removed.clear();
      this.#fenced.clear();
    }
    this.#isResetPending = false;
    this.#isChanged = true;
    const id = idOf(record);
    if (record.type === "node_address") {
      if (this.#nodes.has(id)) this.#nodes.set(id, { ...this.#nodes.get(id)!, address: nodeOf(record).address });
    } else if (record.type === "node_leaves") this.#leaving.add(id);
    else if (record.type === "node_fenced") this.#fenced.add(id);
    else if (record.type === "node_unfenced") this.#fenced.delete(id);
    else if (record.type === "node_gone") {
      this.#fenced.delete(id);
      this.#leaving.delete(id);
      this.#nodes.delete(id);
      this.#removed.add(id);
    } else {
      this.#leaving.delete(id);
      this.#removed.delete(id);
      this.#nodes.set(id, nodeOf(record));
      this.#hasAppliedJoin ||= id === this.#options.member.node;
    }
    return true;
  }

  /** Throws if `apply` would, without changing anything. Returns false for records of other tables. */
  validate(record: MetadataRecord): boolean {
    if (record.type === "node" || record.type === "node_address") nodeOf(record);
    else if (["node_leaves", "node_gone", "node_fenced", "node_unfenced"].includes(record.type)) idOf(record);
    else return [this.#levels, this.racks, this.throttle, this.replacements].some((table) => table.validate(record));
    return true;
  }

  /** Returns the node records for a snapshot. */
  snapshot(): MetadataRecord[] {
    return [
      ...this.#levels.snapshot(),
      ...this.racks.snapshot(),
      ...this.throttle.snapshot(),
      ...[...this.#nodes.values()].map(nodeRecord),
      ...this.leaving.map((id) => ({ type: "node_leaves", id })),
      ...[...this.#fenced].map((id) => ({ type: "node_fenced", id })),
      ...[...this.#removed].map((id) => ({ type: "node_gone", id })),
      ...this.replacements.snapshot(),
    ];
  }

  /** Called after records were applied. Updates the peer connections if the set of nodes has changed. */
  follow(): void {
    // The snapshot of a standalone broker has no node records.
    this.#isResetPending = false;
    if (!this.#isChanged) return;
    this.#isChanged = false;
    const { leaving, standby } = this;
    this.#options.member.successors = this.ids.flatMap((id) => this.replacements.successorOf(id) ?? []);
    this.#options.member.setNodes([...this.#nodes.values()], leaving, [...this.#removed], standby, [...this.#fenced]);
    this.onChange();
  }

  /**
   * Marks a node as leaving, unless it is already leaving or removed. `check` receives the remaining nodes and can
   * throw to reject the removal.
   */
  leave(id: NodeId, check: (remaining: readonly NodeId[]) => void): Promise<void> {
    return this.#change(async () => {
      if (this.#leaving.has(id) || this.#removed.has(id)) return;
      this.#mustGet(id);
      check(this.remainingWithout(id));
      await this.#options.metadata.append([{ type: "node_leaves", id }]);
      const successor = this.replacements.successorOf(id);
      const action = successor === null ? `Removing node ${id}` : `Replacing node ${id} with node ${successor}`;
      this.#options.log?.("info", `${action}: its replicas are being reassigned`);
    });
  }

  /** Rejects a node that is down from now on. Does nothing if it is already fenced or removed. */
  fence(id: NodeId): Promise<void> {
    return this.#change(async () => {
      if (this.#fenced.has(id) || this.#removed.has(id)) return;
      const { member, metadata, log } = this.#options;
      this.#mustGet(id);
      this.requireFeature("nodeFencing", `fence node ${id}`);
      if (member.view.isUp(id)) {
        const detail = `Node ${id} cannot be fenced because it is up. To remove it, run: sentinel cluster remove ${id}`;
        throw new SentinelError("invalid_parameter", detail);
      }
      await metadata.append([{ type: "node_fenced", id }]);
      log?.("warn", `Node ${id} was fenced: its data directory can no longer rejoin the cluster`);
    });
  }

  /** Cancels the removal of a node. Does nothing if the node is not leaving. */
  stay(id: NodeId): Promise<void> {
    return this.#change(async () => {
      const node = this.#mustGet(id);
      if (!this.#leaving.has(id)) return;
      const successor = this.replacements.successorOf(id);
      if (successor !== null) {
        const detail = `The removal of node ${id} cannot be cancelled, because node ${successor} has taken over its ` +
          `address. To keep node ${id}, stop node ${successor} and start node ${id} with its data directory`;
        throw new SentinelError("invalid_parameter", detail);
      }
      await this.#options.metadata.append([nodeRecord(node)]);
      this.#options.log?.("info", `The removal of node ${id} was cancelled`);
    });
  }

  /** Node `id` is back with its data before it was replaced. It stays, and its successor leaves instead. */
  abandonReplacement(id: NodeId, successor: NodeId): Promise<void> {
    return this.#change(async () => {
      if (this.replacements.successorOf(id) !== successor) return;
      // Every node that has taken over from `id` leaves, and `id` is not ready until its replicas have moved back. It
      // must never be linked to a node that stays, because that would put it on standby.
      const others = this.replacements.predecessorsOf(successor).filter((each) => each !== id);
      const leaves = [successor, ...others.filter((each) => this.#leaving.has(id) && each > id)];
      const drains = (each: NodeId): boolean => leaves.includes(each) || this.#leaving.has(each);
      await this.#options.metadata.append([
        nodeRecord(this.#mustGet(id)),
        replacementRecord(id, null),
        ...leaves.map((each) => ({ type: "node_leaves", id: each })),
        ...others.map((each) => replacementRecord(each, drains(each) ? id : null)),
        ...this.standby.includes(successor) ? [] : [replacementRecord(successor, id)],
      ]);
      this.#options.log?.(
        "info",
        `Node ${id} is back with its data. Removing node ${successor}, which had its address`,
      );
    });
  }

  /** Makes a standby an ordinary node if its predecessor has moved to another address. */
  unlinkMoved(): Promise<void> {
    return this.#change(async () => {
      const moved = this.ids.filter((id) => {
        const successor = this.#nodes.get(this.replacements.successorOf(id) ?? id)!;
        return !this.#leaving.has(id) && !this.#idsAt(successor.address).includes(id);
      });
      if (moved.length > 0) await this.#options.metadata.append(moved.map((id) => replacementRecord(id, null)));
    });
  }

  /**
   * Permanently removes the leaving nodes that no longer have a replica or a vote. Their connections are rejected from
   * then on.
   */
  completeRemovals(isDrained: (id: NodeId) => boolean): Promise<void> {
    return this.#change(() => this.#forget(this.leaving.filter(isDrained)));
  }

  async #forget(ids: readonly NodeId[]): Promise<void> {
    if (ids.length === 0) return;
    const lines = ids.map((id) => {
      const successor = this.replacements.successorOf(id);
      return `Node ${id} was removed from the cluster${successor === null ? "" : ` and replaced by node ${successor}`}`;
    });
    await this.#options.metadata.append(ids.map((id) => ({ type: "node_gone", id })));
    for (const line of lines) this.#options.log?.("info", line);
  }

  /** Removes all other nodes after they were lost. The survivors become ordinary nodes, whatever their state was. */
  async keepOnly(survivors: readonly InitialVoter[]): Promise<void> {
    const replaced = this.ids.filter((id) => this.replacements.successorOf(id) !== null);
    await this.#options.metadata.append([
      ...survivors.map(nodeRecord),
      ...replaced.map((id) => replacementRecord(id, null)),
      ...survivors.filter(({ id }) => this.#fenced.has(id)).map(({ id }) => ({ type: "node_unfenced", id })),
    ]);
    await this.#forget(this.ids.filter((id) => survivors.every((survivor) => survivor.id !== id)));
  }

  /** Assigns an id to a joining node. Idempotent: a node that retries after a lost response receives the same id. */
  register({ directoryId, address, featureLevel = 0 }: JoiningNode): Promise<NodeRegistration> {
    return this.#mutex.run(async () => {
      const { metadata, member } = this.#options;
      await metadata.whenCurrent();
      const mismatch = featureLevelMismatch(formatAddress(address), featureLevel, member.featureLevel);
      if (mismatch !== null) throw new SentinelError("unsupported_version", mismatch);
      const known = [...this.#nodes.values()].find((node) => node.directoryId === directoryId);
      const nodeId = known?.id ?? 1 + Math.max(...this.#nodes.keys(), ...this.#removed);
      if (known === undefined) {
        await this.#add({ id: nodeId, address, directoryId });
      }
      return { nodeId, nodes: [...this.#nodes.values()] };
    });
  }

  async #add(node: InitialVoter): Promise<void> {
    const { metadata, member, log } = this.#options;
    const address = formatAddress(node.address);
    const predecessors = member.isEnabled("nodeReplacement") ? this.#idsAt(node.address) : [];
    // A full cluster must still be able to replace a node.
    if (predecessors.length === 0) this.#assertRoomFor(address);
    const { standby } = this;
    await metadata.append([
      nodeRecord(node),
      ...predecessors.map((id) => replacementRecord(id, node.id)),
      // An earlier empty node that is still on standby has nothing worth waiting for.
      ...predecessors.filter((id) => standby.includes(id)).map((id) => ({ type: "node_leaves", id })),
    ]);
    if (predecessors.length === 0) return log?.("info", `Node ${node.id} (${address}) joined the cluster`);
    const detail = `with an empty data directory at the address of node ${predecessors.join(" and node ")}`;
    log?.("warn", `Node ${node.id} (${address}) joined the cluster ${detail}. Check that its volume is mounted`);
  }

  #idsAt(address: InitialVoter["address"]): NodeId[] {
    return this.ids.filter((id) => formatAddress(this.#nodes.get(id)!.address) === formatAddress(address));
  }

  /** Runs a change on the controller, after all earlier changes have been applied. */
  #change(work: () => Promise<void>): Promise<void> {
    return this.#mutex.run(async () => {
      await this.#options.metadata.whenCurrent();
      await work();
    });
  }

  #mustGet(id: NodeId): InitialVoter {
    const node = this.#nodes.get(id);
    if (node !== undefined) return node;
    const state = this.#removed.has(id) ? "has been removed" : "does not exist";
    throw new SentinelError("invalid_parameter", `Node ${id} ${state}. The cluster has nodes ${this.ids.join(", ")}`);
  }

  #assertRoomFor(address: string): void {
    const { size } = this.#nodes;
    if (size >= LIMITS.votersMax) this.requireFeature("metadataObservers", `add ${address} to ${size} nodes`);
    if (size < LIMITS.clusterNodesMax) return;
    const detail = `The cluster has ${size} nodes, which is the limit. Remove a node so that ${address} can join`;
    throw new SentinelError("overloaded", detail);
  }
}

function nodeRecord({ id, address, directoryId }: InitialVoter): MetadataRecord {
  return { type: "node", id, address: formatAddress(address), directoryId };
}

function idOf(record: MetadataRecord): NodeId {
  const { id } = record;
  if (typeof id !== "number" || !Number.isSafeInteger(id)) throw invalidRecordError(record);
  return id;
}

function nodeOf(record: MetadataRecord): InitialVoter {
  const { address: text, directoryId } = record;
  const address = typeof text === "string" ? parseAddress(text) : null;
  if (address === null || typeof directoryId !== "string") throw invalidRecordError(record);
  return { id: idOf(record), address, directoryId };
}

function invalidRecordError({ type }: MetadataRecord): SentinelError {
  return new SentinelError("storage_error", `Invalid ${type} record in the metadata log`);
}
