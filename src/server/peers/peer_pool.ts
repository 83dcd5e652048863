import { featureLevelMismatch } from "../../base/feature_level.ts";
import { type Address, isSameAddress } from "../../base/address.ts";
import { SentinelError } from "../../base/errors.ts";
import type { NodeId } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import type { JoiningNode, PeerAddress, PeerEvents, Peers, PendingCall } from "../../cluster/peers.ts";
import type { Cancel } from "../../platform/clock.ts";
import type { FrameStream } from "./frame_stream.ts";
import { failedCall } from "./rpc.ts";
import { duplicateReason, type Greeting, type Hello, type Rejection, writeJoined } from "./peer_frames.ts";
import type { PeerDialing } from "./peer_network.ts";
import { PeerNode, type PeerNodeOptions } from "./peer_node.ts";

export interface PeerPoolOptions extends PeerDialing {
  readonly me: Greeting;
  readonly onRemoved: PeerNodeOptions["onRemoved"];
  readonly onDuplicate: PeerNodeOptions["onDuplicate"];
  /** Called periodically. */
  readonly onCheck: () => void;
  readonly log: PeerNodeOptions["log"];
}

/** Manages the connections between this node and all other nodes of the cluster. */
export class PeerPool implements Peers {
  /** The feature level of the cluster. Peers that do not support it are rejected. */
  featureLevel = 0;
  readonly #options: PeerPoolOptions;
  readonly #nodes = new Map<NodeId, PeerNode>();
  /** Nodes that are dialed at the address in their `hello` until the metadata lists them. */
  readonly #unlisted = new Set<NodeId>();
  /** The addresses in the metadata, including this node's. */
  #registered: ReadonlyMap<NodeId, Address> = new Map();
  /** By node: a second process that is being rejected, and since when. */
  readonly #duplicates = new Map<NodeId, { readonly runId: string; readonly sinceMs: number }>();
  #isClosed = false;
  #removed: readonly NodeId[] = [];
  #events: PeerEvents | null = null;
  #cancelCheck: Cancel = () => {};

  constructor(options: PeerPoolOptions) {
    this.#options = options;
    this.#scheduleCheck();
  }

