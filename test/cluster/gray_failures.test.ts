/** Nodes that are running but cannot work: full disks, exhausted file descriptors and broken links. */
import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { test } from "node:test";
import { PlatformError, type PlatformErrorCode } from "../../src/base/errors.ts";
import { LIMITS } from "../../src/base/limits.ts";
import type { Operation } from "../storage/faulty_disk.ts";
import { type OperatedNode, OperatorFixture } from "./operator_fixture.ts";

/** Starts three nodes. Node 1 is the controller, and node 2 leads `orders`. */
async function start() {
  const world = new OperatorFixture();
  const nodes = await world.bootstrap("n1,n2,n3");
  await world.done(nodes[1].broker.routed.createTopic("orders", { assignment: [[2, 3, 1]] }));
  await world.send(nodes[1], "orders", "one");
  const elapsedMs = async (work: () => Promise<unknown>): Promise<number> => {
    const startedUs = world.scheduler.nowUs;
    await work();
    return (world.scheduler.nowUs - startedUs) / 1_000;
  };
  const cut = (one: string, other: string): void => {
    world.networks.block(one, other);
    world.networks.block(other, one);
  };
  return { world, nodes, all: [nodes[1], nodes[2], nodes[3]], elapsedMs, cut };
}

function failAll({ disk }: OperatedNode, operation: Operation, code: PlatformErrorCode, part = ".log"): void {
  disk.before = (effect) => {
    if (effect.operation === operation && effect.path.includes(part)) {
      throw new PlatformError(code, operation, effect.path);
    }
  };
}

function heal(nodes: readonly OperatedNode[]): void {
  for (const { disk } of nodes) disk.before = () => {};
}

test("an append times out if all disks are full, and later appends are rejected until it commits", async () => {
  const { world, nodes, all, elapsedMs } = await start();
  for (const node of all) failAll(node, "write", "no_space");
  const message = /the disk is full or has failed on node 2, node/;
  const unknown = { code: "timed_out", details: { outcome: "unknown" }, message };
  ok(await elapsedMs(() => rejects(world.send(nodes[1], "orders", "two"), unknown)) < 5_000);
  ok(await elapsedMs(() => rejects(world.send(nodes[1], "orders", "never"), { code: "storage_error", message })) < 500);
  heal(all);
  await world.pass(1_000);
  await world.send(nodes[1], "orders", "three");
  deepEqual(await world.read(nodes[1], "orders"), ["one", "two", "three"]);
});

test("a topic whose creation timed out is not created twice", async () => {
  const { world, nodes, all } = await start();
  const create = () => world.done(nodes[1].broker.routed.createTopic("late", {}));
  for (const node of all) failAll(node, "write", "no_space");
  await rejects(create(), { code: "timed_out" });
  await rejects(create(), { code: "storage_error" });
  heal(all);
  await world.until(() => all.every(({ broker }) => broker.describeTopic("late") !== null), "the topic");
  await world.done(nodes[1].broker.routed.createTopic("next", {}));
});

test("a change that undoes one that timed out is not acknowledged as unnecessary", async () => {
  const { world, nodes, all } = await start();
  const reassign = (to: number[]) => world.done(nodes[1].broker.routed.placement.reassign("orders", [[0, to]]));
  for (const node of all) failAll(node, "write", "no_space");
  await rejects(reassign([2]));
  await rejects(reassign([2, 3, 1]), { code: "storage_error" });
});

test("a forwarded change that timed out is not reported as rejected when its retry is", async () => {
  const { world, nodes, all } = await start();
  for (const node of all) failAll(node, "write", "no_space");
  const unknown = { code: "timed_out", details: { outcome: "unknown" } };
  await rejects(world.done(nodes[2].broker.routed.placement.throttle(1_000)), unknown);
});

/** Returns whether the record was stored. Its value is also the idempotency key. */
async function sendWithKey(world: OperatorFixture, { broker }: OperatedNode, value: string): Promise<boolean> {
  const records = [{ partition: 0, record: { key: null, value: new TextEncoder().encode(value), headers: [] } }];
  const { outcomes } = await world.done(broker.routed.produceIdempotent("orders", value, records, { acks: "all" }));
  return outcomes.every((outcome) => outcome.ok);
}

test("a request with an idempotency key succeeds on a node whose own replica has failed", async () => {
  const { world, nodes } = await start();
  ok(await sendWithKey(world, nodes[1], "two"));
  failAll(nodes[1], "sync", "io", "/orders-0/");
  await world.send(nodes[1], "orders", "three").catch(() => {});
  await world.pass(3_000);
  ok(await sendWithKey(world, nodes[1], "four"));
});

test("a request with an idempotency key times out too, and its retry stores nothing twice", async () => {
  const { world, nodes, all, elapsedMs } = await start();
  const send = (value: string) => sendWithKey(world, nodes[2], value);
  ok(await send("two"));
  for (const node of all) failAll(node, "write", "no_space", `/orders-0/${"0".repeat(20)}.log`);
  ok(await elapsedMs(async () => ok(!await send("three"))) < 5_000);
  heal(all);
  await world.pass(1_000);
  ok(await send("three"));
  deepEqual(await world.read(nodes[1], "orders"), ["one", "two", "three"]);
});

