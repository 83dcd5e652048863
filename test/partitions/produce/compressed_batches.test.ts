/** Verifies that the broker decompresses produced batches and trusts their records over their headers. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { LIMITS } from "../../../src/base/limits.ts";
import type { Codec } from "../../../src/platform/compression.ts";
import { buildRecordBatch } from "../../../src/records/build_batch.ts";
import { compressBatch } from "../../../src/records/compressed_batch.ts";
import { rebuiltBatch } from "../../../src/records/rebuild_batch.ts";
import { RecordBatch } from "../../../src/records/record_batch.ts";
import { currentPlatform } from "../../adapters/current.ts";
import { fetchOne, openBroker, produce } from "../../broker/broker_fixture.ts";
import { deepTest } from "../../test_size.ts";

const CODECS: readonly Codec[] = ["gzip", "snappy", "lz4", "zstd"];
const { compression } = currentPlatform({ memory: true });
const ACKS = { acks: "leader" } as const;

/**
 * Builds a batch with one record per timestamp. Each value has `valueBytes` bytes and is not trivially compressible.
 */
async function batchOf(codec: Codec, timestamps: readonly number[], valueBytes = 10): Promise<RecordBatch> {
  const value = Uint8Array.from({ length: valueBytes }, (_, at) => (at * 7919) >> 5);
  const records = timestamps.map((timestamp) => ({ key: null, value, headers: [], timestamp }));
  return await compressBatch(buildRecordBatch(records, { nowMs: 0 }), codec, compression);
}

/** Returns the batch with a wrong maximum timestamp in its header, as some clients send it. */
function withMaxTimestamp(batch: RecordBatch, maxTimestamp: number): RecordBatch {
  return rebuiltBatch(batch, { payload: batch.payload, recordCount: batch.recordCount, maxTimestamp });
}

function withPayload(batch: RecordBatch, payload: Uint8Array): RecordBatch {
  return rebuiltBatch(batch, { payload, recordCount: batch.recordCount, maxTimestamp: batch.maxTimestamp });
}

/** Returns the batch with a header that claims `count` records. */
function withRecordCount(batch: RecordBatch, count: number): RecordBatch {
  const bytes = batch.bytes.slice();
  new DataView(bytes.buffer).setInt32(23, count - 1);
  const { payload, maxTimestamp } = batch;
  return rebuiltBatch(new RecordBatch(bytes), { payload, recordCount: count, maxTimestamp });
}

test("produceBatch() corrects a compressed batch's maximum timestamp and checksum, so that timestamp lookups work", async () => {
  await using opened = await openBroker();
  const { broker, clock } = opened;
  const now = clock.nowMs();
  for (const codec of CODECS) {
    // kafkajs writes the last record's timestamp, and older Sarama versions write none. The last case is a large batch.
    for (
      const [headerTimestamp, valueBytes] of [[now - 5_000, 10], [-1, 10], [now + 9_000, 10], [-1, 100_000]] as const
    ) {
      const topic = `${codec}-${headerTimestamp}-${valueBytes}`;
      await broker.createTopic(topic);
      const sent = withMaxTimestamp(await batchOf(codec, [now - 5_000, now, now - 4_000], valueBytes), headerTimestamp);
      await broker.produceBatch(topic, 0, sent, ACKS);
      const [stored] = (await fetchOne(broker, topic)).batches;
      assert.deepEqual([stored!.maxTimestamp, stored!.hasValidCrc()], [now, true], topic);
      assert.equal((await broker.offsetFor(topic, 0, now - 1_000)).offset, 1, topic);
      assert.equal((await broker.offsetFor(topic, 0, now + 1)).offset, 3, topic);
    }
  }
});

test("retention uses the timestamps of compressed records, not the producer's batch header", async () => {
  await using opened = await openBroker({ retentionCheckMs: 1_000 });
  const { broker, clock } = opened;
  const now = clock.nowMs();
  const config = { "segment.bytes": "150", "retention.ms": "50000" };
  const startOf = async (topic: string, from: number) => (await fetchOne(broker, topic, 0, from)).logStart;
  // Retention processes the topics in this order, so the first has been checked by the time the second loses records.
  for (
    const [topic, timestamps, headerTimestamp] of [
      ["fresh", [now - 90_000, now], now - 90_000],
      ["expired", [now - 90_000, now - 80_000], now],
    ] as const
  ) {
    await broker.createTopic(topic, { config });
    await broker.produceBatch(topic, 0, withMaxTimestamp(await batchOf("gzip", timestamps), headerTimestamp), ACKS);
    await produce(broker, topic, "in the active segment");
  }
  for (let tick = 0; tick < 40 && await startOf("expired", 2) === 0; tick += 1) {
    clock.advance(1_000);
    await new Promise((resolve) => setTimeout(resolve));
  }
  assert.deepEqual([await startOf("expired", 2), await startOf("fresh", 2)], [2, 0]);
});

test("produceBatch() enforces the message.timestamp limits on the records of compressed batches", async () => {
  await using opened = await openBroker();
  const { broker, clock } = opened;
  const now = clock.nowMs();
  const config = { "message.timestamp.before.max.ms": "1000", "message.timestamp.after.max.ms": "1000" };
  await broker.createTopic("timed", { config });
  for (const codec of CODECS) {
    for (const timestamps of [[now - 1_001, now], [now, now + 1_001]]) {
      const batch = withMaxTimestamp(await batchOf(codec, timestamps), now);
      await assert.rejects(broker.produceBatch("timed", 0, batch, ACKS), { code: "invalid_timestamp" });
    }
    // An out-of-range timestamp in the header alone is not an error.
    const batch = withMaxTimestamp(await batchOf(codec, [now - 1_000, now + 1_000]), now - 9_000);
    await broker.produceBatch("timed", 0, batch, ACKS);
  }
  assert.equal((await fetchOne(broker, "timed")).highWatermark, 2 * CODECS.length);
});

