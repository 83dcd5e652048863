/** Verifies that the decoders of log and data directory metadata files accept only valid encodings. */
import assert from "node:assert/strict";
import { openDataDirectory, storeIdentity } from "../../../src/storage/data_directory.ts";
import {
  decodeCompactionCheckpoint,
  encodeCompactionCheckpoint,
} from "../../../src/storage/segments/compaction_checkpoint.ts";
import { decodeLeaderEpochs, encodeLeaderEpochs, LeaderEpochs } from "../../../src/storage/leader_epochs.ts";
import { OffsetIndex } from "../../../src/storage/segments/offset_index.ts";
import { decodeSlot, encodeSlot } from "../../../src/storage/recovery_point.ts";
import { decodeProducerSnapshot, encodeProducerSnapshot } from "../../../src/storage/producer_snapshot.ts";
import { parseSegmentFileName, segmentFileName } from "../../../src/storage/segments/segment_file_name.ts";
import { TimeIndex } from "../../../src/storage/segments/time_index.ts";
import { loadPartitionMetadata, storePartitionMetadata } from "../../../src/storage/partition_metadata.ts";
import { SeededRandom } from "../../seeded_random.ts";
import { FaultyDisk } from "../../storage/faulty_disk.ts";
import { IDENTITY } from "../../storage/log_fixture.ts";
import type { FuzzTarget } from "../fuzz_target.ts";
import { mutate } from "../mutation.ts";
import { allowRejection } from "./documented_errors.ts";

const SEGMENT_BYTES = 20_001;
const BASE = 100;
const END = 221;

function sameBytes(left: Uint8Array, right: Uint8Array): boolean {
  return left.length === right.length && left.every((byte, at) => byte === right[at]);
}

function indexBytes(): readonly [Uint8Array, Uint8Array] {
  const offsets = new OffsetIndex(BASE);
  const times = new TimeIndex(BASE);
  for (let entry = 1; entry <= 20; entry++) {
    offsets.append(BASE + entry * 3, entry * 500);
    times.maybeAppend(1_700_000_000_000 + entry, BASE + entry * 3);
  }
  return [offsets.encode(), times.encode()];
}

function checkOffsetIndex(bytes: Uint8Array): void {
  const decoded = OffsetIndex.decode(BASE, bytes, SEGMENT_BYTES);
  if (decoded === null) return;
  assert.ok(sameBytes(decoded.encode(), bytes));
  const found = decoded.lookup(150);
  assert.ok(found === null || (found.lastOffset <= 150 && found.position < SEGMENT_BYTES));
}

function checkTimeIndex(bytes: Uint8Array): void {
  const decoded = TimeIndex.decode(BASE, bytes, END);
  if (decoded === null) return;
  assert.ok(sameBytes(decoded.encode(), bytes));
  const found = decoded.lookupBefore(1_700_000_000_010);
  assert.ok(found === null || (found.timestamp < 1_700_000_000_010 && found.lastOffset < END));
}

function checkSlot(bytes: Uint8Array, original: Uint8Array): void {
  const decoded = decodeSlot(bytes, 1, IDENTITY);
  assert.ok(decoded === null || sameBytes(bytes, original), "A mutated slot was accepted");
}

function checkEpochs(bytes: Uint8Array): void {
  const starts = decodeLeaderEpochs(bytes)?.starts;
  if (starts === undefined) return;
  for (let at = 1; at < starts.length; at++) {
    assert.ok(starts[at]!.epoch > starts[at - 1]!.epoch && starts[at]!.startOffset > starts[at - 1]!.startOffset);
  }
  assert.deepEqual(decodeLeaderEpochs(encodeLeaderEpochs(new LeaderEpochs(starts)))?.starts, starts);
}

function checkSnapshot(bytes: Uint8Array, original: Uint8Array): void {
  const states = decodeProducerSnapshot(bytes, END)?.states ?? null;
  assert.ok(states === null || sameBytes(bytes, original), "A mutated snapshot was accepted");
}

