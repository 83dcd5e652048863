/**
 * Verifies that every file format round-trips, and that corrupt input never makes a decoder throw, hang or exhaust
 * memory.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { SentinelError } from "../../src/base/errors.ts";
import { randomUuid } from "../../src/base/ids.ts";
import { crc32c } from "../../src/bytes/crc32c.ts";
import { memoryDisk } from "../../adapters/memory/disk.ts";
import {
  openDataDirectory,
  openNodeDirectory,
  storeIdentity,
  storeMembership,
} from "../../src/storage/data_directory.ts";
import { decodeLeaderEpochs, encodeLeaderEpochs, LeaderEpochs } from "../../src/storage/leader_epochs.ts";
import { OffsetIndex } from "../../src/storage/segments/offset_index.ts";
import { decodeSlot, encodeSlot } from "../../src/storage/recovery_point.ts";
import { scanSegment } from "../../src/storage/segments/scan_segment.ts";
import { decodeProducerSnapshot, encodeProducerSnapshot } from "../../src/storage/producer_snapshot.ts";
import {
  parseSegmentFileName,
  parseSnapshotFileName,
  segmentFileName,
  snapshotFileName,
} from "../../src/storage/segments/segment_file_name.ts";
import { TimeIndex } from "../../src/storage/segments/time_index.ts";
import { loadPartitionMetadata, storePartitionMetadata } from "../../src/storage/partition_metadata.ts";
import { buildVotersBatch } from "../../src/storage/voters_batch.ts";
import { SeededRandom } from "../seeded_random.ts";
import { bySize } from "../test_size.ts";
import { FaultyDisk } from "./faulty_disk.ts";
import { batchOf, IDENTITY } from "./log_fixture.ts";

const MUTATIONS = bySize(2_000, 20_000, 500_000);

function mutations(seed: number, bytes: Uint8Array, check: (mutated: Uint8Array) => void): void {
  const random = new SeededRandom(seed);
  for (let count = 0; count < MUTATIONS; count++) check(random.mutate(bytes));
}

test("OffsetIndex.decode(): round-trips, and accepts mutated bytes only if they are a valid index", () => {
  const index = new OffsetIndex(100);
  for (let entry = 1; entry <= 40; entry++) index.append(100 + entry * 3, entry * 500);
  const bytes = index.encode();
  assert.deepEqual(OffsetIndex.decode(100, bytes, 20_001)!.encode(), bytes);
  assert.equal(OffsetIndex.decode(100, bytes, 20_000), null);
  assert.equal(OffsetIndex.decode(100, bytes.slice(1), 20_001), null);
  mutations(1, bytes, (mutated) => {
    const decoded = OffsetIndex.decode(100, mutated, 20_001);
    if (decoded === null) return;
    assert.deepEqual(decoded.encode(), mutated);
    const found = decoded.lookup(150);
    assert.ok(found === null || (found.lastOffset <= 150 && found.position < 20_001));
  });
});

test("TimeIndex.decode(): round-trips, and accepts mutated bytes only if they are a valid index", () => {
  const index = new TimeIndex(100);
  for (let entry = 1; entry <= 40; entry++) index.maybeAppend(1_700_000_000_000 + entry, 100 + entry * 3);
  const bytes = index.encode();
  assert.deepEqual(TimeIndex.decode(100, bytes, 221)!.encode(), bytes);
  assert.equal(TimeIndex.decode(100, bytes, 220), null);
  mutations(2, bytes, (mutated) => {
    const decoded = TimeIndex.decode(100, mutated, 221);
    if (decoded === null) return;
    assert.deepEqual(decoded.encode(), mutated);
    decoded.lookupBefore(1_700_000_000_020);
  });
});

test("decodeSlot(): rejects a slot of another log, position or format", () => {
  const point = { segmentBaseOffset: 5, position: 900, endOffset: 17, logStartOffset: 3, clean: true };
  const bytes = encodeSlot(point, 7, 1, IDENTITY);
  assert.deepEqual(decodeSlot(bytes, 1, IDENTITY), { sequence: 7, point });
  assert.equal(decodeSlot(bytes, 0, IDENTITY), null);
  assert.equal(decodeSlot(bytes, 1, IDENTITY.map((byte) => byte + 1)), null);
  mutations(3, bytes, (mutated) => {
    const decoded = decodeSlot(mutated, 1, IDENTITY);
    assert.ok(decoded === null || mutated.every((byte, at) => byte === bytes[at]));
  });
});

test("decodeLeaderEpochs(): round-trips, and accepts mutated bytes only with increasing epochs", () => {
  const starts = [{ epoch: 1, startOffset: 0 }, { epoch: 4, startOffset: 20 }, {
    epoch: 7,
    startOffset: 9_007_199_254_740_990,
  }];
  const bytes = encodeLeaderEpochs(new LeaderEpochs(starts));
  assert.deepEqual(decodeLeaderEpochs(bytes)!.starts, starts);
  assert.deepEqual(decodeLeaderEpochs(encodeLeaderEpochs(new LeaderEpochs()))!.starts, []);
  mutations(4, bytes, (mutated) => {
    const decoded = decodeLeaderEpochs(mutated);
    for (let at = 1; decoded !== null && at < decoded.starts.length; at++) {
      assert.ok(decoded.starts[at]!.epoch > decoded.starts[at - 1]!.epoch);
    }
  });
});

test("decodeProducerSnapshot(): round-trips and rejects any mutation", () => {
  const batch = (firstSequence: number, lastSequence: number, baseOffset: number, lastOffset: number) => (
    { firstSequence, lastSequence, baseOffset, lastOffset, timestamp: 1_700_000_000_000 }
  );
  const states = [
    { producerId: 7n, epoch: 2, batches: [batch(0, 0, 3, 3), batch(1, 3, 9, 11)] },
    { producerId: 9_223_372_036_854_775_807n, epoch: 32_767, batches: [batch(2_147_483_647, 1, 12, 14)] },
  ];
  const bytes = encodeProducerSnapshot(states);
  assert.equal(bytes.length, 10 + 3 * 46);
  assert.deepEqual(decodeProducerSnapshot(bytes, 15)?.states, states);
  assert.equal(decodeProducerSnapshot(bytes, 14), null, "the snapshot refers to a batch beyond the log end");
  assert.deepEqual(decodeProducerSnapshot(encodeProducerSnapshot([]), 0)?.states, []);
  mutations(8, bytes, (mutated) => {
    const decoded = decodeProducerSnapshot(mutated, 15)?.states ?? null;
    assert.ok(decoded === null || mutated.every((byte, at) => byte === bytes[at]));
  });
});

test("decodeProducerSnapshot(): reads Kafka's layout", () => {
  const hex = "0001" + "00000000" + "00000001" + "0000000000000005" + "0001" + "0000000a" + "0000000000000064" +
    "00000002" + "0000018bcfe56800" + "ffffffff" + "ffffffffffffffff";
  const bytes = Uint8Array.from(hex.match(/../g)!, (byte) => parseInt(byte, 16));
  assert.equal(decodeProducerSnapshot(bytes, 101), null, "the checksum is wrong");
  new DataView(bytes.buffer).setUint32(2, crc32c(bytes, 6));
  const batch = {
    firstSequence: 8,
    lastSequence: 10,
    baseOffset: 98,
    lastOffset: 100,
    timestamp: 1_700_000_000_000,
  };
  assert.deepEqual(decodeProducerSnapshot(bytes, 101)?.states, [{ producerId: 5n, epoch: 1, batches: [batch] }]);
});

test("parseSnapshotFileName(): accepts only 20 digits followed by .snapshot", () => {
  assert.equal(snapshotFileName(42), "00000000000000000042.snapshot");
  assert.equal(parseSnapshotFileName("00000000000000000042.snapshot"), 42);
  for (const name of ["42.snapshot", "00000000000000000042.log", "99999999999999999999.snapshot"]) {
    assert.equal(parseSnapshotFileName(name), null, name);
  }
});

test("LeaderEpochs: keeps the epoch history across trims and truncations", () => {
  const epochs = new LeaderEpochs([{ epoch: 1, startOffset: 0 }, { epoch: 3, startOffset: 10 }, {
    epoch: 4,
    startOffset: 20,
  }]);
  assert.equal(epochs.trimBefore(12), true);
  assert.deepEqual(epochs.starts, [{ epoch: 3, startOffset: 11 }, { epoch: 4, startOffset: 20 }]);
  assert.equal(epochs.trimBefore(12), false);
  assert.equal(epochs.truncateFrom(20), true);
  assert.equal(epochs.latest, 3);
  // The epoch of the record before the log start is still known.
  assert.equal(epochs.truncateFrom(12), false);
  assert.equal(epochs.latest, 3);
  assert.throws(() => epochs.assign(2, 30), /epoch 2/);
});

test("LeaderEpochs: keeps the voter sets across trims, truncations and encoding", () => {
  const voter = (node: number, incarnation = 0) => ({ node, incarnation });
  const sets = [[voter(1)], [voter(1), voter(2)], [voter(2), voter(3, Number.MAX_SAFE_INTEGER)]];
  const epochs = LeaderEpochs.before({ startOffset: 4, epoch: 2, voters: sets[0]! });
  for (const [at, voters] of sets.slice(1).entries()) {
    const batch = buildVotersBatch(voters, 1);
    batch.stamp(10 + 5 * at, 3);
    epochs.append(batch);
    // Recovery can see the same batch twice.
    epochs.recordVoters(batch);
  }
  const all = [4, 11, 16].map((endOffset, at) => ({ endOffset, voters: sets[at] }));
  assert.deepEqual(epochs.voterSets, all);
  const bytes = encodeLeaderEpochs(epochs);
  assert.deepEqual(decodeLeaderEpochs(bytes), epochs);
  mutations(5, bytes, (mutated) => void decodeLeaderEpochs(mutated));
  assert.deepEqual(epochs.below(15).voterSets, all.slice(0, 2));
  epochs.trimBefore(10);
  assert.deepEqual(epochs.voterSets, all);
  epochs.trimBefore(12);
  assert.deepEqual(epochs.voterSets, all.slice(1), "the set in effect at the log start offset is retained");
  epochs.truncateFrom(15);
  assert.deepEqual(epochs.voterSets, all.slice(1, 2));
});

test("scanSegment(): on mutated bytes, returns only valid contiguous batches and stops inside the file", async () => {
  const batches = [0, 1, 2, 3].map((seed) => batchOf(seed, { records: 2 }));
  for (const [at, batch] of batches.entries()) batch.stamp(at * 2, 0);
  const bytes = Uint8Array.from(batches.flatMap((batch) => [...batch.bytes]));
  const random = new SeededRandom(5);
  const disk = memoryDisk();
  const file = await disk.open("/segment", "write");
  for (let count = 0; count < MUTATIONS; count++) {
    const mutated = random.mutate(bytes);
    await file.truncate(0);
    await file.writeAt(0, [mutated]);
    let next = 0;
    const options = { from: 0, to: mutated.length, expectedOffset: 0, epochMin: -1, contiguous: true, chunkBytes: 100 };
    const end = await scanSegment(file, options, (batch, position) => {
      assert.ok(batch.baseOffset === next && position + batch.sizeBytes <= mutated.length && batch.hasValidCrc());
      next = batch.endOffset;
      return null;
    });
    assert.ok(end.position <= mutated.length && (end.error !== null || end.position === mutated.length));
  }
  await file.close();
});

test("loadPartitionMetadata(): returns a topic id or null for any input", async () => {
  const disk = new FaultyDisk();
  await disk.createDirectory("/a");
  await storePartitionMetadata(disk, "/a", "AAAAAAAAAAAAAAAAAAAAAQ");
  assert.equal(await loadPartitionMetadata(disk, "/a"), "AAAAAAAAAAAAAAAAAAAAAQ");
  const path = "/a/partition.metadata";
  const bytes = disk.bytesOf(path).slice();
  const random = new SeededRandom(6);
  for (let count = 0; count < MUTATIONS / 10; count++) {
    disk.put(path, random.mutate(bytes));
    const topicId = await loadPartitionMetadata(disk, "/a");
    assert.ok(topicId === null || topicId.length === 22);
  }
});

test("openDataDirectory(): reads its identity back, and fails only with storage_error on a corrupt file", async () => {
  const disk = new FaultyDisk();
  const rng = new SeededRandom(7);
  const random = { fill: (into: Uint8Array) => into.set(rng.bytes(into.length)), uint32: () => rng.uint32() };
  const created = await openDataDirectory(disk, random, "/data", 1);
  await storeIdentity(disk, "/data", created);
  await created.lock.release();
  const bytes = disk.bytesOf("/data/meta.properties").slice();
  for (let count = 0; count < MUTATIONS / 10; count++) {
    disk.put("/data/meta.properties", rng.mutate(bytes));
    try {
      await (await openDataDirectory(disk, random, "/data", 1)).lock.release();
    } catch (thrown) {
      assert.ok(thrown instanceof SentinelError && thrown.code === "storage_error", String(thrown));
    }
  }
  disk.put("/data/meta.properties", bytes);
  const again = await openDataDirectory(disk, random, "/data", 1);
  assert.deepEqual([again.isNew, again.clusterId, again.directoryId], [
    false,
    created.clusterId,
    created.directoryId,
  ]);
});

test("openNodeDirectory(): keeps the directory id before the node joins a cluster, and the cluster identity afterwards", async () => {
  const disk = new FaultyDisk();
  const rng = new SeededRandom(8);
  const random = { fill: (into: Uint8Array) => into.set(rng.bytes(into.length)), uint32: () => rng.uint32() };
  const reopen = async () => {
    const opened = await openNodeDirectory(disk, random, "/data");
    await opened.lock.release();
    return opened;
  };
  const { directoryId, identity: none } = await reopen();
  assert.deepEqual([none, (await reopen()).directoryId], [null, directoryId]);
  const other = randomUuid(random.fill);
  const founders = [
    { id: 1, address: { host: "::1", port: 9094 }, directoryId: other },
    { id: 2, address: { host: "n2", port: 9194 }, directoryId },
  ];
  const identity = { clusterId: randomUuid(random.fill), nodeId: 2, directoryId, founders, hasJoined: true as const };
  await storeMembership(disk, "/data", identity);
  const member = await reopen();
  assert.deepEqual([member.identity, member.isNew], [identity, true]);
  await storeIdentity(disk, "/data", identity);
  const used = await reopen();
  assert.deepEqual([used.identity, used.isNew], [identity, false]);
  await assert.rejects(openDataDirectory(disk, random, "/data", 2), /belongs to node 2 of cluster .* --cluster/);
  const bytes = disk.bytesOf("/data/meta.properties").slice();
  for (let count = 0; count < MUTATIONS / 10; count++) {
    disk.put("/data/meta.properties", rng.mutate(bytes));
    try {
      // Corruption must never mark the directory as empty, because its contents would then be deleted.
      assert.equal((await reopen()).isNew, false);
    } catch (thrown) {
      assert.ok(thrown instanceof SentinelError && thrown.code === "storage_error", String(thrown));
    }
  }
});

test("data directory: an unused node directory can become standalone, and a node detects a standalone directory", async () => {
  const disk = new FaultyDisk();
  const rng = new SeededRandom(9);
  const random = { fill: (into: Uint8Array) => into.set(rng.bytes(into.length)), uint32: () => rng.uint32() };
  const unused = await openNodeDirectory(disk, random, "/data");
  await unused.lock.release();
  const standalone = await openDataDirectory(disk, random, "/data", 1);
  assert.deepEqual([standalone.isNew, standalone.directoryId], [true, unused.directoryId]);
  await storeIdentity(disk, "/data", standalone);
  await standalone.lock.release();
  const node = await openNodeDirectory(disk, random, "/data");
  assert.deepEqual([node.isNew, node.identity, node.standalone?.clusterId], [false, null, standalone.clusterId]);
});

test("openDataDirectory(): rejects a non-empty directory without meta.properties", async () => {
  const disk = new FaultyDisk();
  await disk.createDirectory("/data/photos");
  const random = { fill: () => {}, uint32: () => 0 };
  await assert.rejects(openDataDirectory(disk, random, "/data", 1), /contains photos/);
});

test("parseSegmentFileName(): accepts only 20 digits followed by a known suffix", () => {
  assert.equal(segmentFileName(42, "log"), "00000000000000000042.log");
  assert.deepEqual(parseSegmentFileName("00000000000000000042.timeindex"), { baseOffset: 42, kind: "timeindex" });
  for (
    const name of [
      "42.log",
      "0000000000000000004x.log",
      "00000000000000000042.log.tmp",
      "00000000000000000042.snapshot",
      "99999999999999999999.log",
    ]
  ) {
    assert.equal(parseSegmentFileName(name), null, name);
  }
});
