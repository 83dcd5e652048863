/**
 * Known bug: with tiered storage, retention uses the leader's local clock, although a wrong clock on one node
 * should delete nothing (docs/cluster.md). Without tiered storage the same scenario passes. An object store that
 * validates request dates limits the loss, because it rejects the manifest once the skew exceeds 15 minutes.
 */
import { deepEqual } from "node:assert/strict";
import { test } from "node:test";
import { SimulatedObjectStore, SimulatedStore } from "../../adapters/simulation/object_store.ts";
import { settingsWith } from "../../src/base/settings.ts";
import { Broker } from "../../src/broker/broker.ts";
import { TieredStorage } from "../../src/tiered_storage/tiered_storage.ts";
import { joinCluster } from "../../src/server/peers/bootstrap.ts";
import { type OperatedNode, OperatorFixture } from "../cluster/operator_fixture.ts";
import { addressesOf } from "../server/peers/peer_world.ts";
import { FaultyDisk } from "../storage/faulty_disk.ts";

test(
  "tiered storage retention deletes nothing when the leader's clock is eight days ahead",
  { todo: true },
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
