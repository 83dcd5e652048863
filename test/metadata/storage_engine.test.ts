import assert from "node:assert/strict";
import { test } from "node:test";
import { type ErrorCode, PlatformError, SentinelError } from "../../src/base/errors.ts";
import { formatUuid } from "../../src/base/ids.ts";
import type { Broker } from "../../src/broker/broker.ts";
import { SharedLsmStore } from "../../src/cluster/shared_lsm_store.ts";
import { storedPartitions } from "../../src/storage/lsm_log/partitions.ts";
import { ManualClock } from "../manual_clock.ts";
import { FaultyDisk } from "../storage/faulty_disk.ts";
import { openBroker, produce, values } from "../broker/broker_fixture.ts";
import { deepTest } from "../test_size.ts";

const LOG = { storageEngine: "log" } as const;
const LSM = { config: { "storage.engine": "lsm" } } as const;

async function failsWith(code: ErrorCode, work: Promise<unknown>): Promise<SentinelError> {
  const error = await work.then(() => null, (thrown: unknown) => thrown);
  assert.ok(error instanceof SentinelError, `expected ${code}, got ${error}`);
  assert.equal(error.code, code, error.message);
  return error;
}

function engineOf(broker: Broker, topic: string): string | null {
  return broker.describeTopicConfig(topic)!.find(({ name }) => name === "storage.engine")!.value;
}

test("storage.engine=lsm: a topic reports its engine, has no directory, and survives a restart and a power loss", async () => {
  const { broker, disk } = await openBroker(LOG);
  assert.ok(!(await disk.list("/data")).includes("tree"), "the LSM store must not be created until it is needed");
  const created = await broker.createTopic("orders", { partitions: 2, ...LSM });
  assert.deepEqual(created.config, { "storage.engine": "lsm" });
  assert.equal(engineOf(broker, "orders"), "lsm");
  for (let partition = 0; partition < 2; partition++) {
    for (const value of ["a", "b"]) await produce(broker, "orders", `${value}${partition}`, partition);
  }
  assert.ok(broker.ownPartitions("orders").every(({ bytes }) => bytes > 0));
  assert.deepEqual((await disk.list("/data")).filter((name) => name.includes("orders")), []);
  const lost = disk.crash("lost");
  await broker.close();
  for (const after of [disk, lost]) {
    await using reopened = await openBroker(LOG, after);
    assert.deepEqual([reopened.report.strayDirectories, reopened.report.offline], [[], []]);
    assert.equal(engineOf(reopened.broker, "orders"), "lsm");
    assert.deepEqual(await values(reopened.broker, "orders", 1), ["a1", "b1"]);
    assert.equal(await produce(reopened.broker, "orders", "c0", 0), 2);
  }
});

test("storage.engine cannot be changed: the error names both engines, and other config changes preserve it", async () => {
  await using opened = await openBroker(LOG);
  const { broker } = opened;
  await broker.createTopic("orders", LSM);
  await broker.createTopic("plain");
  const changes = [["orders", "log"], ["orders", null], ["plain", "lsm"]] as const;
  for (const [topic, value] of changes) {
    const error = await failsWith("invalid_config", broker.alterTopic(topic, { config: { "storage.engine": value } }));
    assert.match(error.message, /\blog\b.*\blsm\b|\blsm\b.*\blog\b/);
    assert.equal(error.errors[0]!.pointer, "/config/storage.engine");
  }
  await broker.alterTopic("orders", { config: { "storage.engine": "lsm", "retention.ms": "5" } });
  const replaced = await broker.alterTopic("orders", { config: { "retention.bytes": "9" }, replacesConfig: true });
  assert.deepEqual(replaced.config, { "retention.bytes": "9", "storage.engine": "lsm" });
  await failsWith("invalid_config", broker.createTopic("other", { config: { "storage.engine": "btree" } }));
});

test("--storage-engine applies only to new topics; existing topics keep their engine", async () => {
  const disk = new FaultyDisk();
  {
    await using opened = await openBroker({ storageEngine: "lsm" }, disk);
    assert.deepEqual((await opened.broker.createTopic("tree")).config, {});
    await opened.broker.createTopic("segments", { config: { "storage.engine": "log" } });
    for (const topic of ["tree", "segments"]) await produce(opened.broker, topic, topic);
    assert.deepEqual(opened.broker.describeTopic("segments")!.config, { "storage.engine": "log" });
  }
  for (const storageEngine of ["log", "lsm"] as const) {
    await using reopened = await openBroker({ storageEngine }, disk);
    assert.deepEqual(["tree", "segments"].map((topic) => engineOf(reopened.broker, topic)), ["lsm", "log"]);
    for (const topic of ["tree", "segments"]) assert.deepEqual(await values(reopened.broker, topic), [topic]);
  }
});

