import { deepEqual, equal, rejects } from "node:assert/strict";
import { test } from "node:test";
import { PlatformError, SentinelError } from "../../src/base/errors.ts";
import { LIMITS } from "../../src/base/limits.ts";
import { verifyDataDirectory } from "../../src/storage/segments/verify_data_directory.ts";
import { FaultyDisk } from "../storage/faulty_disk.ts";
import { IN_DIRECTORIES, openBroker, produce } from "./broker_fixture.ts";

/** Fails every operation that `matches` until the returned function is called. */
function failWhile(disk: FaultyDisk, matches: (operation: string, path: string) => boolean): () => void {
  const { before } = disk;
  disk.before = ({ operation, path }) => {
    if (matches(operation, path)) throw new PlatformError("too_many_open_files", operation, path);
    return Promise.resolve();
  };
  return () => disk.before = before;
}

test("createTopic fails if a partition cannot be opened, and succeeds after the disk recovers", async () => {
  await using opened = await openBroker(IN_DIRECTORIES);
  const { broker, disk } = opened;
  const heal = failWhile(disk, (operation, path) => operation === "open" && path.endsWith("leader-epoch-checkpoint"));
  await rejects(broker.createTopic("orders"), { code: "storage_error" });
  equal(broker.describeTopic("orders"), null);
  heal();
  await broker.createTopic("orders");
  equal(await produce(broker, "orders", "first"), 0);
});

test("deleteTopic takes effect even if the files cannot be removed, also after a restart", async () => {
  const disk = new FaultyDisk();
  {
    await using opened = await openBroker({}, disk);
    const { broker } = opened;
    await produce(broker, "orders", "old");
    const heal = failWhile(disk, (operation) => operation === "rename");
    await broker.deleteTopic("orders");
    equal(broker.describeTopic("orders"), null);
    heal();
  }
  await using again = await openBroker({}, disk);
  equal(again.broker.describeTopic("orders"), null);
  equal(await produce(again.broker, "orders", "new"), 0);
});

test("createTopic reports a disk error as storage_error, not as an internal error", async () => {
  await using opened = await openBroker(IN_DIRECTORIES);
  const { broker, disk } = opened;
  for (const operation of ["create", "write", "sync", "make directory"]) {
    const heal = failWhile(disk, (failing, path) => failing === operation && path.includes("/orders-"));
    await rejects(broker.createTopic("orders"), { code: "storage_error" }, operation);
    heal();
  }
  await broker.createTopic("orders");
});

/** Returns the findings of `log verify` for the data directory of a closed broker. */
async function findingsIn(disk: FaultyDisk): Promise<string[]> {
  const findings: string[] = [];
  await verifyDataDirectory(disk, "/data", {
    onFinding: ({ severity, path, detail }) => findings.push(`${severity} ${path}: ${detail}`),
  });
  return findings;
}

// Found by `simulate --seed 76021 --scenario mixed`, with file descriptors exhausted.
test("createTopic removes all partial partitions after a failure, even if a step of each removal fails", async () => {
  await using opened = await openBroker(IN_DIRECTORIES);
  const { broker, disk } = opened;
  const heal = failWhile(
    disk,
    (operation, path) =>
      path.endsWith("partition.metadata.tmp") || (operation === "sync directory" && path === "/data"),
  );
  await rejects(broker.createTopic("orders", { partitions: 3 }), { code: "storage_error" });
  heal();
  deepEqual((await disk.list("/data")).filter((name) => name.startsWith("orders-")), []);
});

test("log verify does not report partially created partitions as corrupt, and the next startup removes them", async () => {
  for (const missingFile of ["partition.metadata.tmp", "leader-epoch-checkpoint.tmp", "recovery-point", ".log"]) {
    const disk = new FaultyDisk();
    {
      await using opened = await openBroker(IN_DIRECTORIES, disk);
      const { broker } = opened;
      await produce(broker, "kept", "value");
      const heal = failWhile(disk, (operation, path) =>
        operation === "rename" ||
        path.endsWith(missingFile) && path.includes("/orders-"));
      await rejects(broker.createTopic("orders", { partitions: 2 }), { code: "storage_error" });
      heal();
    }
    const findings = await findingsIn(disk);
    deepEqual(findings.filter((finding) => finding.startsWith("corruption")), [], missingFile);
    equal(findings.filter((finding) => finding.includes("creation was interrupted")).length, 2, findings.join());
    await using again = await openBroker(IN_DIRECTORIES, disk);
    deepEqual(again.report.strayDirectories, []);
    deepEqual((await disk.list("/data")).filter((name) => name.startsWith("orders")), []);
    equal(await produce(again.broker, "orders", "first"), 0);
  }
});

