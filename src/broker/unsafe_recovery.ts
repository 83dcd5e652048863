/**
 * Recovers from permanent quorum loss, as a last resort, by making a stopped node the only voter. Records that the other
 * nodes acknowledged without this one are lost, and their offsets are reused. It is safe to run again after a crash.
 */
import { SentinelError } from "../base/errors.ts";
import type { NodeId, Offset, PartitionId } from "../base/ids.ts";
import { LIMITS } from "../base/limits.ts";
import type { Settings } from "../base/settings.ts";
import { type ClusterNode, type Peers, RpcError } from "../cluster/peers.ts";
import { NonLocalReplica } from "../cluster/offline_replica.ts";
import { METADATA_GROUP } from "../cluster/partition_store.ts";
import type { Replica } from "../cluster/replica.ts";
import type { Platform } from "../platform/platform.ts";
import { openNodeDirectory, readIdentity } from "../storage/data_directory.ts";
import { closeStorage, type OpenStorage, openStorage } from "./open_storage.ts";
import { topicRecord } from "../metadata/topic_table.ts";

export interface RecoveryPlan {
  readonly clusterId: string;
  readonly node: NodeId;
  readonly lost: readonly NodeId[];
  /** True if all other nodes are lost and will be removed. Otherwise, only some partitions have lost their quorum. */
  readonly isLast: boolean;
  /** False if the node has metadata that it does not know to be committed, as after a crash. Those topics are not listed. */
  readonly isListComplete: boolean;
  /** The partitions that may lose records. `kept` is this node's log end offset, or the reason why it has no records. */
  readonly partitions: readonly {
    readonly topic: string;
    readonly partition: PartitionId;
    readonly kept: Offset | "no_replica" | "corrupt";
  }[];
}

export interface RecoveryOptions {
  /** The nodes that are permanently lost. An empty list means all other nodes. */
  readonly lost: readonly NodeId[];
  /** Nothing is changed unless this resolves to true. */
  readonly confirm: (plan: RecoveryPlan) => Promise<boolean>;
}

const NO_PEERS: Peers = {
  hasCapacity: () => false,
  send: () => {},
  call: () => ({
    result: Promise.reject(new RpcError("Other nodes are not contacted during recovery", false)),
    cancel: () => {},
  }),
  isUp: () => false,
  featureLevelOf: () => null,
};

/**
 * Recovers the directory `settings.data` and returns the applied plan, or null if it was not confirmed. Fails with
 * `storage_error` if the directory is in use or is not a cluster node's, and with `invalid_parameter` if `lost` is invalid.
 */
export async function recoverUnsafely(
  platform: Platform,
  given: Settings,
  { lost, confirm }: RecoveryOptions,
): Promise<RecoveryPlan | null> {
  const { disk, random } = platform;
  if ((await readIdentity(disk, given.data))?.founders === undefined) {
    throw new SentinelError("storage_error", `${given.data} is not the data directory of a cluster node`);
  }
  const { identity, lock, path } = await openNodeDirectory(disk, random, given.data);
  const directory = { ...identity!, lock, path, isNew: false };
  const settings = { ...given, nodeId: directory.nodeId };
  const node: ClusterNode = {
    directory,
    initialVoters: directory.founders,
    peers: NO_PEERS,
    isRecovering: true,
    begin: () => {},
    setNodes: () => {},
    close: async () => {},
  };
  try {
    const plan = await withStorage(platform, settings, node, async (storage) => planOf(storage, node, lost));
    if (!await confirm(plan)) return null;
    const becomesSoleVoter = (voters: readonly NodeId[]): boolean => isOnlySurvivor(plan, voters);
    await withStorage(
      platform,
      settings,
      { ...node, becomesSoleVoter },
      (storage) => applyPlan(platform, storage, plan),
    );
    return plan;
  } finally {
    await lock.release();
  }
}

/** Opens the storage as a node startup would if no peer were reachable, and closes it after `use`. */
async function withStorage<Result>(
  platform: Platform,
  settings: Settings,
  node: ClusterNode,
  use: (storage: OpenStorage) => Promise<Result>,
): Promise<Result> {
  const storage = await openStorage(platform, settings, node.directory, { cluster: node });
  try {
    return await use(storage);
  } finally {
    await closeStorage(storage);
  }
}

