import type { NodeId } from "../base/ids.ts";
import type { Random } from "../platform/random.ts";
import type { StoredReplica } from "../storage/node_state.ts";
import type { RecoveryGuard } from "../storage/recovery_guard.ts";

/** The initial state of a replica in a new partition. */
export function firstReplica(nodes: readonly NodeId[]): StoredReplica {
  return { epoch: 0, votedFor: null, incarnation: 0, voters: nodes.map((node) => ({ node, incarnation: 0 })) };
}

/**
 * The initial state of a replica added to an existing partition. Its random incarnation ensures that votes and
 * acknowledgments of an earlier replica on this node are not attributed to it.
 */
export function newReplica(random: Pick<Random, "uint32">): StoredReplica {
  const incarnation = 1 + random.uint32() * 2 ** 20 + (random.uint32() >>> 12);
  return { epoch: 0, votedFor: null, incarnation, voters: [] };
}

/** Persistent replica state, keyed by group id. */
export interface VoteStore {
  get(group: string): StoredReplica | null;
  /** Resolves when the write is durable. */
  put(group: string, replica: StoredReplica): Promise<void>;
}

/** Whether no other replica can have the partition's records, so that corruption cannot be repaired. */
export function isSoleVoter({ voters }: Pick<StoredReplica, "voters">, node: NodeId): boolean {
  return voters.length === 1 && voters[0]!.node === node;
}

/** Durably records that these replicas may have lost acknowledged records. Groups without a replica are skipped. */
export async function markSuspect(votes: VoteStore, groups: readonly string[]): Promise<void> {
  await Promise.all(groups.map(async (group) => {
    const stored = votes.get(group);
    if (stored !== null) await votes.put(group, { ...stored, integrity: stored.integrity ?? "suspect" });
  }));
}

/** The guard for the recovery of a replica's log. */
export function recoveryGuardOf(votes: VoteStore, group: string): RecoveryGuard {
  const { epoch = 0, voters = [] } = votes.get(group) ?? {};
  const hasPeers = voters.length > 1;
  return {
    hasPeers,
    onSuspectedLoss: () => markSuspect(votes, [group]),
    mayStartEpoch: ({ leaderEpoch, baseOffset, isControl, recordCount }) => {
      if (!hasPeers || leaderEpoch === 0) return true;
      // A replica stores an epoch before it appends in it. Unless its log is empty, a leader starts its epoch with a
      // control batch, which compaction may have emptied.
      return leaderEpoch <= epoch && (baseOffset === 0 || isControl || recordCount === 0);
    },
  };
}
