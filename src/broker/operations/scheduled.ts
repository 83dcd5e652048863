/** Operations on scheduled records. `coordinator/scheduler/` stores and publishes them. */
import { SentinelError } from "../../base/errors.ts";
import { type Offset, type PartitionId, randomUuid, type TimestampMs } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import { encodeBase64 } from "../../bytes/base64.ts";
import { encodeCbor } from "../../cbor/encode_cbor.ts";
import type { PendingPage, RecordToSchedule, ScheduleAck, ScheduleRequest } from "../../coordinator/scheduler/types.ts";
import { assertNotInternal, SCHEDULED_TOPIC } from "../../metadata/internal_topics.ts";
import { dedupIdOf, DedupRequest } from "../../partitions/dedup/dedup_routing.ts";
import { splitIntoBatches, withClockTolerance } from "../../partitions/produce/batching.ts";
import { mustGet, type Topic } from "../../partitions/topic_registry.ts";
import type { IdempotentOptions, ProduceOutcome, ProducerRecord } from "../../partitions/types.ts";
import { timeBoundsOf } from "../../platform/clock.ts";
import { ownerOf } from "../../security/authorizer.ts";
import type { BrokerNode } from "../broker_node.ts";
import { produceDeduplicated } from "./deduplication.ts";
import { internalOperation, onCluster, onTopic, operation, property } from "./operation.ts";
import { bytesOf, idempotentProduceOperation } from "./records.ts";

export type ScheduleOptions = Pick<IdempotentOptions, "acks" | "owner" | "chargedTo" | "isRetryKey">;

export interface ScheduleResult {
  /** The outcomes of the records without a due time, and the error of the others if they could not be stored. */
  readonly outcomes: readonly ProduceOutcome[];
  /** By position in the request. */
  readonly scheduled: ReadonlyMap<number, ScheduleAck>;
}

export const SCHEDULED_OPERATIONS = {
  /**
   * Like `produceIdempotent`, but a record with a `schedule` is appended to the topic only when it is due. Permissions,
   * size and quota are checked now and not again. Such a record is deduplicated against other scheduled records of its
   * topic. With `key`, a retry must have the same content at the same position, or it is stored again.
   */
  produce: idempotentProduceOperation(produce),

  /** Lists a topic's pending records from the id `from` on. */
  list: operation({
    handle: async (node: BrokerNode, topic: string, from: Offset, countMax: number): Promise<PendingPage> => {
      const { topicId, partition } = await locate(node, topic);
      if (partition === null) return { records: [], total: 0, hasMore: false };
      return await node.router.run(SCHEDULER_RPCS.list, [SCHEDULED_TOPIC, partition, topicId, from, countMax]);
    },
    acl: onTopic("read"),
    route: "local",
    quota: { key: "consumer_byte_rate", resultBytes: ({ records }) => bytesOf(records) },
  }),

  /**
   * Cancels a pending record. Requires Write on the topic, and Delete too if another principal scheduled it. Fails with
   * `unknown_scheduled_record` or `already_published`.
   */
  cancel: operation({
    handle: async (node: BrokerNode, topic: string, id: Offset, owner: string | null = null): Promise<void> => {
      const { topicId, partition } = await locate(node, topic);
      if (partition === null) throw new SentinelError("unknown_scheduled_record", `${topic} has no scheduled records`);
      await node.router.run(SCHEDULER_RPCS.cancel, [SCHEDULED_TOPIC, partition, topicId, id, owner]);
    },
    acl: onTopic("write"),
    route: "local",
    intercept: (caller, [topic, id], next) =>
      next([topic, id, caller.allows("delete", "topic", topic) ? null : ownerOf(caller.authorizer.principal)]),
  }),

  /** The number of pending records that this node will publish. */
  ownCount: property({
    handle: (node: BrokerNode) => node.scheduler.pendingCount,
    acl: onCluster("describe"),
    route: "local",
  }),
};

/** See `SchedulerShard`. The first argument is always `SCHEDULED_TOPIC`. */
export const SCHEDULER_RPCS = {
  schedule: internalOperation({
    handle: async (node: BrokerNode, _: string, partition: PartitionId, request: ScheduleRequest) =>
      await node.scheduler.shard(partition).schedule(request),
    route: "leader",
    rpcName: "schedule",
    idempotent: true,
  }),

  list: internalOperation({
    handle: async (node: BrokerNode, _: string, partition: PartitionId, topicId: string, from: Offset, max: number) =>
      await node.scheduler.shard(partition).list(topicId, from, max),
    route: "leader",
    rpcName: "listScheduled",
    idempotent: true,
  }),

  /** Not idempotent: a retry of a successful cancellation would report that the record may have been published. */
  cancel: internalOperation({
    handle: async (
      node: BrokerNode,
      _: string,
      partition: PartitionId,
      topicId: string,
      id: Offset,
      owner: string | null,
    ) => await node.scheduler.shard(partition).cancel(topicId, id, owner),
    route: "leader",
    rpcName: "cancelScheduled",
  }),
};

