/**
 * Verifies that the broker requires keys on compacted topics, compacts them automatically, and shuts down safely during
 * a pass.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { nodeCompression } from "../../../adapters/node/compression.ts";
import { SentinelError } from "../../../src/base/errors.ts";
import type { Broker } from "../../../src/broker/broker.ts";
import { buildRecordBatch } from "../../../src/records/build_batch.ts";
import { compressBatch } from "../../../src/records/compressed_batch.ts";
import type { RecordInput } from "../../../src/records/record.ts";
import { verifyDataDirectory } from "../../../src/storage/segments/verify_data_directory.ts";
import type { Settings } from "../../../src/base/settings.ts";
import { FaultyDisk } from "../../storage/faulty_disk.ts";
import { YieldingClock } from "../../storage/compaction/compaction_fixture.ts";
import { fetchOne, IN_DIRECTORIES, openBroker, valuesOf } from "../../broker/broker_fixture.ts";
import { deepTest } from "../../test_size.ts";

const CHECK_MS = 1_000;
const SETTINGS = {
  "cleanup.policy": "compact",
  "segment.bytes": "200",
  "min.cleanable.dirty.ratio": "0",
  "delete.retention.ms": "5000",
};

const bytes = (text: string): Uint8Array => new TextEncoder().encode(text);

function keyed(key: string | null, value: string | null): RecordInput {
  return { key: key === null ? null : bytes(key), value: value === null ? null : bytes(value), headers: [] };
}

async function put(broker: Broker, topic: string, key: string | null, value: string | null): Promise<void> {
  const [outcome] = await broker.produceRecords(topic, [{ record: keyed(key, value) }], { acks: "leader" });
  if (!outcome!.ok) throw outcome!.error;
}

/** Advances the clock to the next compaction check, and waits until `passes` passes have completed in total. */
async function afterCompaction(clock: YieldingClock, broker: Broker, passes: number): Promise<void> {
  clock.advance(CHECK_MS);
  while (broker.counters.compactionPasses < passes) await new Promise((resolve) => setImmediate(resolve));
}

const compactedBroker = (disk = new FaultyDisk(), clock = new YieldingClock(), options: Partial<Settings> = {}) =>
  openBroker({ ...options, compactionCheckMs: CHECK_MS }, disk, clock);

async function readAll(broker: Broker, topic: string): Promise<string[]> {
  const found: string[] = [];
  const { highWatermark } = await fetchOne(broker, topic);
  for (let next = 0; next < highWatermark;) {
    const fetched = await fetchOne(broker, topic, 0, next);
    found.push(...valuesOf(fetched));
    assert.ok(fetched.batches.length > 0, `no batch at offset ${next}`);
    next = fetched.batches.at(-1)!.endOffset;
  }
  return found;
}

test("compaction runs automatically, retains the latest values and updates its counters", async () => {
  const clock = new YieldingClock();
  await using opened = await compactedBroker(new FaultyDisk(), clock);
  const { broker } = opened;
  await broker.createTopic("tables", { config: SETTINGS });
  await broker.createTopic("events", { config: { "segment.bytes": "200" } });
  for (let round = 0; round < 30; round++) {
    await put(broker, "tables", `k${round % 3}`, String(round));
    await put(broker, "events", `k${round % 3}`, String(round));
  }
  const before = broker.ownPartitions("tables")[0]!.bytes;
  await afterCompaction(clock, broker, 1);
  const found = await readAll(broker, "tables");
  assert.deepEqual(found.slice(-3), ["27", "28", "29"]);
  assert.ok(found.length < 8, found.join(" "));
  assert.ok(broker.ownPartitions("tables")[0]!.bytes < before);
  assert.equal((await readAll(broker, "events")).length, 30);
  const { compactionReadBytes, compactionWrittenBytes, compactionRemovedRecords, compactionFailures } = broker.counters;
  assert.ok(compactionReadBytes > compactionWrittenBytes && compactionWrittenBytes > 0);
  assert.deepEqual([compactionRemovedRecords, compactionFailures], [30 - found.length, 0]);
});

test("compaction follows changes of cleanup.policy to compact and back to delete", async () => {
  const clock = new YieldingClock();
  await using opened = await compactedBroker(new FaultyDisk(), clock);
  const { broker } = opened;
  await broker.createTopic("tables", { config: { "segment.bytes": "200" } });
  for (let round = 0; round < 10; round++) await put(broker, "tables", round === 0 ? null : "k", String(round));
  await broker.alterTopic("tables", { config: SETTINGS });
  await afterCompaction(clock, broker, 1);
  // Compaction drops a keyless record that was written before the policy changed.
  assert.equal((await readAll(broker, "tables"))[0] === "0", false);
  await broker.alterTopic("tables", { config: { "cleanup.policy": null } });
  await put(broker, "tables", null, "keyless");
  assert.equal((await readAll(broker, "tables")).at(-1), "keyless");
});

