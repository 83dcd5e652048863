/** Operations on this node and on the cluster: status, broker configs, membership and replica placement. */
import { CLUSTER } from "../../base/acl_rule.ts";
import type { ClockSkew } from "../../cluster/cluster_clock.ts";
import { asSentinelError, SentinelError } from "../../base/errors.ts";
import { type NodeId, type PartitionId, partitionName } from "../../base/ids.ts";
import type { Feature } from "../../base/feature_level.ts";
import { LIMITS } from "../../base/limits.ts";
import { METADATA_TOPIC } from "../../cluster/partition_store.ts";
import { type JoiningNode, RpcError } from "../../cluster/peers.ts";
import type {
  ClusterStatus,
  OngoingReassignment,
  PreferredElection,
  ReplicaProblem,
} from "../../metadata/cluster_status.ts";
import { describeBrokerConfig } from "../../metadata/describe_config.ts";
import {
  type BrokerConfigChange,
  DYNAMIC_BROKER_CONFIGS,
  isDynamicBrokerConfig,
} from "../../metadata/dynamic_broker_configs.ts";
import { isInternalTopic } from "../../metadata/internal_topics.ts";
import type { ReassignmentRequest } from "../../metadata/topic_table.ts";
import type { LatencyHistogram, ProduceStageLatencies } from "../../partitions/counters.ts";
import { assessStopSafety, type NodeReport } from "../../partitions/stop_safety.ts";
import { mustGet, replicaOf, type Topic } from "../../partitions/topic_registry.ts";
import type {
  BrokerCounters,
  ClusterDescription,
  LogDirectoryDescription,
  NodeDescription,
  PartitionDescription,
  PartitionState,
} from "../../partitions/types.ts";
import type { StoreStats } from "../../storage/key_value_store.ts";
import type { BrokerNode } from "../broker_node.ts";
import { describeQuorum, replicaProblems, reportLegacyNode, reportNode, requiredGroups } from "../node_reports.ts";
import { publicSummaryOf } from "../readiness.ts";
import { internalOperation, onCluster, operation, property, syncOperation } from "./operation.ts";
import { replicaStates, TOPIC_RPCS, topicDescription } from "./topics.ts";

/** A partition's leader and replicas. During a reassignment, `replicas` contains both the old and the new nodes. */
export interface PartitionPlacement extends PartitionDescription {
  /** The replicas that the partition will have when its reassignment completes. Null if none is in progress. */
  readonly targetReplicas: readonly NodeId[] | null;
}

/** The counters and histograms are live objects, not snapshots. */
export interface NodeStats {
  readonly counters: BrokerCounters;
  readonly produceLatency: LatencyHistogram;
  readonly fetchLatency: LatencyHistogram;
  readonly produceStages: ProduceStageLatencies;
  readonly startedMonotonicMs: number;
  /** Null if the node has no LSM store. */
  readonly lsm: StoreStats | null;
  /** Absent on a standalone broker. */
  readonly clockSkews?: readonly ClockSkew[] | undefined;
}

