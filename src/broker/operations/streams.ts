/** Operations on Durable Streams. `coordinator/streams/` implements them on the leaders of `__streams`. */
import type { Operation as AclOperation } from "../../base/acl_rule.ts";
import type { Pending } from "../../base/async.ts";
import { type PartitionId, partitionName } from "../../base/ids.ts";
import { mustExist, validateName } from "../../coordinator/streams/stream_rules.ts";
import type * as types from "../../coordinator/streams/types.ts";
import { STREAMS_TOPIC } from "../../metadata/internal_topics.ts";
import type { BrokerNode } from "../broker_node.ts";
import { type AclCheck, cancelableOperation, internalOperation, onCluster, operation, property } from "./operation.ts";

/** Each fails with `unknown_stream` or `stream_gone` if its stream does not exist. See `StreamLeader`. */
export const STREAM_OPERATIONS = {
  /** Succeeds without effect if the stream exists with the same settings, and otherwise fails with `stream_conflict`. */
  create: operation({
    handle: create,
    acl: (caller, [name, { fork, body }]) =>
      caller.authorize("create", "stream", name) ??
        (body.length === 0 ? null : caller.authorize("write", "stream", name)) ??
        (fork === null ? null : caller.authorize("read", "stream", fork.source)),
    route: "local",
    quota: {
      key: "producer_byte_rate",
      requestBytes: ([name, { body }]) => name.length + body.length,
      resultBytes: ({ copiedBytes }) => copiedBytes,
    },
    withOwner: ([name, request], owner) => [name, { ...request, owner }],
  }),

  append: operation({
    handle: async (node: BrokerNode, name: string, request: types.AppendRequest): Promise<types.AppendResult> =>
      await node.router.run(STREAM_RPCS.append, [STREAMS_TOPIC, await locate(node, name), name, request]),
    acl: onStream("write"),
    route: "local",
    quota: { key: "producer_byte_rate", requestBytes: ([, { body }]) => body.length },
  }),

  delete: operation({
    handle: async (node: BrokerNode, name: string): Promise<void> =>
      await node.router.run(STREAM_RPCS.delete, [STREAMS_TOPIC, await locate(node, name), name]),
    acl: onStream("delete"),
    route: "local",
  }),

  describe: operation({
    handle: async (node: BrokerNode, name: string): Promise<types.StreamInfo> =>
      await node.router.run(STREAM_RPCS.describe, [STREAMS_TOPIC, await locate(node, name), name]),
    acl: onStream("describe"),
    route: "local",
  }),

  read: cancelableOperation({
    handle: (node: BrokerNode, name: string, request: types.ReadRequest): Pending<types.StreamPage> =>
      startAfter(locate(node, name), (partition) => {
        const leader = (): number | null => node.member === null ? node.id : node.leaderOf(STREAMS_TOPIC, partition);
        const target = { name: partitionName(STREAMS_TOPIC, partition), node: leader };
        return node.router.forward(target, STREAM_RPCS.read, [partition, name, request]);
      }),
    acl: onStream("read"),
    route: "local",
    quota: { key: "consumer_byte_rate", resultBytes: ({ body }) => body.length },
    delivery: { waits: ([, { waitMs }]) => waitMs > 0 },
  }),

  /** Covers the partitions that this node leads. */
  ownStats: property({
    handle: (node: BrokerNode): types.StreamStats => node.streams.stats,
    acl: onCluster("describe"),
    route: "local",
  }),
};

/** With the `leader` route, the first argument is always `STREAMS_TOPIC`. */
export const STREAM_RPCS = {
  create: internalOperation({
    handle: async (
      node: BrokerNode,
      _: string,
      partition: PartitionId,
      name: string,
      request: types.CreateRequest,
      copy: types.ForkCopy | null,
    ) => await (await node.streams.leader(partition)).create(name, request, copy),
    route: "leader",
    rpcName: "createStream",
  }),

  append: internalOperation({
    handle: async (node: BrokerNode, _: string, partition: PartitionId, name: string, request: types.AppendRequest) =>
      await (await node.streams.leader(partition)).append(name, request),
    route: "leader",
    rpcName: "appendToStream",
    idempotent: ([, , , { producer }]) => producer !== null,
  }),

  delete: internalOperation({
    handle: async (node: BrokerNode, _: string, partition: PartitionId, name: string) =>
      await (await node.streams.leader(partition)).delete(name),
    route: "leader",
    rpcName: "deleteStream",
  }),

  describe: internalOperation({
    handle: async (node: BrokerNode, _: string, partition: PartitionId, name: string) =>
      await (await node.streams.leader(partition)).describe(name),
    route: "leader",
    rpcName: "describeStream",
    idempotent: true,
  }),

  read: internalOperation({
    handle: (node: BrokerNode, partition: PartitionId, name: string, request: types.ReadRequest) =>
      startAfter(node.streams.leader(partition), (leader) => leader.read(name, request)),
    route: "explicit",
    rpcName: "readStream",
    idempotent: true,
    waitMs: ([, , { waitMs }]) => waitMs,
  }),

  copyForFork: internalOperation({
    handle: async (
      node: BrokerNode,
      _: string,
      partition: PartitionId,
      forkName: string,
      fork: types.ForkRequest,
      contentType: string | null,
    ) => await (await node.streams.leader(partition)).copyForFork(forkName, fork, contentType),
    route: "leader",
    rpcName: "copyStream",
    idempotent: true,
  }),

  isForkOf: internalOperation({
    handle: async (node: BrokerNode, _: string, partition: PartitionId, name: string, id: string, depth: number) =>
      await (await node.streams.leader(partition)).isForkOf(name, id, depth),
    route: "leader",
    rpcName: "isStreamFork",
    idempotent: true,
  }),
};

async function create(node: BrokerNode, name: string, request: types.CreateRequest): Promise<types.CreateResult> {
  validateName(name);
  const { router, streams } = node;
  const { fork, contentType } = request;
  if (fork !== null) {
    const source = await locate(node, fork.source);
    return await streams.runFork(async () => {
      const copy = await router.run(STREAM_RPCS.copyForFork, [STREAMS_TOPIC, source, name, fork, contentType]);
      return await router.run(STREAM_RPCS.create, [STREAMS_TOPIC, streams.partitionOf(name)!, name, request, copy]);
    });
  }
  if (streams.partitionOf(name) === null) {
    await node.requireFeature("streams", "create a stream");
    await streams.prepare();
  }
  return await router.run(STREAM_RPCS.create, [STREAMS_TOPIC, await locate(node, name), name, request, null]);
}

async function locate(node: BrokerNode, name: string): Promise<PartitionId> {
  node.assertRunning();
  validateName(name);
  // Clients treat a missing stream as deleted, so a best-effort refresh of the metadata is not enough.
  if (node.member !== null && node.streams.partitionOf(name) === null) await node.controllerClient.sync();
  const partition = node.streams.partitionOf(name);
  if (partition === null) mustExist(name, null);
  return partition!;
}

function onStream(operation: AclOperation): AclCheck<readonly [string, ...unknown[]]> {
  return (caller, [name]) => caller.authorize(operation, "stream", name);
}

/** Starts a wait when `first` resolves. A cancellation before that ends the wait as soon as it has started. */
function startAfter<First, Result>(first: Promise<First>, start: (value: First) => Pending<Result>): Pending<Result> {
  let pending: Pending<Result> | null = null;
  let isCanceled = false;
  const result = first.then((value) => {
    pending = start(value);
    if (isCanceled) pending.cancel();
    return pending.result;
  });
  const cancel = (): void => {
    isCanceled = true;
    pending?.cancel();
  };
  return { result, cancel };
}