test("LSM topic deletion removes all data, and a recreated topic starts empty", async () => {
  const disk = new FaultyDisk();
  const { broker } = await openBroker(LOG, disk);
  await broker.createTopic("kept", LSM);
  await broker.createTopic("orders", { partitions: 3, ...LSM });
  for (let partition = 0; partition < 3; partition++) await produce(broker, "orders", "old", partition);
  await broker.deleteTopic("orders");
  await broker.createTopic("orders", { partitions: 1, ...LSM });
  assert.equal(await produce(broker, "orders", "new"), 0);
  const known = ["kept", "orders"].map((name) => broker.describeTopic(name)!.topicId).sort();
  await broker.close();
  assert.deepEqual(await topicIdsIn(disk), known);
});

deepTest("LSM startup removes the data of deleted and never committed topics", async () => {
  const disk = new FaultyDisk();
  const { broker } = await openBroker(LOG, disk);
  await broker.createTopic("orders", { partitions: 2, ...LSM });
  await produce(broker, "orders", "old", 0);
  const deletedId = broker.describeTopic("orders")!.topicId;
  const images: FaultyDisk[] = [];
  disk.after = () => images.push(disk.crash("kill"), disk.crash("lost"));
  await broker.deleteTopic("orders");
  await broker.createTopic("late", { partitions: 2, ...LSM });
  disk.after = () => {};
  const late = broker.describeTopic("late")!.topicId;
  assert.ok(images.length > 10);
  for (const image of images) {
    const reopened = await openBroker(LOG, image);
    assert.deepEqual([reopened.report.strayDirectories, reopened.report.offline], [[], []]);
    const known = reopened.broker.topicNames().map((name) => reopened.broker.describeTopic(name)!.topicId).sort();
    await reopened.broker.close();
    assert.ok(known.every((id) => id === deletedId || id === late));
    assert.deepEqual(await topicIdsIn(image), known);
  }
});

test("LSM topic deletion succeeds despite a failed write, and the next startup removes the data", async () => {
  const disk = new FaultyDisk();
  const { broker } = await openBroker(LOG, disk);
  await broker.createTopic("orders", LSM);
  await produce(broker, "orders", "old");
  const { topicId } = broker.describeTopic("orders")!;
  disk.before = ({ operation, path }) => {
    if (operation === "write" && path.includes("/tree/")) throw new PlatformError("no_space", operation, path);
  };
  await broker.deleteTopic("orders");
  assert.equal(broker.describeTopic("orders"), null);
  disk.before = () => {};
  const image = disk.crash("kill");
  assert.deepEqual(await topicIdsIn(disk.crash("kill")), [topicId]);
  await (await openBroker(LOG, image)).broker.close();
  assert.deepEqual(await topicIdsIn(image), []);
  await broker.close();
});

test("LSM startup retains and reports the data of a topic id that is not in the metadata", async () => {
  const disk = new FaultyDisk();
  const before = await openBroker(LOG, disk);
  await before.broker.createTopic("orders", LSM);
  await before.broker.close();
  const older = disk.crash("kill");
  const later = await openBroker(LOG, disk);
  await later.broker.createTopic("forgotten", LSM);
  await produce(later.broker, "forgotten", "value");
  const { topicId } = later.broker.describeTopic("forgotten")!;
  await later.broker.close();
  // Combine the older metadata log with the newer LSM store.
  for (const name of await older.list("/data/__cluster_metadata-0")) {
    const path = `/data/__cluster_metadata-0/${name}`;
    disk.put(path, older.bytesOf(path));
  }
  for (let start = 0; start < 2; start++) {
    await using reopened = await openBroker(LOG, disk);
    assert.deepEqual(reopened.report.strayDirectories, [`tree/${topicId}-0`]);
    assert.deepEqual(reopened.broker.topicNames(), ["orders"]);
  }
});

test("a corrupt or missing LSM store takes only its own partitions offline, and reports why", async () => {
  const { broker, disk } = await openBroker(LOG);
  await broker.createTopic("tree", LSM);
  await broker.createTopic("segments");
  for (const topic of ["tree", "segments"]) await produce(broker, topic, topic);
  await broker.close();
  const corrupt = disk.crash("kill");
  corrupt.put(
    "/data/tree/MANIFEST",
    corrupt.bytesOf("/data/tree/MANIFEST").map((byte, at) => at === 20 ? byte ^ 1 : byte),
  );
  const missing = disk.crash("kill");
  for (const name of await missing.list("/data/tree")) await missing.remove(`/data/tree/${name}`);
  const removed = missing.crash("kill");
  await removed.remove("/data/tree");
  const cases = [[corrupt, /MANIFEST/], [missing, /Cannot open tree-0: the LSM store has no such partition/], [
    removed,
    /Cannot open tree-0: the LSM store is missing/,
  ]] as const;
  for (const [image, reason] of cases) {
    await using reopened = await openBroker(LOG, image);
    assert.equal(reopened.report.offline.length, 1);
    assert.match(reopened.broker.ownPartitions("tree")[0]!.offline!, reason);
    await failsWith("storage_error", produce(reopened.broker, "tree", "x"));
    assert.deepEqual(await values(reopened.broker, "segments"), ["segments"]);
    await produce(reopened.broker, "segments", "more");
    await reopened.broker.createTopic("more_segments");
    if (image === corrupt) await failsWith("storage_error", reopened.broker.createTopic("more_tree", LSM));
    else {
      await reopened.broker.createTopic("more_tree", LSM);
      assert.equal(await produce(reopened.broker, "more_tree", "value"), 0);
    }
  }
});