export const CLUSTER_OPERATIONS = {
  /** Needs no ACL, because every client must know which nodes to connect to. */
  describeCluster: syncOperation({
    handle: ({ member, endpoints, metadata, directory, nodeRegistry, settings }: BrokerNode): ClusterDescription => {
      const withRack = (node: NodeDescription): NodeDescription => {
        const rack = member === null ? settings.rack : member.rackOf(node.id);
        return rack == null ? node : { ...node, rack };
      };
      const nodes = (member?.view.nodes ?? [endpoints.advertised]).map(withRack);
      const down = member?.view.down.map(withRack) ?? [];
      const { controller, controllerEpoch } = metadata;
      const leaving = nodeRegistry?.leaving ?? [];
      return { clusterId: directory.clusterId, controller: controller ?? -1, controllerEpoch, nodes, down, leaving };
    },
    acl: "authenticated",
    route: "local",
  }),

  /** See `BrokerNode.isReady`. It is public because load balancers check it without credentials. */
  isReady: property({ handle: (node: BrokerNode) => node.isReady, acl: "public", route: "local" }),

  /** Whether the cluster's feature level enables the feature. ApiVersions reports this before authentication. */
  isFeatureEnabled: syncOperation({
    handle: (node: BrokerNode, feature: Feature) => node.member?.isEnabled(feature) ?? true,
    acl: "public",
    route: "local",
  }),

  /** See `BrokerNode.notReadyReasons`. The details require Describe on the cluster. */
  notReadyReasons: property({
    handle: (node: BrokerNode): readonly string[] => node.notReadyReasons,
    acl: "public",
    route: "local",
    intercept: (caller, args, next) =>
      next(args).map((reason) => caller.allows("describe", "cluster", CLUSTER) ? reason : publicSummaryOf(reason)),
  }),

  nodeStats: syncOperation({
    handle: (node: BrokerNode): NodeStats => ({
      counters: node.counters,
      produceLatency: node.produceLatency,
      fetchLatency: node.fetchLatency,
      produceStages: node.produceStages,
      startedMonotonicMs: node.startedMonotonicMs,
      lsm: node.lsmStore.existing?.stats() ?? null,
      clockSkews: node.member?.clusterClock.skews,
    }),
    acl: onCluster("describe"),
    route: "local",
  }),

  /** Lists the effective configs of this broker, sorted by name. */
  describeBrokerConfig: syncOperation({
    handle: ({ settings, endpoints, member, topics }: BrokerNode) => {
      const advertised = endpoints.advertised.port === 0 ? null : endpoints.advertised;
      const nodeCount = member?.nodes.length ?? 1;
      return describeBrokerConfig(settings, { advertised, listens: endpoints.bound, nodeCount }, topics.brokerConfigs);
    },
    acl: onCluster("describe_configs"),
    route: "local",
  }),

  /** Alters dynamic broker configs. Fails with `invalid_request` for a read-only config or an invalid value. */
  alterBrokerConfig: operation({
    handle: alterBrokerConfig,
    acl: onCluster("alter_configs"),
    route: "local",
    audit: ([change, options]) =>
      options?.validateOnly === true ? null : `altered broker configs: ${JSON.stringify(change)}`,
  }),

  /** Returns the path of the data directory, and the size and free space of its file system. */
  describeLogDirectory: operation({
    handle: async (node: BrokerNode): Promise<LogDirectoryDescription> => {
      const path = node.settings.data;
      const { totalBytes, freeBytes } = await node.countErrors(node.platform.disk.space(path));
      return { path, totalBytes, usableBytes: freeBytes };
    },
    acl: onCluster("describe"),
    route: "local",
  }),

  /**
   * Returns the state of the replicas that are stored on this node, by topic. Null selects every topic that is not
   * internal, and unknown topics are omitted. As with Kafka's DescribeLogDirs, no topic ACL is required.
   */
  describeLocalReplicas: syncOperation({
    handle: (node: BrokerNode, names: readonly string[] | null): ReadonlyMap<string, readonly PartitionState[]> =>
      mapTopics(node, names, (topic) => {
        const { name, partitions } = topicDescription(node, topic);
        return replicaStates(node, name).filter(({ partition }) => partitions[partition]?.replicas.includes(node.id));
      }),
    acl: onCluster("describe"),
    route: "local",
  }),
};

