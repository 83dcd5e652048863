/**
 * Verifies that a key index is never ahead of its log, and that a lookup sees every record committed before it started.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { nodeCompression } from "../../../adapters/node/compression.ts";
import { SentinelError } from "../../../src/base/errors.ts";
import { LIMITS } from "../../../src/base/limits.ts";
import {
  decodeKeyIndexState,
  encodeKeyIndexState,
  indexedKey,
} from "../../../src/partitions/key_index/key_index_store.ts";
import { buildRecordBatch } from "../../../src/records/build_batch.ts";
import { compressBatch } from "../../../src/records/compressed_batch.ts";
import { ManualClock } from "../../manual_clock.ts";
import { SeededRandom } from "../../seeded_random.ts";
import { YieldingClock } from "../../storage/compaction/compaction_fixture.ts";
import { indexOver, type IndexUnderTest, KEYS, memoryStore } from "./index_fixture.ts";
import { bytes, FakeReplica, record } from "./fake_replica.ts";
import { deepTest } from "../../test_size.ts";

const CLOSED = new SentinelError("shutting_down", "The test has finished");

const isCode = (code: string) => (thrown: unknown) => {
  assert.ok(thrown instanceof SentinelError, String(thrown));
  assert.equal(thrown.code, code, thrown.message);
  return true;
};

function started(replica: FakeReplica, store = memoryStore(), clock = new YieldingClock()): IndexUnderTest {
  const fixture = indexOver(replica, store, clock);
  fixture.index.start();
  return fixture;
}

/** Lets pending macrotasks and microtasks run. */
async function settled(): Promise<void> {
  for (let tick = 0; tick < 5; tick += 1) await new Promise((resolve) => setImmediate(resolve));
}

test("PartitionIndex finds the latest record of a key, and ignores deleted keys and keyless records", async () => {
  const replica = new FakeReplica();
  replica.put([record("a", "1"), record("b", "1"), record(null, "x")]);
  replica.put([record("a", "2"), record("c", "1")]);
  const { find, offsetOf, index } = started(replica);
  assert.deepEqual([await offsetOf("a"), await offsetOf("b"), await offsetOf("c")], [3, 1, 4]);
  assert.equal((await find("a")).record!.value!.length, 1);
  assert.deepEqual(await find("missing"), { record: null, highWatermark: 5 });
  replica.put([record("b", null)]);
  assert.deepEqual(await find("b"), { record: null, highWatermark: 6 });
  replica.put([record("b", "again")]);
  assert.equal(await offsetOf("b"), 6);
  assert.equal(index.appliedOffset, 7);
  await index.close(CLOSED);
});

test("PartitionIndex lookups see all committed records and no uncommitted ones", async () => {
  const replica = new FakeReplica();
  replica.put([record("a", "1")]);
  const { offsetOf, index } = started(replica);
  assert.equal(await offsetOf("a"), 0);
  replica.put([record("a", "2")], { isCommitted: false });
  assert.equal(await offsetOf("a"), 0);
  replica.commit();
  assert.equal(await offsetOf("a"), 1);
  await index.close(CLOSED);
});

test("PartitionIndex lookups time out with key_index_behind and report the index's progress", async () => {
  const clock = new ManualClock();
  const replica = new FakeReplica();
  replica.put([record("a", "1")]);
  let resume = (): void => {};
  replica.beforeRead = () => new Promise<void>((resolve) => resume = resolve);
  const { find, index } = indexOver(replica, memoryStore(), clock);
  index.start();
  const late = find("a", 50);
  const longWait = find("a", 5_000);
  await settled();
  clock.advance(50);
  await assert.rejects(late, (thrown) => {
    isCode("key_index_behind")(thrown);
    assert.deepEqual((thrown as SentinelError).details, { partition: 0, appliedOffset: 0, highWatermark: 1 });
    return true;
  });
  await assert.rejects(find("a", 0), isCode("key_index_behind"));
  replica.beforeRead = null;
  resume();
  assert.equal((await longWait).record!.offset, 0);
  assert.equal((await find("a", 0)).record!.offset, 0);
  assert.equal(clock.pending, 0);
  await index.close(CLOSED);
});

test("PartitionIndex resumes from its applied offset without rereading the log", async () => {
  const replica = new FakeReplica();
  const store = memoryStore();
  for (let at = 0; at < 20; at += 1) replica.put([record(`k${at}`, "1")]);
  const first = started(replica, store);
  assert.equal(await first.offsetOf("k7"), 7);
  await first.index.close(CLOSED);
  replica.put([record("k7", "2")]);
  replica.reads = 0;
  const second = started(replica, store);
  assert.deepEqual([await second.offsetOf("k7"), await second.offsetOf("k3")], [20, 3]);
  // One read verifies the last batch, one catches up, and two read the records.
  assert.equal(replica.reads, 4);
  assert.equal(second.counters.keyIndexRebuilds, 0);
  await second.index.close(CLOSED);
});

