/** Verifies that batches are stored with the topic's `compression.type`, whichever codec the producer used. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { nodeCompression } from "../../../adapters/node/compression.ts";
import { type ErrorCode, SentinelError } from "../../../src/base/errors.ts";
import type { Codec } from "../../../src/platform/compression.ts";
import { buildRecordBatch } from "../../../src/records/build_batch.ts";
import { compressBatch } from "../../../src/records/compressed_batch.ts";
import { rebuiltBatch } from "../../../src/records/rebuild_batch.ts";
import type { RecordBatch } from "../../../src/records/record_batch.ts";
import { lineOf, recordsOf } from "../../storage/compaction/compaction_fixture.ts";
import { fetchOne, openBroker, type OpenedBroker } from "../../broker/broker_fixture.ts";

const CODECS = ["gzip", "snappy", "lz4", "zstd"] as const;

async function batchOf(opened: OpenedBroker, values: readonly string[], codec?: Codec): Promise<RecordBatch> {
  const inputs = values.map((value) => ({
    key: new TextEncoder().encode("k"),
    value: new TextEncoder().encode(value),
    headers: [],
  }));
  const options = { nowMs: opened.clock.nowMs(), producerId: 9n, producerEpoch: 1, baseSequence: 0 };
  const batch = buildRecordBatch(inputs, options);
  return codec === undefined ? batch : await compressBatch(batch, codec, nodeCompression);
}

async function assertRejected(code: ErrorCode, work: Promise<unknown>): Promise<void> {
  await assert.rejects(work, (thrown) => {
    assert.ok(thrown instanceof SentinelError && thrown.code === code, String(thrown));
    return true;
  });
}

test("compression.type converts between all codecs and preserves records, producer id and sequences", async () => {
  await using opened = await openBroker();
  const { broker } = opened;
  for (const target of ["uncompressed", ...CODECS] as const) {
    for (const source of [undefined, ...CODECS]) {
      const name = `${target}-${source}`;
      await broker.createTopic(name, { config: { "compression.type": target } });
      await broker.produceBatch(name, 0, await batchOf(opened, ["one", "two"], source), { acks: "leader" });
      const [stored] = (await fetchOne(broker, name)).batches;
      assert.equal(stored!.codec, target === "uncompressed" ? "none" : target, name);
      assert.ok(stored!.hasValidCrc());
      assert.deepEqual([stored!.producerId, stored!.producerEpoch, stored!.baseSequence], [9n, 1, 0]);
      assert.deepEqual((await recordsOf([stored!])).map(lineOf), ["0 k=one", "1 k=two"]);
    }
  }
});

test("compression.type applies to produceRecords(), and the value producer retains the client's codec", async () => {
  await using opened = await openBroker();
  const { broker } = opened;
  await broker.createTopic("zipped", { config: { "compression.type": "zstd", "compression.zstd.level": "19" } });
  await broker.createTopic("kept");
  const record = { key: null, value: new TextEncoder().encode("v".repeat(1_000)), headers: [] };
  for (const name of ["zipped", "kept"]) await broker.produceRecords(name, [{ record }], { acks: "leader" });
  await broker.produceBatch("kept", 0, await batchOf(opened, ["one"], "lz4"), { acks: "leader" });
  assert.deepEqual((await fetchOne(broker, "zipped")).batches.map(({ codec }) => codec), ["zstd"]);
  assert.deepEqual((await fetchOne(broker, "kept")).batches.map(({ codec }) => codec), ["none", "lz4"]);
});

test("compression.type preserves the order of a partition's batches, however long each conversion takes", async () => {
  await using opened = await openBroker();
  const { broker } = opened;
  await broker.createTopic("orders", { config: { "compression.type": "gzip" } });
  const acks = await Promise.all(Array.from({ length: 30 }, async (_, at) => {
    const value = new TextEncoder().encode(`${at}`.padEnd(at % 3 === 0 ? 200_000 : 10, "."));
    const batch = buildRecordBatch([{ key: null, value, headers: [] }], { nowMs: opened.clock.nowMs() });
    // Some batches already have the topic's codec, and wait only for the batches ahead of them.
    const sent = at % 2 === 0 ? batch : at % 5 === 0 ? await compressBatch(batch, "gzip", nodeCompression) : batch;
    return sent;
  })).then((batches) =>
    Promise.all(batches.map((batch) => broker.produceBatch("orders", 0, batch, { acks: "leader" })))
  );
  assert.deepEqual(acks.map(({ first }) => first), Array.from({ length: 30 }, (_, at) => at));
});

test("compression.type rejects a decompression bomb, an invalid payload and a batch that grows too large", async () => {
  await using opened = await openBroker();
  const { broker } = opened;
  const settings = { "compression.type": "uncompressed", "max.message.bytes": "1000" };
  await broker.createTopic("plain", { config: settings });
  // A few hundred bytes that expand beyond the decompression limit.
  const zeros = await nodeCompression.compress("zstd", new Uint8Array(70 * 1024 * 1024));
  const bomb = withPayload(await batchOf(opened, ["x"], "zstd"), zeros);
  await assertRejected("too_large", broker.produceBatch("plain", 0, bomb, { acks: "leader" }));
  await assertRejected(
    "too_large",
    broker.produceBatch("plain", 0, await batchOf(opened, ["x".repeat(2_000)], "gzip"), { acks: "leader" }),
  );
  const broken = withPayload(await batchOf(opened, ["x"], "gzip"), Uint8Array.of(1, 2, 3));
  await assertRejected("invalid_record", broker.produceBatch("plain", 0, broken, { acks: "leader" }));
  // The records are validated after decompression.
  const invalidRecords = withPayload(
    await batchOf(opened, ["x"], "gzip"),
    await nodeCompression.compress("gzip", bytesOf("no")),
  );
  await assertRejected("invalid_record", broker.produceBatch("plain", 0, invalidRecords, { acks: "leader" }));
  assert.equal((await fetchOne(broker, "plain")).highWatermark, 0);
});

const bytesOf = (text: string): Uint8Array => new TextEncoder().encode(text);

/** Returns the batch with a different payload and a matching checksum. */
function withPayload(batch: RecordBatch, payload: Uint8Array): RecordBatch {
  return rebuiltBatch(batch, { payload, recordCount: batch.recordCount, maxTimestamp: batch.maxTimestamp });
}
