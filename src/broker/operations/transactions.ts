/**
 * Operations on Kafka transactions. `coordinator/transaction/` decides their outcome, and
 * `partitions/produce/transaction_verifier.ts` applies it to each partition.
 *
 * An operation on a coordinator can always fail with `not_coordinator`, `coordinator_loading`, `coordinator_unavailable`
 * or `overloaded`, and may then be retried. One that names a producer fails with `producer_fenced` or
 * `invalid_producer_id_mapping` unless that is the id's current producer.
 */
import { CLUSTER } from "../../base/acl_rule.ts";
import { SentinelError } from "../../base/errors.ts";
import { type NodeId, type PartitionId, partitionName } from "../../base/ids.ts";
import type { MarkerRequest, Participant, TxnProducer, TxnRef, VerifyRequest } from "../../base/transaction.ts";
import {
  transactionalIdError,
  type TransactionDescription,
  type TransactionFilter,
  type TransactionListing,
  unknownId,
} from "../../coordinator/transaction/transaction_service.ts";
import {
  type EndRequest,
  type InitRequest,
  isInProgress,
  isPrepared,
} from "../../coordinator/transaction/transaction_state.ts";
import { assertNotInternal, isInternalTopic, TRANSACTIONS_TOPIC } from "../../metadata/internal_topics.ts";
import { assertTopicId, mustGet } from "../../partitions/topic_registry.ts";
import type { BrokerNode } from "../broker_node.ts";
import type { Caller } from "../caller.ts";
import { type AclCheck, internalOperation, onCluster, operation, property } from "./operation.ts";

export interface AddPartitionsRequest extends TxnProducer {
  readonly partitions: readonly { readonly topic: string; readonly partition: PartitionId }[];
  /** Fails with `transaction_abortable` instead of adding a partition. */
  readonly verifyOnly: boolean;
}

/** Why a partition cannot be added to a transaction, or null. */
export type PartitionRejection = "forbidden_topic" | "unknown_partition" | null;

