/** Operations on records: produce, fetch, offset lookups, deletion and lookups by key. */
import { CLUSTER } from "../../base/acl_rule.ts";
import type { SentinelError } from "../../base/errors.ts";
import type { Epoch, Offset, PartitionId, ProducerId, TimestampMs } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import { assertHasLog } from "../../cluster/offline_replica.ts";
import { committedProducer } from "../../coordinator/runtime/partition_client.ts";
import { assertNotInternal } from "../../metadata/internal_topics.ts";
import { checkEpoch, deleteRecordsBefore, lookUpEpochEnd, lookUpOffset } from "../../partitions/fetch/offset_lookup.ts";
import type { KeyIndexProgress, KeyLookup, KeyLookupRequest } from "../../partitions/key_index/types.ts";
import { isOffsetMismatch } from "../../partitions/produce/produce_service.ts";
import { mustGet, replicaOf, type Topic } from "../../partitions/topic_registry.ts";
import type {
  FetchedPartition,
  FetchPartition,
  FetchRequest,
  IdempotentOptions,
  IdempotentResult,
  Isolation,
  OffsetAndTimestamp,
  OffsetSpec,
  PendingFetch,
  ProduceAck,
  ProduceOptions,
  ProduceOutcome,
  ProducerDescription,
  ProducerRecord,
} from "../../partitions/types.ts";
import { recordBytes } from "../../records/build_batch.ts";
import type { RecordInput } from "../../records/record.ts";
import type { RecordBatch } from "../../records/record_batch.ts";
import { ownerOf } from "../../security/authorizer.ts";
import { sum } from "../../security/quotas.ts";
import type { BrokerNode } from "../broker_node.ts";
import type { Caller } from "../caller.ts";
import { ScatterFetch } from "../forwarding/scatter_fetch.ts";
import { produceDeduplicated } from "./deduplication.ts";
import {
  cancelableOperation,
  firstDenial,
  internalOperation,
  onCluster,
  onTopic,
  operation,
  syncOperation,
} from "./operation.ts";
import { TOPIC_OPERATIONS, topicConfigEntries } from "./topics.ts";
import { authorizeTransaction } from "./transactions.ts";

