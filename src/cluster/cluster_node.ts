import type { Address } from "../base/address.ts";
import type { NodeId } from "../base/ids.ts";
import type { DataDirectory, Founder } from "../storage/data_directory.ts";
import type { PeerEvents, Peers } from "./peers.ts";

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
  readonly founders: readonly Founder[];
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