test("compacted topics reject keyless records with Kafka's message, including in compressed batches", async () => {
  await using opened = await compactedBroker();
  const { broker } = opened;
  await broker.createTopic("tables", { partitions: 2, config: SETTINGS });
  const message = /^Compacted topic cannot accept message without key in topic partition tables-\d$/;
  const assertRejected = async (work: Promise<unknown>): Promise<SentinelError> => {
    let error: unknown = null;
    await assert.rejects(work, (thrown) => {
      error = thrown;
      return true;
    });
    assert.ok(error instanceof SentinelError && error.code === "invalid_record", String(error));
    assert.match(error.message, message);
    return error;
  };
  const records = [keyed("a", "1"), keyed(null, "2")].map((record) => ({ record }));
  const error = await assertRejected(broker.produceRecords("tables", records, { acks: "leader" }));
  assert.equal(error.errors[0]!.pointer, "/records/1/key");
  const batch = () => buildRecordBatch([keyed("a", "1"), keyed(null, "2")], { nowMs: opened.clock.nowMs() });
  await assertRejected(broker.produceBatch("tables", 1, batch(), { acks: "leader" }));
  for (const codec of ["gzip", "snappy", "lz4", "zstd"] as const) {
    const compressed = await compressBatch(batch(), codec, nodeCompression);
    await assertRejected(broker.produceBatch("tables", 1, compressed, { acks: "leader" }));
  }
  assert.equal((await fetchOne(broker, "tables", 1)).highWatermark, 0);
});

test("compaction reports a corrupt partition once, skips it, and compacts the others", async () => {
  const clock = new YieldingClock();
  const disk = new FaultyDisk();
  const errors: SentinelError[] = [];
  await using opened = await openBroker(
    { ...IN_DIRECTORIES, compactionCheckMs: CHECK_MS, onError: (error) => void errors.push(error) },
    disk,
    clock,
  );
  const { broker } = opened;
  for (const name of ["bad", "good"]) await broker.createTopic(name, { config: SETTINGS });
  for (let round = 0; round < 10; round++) {
    for (const name of ["bad", "good"]) await put(broker, name, "k", String(round));
  }
  const path = "/data/bad-0/00000000000000000000.log";
  const flipped = disk.bytesOf(path).slice();
  flipped[70]! ^= 1;
  disk.put(path, flipped);
  for (let round = 1; round <= 3; round++) {
    await put(broker, "good", "k", "more".repeat(25));
    await afterCompaction(clock, broker, round);
  }
  assert.equal(errors.length, 1);
  assert.match(errors[0]!.message, /^bad-0 cannot be compacted: Corrupt file \/data\/bad-0\//);
  assert.deepEqual([broker.counters.compactionFailures, broker.counters.compactionFailedPartitions], [1, 1]);
});

test("compaction is interrupted by shutdown without losing records", async () => {
  const disk = new FaultyDisk();
  const clock = new YieldingClock();
  const opened = await compactedBroker(disk, clock, IN_DIRECTORIES);
  await opened.broker.createTopic("tables", { config: SETTINGS });
  for (let round = 0; round < 60; round++) await put(opened.broker, "tables", `k${round % 4}`, String(round));
  const started = new Promise<void>((resolve) => {
    disk.after = ({ operation, path }) => {
      if (operation === "rename" && path.includes(".log")) resolve();
    };
  });
  clock.advance(CHECK_MS);
  await started;
  disk.after = () => {};
  await opened.broker.close();
  assert.equal(disk.openFiles, 0);
  await using reopened = await compactedBroker(disk, clock, IN_DIRECTORIES);
  assert.deepEqual((await readAll(reopened.broker, "tables")).slice(-4), ["56", "57", "58", "59"]);
  await afterCompaction(clock, reopened.broker, 1);
  assert.deepEqual((await readAll(reopened.broker, "tables")).slice(-4), ["56", "57", "58", "59"]);
});

test("compaction does not prevent a concurrent topic deletion from removing all files", async () => {
  const disk = new FaultyDisk();
  const clock = new YieldingClock();
  await using opened = await compactedBroker(disk, clock, IN_DIRECTORIES);
  const { broker } = opened;
  await broker.createTopic("tables", { config: SETTINGS });
  for (let round = 0; round < 60; round++) await put(broker, "tables", `k${round % 4}`, String(round));
  const started = new Promise<void>((resolve) => {
    disk.after = ({ path }) => {
      if (path.endsWith(".cleaned")) resolve();
    };
  });
  clock.advance(CHECK_MS);
  await started;
  await broker.deleteTopic("tables");
  assert.deepEqual((await disk.list("/data")).filter((name) => name.includes("tables")), []);
  assert.equal(broker.counters.compactionFailures, 0);
});

deepTest(
  "log verify finds no corruption during or after compaction, but reports an unexplained offset gap",
  async () => {
    const disk = new FaultyDisk();
    const clock = new YieldingClock();
    const opened = await compactedBroker(disk, clock, IN_DIRECTORIES);
    const { broker } = opened;
    await broker.createTopic("tables", { config: { ...SETTINGS, "segment.bytes": "400" } });
    for (let round = 0; round < 30; round++) await put(broker, "tables", `k${round % 4}`, String(round));
    const images: FaultyDisk[] = [];
    disk.after = () => void images.push(disk.crash("kill"));
    await afterCompaction(clock, broker, 1);
    disk.after = () => {};
    await broker.close();
    const corruptions = async (image: FaultyDisk): Promise<string[]> => {
      const found: string[] = [];
      await verifyDataDirectory(image, "/data", {
        onFinding: ({ severity, path, detail }) => {
          if (severity === "corruption") found.push(`${path}: ${detail}`);
        },
      });
      return found;
    };
    assert.ok(images.length > 50);
    for (const image of [...images, disk]) assert.deepEqual(await corruptions(image), []);
    const path = "/data/tables-0/00000000000000000000.log";
    const flipped = disk.bytesOf(path).slice();
    flipped[7]! ^= 1;
    disk.put(path, flipped);
    assert.deepEqual((await corruptions(disk)).length, 1);
  },
);
