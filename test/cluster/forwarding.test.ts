/** Whoever talks to one node gets what the cluster has. */
import { deepEqual, equal, rejects } from "node:assert/strict";
import { test } from "node:test";
import type { Broker } from "../../src/broker/broker.ts";
import { buildRecordBatch } from "../../src/records/build_batch.ts";
import type { Json } from "../http/test_app.ts";
import { SeededRandom } from "../seeded_random.ts";
import { TestCluster } from "./cluster_fixture.ts";
import { httpFace } from "./http_fixture.ts";

const RECORDS = "/v1/topics/orders/records";

const valuesIn = ({ records }: Json): readonly string[] => records.map(({ value }: Json) => value);

/** A node that does not lead partition 0 of `orders`, and the one that does. */
function apartFrom(cluster: TestCluster): { readonly other: Broker; readonly leader: Broker } {
  const leaderId = cluster.controller.describeTopic("orders")!.partitions[0]!.leader!;
  const leader = cluster.broker(leaderId);
  return { leader, other: cluster.brokers.find((broker) => broker !== leader)! };
}

test("a topic that one node was asked to make is known to each other one, and takes records there", async () => {
  await using cluster = await TestCluster.start(3, { offsetsTopicPartitions: 1 });
  const faces = cluster.brokers.map(httpFace);
  await faces[0]!.json("PUT", "/v1/topics/orders", { partitions: 3 });
  for (const [at, { json }] of faces.entries()) {
    for (const partition of [0, 1, 2]) await json("POST", RECORDS, { partition, value: `${at}` });
  }
  for (const { json } of faces) {
    const { partitions } = await json("GET", "/v1/topics/orders");
    deepEqual(partitions.map(({ end }: Json) => end), [3, 3, 3]);
    for (const partition of [0, 1, 2]) {
      deepEqual(valuesIn(await json("GET", `/v1/topics/orders/partitions/${partition}/records`)), ["0", "1", "2"]);
    }
    deepEqual(valuesIn(await json("GET", RECORDS)).toSorted(), ["0", "0", "0", "1", "1", "1", "2", "2", "2"]);
  }
});

test("records make their topic from any node", async () => {
  await using cluster = await TestCluster.start(3, { offsetsTopicPartitions: 1 });
  for (const [at, broker] of cluster.brokers.entries()) {
    await httpFace(broker).json("POST", `/v1/topics/made-${at}/records`, { value: "first" });
  }
  for (const broker of cluster.brokers) {
    const { topics } = await httpFace(broker).json("GET", "/v1/topics");
    deepEqual(topics.map(({ name }: Json) => name), ["made-0", "made-1", "made-2"]);
  }
});

test("a batch that cannot be stored makes no topic, whichever node it is sent to", async () => {
  await using cluster = await TestCluster.start(3, { offsetsTopicPartitions: 1 });
  const batch = buildRecordBatch([{ key: null, value: new Uint8Array(1), headers: [] }], { nowMs: 0 });
  for (const { routed } of cluster.brokers) {
    await rejects(routed.produceBatch("orders", 1, batch, { acks: "all" }), { code: "unknown_partition" });
  }
  deepEqual(cluster.controller.topicNames(), []);
});

test("a reader who waits at one node gets what comes to another", async () => {
  await using cluster = await TestCluster.start(3, { offsetsTopicPartitions: 1 });
  await cluster.controller.createTopic("orders", { partitions: 3 });
  const { leader, other } = apartFrom(cluster);
  const waiting = httpFace(other).json("GET", `${RECORDS}?wait=25`);
  await httpFace(leader).json("POST", RECORDS, { partition: 0, value: "now" });
  deepEqual(valuesIn(await waiting), ["now"]);
});

test("a node finds the next leader when one has lost its power", async () => {
  await using cluster = await TestCluster.start(3, { offsetsTopicPartitions: 1 });
  await cluster.controller.createTopic("orders");
  const { leader, other } = apartFrom(cluster);
  const { json } = httpFace(other);
  await json("POST", RECORDS, { value: "before" });
  await cluster.crashNode(leader.describeCluster().nodes[0]!.id, "lost", new SeededRandom(1));
  await json("POST", RECORDS, { value: "after" });
  deepEqual(valuesIn(await json("GET", RECORDS)), ["before", "after"]);
});

