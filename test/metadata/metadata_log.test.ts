import assert from "node:assert/strict";
import { test } from "node:test";
import { memoryDisk } from "../../adapters/memory/disk.ts";
import { METADATA_LOG_SETTINGS, MetadataLog } from "../../src/metadata/metadata_log.ts";
import { ManualClock } from "../manual_clock.ts";
import { LIMITS } from "../../src/base/limits.ts";
import { bySize, deepTest } from "../test_size.ts";
import { LocalReplica } from "../../src/cluster/local_replica.ts";
import type { PartitionLog } from "../../src/storage/partition_log.ts";
import { TopicTable } from "../../src/metadata/topic_table.ts";
import { FaultyDisk } from "../storage/faulty_disk.ts";
import { newLog, openLog } from "../storage/log_fixture.ts";

function metadataPartition(log: PartitionLog): LocalReplica {
  const clock = new ManualClock();
  const settings = { durability: "fsync", log: METADATA_LOG_SETTINGS } as const;
  const options = { node: 1, topic: "__cluster_metadata", partition: 0, clock, settings, flushIntervalMs: 1_000 };
  return new LocalReplica(log, options);
}

deepTest("MetadataLog reads back a snapshot of many topics with long configs", async () => {
  const disk = memoryDisk();
  const metadata = new MetadataLog(metadataPartition(await newLog(disk, METADATA_LOG_SETTINGS)), new ManualClock());
  await metadata.follow(() => {});
  const config = Object.fromEntries(
    Array.from({ length: 12 }, (_, at) => [`some.topic.setting.${at}`, "x".repeat(60)]),
  );
  const topics = Array.from({ length: 60_000 }, (_, at) => ({
    type: "topic",
    name: "t".repeat(200) + at,
    topicId: "AAAAAAAAAAAAAAAAAAAAAQ",
    partitions: 1,
    config,
  }));
  await metadata.append([{ type: "topic", name: "old" }]);
  await metadata.snapshot(topics);
  await metadata.close();
  let records = 0;
  const { log } = await openLog(disk, METADATA_LOG_SETTINGS);
  await new MetadataLog(metadataPartition(log), new ManualClock()).follow((some) => void (records += some.length));
  assert.equal(records, 60_001);
});

deepTest(
  "MetadataLog loses no topic when killed during any part of a large snapshot or the trim after it",
  async () => {
    const count = bySize(0, 25_000, LIMITS.topicsMax);
    const disk = new FaultyDisk();
    const metadata = new MetadataLog(metadataPartition(await newLog(disk, METADATA_LOG_SETTINGS)), new ManualClock());
    await metadata.follow(() => {});
    const topics = Array.from({ length: count }, (_, at) => (
      { type: "topic", name: `topic-${at}`, id: String(at).padStart(22, "A"), partitions: 1, config: {} }
    ));
    await metadata.append([topics[0]!]);
    await metadata.snapshot(topics);
    await metadata.append([{ type: "delete", id: topics.pop()!.id }]);
    const kills: FaultyDisk[] = [];
    let [parts, from] = [0, 0];
    disk.before = ({ operation, path }) => {
      if (operation === "write" && path.endsWith(".log")) from = disk.bytesOf(path).length;
    };
    disk.after = ({ operation, path }) => {
      if (operation === "remove" || (operation === "sync" && path.endsWith("point"))) kills.push(disk.crash("kill"));
      if (operation !== "write" || !path.endsWith(".log")) return;
      // One write can contain several parts, so simulate a torn write inside each of them.
      const bytes = disk.bytesOf(path);
      for (let at = from; at < bytes.length; at += 12 + new DataView(bytes.buffer).getInt32(at + 8), parts++) {
        kills.push(disk.crash("kill"));
        kills.at(-1)!.put(path, bytes.slice(0, at + 100));
      }
    };
    await metadata.snapshot(topics);
    assert.ok(parts >= 3 && kills.length > parts, `${parts} parts`);
    for (const found of kills) {
      const table = new TopicTable();
      const { log } = await openLog(found, METADATA_LOG_SETTINGS);
      const reopened = new MetadataLog(metadataPartition(log), new ManualClock());
      await reopened.follow((records) => records.forEach((record) => table.apply(record)));
      assert.equal(table.size, count - 1);
    }
  },
);