  begin(events: PeerEvents): void {
    this.#events = events;
    for (const node of [...this.#nodes.values()]) node.begin(events);
  }

  /** The nodes that have been removed from the cluster, oldest first. */
  get removed(): readonly NodeId[] {
    return this.#removed;
  }

  /** Replaces the set of nodes to dial. Connections from `removed` nodes are rejected from now on. */
  setNodes(nodes: readonly PeerAddress[], removed: readonly NodeId[] = []): void {
    if (this.#isClosed) return;
    const before = this.#registered;
    this.#removed = removed;
    this.#registered = new Map(nodes.map(({ id, address }) => [id, address]));
    for (const [id, node] of [...this.#nodes]) {
      // An unlisted node that connected to us may be in the process of joining, so keep it.
      const isJoining = (node.address === null || this.#unlisted.has(id)) && !removed.includes(id);
      if (this.#registered.has(id) || !isJoining) this.#unlisted.delete(id);
      if (this.#registered.has(id) || isJoining) continue;
      this.#nodes.delete(id);
      this.#duplicates.delete(id);
      node.close("the node was removed");
    }
    for (const { id, address } of nodes) {
      if (id === this.#options.me.nodeId) continue;
      const node = this.#nodeOf(id);
      if (node.address === null) node.dial(address);
      else if (!isSameAddress(address, before.get(id) ?? null)) this.suggestAddress(id, address);
    }
  }

  /** Adds a joining node to the cluster and returns the encoded response. Throws a `SentinelError` on failure. */
  async admit(joining: JoiningNode): Promise<Uint8Array> {
    if (this.#events === null) throw new SentinelError("not_leader", "the node is still starting");
    const { clusterId } = this.#options.me;
    return writeJoined({ clusterId, ...await this.#events.onJoin(joining) });
  }

  /** Takes ownership of an inbound connection and returns null, or returns a rejection. */
  accept(hello: Hello, stream: FrameStream): Rejection | null {
    const { clusterId, nodeId, line } = hello;
    if (this.#isClosed) return { reason: "the node is shutting down" };
    if (clusterId === this.#options.me.clusterId && this.#removed.includes(nodeId)) {
      return { reason: `Node ${nodeId} was removed from cluster ${clusterId}`, isRemoved: true };
    }
    const reason = this.#validatePeer(hello) ?? this.#nodeOf(nodeId).accept(stream, hello, line);
    if (reason !== null) return this.#rejectDuplicate(hello) ?? { reason };
    // Our metadata may be stale or being rebuilt. If this peer is the controller, only it can update us, so dial it.
    const node = this.#nodeOf(nodeId);
    if (node.address === null && hello.address !== undefined) {
      this.#unlisted.add(nodeId);
      node.dial(hello.address);
    } else if (hello.isAddressVerified === true && hello.address !== undefined) {
      this.suggestAddress(nodeId, hello.address);
    }
    return null;
  }

  /** Dials a node at the address where it was seen, unless it responds at its current one. */
  suggestAddress(id: NodeId, address: Address): void {
    const node = this.#nodes.get(id);
    if (node === undefined || node.address === null || node.isReached || isSameAddress(node.address, address)) return;
    node.dial(address);
  }

  /** Reconnects to all peers, so that they learn the address that reaches this node. */
  setOwnAddress(address: Address): void {
    const { me } = this.#options;
    const isKnown = isSameAddress(address, me.address ?? null) &&
      isSameAddress(address, this.registeredAddress(me.nodeId));
    Object.assign(me, { address: { ...address }, isAddressVerified: true });
    if (isKnown) return;
    for (const node of this.#nodes.values()) if (node.address !== null) node.dial(node.address);
  }

  registeredAddress(id: NodeId): Address | null {
    return this.#registered.get(id) ?? null;
  }

  verifiedAddress(id: NodeId): Address | null {
    const { me } = this.#options;
    const node = this.#nodes.get(id);
    const greeting = id === me.nodeId ? me : node?.greeting;
    const address = greeting?.isAddressVerified === true ? greeting.address ?? null : null;
    return id === me.nodeId || (node?.isReached === true && isSameAddress(node.address, address)) ? address : null;
  }

  /** Returns those of `addresses` at which an unreachable peer may be running. */
  unexplained(addresses: readonly Address[]): Address[] {
    const nodes = [...this.#nodes.values()];
    if (nodes.every((node) => node.isReached)) return [];
    const known = [
      this.#options.me.address ?? null,
      ...nodes.filter((node) => node.isReached).map((node) => node.address),
    ];
    return addresses.filter((address) => !known.some((other) => isSameAddress(address, other)));
  }

  get isDialedByPeer(): boolean {
    return [...this.#nodes.values()].some((node) => node.isDialingIn);
  }

  /** The handshakes of the peers that are up. */
  get greetings(): Greeting[] {
    return [...this.#nodes.values()].flatMap((node) => node.greeting ?? []);
  }

  /** The number of nodes in the metadata. */
  get nodeCount(): number {
    return this.#registered.size;
  }

  hasCapacity(to: NodeId): boolean {
    return this.#nodes.get(to)?.hasCapacity ?? false;
  }

  send(to: NodeId, frame: readonly Uint8Array[], onSent?: () => void): void {
    this.#nodes.get(to)?.send(frame, onSent);
  }

  call(to: NodeId, request: Uint8Array, timeoutMs: number): PendingCall {
    return this.#nodes.get(to)?.call(request, timeoutMs) ?? failedCall(`Node ${to} is not known`);
  }

  isUp(node: NodeId): boolean {
    return node === this.#options.me.nodeId || (this.#nodes.get(node)?.isUp ?? false);
  }

  featureLevelOf(node: NodeId): number | null {
    const { me } = this.#options;
    return node === me.nodeId ? me.featureLevel ?? 0 : this.#nodes.get(node)?.featureLevel ?? null;
  }

  close(): void {
    this.#isClosed = true;
    this.#cancelCheck();
    for (const node of this.#nodes.values()) node.close("this node is shutting down");
    this.#nodes.clear();
  }

  /**
   * Tells a second process of a node to exit, once it is certain that the first is alive at the registered address. A
   * node with stale metadata cannot know that address.
   */
  #rejectDuplicate({ nodeId, directoryId, runId, address, isAddressVerified }: Hello): Rejection | null {
    const [node, registered] = [this.#nodes.get(nodeId), this.registeredAddress(nodeId)];
    const first = node?.isReached === true && isSameAddress(node.address, registered) ? node.greeting : null;
    if (first?.directoryId !== directoryId || first.runId === runId) return null;
    if (isAddressVerified === true && isSameAddress(address ?? null, registered)) return null;
    const nowMs = this.#options.time.now();
    if (this.#duplicates.get(nodeId)?.runId !== runId) this.#duplicates.set(nodeId, { runId, sinceMs: nowMs });
    const isCertain = nowMs - this.#duplicates.get(nodeId)!.sinceMs >= LIMITS.duplicateNodeMs &&
      this.#events?.isMetadataCurrent?.() === true;
    return isCertain ? { reason: duplicateReason(nodeId, registered!), isDuplicate: true } : null;
  }

  #nodeOf(id: NodeId): PeerNode {
    const known = this.#nodes.get(id);
    if (known !== undefined) return known;
    const node = new PeerNode({ ...this.#options, id, validatePeer: (other) => this.#validatePeer(other) });
    this.#nodes.set(id, node);
    if (this.#events !== null) node.begin(this.#events);
    return node;
  }

  /** Returns the reason to reject a peer, or null. Both nodes log it, so it must make sense on either side. */
  #validatePeer(other: Greeting): string | null {
    const { me } = this.#options;
    if (other.clusterId !== me.clusterId) {
      return `node ${me.nodeId} is in cluster ${me.clusterId}, node ${other.nodeId} in cluster ${other.clusterId}: ` +
        "one of them needs another data directory";
    }
    if (other.runId === me.runId) return "this address belongs to the node itself";
    if (other.nodeId !== me.nodeId && other.directoryId !== me.directoryId) {
      return featureLevelMismatch(`node ${other.nodeId}`, other.featureLevel ?? 0, this.featureLevel);
    }
    return `two processes run as node ${me.nodeId}: the data directory was copied`;
  }

  #scheduleCheck(): void {
    this.#cancelCheck = this.#options.clock.after(LIMITS.peerPingMs, () => {
      for (const node of [...this.#nodes.values()]) node.check();
      this.#options.onCheck();
      this.#scheduleCheck();
    });
  }
}