/** Operations that control which nodes have the replicas of a partition, and which replica is the leader. */
export const PLACEMENT_OPERATIONS = {
  /**
   * Returns the leader and replicas of each partition, by topic. Null selects every topic that is not internal, and
   * unknown topics are omitted. Protocol handlers use it to validate elections and reassignments, so it requires the
   * same ACL as those.
   */
  describe: syncOperation({
    handle: (node: BrokerNode, names: readonly string[] | null): ReadonlyMap<string, readonly PartitionPlacement[]> =>
      mapTopics(node, names, (topic) => {
        const targets = new Map(reassignmentsOf(topic).map(({ partition, nodes }) => [partition, nodes]));
        const { partitions } = topicDescription(node, topic);
        return partitions.map((each) => ({ ...each, targetReplicas: targets.get(each.partition) ?? null }));
      }),
    acl: onCluster("alter"),
    route: "local",
  }),

  /** Transfers leadership to the partition's first replica. Fails with `unknown_topic` or `unknown_partition`. */
  electPreferred: operation({
    handle: async (node: BrokerNode, topic: string, partition: PartitionId): Promise<PreferredElection> => {
      const leader = () => replicaOf(mustGet(node.topics, topic), partition).leader;
      if (leader() === null) return "not_available";
      const target = { name: partitionName(topic, partition), node: leader };
      return await node.router.forward(target, CLUSTER_RPCS.electPreferred, [topic, partition]).result;
    },
    acl: onCluster("alter"),
    route: "local",
    audit: ([topic, partition], outcome) =>
      outcome === "elected" ? `elected the preferred leader of ${partitionName(topic, partition)}` : null,
  }),

  /**
   * Starts reassigning partitions of a topic, and resolves without waiting for the data to be copied. A null replica
   * list cancels the partition's reassignment. Fails with `unknown_topic`, `unknown_partition`, `invalid_config` for a
   * topic whose writes are not synced, or `not_leader` for a partition that cannot be reassigned now.
   */
  reassign: operation({
    handle: async (node: BrokerNode, topic: string, reassignments: readonly ReassignmentRequest[]): Promise<void> => {
      await node.topics.controller.reassign(topic, reassignments);
    },
    acl: onCluster("alter"),
    route: "controller",
    rpcName: "reassign",
    idempotent: true,
    awaitMetadata: "this_node",
    audit: ([topic, reassignments]) => `reassigned partitions of ${topic}: ${JSON.stringify(reassignments)}`,
  }),

  /**
   * Limits the bytes per second that each node sends and receives for reassignments, until none is in progress. Zero
   * removes the limit.
   */
  throttle: operation({
    handle: async (node: BrokerNode, bytesPerSecond: number): Promise<void> => {
      if (node.member === null) return;
      await node.requireFeature("reassignmentThrottle", "throttle reassignments");
      await node.router.run(CLUSTER_RPCS.throttleReassignments, [bytesPerSecond]);
    },
    acl: onCluster("alter"),
    route: "local",
    audit: ([bytesPerSecond]) => `set the reassignment throttle to ${bytesPerSecond} bytes per second`,
  }),

  /** Returns the voters and observers of the metadata log, and how far each has replicated it. */
  describeQuorum: operation({
    handle: describeQuorum,
    acl: onCluster("describe"),
    route: "controller",
    rpcName: "describeQuorum",
    idempotent: true,
  }),

  /** Lists the reassignments that are in progress. */
  moves: syncOperation({ handle: ongoingReassignments, acl: onCluster("describe"), route: "local" }),

  /**
   * Starts removing a node. The controller then reassigns its replicas, after which the cluster rejects the node
   * permanently. Fails with `invalid_parameter` and the reason if the replicas cannot be reassigned.
   */
  removeNode: operation({
    handle: async ({ nodeController }: BrokerNode, id: NodeId): Promise<void> => {
      if (nodeController === null) {
        throw new SentinelError("invalid_parameter", "Cannot remove a node: this broker is not part of a cluster");
      }
      await nodeController.remove(id);
    },
    acl: onCluster("alter"),
    route: "controller",
    rpcName: "removeNode",
    idempotent: true,
    awaitMetadata: "this_node",
    audit: ([id]) => `started the removal of node ${id}`,
  }),

  /**
   * Cancels the removal of a node, and the reassignments that are moving replicas off it. Replicas that have already
   * moved stay where they are. Fails with `invalid_parameter` if the node has been removed or is being replaced.
   */
  cancelRemoval: operation({
    handle: async ({ nodeController }: BrokerNode, id: NodeId): Promise<void> => {
      if (nodeController === null) {
        throw new SentinelError("invalid_parameter", "Cannot cancel a removal: this broker is not part of a cluster");
      }
      await nodeController.cancelRemoval(id);
    },
    acl: onCluster("alter"),
    route: "controller",
    rpcName: "cancelRemoval",
    idempotent: true,
    awaitMetadata: "this_node",
    audit: ([id]) => `canceled the removal of node ${id}`,
  }),

  /**
   * Declares a node lost, so that the cluster rejects it permanently even though it still has replicas. Fails with
   * `invalid_parameter` if the node is up.
   */
  fenceNode: operation({
    handle: async ({ nodeRegistry }: BrokerNode, id: NodeId): Promise<void> => {
      if (nodeRegistry === null) {
        throw new SentinelError("invalid_parameter", "Cannot fence a node: this broker is not part of a cluster");
      }
      await nodeRegistry.fence(id);
    },
    acl: onCluster("alter"),
    route: "controller",
    rpcName: "fenceNode",
    idempotent: true,
    awaitMetadata: "all_nodes",
    audit: ([id]) => `fenced node ${id}`,
  }),

  /** Returns the reassignments that spread partitions evenly over the nodes, and starts them unless it is a dry run. */
  balance: operation({
    handle: async (node: BrokerNode, isDryRun: boolean): Promise<readonly OngoingReassignment[]> => {
      await node.controllerClient.refresh();
      return await node.nodeController?.balance(isDryRun) ?? [];
    },
    acl: onCluster("alter"),
    route: "local",
    audit: ([isDryRun], started) => isDryRun ? null : `started ${started.length} reassignments to balance the cluster`,
  }),

  /** Asks every node that is up for its state, and decides whether any one node can be stopped. */
  status: operation({ handle: clusterStatus, acl: onCluster("describe"), route: "local" }),
};

