/** Operations on leases and queues. `LeasesApi` and `QueuesApi` document them. */
import type { Operation as AclOperation } from "../../base/acl_rule.ts";
import { SentinelError } from "../../base/errors.ts";
import type { Offset, PartitionId } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import type { TxnClaim } from "../../coordinator/group/group_transactions.ts";
import { deadLetterTopic } from "../../coordinator/group/lease/dead_letters.ts";
import { isNoOp } from "../../coordinator/group/lease/lease_changes.ts";
import type {
  AcquiredLease,
  AcquireRequest,
  DeadLetterQuery,
  DeadLetterRange,
  PendingLeases,
  QueueStatus,
} from "../../coordinator/group/lease/leases_api.ts";
import { QUEUE_DEFAULTS, type QueueSettings } from "../../coordinator/group/lease/queue_settings.ts";
import {
  type ChangeOutcome,
  type LeaseAck,
  type LeaseChange,
  parseLeaseToken,
} from "../../coordinator/group/lease/types.ts";
import { OFFSETS_TOPIC } from "../../metadata/internal_topics.ts";
import { recordBytes } from "../../records/build_batch.ts";
import type { StoredRecord } from "../../records/record.ts";
import { type Identity, identityOf } from "../../security/identity.ts";
import { sum } from "../../security/quotas.ts";
import type { BrokerNode } from "../broker_node.ts";
import type { Caller } from "../caller.ts";
import type { RouteTarget } from "../forwarding/forwarder.ts";
import { cancelableOperation, firstDenial, internalOperation, onGroup, operation } from "./operation.ts";
import { authorizeProduce } from "./records.ts";

/** Workers need the same ACLs as group members. */
export const LEASE_OPERATIONS = {
  acquire: cancelableOperation({
    handle: acquireLocally,
    acl: (caller, [groupId, { topics, mode, attemptsMax = null }], node) =>
      caller.authorize("read", "group", groupId) ?? authorizeTopics(caller, "read", topics) ??
        // The caller becomes the owner, and a record that it cannot dead-letter would block its partition.
        authorizeDeadLetters(caller, node, groupId, mode === "ordered" && attemptsMax !== null ? topics : []),
    withOwner: ([groupId, request], owner) => [groupId, { ...request, owner }],
    route: (node, [groupId, request]) => forwardAcquire(node, groupId, request),
    delivery: {
      waits: ([, request]) => request.waitMs > 0,
      withhold: (_caller, [groupId], leases, denial, node) => {
        releaseLeases(node, groupId, leases);
        throw denial;
      },
    },
    quota: { key: "consumer_byte_rate", resultBytes: (leases) => bytesOf(leases.flatMap(({ records }) => records)) },
    intercept: (caller, [groupId, request], next) =>
      next([groupId, { ...request, caller: identityOf(caller.authorizer) }]),
  }),

  change: operation({
    handle: changeLocally,
    acl: onGroup("read"),
    route: (node, [groupId, changes]) => forwardChange(node, groupId, changes),
  }),
};

