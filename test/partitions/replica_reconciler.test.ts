/**
 * Verifies that one topic's file operations do not block other topics, and that startup removes exactly the files of
 * deleted topics.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { DISK_WORKERS } from "../../src/base/async.ts";
import { SeededRandom } from "../seeded_random.ts";
import { FaultyDisk } from "../storage/faulty_disk.ts";
import { bySize } from "../test_size.ts";
import { IN_DIRECTORIES, openBroker, produce, values } from "../broker/broker_fixture.ts";

const LOG = "/data/orders-0/00000000000000000000.log";
const BASE_ENTRIES = [".lock", "__cluster_metadata-0", "meta.properties", "node-state", "node-state.tmp"];

async function othersIn(disk: FaultyDisk): Promise<string[]> {
  return (await disk.list("/data")).filter((name) => !BASE_ENTRIES.includes(name));
}

/** Returns the disk of a broker that stored one record and shut down. */
async function stoppedDisk(): Promise<FaultyDisk> {
  await using opened = await openBroker(IN_DIRECTORIES);
  await produce(opened.broker, "orders", "one");
  return opened.disk;
}

test("ReplicaReconciler blocks neither other topics nor shutdown while creating 4,000 partitions", async () => {
  const { broker, disk } = await openBroker(IN_DIRECTORIES);
  const large = assert.rejects(broker.createTopic("large", { partitions: 4_000 }), { code: "shutting_down" });
  await produce(broker, "small", "one");
  await broker.deleteTopic("small");
  const created = disk.count("make directory");
  assert.ok(created > DISK_WORKERS && created < 400, `${created} directories were created first`);
  await broker.close();
  await large;
  assert.ok(disk.count("make directory") <= created + DISK_WORKERS);
  assert.equal(disk.openFiles, 0);
  await using reopened = await openBroker(IN_DIRECTORIES, disk);
  assert.deepEqual([reopened.report.strayDirectories, await othersIn(disk)], [[], []]);
});

test("ReplicaReconciler does no startup work for deleted topics", async () => {
  const effectsOfStart = async (deleted: number): Promise<number> => {
    const { broker, disk } = await openBroker(IN_DIRECTORIES);
    for (let at = 0; at < deleted; at++) await broker.deleteTopic((await broker.createTopic(`gone${at}`)).name);
    await broker.close();
    disk.effects.length = 0;
    await (await openBroker(IN_DIRECTORIES, disk)).broker.close();
    return disk.effects.length;
  };
  assert.equal(await effectsOfStart(10), await effectsOfStart(1));
});

test("ReplicaReconciler leaves a complete topic or none after a power loss between files, record and row", async () => {
  const random = new SeededRandom(1);
  await using opened = await openBroker(IN_DIRECTORIES);
  const { broker, disk } = opened;
  const crashes: FaultyDisk[] = [];
  disk.after = () => {
    for (const mode of ["kill", "lost", "some"] as const) {
      if (random.below(bySize(12, 1)) === 0) crashes.push(disk.crash(mode, random));
    }
  };
  // The name resembles those of directories that are being removed.
  await broker.createTopic(".deleted-x", { partitions: 2 });
  await produce(broker, ".deleted-x", "one", 1);
  await broker.deleteTopic(".deleted-x");
  for (const found of crashes) {
    await using reopened = await openBroker(IN_DIRECTORIES, found);
    const expected = reopened.broker.topicNames().flatMap((name) => [`${name}-0`, `${name}-1`]);
    assert.deepEqual([reopened.report.offline, await othersIn(found)], [[], expected]);
  }
});

test("ReplicaReconciler quarantines a topic that is newer than metadata restored from a backup", async () => {
  const disk = await stoppedDisk();
  const backup = disk.crash("kill");
  {
    await using opened = await openBroker(IN_DIRECTORIES, disk);
    await produce(opened.broker, "later", "one");
  }
  const folder = "/data/__cluster_metadata-0";
  for (const name of await disk.list(folder)) await disk.remove(`${folder}/${name}`);
  for (const name of await backup.list(folder)) {
    const file = await disk.open(`${folder}/${name}`, "create");
    await file.writeAt(0, [backup.bytesOf(`${folder}/${name}`)]);
  }
  await using reopened = await openBroker(IN_DIRECTORIES, disk);
  assert.deepEqual([reopened.report.strayDirectories, await othersIn(disk)], [["later-0"], [
    "later-0.0-stray",
    "orders-0",
  ]]);
});

test("a standalone broker starts without node-state, and reports it unless the directory has format 1", async () => {
  for (const format of [1, 2]) {
    const disk = await stoppedDisk();
    await disk.remove("/data/node-state");
    const meta = disk.bytesOf("/data/meta.properties");
    const text = new TextDecoder().decode(meta).replace("format=2", `format=${format}`);
    disk.put("/data/meta.properties", new TextEncoder().encode(text));
    const errors: unknown[] = [];
    for (let start = 0; start < 2; start++) {
      await using reopened = await openBroker({ ...IN_DIRECTORIES, onError: (error) => errors.push(error) }, disk);
      assert.deepEqual(await values(reopened.broker, "orders"), ["one"]);
    }
    assert.deepEqual([errors.length, disk.bytesOf("/data/meta.properties")], [format - 1, meta]);
  }
});

test("the first produce after startup needs one fsync, or three if a full disk prevented storing the boot id", async () => {
  for (const isFull of [false, true]) {
    const disk = await stoppedDisk();
    if (isFull) disk.failNext("write", "no_space", { suffix: "node-state" });
    await using opened = await openBroker(IN_DIRECTORIES, disk);
    disk.effects.length = 0;
    await produce(opened.broker, "orders", "two");
    assert.equal(disk.count("sync"), isFull ? 3 : 1);
    await using reopened = await openBroker(IN_DIRECTORIES, disk.crash("lost"));
    assert.deepEqual(await values(reopened.broker, "orders"), ["one", "two"]);
  }
});

test("startup treats bytes after the clean shutdown marker as corruption", async () => {
  const disk = await stoppedDisk();
  disk.put(LOG, Uint8Array.of(...disk.bytesOf(LOG), 0));
  await using reopened = await openBroker(IN_DIRECTORIES, disk);
  assert.match(reopened.report.offline[0]!.message, /unexpected data after the clean shutdown marker/);
});
