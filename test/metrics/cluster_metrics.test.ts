/** Verifies that `/metrics` reports the replication state and consumer lag of a cluster. */
import { deepEqual, equal, ok } from "node:assert/strict";
import { setTimeout as pause } from "node:timers/promises";
import { TestCluster } from "../cluster/cluster_fixture.ts";
import { httpApi } from "../cluster/http_fixture.ts";
import { deepTest } from "../test_size.ts";

/** Returns the values of all samples that start with `name`, from all running nodes. */
async function samples({ brokers }: TestCluster, name: string): Promise<number[]> {
  const texts = await Promise.all(
    brokers.map(async (each) => await (await httpApi(each).call("GET", "/metrics")).text()),
  );
  return texts.join("").split("\n").filter((line) => line.startsWith(name)).map((line) => Number(line.split(" ")[1]));
}

async function untilSum(cluster: TestCluster, name: string, predicate: (sum: number) => boolean): Promise<void> {
  while (!predicate((await samples(cluster, name)).reduce((sum, value) => sum + value, 0))) await pause(10);
}

deepTest(
  "Raft metrics report under-replication and lag while a node is down, and leaderless partitions without a quorum",
  async () => {
    await using cluster = await TestCluster.start(3, { offsetsTopicPartitions: 2 });
    await cluster.createTopic("orders");
    // The count includes the partitions of the internal topics.
    const isAll = (partitions: number) => partitions === 3;
    await untilSum(cluster, "sentinel_raft_leader_partitions", isAll);
    await untilSum(cluster, "sentinel_raft_controller ", (sum) => sum === 1);
    await cluster.stopNode(3);
    await untilSum(cluster, "sentinel_raft_under_replicated_partitions", isAll);
    deepEqual(await samples(cluster, "sentinel_nodes_down"), [1, 1]);
    await httpApi(cluster.broker(1)).json("POST", "/v1/topics/orders/records", Array(100).fill({ value: 1 }));
    ok(cluster.brokers.some((broker) => broker.nodeStats().produceStages.replicate.count === 1));
    await untilSum(cluster, 'sentinel_raft_follower_lag{follower="3"}', (lag) => lag >= 100);
    await cluster.startNode(3);
    await untilSum(cluster, "sentinel_raft_follower_lag", (lag) => lag === 0);
    await untilSum(cluster, "sentinel_raft_under_replicated_partitions", (sum) => sum === 0);
    for (const node of [2, 3]) await cluster.stopNode(node);
    await untilSum(cluster, "sentinel_raft_leaderless_partitions", isAll);
  },
);

deepTest(
  "group lag is correct when the coordinator has no replica, and each node reports only its own partitions",
  async () => {
    await using cluster = await TestCluster.start(3, { offsetsTopicPartitions: 1 });
    await cluster.controller.createTopic("orders", { assignment: [[1], [2], [3]] });
    const { json } = httpApi(cluster.controller);
    for (const partition of [0, 1, 2]) {
      await json("POST", "/v1/topics/orders/records", Array(5).fill({ value: 1, partition }));
      await json("PUT", "/v1/groups/g/offsets", { offsets: [{ topic: "orders", partition, offset: 1 }] });
    }
    await untilSum(cluster, "sentinel_group_lag{", (lag) => lag === 3 * 4);
    deepEqual(await samples(cluster, "sentinel_partition_high_watermark"), [5, 5, 5]);
    equal(cluster.controller.nodeStats().produceStages.replicate.count, 0);
  },
);

deepTest("group lag stays at zero after a leader election", async () => {
  await using cluster = await TestCluster.start(3, { offsetsTopicPartitions: 1 });
  await cluster.controller.createTopic("orders", { assignment: [[3, 2, 1]] });
  const { json } = httpApi(cluster.controller);
  const { offsets: [[partition, offset]] } = await json("POST", "/v1/topics/orders/records", { value: 1 });
  await json("PUT", "/v1/groups/g/offsets", { offsets: [{ topic: "orders", partition, offset: offset + 1 }] });
  const { leader, epoch } = (await json("GET", "/v1/topics/orders")).partitions[0];
  await cluster.stopNode(leader);
  await cluster.until(() =>
    cluster.brokers.some((broker) =>
      broker.describeTopic("orders")!.partitions[0]!.epoch > epoch && broker.ownPartitions("orders")[0]!.followers
    )
  );
  let lags: number[] = [];
  while (lags.length === 0) lags = await pause(10).then(() => samples(cluster, "sentinel_group_lag{"));
  deepEqual(lags, [0]);
  let seconds: number[] = [];
  while (seconds.length === 0) seconds = await pause(10).then(() => samples(cluster, "sentinel_group_lag_seconds"));
  deepEqual(seconds, [0]);
});
