/** The interfaces through which a broker communicates with the other nodes of its cluster. */
import type { Address } from "../base/address.ts";
import type { NodeId } from "../base/ids.ts";
import type { RefCount } from "../bytes/ref_count.ts";
import type { DataDirectory, InitialVoter } from "../storage/data_directory.ts";
import type { PartitionLog } from "../storage/partition_log.ts";

/** An in-flight RPC. */
export interface PendingCall {
  /**
   * The encoded response, which may be an error response from the peer. Fails with `RpcError` if no response arrives.
   */
  readonly result: Promise<Uint8Array>;
  /** Tells the peer that the caller has stopped waiting, so that it responds immediately with what it has. */
  cancel(): void;
}

export interface Peers {
  /** Whether the connection to this node has capacity for more records. */
  hasCapacity(to: NodeId): boolean;
  /**
   * Sends a Raft frame, which may be lost, delayed or duplicated. `onSent` is called when the frame's memory can be
   * reused; it may never be called. A frame is lost only with its connection, and `onConnected` follows. It is queued
   * even without capacity, so the caller must check `hasCapacity` before it sends records.
   */
  send(to: NodeId, frame: readonly Uint8Array[], onSent?: () => void): void;
  call(to: NodeId, request: Uint8Array, timeoutMs: number): PendingCall;
  /** Whether anything was received from the node in the last few seconds. Always true for this node. */
  isUp(node: NodeId): boolean;
  /** The highest feature level that the node's running process supports, or null if it is not connected. */
  featureLevelOf(node: NodeId): number | null;
  /** The peer address that the node has announced and at which it responds, or null if there is none. */
  verifiedAddress?(node: NodeId): Address | null;
}

/** An empty node that requests to join the cluster. */
export interface JoiningNode {
  readonly directoryId: string;
  /** The node's peer address. */
  readonly address: Address;
  /** The highest feature level that the node supports. Absent means 0. */
  readonly featureLevel?: number | undefined;
}

/** Handlers for traffic from other nodes. */
export interface PeerEvents {
  /** Registers a joining node and returns its id and the current nodes. Fails with a `SentinelError`. */
  onJoin(joiningNode: JoiningNode): Promise<{ readonly nodeId: NodeId; readonly nodes: readonly InitialVoter[] }>;
  /** If `refCount` is given, the frame's memory is reused after the call unless the handler retains it. */
  onFrame(from: NodeId, frame: Uint8Array, refCount?: RefCount | null): void;
  /** Handles an RPC request. `cancel` is called when the peer stops waiting. Never fails. */
  onCall(from: NodeId, request: Uint8Array): PendingCall;
  /** Whether this node's metadata has caught up with a controller since it started. */
  isMetadataCurrent?(): boolean;
  /** The node has become reachable. */
  onConnected(node: NodeId): void;
  /** The node's process has exited: its connections have closed, and new ones are refused. */
  onStopped(node: NodeId): void;
}

/** No response was received from the peer. */
export class RpcError extends Error {
  override readonly name = "RpcError";
  /** True if the request may have reached the peer, so it may have been executed or may still be. */
  readonly wasSent: boolean;

  constructor(detail: string, wasSent: boolean) {
    super(detail);
    this.wasSent = wasSent;
  }
}

/** A node's id and peer address. */
export interface PeerAddress {
  readonly id: NodeId;
  readonly address: Address;
}

/** A broker's identity in its cluster, and its way to reach the other nodes. */
export interface ClusterNode {
  /** The locked data directory, which holds the cluster id and this node's id. */
  readonly directory: DataDirectory;
  /**
   * The nodes that bootstrapped the cluster: the initial voters of the metadata log. On a node that joined later, the
   * cluster's nodes at that time, including itself.
   */
  readonly initialVoters: readonly InitialVoter[];
  readonly peers: Peers;
  /** Set by `sentinel cluster recover`, which opens the directory without peers. */
  readonly isRecovering?: boolean;
  /** Set only during unsafe recovery. Returns whether this node's replica becomes the sole voter of the group. */
  readonly becomesSoleVoter?: (group: string) => boolean;
  /** Set only during unsafe recovery. Called with each log before Raft can append to it. */
  readonly onLogOpened?: (group: string, log: PartitionLog) => void;
  /** Starts delivering to `events`. Frames received earlier were dropped; earlier RPC requests were queued. */
  begin(events: PeerEvents): void;
  /** Updates the peer addresses and removed nodes from the metadata. The initial voters are known without this call. */
  setNodes(nodes: readonly PeerAddress[], removed?: readonly NodeId[]): void;
  /** Rejects peers that do not support the cluster's feature level from now on. */
  setFeatureLevel?(level: number): void;
  /** Problems with this node's address or settings, as sentences for an operator. */
  notReadyReasons?(): readonly string[];
  /** Closes all connections. */
  close(): Promise<void>;
}
