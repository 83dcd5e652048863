/**
 * Consumer group handlers. A native member uses Kafka's `consumer` protocol type, `range` assignor, and subscription
 * and assignment encodings, so native and Kafka clients can share a group.
 */
import { SentinelError } from "../../base/errors.ts";
import {
  CONSUMER_PROTOCOL_TYPE,
  readAssignment,
  readSubscription,
  writeAssignment,
  writeSubscription,
} from "../../coordinator/group/consumer_protocol.ts";
import { assertNoGroupError, groupError, joinFailure, syncFailure } from "../../coordinator/group/types.ts";
import { withCancel } from "../../base/async.ts";
import type { HandlerContext } from "./handler_context.ts";
import {
  type CommitOffsetsReply,
  commitOffsetsRequest,
  type CommittedOffsetsReply,
  committedOffsetsRequest,
  type DeadLettersReply,
  deadLettersRequest,
  type DescribeGroupReply,
  type DescribeQueueReply,
  groupHeartbeatRequest,
  groupRequest,
  type JoinGroupReply,
  joinGroupRequest,
  leaveGroupRequest,
  type ListGroupsReply,
  listGroupsRequest,
  pauseQueueRequest,
  type SyncGroupReply,
  syncGroupRequest,
} from "./wire/group_messages.ts";
import { type Payload, readPayload } from "./wire/payload.ts";

const RANGE = "range";

export async function handleJoinGroup(context: HandlerContext, payload: Uint8Array): Promise<Payload> {
  const request = readPayload(payload, joinGroupRequest);
  const { group, memberId, instanceId, topics, sessionTimeoutMs, rebalanceTimeoutMs } = request;
  const joining = context.broker.groups.join(group, {
    memberId,
    instanceId,
    clientId: context.connection.clientName,
    clientHost: `/${hostOf(context.peer ?? "")}`,
    sessionTimeoutMs,
    rebalanceTimeoutMs,
    protocolType: CONSUMER_PROTOCOL_TYPE,
    protocols: [{ name: RANGE, metadata: writeSubscription(topics) }],
    requiresKnownMemberId: false,
    supportsSkippingAssignment: false,
  });
  const result = await withCancel(joining, joinFailure("not_coordinator", memberId), context);
  assertNoGroupError(result.error, group);
  return {
    memberId: result.memberId,
    generation: result.generation,
    leader: result.leader,
    protocol: result.protocolName ?? "",
    members: result.members.map((member) => ({
      memberId: member.memberId,
      topics: [...(readSubscription(member.metadata) ?? [])],
    })),
  } satisfies JoinGroupReply;
}

export async function handleSyncGroup(context: HandlerContext, payload: Uint8Array): Promise<Payload> {
  const { group, memberId, generation, assignments } = readPayload(payload, syncGroupRequest);
  const syncing = context.broker.groups.sync(group, {
    memberId,
    instanceId: null,
    generation,
    protocolType: CONSUMER_PROTOCOL_TYPE,
    protocolName: RANGE,
    assignments: new Map(assignments.map((each) => [each.memberId, writeAssignment(each.partitions)])),
  });
  const result = await withCancel(syncing, syncFailure("not_coordinator"), context);
  assertNoGroupError(result.error, group);
  const partitions = readAssignment(result.assignment);
  if (partitions === null) throw new SentinelError("internal", "Cannot decode the assignment from the group leader");
  return { partitions: partitions.map(({ topic, partition }) => ({ topic, partition })) } satisfies SyncGroupReply;
}

export async function handleGroupHeartbeat(context: HandlerContext, payload: Uint8Array): Promise<Payload> {
  const { group, memberId, generation } = readPayload(payload, groupHeartbeatRequest);
  assertNoGroupError(await context.broker.groups.heartbeat(group, { memberId, instanceId: null, generation }), group);
  return {};
}

export async function handleLeaveGroup(context: HandlerContext, payload: Uint8Array): Promise<Payload> {
  const { group, memberId } = readPayload(payload, leaveGroupRequest);
  const [outcome] = await context.broker.groups.leave(group, [{ memberId, instanceId: null }]);
  assertNoGroupError(outcome?.error ?? null, group);
  return {};
}

export async function handleCommitOffsets(context: HandlerContext, payload: Uint8Array): Promise<Payload> {
  const { group, memberId, generation, offsets } = readPayload(payload, commitOffsetsRequest);
  await context.broker.groups.whenLoaded(group);
  const identity = { memberId, instanceId: null, generation };
  const outcomes = await context.broker.groups.commitOffsets(group, identity, offsets);
  return {
    offsets: outcomes.map(({ topic, partition, error }) => ({
      topic,
      partition,
      ...(error === null ? {} : { error }),
    })),
  } satisfies CommitOffsetsReply;
}

