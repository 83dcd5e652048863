/**
 * Tells a client that has asked the wrong node who leads now (KIP-951). Without it the client asks for metadata, which some
 * do only every few seconds.
 */
import type { PartitionId } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import type { RequestContext } from "./handler.ts";
import { reachableNodes } from "./endpoints.ts";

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