export const RECORD_OPERATIONS = {
  /**
   * Appends each record to the partition that it names or that the partitioner chooses. Keyed records are hashed with
   * murmur2, as in the Java client. The other records of a call go to one partition, which rotates between calls.
   *
   * All records are validated first. An invalid record fails the whole call with `invalid_record` or `too_large` and a
   * pointer `/records/N…`, and no topic is created. The records of one partition get consecutive offsets and are split
   * into batches of at most `max.message.bytes`.
   *
   * The outcomes are sorted by partition, and their `indexes` are positions in `records`, in offset order. With acks
   * `none`, the call resolves as soon as the records are queued. A missing topic is created if auto-creation is enabled;
   * otherwise the call fails with `unknown_topic`.
   */
  produceRecords: operation({
    handle: produceRecords,
    acl: (caller, args, node) => authorizeProduce(caller, args[0], node),
    route: (node, [topic, records, options]) => scatterRecords(node, topic, records, options),
    quota: { key: "producer_byte_rate", requestBytes: ([, records]) => bytesOf(records) },
    withOwner: ([topic, records, options], owner) => [topic, records, { ...options, owner }],
    intercept: (caller, args, next) => caller.pendingRecords.hold(args[1], () => next(args), caller.owner),
  }),

  /**
   * Like `produceRecords`, but stores each record at most once per principal, partition and `dedup.window.ms`. A record
   * with a `dedupId` is dropped if one with that id was stored, whatever its content. `key` (1 to 255 visible ASCII
   * characters) covers the other records: a retry gets their original offsets, and appends those that a crash or a failed
   * partition prevented from being stored. A duplicate waits until its original is committed.
   *
   * Records without a key or partition are routed by their id. Fails with `idempotency_mismatch` if `key` was used for
   * different records, with `invalid_parameter` for acks `none`, and with `not_ready` during a rolling upgrade.
   */
  produceIdempotent: idempotentProduceOperation(produceIdempotent),

  /**
   * Appends a Kafka record batch and takes ownership of its bytes. If `partition` is null, one is chosen round-robin.
   *
   * A batch with a producer id is appended once, and a retry gets the original result when that is safe. Fails with
   * `out_of_order_sequence`, `invalid_producer_epoch`, or an error of `TransactionVerifier.append`.
   */
  produceBatch: operation({
    handle: produceBatch,
    acl: (caller, { 0: topic, 3: { transaction } }, node) =>
      (transaction === undefined ? null : authorizeTransaction(caller, "write", transaction.transactionalId)) ??
        authorizeProduce(caller, topic, node),
    route: (node, [topic, partition, batch, options]) => forwardBatch(node, topic, partition, batch, options),
    quota: {
      key: "producer_byte_rate",
      requestBytes: ([, , batch]) => batch.sizeBytes,
      resultBytes: (ack) => ack.grownBytes ?? 0,
    },
    withOwner: ([topic, partition, batch, options], owner) => [topic, partition, batch, { ...options, owner }],
  }),

  /** Returns a producer id that has never been assigned, even before a crash. Its epoch and sequence start at 0. */
  allocateProducerId: operation({
    handle: async (node: BrokerNode): Promise<ProducerId> => {
      node.assertRunning();
      return await node.countErrors(node.router.run(RECORD_RPCS.nextProducerId, []));
    },
    // As in Kafka, a caller with Write on any topic may produce idempotently.
    acl: (caller) =>
      caller.allows("write", "topic", null) ? null : caller.authorize("idempotent_write", "cluster", CLUSTER),
    route: "local",
  }),

  /**
   * Lists the idempotent producers that appended to a partition within the last day or have an open transaction
   * there. Fails with `unknown_topic` or
   * `unknown_partition`.
   */
  describeProducers: operation({
    handle: async (
      node: BrokerNode,
      topic: string,
      partition: PartitionId,
    ): Promise<readonly ProducerDescription[]> => {
      // As in Kafka, a follower reports its own producer state.
      const replica = replicaOf(mustGet(node.topics, topic), partition);
      assertHasLog(replica);
      const described = new Map<ProducerId, ProducerDescription>();
      for (const { producerId, epoch, batches } of replica.producers()) {
        const { lastSequence, timestamp: lastTimestamp } = batches.at(-1)!;
        described.set(producerId, { producerId, epoch, lastSequence, lastTimestamp });
      }
      for (const { producerId, epoch, firstOffset, timestamp } of replica.openTransactions()) {
        const known = described.get(producerId) ?? { producerId, epoch, lastSequence: -1, lastTimestamp: timestamp };
        described.set(producerId, { ...known, transactionStart: firstOffset });
      }
      return [...described.values()];
    },
    acl: onTopic("read"),
    route: "leader",
    rpcName: "describeProducers",
    idempotent: true,
  }),

  /**
   * Reads complete batches from several partitions, waiting until `minBytes` are available or `waitMs` has passed. Each
   * partition reports its own error. The call as a whole fails only with `overloaded` or `shutting_down`.
   */
  fetch: cancelableOperation({
    handle: fetchLocally,
    acl: "public",
    route: (node, [request]) => scatterFetch(node, request),
    quota: {
      key: "consumer_byte_rate",
      resultBytes: (fetched) => sum(fetched.flatMap(({ batches }) => batches.map(({ sizeBytes }) => sizeBytes))),
    },
    withOwner: ([request], owner) => [{ ...request, owner }],
    intercept: fetchAuthorizedPartitions,
    delivery: {
      waits: ([{ waitMs }]) => waitMs > 0,
      recheck: (caller, [{ partitions }]) =>
        firstDenial(partitions, ({ topic }) => caller.authorize("read", "topic", topic)),
      withhold: (caller, [{ partitions }], fetched) =>
        fetched.map((part, at) => {
          if (part.error !== undefined || caller.allows("read", "topic", part.topic)) return part;
          for (const { refCount } of part.batches) refCount?.release();
          return deniedPartition(caller, partitions[at]!);
        }),
    },
  }),

  /**
   * Returns the start or end of the log, or the first offset at or after a timestamp (the end if there is none). The end
   * is the last stable offset.
   */
  offsetFor: operation({
    handle: offsetFor,
    acl: onTopic("describe"),
    route: "leader",
    rpcName: "offsetFor",
    idempotent: true,
  }),

  /**
   * Like `offsetFor`, but includes the leader epoch of the offset and returns null if no record matches. Validates
   * `currentEpoch`, and fails with `fenced_leader_epoch` or `unknown_leader_epoch` if it is not the partition's epoch.
   */
  listOffset: operation({
    handle: async (
      node: BrokerNode,
      topic: string,
      partition: PartitionId,
      at: OffsetSpec,
      currentEpoch?: Epoch,
      isolation?: Isolation,
    ) => {
      const replica = node.leaderReplica(topic, partition);
      checkEpoch(replica, currentEpoch);
      return await lookUpOffset(replica, at, node.platform.compression, isolation ?? "committed");
    },
    acl: onTopic("describe"),
    route: "leader",
    rpcName: "listOffset",
    idempotent: true,
  }),

  /** Returns the end offset of the largest epoch up to `epoch` (KIP-101), or null if `epoch` is newer than the log. */
  offsetForLeaderEpoch: operation({
    handle: async (node: BrokerNode, topic: string, partition: PartitionId, epoch: Epoch, currentEpoch?: Epoch) => {
      const replica = node.leaderReplica(topic, partition);
      checkEpoch(replica, currentEpoch);
      return lookUpEpochEnd(replica, epoch);
    },
    acl: onTopic("describe"),
    route: "leader",
    rpcName: "offsetForLeaderEpoch",
    idempotent: true,
  }),

  /** Deletes all records before `offset`, whatever the topic's cleanup policy, and returns the new log start offset. */
  deleteRecordsBefore: operation({
    handle: (node: BrokerNode, topic: string, partition: PartitionId, offset: Offset) =>
      trimLog(node, topic, partition, offset),
    acl: onTopic("delete"),
    route: "leader",
    rpcName: "deleteRecordsBefore",
    idempotent: true,
    audit: ([topic, partition], start) => describeDeletion(topic, partition, start),
  }),

  /**
   * Implements Kafka's DeleteRecords on the partition leader. Returns the new log start offset, or `policy_violation` if
   * the topic is only compacted, because such a topic must keep the latest record of every key. `latest` is the high
   * watermark. `waitMs` limits the wait for open transactions among the records.
   */
  deleteRecords: operation({
    handle: async (
      node: BrokerNode,
      topic: string,
      partition: PartitionId,
      before: Offset | "latest",
      waitMs?: number,
    ): Promise<Offset | "policy_violation"> => {
      const known = mustGet(node.topics, topic);
      replicaOf(known, partition);
      assertNotInternal(topic);
      if (!hasDeletePolicy(node, known)) return "policy_violation";
      const offset = before === "latest"
        ? (await lookUpOffset(node.leaderReplica(topic, partition), before, node.platform.compression, "uncommitted"))!
          .offset
        : before;
      return await trimLog(node, topic, partition, offset, waitMs);
    },
    acl: onTopic("delete"),
    route: "local",
    audit: ([topic, partition], start) =>
      start === "policy_violation" ? null : describeDeletion(topic, partition, start),
  }),
};

