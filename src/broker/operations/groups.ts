/**
 * Operations on consumer groups. `GroupsApi` documents them. Most group operations return
 * errors as values, so they declare `denied` to report a denial in the same way.
 */
import { asSentinelError } from "../../base/errors.ts";
import { partitionName } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import type { TxnOutcome, TxnRef } from "../../base/transaction.ts";
import type { TopicViewer } from "../../coordinator/group/consumer/topic_patterns.ts";
import {
  type ConsumerHeartbeat,
  type ConsumerHeartbeatResult,
  heartbeatFailure,
  JOIN_EPOCH,
} from "../../coordinator/group/consumer/types.ts";
import type {
  CommitOptions,
  CommitPartition,
  FetchOffsetsOptions,
  GroupLag,
  GroupList,
  JoinGroupRequest,
  PartitionOutcome,
} from "../../coordinator/group/groups_api.ts";
import type { TxnClaim } from "../../coordinator/group/group_transactions.ts";
import { withLeaderEndOffsets } from "../../coordinator/group/lag.ts";
import {
  type GroupListing,
  joinFailure,
  type LeavingMember,
  type MemberIdentity,
  type SettingsPolicy,
  syncFailure,
  type SyncRequest,
  type TopicPartition,
} from "../../coordinator/group/types.ts";
import { OFFSETS_TOPIC } from "../../metadata/internal_topics.ts";
import type { BrokerNode } from "../broker_node.ts";
import type { Caller } from "../caller.ts";
import { firstDenial, internalOperation, onGroup, operation, property, syncOperation } from "./operation.ts";
import { leaderPartitionStates } from "./topics.ts";
import { authorizeTransaction } from "./transactions.ts";

