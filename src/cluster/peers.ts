/** The other nodes of the cluster, as the parts of a broker reach them. */
import type { Address } from "../base/address.ts";
import type { NodeId } from "../base/ids.ts";
import type { RefCount } from "../bytes/ref_count.ts";
import type { DataDirectory, InitialVoter } from "../storage/data_directory.ts";

/** A question to another node. */
export interface PendingCall {
  /**
   * The answer. Fails with `RpcError` when there is none. A refusal by the other node is an answer too. The caller
   * decodes it.
   */
  readonly result: Promise<Uint8Array>;
  /** The caller waits no longer: the other node should answer now, with what it has. */
  cancel(): void;
}

export interface Peers {
  /** Whether records should be read for this node now: little waits for its connection. */
  hasCapacity(to: NodeId): boolean;
  /** Sends one of Raft's frames. It may be lost, late or doubled. `onSent`: its memory is free; maybe never called. */
  send(to: NodeId, frame: readonly Uint8Array[], onSent?: () => void): void;
  call(to: NodeId, request: Uint8Array, timeoutMs: number): PendingCall;
  /** Whether something has come from this node in the last seconds; always true of this node itself. */
  isUp(node: NodeId): boolean;
}

/** An empty node that wants to be in the cluster. */
export interface JoiningNode {
  readonly directoryId: string;
  /** Where other nodes reach it. */
  readonly address: Address;
}

/** What comes from other nodes. */
export interface PeerEvents {
  /** Makes a newcomer a node of the cluster; says which one, and who is there. Fails with a `SentinelError`. */
  onJoin(newcomer: JoiningNode): Promise<{ readonly nodeId: NodeId; readonly nodes: readonly InitialVoter[] }>;
  /** With a lease, the frame's memory is used again after the call, unless somebody holds it. */
  onFrame(from: NodeId, frame: Uint8Array, lease?: RefCount | null): void;
  /** Answers a question. `cancel` is called when the other node waits no longer. Never fails. */
  onCall(from: NodeId, request: Uint8Array): PendingCall;
  /** The node can be reached now. */
  onConnected(node: NodeId): void;
  /** The process on that node has ended: its connections have closed, and new ones are refused. */
  onStopped(node: NodeId): void;
}

/** No answer has come from the other node. */
export class RpcError extends Error {
  override readonly name = "RpcError";
  /** The call may have arrived: it may be done already, or be done later. */
  readonly wasSent: boolean;

  constructor(detail: string, wasSent: boolean) {
    super(detail);
    this.wasSent = wasSent;
  }
}

/** A node of the cluster, as other nodes reach it. */
export interface PeerAddress {
  readonly id: NodeId;
  readonly address: Address;
}

/** A broker's identity in its cluster, and its way to reach the other nodes. */
export interface ClusterNode {
  /** Locked, and of this cluster: it says the cluster's id and this node's. */
  readonly directory: DataDirectory;
  /**
   * The nodes that founded the cluster: the first voters of the metadata log. Of a node that came later, those that were in
   * it then, this one too.
   */
  readonly founders: readonly InitialVoter[];
  readonly peers: Peers;
  /** Set by `sentinel cluster recover`, which opens the directory without peers. */
  readonly isRecovering?: boolean;
  /** Only in a recovery: whether this node's replica becomes the only voter of a group that has these voters. Not safe. */
  readonly goesOnAlone?: (voters: readonly NodeId[]) => boolean;
  /** From now on `events` hears what comes. Frames that came before are lost, questions have waited. */
  begin(events: PeerEvents): void;
  /** Where the other nodes are, and who was removed, as the metadata say. The founders are known before. */
  setNodes(nodes: readonly PeerAddress[], gone?: readonly NodeId[]): void;
  /** Closes all connections. */
  close(): Promise<void>;
}