test("deleting records times out if no quorum can store the new start offset", async () => {
  const { world, nodes, all } = await start();
  for (const node of all) failAll(node, "write", "no_space", "/data");
  await rejects(world.done(nodes[2].broker.deleteRecordsBefore("orders", 0, 1)), { code: "timed_out" });
});

for (
  const [operation, code, isRetried] of [["open", "too_many_open_files", true], ["sync", "no_space", false], [
    "sync",
    "permission_denied",
    false,
  ]] as const
) {
  test(`a replica whose ${operation} failed with ${code} is ${isRetried ? "" : "not "}opened again`, async () => {
    const { world, nodes } = await start();
    const disk = world.crash(nodes[3]);
    failAll({ ...nodes[3], disk }, operation, code, "/orders-0/0");
    const node = await world.serve("n3", "n1,n2,n3", disk);
    const segment = () => disk.bytesOf(`/data/orders-0/${"0".repeat(20)}.log`);
    const hasReplicated = (): boolean => new TextDecoder().decode(segment()).includes("second");
    await world.send(nodes[1], "orders", "second");
    await world.pass(2 * LIMITS.replicaRetryMs);
    equal(hasReplicated(), false);
    heal([node]);
    await world.pass(2 * LIMITS.replicaRetryMs);
    equal(hasReplicated(), isRetried);
  });
}

test("an LSM store that could not be opened at startup is opened again", async () => {
  const { world, nodes } = await start();
  const options = { assignment: [[3]], config: { "storage.engine": "lsm" } };
  await world.done(nodes[1].broker.routed.createTopic("small", options));
  await world.send(nodes[1], "small", "one");
  const disk = world.crash(nodes[3]);
  failAll({ ...nodes[3], disk }, "open", "too_many_open_files", "/tree/");
  const node = await world.serve("n3", "n1,n2,n3", disk);
  await world.pass(2 * LIMITS.replicaRetryMs);
  await rejects(world.send(node, "small", "rejected"));
  heal([node]);
  await world.pass(2 * LIMITS.replicaRetryMs);
  await world.send(node, "small", "two");
  deepEqual(await world.read(nodes[1], "small"), ["one", "two"]);
});

test("requests go around one broken link, and only a node without a controller is unready", async () => {
  const { world, nodes, all, cut, elapsedMs } = await start();
  cut("n1", "n2");
  await world.pass(12_000);
  deepEqual(all.map(({ broker }) => broker.isReady), [true, false, true]);
  ok(await elapsedMs(() => world.send(nodes[1], "orders", "two")) < 1_000);
  deepEqual(await world.read(nodes[1], "orders"), ["one", "two"]);
});

test("an isolated controller becomes unready and fails fast, while the others stay ready", async () => {
  const { world, nodes, cut, elapsedMs } = await start();
  cut("n1", "n2");
  cut("n1", "n3");
  await world.until(() => {
    ok(nodes[2].broker.isReady && nodes[3].broker.isReady);
    return !nodes[1].broker.isReady;
  }, "node 1 to become unready");
  ok(await elapsedMs(() => rejects(world.send(nodes[1], "orders", "two"), { code: "not_leader" })) < 1_000);
  world.networks.unblockAll();
  await world.ready(nodes[1]);
  await world.send(nodes[1], "orders", "three");
});

const NO_MEMBER = { generation: -1, memberId: "", instanceId: null };

function commit(world: OperatorFixture, { broker }: OperatedNode, offset: number) {
  const partitions = [{ topic: "orders", partition: 0, offset, leaderEpoch: -1, metadata: "" }];
  return world.done(broker.routed.groups.commitOffsets("readers", NO_MEMBER, partitions));
}

test("a coordinator reloads its state when a commit that timed out is stored after all", async () => {
  const { world, nodes, all } = await start();
  equal((await commit(world, nodes[1], 0))[0]!.error, null);
  for (const node of all) failAll(node, "write", "no_space");
  ok((await commit(world, nodes[1], 1))[0]!.error !== null);
  heal(all);
  await world.pass(2_000);
  const { offsets } = await world.done(nodes[1].broker.routed.groups.fetchOffsets("readers", null));
  deepEqual(offsets.map(({ committed }) => committed?.offset), [1]);
});

test("group requests go around a broken link to the coordinator", async () => {
  const { world, nodes, all, cut } = await start();
  equal((await commit(world, nodes[1], 0))[0]!.error, null);
  const coordinator = all[nodes[1].broker.groups.coordinatorOf("readers")! - 1]!;
  const client = all.find((node) => node !== coordinator)!;
  cut(client.name, coordinator.name);
  await world.pass(5_000);
  equal((await commit(world, client, 1))[0]!.error, null);
});
