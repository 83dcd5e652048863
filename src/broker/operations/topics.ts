/** Operations on topics. Reads use this node's copy of the metadata, and changes go through the controller. */
import { SentinelError } from "../../base/errors.ts";
import { type NodeId, partitionName } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import type { ConfigEntry } from "../../metadata/config_entry.ts";
import { describeTopicConfig } from "../../metadata/describe_config.ts";
import { assertNotInternal, isInternalTopic } from "../../metadata/internal_topics.ts";
import type { TopicConfig } from "../../metadata/topic_config.ts";
import { describeReplicas, describeTopic, withPartitionStates } from "../../partitions/describe_topic.ts";
import { mustGet, type Topic } from "../../partitions/topic_registry.ts";
import type {
  CreateTopicOptions,
  PartitionState,
  TopicChange,
  TopicDescription,
  TopicWithState,
} from "../../partitions/types.ts";
import type { BrokerNode } from "../broker_node.ts";
import type { Caller } from "../caller.ts";
import { firstDenial, internalOperation, onTopic, operation, property, syncOperation } from "./operation.ts";

export const TOPIC_OPERATIONS = {
  /**
   * Creates a topic, which is durable when the call resolves. Fails with `topic_exists`, `invalid_topic`,
   * `invalid_config`, `invalid_partitions` or `invalid_replication_factor`.
   */
  createTopic: operation({
    handle: createTopic,
    acl: (caller, [name]) => caller.authorizeCreate(name),
    route: async (node, args) => await withLeaderStates(node, await createTopic(node, ...args)),
    withOwner: ([name, options], owner) => [name, { ...options, owner }],
    audit: ([name, options = {}]) => `created topic ${name}: ${JSON.stringify(options)}`,
  }),

  /** Runs the validation of `createTopic` without creating anything. The returned topic id is not reserved. */
  checkNewTopic: syncOperation({
    handle: (node: BrokerNode, name: string, options: CreateTopicOptions = {}) =>
      node.topics.changes.plan(name, options),
    acl: (caller, [name]) => caller.authorizeCreate(name),
    route: "local",
    withOwner: ([name, options], owner) => [name, { ...options, owner }],
  }),

  /** Deletes a topic and its data. Fails with `unknown_topic` if it does not exist or its id is not `topicId`. */
  deleteTopic: operation({
    handle: async (node: BrokerNode, name: string, topicId?: string): Promise<void> => {
      node.assertRunning();
      assertNotInternal(name);
      await node.countErrors(node.router.run(TOPIC_RPCS.deleteTopic, [name, topicId]));
    },
    acl: onTopic("delete"),
    route: "local",
    audit: ([name]) => `deleted topic ${name}`,
  }),

  /** Adds partitions to a topic or changes its config. */
  alterTopic: operation({
    handle: alterTopic,
    acl: authorizeChange,
    route: async (node, args) => await withLeaderStates(node, await alterTopic(node, ...args)),
    audit: ([name, change]) => `altered topic ${name}: ${JSON.stringify(change)}`,
  }),

  /** Runs the validation of `alterTopic` without changing anything. */
  checkTopicChange: syncOperation({
    handle: (node: BrokerNode, name: string, change: TopicChange): void => {
      node.topics.changes.validateAlter(mustGet(node.topics, name).entry, change);
    },
    acl: authorizeChange,
    route: "local",
  }),

  /**
   * Returns a topic, and creates it with the default settings if it is missing. Concurrent calls get the same topic.
   * Fails with `unknown_topic` if auto-creation is disabled.
   */
  getOrCreateTopic: operation({
    handle: async (node: BrokerNode, name: string, owner?: string): Promise<TopicDescription> => {
      const known = node.topics.get(name);
      if (known !== undefined) return topicDescription(node, known);
      node.assertRunning();
      assertNotInternal(name);
      if (!node.settings.autoCreate) throw new SentinelError("unknown_topic", `The topic ${name} does not exist`);
      return topicDescription(
        node,
        await node.countErrors(node.topics.getOrCreate(name, owner === undefined ? {} : { owner })),
      );
    },
    acl: (caller, [name], node) =>
      caller.authorize("describe", "topic", name) ??
        (node.topics.get(name) === undefined ? caller.authorizeCreate(name) : null),
    route: "local",
    withOwner: ([name], owner) => [name, owner],
  }),

  /** See `BrokerNode.refreshIfUnknown`. */
  refreshIfUnknown: syncOperation({
    handle: (node: BrokerNode, names: readonly string[]) => node.refreshIfUnknown(names),
    acl: "public",
    route: "local",
  }),

  /**
   * Resolves when the partitions of a just created or expanded topic have elected leaders, at the latest
   * `topicLeadersMsMax` after that change. Returns null if there is nothing to wait for.
   */
  waitForFirstLeaders: syncOperation({
    handle: (node: BrokerNode, name: string) => node.topics.waitForFirstLeaders(name),
    acl: onTopic("describe"),
    route: "local",
  }),

  /** Returns null if the topic does not exist. */
  describeTopic: syncOperation({
    handle: (node: BrokerNode, name: string): TopicDescription | null => {
      const topic = node.topics.get(name);
      return topic === undefined ? null : topicDescription(node, topic);
    },
    acl: onTopic("describe"),
    route: "local",
  }),

  /**
   * Returns the offsets and sizes of each topic's partitions, in request order and then partition order. A topic that
   * does not exist has none. A forwarding dispatcher queries the leaders, and any other reports this node's replicas.
   */
  partitionStates: operation({
    handle: localPartitionStates,
    acl: (caller, [names]) => firstDenial(names, (name) => caller.authorize("describe", "topic", name)),
    route: (node, [names]) => leaderPartitionStates(node, names),
  }),

  /** Returns the state of this node's replicas of a topic, whether they are leaders or followers. */
  ownPartitions: syncOperation({ handle: replicaStates, acl: onTopic("describe"), route: "local" }),

  /** Lists the topics that the caller may describe, sorted by name. Internal topics are omitted by default. */
  topicNames: syncOperation({
    handle: (node: BrokerNode, options?: { readonly withInternal?: boolean }): string[] =>
      node.topics.names().filter((name) => options?.withInternal === true || !isInternalTopic(name)),
    acl: "public",
    route: "local",
    intercept: (caller, args, next) => next(args).filter((name) => caller.allows("describe", "topic", name)),
  }),

  /** Returns null if the topic does not exist. This is cheaper than `describeTopic`. */
  partitionCount: syncOperation({
    handle: (node: BrokerNode, name: string): number | null => node.topics.get(name)?.entry.partitions ?? null,
    acl: onTopic("describe"),
    route: "local",
  }),

  /** Returns null if no topic has this id, or if the caller may not describe that topic. */
  topicNameById: syncOperation({
    handle: (node: BrokerNode, topicId: string) => node.topics.nameOf(topicId),
    acl: "public",
    route: "local",
    intercept: (caller, args, next) => {
      const name = next(args);
      return name !== null && caller.allows("describe", "topic", name) ? name : null;
    },
  }),

  /** Lists every config of a topic, sorted by name. Returns null if the topic does not exist. */
  describeTopicConfig: syncOperation({
    handle: (node: BrokerNode, name: string): readonly ConfigEntry[] | null => {
      const topic = node.topics.get(name);
      return topic === undefined ? null : topicConfigEntries(node, topic);
    },
    acl: onTopic("describe_configs"),
    route: "local",
  }),

  /** Lists the configs that a topic created with `config` would have. */
  describeConfig: syncOperation({
    handle: ({ topics }: BrokerNode, config: TopicConfig): readonly ConfigEntry[] =>
      describeTopicConfig(config, topics.configDefaults, topics.brokerConfigs),
    acl: "authenticated",
    route: "local",
  }),

  /** The default partition count of a new topic. */
  partitionsDefault: property({
    handle: (node: BrokerNode) => node.topics.partitionsDefault,
    acl: "authenticated",
    route: "local",
  }),
};