export async function handleCommittedOffsets(context: HandlerContext, payload: Uint8Array): Promise<Payload> {
  const { group, partitions } = readPayload(payload, committedOffsetsRequest);
  await context.broker.groups.whenLoaded(group);
  const { error, offsets } = await context.broker.groups.fetchOffsets(group, partitions ?? null);
  assertNoGroupError(error, group);
  const lags = await context.broker.groups.lags(group);
  const advanced = new Map(lags.map(({ topic, partition, advancedMs }) => [`${topic}-${partition}`, advancedMs]));
  return {
    offsets: offsets.flatMap(({ topic, partition, committed }) => {
      if (committed === null) return [];
      const { offset, leaderEpoch, metadata } = committed;
      const advancedMs = advanced.get(`${topic}-${partition}`);
      return [{ topic, partition, offset, leaderEpoch, metadata, ...(advancedMs === undefined ? {} : { advancedMs }) }];
    }),
  } satisfies CommittedOffsetsReply;
}

export async function handleListGroups(context: HandlerContext, payload: Uint8Array): Promise<Payload> {
  readPayload(payload, listGroupsRequest);
  const { error, groups } = await context.broker.groups.list();
  if (error !== null) throw new SentinelError(error, "Cannot list groups: the group coordinator is not ready");
  return {
    groups: groups.map(({ groupId, type = "classic", state, protocolType }) => ({
      group: groupId,
      type,
      state,
      protocolType,
    })),
  } satisfies ListGroupsReply;
}

export async function handleDescribeGroup(context: HandlerContext, payload: Uint8Array): Promise<Payload> {
  const { group } = readPayload(payload, groupRequest);
  await context.broker.groups.whenLoaded(group);
  const description = await context.broker.groups.describe(group);
  if (description === null) throw groupError("unknown_group", group);
  if (typeof description === "string") throw groupError(description, group);
  const { type = "classic", state, generation, protocolType, protocol, leader, members, leases } = description;
  return {
    group,
    type,
    state,
    generation,
    protocolType,
    protocol,
    leader,
    members: members.map((member) => ({
      memberId: member.memberId,
      instanceId: member.instanceId,
      clientId: member.clientId,
      clientHost: member.clientHost,
      partitions: member.partitions.map(({ topic, partition }) => ({ topic, partition })),
    })),
    leases: leases.map((refCount) => ({ ...refCount })),
    isQueue: description.isQueue === true,
  } satisfies DescribeGroupReply;
}

export async function handleDescribeQueue(context: HandlerContext, payload: Uint8Array): Promise<Payload> {
  const status = await context.broker.groups.queues.status(readPayload(payload, groupRequest).group);
  if (status === null) return { queue: null } satisfies DescribeQueueReply;
  const { settings, owner, isPaused: paused, problem } = status;
  const topics = status.topics.map((depth) => ({ deadLettersFrom: 0, ...depth }));
  const shown = settings &&
    {
      ordering: settings.ordering,
      visibilityTimeoutMs: settings.visibilityTimeoutMs,
      maxAttempts: settings.maxAttempts,
    };
  const queue = { settings: shown, owner, paused, problem, topics };
  if (settings?.push === undefined) return { queue } satisfies DescribeQueueReply;
  const { secrets: _, ...push } = settings.push;
  return { queue: { ...queue, push } } satisfies DescribeQueueReply;
}

export async function handlePauseQueue(context: HandlerContext, payload: Uint8Array): Promise<Payload> {
  const { group, paused } = readPayload(payload, pauseQueueRequest);
  await context.broker.groups.queues.setPaused(group, paused);
  return {};
}

export async function handleDeadLetters(
  context: HandlerContext,
  payload: Uint8Array,
  action: "redrive" | "purge",
): Promise<Payload> {
  const { group, topic } = readPayload(payload, deadLettersRequest);
  return { records: await context.broker.groups.queues[action](group, { topic }) } satisfies DeadLettersReply;
}

export async function handleDeleteGroup(context: HandlerContext, payload: Uint8Array): Promise<Payload> {
  const { group } = readPayload(payload, groupRequest);
  await context.broker.groups.whenLoaded(group);
  assertNoGroupError(await context.broker.groups.delete(group, "delete"), group);
  return {};
}

function hostOf(peer: string): string {
  const port = peer.lastIndexOf(":");
  return (port < 0 ? peer : peer.slice(0, port)).replace(/^\[|\]$/g, "");
}
