import { SentinelError } from "../base/errors.ts";
import { LIMITS } from "../base/limits.ts";
import type { TopicSettings } from "./topic_config.ts";

/** The default replication factor, if the cluster has enough nodes. */
export const REPLICAS_DEFAULT = 3;

/**
 * The replication factor for cluster-wide data. It is odd, because two replicas tolerate no more failures than one, and
 * four no more than three.
 */
export function safeReplicas(nodes: number): number {
  return nodes >= LIMITS.metadataVotersMax ? LIMITS.metadataVotersMax : nodes >= 3 ? 3 : 1;
}

/**
 * The target number of voters for cluster-wide data that has `voters` now. It grows only if enough nodes are `live`,
 * because a dead voter enlarges the quorum without contributing to it. It shrinks only if too few `nodes` remain.
 */
export function quorumSize(voters: number, live: number, nodes: number): number {
  // Two voters are the intermediate step of replacing one of three.
  const current = voters === 2 ? 3 : voters;
  return Math.min(nodes, safeReplicas(Math.min(nodes, Math.max(current, live))));
}

/** Throws `invalid_replication_factor` if a partition cannot have this many replicas in a cluster of any size. */
export function assertReplicaCount(replicas: number): void {
  if (replicas <= LIMITS.votersMax) return;
  const detail = `Invalid replication factor ${replicas}: a partition can have at most ${LIMITS.votersMax} replicas`;
  throw new SentinelError("invalid_replication_factor", detail);
}

/**
 * Returns the replication factor of a new topic. If `requested` is -1, returns the highest safe factor up to three.
 * Throws `invalid_replication_factor` or `invalid_config`.
 */
export function replicationFactor(name: string, requested: number, nodes: number, settings: TopicSettings): number {
  const isSynced = settings.replica.durability === "fsync";
  if (requested === -1) return isSynced ? Math.min(REPLICAS_DEFAULT, safeReplicas(nodes)) : 1;
  if (requested < 1 || requested > nodes) {
    const allowed = nodes === 1 ? "a single node supports only 1" : `${nodes} nodes support 1 to ${nodes}`;
    throw new SentinelError("invalid_replication_factor", `Invalid replication factor ${requested}: ${allowed}`);
  }
  assertReplicaCount(requested);
  if (requested > 1) assertReplicable(name, settings);
  return requested;
}

/** Replication requires fsync, because a replica that loses acknowledged writes makes Raft elections unsafe. */
export function assertReplicable(name: string, { replica: { durability } }: TopicSettings): void {
  if (durability === "fsync") return;
  const detail =
    `Topic ${name} has durability=${durability}, which allows only 1 replica. Use durability=fsync for more`;
  throw new SentinelError("invalid_config", detail);
}
