/** Fears: one topic's files hold up everything else; a start removes what it should keep, or keeps what was deleted. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { DISK_WORKERS } from "../../src/base/async.ts";
import { SeededRandom } from "../seeded_random.ts";
import { FaultyDisk } from "../storage/faulty_disk.ts";
import { bySize } from "../test_size.ts";
import { IN_DIRECTORIES, openBroker, produce, values } from "../broker/broker_fixture.ts";

const LOG = "/data/orders-0/00000000000000000000.log";
const ALWAYS_THERE = [".lock", "__cluster_metadata-0", "meta.properties", "node-state", "node-state.tmp"];

async function othersIn(disk: FaultyDisk): Promise<string[]> {
  return (await disk.list("/data")).filter((name) => !ALWAYS_THERE.includes(name));
}

/** The disk of a broker that has stored one record and stopped. */
async function stoppedDisk(): Promise<FaultyDisk> {
  await using opened = await openBroker(IN_DIRECTORIES);
  await produce(opened.broker, "orders", "one");
  return opened.disk;
}

test("while 4,000 partitions are made, other topics come and go, and a stop waits only for those in hand", async () => {
  const { broker, disk } = await openBroker(IN_DIRECTORIES);
  const large = assert.rejects(broker.createTopic("large", { partitions: 4_000 }), { code: "shutting_down" });
  await produce(broker, "small", "one");
  await broker.deleteTopic("small");
  const made = disk.count("make directory");
  assert.ok(made > DISK_WORKERS && made < 400, `${made} were made first`);
  await broker.close();
  await large;
  assert.ok(disk.count("make directory") <= made + DISK_WORKERS);
  assert.equal(disk.openFiles, 0);
  await using again = await openBroker(IN_DIRECTORIES, disk);
  assert.deepEqual([again.report.setAside, await othersIn(disk)], [[], []]);
});

test("topics that were deleted cost a start nothing", async () => {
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

test("a power loss between files, record and row leaves a whole topic or nothing of it", async () => {
  const random = new SeededRandom(1);
  await using opened = await openBroker(IN_DIRECTORIES);
  const { broker, disk } = opened;
  const crashes: FaultyDisk[] = [];
  disk.after = () => {
    for (const mode of ["kill", "lost", "some"] as const) {
      if (random.below(bySize(12, 1)) === 0) crashes.push(disk.crash(mode, random));
    }
  };
  // Its name is near to those of directories that are being removed.
  await broker.createTopic(".deleted-x", { partitions: 2 });
  await produce(broker, ".deleted-x", "one", 1);
  await broker.deleteTopic(".deleted-x");
  for (const found of crashes) {
    await using again = await openBroker(IN_DIRECTORIES, found);
    const wanted = again.broker.topicNames().flatMap((name) => [`${name}-0`, `${name}-1`]);
    assert.deepEqual([again.report.offline, await othersIn(found)], [[], wanted]);
  }
});

test("metadata from a backup: a later topic is set aside with its records, and not removed", async () => {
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
  await using again = await openBroker(IN_DIRECTORIES, disk);
  assert.deepEqual([again.report.setAside, await othersIn(disk)], [["later-0"], ["later-0.0-stray", "orders-0"]]);
});

test("a broker that is alone goes on without node-state: silently from format 1, else with a word", async () => {
  for (const format of [1, 2]) {
    const disk = await stoppedDisk();
    await disk.remove("/data/node-state");
    const meta = disk.bytesOf("/data/meta.properties");
    const text = new TextDecoder().decode(meta).replace("format=2", `format=${format}`);
    disk.put("/data/meta.properties", new TextEncoder().encode(text));
    const errors: unknown[] = [];
    for (let start = 0; start < 2; start++) {
      await using again = await openBroker({ ...IN_DIRECTORIES, onError: (error) => errors.push(error) }, disk);
      assert.deepEqual(await values(again.broker, "orders"), ["one"]);
    }
    assert.deepEqual([errors.length, disk.bytesOf("/data/meta.properties")], [format - 1, meta]);
  }
});

test("the first record after a start needs one sync, and three where the run's id found no room", async () => {
  for (const isFull of [false, true]) {
    const disk = await stoppedDisk();
    if (isFull) disk.failNext("write", "no_space", { suffix: "node-state" });
    await using opened = await openBroker(IN_DIRECTORIES, disk);
    disk.effects.length = 0;
    await produce(opened.broker, "orders", "two");
    assert.equal(disk.count("sync"), isFull ? 3 : 1);
    await using again = await openBroker(IN_DIRECTORIES, disk.crash("lost"));
    assert.deepEqual(await values(again.broker, "orders"), ["one", "two"]);
  }
});

test("bytes behind the clean mark of the last run are damage", async () => {
  const disk = await stoppedDisk();
  disk.put(LOG, Uint8Array.of(...disk.bytesOf(LOG), 0));
  await using again = await openBroker(IN_DIRECTORIES, disk);
  assert.match(again.report.offline[0]!.message, /unexpected data after the clean shutdown marker/);
});
