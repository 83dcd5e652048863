/** Verifies that a wrong clock on one node deletes nothing, blocks nothing, and is reported. */
import { deepEqual, equal, match, ok } from "node:assert/strict";
import { test } from "node:test";
import { SimulatedObjectStore, SimulatedStore } from "../../adapters/simulation/object_store.ts";
import { settingsWith } from "../../src/base/settings.ts";
import { Broker } from "../../src/broker/broker.ts";
import { TieredStorage } from "../../src/tiered_storage/tiered_storage.ts";
import { buildRecordBatch } from "../../src/records/build_batch.ts";
import { joinCluster } from "../../src/server/peers/bootstrap.ts";
import { clockFamilies } from "../../src/metrics/raft_metrics.ts";
import { type OperatedNode, OperatorFixture } from "./operator_fixture.ts";
import { addressesOf } from "../server/peers/peer_world.ts";
import { FaultyDisk } from "../storage/faulty_disk.ts";

test(
  "tiered storage retention deletes nothing when the leader's clock is eight days ahead",
  async () => {
    const world = new OperatorFixture();
    const store = new SimulatedStore(world.scheduler);
    const nodes = ["n1", "n2", "n3"].map((host) => {
      const node: OperatedNode = {
        ...world.process(host, new FaultyDisk()),
        broker: undefined!,
        lines: [],
        failure: null,
      };
      const given = settingsWith({
        data: "/data",
        host,
        cluster: addressesOf("n1,n2,n3"),
        retentionCheckMs: 500,
        scrubBytesPerSecond: 0,
        bucket: "s3://simulated",
        bucketUploadInterval: 1,
      });
      void joinCluster(node.platform, given, { log: () => {} }).then(async (cluster) => {
        const settings = { ...given, nodeId: cluster.directory.nodeId };
        const tier = new TieredStorage(node.platform, new SimulatedObjectStore(store, node.clock), settings, () => {});
        await tier.acquire();
        const { broker } = await Broker.open(node.platform, settings, { cluster, tier });
        await tier.start(broker);
        node.broker = broker;
      });
      return node;
    });
    for (const node of nodes) await world.ready(node);
    await world.send(nodes[0]!, "orders", "one");
    await world.pass(5_000);
    const leader = nodes[nodes[0]!.broker.describeTopic("orders")!.partitions[0]!.leader! - 1]!;
    leader.clock.wallOffsetMs = 8 * 24 * 3_600_000;
    await world.pass(5_000);
    leader.clock.wallOffsetMs = 0;
    deepEqual(await world.read(nodes[0]!, "orders"), ["one"]);
  },
);

const DAYS_400_MS = 400 * 24 * 3_600_000;
const HOSTS = "n1,n2,n3";
const SETTINGS = { retentionCheckMs: 500 };

test("a node that starts alone with its clock ahead deletes nothing, and every node then reports the skew", async () => {
  const world = new OperatorFixture();
  const nodes = await world.bootstrap(HOSTS, SETTINGS);
  await world.done(nodes[3].broker.routed.createTopic("single", { assignment: [[3]] }));
  await world.send(nodes[3], "single", "one");
  const disks = [await world.stop(nodes[1]), await world.stop(nodes[2]), await world.stop(nodes[3])];
  const ahead = world.launch("n3", HOSTS, disks[2], SETTINGS);
  ahead.clock.wallOffsetMs = DAYS_400_MS;
  await world.pass(11_000);
  match(ahead.lines.join("\n"), /Only 1 of 3 nodes have reported their clocks/);

  const all = [world.launch("n1", HOSTS, disks[0], SETTINGS), world.launch("n2", HOSTS, disks[1], SETTINGS), ahead];
  for (const node of all) await world.ready(node);
  const allLog = (text: string) => () => all.every(({ lines }) => lines.some((line) => line.includes(text)));
  await world.until(allLog("The clock of node 3 is 34560000 s ahead of the cluster"), "the warning");
  deepEqual(await world.read(ahead, "single"), ["one"]);
  for (const { broker } of all) {
    match(clockFamilies(broker), /sentinel_clock_skew_seconds\{node="3"\} 345(60000|59999)/);
  }
  const { nodes: status } = await world.done(all[0]!.broker.placement.status());
  deepEqual(status.map(({ clockSkewMs = 0 }) => Math.round(clockSkewMs / 1_000)), [0, 0, DAYS_400_MS / 1_000]);
  ahead.clock.wallOffsetMs = 0;
  await world.until(allLog("The clock of node 3 agrees with the cluster again"), "the correction");
});

for (const [name, wallOffsetMs] of [["ahead", DAYS_400_MS], ["behind", -DAYS_400_MS]] as const) {
  test(`records that were written while the leader's clock was ${name} expire on time`, async () => {
    const world = new OperatorFixture();
    const nodes = await world.bootstrap(HOSTS, SETTINGS);
    nodes[1].clock.wallOffsetMs = wallOffsetMs;
    const config = { "retention.ms": "3000" };
    await world.done(nodes[1].broker.routed.createTopic("orders", { assignment: [[1, 2, 3]], config }));
    await world.send(nodes[1], "orders", "one");
    nodes[1].clock.wallOffsetMs = 0;
    await world.pass(2_000);
    deepEqual(await world.read(nodes[1], "orders"), ["one"]);
    await world.pass(2_000);
    const [state] = nodes[1].broker.ownPartitions("orders");
    ok(state!.highWatermark > 0);
    equal(state!.start, state!.highWatermark);
  });
}

test("a node that cannot tell which clock is wrong accepts records with a correct timestamp", async () => {
  const world = new OperatorFixture();
  const nodes = await world.bootstrap("n1,n2,n3");
  await world.done(nodes[1].broker.createTopic("orders", { assignment: [[1]] }));
  await world.stop(nodes[3]);
  const restarted = world.launch("n1", "n1,n2,n3", await world.stop(nodes[1]));
  restarted.clock.wallOffsetMs = -10 * 24 * 3_600_000;
  const { broker } = await world.ready(restarted);
  const record = { key: null, value: new Uint8Array(1), headers: [], timestamp: nodes[2].clock.nowMs() };
  const batch = buildRecordBatch([record], { nowMs: record.timestamp });
  await world.done(broker.produceBatch("orders", 0, batch, { acks: "all" }));
  const [outcome] = await world.done(broker.produceRecords("orders", [{ record, partition: 0 }], { acks: "all" }));
  equal(outcome!.ok, true);
});