/** Lookups by key in compacted topics. `KeysApi` documents them. */
export const KEY_OPERATIONS = {
  lookUp: operation({
    handle: lookUpKey,
    acl: (caller, [{ topic }]) => caller.authorize("read", "topic", topic),
    route: (node, [request]) => forwardKeyLookup(node, request),
    delivery: {},
    quota: { key: "consumer_byte_rate", resultBytes: ({ record }) => record === null ? 0 : recordBytes(record, 0, 0) },
    withOwner: ([request], owner) => [{ ...request, owner }],
  }),

  progress: syncOperation({
    handle: (node: BrokerNode): readonly KeyIndexProgress[] => node.keyIndexes.progress(),
    acl: onCluster("describe"),
    route: "local",
  }),
};

export const RECORD_RPCS = {
  /** Appends the records of one partition. */
  appendRecords: internalOperation({
    handle: async (
      node: BrokerNode,
      topic: string,
      partition: PartitionId,
      records: readonly RecordInput[],
      options: ProduceOptions,
    ): Promise<ProduceAck> => {
      // A forwarded request must not create its topic. The node that received it from the client has done that.
      mustGet(node.topics, topic);
      const [outcome] = await produceRecords(node, topic, records.map((record) => ({ record, partition })), options);
      if (!outcome!.ok) throw outcome!.error;
      return outcome!.ack;
    },
    route: "leader",
    rpcName: "append",
    idempotent: ([, , , options]) => options.producer !== undefined,
  }),

  appendBatch: internalOperation({
    handle: (node: BrokerNode, topic: string, partition: PartitionId, batch: RecordBatch, options: ProduceOptions) => {
      // As in `appendRecords`, the topic must already exist.
      mustGet(node.topics, topic);
      return produceBatch(node, topic, partition, batch, options);
    },
    route: "leader",
    rpcName: "appendBatch",
    idempotent: ([, , batch]) => batch.hasProducerId,
    keepsArguments: true,
  }),

  nextProducerId: internalOperation({
    handle: async (node: BrokerNode) => await node.producerIds.next(),
    route: "controller",
    rpcName: "allocateProducerId",
    idempotent: true,
  }),

  /** Only nodes at feature level 0 call this, to resume a request with an idempotency key. */
  committedProducer: internalOperation({
    handle: async (node: BrokerNode, topic: string, partition: PartitionId, producerId: ProducerId) =>
      await committedProducer(replicaOf(mustGet(node.topics, topic), partition), producerId),
    route: "leader",
    rpcName: "committedProducer",
    idempotent: true,
  }),

  fetch: internalOperation({ handle: fetchLocally, route: "explicit", rpcName: "fetch" }),

  lookUpKey: internalOperation({ handle: lookUpKey, route: "explicit", rpcName: "lookUpKey", idempotent: true }),
};