test("MetadataLog ignores a snapshot that a crash interrupted", async () => {
  const disk = memoryDisk();
  const partition = metadataPartition(await newLog(disk, METADATA_LOG_SETTINGS));
  const metadata = new MetadataLog(partition, new ManualClock());
  await metadata.follow(() => {});
  await metadata.append([{ type: "topic", name: "old" }]);
  await metadata.append([{ type: "snapshot", part: 0, isLast: false }, { type: "topic", name: "half" }]);
  await metadata.append([{ type: "topic", name: "new" }]);
  const names: unknown[] = [];
  await new MetadataLog(partition, new ManualClock()).follow((records) =>
    void names.push(...records.map(({ name }) => name))
  );
  assert.deepEqual(names, ["old", "new"]);
});

test("MetadataLog skips to the next snapshot if records were trimmed before it read them", async () => {
  const partition = metadataPartition(await newLog(memoryDisk(), METADATA_LOG_SETTINGS));
  const writer = new MetadataLog(partition, new ManualClock());
  await writer.follow(() => {});
  await writer.append([{ type: "topic", name: "trimmed" }]);
  await partition.trimBefore(1);
  const names: unknown[] = [];
  const reader = new MetadataLog(partition, new ManualClock());
  await reader.follow((records) => void names.push(...records.map(({ type, name }) => name ?? type)));
  await writer.append([{ type: "delete", name: "trimmed" }]);
  assert.equal(reader.appliedOffset, 0);
  await writer.snapshot([{ type: "topic", name: "there" }]);
  await writer.append([{ type: "topic", name: "new" }]);
  assert.deepEqual(names, ["snapshot", "there", "new"]);
  assert.equal(reader.appliedOffset, partition.endOffset);
});

test("MetadataLog.whenCurrent() waits until all committed records are applied", async () => {
  const partition = metadataPartition(await newLog(memoryDisk(), METADATA_LOG_SETTINGS));
  const writer = new MetadataLog(partition, new ManualClock());
  await writer.follow(() => {});
  const names: unknown[] = [];
  const reader = new MetadataLog(partition, new ManualClock());
  await reader.follow((records) => void names.push(...records.map(({ name }) => name)));
  // Make reads asynchronous, as they are for records that are no longer cached.
  const read = partition.read.bind(partition);
  partition.read = async (from, maxBytes) => await read(from, maxBytes);
  await writer.append([{ type: "topic", name: "one" }]);
  await writer.append([{ type: "topic", name: "two" }]);
  await reader.whenCurrent();
  assert.deepEqual(names, ["one", "two"]);
});

test("MetadataLog replaces a long log with a snapshot and loses no later change", async () => {
  const partition = metadataPartition(await newLog(memoryDisk(), METADATA_LOG_SETTINGS));
  const metadata = new MetadataLog(partition, new ManualClock());
  const names: unknown[] = [];
  await metadata.follow((records) => void names.push(...records.map(({ name }) => name)));
  metadata.enableSnapshots({ size: 1, records: () => [{ type: "topic", name: names.at(-1) }] });
  const many = Array.from({ length: LIMITS.metadataRecordsBeforeSnapshot }, () => ({ type: "topic", name: "old" }));
  await metadata.append(many);
  assert.equal(partition.startOffset, 0);
  await Promise.all(["one", "two"].map((name) => metadata.append([{ type: "topic", name }])));
  const trimmed = new Promise<void>((resolve) => {
    const poll = (): void => partition.startOffset > 0 ? resolve() : void setTimeout(poll, 1);
    poll();
  });
  await trimmed;
  await metadata.append([{ type: "topic", name: "three" }]);
  const read: unknown[] = [];
  await new MetadataLog(partition, new ManualClock()).follow((records) =>
    void read.push(...records.map(({ type, name }) => name ?? type))
  );
  assert.deepEqual(read, ["snapshot", "two", "three"]);
  assert.deepEqual(names.slice(many.length), ["one", "two", "three"], "the writer must not apply a record twice");
});

test("MetadataLog waits for a snapshot after its log is reset to the leader's start offset", async () => {
  const log = await newLog(memoryDisk(), METADATA_LOG_SETTINGS);
  const metadata = new MetadataLog(metadataPartition(log), new ManualClock());
  const applied: string[] = [];
  await metadata.follow((records) => void applied.push(...records.map(({ type }) => type)));
  log.resetTo({ startOffset: 100, epoch: 0, voters: [], producers: [] });
  assert.equal(metadata.appliedOffset, 0);
  await metadata.snapshot([{ type: "topic", name: "orders" }]);
  assert.deepEqual([applied, metadata.appliedOffset], [["snapshot", "topic"], 102]);
});
