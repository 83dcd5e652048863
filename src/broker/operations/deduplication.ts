/** Deduplicated produce requests: routes them to the partition leaders, where `partitions/dedup/` takes over. */
import { SentinelError } from "../../base/errors.ts";
import type { PartitionId } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import { assertNotInternal, IDEMPOTENCY_TOPIC } from "../../metadata/internal_topics.ts";
import { DedupRequest, type GroupRoute, type RoutedRecords } from "../../partitions/dedup/dedup_routing.ts";
import type { DedupAppend, DedupId } from "../../partitions/dedup/types.ts";
import { splitIntoBatches, withClockTolerance } from "../../partitions/produce/batching.ts";
import { assertPartitionsExist, isOffsetMismatch } from "../../partitions/produce/produce_service.ts";
import type { Topic } from "../../partitions/topic_registry.ts";
import type {
  IdempotentOptions,
  IdempotentResult,
  ProduceOptions,
  ProduceOutcome,
  ProducerRecord,
} from "../../partitions/types.ts";
import { expiryTimeOf } from "../../platform/clock.ts";
import type { BrokerNode } from "../broker_node.ts";
import { internalOperation } from "./operation.ts";

export const DEDUP_RPCS = {
  /** See `DedupService.append`. */
  append: internalOperation({
    handle: (node: BrokerNode, topic: string, partition: PartitionId, request: DedupAppend, options: ProduceOptions) =>
      node.dedup.append(topic, partition, request, options),
    route: "leader",
    rpcName: "appendDeduplicated",
    idempotent: ([, , { ids }]) => !ids.includes(null),
  }),

  /** See `DedupService.has`. */
  has: internalOperation({
    handle: (node: BrokerNode, topic: string, partition: PartitionId, ids: readonly DedupId[]) =>
      node.dedup.has(topic, partition, ids),
    route: "leader",
    rpcName: "hasDedupIds",
    idempotent: true,
  }),

  /** An older version can open what deduplication stores, so it starts at level 0 once every node has this RPC. */
  probe: internalOperation({
    handle: (_: BrokerNode) => Promise.resolve(),
    route: "explicit",
    rpcName: "probeDeduplication",
    allowsStaleMetadata: true,
  }),

  /**
   * While the cluster has older nodes, the leader of `__idempotency_keys` decides about every idempotency key. Only an
   * older version can do that, so this one transfers the leadership to such a node.
   */
  produceAtLevel0: internalOperation({
    handle: (
      node: BrokerNode,
      _topic: string,
      _key: string,
      _records: readonly ProducerRecord[],
      _options: ProduceOptions,
    ): Promise<IdempotentResult> => Promise.reject(transferToOlderNode(node)),
    route: "explicit",
    rpcName: "produceOnce",
    idempotent: true,
  }),
};

/** Implements `BrokerApi.produceIdempotent`. */
export async function produceDeduplicated(
  node: BrokerNode,
  name: string,
  key: string | null,
  records: readonly ProducerRecord[],
  options: IdempotentOptions,
): Promise<IdempotentResult> {
  assertNotInternal(name);
  const router = { sha256: node.platform.sha256, partitioner: node.settings.partitioner };
  const request = new DedupRequest(router, key, records, options);
  const { acks, expectedOffset, flushes = false, chargedTo: owner } = options;
  const common = owner === undefined ? { acks, flushes } : { acks, flushes, owner };
  const forwarded = expectedOffset === undefined ? common : { ...common, expectedOffset };
  if (node.member?.isEnabled("deduplication") === false && !await node.dedupSupport!.isUniversal()) {
    return await produceAtLevel0(node, name, key, records, forwarded);
  }
  const topic = node.topics.get(name) ?? await createTopic(node, name, records, owner);
  const count = topic.entry.partitions;
  assertPartitionsExist(name, records, count);
  const routes = request.groups.map((group) => request.route(group, count));
  if (topic.entry.previousCounts !== undefined) await findEarlierRoutes(node, topic, request, routes);
  const byPartition = request.byPartition(name, routes, count, () => node.produceService.nextPartition(count));
  // Validate everything before writing anything.
  const settings = withClockTolerance(topic.settings, node.clusterClock);
  for (const routed of byPartition) splitIntoBatches(routed, settings, node.clusterClock.nowMs(), true);
  const outcomes = byPartition.length === 1
    ? await appendAtLeader(node, byPartition[0]!, count, forwarded)
    : (await Promise.all(byPartition.map((routed) => appendAtLeader(node, routed, count, forwarded)))).flat();
  const isUnchanged = outcomes.every((outcome) => !outcome.ok || outcome.isDuplicate);
  for (const outcome of outcomes) {
    if (outcome.ok) continue;
    // If other partitions have stored records, the caller needs their outcomes too.
    if (isOffsetMismatch(outcome.error) || (isUnchanged && hasCode(outcome.error, "idempotency_mismatch"))) {
      throw outcome.error;
    }
  }
  return { replayed: isUnchanged && outcomes.length > 0 && outcomes.every(({ ok }) => ok), outcomes };
}

