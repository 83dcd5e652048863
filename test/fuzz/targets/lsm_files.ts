/**
 * Fuzzes the parsers of the LSM store. A valid checksum does not imply valid content, so each format is parsed with its
 * checksum bypassed or repaired. In addition, a store is opened with one mutated file: it must return only data that
 * was written, possibly not all of it, or report the corrupt file.
 */
import assert from "node:assert/strict";
import { BlockBuilder, decodeBlock } from "../../../src/storage/lsm/block.ts";
import { decodeBloomFilter, encodeBloomFilter } from "../../../src/storage/lsm/bloom_filter.ts";
import { crc32Of } from "../../../src/bytes/crc32.ts";
import {
  decodeWalHeader,
  encodeWalHeader,
  forEachOperation,
  validateRecord,
} from "../../../src/storage/lsm/wal_format.ts";
import {
  decodeManifestEdit,
  decodeManifestHeader,
  encodeManifestEdit,
  encodeManifestHeader,
} from "../../../src/storage/lsm/manifest_edit.ts";
import { decodeTableFooter, encodeTableFooter, footerBytesOf } from "../../../src/storage/lsm/table_footer.ts";
import { WriteBatch } from "../../../src/storage/write_batch.ts";
import { FaultyDisk } from "../../storage/faulty_disk.ts";
import { bytesOf, LSM_DIRECTORY, openLsmStore, pairsOf } from "../../storage/lsm_fixture.ts";
import type { FuzzTarget } from "../fuzz_target.ts";
import { mutate } from "../mutation.ts";
import { allowRejection } from "./documented_errors.ts";

const KEY = bytesOf("key");

function checkBlock(bytes: Uint8Array): void {
  const block = decodeBlock(bytes);
  if (typeof block === "string") return;
  for (let entry = 0; entry < block.count; entry++) {
    assert.ok(block.keyAt(entry).length + (block.valueViewAt(entry)?.length ?? 0) <= bytes.length);
    assert.ok(block.sequenceAt(entry) >= 0 && block.timestampAt(entry) >= 0);
  }
  const found = block.find(KEY, Infinity);
  assert.ok(found >= -1 && found < block.count && block.lastAtOrBefore(KEY) < block.count);
}

function checkFilter(bytes: Uint8Array): void {
  const filter = decodeBloomFilter(bytes);
  if (filter !== null) assert.equal(typeof filter.mayContain(0x1234_5678), "boolean");
}

/** Repairs the checksum, so that the input reaches the code after that check. */
function checkFooter(bytes: Uint8Array): void {
  const copy = bytes.slice();
  if (copy.length >= 16) {
    const length = footerBytesOf(copy.subarray(copy.length - 16), copy.length);
    assert.ok(typeof length === "string" || length <= copy.length);
    reseal(copy, copy.length - 8, 0, copy.length - 8, 1_000);
  }
  const footer = decodeTableFooter(copy, 0, 1_000);
  if (typeof footer === "string") return;
  assert.ok(footer.indexPosition + footer.indexBytes <= 1_000 && footer.filterPosition + footer.filterBytes <= 1_000);
  assert.ok(footer.minKey.length + footer.maxKey.length < copy.length);
}

function checkEdit(bytes: Uint8Array): void {
  const copy = bytes.slice();
  if (copy.length >= 12) {
    const end = 12 + new DataView(copy.buffer).getUint32(8, true);
    reseal(copy, 4, 8, Math.min(end, copy.length), 0);
  }
  const decoded = decodeManifestEdit(copy, 0, 0);
  if (typeof decoded === "string") return;
  assert.ok(decoded.end <= copy.length && decoded.edit.added.length + decoded.edit.removed.length <= copy.length);
}

function checkHeaders(bytes: Uint8Array): void {
  assert.ok(decodeWalHeader(bytes, 7) !== null && decodeManifestHeader(bytes, 7) !== null);
}

function checkRecord(bytes: Uint8Array): void {
  const copy = bytes.slice();
  if (copy.length < 28) return;
  reseal(copy, 0, 4, copy.length, 0);
  const error = validateRecord(copy, 0, copy.length, 0);
  let end = 28;
  const isComplete = forEachOperation(copy, 28, copy.length, (keyAt, keyBytes, valueBytes) => {
    assert.equal(keyAt, end + 8);
    end = keyAt + keyBytes + Math.max(0, valueBytes);
  });
  assert.ok(end <= copy.length && (error !== null || isComplete));
}

