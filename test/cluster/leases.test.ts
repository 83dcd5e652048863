import { deepEqual } from "node:assert/strict";
import { test } from "node:test";
import { SentinelError } from "../../src/base/errors.ts";
import { QUEUE_RPCS } from "../../src/broker/operations/queues.ts";
import { jobsOf, TestQueue } from "../coordinator/group/lease/queue_fixture.ts";
import type { Broker } from "../../src/broker/broker.ts";
import type { PartitionClient } from "../../src/coordinator/runtime/partition_client.ts";
import { produce } from "../broker/broker_fixture.ts";
import { TestCluster } from "./cluster_fixture.ts";

const NO_MEMBER = { memberId: "", instanceId: null, generation: -1 };

/** Acquires leases and returns the offsets of their records. */
async function acquire(broker: Broker, group: string): Promise<readonly number[]> {
  const terms = { mode: "ordered", leaseMs: 10_000, attemptsMax: null } as const;
  const request = { ...terms, topics: ["orders"], recordsMax: 10, bytesMax: 1_000, waitMs: 0 };
  const leases = await broker.groups.leases.acquire(group, request).result;
  return leases.flatMap(({ records }) => records.map(({ offset }) => offset));
}

test("leases: the coordinator keeps a committed offset that is above a leader's stale high watermark", async () => {
  await using cluster = await TestCluster.start(3, { offsetsTopicPartitions: 10 });
  await cluster.controller.createTopic("orders");
  const leader = cluster.controller.describeTopic("orders")!.partitions[0]!.leader!;
  for (const value of ["a", "b", "c", "d"]) await produce(cluster.broker(leader), "orders", value);
  const groups = Array.from({ length: 100 }, (_, at) => `group-${at}`);
  const coordinatorOf = (group: string) => cluster.controller.groups.coordinatorOf(group);
  await cluster.until(() => groups.every((group) => coordinatorOf(group) !== null));
  const group = groups.find((each) => coordinatorOf(each) !== leader)!;
  const coordinator = cluster.broker(coordinatorOf(group)!);
  const committed = { topic: "orders", partition: 0, offset: 3, leaderEpoch: -1, metadata: "" };
  await coordinator.routed.groups.commitOffsets(group, NO_MEMBER, [committed]);

  const { partitionClient } = coordinator;
  const stale: Partial<PartitionClient> = {
    partitionStates: async (topics) =>
      (await partitionClient.partitionStates(topics)).map((states) =>
        states.map((each) => ({ ...each, highWatermark: 2 }))
      ),
  };
  coordinator.partitionClient = new Proxy(partitionClient, {
    get: (from, name) => {
      const member = Reflect.get(stale, name) ?? Reflect.get(from, name);
      return typeof member === "function" ? member.bind(from) : member;
    },
  });
  deepEqual(await acquire(coordinator, group), []);
  coordinator.partitionClient = partitionClient;
  deepEqual(await acquire(coordinator, group), [3]);
});

test("leases: a node falls back to the RPCs of level 0 if the coordinator does not know the current ones", async () => {
  await using cluster = await TestCluster.start(3, { offsetsTopicPartitions: 1 });
  await cluster.createTopic("orders");
  await cluster.until(() => cluster.controller.groups.coordinatorOf("g") !== null);
  const queue = new TestQueue(cluster.broker(cluster.controller.groups.coordinatorOf("g")! % 3 + 1).routed);
  await queue.enqueue("a");
  const originals = [QUEUE_RPCS.acquire, QUEUE_RPCS.change].map((rpc) => ({ rpc, handle: rpc.handle }));
  const handle = () => Promise.reject(new SentinelError("unsupported_version", "Unknown RPC"));
  for (const { rpc } of originals) Object.assign(rpc, { handle });
  try {
    // Level 0 would mistake a release for an acknowledgment, so it gets a nack, which counts as an attempt.
    await queue.release(await queue.take());
    const lease = await queue.take();
    deepEqual([jobsOf(lease), lease.attempt, lease.ordering, await queue.ack(lease)], [["a"], 2, "partition", "ok"]);
  } finally {
    for (const { rpc, handle } of originals) Object.assign(rpc, { handle });
  }
});