function checkCheckpoint(bytes: Uint8Array, original: Uint8Array): void {
  const decoded = decodeCompactionCheckpoint(bytes, IDENTITY);
  assert.ok(decoded === null || sameBytes(bytes, original), "A mutated checkpoint was accepted");
}

function checkName(bytes: Uint8Array): void {
  const name = new TextDecoder().decode(bytes);
  const parsed = parseSegmentFileName(name);
  if (parsed !== null) assert.equal(segmentFileName(parsed.baseOffset, parsed.kind), name);
}

/** The first byte of the input selects the format. */
export const logFiles: FuzzTarget = {
  name: "log_files",
  weight: 190,
  inputsPerSubject: 1_000_000,
  open: async () => {
    const [offsets, times] = indexBytes();
    const point = { segmentBaseOffset: 5, position: 900, endOffset: 17, logStartOffset: 3, clean: true };
    const slot = encodeSlot(point, 7, 1, IDENTITY);
    const epochs = encodeLeaderEpochs(new LeaderEpochs([{ epoch: 1, startOffset: 0 }, { epoch: 4, startOffset: 20 }]));
    const name = new TextEncoder().encode("00000000000000000042.timeindex");
    const batch = { firstSequence: 4, lastSequence: 6, baseOffset: BASE, lastOffset: BASE + 2, timestamp: 5 };
    const snapshot = encodeProducerSnapshot([{ producerId: 3n, epoch: 1, batches: [batch] }]);
    const compacted = { baseOffset: 0, endOffset: 42, sizeBytes: 900, batches: 7, checksum: 4_000_000_000 };
    const segments = [compacted, { ...compacted, baseOffset: 42, endOffset: 90 }];
    const checkpoint = encodeCompactionCheckpoint({ compactedOffset: 90, segments }, 5, IDENTITY);
    const formats: readonly (readonly [Uint8Array, (bytes: Uint8Array) => void])[] = [
      [offsets, checkOffsetIndex],
      [times, checkTimeIndex],
      [slot, (bytes) => checkSlot(bytes, slot)],
      [epochs, checkEpochs],
      [name, checkName],
      [snapshot, (bytes) => checkSnapshot(bytes, snapshot)],
      [checkpoint, (bytes) => checkCheckpoint(bytes, checkpoint)],
    ];
    return {
      generate(random) {
        const which = random.below(formats.length);
        const mutated = mutate(random, formats[which]![0]);
        const input = new Uint8Array(1 + mutated.length);
        input[0] = which;
        input.set(mutated, 1);
        return input;
      },
      check: (input) => formats[(input[0] ?? 0) % formats.length]![1](input.subarray(1)),
    };
  },
};

/** The first byte of the input selects `meta.properties` or `partition.metadata`. */
export const directoryFiles: FuzzTarget = {
  name: "directory_files",
  weight: 20,
  inputsPerSubject: 500,
  async open() {
    const disk = new FaultyDisk();
    const rng = new SeededRandom(7);
    const random = { fill: (into: Uint8Array) => into.set(rng.bytes(into.length)), uint32: () => rng.uint32() };
    const created = await openDataDirectory(disk, random, "/data", 1);
    await storeIdentity(disk, "/data", created);
    await created.lock.release();
    await disk.createDirectory("/a");
    await storePartitionMetadata(disk, "/a", "AAAAAAAAAAAAAAAAAAAAAQ");
    const paths = ["/data/meta.properties", "/a/partition.metadata"] as const;
    const originals = paths.map((path) => disk.bytesOf(path).slice());
    return {
      generate(inner) {
        const which = inner.below(2);
        return Uint8Array.from([which, ...mutate(inner, originals[which]!)]);
      },
      async check(input) {
        const which = (input[0] ?? 0) % 2;
        disk.put(paths[which]!, input.slice(1));
        if (which === 1) {
          const topicId = await loadPartitionMetadata(disk, "/a");
          assert.ok(topicId === null || topicId.length === 22);
          return;
        }
        const opened = openDataDirectory(disk, random, "/data", 1).then((directory) => directory.lock.release());
        await allowRejection(opened, ["storage_error"]);
      },
    };
  },
};
