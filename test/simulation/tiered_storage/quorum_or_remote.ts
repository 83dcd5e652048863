/** Inspects the simulated disks and the object store directly, bypassing the brokers. */
import type { SimulatedStore } from "../../../adapters/simulation/object_store.ts";
import type { Volume } from "../../../adapters/simulation/volume.ts";
import {
  decodeDocument,
  folderOf,
  MANIFEST,
  MANIFEST_NAME,
  type UploadedSegment,
} from "../../../src/tiered_storage/manifests.ts";
import { readRecords } from "../../../src/records/read_records.ts";
import { isBatchParseError, parseRecordBatch } from "../../../src/records/record_batch.ts";
import { decodeSlot, RECOVERY_POINT_FILE } from "../../../src/storage/recovery_point.ts";
import {
  decodeCheckpoint,
  JOURNAL_CHECKPOINT_FILE,
  JOURNAL_FILE,
  type JournalEntry,
  scanRing,
} from "../../../src/storage/segments/journal_format.ts";
import type { PartitionHistory } from "../cluster/history.ts";
import { DATA_PATH } from "../hosts/host.ts";
import { Violation } from "../observation.ts";

/** The position of the row in a slot of a slot file. */
const SLOT_ROW_AT = 12;
const decoder = new TextDecoder();
const recordsOfObjects = new WeakMap<Uint8Array, readonly string[]>();

/**
 * Checks that every record that a client knows to be committed is either synced on `majority` disks or stored in an
 * object listed in the manifest. Returns whether any record exists only in the object store.
 */
export function checkQuorumOrRemote(
  partition: PartitionHistory,
  volumes: readonly Volume[],
  majority: number,
  store: SimulatedStore,
): boolean {
  const disks = volumes.map((volume) => new Set(recordsOnDisk(volume, partition)));
  const uploaded = new Set(
    segmentsIn(store, partition).flatMap(({ name }) => {
      const { bytes } = store.objects.get(`${folderOf(partition.topicId, partition.partition)}${name}.log`) ?? {};
      if (bytes === undefined) {
        throw new Violation("I18", `${partition.name}: the manifest lists ${name}, which is missing`);
      }
      if (!recordsOfObjects.has(bytes)) {
        recordsOfObjects.set(bytes, recordsIn(bytes));
      }
      return recordsOfObjects.get(bytes)!;
    }),
  );
  let isRemoteOnly = false;
  for (const [offset, value] of partition.records) {
    const record = `${offset} ${value}`;
    const copies = disks.filter((disk) => disk.has(record)).length;
    if (copies < majority && !uploaded.has(record)) {
      throw new Violation(
        "I18",
        `${partition.name}: offset ${offset} is on ${copies} disks and not in the object store`,
      );
    }
    isRemoteOnly ||= copies === 0;
  }
  return isRemoteOnly;
}

export function segmentsIn(store: SimulatedStore, { name, topicId, partition }: PartitionHistory): UploadedSegment[] {
  const object = store.objects.get(folderOf(topicId, partition) + MANIFEST_NAME);
  const manifest = object && decodeDocument(MANIFEST, object.bytes);
  if (typeof manifest === "string") throw new Violation("I18", `${name}: the manifest cannot be read: ${manifest}`);
  return manifest?.segments ?? [];
}

function recordsOnDisk(volume: Volume, { name }: PartitionHistory): string[] {
  const directory = volume.find(`${DATA_PATH}/${name}`);
  if (directory?.kind !== "directory") return [];
  const journaled = journalEntriesOf(volume, name);
  return [...directory.entries].flatMap(([file, node]) => {
    if (node.kind !== "file" || !file.endsWith(".log")) return [];
    const entries = journaled.filter(({ baseOffset }) => baseOffset === parseInt(file, 10));
    const content = entries.length === 0 ? node.durable : node.durable.copy();
    for (const { position, bytes } of entries) content.write(position, bytes);
    return recordsIn(content.view());
  });
}

/** Returns the synced journal entries that have the generation of the log's synced recovery point. */
function journalEntriesOf(volume: Volume, name: string): JournalEntry[] {
  const [ring, slots, points] = [JOURNAL_FILE, JOURNAL_CHECKPOINT_FILE, `${name}/${RECOVERY_POINT_FILE}`].map(
    (path) => {
      const node = volume.find(`${DATA_PATH}/${path}`);
      return node?.kind === "file" ? node.durable.view() : new Uint8Array(0);
    },
  ) as [Uint8Array, Uint8Array, Uint8Array];
  // A power loss may have torn one copy of the checkpoint. A torn copy matches no group.
  const entries = [0, slots.length / 2].map((at) => decodeCheckpoint(slots.subarray(at + SLOT_ROW_AT)))
    .filter(({ isOpen, tail, ringBytes }) => isOpen && Number.isSafeInteger(tail + ringBytes) && tail >= 0)
    .flatMap((checkpoint) => scanRing(ring, checkpoint, JOURNAL_FILE).entries);
  return entries.filter((entry) => {
    if (entry.name !== name) return false;
    const [newest] = [0, 1].flatMap((at) =>
      decodeSlot(points.subarray(at * 4_096, at * 4_096 + 64), at, entry.identity) ?? []
    )
      .sort((one, other) => other.sequence - one.sequence);
    return newest !== undefined && entry.generation === (newest.point.generation ?? 0);
  });
}

/** Returns `<offset> <value>` for each record before the first invalid batch. */
function recordsIn(bytes: Uint8Array): string[] {
  const found: string[] = [];
  for (let position = 0;;) {
    const batch = parseRecordBatch(bytes, position, { verifyCrc: true, batchBytesMax: bytes.length });
    if (isBatchParseError(batch)) return found;
    const records = batch.isControl ? [] : readRecords(batch);
    if (Array.isArray(records)) {
      found.push(...records.map(({ offset, value }) => `${offset} ${decoder.decode(value!)}`));
    }
    position += batch.sizeBytes;
  }
}
