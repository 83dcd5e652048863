import type { NodeId } from "../base/ids.ts";
import type { Random } from "../platform/random.ts";
import type { StoredReplica } from "../storage/node_state.ts";

/** A replica with which its partition begins. */
export function firstReplica(nodes: readonly NodeId[]): StoredReplica {
  return { epoch: 0, votedFor: null, incarnation: 0, voters: nodes.map((node) => ({ node, incarnation: 0 })) };
}

/** A replica of a partition that others have. Nothing that was said by one before it can count for it. */
export function newReplica(random: Pick<Random, "uint32">): StoredReplica {
  const incarnation = 1 + random.uint32() * 2 ** 20 + (random.uint32() >>> 12);
  return { epoch: 0, votedFor: null, incarnation, voters: [] };
}

/** Replicas by the names of their groups. */
export interface VoteStore {
  get(group: string): StoredReplica | null;
  /** Durable when it resolves. */
  put(group: string, replica: StoredReplica): Promise<void>;
}