test("a request with an idempotency key is stored once, whichever nodes it is sent to", async () => {
  await using cluster = await TestCluster.start(3, { offsetsTopicPartitions: 1 });
  const faces = cluster.brokers.map(httpFace);
  await faces[0]!.json("PUT", "/v1/topics/orders", { partitions: 3 });
  const records = [0, 1, 2].map((partition) => ({ partition, value: `${partition}` }));
  const answers: Json[] = [];
  for (const { call } of faces) {
    const response = await call("POST", RECORDS, { records }, { "idempotency-key": '"order-1"' });
    answers.push(await response.json());
    equal(response.status, 200, JSON.stringify(answers.at(-1)));
  }
  deepEqual(answers[1], answers[0]);
  deepEqual(answers[2], answers[0]);
  deepEqual(valuesIn(await faces[0]!.json("GET", RECORDS)).toSorted(), ["0", "1", "2"]);
});

test("any node tells and sets the positions of any group", async () => {
  await using cluster = await TestCluster.start(3, { offsetsTopicPartitions: 3 });
  const faces = cluster.brokers.map(httpFace);
  const at = (index: number) => faces[index % 3]!;
  await at(0).json("PUT", "/v1/topics/orders", { partitions: 1 });
  for (const value of ["a", "b", "c"]) await at(1).json("POST", RECORDS, { value });
  for (const [index, group] of ["one", "two", "three", "four"].entries()) {
    const path = `/v1/groups/${group}/offsets`;
    await at(index).json("PUT", path, { offsets: [{ topic: "orders", partition: 0, offset: 1 }] });
    const { offsets } = await at(index + 1).json("GET", path);
    deepEqual([offsets[0].offset, offsets[0].end, offsets[0].lag], [1, 3, 2]);
    equal(typeof offsets[0].lagMs, "number");
  }
  for (const { json } of faces) {
    const { groups } = await json("GET", "/v1/groups");
    deepEqual(groups.map(({ group, lag }: Json) => [group, lag]), [["four", 2], ["one", 2], ["three", 2], ["two", 2]]);
  }
});

test("a group's workers and its operator may each ask another node", async () => {
  await using cluster = await TestCluster.start(3, { offsetsTopicPartitions: 3 });
  const faces = cluster.brokers.map(httpFace);
  const at = (index: number) => faces[index % 3]!;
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
  for (const { json } of faces) {
    const { groups } = await json("GET", "/v1/groups");
    deepEqual(groups.map(({ group, lag }: Json) => [group, lag]), [["four", 2], ["one", 2], ["three", 2], ["two", 2]]);
  }
});

test("a worker who waits at one node gets what comes to another", async () => {
  await using cluster = await TestCluster.start(3, { offsetsTopicPartitions: 1 });
  await cluster.controller.createTopic("orders");
  const [one, two, three] = cluster.brokers.map(httpFace);
  const waiting = [one, two, three].map((face, index) =>
    face!.json("POST", `/v1/groups/group-${index}/leases`, { topics: ["orders"], wait: 25 })
  );
  await one!.json("POST", RECORDS, { value: "now" });
  for (const { leases } of await Promise.all(waiting)) deepEqual(valuesIn(leases[0]), ["now"]);
});

test("topics are changed and deleted from any node", async () => {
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

test("no two nodes give out the same producer id", async () => {
  await using cluster = await TestCluster.start(3, { offsetsTopicPartitions: 1 });
  const ids = await Promise.all(
    cluster.brokers.flatMap((broker) => [broker.allocateProducerId(), broker.allocateProducerId()]),
  );
  equal(new Set(ids).size, 6);
});

test("an equal topic is no conflict at a node that has not heard of it yet", async () => {
  await using cluster = await TestCluster.start(3, { offsetsTopicPartitions: 1 });
  const { controller } = cluster;
  const late = cluster.brokers.find((broker) => broker !== controller)!;
  const [from, to] = [controller, late].map((broker) => broker.describeCluster().nodes[0]!.id);
  // Another client is just ahead, and the record of its topic is lost on the way to this node.
  const createTopic = late.createTopic.bind(late);
  late.createTopic = async (name, options) => {
    cluster.peers.cut(from!, to!);
    const making = controller.createTopic(name, options);
    await cluster.until(() => controller.describeTopic(name) !== null);
    cluster.peers.heal();
    making.catch(() => {});
    return await createTopic(name, options);
  };
  equal((await httpFace(late).call("PUT", "/v1/topics/orders", { partitions: 1 })).status, 200);
});
