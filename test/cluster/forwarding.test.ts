/** Verifies that a client connected to any one node can use the entire cluster. */
import { deepEqual, equal, rejects } from "node:assert/strict";
import { test } from "node:test";
import type { Broker } from "../../src/broker/broker.ts";
import { buildRecordBatch } from "../../src/records/build_batch.ts";
import type { Json } from "../http/test_app.ts";
import { SeededRandom } from "../seeded_random.ts";
import { TestCluster } from "./cluster_fixture.ts";
import { httpApi } from "./http_fixture.ts";
import { deepTest } from "../test_size.ts";

const RECORDS = "/v1/topics/orders/records";

const valuesIn = ({ records }: Json): readonly string[] => records.map(({ value }: Json) => value);

/** Returns the leader of `orders-0` and one other node. */
function leaderAndOther(cluster: TestCluster): { readonly other: Broker; readonly leader: Broker } {
  const leaderId = cluster.controller.describeTopic("orders")!.partitions[0]!.leader!;
  const leader = cluster.broker(leaderId);
  return { leader, other: cluster.brokers.find((broker) => broker !== leader)! };
}

test("forwarding: a topic created through one node can be produced to and read through every node", async () => {
  await using cluster = await TestCluster.start(3, { offsetsTopicPartitions: 1 });
  const apis = cluster.brokers.map(httpApi);
  await apis[0]!.json("PUT", "/v1/topics/orders", { partitions: 3 });
  for (const [at, { json }] of apis.entries()) {
    for (const partition of [0, 1, 2]) await json("POST", RECORDS, { partition, value: `${at}` });
  }
  for (const { json } of apis) {
    const { partitions } = await json("GET", "/v1/topics/orders");
    deepEqual(partitions.map(({ end }: Json) => end), [3, 3, 3]);
    for (const partition of [0, 1, 2]) {
      deepEqual(valuesIn(await json("GET", `/v1/topics/orders/partitions/${partition}/records`)), ["0", "1", "2"]);
    }
    deepEqual(valuesIn(await json("GET", RECORDS)).toSorted(), ["0", "0", "0", "1", "1", "1", "2", "2", "2"]);
  }
});

deepTest("forwarding: a produce request auto-creates its topic through any node", async () => {
  await using cluster = await TestCluster.start(3, { offsetsTopicPartitions: 1 });
  for (const [at, broker] of cluster.brokers.entries()) {
    await httpApi(broker).json("POST", `/v1/topics/made-${at}/records`, { value: "first" });
  }
  for (const broker of cluster.brokers) {
    const { topics } = await httpApi(broker).json("GET", "/v1/topics");
    deepEqual(topics.map(({ name }: Json) => name), ["made-0", "made-1", "made-2"]);
  }
});

test("forwarding: an invalid produce request auto-creates no topic on any node", async () => {
  await using cluster = await TestCluster.start(3, { offsetsTopicPartitions: 1 });
  const batch = buildRecordBatch([{ key: null, value: new Uint8Array(1), headers: [] }], { nowMs: 0 });
  for (const { routed } of cluster.brokers) {
    await rejects(routed.produceBatch("orders", 1, batch, { acks: "all" }), { code: "unknown_partition" });
  }
  deepEqual(cluster.controller.topicNames(), []);
});

test("forwarding: a long poll on one node returns records produced on another", async () => {
  await using cluster = await TestCluster.start(3, { offsetsTopicPartitions: 1 });
  await cluster.controller.createTopic("orders", { partitions: 3 });
  const { leader, other } = leaderAndOther(cluster);
  const waiting = httpApi(other).json("GET", `${RECORDS}?wait=25`);
  await httpApi(leader).json("POST", RECORDS, { partition: 0, value: "now" });
  deepEqual(valuesIn(await waiting), ["now"]);
});

test("forwarding: a node finds the new leader after the old one loses power", async () => {
  await using cluster = await TestCluster.start(3, { offsetsTopicPartitions: 1 });
  await cluster.controller.createTopic("orders");
  const { leader, other } = leaderAndOther(cluster);
  const { json } = httpApi(other);
  await json("POST", RECORDS, { value: "before" });
  await cluster.crashNode(leader.describeCluster().nodes[0]!.id, "lost", new SeededRandom(1));
  await json("POST", RECORDS, { value: "after" });
  deepEqual(valuesIn(await json("GET", RECORDS)), ["before", "after"]);
});

test("forwarding: a request with an idempotency key is stored once when it is retried on other nodes", async () => {
  await using cluster = await TestCluster.start(3, { offsetsTopicPartitions: 1 });
  const apis = cluster.brokers.map(httpApi);
  await apis[0]!.json("PUT", "/v1/topics/orders", { partitions: 3 });
  const records = [0, 1, 2].map((partition) => ({ partition, value: `${partition}` }));
  const responses: Json[] = [];
  for (const { call } of apis) {
    const response = await call("POST", RECORDS, { records }, { "idempotency-key": '"order-1"' });
    responses.push(await response.json());
    equal(response.status, 200, JSON.stringify(responses.at(-1)));
  }
  deepEqual(responses[1], responses[0]);
  deepEqual(responses[2], responses[0]);
  deepEqual(valuesIn(await apis[0]!.json("GET", RECORDS)).toSorted(), ["0", "1", "2"]);
});

