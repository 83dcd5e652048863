/** Verifies what whole nodes do with the journal: upgrades, and corruption with and without other replicas. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { PlatformError } from "../../src/base/errors.ts";
import { hasJournal, readIdentity } from "../../src/storage/data_directory.ts";
import { readJournal } from "../../src/storage/segments/journal_format.ts";
import type { FaultyDisk } from "../storage/faulty_disk.ts";
import { deepTest } from "../test_size.ts";
import { type OperatedNode, OperatorFixture } from "./operator_fixture.ts";

const LIST = "a:9092,b:9092,c:9092";
const SEGMENTS = { storageEngine: "log" } as const;
const WARM_UP = ["one", "two", "three"];

async function warmUp(world: OperatorFixture, node: OperatedNode, options = {}): Promise<void> {
  await world.done(node.broker.routed.createTopic("orders", options));
  for (const value of WARM_UP) await world.send(node, "orders", value);
  await world.pass(3_000);
}

/** Corrupts the journal's group with this text. */
async function corruptGroup(disk: FaultyDisk, text: string): Promise<void> {
  const { entries } = await readJournal({ disk, path: "/data", ...(await readIdentity(disk, "/data"))! });
  const { groupPosition } = entries.find(({ bytes }) => new TextDecoder().decode(bytes).includes(text))!;
  const bytes = disk.bytesOf("/data/journal").slice();
  bytes[groupPosition + 20]! ^= 1;
  disk.put("/data/journal", bytes);
}

test("a cluster node creates no journal while it can still be rolled back", async () => {
  const world = new OperatorFixture();
  const nodes = await world.bootstrap(LIST, { ...SEGMENTS, featureLevelMax: 0 });
  await warmUp(world, nodes[1]);
  assert.equal(await hasJournal(nodes[1].disk, "/data"), false);
});

for (const corrupted of ["earlier", "last"]) {
  deepTest(`a replica whose ${corrupted} journal group is corrupt does not help a stale replica to lead`, async () => {
    const world = new OperatorFixture();
    const nodes = await world.bootstrap(LIST, SEGMENTS);
    await warmUp(world, nodes[1]);
    const stale = await world.stop(nodes[3]);
    await world.pass(5_000);
    for (const value of ["earlier", "last"]) await world.send(nodes[1], "orders", value);
    const [intact, corrupt] = [world.crash(nodes[1], "lost"), world.crash(nodes[2], "lost")];
    await corruptGroup(corrupt, corrupted);
    const [b, c] = [world.launch("b", LIST, corrupt), world.launch("c", LIST, stale)];
    await world.pass(10_000);
    assert.deepEqual([b.failure, c.broker.describeTopic("orders")!.partitions[0]!.leader], [null, null]);
    await world.serve("a", LIST, intact);
    await world.until(() => c.broker.describeTopic("orders")!.partitions[0]!.leader !== null);
    assert.deepEqual(await world.read(c, "orders"), [...WARM_UP, "earlier", "last"]);
  });
}

for (const list of [null, "a:9092"]) {
  const who = list === null ? "a standalone broker" : "a node with an unreplicated partition";
  test(`${who} does not start with a corrupt journal until the operator accepts the loss`, async () => {
    const world = new OperatorFixture();
    const node = await world.serve("a", list, undefined, SEGMENTS);
    await warmUp(world, node);
    for (const value of ["kept", "lost", "behind"]) await world.send(node, "orders", value);
    const corrupt = world.crash(node, "lost");
    await corruptGroup(corrupt, "lost");
    const failed = world.launch("a", list, corrupt);
    await assert.rejects(world.ready(failed), /Corrupt file \/data\/journal .* setting sentinel.format=2 in/);
    const disk = world.crash(failed);
    assert.equal(await hasJournal(disk, "/data"), true);
    const meta = new TextDecoder().decode(disk.bytesOf("/data/meta.properties"));
    disk.put("/data/meta.properties", new TextEncoder().encode(meta.replace("format=3", "format=2")));
    const restarted = await world.serve("a", list, disk);
    assert.deepEqual(await world.read(restarted, "orders"), [...WARM_UP, "kept"]);
  });
}

for (const file of ["/data/journal", "/data/journal-checkpoint"]) {
  test(`a read error in ${file} fails the startup with a remedy, and loses nothing if it is transient`, async () => {
    const world = new OperatorFixture();
    const node = await world.serve("a", null, undefined, SEGMENTS);
    await warmUp(world, node);
    await world.send(node, "orders", "last");
    const disk = world.crash(node, "lost");
    disk.beforeRead = (path) => {
      if (path === file) throw new PlatformError("io", "read", path);
    };
    const failed = world.launch("a", null, disk);
    await assert.rejects(world.ready(failed), new RegExp(`Cannot read ${file}: .* move it out of /data`));
    const [healed, moved] = [disk.crash("kill"), world.crash(failed)];
    await moved.remove(file);
    const withoutFile = world.launch("a", null, moved);
    await assert.rejects(world.ready(withoutFile), /missing or corrupt.* setting sentinel.format=2 in/);
    world.crash(withoutFile);
    assert.deepEqual(await world.read(await world.serve("a", null, healed), "orders"), [...WARM_UP, "last"]);
  });
}

/** The disk of a one-node cluster after a power loss, with an acknowledged record in a corrupt group. */
async function diskWithLostRecord(world: OperatorFixture): Promise<FaultyDisk> {
  const node = await world.serve("a", "a:9092", undefined, SEGMENTS);
  await warmUp(world, node);
  for (const value of ["lost", "behind"]) await world.send(node, "orders", value);
  const disk = world.crash(node, "lost");
  await corruptGroup(disk, "lost");
  return disk;
}

test("cluster recover does not discard the corrupt journal of an unreplicated partition", async () => {
  const world = new OperatorFixture();
  const disk = await diskWithLostRecord(world);
  await assert.rejects(world.done(world.recover(world.process("a", disk), [], false)), /setting sentinel.format=2 in/);
  assert.equal(await hasJournal(disk, "/data"), true);
});

test("a node that has also lost its replica state does not start with a corrupt journal", async () => {
  const world = new OperatorFixture();
  const disk = await diskWithLostRecord(world);
  await disk.remove("/data/node-state");
  for (let times = 0, next = disk; times < 2; times += 1) {
    const failed = world.launch("a", "a:9092", next);
    await assert.rejects(world.ready(failed), /setting sentinel.format=2 in/);
    next = world.crash(failed);
  }
});