export const CLUSTER_RPCS = {
  /**
   * Changes nothing. When the call resolves, the calling node has applied all earlier metadata changes. With
   * `confirmLeadership`, a quorum first confirms that the target is still the controller.
   */
  syncMetadata: internalOperation({
    handle: async ({ metadata }: BrokerNode, confirmLeadership: boolean = false): Promise<void> => {
      if (confirmLeadership) await metadata.confirmController();
      await metadata.whenReadable();
    },
    route: "explicit",
    rpcName: "learnMetadata",
    idempotent: true,
    awaitMetadata: "this_node",
  }),

  appendBarrier: internalOperation({
    handle: async (node: BrokerNode) => await node.metadata.appendBarrier(),
    route: "controller",
    rpcName: "appendBarrier",
    idempotent: true,
  }),

  /** Does nothing. Versions without feature levels call it to detect even older nodes. */
  probeUpgraded: internalOperation({ handle: async () => {}, route: "explicit", rpcName: "probeUpgraded" }),

  raiseFeatureLevel: internalOperation({
    handle: async (node: BrokerNode) => await node.nodeRegistry!.raiseFeatureLevel(),
    route: "controller",
    rpcName: "raiseFeatureLevel",
    idempotent: true,
    awaitMetadata: "this_node",
  }),

  alterBrokerConfig: internalOperation({
    handle: async (node: BrokerNode, change: BrokerConfigChange): Promise<void> => {
      const { controller, brokerConfigs, configDefaults } = node.topics;
      await controller.alterBrokerConfig(() => brokerConfigs.recordFor(change, configDefaults));
    },
    route: "controller",
    rpcName: "alterBrokerConfig",
    idempotent: true,
    awaitMetadata: "all_nodes",
  }),

  registerNode: internalOperation({
    handle: async (node: BrokerNode, joining: JoiningNode) => await node.nodeRegistry!.register(joining),
    route: "controller",
    rpcName: "admitNode",
    idempotent: true,
  }),

  throttleReassignments: internalOperation({
    handle: async (node: BrokerNode, bytesPerSecond: number): Promise<void> => {
      await node.nodeRegistry!.throttle.set(bytesPerSecond === 0 ? null : bytesPerSecond);
    },
    route: "controller",
    rpcName: "throttleReassignments",
    idempotent: true,
    awaitMetadata: "this_node",
  }),

  /** For each reassignment of a partition that this node leads, the offsets that its new replicas have yet to copy. */
  reassignmentProgress: internalOperation({
    handle: async (node: BrokerNode): Promise<readonly (readonly [string, number])[]> =>
      ongoingReassignments(node).flatMap(({ topic, partition, nodes, before }) => {
        const replica = replicaOf(mustGet(node.topics, topic), partition);
        if (!replica.isLeader) return [];
        const lags = nodes.filter((id) => !before.includes(id) && id !== node.id).map((id) =>
          replica.followers?.find((follower) => follower.node === id)?.lag ??
            replica.highWatermark - replica.startOffset
        );
        return [[partitionName(topic, partition), lags.reduce((sum, lag) => sum + lag, 0)] as const];
      }),
    route: "explicit",
    rpcName: "reassignmentProgress",
  }),

  completeReassignments: internalOperation({
    handle: async (node: BrokerNode, topic: string, completed: readonly ReassignmentRequest[]): Promise<void> => {
      await node.topics.controller.finishMoves(topic, completed);
    },
    route: "controller",
    rpcName: "finishMoves",
    idempotent: true,
  }),

  electPreferred: internalOperation({
    handle: async (node: BrokerNode, topic: string, partition: PartitionId): Promise<PreferredElection> =>
      await node.reassignmentReconciler.electPreferred(mustGet(node.topics, topic), partition),
    route: "explicit",
    rpcName: "electPreferred",
    idempotent: true,
  }),

  /**
   * Returns whether the partition's leader has committed the removal of the replica on node `id`, so that the replica
   * neither votes nor receives records. A quorum first confirms that the target is still the leader.
   */
  isReplicaRemoved: internalOperation({
    handle: async ({ topics }: BrokerNode, topicId: string, partition: PartitionId, id: NodeId): Promise<boolean> => {
      const replica = topics.get(topics.nameOf(topicId) ?? "")?.replicas[partition];
      await replica?.confirmLeadership?.();
      return replica?.isLeader === true && replica.leader !== id && replica.members?.isCommitted !== false &&
        !replica.followers?.some((follower) => follower.node === id);
    },
    route: "explicit",
    rpcName: "hasReleased",
  }),

  reportNode: internalOperation({
    handle: reportNode,
    route: "explicit",
    rpcName: "reportNode",
    allowsStaleMetadata: true,
  }),

  /** Versions without `reportNode` call and serve this instead. */
  replicaProblems: internalOperation({
    handle: async (node: BrokerNode, _id: NodeId): Promise<readonly ReplicaProblem[]> => replicaProblems(node),
    route: "explicit",
    rpcName: "ownTroubles",
    // A node must be able to report that its metadata log is corrupt.
    allowsStaleMetadata: true,
  }),
};