async function createTopic(
  node: BrokerNode,
  name: string,
  records: readonly ProducerRecord[],
  owner?: string,
): Promise<Topic> {
  await node.refreshIfUnknown([name]);
  return node.topics.get(name) ?? await node.produceService.createFor(name, records, owner);
}

async function appendAtLeader(
  node: BrokerNode,
  { topic, partition, records, ids, indexes, isRouted }: RoutedRecords,
  count: number,
  options: ProduceOptions,
): Promise<ProduceOutcome[]> {
  try {
    const request = { records, ids, partitionCount: isRouted ? count : null };
    const { ranges, logAppendTimeMs, logStart, durability } = await node.router.run(DEDUP_RPCS.append, [
      topic,
      partition,
      request,
      options,
    ]);
    let at = 0;
    return ranges.map(({ first, count, isDuplicate }) => ({
      ok: true,
      ack: { partition, first, count, logAppendTimeMs: isDuplicate ? -1 : logAppendTimeMs, logStart, durability },
      indexes: indexes.slice(at, at += count),
      isDuplicate,
    }));
  } catch (error) {
    // The leader knows of more partitions. Catch up, so that the client's retry is routed correctly.
    if (hasCode(error, "not_ready")) await node.controllerClient.refresh();
    return [{ ok: false, partition, error, indexes }];
  }
}

/**
 * An earlier attempt may have been routed before partitions were added. Looks for each group where it would have gone
 * then, and replaces its route if any part of it is there, so that it is finished in those partitions.
 */
async function findEarlierRoutes(
  node: BrokerNode,
  { entry, settings }: Topic,
  request: DedupRequest,
  routes: GroupRoute[],
): Promise<void> {
  const nowMs = expiryTimeOf(node.clusterClock);
  const candidates = new Map<PartitionId, { readonly group: number; readonly route: GroupRoute }[]>();
  for (const [count, untilMs] of entry.previousCounts!) {
    for (const [at, group] of request.groups.entries()) {
      const windowMs = group.kind === "r" ? LIMITS.dedupRetryWindowMs : settings.dedupWindowMs;
      if (!group.isRouted || nowMs >= untilMs + LIMITS.dedupGrowthSlackMs + windowMs) continue;
      const route = request.route(group, count);
      // A request that names one of the added partitions was rejected until they existed.
      if (route.partitions.some((partition) => partition >= count)) continue;
      for (const partition of new Set(route.partitions)) {
        if (!candidates.has(partition)) candidates.set(partition, []);
        candidates.get(partition)!.push({ group: at, route });
      }
    }
  }
  await Promise.all([...candidates].map(async ([partition, all]) => {
    const found = await node.router.run(DEDUP_RPCS.has, [entry.name, partition, all.map(({ route }) => route.id)]);
    for (const [at, { group, route }] of all.entries()) if (found[at]) routes[group] = route;
  }));
}

// -- Rolling upgrades -------------------------------------------------------------------------------------------------

/** Older nodes do not read ids from batches. To use both mechanisms at once could store a retry twice. */
async function produceAtLevel0(
  node: BrokerNode,
  name: string,
  key: string | null,
  records: readonly ProducerRecord[],
  options: ProduceOptions,
): Promise<IdempotentResult> {
  if (key === null || records.some(({ dedupId }) => dedupId !== undefined)) {
    throw upgradeInProgress("older nodes do not support dedupId");
  }
  if (node.topics.get(IDEMPOTENCY_TOPIC) === undefined) {
    throw upgradeInProgress("a node is down or runs an older version");
  }
  await node.refreshIfUnknown([name]);
  return await node.router.forwardToLeader(IDEMPOTENCY_TOPIC, 0, DEDUP_RPCS.produceAtLevel0, [
    name,
    key,
    records,
    options,
  ]);
}

/** Returns the error for the request. After `not_leader`, the calling node retries it on the new leader. */
function transferToOlderNode({ id, topics, dedupSupport }: BrokerNode): SentinelError {
  const replica = topics.get(IDEMPOTENCY_TOPIC)?.replicas[0];
  const older = dedupSupport?.olderNodes.find((other) => replica?.members?.voters.some(({ node }) => node === other));
  if (older !== undefined) replica!.transferLeadershipTo(older);
  return older !== undefined || replica?.isLeader === false
    ? new SentinelError("not_leader", `Node ${id} is transferring ${IDEMPOTENCY_TOPIC} to an older node`)
    : upgradeInProgress(`no node of the older version can lead ${IDEMPOTENCY_TOPIC}`);
}

function upgradeInProgress(reason: string): SentinelError {
  const detail = `Cannot deduplicate the request during a rolling upgrade, because ${reason}. ` +
    "Retry when all nodes have been upgraded and are up";
  return new SentinelError("not_ready", detail);
}

function hasCode(thrown: unknown, code: SentinelError["code"]): boolean {
  return thrown instanceof SentinelError && thrown.code === code;
}
