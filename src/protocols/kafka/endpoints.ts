import type { PartitionId } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import type { NodeDescription } from "../../partitions/types.ts";
import type { KafkaServices, RequestContext } from "./handler.ts";

interface CurrentLeader {
  readonly leaderId: number;
  readonly leaderEpoch: number;
}

/**
 * Returns the live nodes with the addresses that they advertise for the client's listener. As in Kafka, nodes that do
 * not have that listener are omitted.
 */
export function reachableNodes(
  { broker, listener = null }: Pick<KafkaServices, "broker" | "listener">,
): readonly NodeDescription[] {
  const { nodes } = broker.describeCluster();
  if (listener === null) return nodes;
  return nodes.flatMap((node) => {
    const address = node.listeners?.find(({ name }) => name === listener);
    return address === undefined ? [] : [{ ...node, host: address.host, port: address.port }];
  });
}

/**
 * Looks up the current leaders of `partitions`, to redirect a client that sent a request to the wrong node (KIP-951).
 * Without this hint the client has to refresh its metadata, which some clients do only every few seconds.
 *
 * Waits until `untilMs` (monotonic clock) for leadership transfers in progress. The result omits partitions that have
 * no known leader on another node.
 */
export async function currentLeaders(
  context: RequestContext,
  topic: string,
  partitions: readonly PartitionId[],
  untilMs: number,
): Promise<ReadonlyMap<PartitionId, CurrentLeader>> {
  const { broker, clock } = context;
  while (true) {
    const described = broker.describeTopic(topic)?.partitions ?? [];
    const others = reachableNodes(context).map(({ id }) => id).filter((id) => id !== context.nodeId);
    const leaders = new Map<PartitionId, CurrentLeader>();
    for (const partition of partitions) {
      const { leader = null, epoch = -1 } = described[partition] ?? {};
      if (leader !== null && others.includes(leader)) leaders.set(partition, { leaderId: leader, leaderEpoch: epoch });
    }
    if (leaders.size === partitions.length || others.length === 0 || clock.monotonicMs() >= untilMs) return leaders;
    await new Promise<void>((resolve) => void clock.after(LIMITS.ownerRetryMs, resolve));
  }
}

/** Converts a peer's `host:port` to `/host`, the Java address format in which Kafka stores and reports client hosts. */
export function clientHostOf(peer: string): string {
  const port = peer.lastIndexOf(":");
  const host = port < 0 ? peer : peer.slice(0, port);
  return `/${host.replace(/^\[|\]$/g, "")}`;
}
