import { SentinelError } from "../../base/errors.ts";
import type { PartitionDescription } from "../../partitions/types.ts";
import type { HandlerContext } from "./handler_context.ts";
import { PROTOCOL_VERSIONS } from "./wire/message_types.ts";
import { type Payload, readPayload, writePayload } from "./wire/payload.ts";
import {
  backupStatusRequest,
  balanceRequest,
  clusterStatusRequest,
  removeNodeRequest,
} from "./wire/cluster_messages.ts";
import {
  HELLO_LIMITS,
  type HelloReplyInput,
  type MetadataReply,
  type OffsetsReply,
  type TopicMetadata,
} from "./wire/replies.ts";
import { helloRequest, metadataRequest, offsetsRequest } from "./wire/requests.ts";

/** Negotiates the protocol version and identifies the broker. Also authenticates the client if it sends a token. */
export async function handleHello(context: HandlerContext, payload: Uint8Array): Promise<Payload> {
  const request = readPayload(payload, helloRequest);
  const { saslSession } = context;
  if (request.token !== undefined) {
    // Reject a token that would not be checked, so that the client does not assume that the broker is protected.
    if (saslSession == null) {
      throw new SentinelError("unauthenticated", "authentication is not enabled on this broker");
    }
    if (saslSession.canStart) await saslSession.authenticateWithToken(request.token);
  }
  const common = request.versions.filter((version) => PROTOCOL_VERSIONS.includes(version));
  if (common.length === 0) {
    throw new SentinelError(
      "unsupported_version",
      `unsupported protocol versions [${request.versions.join(", ")}]; supported: [${PROTOCOL_VERSIONS.join(", ")}]`,
    );
  }
  context.connection.clientName = request.client;
  return {
    version: Math.max(...common),
    broker: context.brokerName,
    nodeId: context.nodeId,
    clusterId: saslSession?.isAuthenticated === false ? "" : context.broker.describeCluster().clusterId,
    ...(saslSession == null ? {} : { authRequired: true }),
    limits: HELLO_LIMITS,
  } satisfies HelloReplyInput;
}

/**
 * Returns the brokers and the requested topics, or all topics. An unknown topic is listed with an error. The reply is
 * encoded here, or the objects of all pipelined requests would exist at once before any of them is charged.
 */
export async function handleMetadata(context: HandlerContext, payload: Uint8Array): Promise<Uint8Array> {
  const { broker } = context;
  const request = readPayload(payload, metadataRequest);
  const names = request.topics === undefined ? broker.topicNames() : [...new Set(request.topics)].sort();
  await broker.refreshIfUnknown(names);
  const topics = names.map((name): TopicMetadata => {
    const topic = broker.describeTopic(name);
    if (topic === null) return { name, partitions: [], error: "unknown_topic" };
    return { name, partitions: topic.partitions.map(partitionMetadata) };
  });
  const cluster = broker.describeCluster();
  return writePayload(
    {
      clusterId: cluster.clusterId,
      controller: cluster.controller,
      brokers: cluster.nodes.map(({ id, host, port, http, rack }) => ({ id, host, port, http, ...(rack && { rack }) })),
      down: cluster.down.map(({ id, host, port, http, rack }) => ({ id, host, port, http, ...(rack && { rack }) })),
      topics,
    } satisfies MetadataReply,
  );
}

/** Returns the partition fields that clients need to find the leader. */
export function partitionMetadata(partition: PartitionDescription): TopicMetadata["partitions"][number] {
  return {
    partition: partition.partition,
    leader: partition.leader ?? -1,
    epoch: partition.epoch,
    replicas: [...partition.replicas],
    isr: [...partition.isr],
  };
}

/** Returns the first offset at or after a timestamp, or the earliest or latest offset. */
export async function handleOffsets(context: HandlerContext, payload: Uint8Array): Promise<Payload> {
  const request = readPayload(payload, offsetsRequest);
  const { offset, timestamp } = await context.broker.offsetFor(request.topic, request.partition, request.at);
  return { offset, timestamp } satisfies OffsetsReply;
}

export async function handleClusterStatus({ broker }: HandlerContext, payload: Uint8Array): Promise<Payload> {
  readPayload(payload, clusterStatusRequest);
  const { moves, troubles: problems, ...status } = await broker.placement.status();
  return {
    ...status,
    moves: moves.map((move) => ({ ...move })),
    removals: status.removals.map((removal) => ({ ...removal })),
    problems: problems.map((problem) => ({ ...problem })),
  };
}

export async function handleBackupStatus({ broker }: HandlerContext, payload: Uint8Array): Promise<Payload> {
  const status = await broker.backupStatus(readPayload(payload, backupStatusRequest).upload);
  return { ...status, errors: [...status.errors] };
}

export async function handleRemoveNode({ broker }: HandlerContext, payload: Uint8Array): Promise<Payload> {
  const { node, throttle } = readPayload(payload, removeNodeRequest);
  if (throttle !== undefined) await broker.placement.throttle(throttle);
  await broker.placement.removeNode(node);
  return {};
}

export async function handleCancelRemoval({ broker }: HandlerContext, payload: Uint8Array): Promise<Payload> {
  await broker.placement.cancelRemoval(readPayload(payload, removeNodeRequest).node);
  return {};
}

export async function handleFenceNode({ broker }: HandlerContext, payload: Uint8Array): Promise<Payload> {
  await broker.placement.fenceNode(readPayload(payload, removeNodeRequest).node);
  return {};
}

export async function handleBalance({ broker }: HandlerContext, payload: Uint8Array): Promise<Payload> {
  const { dryRun, throttle } = readPayload(payload, balanceRequest);
  if (throttle !== undefined && !dryRun) await broker.placement.throttle(throttle);
  const moves = await broker.placement.balance(dryRun);
  return { moves: moves.map((move) => ({ ...move })) };
}
