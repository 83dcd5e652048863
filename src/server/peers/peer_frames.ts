/**
 * What nodes say to each other on their peer ports: native frames, with types of their own.
 *
 * The first frame of a connection is `who`, `join` or `hello`. The first two are answered, and the connection ends. `hello`
 * is answered with `welcome`, and the connection is kept, or with `refusal` and the reason. From then on the node that
 * has dialled sends Raft's frames, or questions and their cancels, and pings. The other one says when it has `begun` to
 * take Raft's frames, and answers.
 */
import { z } from "zod";
import type { NodeId } from "../../base/ids.ts";
import type { InitialVoter } from "../../storage/data_directory.ts";
import { integer, text, wrong } from "../../protocols/native/wire/fields.ts";
import { type Payload, writePayload } from "../../protocols/native/wire/payload.ts";
import { LIMITS } from "../../base/limits.ts";

/** The numbers are on the wire: append only. */
export const PEER_FRAMES = {
  who: 1,
  identity: 2,
  hello: 3,
  welcome: 4,
  refusal: 5,
  ping: 6,
  pong: 7,
  raft: 8,
  question: 9,
  answer: 10,
  /** There will be no answer to this question: a text says why. */
  noAnswer: 11,
  /** The caller no longer waits. */
  cancel: 12,
  /** The node takes Raft's frames from now on. */
  begun: 13,
  /** An empty node wants to be in the cluster. Answered with `joined` or `refusal`, and the connection ends. */
  join: 14,
  joined: 15,
} as const;

/** Raised when nodes of two versions cannot work together. */
const PROTOCOL_VERSION = 1;
const INT32_MAX = 2_147_483_647;

const version = z.literal(PROTOCOL_VERSION, {
  error: ({ input }) =>
    `${String(input)} is not ${PROTOCOL_VERSION}: all nodes must run the same version of the program`,
});
const id = text.min(1, { error: "is empty" }).max(100, { error: "is longer than 100 characters" });
const nodeId = integer(0, INT32_MAX);

const address = z.object({ host: text, port: integer(0, 65_535) });

const greeting = z.lazy(() =>
  z.object({
    version,
    clusterId: id,
    nodeId,
    directoryId: id,
    /** Drawn at each start: tells a process from a copy of its data directory. */
    runId: id,
    /** The sender's peer address, for a node whose metadata does not list it yet. Older versions omit and ignore it. */
    address: address.optional(),
  })
);

export const helloMessage = z.lazy(() =>
  greeting.unwrap().extend({
    /** What the connection is for. */
    line: z.enum(["raft", "calls"], { error: wrong('"raft" or "calls"') }),
  })
);

export const welcomeMessage = greeting;

export const refusalMessage = z.lazy(() =>
  z.object({
    reason: text,
    /** The greeting node is not in the cluster any more. */
    isRemoved: z.boolean().optional(),
  })
);

const founder = z.lazy(() =>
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
    founding: z.object({
      clusterId: id,
      founders: z.array(founder, { error: wrong("a list of nodes") })
        .max(LIMITS.initialVotersMax, { error: `has more than ${LIMITS.initialVotersMax} entries` }),
    }).nullable(),
  })
);

export const joinMessage = z.object({ version, directoryId: id, address });

export const joinedMessage = z.object({ version, clusterId: id, nodeId, nodes: z.array(founder) });

/** Which process of which cluster speaks. */
export type Greeting = Omit<z.output<typeof greeting>, "version">;
export type Refusal = z.output<typeof refusalMessage>;
export type Hello = z.output<typeof helloMessage>;
export type LineKind = Hello["line"];

/** How a cluster began. */
export interface BootstrapInfo {
  readonly clusterId: string;
  /** Empty: this node does not know them. It came later, or is a broker with data that is about to begin. */
  readonly founders: readonly InitialVoter[];
}

/** A node's identity, as shown to the nodes that found a cluster with it. */
export interface NodeIdentity {
  readonly directoryId: string;
  /** Drawn at each start. */
  readonly runId: string;
  /** The addresses of `--cluster`, in their order. */
  readonly list: string;
  /** Null: it is in no cluster yet. */
  readonly founding: BootstrapInfo | null;
}

export function writeMessage(message: Payload): Uint8Array {
  return writePayload({ version: PROTOCOL_VERSION, ...message });
}

const plainFounder = (founder: InitialVoter) => ({ ...founder, address: { ...founder.address } });

/** What a newcomer must know. */
export interface Joined {
  readonly clusterId: string;
  readonly nodeId: NodeId;
  readonly nodes: readonly InitialVoter[];
}

export function writeJoined({ nodes, ...rest }: Joined): Uint8Array {
  return writeMessage({ ...rest, nodes: nodes.map(plainFounder) });
}

export function writeIdentity({ founding, ...identity }: NodeIdentity): Uint8Array {
  if (founding === null) return writeMessage({ ...identity, founding });
  const founders = founding.founders.map(plainFounder);
  return writeMessage({ ...identity, founding: { clusterId: founding.clusterId, founders } });
}