export const TOPIC_RPCS = {
  createTopic: internalOperation({
    handle: async (node: BrokerNode, name: string, options: CreateTopicOptions): Promise<void> => {
      await node.topics.controller.create(name, options);
    },
    route: "controller",
    rpcName: "createTopic",
    awaitMetadata: "this_node",
  }),

  getOrCreateTopic: internalOperation({
    handle: async (node: BrokerNode, name: string, options: CreateTopicOptions): Promise<void> => {
      await node.topics.controller.getOrCreate(name, options);
    },
    route: "controller",
    rpcName: "getOrCreateTopic",
    idempotent: true,
    awaitMetadata: "this_node",
  }),

  deleteTopic: internalOperation({
    handle: async (node: BrokerNode, name: string, topicId?: string): Promise<void> => {
      await node.topics.controller.delete(name, topicId);
    },
    route: "controller",
    rpcName: "deleteTopic",
    awaitMetadata: "this_node",
  }),

  alterTopic: internalOperation({
    handle: async (node: BrokerNode, name: string, change: TopicChange): Promise<void> => {
      await node.topics.controller.alter(name, change);
    },
    route: "controller",
    rpcName: "alterTopic",
    awaitMetadata: "this_node",
  }),

  /** Resolves when the target node knows a leader for every partition of the topic, or after a timeout. */
  waitForLeaders: internalOperation({
    handle: async (node: BrokerNode, name: string): Promise<void> => await node.topics.waitForLeaders(name),
    route: "explicit",
    rpcName: "waitForLeaders",
  }),

  localPartitionStates: internalOperation({
    handle: localPartitionStates,
    route: "explicit",
    rpcName: "ownPartitions",
  }),
};

