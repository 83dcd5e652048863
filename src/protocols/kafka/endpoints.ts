import type { PartitionId } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import type { NodeDescription } from "../../partitions/types.ts";
import type { KafkaServices, RequestContext } from "./handler.ts";

/** The nodes that are up, as the clients of a listener reach them. Those without such a listener are left out, as in Kafka. */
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
 * Tells a client that has asked the wrong node who leads now (KIP-951). Without it the client asks for metadata, which some
 * do only every few seconds.
 */

interface CurrentLeader {
  readonly leaderId: number;
  readonly leaderEpoch: number;
}

/** Those that are known. It waits for a hand-over that is under way, until `untilMs` of the monotonic clock. */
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

/** A peer's `host:port` as Kafka stores and shows it: Java's form of an address, `/host`. */
export function clientHostOf(peer: string): string {
  const port = peer.lastIndexOf(":");
  const host = port < 0 ? peer : peer.slice(0, port);
  return `/${host.replace(/^\[|\]$/g, "")}`;
}