test("PartitionIndex rebuilds after the log loses its tail", async () => {
  const replica = new FakeReplica();
  const store = memoryStore();
  replica.put([record("a", "1")]);
  replica.put([record("a", "2"), record("b", "1")]);
  const first = started(replica, store);
  assert.equal(await first.offsetOf("a"), 1);
  await first.index.close(CLOSED);
  replica.truncate(1);
  const second = started(replica, store);
  assert.deepEqual([await second.offsetOf("a"), await second.offsetOf("b")], [0, null]);
  assert.equal(second.counters.keyIndexRebuilds, 1);
  await second.index.close(CLOSED);
});

test("PartitionIndex detects by its last batch that the log lost its tail and grew again", async () => {
  const replica = new FakeReplica();
  const store = memoryStore();
  replica.put([record("a", "1")]);
  replica.put([record("b", "1")]);
  const first = started(replica, store);
  assert.equal(await first.offsetOf("b"), 1);
  await first.index.close(CLOSED);
  replica.truncate(1);
  replica.put([record("c", "1")]);
  replica.put([record("d", "1")]);
  const second = started(replica, store);
  assert.deepEqual([await second.offsetOf("b"), await second.offsetOf("c")], [null, 1]);
  assert.equal(second.counters.keyIndexRebuilds, 1);
  await second.index.close(CLOSED);
});

test("PartitionIndex rebuilds if an entry points to another key's record", async () => {
  const replica = new FakeReplica();
  const store = memoryStore();
  replica.put([record("a", "1"), record("b", "2")]);
  const { index, offsetOf, counters } = started(replica, store);
  assert.equal(await offsetOf("a"), 0);
  // Simulate a bug in the store: key a points to the record of key b.
  store.put(KEYS.keyIndexEntry(indexedKey(bytes("a"))), Uint8Array.of(0, 0, 0, 0, 0, 0, 0, 1));
  assert.equal(await offsetOf("a"), 0);
  assert.equal(counters.keyIndexRebuilds, 1);
  await index.close(CLOSED);
});

test("PartitionIndex lookups return the newer record, or none, if compaction removes the record concurrently", async () => {
  const replica = new FakeReplica();
  replica.put([record("a", "1")]);
  replica.put([record("z", "1")]);
  const { index, find } = started(replica);
  await find("z");
  // A newer record is appended and compaction runs between the index lookup and the log read.
  replica.beforeRead = () => {
    replica.beforeRead = null;
    replica.put([record("a", "2")]);
    replica.compact({ keepsTombstones: false });
  };
  assert.equal((await find("a")).record!.offset, 2);
  replica.beforeRead = () => {
    replica.beforeRead = null;
    replica.put([record("a", null)]);
    replica.put([record("y", "1")]);
    replica.compact({ keepsTombstones: false });
  };
  assert.deepEqual(await find("a"), { record: null, highWatermark: 5 });
  await index.close(CLOSED);
});

test("PartitionIndex treats a key as deleted if its tombstone was compacted before it was indexed", async () => {
  const replica = new FakeReplica();
  const store = memoryStore();
  replica.put([record("a", "1")]);
  replica.put([record("z", "1")]);
  const first = started(replica, store);
  assert.equal(await first.offsetOf("a"), 0);
  await first.index.close(CLOSED);
  replica.put([record("a", null)]);
  replica.put([record("y", "1")]);
  replica.compact({ keepsTombstones: false });
  const second = started(replica, store);
  assert.equal(await second.offsetOf("a"), null);
  assert.equal(second.counters.keyIndexRebuilds, 0);
  await second.index.close(CLOSED);
});

test("PartitionIndex does not find a key whose record was trimmed", async () => {
  const replica = new FakeReplica();
  replica.put([record("a", "1")]);
  replica.put([record("b", "1")]);
  const { index, offsetOf } = started(replica);
  assert.equal(await offsetOf("a"), 0);
  replica.trim(1);
  assert.deepEqual([await offsetOf("a"), await offsetOf("b")], [null, 1]);
  replica.trim(2);
  assert.deepEqual([await offsetOf("a"), await offsetOf("b")], [null, null]);
  await index.close(CLOSED);
});

