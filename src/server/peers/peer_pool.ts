import { featureLevelMismatch } from "../../base/feature_level.ts";
import { type Address, formatAddress } from "../../base/address.ts";
import { SentinelError } from "../../base/errors.ts";
import type { NodeId } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import type { JoiningNode, PeerAddress, PeerEvents, Peers, PendingCall } from "../../cluster/peers.ts";
import type { Cancel } from "../../platform/clock.ts";
import type { FrameStream } from "./frame_stream.ts";
import { failedCall } from "./rpc.ts";
import { type Greeting, type Hello, type Rejection, writeJoined } from "./peer_frames.ts";
import type { PeerDialing } from "./peer_network.ts";
import { PeerNode, type PeerNodeOptions } from "./peer_node.ts";

export interface PeerPoolOptions extends PeerDialing {
  readonly me: Greeting;
  readonly onRemoved: PeerNodeOptions["onRemoved"];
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

  /** Replaces the set of nodes to dial. Connections from `removed` nodes are rejected from now on. */
  setNodes(nodes: readonly PeerAddress[], removed: readonly NodeId[] = []): void {
    this.#removed = removed;
    const others = nodes.filter(({ id }) => id !== this.#options.me.nodeId);
    for (const [id, node] of [...this.#nodes]) {
      const address = others.find((other) => other.id === id)?.address;
      // An unlisted node that connected to us may be in the process of joining, so keep it.
      const isUnlisted = node.address === null || (this.#unlisted.has(id) && address === undefined);
      const stays = isUnlisted ? !removed.includes(id) : address !== undefined && isSame(node.address!, address);
      if (address !== undefined || !stays) this.#unlisted.delete(id);
      if (stays) continue;
      this.#nodes.delete(id);
      node.close("the node was removed or changed its address");
    }
    for (const { id, address } of others) {
      const node = this.#nodeOf(id);
      if (node.address === null) node.dial(address);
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
    if (clusterId === this.#options.me.clusterId && this.#removed.includes(nodeId)) {
      return { reason: `Node ${nodeId} was removed from cluster ${clusterId}`, isRemoved: true };
    }
    const reason = this.#validatePeer(hello) ?? this.#nodeOf(nodeId).accept(stream, hello, line);
    if (reason !== null) return { reason };
    // Our metadata may be stale or being rebuilt. If this peer is the controller, only it can update us, so dial it.
    const node = this.#nodeOf(nodeId);
    if (node.address === null && hello.address !== undefined) {
      this.#unlisted.add(nodeId);
      node.dial(hello.address);
    }
    return null;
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
    this.#cancelCheck();
    for (const node of this.#nodes.values()) node.close("this node is shutting down");
    this.#nodes.clear();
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
      this.#scheduleCheck();
    });
  }
}

const isSame = (one: Address, other: Address): boolean => formatAddress(one) === formatAddress(other);