export const TRANSACTION_OPERATIONS = {
  /** Creates the internal topic if necessary. Returns null if the id's partition has no leader. */
  findCoordinator: operation({
    handle: async (node: BrokerNode, id: string): Promise<NodeId | null> => {
      await node.transactions.prepare();
      return node.transactions.coordinatorOf(id);
    },
    acl: onTransaction("describe"),
    route: "local",
  }),

  /**
   * Fences the id's earlier producers, aborts its ongoing transaction, and returns the new producer id and epoch. Only a
   * new id or a rotated producer id has epoch 0. Fails with `invalid_transaction_timeout`.
   */
  init: operation({
    handle: (node: BrokerNode, id: string, request: InitRequest) => node.transactions.init(id, request),
    acl: onTransaction("write"),
    withOwner: ([id, request], owner) => [id, { ...request, owner }],
    route: "transaction_coordinator",
    rpcName: "initTransactions",
  }),

  /**
   * Adds all of the partitions or none, and begins a transaction if none is ongoing. Returns an entry for each partition.
   * They were added only if every entry is null.
   */
  addPartitions: operation({
    handle: addPartitions,
    acl: onTransaction("write"),
    intercept: async (caller, args, next) => {
      const { partitions } = args[1];
      const topics = [...new Set(partitions.map(({ topic }) => topic))];
      const denied = new Set(topics.filter((topic) => caller.authorize("write", "topic", topic) !== null));
      return denied.size === 0
        ? await next(args)
        : partitions.map(({ topic }) => denied.has(topic) ? "forbidden_topic" : null);
    },
    route: "transaction_coordinator",
    rpcName: "addPartitionsToTransaction",
  }),

  /** Lets the transaction commit offsets for the group, and begins a transaction if none is ongoing. */
  addGroup: operation({
    handle: async (node: BrokerNode, id: string, producer: TxnProducer, groupId: string): Promise<void> => {
      await node.transactions.add(id, producer, [{ groupId }], true);
    },
    acl: (caller, [id, , groupId]) =>
      authorizeTransaction(caller, "write", id) ?? caller.authorize("read", "group", groupId),
    route: "transaction_coordinator",
    rpcName: "addGroupToTransaction",
  }),

  /**
   * Resolves when the outcome is durable, with the producer id and epoch for the next transaction. The markers follow in
   * the background. Fails with `invalid_txn_state` if there is no transaction or it has the opposite outcome.
   */
  end: operation({
    handle: (node: BrokerNode, id: string, request: EndRequest) => node.transactions.end(id, request),
    acl: onTransaction("write"),
    route: "transaction_coordinator",
    rpcName: "endTransaction",
  }),

  /** Aborts the id's ongoing transaction and fences its producer. Returns false if no transaction was ongoing. */
  abort: operation({
    handle: async (node: BrokerNode, id: string): Promise<boolean> => {
      await assertTopicExists(node, id);
      return await node.router.run(TRANSACTION_RPCS.abort, [id, null]);
    },
    acl: onTransaction("write"),
    route: "local",
    audit: ([id], hasAborted) => hasAborted ? `aborted the transaction of ${JSON.stringify(id)}` : null,
  }),

  /** Aborts a producer's open transaction, even if no coordinator knows it, as after an unsafe recovery (KIP-664). */
  abortInPartition: operation({
    handle: abortInPartition,
    acl: (caller) =>
      caller.allows("alter", "cluster", CLUSTER) ? null : caller.authorize("cluster_action", "cluster", CLUSTER),
    route: "leader",
    rpcName: "abortInPartition",
    audit: ([topic, partition, { producerId }]) =>
      `aborted the transaction of producer ${producerId} in ${partitionName(topic, partition)}`,
  }),

  /** Omits the topics and groups that the caller may not describe. Fails with `unknown_transactional_id`. */
  describe: operation({
    handle: async (node: BrokerNode, id: string): Promise<TransactionDescription> => {
      await assertTopicExists(node, id);
      return await node.router.run(TRANSACTION_RPCS.describe, [id]);
    },
    acl: onTransaction("describe"),
    intercept: async (caller, args, next) => {
      const described = await next(args);
      return {
        ...described,
        partitions: described.partitions.filter(({ topic }) => caller.allows("describe", "topic", topic)),
        groups: described.groups.filter(({ groupId }) => caller.allows("describe", "group", groupId)),
      };
    },
    route: "local",
  }),

  /** Lists the ids that the caller may describe. Kafka clients ask each node for those that it coordinates. */
  list: operation({
    handle: (node: BrokerNode, filter: TransactionFilter) => {
      const led = node.topics.get(TRANSACTIONS_TOPIC)?.replicas.filter(({ leader }) => (leader ?? node.id) === node.id);
      return node.transactions.list(led?.map(({ partition }) => partition) ?? [], filter);
    },
    acl: "authenticated",
    intercept: async (caller, args, next) =>
      (await next(args)).filter(({ transactionalId }) =>
        caller.allows("describe", "transactional_id", transactionalId)
      ),
    route: (node, [filter]) => listEverywhere(node, filter),
  }),

  stats: property({
    handle: (node: BrokerNode) => node.transactions.stats,
    acl: onCluster("describe"),
    route: "local",
  }),
};

export const TRANSACTION_RPCS = {
  /**
   * Returns the producer's ongoing transaction. Fails with `transaction_abortable` if that lacks the participant, and with
   * `concurrent_transactions` if the previous transaction is still being completed.
   */
  verifyTransaction: internalOperation({
    handle: (node: BrokerNode, id: string, request: VerifyRequest) => node.transactions.verify(id, request),
    route: "transaction_coordinator",
    rpcName: "verifyTransaction",
    idempotent: true,
  }),

  /** Whether the transaction's outcome is decided and some participant may not have stored it. */
  isTransactionPrepared: internalOperation({
    handle: async (node: BrokerNode, _: string, ref: TxnRef) =>
      isPrepared({ status: await node.transactions.statusOf(ref) ?? "Empty" }),
    route: "transaction_coordinator",
    rpcName: "isTransactionPrepared",
    idempotent: true,
  }),

  /** Whether the transaction is ongoing or prepared. If not, its participants will never hear of it again. */
  isTransactionActive: internalOperation({
    handle: async (node: BrokerNode, _: string, ref: TxnRef) =>
      isInProgress({ status: await node.transactions.statusOf(ref) ?? "Empty" }),
    route: "transaction_coordinator",
    rpcName: "isTransactionActive",
    idempotent: true,
  }),

  /** See `TransactionVerifier.writeMarker`. */
  writeTxnMarker: internalOperation({
    handle: async (node: BrokerNode, topic: string, partition: PartitionId, request: MarkerRequest): Promise<void> => {
      assertTopicId(topic, mustGet(node.topics, topic).entry.topicId, request.topicId);
      await node.transactionVerifier.writeMarker(node.leaderReplica(topic, partition), request);
    },
    route: "leader",
    rpcName: "writeTxnMarker",
    idempotent: true,
  }),

  /** With a `producer`, aborts only that producer's transaction. */
  abort: internalOperation({
    handle: (node: BrokerNode, id: string, producer: TxnProducer | null) => node.transactions.abort(id, producer),
    route: "transaction_coordinator",
    rpcName: "abortTransaction",
  }),

  describe: internalOperation({
    handle: (node: BrokerNode, id: string) => node.transactions.describe(id),
    route: "transaction_coordinator",
    rpcName: "describeTransaction",
    idempotent: true,
  }),

  /** The first argument is always `TRANSACTIONS_TOPIC`. */
  list: internalOperation({
    handle: (node: BrokerNode, _: string, partition: PartitionId, filter: TransactionFilter) =>
      node.transactions.list([partition], filter),
    route: "leader",
    rpcName: "listTransactions",
    idempotent: true,
  }),
};

