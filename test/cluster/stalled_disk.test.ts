import { deepEqual, equal, match, notEqual, ok, rejects } from "node:assert/strict";
import { test } from "node:test";
import { LIMITS } from "../../src/base/limits.ts";
import { DiskMonitor } from "../../src/cluster/disk_monitor.ts";
import { type Effect, FaultyDisk } from "../storage/faulty_disk.ts";
import { type OperatedNode, OperatorFixture } from "./operator_fixture.ts";

/** Makes the matching operations hang. Returns the function that completes them. */
function stall({ disk }: OperatedNode, matches: (effect: Effect) => boolean = () => true): () => void {
  const { promise, resolve } = Promise.withResolvers<void>();
  disk.before = (effect) => matches(effect) ? promise : undefined;
  return resolve;
}

const leaderOf = ({ broker }: OperatedNode) => broker.describeTopic("orders")!.partitions[0]!.leader;

/** Starts three nodes. Node 1 is the controller and the preferred leader of `orders`. */
async function start() {
  const world = new OperatorFixture();
  const nodes = await world.bootstrap("n1,n2,n3", { preferredLeaderMs: 1_000 });
  await world.done(nodes[1].broker.routed.createTopic("orders", { assignment: [[1, 2, 3]] }));
  await world.send(nodes[1], "orders", "one");
  deepEqual([leaderOf(nodes[2]), nodes[2].broker.describeCluster().controller], [1, 1]);
  return { world, nodes, all: [nodes[1], nodes[2], nodes[3]] };
}

const STALLS: Record<string, (effect: Effect) => boolean> = {
  "every operation hangs": () => true,
  "fsync hangs": ({ operation }) => operation === "sync",
};

for (const [name, matches] of Object.entries(STALLS)) {
  test(`a leader transfers leadership while ${name}, and leads again when its disk returns`, async () => {
    const { world, nodes, all } = await start();
    const resume = stall(nodes[1], matches);
    await world.send(nodes[2], "orders", "two");
    await world.pass(7_000);
    const leader = leaderOf(nodes[2]);
    notEqual(leader, 1);
    notEqual(nodes[2].broker.describeCluster().controller, 1);
    deepEqual(all.map(({ broker }) => broker.isReady), [false, true, true]);
    match(nodes[1].lines.join("\n"), /The disk is stalled: the (write|fsync) on \/data\/(orders-0|journal)/);
    await world.send(nodes[1], "orders", "three");
    equal(await world.done(nodes[2].broker.routed.placement.electPreferred("orders", 0)), "not_available");
    await world.pass(12_000);
    deepEqual(all.map(leaderOf), [leader, leader, leader]);

    resume();
    await world.until(() => nodes[1].broker.isReady && leaderOf(nodes[2]) === 1, "node 1 to lead again");
    await world.send(nodes[2], "orders", "four");
    deepEqual(await world.read(nodes[1], "orders"), ["one", "two", "three", "four"]);
  });
}

test("a leader transfers leadership if only its vote store hangs", async () => {
  const { world, nodes } = await start();
  stall(nodes[1], ({ path }) => path.endsWith("node-state"));
  await world.send(nodes[2], "orders", "two");
  await world.pass(10_000);
  notEqual(leaderOf(nodes[2]), 1);
  await world.send(nodes[2], "orders", "three");
});

/** Restarts node 1, so that it leads `orders` with nothing cached. */
async function startCold() {
  const { world, nodes } = await start();
  const first = await world.ready(await world.serve("n1", "n1,n2,n3", await world.stop(nodes[1])));
  await world.done(first.broker.routed.placement.electPreferred("orders", 0));
  await world.until(() => [first, nodes[2]].every((node) => leaderOf(node) === 1), "node 1 to lead again");
  // A new leader serves clients once it has committed a record in its epoch.
  await world.pass(100);
  const hangReads = ({ disk }: OperatedNode): void => void (disk.beforeRead = () => new Promise(() => {}));
  return { world, first, nodes, hangReads };
}

test("a read that hangs on the leader's disk fails when another node takes over", async () => {
  const { world, first, nodes, hangReads } = await startCold();
  hangReads(first);
  await rejects(world.read(first, "orders"), { code: "not_leader" });
  deepEqual(await world.read(first, "orders"), ["one"]);
  notEqual(leaderOf(nodes[2]), 1);
});

test("a read that hangs on the leader's disk times out if no replica can take over", async () => {
  const { world, first, nodes, hangReads } = await startCold();
  hangReads(first);
  for (const node of [nodes[2], nodes[3]]) stall(node);
  world.send(first, "orders", "two").catch(() => {});
  await rejects(world.read(first, "orders"), { code: "timed_out", message: /storage of orders-0 did not respond/ });
});

for (const count of [2, 3]) {
  test(`a leader stays and serves reads while ${count} of 3 disks are stalled`, async () => {
    const { world, nodes, all } = await start();
    const resumes = all.slice(0, count).map((node) => stall(node));
    await rejects(world.send(nodes[1], "orders", "two"), { code: "timed_out", details: { outcome: "unknown" } });
    deepEqual(all.map(leaderOf), [1, 1, 1]);
    deepEqual(await world.read(nodes[1], "orders"), ["one"]);
    for (const resume of resumes) resume();
    await world.until(() => all.every(({ broker }) => broker.isReady), "all nodes to be ready");
    await world.send(nodes[3], "orders", "three");
    deepEqual(await world.read(nodes[1], "orders"), ["one", "two", "three"]);
  });
}

test("DiskMonitor tolerates a long queue that makes progress and a paused process, and detects a hanging read", async () => {
  const world = new OperatorFixture();
  const { clock, gate } = world.process("n1", new FaultyDisk());
  const disk = new FaultyDisk();
  const file = await disk.open("/file", "create");
  const reads: (() => void)[] = [];
  const readAt = () => new Promise<number>((resolve) => reads.push(() => resolve(0)));
  disk.open = () => Promise.resolve({ ...file, readAt });
  const monitor = new DiskMonitor(disk, clock);
  const monitored = await monitor.disk.open("/file", "read");
  for (let count = 0; count < 4; count++) void monitored.readAt(0, new Uint8Array(1));
  gate.stop();
  await world.pass(60_000);
  gate.resume();
  for (const complete of reads.slice(0, 3)) {
    await world.pass(2_000);
    ok(monitor.stall === null);
    complete();
  }
  await world.pass(LIMITS.diskStallMs + LIMITS.diskCheckMs);
  match(monitor.stall!, /the read on \/file/);
});