test("a failed LSM fsync stops writes to all LSM topics only, and acknowledged records survive a restart", async () => {
  const disk = new FaultyDisk();
  {
    const { broker } = await openBroker(LOG, disk);
    for (const topic of ["one", "two"]) await broker.createTopic(topic, LSM);
    await broker.createTopic("segments");
    for (const topic of ["one", "two", "segments"]) await produce(broker, topic, "acknowledged");
    disk.failNext("sync", "io", { suffix: ".log" });
    await failsWith("storage_error", produce(broker, "one", "not"));
    for (const topic of ["one", "two"]) {
      await failsWith("storage_error", produce(broker, topic, "also rejected"));
      assert.deepEqual(await values(broker, topic), ["acknowledged"]);
      assert.match(broker.ownPartitions(topic)[0]!.offline!, /until a restart/);
    }
    await produce(broker, "segments", "accepted");
    await broker.close().catch(() => {});
  }
  await using reopened = await openBroker(LOG, disk.crash("lost"));
  for (const topic of ["one", "two"]) {
    assert.equal((await values(reopened.broker, topic))[0], "acknowledged");
    await produce(reopened.broker, topic, "again");
  }
});

test("LSM topics reject writes but serve reads while the disk is full, and recover afterwards", async () => {
  await using opened = await openBroker(LOG);
  const { broker, disk } = opened;
  await broker.createTopic("orders", LSM);
  await produce(broker, "orders", "a");
  for (let time = 0; time < 3; time++) {
    disk.failNext("write", "no_space", { suffix: ".log" });
    await failsWith("storage_error", produce(broker, "orders", "rejected"));
    assert.deepEqual(await values(broker, "orders"), ["a"]);
  }
  assert.equal(await produce(broker, "orders", "b"), 1);
  assert.deepEqual(await values(broker, "orders"), ["a", "b"]);
});

test("LSM trim fails if an SSTable cannot be opened, and the log stays usable", async () => {
  await using opened = await openBroker({ ...LOG, lsmMemtableBytes: 4_096 });
  const { broker, disk } = opened;
  await broker.createTopic("orders", LSM);
  for (let at = 0; at < 20; at++) await produce(broker, "orders", `${at}`.padEnd(1_000));
  disk.before = ({ operation, path }) => {
    if (operation === "open" && path.endsWith(".sst")) throw new PlatformError("too_many_open_files", operation, path);
  };
  await failsWith("storage_error", broker.deleteRecordsBefore("orders", 0, 11));
  assert.equal(await produce(broker, "orders", "next"), 20);
  disk.before = () => {};
  assert.equal(await broker.deleteRecordsBefore("orders", 0, 11), 11);
  assert.equal((await values(broker, "orders"))[0], "11".padEnd(1_000));
});

test("LSM topics share one fsync across many partitions", async () => {
  await using opened = await openBroker(LOG);
  const { broker, disk } = opened;
  for (const topic of ["one", "two"]) await broker.createTopic(topic, { partitions: 100, ...LSM });
  const before = disk.count("sync", ".log");
  await Promise.all(
    ["one", "two"].flatMap((topic) => Array.from({ length: 100 }, (_, at) => produce(broker, topic, "value", at))),
  );
  assert.ok(disk.count("sync", ".log") - before <= 4, `${disk.count("sync", ".log") - before} syncs`);
});

test("LSM topics support adding partitions and deleting records", async () => {
  const disk = new FaultyDisk();
  {
    await using opened = await openBroker(LOG, disk);
    const { broker } = opened;
    await broker.createTopic("orders", LSM);
    for (const value of ["a", "b", "c"]) await produce(broker, "orders", value, 0);
    assert.equal((await broker.alterTopic("orders", { partitions: 3 })).partitions.length, 3);
    await produce(broker, "orders", "d", 2);
    assert.equal(await broker.deleteRecordsBefore("orders", 0, 2), 2);
  }
  await using reopened = await openBroker(LOG, disk);
  assert.deepEqual(reopened.report.strayDirectories, []);
  assert.deepEqual(await values(reopened.broker, "orders", 0), ["c"]);
  assert.deepEqual(await values(reopened.broker, "orders", 2), ["d"]);
});

/** Returns the ids of the topics that have data in the LSM store of a closed broker. */
async function topicIdsIn(disk: FaultyDisk): Promise<string[]> {
  const meta = new TextDecoder().decode(disk.bytesOf("/data/meta.properties"));
  const directoryId = /^directory\.id=(.+)$/m.exec(meta)![1]!;
  const lsm = new SharedLsmStore({ disk, clock: new ManualClock(), path: "/data", directoryId });
  await lsm.openExisting();
  const ids = new Set<string>();
  for await (const { topicId } of storedPartitions(lsm.existing!)) ids.add(formatUuid(topicId));
  await lsm.close();
  return [...ids].sort();
}