async function alterBrokerConfig(
  node: BrokerNode,
  change: BrokerConfigChange,
  options?: { readonly validateOnly?: boolean },
): Promise<void> {
  const { brokerConfigs, configDefaults } = node.topics;
  node.assertRunning();
  brokerConfigs.recordFor(change, configDefaults);
  // Tools remove configs that were never set, such as replication throttles after a reassignment. Before the feature is
  // enabled, no throttle can have been set.
  const canChange = ([name, value]: [string, string | null]): boolean =>
    value !== null || DYNAMIC_BROKER_CONFIGS.has(name) ||
    (isDynamicBrokerConfig(name) && (node.member?.isEnabled("dynamicBrokerConfigs") ?? !brokerConfigs.isEmpty));
  const isNoOp = !change.replacesConfig && !Object.entries(change.config).some(canChange);
  if (options?.validateOnly === true || isNoOp) return;
  await node.requireFeature("dynamicBrokerConfigs", "alter broker configs");
  await node.countErrors(node.router.run(CLUSTER_RPCS.alterBrokerConfig, [change]));
}

/** Calls `describe` once for each named topic that exists, or for each topic that is not internal if `names` is null. */
function mapTopics<Value>(
  { topics }: BrokerNode,
  names: readonly string[] | null,
  describe: (topic: Topic) => Value,
): Map<string, Value> {
  const described = new Map<string, Value>();
  for (const name of names ?? topics.names().filter((name) => !isInternalTopic(name))) {
    const topic = topics.get(name);
    if (topic !== undefined && !described.has(name)) described.set(name, describe(topic));
  }
  return described;
}

function ongoingReassignments(node: BrokerNode): readonly OngoingReassignment[] {
  return [...node.topics.values()].flatMap(reassignmentsOf);
}