// -- Produce ----------------------------------------------------------------------------------------------------------

/** Requires Write on the topic. Producing to a missing topic creates it, so that also requires Create. */
export function authorizeProduce(caller: Caller, topic: string, node: BrokerNode): SentinelError | null {
  return caller.authorize("write", "topic", topic) ??
    (node.topics.get(topic) === undefined ? caller.authorizeCreate(topic) : null);
}

export function bytesOf(records: readonly Pick<ProducerRecord, "record">[]): number {
  return sum(records.map(({ record }) => recordBytes(record, 0, 0)));
}

/** Declares a produce operation whose ids belong to the calling principal. */
export function idempotentProduceOperation<Options extends Pick<IdempotentOptions, "owner" | "chargedTo">, Result>(
  handle: (node: BrokerNode, ...args: IdempotentArguments<Options>) => Promise<Result>,
) {
  return operation<IdempotentArguments<Options>, Promise<Result>>({
    handle,
    acl: (caller, args, node) => authorizeProduce(caller, args[0], node),
    route: "local",
    quota: { key: "producer_byte_rate", requestBytes: ([, , records]) => bytesOf(records) },
    withOwner: ([topic, key, records, options], chargedTo) => [topic, key, records, { ...options, chargedTo }],
    intercept: (caller, [topic, key, records, options], next) => {
      const owned = { ...options, owner: ownerOf(caller.authorizer.principal) };
      return caller.pendingRecords.hold(records, () => next([topic, key, records, owned]), caller.owner);
    },
  });
}

type IdempotentArguments<Options> = [
  topic: string,
  key: string | null,
  records: readonly ProducerRecord[],
  options: Options,
];

function produceRecords(
  node: BrokerNode,
  topic: string,
  records: readonly ProducerRecord[],
  options: ProduceOptions,
): Promise<ProduceOutcome[]> {
  return measureProduce(node, () => node.produceService.produceRecords(topic, records, options));
}

function produceIdempotent(
  node: BrokerNode,
  topic: string,
  key: string | null,
  records: readonly ProducerRecord[],
  options: IdempotentOptions,
): Promise<IdempotentResult> {
  return measureProduce(node, () => produceDeduplicated(node, topic, key, records, options));
}