export const GROUP_OPERATIONS = {
  prepare: operation({
    handle: (node: BrokerNode, groupId: string) => node.groups.prepare(groupId),
    acl: onGroup("describe"),
    denied: (code) => code,
    route: "local",
  }),

  coordinatorOf: syncOperation({
    handle: (node: BrokerNode, groupId: string) => node.groups.coordinatorOf(groupId),
    acl: onGroup("describe"),
    route: "local",
  }),

  whenLoaded: operation({
    handle: (node: BrokerNode, groupId: string) => node.groups.whenLoaded(groupId),
    acl: onGroup("describe"),
    // There is nothing to wait for, because a forwarded call is retried until the coordinator has loaded the group.
    route: async () => {},
  }),

  join: operation({
    handle: (node: BrokerNode, groupId: string, request: JoinGroupRequest) => node.groups.join(groupId, request),
    acl: onGroup("read"),
    denied: (code, [, request]) => joinFailure(code, request.memberId),
    withOwner: ([groupId, request], owner) => [groupId, { ...request, owner }],
    ...ofGroup("join"),
    idempotent: true,
    waitMs: () => LIMITS.groupSessionTimeoutMsMax,
  }),

  sync: operation({
    handle: (node: BrokerNode, groupId: string, request: SyncRequest) => node.groups.sync(groupId, request),
    acl: onGroup("read"),
    denied: (code) => syncFailure(code),
    ...ofGroup("sync"),
    idempotent: true,
    waitMs: () => LIMITS.groupSessionTimeoutMsMax,
  }),

  heartbeat: operation({
    handle: (node: BrokerNode, groupId: string, member: MemberIdentity) => node.groups.heartbeat(groupId, member),
    acl: onGroup("read"),
    denied: (code) => code,
    ...ofGroup("heartbeat"),
    idempotent: true,
  }),

  leave: operation({
    handle: (node: BrokerNode, groupId: string, members: readonly LeavingMember[]) =>
      node.groups.leave(groupId, members),
    acl: onGroup("read"),
    denied: (error, [, members]) => members.map((member) => ({ ...member, error })),
    ...ofGroup("leave"),
  }),

  /**
   * Also requires Describe on each topic that the request names. Only Kafka clients send it, and they find the coordinator
   * themselves. It cannot be forwarded, because the coordinator needs the caller's permissions to resolve a pattern.
   */
  consumerHeartbeat: operation({
    handle: consumerHeartbeat,
    acl: (caller, [groupId, { topicNames }]) =>
      caller.authorize("read", "group", groupId) ??
        firstDenial(topicNames ?? [], (topic) => caller.authorize("describe", "topic", topic)),
    denied: (code) => heartbeatFailure(code),
    withOwner: ([groupId, request], owner) => [groupId, { ...request, owner }],
    route: "local",
    intercept: (caller, [groupId, request], next) => next([groupId, request, caller.authorizer]),
  }),

  /** Also requires Read on each topic. */
  commitOffsets: operation({
    handle: (
      node: BrokerNode,
      groupId: string,
      member: MemberIdentity,
      partitions: readonly CommitPartition[],
      options?: CommitOptions,
    ) => node.groups.commitOffsets(groupId, member, partitions, options),
    acl: onGroup("read"),
    denied: (error, [, , partitions]) => partitions.map(({ topic, partition }) => ({ topic, partition, error })),
    withOwner: ([groupId, member, partitions, options], owner) => [groupId, member, partitions, { ...options, owner }],
    ...ofGroup("commitOffsets"),
    idempotent: true,
    intercept: async (caller, [groupId, member, partitions, options], next) => {
      const allowed = partitions.filter(({ topic }) => caller.authorize("read", "topic", topic) === null);
      return withDeniedPartitions(partitions, allowed, await next([groupId, member, allowed, options]));
    },
  }),

  /** Also requires Read on each topic. Only Kafka clients call this, and they find the coordinator themselves. */
  commitTransactionalOffsets: operation({
    handle: (
      node: BrokerNode,
      groupId: string,
      member: MemberIdentity,
      partitions: readonly CommitPartition[],
      transaction: TxnClaim,
      options?: Pick<CommitOptions, "owner">,
    ) => node.groups.commitTransactionalOffsets(groupId, member, partitions, transaction, options),
    acl: (caller, [groupId, , , { transactionalId }]) =>
      authorizeTransaction(caller, "write", transactionalId) ?? caller.authorize("read", "group", groupId),
    denied: (error, [, , partitions]) => partitions.map(({ topic, partition }) => ({ topic, partition, error })),
    withOwner: ([groupId, member, partitions, claim], owner) => [groupId, member, partitions, claim, { owner }],
    route: "local",
    intercept: async (caller, [groupId, member, partitions, ...rest], next) => {
      const allowed = partitions.filter(({ topic }) => caller.authorize("read", "topic", topic) === null);
      return withDeniedPartitions(partitions, allowed, await next([groupId, member, allowed, ...rest]));
    },
  }),

  /** Also requires Describe on each topic. When all offsets are requested, denied topics are omitted. */
  fetchOffsets: operation({
    handle: (
      node: BrokerNode,
      groupId: string,
      partitions: readonly TopicPartition[] | null,
      options?: FetchOffsetsOptions,
    ) => node.groups.fetchOffsets(groupId, partitions, options),
    acl: onGroup("describe"),
    denied: (error) => ({ error, offsets: [] }),
    ...ofGroup("fetchOffsets"),
    idempotent: true,
    intercept: async (caller, args, next) => {
      const [, partitions] = args;
      const fetched = await next(args);
      const mayDescribe = ({ topic }: TopicPartition): boolean => caller.allows("describe", "topic", topic);
      const offsets = partitions === null
        ? fetched.offsets.filter(mayDescribe)
        : fetched.offsets.map((each) =>
          mayDescribe(each) ? each : { ...each, committed: null, error: "forbidden_topic" as const }
        );
      return { ...fetched, offsets };
    },
  }),

  /** Also requires Read on each topic. */
  deleteOffsets: operation({
    handle: (node: BrokerNode, groupId: string, partitions: readonly TopicPartition[]) =>
      node.groups.deleteOffsets(groupId, partitions),
    acl: onGroup("delete"),
    denied: (code) => code,
    ...ofGroup("deleteOffsets"),
    idempotent: true,
    intercept: async (caller, [groupId, partitions], next) => {
      const allowed = partitions.filter(({ topic }) => caller.authorize("read", "topic", topic) === null);
      const outcomes = await next([groupId, allowed]);
      return typeof outcomes === "string" ? outcomes : withDeniedPartitions(partitions, allowed, outcomes);
    },
    audit: ([groupId], outcomes) => {
      const count = typeof outcomes === "string" ? 0 : outcomes.filter(({ error }) => error === null).length;
      return count === 0 ? null : `deleted ${count} committed offsets of group ${groupId}`;
    },
  }),

  /** Omits the groups that the caller may not describe. */
  list: operation({
    handle: listLocalGroups,
    acl: "public",
    route: listAllGroups,
    intercept: async (caller, args, next) => {
      const { error, groups } = await next(args);
      return { error, groups: groups.filter(({ groupId }) => caller.allows("describe", "group", groupId)) };
    },
  }),

  describe: operation({
    handle: (node: BrokerNode, groupId: string) => node.groups.describe(groupId),
    acl: onGroup("describe"),
    denied: (code) => code,
    ...ofGroup("describe"),
    idempotent: true,
  }),

  describeConsumerGroup: operation({
    handle: (node: BrokerNode, groupId: string) => node.groups.describeConsumerGroup(groupId),
    acl: onGroup("describe"),
    denied: (code) => code,
    ...ofGroup("describeConsumerGroup"),
    idempotent: true,
    intercept: async (caller, args, next) => {
      const group = await next(args);
      if (group === null || typeof group === "string") return group;
      const topics = group.members.flatMap(({ consumer }) =>
        consumer ? [...consumer.assigned, ...consumer.target] : []
      );
      const names = [...new Set(topics.map(({ topic }) => topic))];
      return firstDenial(names, (topic) => caller.authorize("describe", "topic", topic))?.code ?? group;
    },
  }),

  /** Deleting queue settings also requires AlterConfigs on the group. */
  delete: operation({
    handle: (node: BrokerNode, groupId: string, policy?: SettingsPolicy) => node.groups.delete(groupId, policy),
    acl: onGroup("delete"),
    denied: (code) => code,
    ...ofGroup("delete"),
    intercept: (caller, [groupId, policy], next) =>
      next([groupId, policy === "delete" && !caller.allows("alter_configs", "group", groupId) ? "forbidden" : policy]),
    audit: ([groupId], error) => error === null ? `deleted group ${groupId}` : null,
  }),

  /** Like `ownLags`, omits each lag whose group or topic the caller may not describe. */
  lags: operation({
    handle: groupLags,
    acl: "public",
    route: async (node, args): Promise<readonly GroupLag[]> => {
      const lags = await node.router.run(GROUP_RPCS.lags, args);
      return await withLeaderEndOffsets({ partitionStates: (names) => leaderPartitionStates(node, names) }, lags);
    },
    intercept: async (caller, args, next) => (await next(args)).filter((lag) => mayDescribeLag(caller, lag)),
  }),

  ownLags: syncOperation({
    handle: (node: BrokerNode) => node.groups.ownLags(),
    acl: "public",
    route: "local",
    *intercept(caller, args, next) {
      for (const lag of next(args)) if (mayDescribeLag(caller, lag)) yield lag;
    },
  }),

  /** Omits the groups that the caller may not describe. */
  ownGroups: syncOperation({
    handle: (node: BrokerNode) => node.groups.ownGroups(),
    acl: "public",
    route: "local",
    *intercept(caller, args, next) {
      for (const group of next(args)) if (caller.allows("describe", "group", group.groupId)) yield group;
    },
  }),

  /** Needs no ACL, because a total does not reveal which groups read which topics. */
  ownOffsetCount: property({ handle: (node: BrokerNode) => node.groups.ownOffsetCount, acl: "public", route: "local" }),

  /** Returns null for each lag whose group or topic the caller may not describe. */
  lagsMs: operation({
    handle: localTimeLags,
    acl: "public",
    route: (node, [lags]) => leaderTimeLags(node, lags),
    intercept: async (caller, [lags], next) => {
      const isAllowed = lags.map((lag) => mayDescribeLag(caller, lag));
      if (!isAllowed.includes(true)) return lags.map(() => null);
      const found = (await next([lags.filter((_, at) => isAllowed[at])])).values();
      return isAllowed.map((allowed) => allowed ? found.next().value! : null);
    },
  }),
};