function reassignmentsOf({ entry: { name: topic, assignment, moves } }: Topic): OngoingReassignment[] {
  return [...moves].flatMap(([partition, before]) =>
    before === null ? [] : [{ topic, partition, nodes: assignment![partition]!, before }]
  );
}

/** The remaining offsets by partition name. A partition is missing if its leader does not respond or is too old. */
async function reassignmentProgress(node: BrokerNode): Promise<ReadonlyMap<string, number>> {
  const leaders = ongoingReassignments(node).flatMap(({ topic, partition }) => node.leaderOf(topic, partition) ?? []);
  const reports = [...new Set(leaders)].map((id) =>
    node.router.call(id, CLUSTER_RPCS.reassignmentProgress, [], LIMITS.statusRequestMsMax).result.catch(() => [])
  );
  return new Map((await Promise.all(reports)).flat());
}

async function clusterStatus(node: BrokerNode): Promise<ClusterStatus> {
  const remaining = await reassignmentProgress(node);
  const unknowns: string[] = [];
  // Stale metadata would hide partitions and nodes.
  const { controller } = node.metadata;
  if (controller === null) unknowns.push(`Node ${node.id} knows no controller`);
  else if (node.member !== null) {
    await node.router.call(controller, CLUSTER_RPCS.syncMetadata, [true], LIMITS.statusRequestMsMax).result.catch(
      (thrown: Error) =>
        unknowns.push(`The controller did not confirm that the metadata is current: ${thrown.message}`),
    );
  }
  const view = node.nodeController?.checkLiveness() ??
    { nodes: [{ id: node.id, downMs: null, isLeaving: false }], viewAgeMs: 0 };
  const known = new Set(requiredGroups(node).map(({ group }) => group));
  const up = view.nodes.filter(({ downMs }) => downMs === null).map(({ id }) => id);
  const results = await Promise.all(up.map((id) => requestReport(node, id).catch(asReportError)));
  const reports = new Map<NodeId, NodeReport>();
  const troubles = results.flatMap((result, at) => {
    const id = up[at]!;
    if (!(result instanceof SentinelError)) {
      reports.set(id, result);
      return result.problems;
    }
    unknowns.push(`Node ${id} did not report its state: ${result.message}`);
    const detail = `the node did not report the state of its replicas: ${result.message}`;
    return [{ topic: METADATA_TOPIC, partition: 0, node: id, detail }];
  });
  // The status does not cover topics that were created or deleted during the request.
  const groups = requiredGroups(node).filter(({ group }) => known.has(group));
  const local = node.metadata.members?.voters.map((voter) => voter.node) ?? [node.id];
  // An observer does not know the initial voters, which are not in the log.
  const reported = [...reports.values()].flatMap(({ led }) => led).find(({ group }) => group === METADATA_TOPIC);
  const voters = local.length > 0 ? local : reported?.voters ?? [];
  return {
    ...view,
    voters,
    moves: ongoingReassignments(node).map((move) => ({
      ...move,
      remainingOffsets: remaining.get(partitionName(move.topic, move.partition)) ?? null,
    })),
    throttle: node.nodeRegistry?.throttle.bytesPerSecond ?? null,
    removals: node.nodeController?.removals(troubles) ?? [],
    troubles,
    ...assessStopSafety(groups, reports, unknowns),
  };
}

function asReportError(thrown: unknown): SentinelError {
  return thrown instanceof RpcError ? new SentinelError("timed_out", thrown.message) : asSentinelError(thrown);
}

async function requestReport(node: BrokerNode, id: NodeId): Promise<NodeReport> {
  const { router } = node;
  const timeoutMs = LIMITS.statusRequestMsMax;
  try {
    return await router.call(id, CLUSTER_RPCS.reportNode, [], LIMITS.statusCatchUpMsMax + timeoutMs).result;
  } catch (thrown) {
    if (!(thrown instanceof SentinelError && thrown.code === "unsupported_version")) throw thrown;
  }
  return await reportLegacyNode(node, id, {
    problems: () => router.call(id, CLUSTER_RPCS.replicaProblems, [id], timeoutMs).result,
    partitions: (topics) => router.call(id, TOPIC_RPCS.localPartitionStates, [topics], timeoutMs).result,
  });
}