function planOf(
  { nodes, metadata, topics, state }: OpenStorage,
  { directory }: ClusterNode,
  named: readonly NodeId[],
): RecoveryPlan {
  const { clusterId, nodeId: node } = directory;
  const voters = votersOf(metadata);
  const { minEndOffset = 0, integrity } = state.get(METADATA_GROUP) ?? {};
  if (integrity !== undefined && metadata.replica.endOffset < minEndOffset) {
    const detail = `This node's metadata log is incomplete: it ends at offset ${metadata.replica.endOffset}, and ` +
      `${minEndOffset} records were committed. Recover on another node, or restore the directory of the metadata log`;
    throw new SentinelError("storage_error", detail);
  }
  const others = [...new Set([...nodes!.ids, ...voters])].filter((id) => id !== node);
  const unknown = named.find((id) => !others.includes(id));
  if (unknown !== undefined) {
    throw new SentinelError(
      "invalid_parameter",
      `Node ${unknown} is not a peer of node ${node}. Its peers are ${others.join(", ")}`,
    );
  }
  const lost = others.filter((id) => named.length === 0 || named.includes(id));
  const loss = { node, lost, isLast: lost.length === others.length };
  if (!loss.isLast && 2 * voters.filter((id) => lost.includes(id)).length >= voters.length) {
    const detail =
      `Without nodes ${lost.join(", ")} the cluster has no quorum, so it must be recovered from a single node. ` +
      "Run the recovery without node ids on the node with the most data, then join the others with empty directories";
    throw new SentinelError("invalid_parameter", detail);
  }
  const partitions = [...topics.values()].flatMap(({ replicas }) => replicas)
    .filter((replica) => !replica.isLeader && isOnlySurvivor(loss, votersOf(replica)))
    .map((replica) => ({ topic: replica.topic, partition: replica.partition, kept: keptOf(replica) }));
  return { clusterId, ...loss, isListComplete: metadata.uncommittedRecords === 0, partitions };
}

function keptOf(replica: Replica): Offset | "no_replica" | "corrupt" {
  return replica instanceof NonLocalReplica ? "no_replica" : replica.failure === null ? replica.endOffset : "corrupt";
}

function votersOf({ members }: Pick<Replica, "members">): NodeId[] {
  return members?.voters.map(({ node }) => node) ?? [];
}

/** Returns whether this node is the only surviving voter. If two survivors both recovered a partition, it would diverge. */
function isOnlySurvivor(
  { node, lost, isLast }: Pick<RecoveryPlan, "node" | "lost" | "isLast">,
  voters: readonly NodeId[],
): boolean {
  return isLast || (voters.length > 1 && String(voters.filter((id) => !lost.includes(id))) === String(node));
}

async function applyPlan(platform: Platform, storage: OpenStorage, { node, isLast }: RecoveryPlan): Promise<void> {
  const { metadata, topics, nodes, producerIds } = storage;
  if (isLast) {
    await until(platform, () => metadata.members!.isCommitted);
    await metadata.whenCurrent();
    await producerIds.skipLost();
    for (const { entry } of [...topics.values()]) {
      const growsTo = Math.max(entry.growsTo ?? 1, ...entry.assignment!.map(({ length }) => length));
      const assignment = entry.assignment!.map(() => [node]);
      const moves = new Map(assignment.map((_, partition) => [partition, null]));
      await metadata.append([topicRecord({ ...entry, assignment, moves, growsTo })]);
    }
    await nodes!.keepOnly(node);
  }
  const isDone = (replica: Replica): boolean => replica.isLeader || String(votersOf(replica)) !== String(node);
  await until(platform, () => topics.isSettled && [...topics.values()].every(({ replicas }) => replicas.every(isDone)));
}

/** Polls until `condition` holds. A sole voter elects itself as soon as its vote is on disk, so the wait is short. */
async function until({ clock }: Platform, condition: () => boolean): Promise<void> {
  for (let waitedMs = 0; !condition(); waitedMs += LIMITS.raftTickMs) {
    if (waitedMs >= LIMITS.recoveryMsMax) {
      throw new SentinelError(
        "storage_error",
        `Recovery was not written to disk within ${LIMITS.recoveryMsMax} ms. If the disk is full, free space and retry`,
      );
    }
    await new Promise<void>((resolve) => void clock.after(LIMITS.raftTickMs, resolve));
  }
}