export const QUEUE_OPERATIONS = {
  /** The caller becomes the owner, so it needs every permission that the settings will use. */
  configure: operation({
    handle: configure,
    acl: (caller, [groupId, { topics, maxAttempts, retainUnfinished }], node) =>
      caller.authorize("alter_configs", "group", groupId) ?? authorizeOwner(caller) ??
        caller.authorize("read", "group", groupId) ?? authorizeTopics(caller, "read", topics) ??
        authorizeDeadLetters(caller, node, groupId, maxAttempts === null ? [] : topics) ??
        authorizeTopics(caller, "alter_configs", retainUnfinished ? topics : []),
    route: async (node, args) => {
      await node.requireFeature("queueSettings", "store queue settings");
      await node.router.run(QUEUE_RPCS.configure, args);
    },
    intercept: (caller, [groupId, settings], next) => next([groupId, settings, identityOf(caller.authorizer)!]),
    audit: ([groupId, { push }]) =>
      `stored the queue settings of group ${groupId}${push ? `, which pushes to ${originOf(push.url)}` : ""}`,
  }),

  /** Omits the depth of topics that the caller may not describe, and a push URL's path unless it may change it. */
  status: operation({
    handle: (node: BrokerNode, groupId: string) => node.groups.queues.status(groupId),
    acl: onGroup("describe"),
    route: "group_coordinator",
    rpcName: "queueStatus",
    idempotent: true,
    intercept: async (caller, args, next) => {
      const status = await next(args);
      return status && visiblePart(caller, status);
    },
  }),

  /** Omits the groups and topics that the caller may not describe. */
  ownStatuses: operation({
    handle: (node: BrokerNode, countMax: number) => node.groups.queues.ownStatuses(countMax),
    acl: "public",
    route: "local",
    intercept: async (caller, args, next) => {
      if (!caller.allows("describe", "group", null)) return [];
      const visible = (await next(args)).filter(({ groupId }) => caller.allows("describe", "group", groupId));
      return visible.map((status) => visiblePart(caller, status));
    },
  }),

  setPaused: operation({
    handle: async (node: BrokerNode, groupId: string, isPaused: boolean) => {
      await node.requireFeature("queueSettings", "pause a queue");
      await node.groups.queues.setPaused(groupId, isPaused);
    },
    acl: onGroup("alter_configs"),
    route: "group_coordinator",
    rpcName: "pauseQueue",
    idempotent: true,
    audit: ([groupId, isPaused]) => `${isPaused ? "paused" : "resumed"} group ${groupId}`,
  }),

  deadLetters: operation({
    handle: (node: BrokerNode, groupId: string, query: DeadLetterQuery) =>
      node.groups.queues.deadLetters(groupId, query),
    acl: (caller, [groupId, { topic }]) =>
      caller.authorize("describe", "group", groupId) ??
        caller.authorize("read", "topic", deadLetterTopic(topic, groupId)),
    route: "group_coordinator",
    rpcName: "listDeadLetters",
    idempotent: true,
    quota: { key: "consumer_byte_rate", resultBytes: ({ records }) => bytesOf(records) },
  }),

  redrive: operation({
    handle: redrive,
    acl: authorizeRedrive,
    route: "group_coordinator",
    rpcName: "redriveDeadLetters",
    audit: ([groupId, { topic }], count) => `redrove ${count} dead letters of topic ${topic} in group ${groupId}`,
  }),

  purge: operation({
    handle: async (node: BrokerNode, groupId: string, range: DeadLetterRange) => {
      await node.requireFeature("queueSettings", "purge dead letters");
      return await node.groups.queues.purge(groupId, range);
    },
    acl: authorizeRedrive,
    route: "group_coordinator",
    rpcName: "purgeDeadLetters",
    audit: ([groupId, { topic }], count) => `purged ${count} dead letters of topic ${topic} in group ${groupId}`,
  }),
};

export const QUEUE_RPCS = {
  pinLeases: internalOperation({
    handle: (node: BrokerNode, groupId: string, transaction: TxnClaim, acks: readonly LeaseAck[]) =>
      node.groups.pinLeases(groupId, transaction, acks),
    route: "group_coordinator",
    rpcName: "pinLeases",
    idempotent: true,
  }),

  acquire: internalOperation({
    handle: acquireLocally,
    route: "explicit",
    rpcName: "acquireLeases",
    idempotent: true,
    waitMs: ([, request]) => request.waitMs,
  }),

  change: internalOperation({ handle: changeLocally, route: "explicit", rpcName: "updateLeases", idempotent: true }),

  /** The RPC of feature level 0, whose requests have all the terms and do not identify the caller. */
  acquireV0: internalOperation({
    handle: (node: BrokerNode, groupId: string, request: AcquireRequest) =>
      acquireLocally(node, groupId, { ...request, caller: null }),
    route: "explicit",
    rpcName: "takeLeases",
    idempotent: true,
    waitMs: ([, request]) => request.waitMs,
  }),

  /** The RPC of feature level 0. A node of that level would treat a release as an acknowledgment. */
  changeV0: internalOperation({ handle: changeLocally, route: "explicit", rpcName: "changeLeases", idempotent: true }),

  /** Only nodes of feature level 0 call this, so it fails with an error that asks for the upgrade. */
  redriveV0: internalOperation({
    handle: (node: BrokerNode, groupId: string, topic: string) => redrive(node, groupId, { topic }),
    route: "explicit",
    rpcName: "retryDeadLetters",
  }),

  configure: internalOperation({
    handle: configure,
    route: "group_coordinator",
    rpcName: "configureQueue",
    idempotent: true,
  }),

  retainedOffsets: internalOperation({
    handle: (node: BrokerNode, topic: string, shards: readonly PartitionId[]) =>
      node.groups.queues.retainedOffsets(topic, shards),
    route: "explicit",
    rpcName: "retainedOffsets",
  }),
};