// -- Changes ----------------------------------------------------------------------------------------------------------

/** Adding partitions requires Alter, and any other change requires AlterConfigs. */
function authorizeChange(caller: Caller, [name, change]: readonly [string, TopicChange]): SentinelError | null {
  const addsPartitions = change.partitions !== undefined;
  const changesConfig = !addsPartitions || change.config !== undefined || change.replacesConfig === true;
  return (addsPartitions ? caller.authorize("alter", "topic", name) : null) ??
    (changesConfig ? caller.authorize("alter_configs", "topic", name) : null);
}

async function createTopic(node: BrokerNode, name: string, options: CreateTopicOptions = {}): Promise<TopicWithState> {
  node.assertRunning();
  assertNotInternal(name);
  for (const [key, feature] of NEWER_CONFIGS) {
    if (options.config?.[key] !== undefined) await node.requireFeature(feature, `set ${key}`);
  }
  if (exceedsOldLimit(options.config)) await node.requireFeature("largeMessageLimit", RAISE_MESSAGE_LIMIT);
  await node.countErrors(node.router.run(TOPIC_RPCS.createTopic, [name, options]));
  return await changedTopic(node, name, true);
}

async function alterTopic(node: BrokerNode, name: string, change: TopicChange): Promise<TopicWithState> {
  node.assertRunning();
  // The partition count of an internal topic is fixed: changing it would map group ids to different coordinators.
  if (change.partitions !== undefined) assertNotInternal(name);
  for (const [key, feature] of NEWER_CONFIGS) {
    if (change.config?.[key]) await node.requireFeature(feature, `set ${key}`);
  }
  if (exceedsOldLimit(change.config)) await node.requireFeature("largeMessageLimit", RAISE_MESSAGE_LIMIT);
  await node.countErrors(node.router.run(TOPIC_RPCS.alterTopic, [name, change]));
  return await changedTopic(node, name, change.partitions !== undefined);
}