test("produceBatch() rejects a batch that cannot be decompressed or has a wrong record count", async () => {
  await using opened = await openBroker();
  const { broker, clock } = opened;
  await broker.createTopic("orders");
  for (const codec of CODECS) {
    // The small batch is decompressed synchronously, and the large one in the conversion queue.
    for (const valueBytes of [10, 100_000]) {
      const good = await batchOf(codec, [clock.nowMs(), clock.nowMs()], valueBytes);
      const bad = {
        garbage: withPayload(good, new Uint8Array(20).fill(0x41)),
        "truncated": withPayload(good, good.payload.subarray(0, -5)),
        "empty payload": withPayload(good, new Uint8Array(0)),
        "more records": withRecordCount(good, 3),
        "fewer records": withRecordCount(good, 1),
      };
      for (const [variant, batch] of Object.entries(bad)) {
        const name = `${codec} ${valueBytes} ${variant}`;
        await assert.rejects(broker.produceBatch("orders", 0, batch, ACKS), { code: "invalid_record" }, name);
        await assert.rejects(broker.produceBatch("auto-created", 0, batch, ACKS), { code: "invalid_record" }, name);
      }
    }
  }
  assert.equal((await fetchOne(broker, "orders")).highWatermark, 0);
});

deepTest("produceBatch() accepts a batch that expands to decompressedBytesMax and rejects a larger one", async () => {
  await using opened = await openBroker();
  const { broker, clock } = opened;
  await broker.createTopic("orders");
  const expanding = async (codec: Codec, bytes: number) => {
    const value = new Uint8Array(bytes - 20);
    const batch = buildRecordBatch([{ key: null, value, headers: [] }], { nowMs: clock.nowMs() });
    const missing = bytes - batch.payload.length;
    const exact = buildRecordBatch([{ key: null, value: new Uint8Array(value.length + missing), headers: [] }], {
      nowMs: clock.nowMs(),
    });
    assert.equal(exact.payload.length, bytes);
    return broker.produceBatch("orders", 0, await compressBatch(exact, codec, compression), ACKS);
  };
  for (const codec of ["gzip", "lz4"] as const) {
    await expanding(codec, LIMITS.syncDecompressBytesMax);
    await expanding(codec, LIMITS.syncDecompressBytesMax + 1);
  }
  await expanding("gzip", LIMITS.decompressedBytesMax);
  await assert.rejects(expanding("gzip", LIMITS.decompressedBytesMax + 1), { code: "too_large" });
});

test("produceBatch() preserves the order of compressed and uncompressed batches in a partition", async () => {
  await using opened = await openBroker();
  const { broker, clock } = opened;
  await broker.createTopic("orders", { partitions: 2 });
  const now = clock.nowMs();
  const sent: RecordBatch[] = [];
  for (let round = 0; round < 5; round += 1) {
    for (const codec of CODECS) {
      sent.push(await batchOf(codec, [now], 100_000), await batchOf(codec, [now]));
      sent.push(buildRecordBatch([{ key: null, value: null, headers: [] }], { nowMs: now }));
    }
  }
  const acks = await Promise.all(sent.map((batch) => broker.produceBatch("orders", 0, batch, ACKS)));
  assert.deepEqual(acks.map(({ first }) => first), sent.map((_, at) => at));
});

deepTest("produceBatch() does not block other partitions while it decompresses a very large batch", async () => {
  await using opened = await openBroker();
  const { broker, clock } = opened;
  await broker.createTopic("orders", { partitions: 2 });
  const nowMs = clock.nowMs();
  const record = { key: null, value: new Uint8Array(LIMITS.decompressedBytesMax - 100), headers: [] };
  // LZ4 is decompressed on the event loop, in hundreds of slices.
  const bomb = await compressBatch(buildRecordBatch([record], { nowMs }), "lz4", compression);
  const done: string[] = [];
  const send = async (name: string, partition: number, batch: RecordBatch) => {
    await broker.produceBatch("orders", partition, batch, ACKS);
    done.push(name);
  };
  const small = await batchOf("gzip", [nowMs]);
  await Promise.all([send("bomb", 0, bomb), send("small", 1, small)]);
  assert.deepEqual(done, ["small", "bomb"]);
});

test("produceBatch() deduplicates retries of an idempotent producer's compressed batch", async () => {
  await using opened = await openBroker();
  const { broker, clock } = opened;
  await broker.createTopic("orders");
  const record = { key: null, value: new Uint8Array(100_000), headers: [] };
  const batch = buildRecordBatch([record], {
    nowMs: clock.nowMs(),
    producerId: 7n,
    producerEpoch: 0,
    baseSequence: 0,
  });
  const compressed = withMaxTimestamp(await compressBatch(batch, "gzip", compression), -1);
  const send = () => broker.produceBatch("orders", 0, new RecordBatch(compressed.bytes.slice()), ACKS);
  const acks = [...await Promise.all([send(), send()]), await send()];
  assert.deepEqual(acks.map(({ first }) => first), [0, 0, 0]);
  assert.equal((await fetchOne(broker, "orders")).highWatermark, 1);
});
