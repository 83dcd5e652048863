import { deepEqual } from "node:assert/strict";
import { test } from "node:test";
import type { Broker } from "../../src/broker/broker.ts";
import type { PartitionClient } from "../../src/coordinator/runtime/partition_client.ts";
import { produce } from "../broker/broker_fixture.ts";
import { TestCluster } from "./cluster_fixture.ts";

const NOBODY = { memberId: "", instanceId: null, generation: -1 };

/** The offsets of the records that a worker gets now. */
async function take(broker: Broker, group: string): Promise<readonly number[]> {
  const terms = { mode: "ordered", leaseMs: 10_000, attemptsMax: null } as const;
  const request = { ...terms, topics: ["orders"], recordsMax: 10, bytesMax: 1_000, waitMs: 0 };
  const leases = await broker.groups.leases.take(group, request).result;
  return leases.flatMap(({ records }) => records.map(({ offset }) => offset));
}

test("a coordinator does not hold for gone what the leader that it asks has yet to learn", async () => {
  await using cluster = await TestCluster.start(3, { offsetsTopicPartitions: 10 });
  await cluster.controller.createTopic("orders");
  const leader = cluster.controller.describeTopic("orders")!.partitions[0]!.leader!;
  for (const value of ["a", "b", "c", "d"]) await produce(cluster.broker(leader), "orders", value);
  const groups = Array.from({ length: 100 }, (_, at) => `group-${at}`);
  const coordinatorOf = (group: string) => cluster.controller.groups.coordinatorOf(group);
  await cluster.until(() => groups.every((group) => coordinatorOf(group) !== null));
  const group = groups.find((each) => coordinatorOf(each) !== leader)!;
  const coordinator = cluster.broker(coordinatorOf(group)!);
  const position = { topic: "orders", partition: 0, offset: 3, leaderEpoch: -1, metadata: "" };
  await coordinator.routed.groups.commitOffsets(group, NOBODY, [position]);

  const { partitionClient: leaders } = coordinator;
  const late: Partial<PartitionClient> = {
    partitionStates: async (topics) =>
      (await leaders.partitionStates(topics)).map((states) => states.map((each) => ({ ...each, highWatermark: 2 }))),
  };
  coordinator.partitionClient = new Proxy(leaders, {
    get: (from, name) => {
      const member = Reflect.get(late, name) ?? Reflect.get(from, name);
      return typeof member === "function" ? member.bind(from) : member;
    },
  });
  deepEqual(await take(coordinator, group), []);
  coordinator.partitionClient = leaders;
  deepEqual(await take(coordinator, group), [3]);
});