/**
 * Returns, for each partition of a topic, the offset from which queues need its records, or Infinity if none does.
 * Rejects unless every group coordinator responds.
 */
export async function retainedOffsets(node: BrokerNode, topic: string): Promise<(partition: PartitionId) => Offset> {
  const shards = node.topics.get(OFFSETS_TOPIC)?.replicas ?? [];
  const unavailable = new SentinelError("coordinator_unavailable", "A group coordinator is not available");
  if ((shards.length === 0 && node.member !== null) || node.tier?.isRestoring === true) throw unavailable;
  const calls = [...Map.groupBy(shards, node.leaderOfReplica)].map(async ([leader, led]) => {
    if (leader === null) throw unavailable;
    const partitions = led.map(({ partition }) => partition);
    return await node.router.call(leader, QUEUE_RPCS.retainedOffsets, [topic, partitions], LIMITS.peerUpMsMax).result;
  });
  const floors = (await Promise.all(calls)).filter((each) => each !== null);
  return (partition) => Math.min(...floors.map((each) => each[partition] ?? 0));
}

function acquireLocally(node: BrokerNode, groupId: string, request: AcquireRequest): PendingLeases {
  return node.groups.leases.acquire(groupId, request);
}

function changeLocally(
  node: BrokerNode,
  groupId: string,
  changes: readonly LeaseChange[],
): Promise<readonly ChangeOutcome[]> {
  return node.groups.leases.change(groupId, changes);
}

/** Returns leases that no worker has received, so that their records need not wait for the leases to expire. */
function releaseLeases(node: BrokerNode, groupId: string, leases: readonly AcquiredLease[]): void {
  const changes = leases.map(({ token }): LeaseChange => ({ kind: "release", claim: parseLeaseToken(token) }));
  if (changes.length > 0) node.router.run(LEASE_OPERATIONS.change, [groupId, changes]).catch(() => {});
}

async function configure(node: BrokerNode, groupId: string, settings: QueueSettings, owner?: Identity): Promise<void> {
  await node.groups.queues.configure(groupId, node.push.seal(groupId, settings), owner);
}

async function redrive(node: BrokerNode, groupId: string, range: DeadLetterRange): Promise<number> {
  await node.requireFeature("queueSettings", "redrive dead letters");
  return await node.groups.queues.redrive(groupId, range);
}

// -- Forwarding to a coordinator that may not have been upgraded yet --------------------------------------------------

function forwardAcquire(node: BrokerNode, groupId: string, request: AcquireRequest): PendingLeases {
  const target = coordinatorOf(node, groupId);
  let pending = node.router.forward(target, QUEUE_RPCS.acquire, [groupId, request]);
  let isCancelled = false;
  const result = pending.result.catch((thrown: unknown) => {
    if (!isUnknownRpc(thrown)) throw thrown;
    if (isCancelled) return [];
    const { caller: _, mode = "ordered", leaseMs = QUEUE_DEFAULTS.visibilityTimeoutMs, ...rest } = request;
    const { attemptsMax = mode === "ordered" ? null : QUEUE_DEFAULTS.maxAttempts } = request;
    pending = node.router.forward(target, QUEUE_RPCS.acquireV0, [groupId, { ...rest, mode, leaseMs, attemptsMax }]);
    const ordering = mode === "ordered" ? "partition" as const : "none" as const;
    return pending.result.then((leases) => leases.map((lease) => ({ ...lease, ordering, leaseMs })));
  });
  const cancel = (): void => {
    isCancelled = true;
    pending.cancel();
  };
  return { result, cancel };
}