test("PartitionIndex resumes at the log start offset after a trim, even if the log is empty", async () => {
  const replica = new FakeReplica();
  const store = memoryStore();
  replica.put([record("a", "1")]);
  const first = started(replica, store);
  await first.offsetOf("a");
  await first.index.close(CLOSED);
  replica.put([record("b", "1")]);
  replica.put([record("c", "1")]);
  replica.trim(3);
  const second = started(replica, store);
  assert.deepEqual([await second.offsetOf("a"), await second.offsetOf("c")], [null, null]);
  assert.equal(second.index.appliedOffset, 3);
  replica.put([record("a", "2")]);
  assert.equal(await second.offsetOf("a"), 3);
  await second.index.close(CLOSED);
});

test("PartitionIndex reports a read error to lookups and retries only after a delay", async () => {
  const clock = new YieldingClock();
  const replica = new FakeReplica();
  replica.put([record("a", "1")]);
  replica.readError = new SentinelError("storage_error", "bad checksum at 61");
  const { find, index, failures, counters } = started(replica, memoryStore(), clock);
  await assert.rejects(find("a"), /Failed to update the key index of tables-0: bad checksum at 61/);
  const { reads } = replica;
  await settled();
  await assert.rejects(find("a"), isCode("storage_error"));
  assert.deepEqual([replica.reads, failures.length, counters.keyIndexFailures], [reads, 1, 1]);
  clock.advance(LIMITS.keyIndexRetryMs);
  await settled();
  assert.deepEqual([replica.reads, failures.length, counters.keyIndexFailures], [reads + 1, 1, 2]);
  replica.readError = null;
  clock.advance(LIMITS.keyIndexRetryMs);
  await settled();
  assert.equal((await find("a")).record!.offset, 0);
  await index.close(CLOSED);
});

test("PartitionIndex fails with the offset of a batch that cannot be decompressed", async () => {
  const replica = new FakeReplica();
  replica.put([record("a", "1")]);
  const plain = buildRecordBatch([record("b", "1")], { baseOffset: 1, nowMs: 0 });
  const packed = await compressBatch(plain, "gzip", nodeCompression);
  packed.bytes[61]! ^= 0xff;
  replica.putBatch(packed);
  const { find, index } = started(replica);
  await assert.rejects(find("a"), (thrown) => {
    isCode("storage_error")(thrown);
    assert.match((thrown as Error).message, /The batch at offset 1 cannot be read/);
    return true;
  });
  await index.close(CLOSED);
});

test("PartitionIndex decompresses batches and skips control batches", async () => {
  const replica = new FakeReplica();
  replica.put([record("a", "1")]);
  const plain = buildRecordBatch([record("a", "2"), record("b", "1")], { baseOffset: 1, nowMs: 0 });
  replica.putBatch(await compressBatch(plain, "zstd", nodeCompression));
  replica.put([{ key: Uint8Array.of(0, 0, 0, 0), value: new Uint8Array(6), headers: [] }], { isControl: true });
  const { find, offsetOf, index } = started(replica);
  assert.deepEqual([await offsetOf("a"), await offsetOf("b")], [1, 2]);
  assert.equal((await find(Uint8Array.of(0, 0, 0, 0))).record, null);
  assert.equal(index.appliedOffset, 4);
  await index.close(CLOSED);
});

test("PartitionIndex supports empty and very long keys", async () => {
  const replica = new FakeReplica();
  const max = LIMITS.keyIndexKeyBytesMax;
  const keys = [0, 1, max - 1, max, max + 1, 200_000].map((length) => new Uint8Array(length).fill(120));
  const almost = keys.at(-1)!.slice();
  almost[199_999] = 121;
  for (const key of [...keys, almost]) replica.put([{ key, value: bytes(String(key.length)), headers: [] }]);
  const { find, index } = started(replica);
  for (const [at, key] of [...keys, almost].entries()) assert.equal((await find(key)).record!.offset, at);
  assert.equal((await find(new Uint8Array(200_000).fill(122))).record, null);
  assert.ok(indexedKey(keys.at(-1)!).length < LIMITS.storeKeyBytesMax);
  await index.close(CLOSED);
});