test("forwarding: any node reads and sets the committed offsets of any group", async () => {
  await using cluster = await TestCluster.start(3, { offsetsTopicPartitions: 3 });
  const apis = cluster.brokers.map(httpApi);
  const at = (index: number) => apis[index % 3]!;
  await at(0).json("PUT", "/v1/topics/orders", { partitions: 1 });
  for (const value of ["a", "b", "c"]) await at(1).json("POST", RECORDS, { value });
  for (const [index, group] of ["one", "two", "three", "four"].entries()) {
    const path = `/v1/groups/${group}/offsets`;
    await at(index).json("PUT", path, { offsets: [{ topic: "orders", partition: 0, offset: 1 }] });
    const { offsets } = await at(index + 1).json("GET", path);
    deepEqual([offsets[0].offset, offsets[0].end, offsets[0].lag], [1, 3, 2]);
    equal(typeof offsets[0].lagMs, "number");
  }
  for (const { json } of apis) {
    const { groups } = await json("GET", "/v1/groups");
    deepEqual(groups.map(({ group, lag }: Json) => [group, lag]), [["four", 2], ["one", 2], ["three", 2], ["two", 2]]);
  }
});

test("forwarding: lease, ack and offset requests of one group can each go to a different node", async () => {
  await using cluster = await TestCluster.start(3, { offsetsTopicPartitions: 3 });
  const apis = cluster.brokers.map(httpApi);
  const at = (index: number) => apis[index % 3]!;
  await at(0).json("PUT", "/v1/topics/orders", { partitions: 1 });
  for (const value of ["a", "b", "c"]) await at(1).json("POST", RECORDS, { value });
  for (const [index, group] of ["one", "two", "three", "four"].entries()) {
    const path = `/v1/groups/${group}`;
    const { leases } = await at(index).json("POST", `${path}/leases`, { topics: ["orders"] });
    deepEqual(valuesIn(leases[0]), ["a", "b", "c"]);
    await at(index + 1).json("POST", `${path}/ack`, { acks: [{ lease: leases[0].lease }] });
    const { offsets } = await at(index + 2).json("GET", `${path}/offsets`);
    deepEqual([offsets[0].offset, offsets[0].end, offsets[0].lag, offsets[0].lagMs], [3, 3, 0, 0]);
    await at(index).json("PUT", `${path}/offsets`, { offsets: [{ topic: "orders", partition: 0, offset: 1 }] });
  }
  for (const { json } of apis) {
    const { groups } = await json("GET", "/v1/groups");
    deepEqual(groups.map(({ group, lag }: Json) => [group, lag]), [["four", 2], ["one", 2], ["three", 2], ["two", 2]]);
  }
});

test("forwarding: a lease request waiting on one node returns records produced on another", async () => {
  await using cluster = await TestCluster.start(3, { offsetsTopicPartitions: 1 });
  await cluster.controller.createTopic("orders");
  const [one, two, three] = cluster.brokers.map(httpApi);
  const waiting = [one, two, three].map((api, index) =>
    api!.json("POST", `/v1/groups/group-${index}/leases`, { topics: ["orders"], wait: 25 })
  );
  await one!.json("POST", RECORDS, { value: "now" });
  for (const { leases } of await Promise.all(waiting)) deepEqual(valuesIn(leases[0]), ["now"]);
});

deepTest("forwarding: topics can be altered and deleted through any node", async () => {
  await using cluster = await TestCluster.start(3, { offsetsTopicPartitions: 1 });
  const [one, two, three] = cluster.brokers as [Broker, Broker, Broker];
  await one.createTopic("orders");
  await two.alterTopic("orders", { partitions: 2, config: { "retention.ms": "5000" } });
  equal(two.partitionCount("orders"), 2);
  await three.refreshIfUnknown(["orders"]);
  await three.deleteTopic("orders");
  equal(three.describeTopic("orders"), null);
  await rejects(three.deleteTopic("orders"), { code: "unknown_topic" });
  await two.createTopic("orders");
  await rejects(one.createTopic("orders"), { code: "topic_exists" });
});

test("forwarding: producer ids are unique across nodes", async () => {
  await using cluster = await TestCluster.start(3, { offsetsTopicPartitions: 1 });
  const ids = await Promise.all(
    cluster.brokers.flatMap((broker) => [broker.allocateProducerId(), broker.allocateProducerId()]),
  );
  equal(new Set(ids).size, 6);
});

test("forwarding: creating an identical topic is not a conflict on a node with stale metadata", async () => {
  await using cluster = await TestCluster.start(3, { offsetsTopicPartitions: 1 });
  const { controller } = cluster;
  const late = cluster.brokers.find((broker) => broker !== controller)!;
  const [from, to] = [controller, late].map((broker) => broker.describeCluster().nodes[0]!.id);
  // Another client creates the topic first, and the metadata record is lost on its way to this node.
  const createTopic = late.routed.createTopic.bind(late.routed);
  late.routed.createTopic = async (name, options) => {
    cluster.peers.cut(from!, to!);
    const creating = controller.createTopic(name, options);
    await cluster.until(() => controller.describeTopic(name) !== null);
    cluster.peers.heal();
    creating.catch(() => {});
    return await createTopic(name, options);
  };
  equal((await httpApi(late).call("PUT", "/v1/topics/orders", { partitions: 1 })).status, 200);
});