/** An older node would ignore these configs, and as the controller it would reject every later change of the topic. */
const NEWER_CONFIGS = [["dedup.window.ms", "deduplication"], ["retention.unfinished.enable", "queueSettings"]] as const;
const RAISE_MESSAGE_LIMIT = `set max.message.bytes above ${LIMITS.batchBytesMax}`;

/** Version 0.2.0 does not cap max.message.bytes, and could write a batch that storage cannot read back. */
function exceedsOldLimit(config: Readonly<Record<string, unknown>> | undefined): boolean {
  return Number(config?.["max.message.bytes"]) > LIMITS.batchBytesMax;
}

/** Waits for the partitions of a created or altered topic to have leaders, and then describes the topic. */
async function changedTopic(node: BrokerNode, name: string, hasNewPartitions: boolean): Promise<TopicWithState> {
  await node.topics.waitForLeaders(name);
  // The client may send its next Metadata request to any node. A slow node must not fail a committed change.
  if (hasNewPartitions) await node.router.callOthers(TOPIC_RPCS.waitForLeaders, [name]);
  const topic = topicDescription(node, mustGet(node.topics, name));
  return await withPartitionStates({ partitionStates: (names) => localPartitionStates(node, names) }, topic);
}

// -- Descriptions -----------------------------------------------------------------------------------------------------

export function topicDescription(node: BrokerNode, topic: Topic): TopicDescription {
  const description = describeTopic(topic, node.id, node.member);
  const inheritedConfig = node.topics.brokerConfigs.inheritedBy(description.name);
  return Object.keys(inheritedConfig).length === 0 ? description : { ...description, inheritedConfig };
}

/** Lists a topic's configs. Internal topics do not inherit dynamic broker configs. */
export function topicConfigEntries({ topics }: BrokerNode, { entry, config }: Topic): readonly ConfigEntry[] {
  return isInternalTopic(entry.name)
    ? describeTopicConfig(config, topics.configDefaults)
    : describeTopicConfig(config, topics.configDefaults, topics.brokerConfigs);
}

export function replicaStates(node: BrokerNode, name: string): readonly PartitionState[] {
  const topic = node.topics.get(name);
  return topic === undefined ? [] : describeReplicas(topic);
}

async function localPartitionStates(
  node: BrokerNode,
  names: readonly string[],
): Promise<readonly (readonly PartitionState[])[]> {
  return names.map((name) => replicaStates(node, name));
}

/** Queries each leader once. If a leader does not respond in time, its partitions are reported as offline. */
export async function leaderPartitionStates(
  node: BrokerNode,
  names: readonly string[],
): Promise<readonly (readonly PartitionState[])[]> {
  const topicsByLeader = new Map<NodeId, Set<string>>();
  for (const name of names) {
    for (const { leader } of node.topics.get(name)?.replicas ?? []) {
      if (leader !== null) topicsByLeader.set(leader, (topicsByLeader.get(leader) ?? new Set()).add(name));
    }
  }
  const reported = new Map<string, PartitionState>();
  await Promise.all([...topicsByLeader].map(async ([leader, topicSet]) => {
    const topics = [...topicSet];
    const call = node.router.call(leader, TOPIC_RPCS.localPartitionStates, [topics], LIMITS.peerUpMsMax);
    const states = await call.result.catch(() => []);
    for (const [at, name] of topics.entries()) {
      for (const state of states[at] ?? []) {
        if (node.leaderOf(name, state.partition) === leader) reported.set(partitionName(name, state.partition), state);
      }
    }
  }));
  return names.map((name) =>
    replicaStates(node, name).map((local) =>
      reported.get(partitionName(name, local.partition)) ??
        { offline: "The partition has no available leader", ...local }
    )
  );
}

function withLeaderStates(node: BrokerNode, topic: TopicDescription): Promise<TopicWithState> {
  return withPartitionStates({ partitionStates: (names) => leaderPartitionStates(node, names) }, topic);
}
