/** Verifies the procedures that docs/operations.md gives for corruption that a cluster cannot repair by itself. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { deepTest } from "../test_size.ts";
import { corrupt } from "./corrupt_file.ts";
import { OperatorFixture } from "./operator_fixture.ts";

const LIST = "a:9092,b:9092,c:9092";
const SEGMENTS = { storageEngine: "log" } as const;

async function clusterWithRecord(settings: Parameters<OperatorFixture["bootstrap"]>[1] = SEGMENTS, config = {}) {
  const world = new OperatorFixture();
  const nodes = await world.bootstrap(LIST, settings);
  await world.done(nodes[1].broker.routed.createTopic("orders", { config }));
  await world.send(nodes[1], "orders", "first");
  return { world, nodes };
}

test("removing a dead node lets a corrupt and an intact replica elect a leader", async () => {
  const { world, nodes } = await clusterWithRecord();
  await world.stop(nodes[1]);
  await world.send(nodes[2], "orders", "second");
  const disks = [await world.stop(nodes[2]), await world.stop(nodes[3])] as const;
  await corrupt(disks[0], "/data/orders-0", "first");
  const [b, c] = [world.launch("b", LIST, disks[0]), world.launch("c", LIST, disks[1])];
  for (const node of [b, c]) await world.ready(node);
  const empty = world.launch("a", LIST);
  await world.pass(10_000);
  assert.match(empty.broker.notReadyReasons.join(), /no live quorum without it: orders-0/);
  assert.equal(c.broker.describeTopic("orders")!.partitions[0]!.leader, null);
  await world.done(c.broker.placement.removeNode(1));
  await world.ready(empty);
  assert.deepEqual(await world.read(c, "orders"), ["first", "second"]);
});

deepTest("cluster recover lets a suspect metadata replica vote without a dead node", async () => {
  const { world, nodes } = await clusterWithRecord();
  await world.stop(nodes[1]);
  await world.pass(3_000);
  const disks = [world.crash(nodes[2]), await world.stop(nodes[3])] as const;
  const file = await disks[0].open("/data/__cluster_metadata-0/00000000000000000000.log", "write");
  await file.writeAt(await file.sizeBytes(), [Uint8Array.of(0, 0, 7)]);
  await file.close();
  const [suspect, c] = [world.launch("b", LIST, disks[0]), world.launch("c", LIST, disks[1])];
  await world.pass(10_000);
  assert.equal(c.broker.describeCluster().controller, -1);
  const offline = world.process("b", await world.stop(suspect));
  await world.done(world.recover(offline, [1]));
  await world.ready(world.launch("b", LIST, world.crash(offline)));
  assert.deepEqual(await world.read(c, "orders"), ["first"]);
});

deepTest("a partition whose replicas are all corrupt returns when one of them has its files restored", async () => {
  const scrubs = {
    ...SEGMENTS,
    segmentBytesMin: 100,
    scrubBytesPerSecond: 2 ** 30,
    scrubCheckMs: 500,
    scrubPeriodMs: 500,
  };
  const { world, nodes } = await clusterWithRecord(scrubs, { "segment.bytes": "200" });
  const later = Array.from({ length: 12 }, (_, at) => `record ${at}.`);
  for (const value of later) await world.send(nodes[1], "orders", value);
  await world.pass(3_000);
  for (const id of [1, 2, 3] as const) await corrupt(nodes[id].disk, "/data/orders-0", `record ${3 * id}.`);
  await world.pass(30_000);
  const { troubles } = await world.done(nodes[1].broker.placement.status());
  assert.deepEqual(troubles.map(({ node }) => node), [1, 2, 3]);
  // The node that detected its corruption last has not quarantined its files.
  const id = ([1, 2, 3] as const).find((id) => nodes[id].broker.ownPartitions("orders")[0]!.end > later.length)!;
  const disk = await world.stop(nodes[id]);
  // Flipping the bit back simulates copying the segment from another node.
  await corrupt(disk, "/data/orders-0", `secord ${3 * id}.`);
  const restored = world.launch("abc"[id - 1]!, LIST, disk);
  await world.ready(restored);
  assert.deepEqual(await world.read(restored, "orders"), ["first", ...later]);
});

deepTest("a corrupt metadata log is rebuilt when the controller is not one of the initial voters", async () => {
  const { world, nodes } = await clusterWithRecord();
  for (const name of ["d", "e"]) await world.serve(name, `${LIST},${name}:9092`);
  for (const id of [1, 2] as const) await world.remove(nodes[3], id);
  const disk = await world.stop(nodes[3]);
  await corrupt(disk, "/data/__cluster_metadata-0", "orders");
  const rebuilt = world.launch("c", "c:9092,d:9092,e:9092", disk);
  await world.ready(rebuilt);
  assert.deepEqual(await world.read(rebuilt, "orders"), ["first"]);
});

deepTest("corruption of a different LSM partition on each node is repaired, and spares sole replicas", async () => {
  const world = new OperatorFixture();
  const settings = {
    storageEngine: "lsm",
    scrubBytesPerSecond: 2 ** 30,
    scrubCheckMs: 500,
    scrubPeriodMs: 500,
  } as const;
  const nodes = await world.bootstrap(LIST, settings);
  // Values larger than a block, so that the corrupt block is not next to another partition.
  const valuesOf = (topic: string) =>
    ["first", "second", "third"].map((name) => `${name} ${topic} ${"x".repeat(9_000)}`);
  const topics = ["a", "b", "c", "sole"];
  for (const topic of topics) {
    await world.done(nodes[1].broker.routed.createTopic(topic, topic === "sole" ? { assignment: [[1]] } : {}));
    for (const value of valuesOf(topic)) await world.send(nodes[1], topic, value);
  }
  await world.pass(1_000);
  // A clean shutdown flushes the stores into tables.
  const disks = [await world.stop(nodes[1]), await world.stop(nodes[2]), await world.stop(nodes[3])];
  const started = disks.map((disk, at) => world.launch(topics[at]!, LIST, disk, settings));
  for (const node of started) await world.ready(node);
  for (const [at, { disk }] of started.entries()) await corrupt(disk, "/data/tree", `second ${topics[at]}`);
  await world.pass(20_000);
  for (const topic of topics) assert.deepEqual(await world.read(started[0]!, topic), valuesOf(topic));
  assert.deepEqual((await world.done(started[0]!.broker.placement.status())).troubles, []);
  for (const { disk } of started) assert.ok((await disk.list("/data")).includes("tree.0-stray"));
});

deepTest("a partition directory that is deleted on a running node is rebuilt", async () => {
  const { world, nodes } = await clusterWithRecord({ ...SEGMENTS, segmentBytesMin: 100 }, { "segment.bytes": "200" });
  await world.pass(3_000);
  const follower = nodes[1].broker.describeTopic("orders")!.partitions[0]!.leader === 2 ? nodes[3] : nodes[2];
  await follower.disk.rename("/data/orders-0", "/data/deleted");
  for (let at = 0; at < 6; at++) await world.send(nodes[1], "orders", `record ${at}`);
  await world.pass(10_000);
  assert.deepEqual((await world.done(nodes[1].broker.placement.status())).troubles, []);
  assert.notEqual(await follower.disk.status("/data/orders-0"), null);
});