/** Requires `operation` on a transactional id, and rejects an id that is invalid. */
export function authorizeTransaction(
  caller: Caller,
  operation: "write" | "describe",
  id: string,
): SentinelError | null {
  return caller.authorize(operation, "transactional_id", id) ?? transactionalIdError(id);
}

function onTransaction(operation: "write" | "describe"): AclCheck<readonly [string, ...unknown[]]> {
  return (caller, args) => authorizeTransaction(caller, operation, args[0]);
}

/** Keeps a lookup from creating the internal topic. */
async function assertTopicExists(node: BrokerNode, id: string): Promise<void> {
  await node.refreshIfUnknown([TRANSACTIONS_TOPIC]);
  if (!node.transactions.isOpen) throw unknownId(id);
}

async function addPartitions(
  node: BrokerNode,
  id: string,
  request: AddPartitionsRequest,
): Promise<PartitionRejection[]> {
  const { partitions, producerId, epoch, verifyOnly } = request;
  await node.refreshIfUnknown(partitions.map(({ topic }) => topic));
  const participants: Participant[] = [];
  const rejections = partitions.map(({ topic, partition }): PartitionRejection => {
    if (isInternalTopic(topic)) return "forbidden_topic";
    const known = node.topics.get(topic);
    if (known?.replicas[partition] === undefined) return "unknown_partition";
    participants.push({ topic: known.entry.name, topicId: known.entry.topicId, partition });
    return null;
  });
  if (participants.length === partitions.length) {
    await node.transactions.add(id, { producerId, epoch }, participants, !verifyOnly);
  }
  return rejections;
}

async function listEverywhere(node: BrokerNode, filter: TransactionFilter): Promise<TransactionListing[]> {
  await node.refreshIfUnknown([TRANSACTIONS_TOPIC]);
  const replicas = node.topics.get(TRANSACTIONS_TOPIC)?.replicas ?? [];
  const lists = replicas.map(({ topic, partition }) =>
    node.router.run(TRANSACTION_RPCS.list, [topic, partition, filter])
  );
  return (await Promise.all(lists)).flat();
}

/**
 * Kafka appends the marker unconditionally, which can abort one partition of a transaction that then commits. Here, a
 * transaction that its coordinator still knows is aborted there, as a whole.
 */
async function abortInPartition(
  node: BrokerNode,
  topic: string,
  partition: PartitionId,
  producer: TxnProducer,
): Promise<void> {
  const { producerId, epoch } = producer;
  assertNotInternal(topic);
  const replica = node.leaderReplica(topic, partition);
  const open = replica.openTransaction(producerId);
  if (open === null) return await replica.confirmLeadership?.() ?? undefined;
  if (epoch < open.epoch) {
    const detail = `The open transaction of producer ${producerId} has epoch ${open.epoch}, not ${epoch}`;
    throw new SentinelError("invalid_producer_epoch", detail);
  }
  const [known] = await listEverywhere(node, { producerIds: [producerId] });
  if (known === undefined || !isInProgress(known)) {
    return await node.transactionVerifier.abortHanging(replica, producerId, open.firstOffset);
  }
  const { transactionalId } = known;
  const hasAborted = await node.router.run(TRANSACTION_RPCS.abort, [transactionalId, {
    producerId,
    epoch: open.epoch,
  }]);
  if (hasAborted) return;
  const detail = `Transactional id ${JSON.stringify(transactionalId)} has another transaction in progress. Retry`;
  throw new SentinelError("concurrent_transactions", detail);
}