test("PartitionIndex limits the keys per write and can resume in the middle of a batch", async () => {
  const replica = new FakeReplica();
  const count = LIMITS.keyIndexWriteKeysMax + 1;
  replica.put(Array.from({ length: count }, (_, at) => record(`k${at}`, "1")));
  const store = memoryStore();
  const operations: number[] = [];
  const write = store.write.bind(store);
  store.write = (batch) => {
    operations.push(batch.count);
    write(batch);
  };
  const first = started(replica, store);
  assert.equal(await first.offsetOf(`k${count - 1}`), count - 1);
  assert.deepEqual(operations, [1, LIMITS.keyIndexWriteKeysMax + 1, 2]);
  await first.index.close(CLOSED);
  // Simulate a crash after the first of the two writes.
  const state = decodeKeyIndexState((await store.get(KEYS.keyIndexState))!)!;
  store.put(KEYS.keyIndexState, encodeKeyIndexState({ ...state, appliedOffset: count - 1 }));
  store.delete(KEYS.keyIndexEntry(indexedKey(bytes(`k${count - 1}`))));
  const second = started(replica, store);
  assert.equal(await second.offsetOf(`k${count - 1}`), count - 1);
  assert.equal(second.counters.keyIndexRebuilds, 0);
  await second.index.close(CLOSED);
});

deepTest("PartitionIndex garbage collects the entries of trimmed records after enough writes", async () => {
  const replica = new FakeReplica();
  const store = memoryStore();
  const { index, offsetOf } = started(replica, store);
  const many = LIMITS.keyIndexGcKeysMin;
  for (let from = 0; from < many; from += 10_000) {
    replica.put(
      Array.from({ length: 10_000 }, (_, at) => record(`k${from + at}`, null)).map((one, at) =>
        at % 100 === 0 ? { ...one, value: bytes("1") } : one
      ),
    );
  }
  assert.equal(await offsetOf("k100"), 100);
  const entries = async (): Promise<number> => {
    let count = 0;
    const scan = store.scan(KEYS.keyIndexEntries);
    while (await scan.next() !== null) count += 1;
    scan.close();
    return count;
  };
  await settled();
  assert.equal(await entries(), many / 100);
  replica.trim(many - 10_000);
  replica.put([record("last", "1")]);
  assert.equal(await offsetOf("last"), many);
  await settled();
  assert.equal(await entries(), 101);
  assert.deepEqual([await offsetOf("k100"), await offsetOf(`k${many - 100}`)], [null, many - 100]);
  await index.close(CLOSED);
});

test("PartitionIndex yields between slices of a large log, and close() does not wait for the remaining ones", async () => {
  const clock = new ManualClock();
  const replica = new FakeReplica();
  const value = "x".repeat(1_000);
  for (let at = 0; at < 2_000; at += 1) replica.put([record(`k${at}`, value)]);
  const { find, index } = indexOver(replica, memoryStore(), clock);
  index.start();
  await settled();
  // The clock has not advanced, so only the first slice has been read.
  const { appliedOffset } = index;
  assert.ok(appliedOffset > 0 && appliedOffset < 700, String(appliedOffset));
  clock.advance(1);
  await settled();
  assert.ok(index.appliedOffset > appliedOffset && index.appliedOffset < 1_400);
  const lookup = assert.rejects(find("k0"), isCode("shutting_down"));
  await index.close(CLOSED);
  await lookup;
  assert.equal(clock.pending, 0);
});

test("PartitionIndex.close() releases listeners and timers, and fails lookups with its reason", async () => {
  const clock = new ManualClock();
  const replica = new FakeReplica();
  replica.put([record("a", "1")]);
  replica.beforeRead = () => new Promise<void>((resolve) => setImmediate(resolve));
  const { find, index } = indexOver(replica, memoryStore(), clock);
  index.start();
  const lookup = assert.rejects(find("a"), isCode("shutting_down"));
  await index.close(CLOSED);
  await lookup;
  await assert.rejects(find("a"), isCode("shutting_down"));
  assert.deepEqual([replica.onAdvance.size, clock.pending], [0, 0]);
});

test("decodeKeyIndexState() round-trips valid states and rejects invalid bytes", () => {
  for (const lastBatch of [null, { baseOffset: 0, crc: 0 }, { baseOffset: 2 ** 40, crc: 0xffff_ffff }]) {
    const state = { appliedOffset: 2 ** 53 - 1, lastBatch };
    assert.deepEqual(decodeKeyIndexState(encodeKeyIndexState(state)), state);
  }
  const random = new SeededRandom(7);
  const good = encodeKeyIndexState({ appliedOffset: 5, lastBatch: { baseOffset: 4, crc: 9 } });
  for (let round = 0; round < 2_000; round += 1) {
    const decoded = decodeKeyIndexState(random.mutate(good));
    if (decoded !== null) assert.ok(decoded.appliedOffset >= 0 && (decoded.lastBatch?.baseOffset ?? 0) >= 0);
  }
  assert.equal(decodeKeyIndexState(new Uint8Array(0)), null);
  assert.equal(decodeKeyIndexState(Uint8Array.of(2, ...good.subarray(1))), null);
});