test("log verify reports corruption for a partition with records but no partition.metadata", async () => {
  const disk = new FaultyDisk();
  {
    await using opened = await openBroker(IN_DIRECTORIES, disk);
    await produce(opened.broker, "orders", "value");
  }
  await disk.remove("/data/orders-0/partition.metadata");
  deepEqual((await findingsIn(disk)).filter((finding) => finding.startsWith("corruption")), [
    "corruption /data/orders-0/partition.metadata: the file is missing or corrupt",
  ]);
});

test("log verify reports nothing after deleting records up to the middle of a batch or the end of the log", async () => {
  for (const offset of [2, 5]) {
    const disk = new FaultyDisk();
    {
      await using opened = await openBroker({}, disk);
      const { broker } = opened;
      const records = Array.from(
        { length: 5 },
        () => ({ record: { key: null, value: new Uint8Array(3), headers: [] } }),
      );
      await broker.produceRecords("orders", records, { acks: "all" });
      await broker.deleteRecordsBefore("orders", 0, offset);
    }
    const findings: string[] = [];
    await verifyDataDirectory(disk, "/data", { onFinding: ({ path, detail }) => findings.push(`${path}: ${detail}`) });
    deepEqual(findings, []);
    await using again = await openBroker({}, disk);
    deepEqual(again.report.offline, []);
    equal(await produce(again.broker, "orders", "next"), 5);
  }
});

test("deleteRecordsBefore advances the log start offset on a full disk, and appends continue after a restart", async () => {
  const disk = new FaultyDisk();
  {
    await using opened = await openBroker({}, disk);
    const { broker } = opened;
    for (const value of ["a", "b", "c"]) await produce(broker, "orders", value);
    // Make the next sync write a recovery point, from which recovery will start.
    opened.clock.advance(LIMITS.recoveryPointMsMax);
    for (const value of ["d", "e"]) await produce(broker, "orders", value);
    const heal = failWhile(disk, (operation, path) => operation !== "open" && path.endsWith(".tmp"));
    equal(await broker.deleteRecordsBefore("orders", 0, 2), 2);
    heal();
    equal(await produce(broker, "orders", "f"), 5);
  }
  await using again = await openBroker({}, disk);
  deepEqual(again.report.offline, []);
  equal(again.broker.ownPartitions("orders")[0]!.start, 2);
  equal(await produce(again.broker, "orders", "g"), 6);
});

test("produceRecords reports how many records were stored before the disk failed", async () => {
  await using opened = await openBroker(IN_DIRECTORIES);
  const { broker, disk } = opened;
  await broker.createTopic("orders", { config: { "max.message.bytes": "200", "segment.bytes": "300" } });
  const records = Array.from({ length: 4 }, () => ({ record: { key: null, value: new Uint8Array(100), headers: [] } }));
  // Creating the second segment fails after the batches for the first segment are written.
  const heal = failWhile(disk, (operation, path) => operation === "create" && path.endsWith(".log"));
  const [outcome] = await broker.produceRecords("orders", records, { acks: "all" });
  heal();
  const end = broker.ownPartitions("orders")[0]!.end;
  if (outcome?.ok !== false || !(outcome.error instanceof SentinelError)) throw outcome;
  deepEqual([outcome.error.code, outcome.error.details, end], ["storage_error", { first: 0, stored: 1 }, 1]);
  equal(await produce(broker, "orders", "next"), end);
});

test("createTopic retry keeps the partition files if the topic's metadata record may have been stored", async () => {
  await using opened = await openBroker(IN_DIRECTORIES);
  const { broker, disk } = opened;
  disk.failNext("sync", "io", { suffix: "__cluster_metadata-0/00000000000000000000.log" });
  for (let attempt = 0; attempt < 2; attempt++) await rejects(broker.createTopic("orders"), { code: "storage_error" });
  await broker.close();
  await using again = await openBroker({ ...IN_DIRECTORIES, autoCreate: false }, disk);
  deepEqual(again.report.offline, []);
  equal(await produce(again.broker, "orders", "first"), 0);
});

test("startup removes the data of a topic that was deleted while the LSM store could not be opened", async () => {
  await using opened = await openBroker({ storageEngine: "lsm" });
  const { broker, disk } = opened;
  await produce(broker, "orders", "old");
  await broker.close();
  const heal = failWhile(disk, (_, path) => path.includes("/tree"));
  await using degraded = await openBroker({}, disk);
  await degraded.broker.deleteTopic("orders");
  await degraded.broker.close();
  heal();
  await using again = await openBroker({}, disk);
  deepEqual(again.report.strayDirectories, []);
});