async function forwardChange(
  node: BrokerNode,
  groupId: string,
  changes: readonly LeaseChange[],
): Promise<readonly ChangeOutcome[]> {
  const target = coordinatorOf(node, groupId);
  try {
    return await node.router.forward(target, QUEUE_RPCS.change, [groupId, changes]).result;
  } catch (thrown) {
    if (!isUnknownRpc(thrown)) throw thrown;
    const outcomes = await node.router.forward(target, QUEUE_RPCS.changeV0, [groupId, changes.map(toV0)]).result;
    return outcomes.map((outcome, at) => isNoOp(changes[at]!) ? { error: null } : outcome);
  }
}

/** Level 0 has neither defaults nor releases. */
function toV0(change: LeaseChange): LeaseChange {
  if (change.kind === "ack") return change;
  if (change.kind === "extend") return { ...change, ms: change.ms ?? QUEUE_DEFAULTS.visibilityTimeoutMs };
  if (change.kind === "release") return { ...change, kind: "nack", delayMs: 0, isDead: false };
  return { ...change, delayMs: change.delayMs ?? QUEUE_DEFAULTS.backoff.initialMs, isDead: change.isDead ?? false };
}

function coordinatorOf(node: BrokerNode, groupId: string): RouteTarget {
  const name = `Group ${JSON.stringify(groupId.slice(0, 100))}`;
  return { name, node: () => node.groups.coordinatorOf(groupId, node.leaderOfReplica) };
}

function isUnknownRpc(thrown: unknown): boolean {
  return thrown instanceof SentinelError && thrown.code === "unsupported_version";
}

// -- Authorization ----------------------------------------------------------------------------------------------------

function authorizeTopics(caller: Caller, operation: AclOperation, topics: readonly string[]): SentinelError | null {
  return firstDenial(topics, (topic) => caller.authorize(operation, "topic", topic));
}

/** Requires permission to produce to the group's dead-letter topic for each of `topics`. */
function authorizeDeadLetters(
  caller: Caller,
  node: BrokerNode,
  groupId: string,
  topics: readonly string[],
): SentinelError | null {
  return firstDenial(topics, (topic) => authorizeProduce(caller, deadLetterTopic(topic, groupId), node));
}

function authorizeOwner(caller: Caller): SentinelError | null {
  if (identityOf(caller.authorizer) !== null) return null;
  return new SentinelError("forbidden_group", "A minted token cannot own a queue, because the queue would outlive it");
}

/** A redrive shows dead letters to the workers of the source topic, as if the caller had produced them to it. */
function authorizeRedrive(
  caller: Caller,
  [groupId, { topic }]: readonly [string, DeadLetterRange],
): SentinelError | null {
  return caller.authorize("read", "group", groupId) ?? caller.authorize("write", "topic", topic) ??
    caller.authorize("read", "topic", deadLetterTopic(topic, groupId));
}

function visiblePart(caller: Caller, status: QueueStatus): QueueStatus {
  const topics = status.topics.filter(({ topic }) => caller.allows("describe", "topic", topic));
  const { groupId, settings } = status;
  if (settings?.push === undefined || caller.allows("alter_configs", "group", groupId)) return { ...status, topics };
  return { ...status, topics, settings: { ...settings, push: { ...settings.push, url: originOf(settings.push.url) } } };
}

/** Drops the path and query of a normalized URL, because many services put an access key there. */
function originOf(url: string): string {
  return url.split("/", 3).join("/");
}

function bytesOf(records: readonly StoredRecord[]): number {
  return sum(records.map((record) => recordBytes(record, 0, 0)));
}