function reseal(bytes: Uint8Array, crcAt: number, from: number, end: number, seed: number): void {
  if (end > from) new DataView(bytes.buffer).setUint32(crcAt, crc32Of(bytes, from, end, seed), true);
}

function formats(): readonly (readonly [Uint8Array, (bytes: Uint8Array) => void])[] {
  const builder = new BlockBuilder();
  for (let entry = 0; entry < 6; entry++) builder.add(bytesOf(`key${entry}`), entry === 2 ? null : KEY, 5, 9 - entry);
  const block = builder.finish(0).slice(8);
  const filter = encodeBloomFilter(Int32Array.from([1, -2, 3]), 3);
  const handles = { indexPosition: 700, indexBytes: 100, filterPosition: 600, filterBytes: 100, lastSequence: 9 };
  const footer = encodeTableFooter({ ...handles, entryCount: 6, minKey: KEY, maxKey: bytesOf("key5") }, 0, 1_000);
  const meta = { number: 4, writtenLevel: 0, sizeBytes: 900, entryCount: 6, lastSequence: 9, footerCrc: 3 };
  const edit = encodeManifestEdit(
    {
      flushedSequence: 9,
      lastSequence: 12,
      logNumber: 5,
      nextFileNumber: 7,
      removed: [1, 2],
      added: [{ level: 0, meta: { ...meta, minKey: KEY, maxKey: bytesOf("key5") } }],
    },
    0,
    0,
  );
  const batch = new WriteBatch().put(KEY, KEY).delete(bytesOf("other"));
  const record = new Uint8Array(28 + batch.sizeBytes);
  record.set(batch.bytes, 28);
  new DataView(record.buffer).setUint32(24, 2, true);
  return [
    [block, checkBlock],
    [filter, checkFilter],
    [footer, checkFooter],
    [edit, checkEdit],
    [encodeWalHeader({ number: 3, previousSequence: 8 }, 7), checkHeaders],
    [encodeManifestHeader(4, 7), checkHeaders],
    [record, checkRecord],
  ];
}

/** The first byte of the input selects the format. */
export const lsmFormats: FuzzTarget = {
  name: "lsm_formats",
  weight: 150,
  inputsPerSubject: 1_000_000,
  open: async () => {
    const all = formats();
    return {
      generate(random) {
        const which = random.below(all.length);
        return prefixed(which, mutate(random, all[which]![0]));
      },
      check: (input) => all[(input[0] ?? 0) % all.length]![1](input.subarray(1)),
    };
  },
};

/** The first byte of the input selects the file: the manifest, a table, a WAL or the recovery point. */
export const lsmDirectories: FuzzTarget = {
  name: "lsm_directories",
  weight: 8,
  inputsPerSubject: 200,
  async open() {
    const disk = new FaultyDisk();
    const store = await openLsmStore(disk, { syncMode: "always", memtableBytes: 100_000 });
    const put = async (key: string): Promise<unknown> => await store.put(bytesOf(key), bytesOf(`value of ${key}`));
    for (let key = 0; key < 30; key++) await put(`a${key}`);
    await store.flush();
    for (let key = 0; key < 10; key++) await put(`b${key}`);
    const image = disk.crash("kill");
    const paths = (await image.list(LSM_DIRECTORY)).filter((name) => name !== "LOCK").map((name) =>
      `${LSM_DIRECTORY}/${name}`
    );
    const originals = paths.map((path) => image.bytesOf(path).slice());
    return {
      generate(random) {
        const which = random.below(paths.length);
        return prefixed(which, mutate(random, originals[which]!));
      },
      async check(input) {
        const which = (input[0] ?? 0) % paths.length;
        const changed = image.crash("kill");
        changed.put(paths[which]!, input.slice(1));
        await allowRejection(readStore(changed), ["storage_error"]);
      },
    };
  },
};

async function readStore(disk: FaultyDisk): Promise<void> {
  const opened = await openLsmStore(disk);
  try {
    for (const pair of await pairsOf(opened)) {
      const [key, value] = pair.split("=") as [string, string];
      assert.ok(/^(?:a[12]?\d|b\d)$/.test(key) && value === `value of ${key}`, `${pair} was never written`);
    }
  } finally {
    await opened.close();
  }
}

function prefixed(first: number, rest: Uint8Array): Uint8Array {
  const input = new Uint8Array(1 + rest.length);
  input[0] = first;
  input.set(rest, 1);
  return input;
}
