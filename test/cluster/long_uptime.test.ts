/** Verifies that state does not grow without limit on leaders or followers. */
import { deepEqual, equal } from "node:assert/strict";
import { test } from "node:test";
import { ClusterView } from "../../src/cluster/cluster_view.ts";
import { overrideLimits } from "../override_limits.ts";
import { type OperatedNode, OperatorFixture } from "./operator_fixture.ts";
import { deepTest } from "../test_size.ts";
import { corrupt } from "./corrupt_file.ts";
import { sequencedBatch } from "../storage/log_fixture.ts";

const HOSTS = "n1,n2,n3";
const SETTINGS = { retentionCheckMs: 1_000 };
const DAY_MS = 6_000;

deepTest("a cluster with a limit of 30 producers accepts 3 new producers every day", async () => {
  // A "day" lasts 6 s here.
  using _ = overrideLimits({ producerIdExpirationMs: 4_000, producerIdleMsMin: 1_000, brokerProducersMax: 30 });
  const world = new OperatorFixture();
  const nodes: OperatedNode[] = Object.values(await world.bootstrap(HOSTS, SETTINGS)).slice(1);
  await world.done(nodes[0]!.broker.routed.createTopic("orders", { partitions: 3 }));
  await world.pass(2_000);
  let id = 0;
  const rejections: string[] = [];
  const runDay = async (name: string): Promise<void> => {
    const errors: string[] = [];
    for (let left = 3; left > 0; left--) {
      id += 1;
      for (const partition of [0, 1, 2]) {
        const batch = sequencedBatch(id, { id, sequence: 0 });
        const sent = nodes[0]!.broker.routed.produceBatch("orders", partition, batch, { acks: "all" });
        await world.done(sent).catch((error: Error) => errors.push(error.message));
      }
    }
    if (errors.length > 0) rejections.push(`${name}: ${errors.length} of 9 rejected: ${errors.at(-1)}`);
    await world.pass(DAY_MS);
  };
  for (let day = 1; day <= 7; day++) await runDay(`day ${day}`);
  for (const [index, node] of nodes.entries()) {
    nodes[index] = await world.serve(node.name, HOSTS, await world.stop(node), SETTINGS);
  }
  await world.pass(DAY_MS);
  await runDay("after a rolling restart");
  await runDay("a day later");
  deepEqual(rejections, []);
});

test("a node drops a key index when the partition moves away, or another node deletes the topic", async () => {
  const world = new OperatorFixture();
  const nodes = await world.bootstrap(HOSTS);
  const { broker } = nodes[2];
  for (const topic of ["deleted", "moved"]) {
    await world.done(broker.routed.createTopic(topic, { assignment: [[2]], config: { "cleanup.policy": "compact" } }));
    await world.done(broker.keys.lookUp({ topic, key: Uint8Array.of(1), partition: 0, waitMs: 1_000 }));
  }
  equal(broker.keys.progress().length, 2);
  await world.done(nodes[1].broker.routed.deleteTopic("deleted"));
  await world.done(nodes[1].broker.routed.placement.reassign("moved", [[0, [3]]]));
  await world.placed(nodes[2], "moved", "3");
  await world.until(() => broker.keys.progress().length === 0, "the removal of both indexes");
});

test("a replica that is rebuilt repeatedly keeps a limited number of quarantined copies", async () => {
  using _ = overrideLimits({ quarantinedCopiesMax: 2 });
  const world = new OperatorFixture();
  const nodes = await world.bootstrap(HOSTS);
  await world.done(nodes[1].broker.routed.createTopic("orders", { assignment: [[1, 2, 3]] }));
  await world.send(nodes[1], "orders", "precious");
  for (let round = 0; round < 3; round++) {
    await world.pass(500);
    const disk = await world.stop(nodes[3]);
    await corrupt(disk, "/data/orders-0", "precious");
    const node = nodes[3] = await world.serve("n3", HOSTS, disk);
    await world.until(() => node.lines.some((line) => line.includes("orders-0 is repaired")), "the repair");
  }
  const strays = (await nodes[3].disk.list("/data")).filter((name) => name.endsWith("-stray"));
  deepEqual(strays.toSorted(), ["orders-0.0-stray", "orders-0.1-stray"]);
});

test("ClusterView drops the leader of a topic that stays unknown, but not of one that becomes known", () => {
  const view = new ClusterView(1, [], { send: () => {}, isUp: () => true });
  const leads = [["deleted", 0, 1], ["new", 0, 1]];
  view.receive(2, new TextEncoder().encode(JSON.stringify({ node: null, leads })));
  view.forgetUnknown(() => false);
  view.forgetUnknown((topicId) => topicId === "new");
  deepEqual([view.leaderOf("deleted", 0), view.leaderOf("new", 0)], [null, { node: 2, epoch: 1 }]);
});
