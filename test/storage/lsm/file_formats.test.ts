/** Verifies that the on-disk formats of the LSM store do not change, so that later versions can read existing files. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { encodeHex } from "../../bytes/hex.ts";
import { BlockBuilder, decodeBlock, verifyBlock } from "../../../src/storage/lsm/block.ts";
import { decodeBloomFilter, encodeBloomFilter, filterHash } from "../../../src/storage/lsm/bloom_filter.ts";
import { parseNumberedFile, tableFileName, walFileName } from "../../../src/storage/lsm/file_names.ts";
import { fileSeed, seedAt } from "../../../src/storage/lsm/checksum_seed.ts";
import { decodeWalHeader, encodeRecordHeader, encodeWalHeader } from "../../../src/storage/lsm/wal_format.ts";
import { decodeManifestEdit, encodeManifestEdit } from "../../../src/storage/lsm/manifest_edit.ts";
import { decodeTableFooter, encodeTableFooter, footerBytesOf } from "../../../src/storage/lsm/table_footer.ts";
import { WriteBatch } from "../../../src/storage/write_batch.ts";
import { bytesOf } from "../lsm_fixture.ts";

/** Golden bytes. They must never change after the first release. */
const SEED = 0x32f1a915;
const WAL_HEADER = "5357414c01000000030000000000000008000000000000000000000000000000000000002b3e38fc";
const WAL_RECORD =
  "82ba03f61e00000009000000000000000068e5cf8b0100000200000004000000060000006b65793176616c75653104000000" +
  "ffffffff6b657933";
const TABLE_BLOCK =
  "b1955a094a0000000500000003000000010000000000000002000000000000006170706c6572656406000000ffffffff0200" +
  "000000000000030000000000000062616e616e61000000002000000002000000";
const TABLE_FOOTER =
  "c8000000000000003c000000000000000200000000000000050000006170706c650600000062616e616e6178000000000000" +
  "005000000000000000030000000000000053000000010000002a7da16d42545353";
const MANIFEST_EDIT =
  "4544495425e3ce596b0000000300000000000000040000000000000005000000000000000600000000000000010000000100" +
  "0000010000000000000001000000050000000400000000000000840300000000000002000000000000000300000000000000" +
  "050000006170706c650600000062616e616e61";

test("LSM format version 1: WAL, table and manifest encodings match the golden bytes", () => {
  const seed = fileSeed(bytesOf("tree"), "log", 3);
  assert.equal(seed, SEED);
  const header = encodeWalHeader({ number: 3, previousSequence: 8 }, seed);
  assert.equal(encodeHex(header), WAL_HEADER);
  assert.deepEqual(decodeWalHeader(header, seed), { number: 3, previousSequence: 8 });
  const batch = new WriteBatch().put(bytesOf("key1"), bytesOf("value1")).delete(bytesOf("key3"));
  const record = new Uint8Array(28 + batch.sizeBytes);
  record.set(batch.bytes, 28);
  encodeRecordHeader(record, new DataView(record.buffer), 0, {
    operationsBytes: batch.sizeBytes,
    firstSequence: 9,
    timestamp: 1_700_000_000_000,
    count: 2,
  }, seedAt(seed, 40));
  assert.equal(encodeHex(record), WAL_RECORD);
  const builder = new BlockBuilder();
  builder.add(bytesOf("apple"), bytesOf("red"), 1, 2);
  builder.add(bytesOf("banana"), null, 2, 3);
  const block = builder.finish(seedAt(seed, 0));
  assert.equal(encodeHex(block), TABLE_BLOCK);
  const opened = verifyBlock(block, seedAt(seed, 0));
  assert.ok(typeof opened !== "string" && typeof decodeBlock(opened) !== "string");
  const footer = {
    indexPosition: 200,
    indexBytes: 60,
    entryCount: 2,
    minKey: bytesOf("apple"),
    maxKey: bytesOf("banana"),
    filterPosition: 120,
    filterBytes: 80,
    lastSequence: 3,
  };
  const footerBytes = encodeTableFooter(footer, seed, 260);
  assert.equal(encodeHex(footerBytes), TABLE_FOOTER);
  assert.equal(footerBytesOf(footerBytes.subarray(footerBytes.length - 16), 1_000), footerBytes.length);
  assert.deepEqual(decodeTableFooter(footerBytes, seed, 260), footer);
  const meta = { number: 4, writtenLevel: 0, sizeBytes: 900, entryCount: 2, lastSequence: 3, footerCrc: 5 };
  const edit = {
    flushedSequence: 3,
    lastSequence: 4,
    logNumber: 5,
    nextFileNumber: 6,
    removed: [1],
    added: [{ level: 1, meta: { ...meta, minKey: bytesOf("apple"), maxKey: bytesOf("banana") } }],
  };
  const editBytes = encodeManifestEdit(edit, seed, 0);
  assert.equal(encodeHex(editBytes), MANIFEST_EDIT);
  assert.deepEqual(decodeManifestEdit(editBytes, seed, 0), { edit, end: editBytes.length });
});

test("checksum seeds differ by store, file and position", () => {
  const identity = bytesOf("tree");
  const seeds = [
    fileSeed(identity, "log", 3),
    fileSeed(identity, "log", 4),
    fileSeed(identity, "table", 3),
    fileSeed(bytesOf("other"), "log", 3),
  ];
  assert.equal(new Set(seeds).size, seeds.length);
  const positionSeeds = [0, 1, 40, 2 ** 32 - 1, 2 ** 32, 2 ** 32 + 1, 2 ** 40].map((position) =>
    seedAt(seeds[0]!, position)
  );
  assert.equal(new Set(positionSeeds).size, positionSeeds.length);
});

test("BloomFilter has no false negatives and about 1% false positives", () => {
  const count = 20_000;
  const hashes = Int32Array.from({ length: count }, (_, at) => filterHash(bytesOf(`key ${at}`)));
  const filter = decodeBloomFilter(encodeBloomFilter(hashes, count))!;
  let falsePositives = 0;
  for (let at = 0; at < count; at++) {
    assert.ok(filter.mayContain(filterHash(bytesOf(`key ${at}`))));
    if (filter.mayContain(filterHash(bytesOf(`other ${at}`)))) falsePositives += 1;
  }
  assert.ok(falsePositives < count * 0.015, `${falsePositives} false positives in ${count} lookups`);
  assert.equal(decodeBloomFilter(new Uint8Array(4)), null);
  assert.equal(decodeBloomFilter(new Uint8Array(40)), null);
});

test("parseNumberedFile() accepts only canonical WAL and table names", () => {
  assert.equal(walFileName(7), "wal_0000000007.log");
  assert.equal(tableFileName(0, 12), "L0_0000000012.sst");
  assert.deepEqual(parseNumberedFile("wal_0000000007.log"), { kind: "log", number: 7 });
  assert.deepEqual(parseNumberedFile("L6_0000000012.sst"), { kind: "table", number: 12, writtenLevel: 6 });
  for (
    const name of ["wal.log", "L0_1.sst", "wal_0000000007.sst", "L0_0000000012.log", "L0_00000000012.sst", "MANIFEST"]
  ) {
    assert.equal(parseNumberedFile(name), null, name);
  }
});