export const GROUP_RPCS = {
  completeGroupTransaction: internalOperation({
    handle: (node: BrokerNode, groupId: string, ref: TxnRef, outcome: TxnOutcome) =>
      node.groups.completeTransaction(groupId, ref, outcome),
    route: "group_coordinator",
    rpcName: "completeGroupTransaction",
    idempotent: true,
  }),

  listLocalGroups: internalOperation({ handle: listLocalGroups, route: "explicit", rpcName: "listGroups" }),

  lags: internalOperation({ handle: groupLags, ...ofGroup("lags"), idempotent: true }),

  localTimeLags: internalOperation({ handle: localTimeLags, route: "explicit", rpcName: "lagsMs" }),
};

/** Routes an operation to the group's coordinator through the `ofGroup` RPC, under the wire name `groupMethod`. */
function ofGroup(groupMethod: string) {
  return { route: "group_coordinator", rpcName: "ofGroup", groupMethod } as const;
}

async function consumerHeartbeat(
  node: BrokerNode,
  groupId: string,
  request: ConsumerHeartbeat,
  viewer?: TopicViewer,
): Promise<ConsumerHeartbeatResult> {
  try {
    if (request.memberEpoch === JOIN_EPOCH) await node.requireFeature("consumerGroups", "use group.protocol=consumer");
  } catch (thrown) {
    const { code, message } = asSentinelError(thrown);
    return heartbeatFailure(code === "invalid_request" ? "unsupported_version" : "coordinator_unavailable", message);
  }
  return await node.groups.consumerHeartbeat(groupId, request, viewer);
}

