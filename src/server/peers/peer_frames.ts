/**
 * The protocol of the peer port. It uses native frames with its own frame types.
 *
 * A connection starts with `who`, `join` or `hello`. The first two get one response, and the connection is closed.
 * `hello` gets either `welcome`, which keeps the connection open, or `reject` with a reason. After that, the dialing
 * node sends pings and either Raft frames or RPC requests and cancellations. The accepting node sends `begun` when it
 * is ready for Raft frames, and responds to pings and requests.
 */
import { z } from "zod";
import { type Address, formatAddress } from "../../base/address.ts";
import type { NodeId } from "../../base/ids.ts";
import type { InitialVoter } from "../../storage/data_directory.ts";
import { expected, integer, text } from "../../protocols/native/wire/fields.ts";
import { type Payload, writePayload } from "../../protocols/native/wire/payload.ts";
import { LIMITS } from "../../base/limits.ts";

/** Frame types. The numbers are part of the wire format, so only append. */
export const PEER_FRAMES = {
  who: 1,
  identity: 2,
  hello: 3,
  welcome: 4,
  reject: 5,
  ping: 6,
  pong: 7,
  raft: 8,
  request: 9,
  response: 10,
  /** The request failed without a response. The payload is the reason, as text. */
  failure: 11,
  /** The caller is no longer waiting for the response. */
  cancel: 12,
  /** The node is now ready to receive Raft frames. */
  begun: 13,
  /** An empty node requests to join. The response is `joined` or `reject`, and then the connection is closed. */
  join: 14,
  joined: 15,
} as const;

/** The version of the handshake itself. Additions to the protocol use feature levels instead. */
const PROTOCOL_VERSION = 1;
const INT32_MAX = 2_147_483_647;

const version = z.literal(PROTOCOL_VERSION, {
  error: ({ input }) =>
    `protocol version ${String(input)} is not ${PROTOCOL_VERSION}: all nodes must run the same version of Sentinel`,
});
const id = text.min(1, { error: "is empty" }).max(100, { error: "is longer than 100 characters" });
const nodeId = integer(0, INT32_MAX);

const featureLevel = integer(0, INT32_MAX);
const address = z.object({ host: text, port: integer(0, 65_535) });

const greeting = z.lazy(() =>
  z.object({
    version,
    clusterId: id,
    nodeId,
    directoryId: id,
    /** Random for each process. Distinguishes a node from one that runs on a copy of its data directory. */
    runId: id,
    /** The sender's peer address, for a node whose metadata does not list it yet. Older versions omit and ignore it. */
    address: address.optional(),
    /** True if the sender has checked that `address` reaches it. Peers then prefer it to the registered address. */
    isAddressVerified: z.boolean().optional(),
    /** The flags that should be equal on all nodes, by name, and the sender's `--allow-mismatch`. */
    settings: z.record(z.string(), text).optional(),
    allowedMismatches: z.array(text).optional(),
    /** The highest feature level that the sender supports. Absent means 0. */
    featureLevel: featureLevel.optional(),
  })
);

export const helloMessage = z.lazy(() =>
  greeting.unwrap().extend({
    /** The purpose of the connection: Raft frames or RPCs. */
    line: z.enum(["raft", "calls"], { error: expected('"raft" or "calls"') }),
  })
);

export const welcomeMessage = greeting;

export const rejectionMessage = z.lazy(() =>
  z.object({
    reason: text,
    /** True if the sender of the `hello` has been removed from the cluster. */
    isRemoved: z.boolean().optional(),
    /** True if the sender of the `hello` runs on a copy of a running node's data directory. */
    isDuplicate: z.boolean().optional(),
  })
);

const initialVoter = z.lazy(() =>
  z.object({
    id: nodeId,
    address,
    directoryId: id,
  })
);

export const identityMessage = z.lazy(() =>
  z.object({
    version,
    directoryId: id,
    runId: id,
    list: text,
    removed: z.array(nodeId).optional(),
    nodeId: nodeId.optional(),
    founding: z.object({
      clusterId: id,
      founders: z.array(initialVoter, { error: expected("a list of nodes") })
        .max(LIMITS.clusterNodesMax, { error: `has more than ${LIMITS.clusterNodesMax} entries` }),
    }).nullable(),
  })
);

export const joinMessage = z.object({ version, directoryId: id, address, featureLevel: featureLevel.optional() });

export const joinedMessage = z.object({ version, clusterId: id, nodeId, nodes: z.array(initialVoter) });

/** Identifies a process, its node and its cluster in the handshake. */
export type Greeting = Omit<z.output<typeof greeting>, "version">;
export type Rejection = z.output<typeof rejectionMessage>;
export type Hello = z.output<typeof helloMessage>;
export type ConnectionKind = Hello["line"];

/** The ID and initial voters of a cluster. */
export interface BootstrapInfo {
  readonly clusterId: string;
  /** Empty if this node joined later, or is a standalone broker that is about to become a cluster. */
  readonly founders: readonly InitialVoter[];
}

/** A node's response to a bootstrap probe (`who`). */
export interface NodeIdentity {
  readonly directoryId: string;
  /** Random for each process. */
  readonly runId: string;
  /** The addresses of `--cluster`, in order and separated by commas. */
  readonly list: string;
  /** Null if the node is not in a cluster yet. */
  readonly founding: BootstrapInfo | null;
  /** Absent until the node accepts peers, and in older versions. */
  readonly nodeId?: NodeId | undefined;
  /** The nodes that were most recently removed from the cluster. */
  readonly removed?: NodeId[] | undefined;
}

/** The result of probing one address: the node's identity, or the reason for the failure. */
export type ProbeResult = NodeIdentity | { readonly error: string };

/** The message with which a process exits if it runs on a copy of the data directory of the node at `address`. */
export function duplicateReason(node: NodeId, address: Address): string {
  return `Node ${node} is already running at its registered address ${formatAddress(address)}, so this data ` +
    "directory is a copy. To add a node, start it with an empty directory";
}

export function writeMessage(message: Payload): Uint8Array {
  return writePayload({ version: PROTOCOL_VERSION, ...message });
}

const plainVoter = (voter: InitialVoter) => ({ ...voter, address: { ...voter.address } });

/** The response to a successful join request. */
export interface Joined {
  readonly clusterId: string;
  readonly nodeId: NodeId;
  readonly nodes: readonly InitialVoter[];
}

export function writeJoined({ nodes, ...rest }: Joined): Uint8Array {
  return writeMessage({ ...rest, nodes: nodes.map(plainVoter) });
}

export function writeIdentity({ founding, ...identity }: NodeIdentity): Uint8Array {
  if (founding === null) return writeMessage({ ...identity, founding });
  const founders = founding.founders.map(plainVoter);
  return writeMessage({ ...identity, founding: { clusterId: founding.clusterId, founders } });
}