async function produce(
  node: BrokerNode,
  name: string,
  key: string | null,
  records: readonly ProducerRecord[],
  options: ScheduleOptions,
): Promise<ScheduleResult> {
  node.assertRunning();
  assertNotInternal(name);
  const { acks, owner = "", chargedTo } = options;
  if (acks === "none") {
    throw new SentinelError("invalid_parameter", "A delayed record requires acks to be leader or all");
  }
  const nowMs = agreedTimeOf(node);
  const dueMs = records.map((record, at) => dueTimeOf(record, at, nowMs));
  // The constructor validates the key.
  new DedupRequest({ sha256: node.platform.sha256, partitioner: node.settings.partitioner }, key, [], options);
  await node.requireFeature("scheduledRecords", "delay a record");
  const { topicId } = (await validatedTopic(node, name, records, chargedTo)).entry;
  await node.scheduler.prepare();

  const all = records.map((_, at) => at);
  const [immediate, delayed] = [all.filter((at) => dueMs[at] === null), all.filter((at) => dueMs[at] !== null)];
  const outcomes: ProduceOutcome[] = [];
  if (immediate.length > 0) {
    const result = await produceDeduplicated(node, name, key, immediate.map((at) => records[at]!), options);
    outcomes.push(...result.outcomes.map((each) => ({ ...each, indexes: each.indexes.map((at) => immediate[at]!) })));
  }
  const requestId = key ?? randomUuid((into) => node.platform.random.fill(into));
  const toSchedule = delayed.map((at): RecordToSchedule => {
    const { record, partition = null, dedupId } = records[at]!;
    const text = dedupId !== undefined ? `d${dedupId}` : `k${requestId} ${at} ${fingerprintOf(records[at]!)}`;
    const id = dedupIdOf(node.platform.sha256, "d", owner, `${topicId} ${text}`);
    return { record, partition, dueMs: dueMs[at]!, id, hasDedupId: dedupId !== undefined };
  });
  const partition = node.scheduler.partitionOf(topicId)!;
  try {
    const request = { topicId, owner, account: chargedTo ?? null, records: toSchedule };
    const stored = await node.router.run(SCHEDULER_RPCS.schedule, [SCHEDULED_TOPIC, partition, request]);
    return { outcomes, scheduled: new Map(stored.map((ack, at) => [delayed[at]!, ack])) };
  } catch (error) {
    return { outcomes: [...outcomes, { ok: false, partition: -1, error, indexes: delayed }], scheduled: new Map() };
  }
}

/** Returns the topic, which is created if necessary, once it is known to accept all the records. */
async function validatedTopic(
  node: BrokerNode,
  name: string,
  records: readonly ProducerRecord[],
  owner?: string,
): Promise<Topic> {
  await node.refreshIfUnknown([name]);
  const topic = node.topics.get(name) ?? await node.produceService.createFor(name, records, owner);
  const settings = withClockTolerance(topic.settings, node.clusterClock);
  for (const routed of node.produceService.route(name, records, topic.entry.partitions)) {
    splitIntoBatches(routed, settings, node.clusterClock.nowMs(), true);
  }
  return topic;
}

/** A due time is stored, so a wrong clock must not determine it, not even for a moment after a restart. */
function agreedTimeOf({ id, clusterClock }: BrokerNode): TimestampMs {
  const bounds = timeBoundsOf(clusterClock);
  if (bounds !== null && bounds.latestMs - bounds.earliestMs <= LIMITS.clockSkewMsMax) return clusterClock.nowMs();
  const detail = `Cannot delay a record, because node ${id} knows of no majority of nodes whose clocks agree within ` +
    `${LIMITS.clockSkewMsMax} ms. Retry, and check the nodes' clocks if this persists`;
  throw new SentinelError("not_ready", detail);
}

function dueTimeOf({ schedule }: ProducerRecord, index: number, nowMs: TimestampMs): TimestampMs | null {
  if (schedule === undefined) return null;
  const dueMs = "delayMs" in schedule ? nowMs + schedule.delayMs : schedule.deliverAt;
  if (dueMs - nowMs <= LIMITS.scheduleDelayMsMax) return Math.ceil(dueMs);
  const detail = `The record is due in ${
    dueMs - nowMs
  } ms, and the limit is ${LIMITS.scheduleDelayMsMax} ms (366 days)`;
  const pointer = `/records/${index}/${Object.keys(schedule)[0]}`;
  throw new SentinelError("invalid_record", detail, { errors: [{ pointer, detail }] });
}

/** Makes sure that a reused idempotency key never suppresses a different record. */
function fingerprintOf({ record: { key, value, headers }, partition, schedule }: ProducerRecord): string {
  const pairs = headers.map((header) => [header.key, header.value]);
  return encodeBase64(encodeCbor([key, value, pairs, partition ?? null, { ...schedule }]));
}

async function locate(node: BrokerNode, name: string): Promise<{ topicId: string; partition: PartitionId | null }> {
  await node.refreshIfUnknown([name, SCHEDULED_TOPIC]);
  const { topicId } = mustGet(node.topics, name).entry;
  return { topicId, partition: node.scheduler.partitionOf(topicId) };
}