// -- Authorization ----------------------------------------------------------------------------------------------------

function mayDescribeLag(caller: Caller, { groupId, topic }: GroupLag): boolean {
  return caller.allows("describe", "group", groupId) && caller.allows("describe", "topic", topic);
}

/** Returns an outcome for each of `requested`, in order, given the coordinator's `outcomes` for the `allowed` ones. */
function withDeniedPartitions(
  requested: readonly TopicPartition[],
  allowed: readonly TopicPartition[],
  outcomes: PartitionOutcome[],
): PartitionOutcome[] {
  if (allowed.length === requested.length) return outcomes;
  const byPartition = new Map(allowed.map((partition, at) => [partition, outcomes[at]!]));
  return requested.map((each) =>
    byPartition.get(each) ?? { topic: each.topic, partition: each.partition, error: "forbidden_topic" }
  );
}

// -- Lists and lags ---------------------------------------------------------------------------------------------------

function listLocalGroups(node: BrokerNode): Promise<GroupList> {
  return node.groups.list();
}

/** Queries every coordinator. If one is unavailable, the result has an error and lacks that coordinator's groups. */
async function listAllGroups(node: BrokerNode): Promise<GroupList> {
  const unavailable: GroupList = { error: "coordinator_unavailable", groups: [] };
  const coordinators = new Set(node.topics.get(OFFSETS_TOPIC)?.replicas.map(({ leader }) => leader) ?? [null]);
  const lists = await Promise.all([...coordinators].map(async (coordinator): Promise<GroupList> => {
    if (coordinator === null) return unavailable;
    const call = node.router.call(coordinator, GROUP_RPCS.listLocalGroups, [], LIMITS.peerUpMsMax);
    return await call.result.catch(() => unavailable);
  }));
  const byId = new Map<string, GroupListing>();
  for (const group of lists.flatMap(({ groups }) => groups)) byId.set(group.groupId, group);
  const groups = [...byId.values()].sort((left, right) => left.groupId < right.groupId ? -1 : 1);
  return { error: lists.find(({ error }) => error !== null)?.error ?? null, groups };
}

function groupLags(node: BrokerNode, groupId: string): Promise<readonly GroupLag[]> {
  return node.groups.lags(groupId);
}

function localTimeLags(node: BrokerNode, lags: readonly GroupLag[]): Promise<(number | null)[]> {
  return node.groups.lagsMs(lags);
}

/** Queries each partition leader once. A lag is null if its leader is unknown or does not respond. */
async function leaderTimeLags(node: BrokerNode, lags: readonly GroupLag[]): Promise<(number | null)[]> {
  const keyOf = ({ groupId, topic, partition }: GroupLag): string => `${partitionName(topic, partition)} ${groupId}`;
  const found = new Map<string, number | null>();
  const byLeader = Map.groupBy(lags, ({ topic, partition }) => node.leaderOf(topic, partition));
  await Promise.all([...byLeader].map(async ([leader, requested]) => {
    if (leader === null) return;
    const call = node.router.call(leader, GROUP_RPCS.localTimeLags, [requested], LIMITS.peerUpMsMax);
    const lagsMs = await call.result.catch(() => []);
    for (const [at, lag] of requested.entries()) found.set(keyOf(lag), lagsMs[at] ?? null);
  }));
  return lags.map((lag) => found.get(keyOf(lag)) ?? null);
}