function produceBatch(
  node: BrokerNode,
  topic: string,
  partition: PartitionId | null,
  batch: RecordBatch,
  options: ProduceOptions,
): Promise<ProduceAck> {
  return measureProduce(node, () => node.produceService.produceBatch(topic, partition, batch, options));
}

/** Calls `produce` synchronously, and records its latency or counts its failure. */
async function measureProduce<Result>(node: BrokerNode, produce: () => Promise<Result>): Promise<Result> {
  node.assertRunning();
  const { clock } = node.platform;
  const startedMs = clock.monotonicMs();
  try {
    const result = await produce();
    node.produceLatency.record(clock.monotonicMs() - startedMs);
    return result;
  } catch (thrown) {
    node.countAndThrow(thrown);
  }
}

/** Creates the topic if necessary, and sends the records of each partition to its leader. */
async function scatterRecords(
  node: BrokerNode,
  topic: string,
  records: readonly ProducerRecord[],
  options: ProduceOptions,
): Promise<ProduceOutcome[]> {
  await node.refreshIfUnknown([topic]);
  if (node.topics.get(topic) === undefined) node.produceService.assertMayCreateFor(topic, records);
  return await node.forwardedProduces.topicCreation.run(
    topic,
    (known) => appendAtLeaders(node, known, records, options),
    options.owner,
  );
}

async function appendAtLeaders(
  node: BrokerNode,
  known: Topic,
  records: readonly ProducerRecord[],
  options: ProduceOptions,
): Promise<ProduceOutcome[]> {
  const byPartition = node.produceService.routeAndValidate(known, records);
  const topic = known.entry.name;
  const { firstSequences } = node.forwardedProduces;
  const outcomes = await Promise.all(
    byPartition.map(async ({ partition, records, indexes }): Promise<ProduceOutcome> => {
      try {
        const { producer } = options;
        const append = (guarded: ProduceOptions) =>
          node.router.run(RECORD_RPCS.appendRecords, [topic, partition, records, guarded]);
        const batch = producer && { ...producer, baseSequence: producer.sequences.get(partition) ?? 0 };
        const ack =
          await (batch ? firstSequences.guard({ topic, partition }, batch, options, append) : append(options));
        return { ok: true, ack, indexes };
      } catch (error) {
        return { ok: false, partition, error, indexes };
      }
    }),
  );
  const mismatch = outcomes.find((outcome) => !outcome.ok && isOffsetMismatch(outcome.error));
  if (mismatch?.ok === false) throw mismatch.error;
  return outcomes;
}

/** Creates the topic if necessary, chooses the partition, and sends the batch to its leader. */
async function forwardBatch(
  node: BrokerNode,
  topic: string,
  partition: PartitionId | null,
  batch: RecordBatch,
  options: ProduceOptions,
): Promise<ProduceAck> {
  await node.refreshIfUnknown([topic]);
  if (node.topics.get(topic) === undefined) {
    node.produceService.checkBatch(topic, partition, batch);
    await node.router.run(TOPIC_OPERATIONS.getOrCreateTopic, [topic, options.owner]);
  }
  const chosen = partition ?? node.produceService.nextPartition(node.topics.get(topic)?.entry.partitions ?? 1);
  const append = (guarded: ProduceOptions) => node.router.run(RECORD_RPCS.appendBatch, [topic, chosen, batch, guarded]);
  return await node.forwardedProduces.firstSequences.guard({ topic, partition: chosen }, batch, options, append);
}

// -- Fetch ------------------------------------------------------------------------------------------------------------

function fetchLocally(node: BrokerNode, request: FetchRequest): PendingFetch {
  return node.fetchService.fetch(request);
}

