import { SentinelError } from "../base/errors.ts";
import type { TopicSettings } from "./topic_config.ts";

/** Of a topic that is made without a number, where there are as many nodes. */
export const REPLICAS_DEFAULT = 3;

/** Of what the whole cluster needs. Two would both be needed, and four bear no more than three. */
export function safeReplicas(nodes: number): number {
  return nodes >= 5 ? 5 : nodes >= 3 ? 3 : 1;
}

/**
 * How many replicas a new topic gets on so many nodes; `wanted` −1: as many as make it safe, at most three. Fails with
 * `invalid_replication_factor` and `invalid_config`.
 */
export function replicationFactor(name: string, wanted: number, nodes: number, settings: TopicSettings): number {
  const isSynced = settings.replica.durability === "fsync";
  if (wanted === -1) return isSynced ? Math.min(REPLICAS_DEFAULT, safeReplicas(nodes)) : 1;
  if (wanted < 1 || wanted > nodes) {
    const most = nodes === 1 ? "a single node can hold 1" : `${nodes} nodes can hold 1 to ${nodes}`;
    throw new SentinelError("invalid_replication_factor", `${wanted} replicas were asked for; ${most}`);
  }
  if (wanted > 1) assertReplicable(name, settings);
  return wanted;
}

/** A replica that forgets what it has answered breaks elections. */
export function assertReplicable(name: string, { replica: { durability } }: TopicSettings): void {
  if (durability === "fsync") return;
  const detail =
    `The topic ${name} has durability ${durability}, with which it can have 1 replica; with fsync it may have more`;
  throw new SentinelError("invalid_config", detail);
}