function scatterFetch(node: BrokerNode, request: FetchRequest): PendingFetch {
  const { id, topics, forwarder, router } = node;
  // This node reports the error for a partition that does not exist.
  const leaderOf = ({ topic, partition }: FetchPartition) =>
    topics.get(topic)?.replicas[partition] === undefined ? id : node.leaderOf(topic, partition);
  if (request.partitions.every((each) => leaderOf(each) === id)) return fetchLocally(node, request);
  const scatter = new ScatterFetch(request, {
    forwarder,
    clock: node.platform.clock,
    leaderOf,
    refreshMetadata: () => node.controllerClient.refresh(),
    fetchFrom: (leader, part) => router.call(leader, RECORD_RPCS.fetch, [part], part.waitMs + LIMITS.forwardTimeoutMs),
  });
  return { result: scatter.run(), cancel: () => scatter.cancel() };
}

/**
 * Requires Read on each topic. A denied partition gets an error of its own, and, as with any other partition error, the
 * fetch then returns without waiting.
 */
function fetchAuthorizedPartitions(
  caller: Caller,
  args: [FetchRequest],
  next: (args: [FetchRequest]) => PendingFetch,
): PendingFetch {
  const request = args[0];
  const mayRead = ({ topic }: FetchPartition): boolean => caller.allows("read", "topic", topic);
  if (request.partitions.every(mayRead)) return next(args);
  const isAllowed = request.partitions.map(mayRead);
  const partitions = request.partitions.filter((_, at) => isAllowed[at]);
  const pending = partitions.length === 0 ? EMPTY_FETCH : next([{ ...request, partitions, waitMs: 0 }]);
  const result = pending.result.then((allowed) => {
    const fetched = allowed.values();
    return request.partitions.map((each, at) => isAllowed[at] ? fetched.next().value! : deniedPartition(caller, each));
  });
  return { result, cancel: () => pending.cancel() };
}

const EMPTY_FETCH: PendingFetch = { result: Promise.resolve([]), cancel: () => {} };

function deniedPartition(caller: Caller, { topic, partition }: FetchPartition): FetchedPartition {
  const error = caller.denial("read", "topic", topic);
  return { topic, partition, offset: -1, batches: [], highWatermark: -1, lastStable: -1, logStart: -1, error };
}

// -- Offsets and keys -------------------------------------------------------------------------------------------------

async function offsetFor(
  node: BrokerNode,
  topic: string,
  partition: PartitionId,
  at: "earliest" | "latest" | TimestampMs,
): Promise<OffsetAndTimestamp> {
  const replica = node.leaderReplica(topic, partition);
  const found = await lookUpOffset(replica, at, node.platform.compression, "committed");
  const { offset, timestamp } = found ?? { offset: replica.visibleLastStableOffset, timestamp: -1 };
  return { offset, timestamp };
}

async function trimLog(
  node: BrokerNode,
  topic: string,
  partition: PartitionId,
  offset: Offset,
  waitMs: number = LIMITS.deleteRecordsWaitMs,
): Promise<Offset> {
  node.assertRunning();
  assertNotInternal(topic);
  return await deleteRecordsBefore(node.leaderReplica(topic, partition), offset, node.platform.clock, waitMs);
}

function describeDeletion(topic: string, partition: PartitionId, logStart: Offset): string {
  return `deleted the records of ${topic}-${partition} before offset ${logStart}`;
}

function hasDeletePolicy(node: BrokerNode, topic: Topic): boolean {
  const policy = topicConfigEntries(node, topic).find(({ name }) => name === "cleanup.policy")?.value ?? "delete";
  return policy.split(",").some((item) => item.trim() === "delete");
}

function lookUpKey(node: BrokerNode, request: KeyLookupRequest): Promise<KeyLookup> {
  return node.keyIndexes.lookUp(request);
}

async function forwardKeyLookup(node: BrokerNode, request: KeyLookupRequest): Promise<KeyLookup> {
  const { topic, key, onWait, ...rest } = request;
  await node.refreshIfUnknown([topic]);
  const partition = node.keyIndexes.partitionOf(request);
  // A lookup on another node cannot be canceled, but it waits no longer than `waitMs`.
  const isLocal = node.leaderOf(topic, partition) === node.id;
  const forwarded = { ...rest, topic, key, partition, ...(isLocal && onWait !== undefined ? { onWait } : {}) };
  return await node.router.forwardToLeader(topic, partition, RECORD_RPCS.lookUpKey, [forwarded]);
}
