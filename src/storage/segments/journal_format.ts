/**
 * The files of the journal (`journal.ts`), and how they are read after a crash.
 *
 * `journal` is a ring. An *address* counts the bytes written since the ring was created, and address `a` is stored at
 * position `a % ringBytes`. The ring holds *groups*. A group is the unit of one write and one sync, and starts at a
 * 4 KiB block, so that a torn write cannot corrupt an earlier group. Layout of a group (big-endian):
 *
 *   0  crc u32        CRC-32C over bytes 4 … `length`, seeded with the ring's random salt, which clients do not know,
 *                     so that a record cannot imitate a group
 *   4  length u32     including this header
 *   8  address i64    distinguishes the group from one of an earlier lap
 *  16  entries
 *
 * Each write ends with an *end marker*: a group without entries, which the next group overwrites. Without it, a corrupt
 * last group would look like the end of the journal. The file grows, and is synced, before a group is written to the new
 * part, so a file that ends before its end marker was truncated. Layout of an entry:
 *
 *   name              u16 length, then the name of the log's directory
 *   identity          20 bytes: the topic id and the partition
 *   generation u32    see `RecoveryPoint.generation`
 *   baseOffset i64    of the segment
 *   position u32      in the segment
 *   bytes             u32 length, then record batches
 *
 * `journal-checkpoint` is a slot file with one row:
 *
 *   isOpen u8         0 once no entry is needed any more
 *   salt u32
 *   ringBytes u32
 *   tail i64          the address of the oldest group that is needed
 */
import type { SentinelError } from "../../base/errors.ts";
import type { Offset } from "../../base/ids.ts";
import { ByteReader } from "../../bytes/byte_reader.ts";
import { ByteWriter } from "../../bytes/byte_writer.ts";
import { crc32c } from "../../bytes/crc32c.ts";
import { utf8Bytes } from "../../bytes/utf8.ts";
import type { Disk } from "../../platform/disk.ts";
import { corruption } from "../corruption.ts";
import { readSmallFile } from "../file_io.ts";
import { SlotFile, type SlotFileLocation } from "../slot_file.ts";

export const JOURNAL_FILE = "journal";
export const JOURNAL_CHECKPOINT_FILE = "journal-checkpoint";
export const BLOCK_BYTES = 4096;
export const GROUP_HEADER_BYTES = 16;
const IDENTITY_BYTES = 20;
/** The fields between the identity and the batches. */
const ENTRY_FIELDS_BYTES = 20;

/** The data directory that a journal belongs to. */
export interface JournalLocation {
  readonly disk: Disk;
  readonly path: string;
  readonly directoryId: string;
}

export interface JournalCheckpoint {
  readonly isOpen: boolean;
  readonly salt: number;
  readonly ringBytes: number;
  readonly tail: number;
}

/** Where a write went within a log. */
export interface WritePlace {
  readonly generation: number;
  readonly baseOffset: Offset;
  readonly position: number;
}

export interface JournalEntry extends WritePlace {
  readonly name: string;
  readonly identity: Uint8Array;
  readonly bytes: Uint8Array;
  /** The position of the entry's group in the journal file. */
  readonly groupPosition: number;
}

export interface JournalContents {
  /** The entries of all valid groups, oldest first. */
  readonly entries: readonly JournalEntry[];
  /** The position of an invalid last group, or null. It is either a torn write or corrupt, and may have been synced. */
  readonly tornPosition: number | null;
  /** Set if entries that were certainly synced cannot be read. */
  readonly corruption: SentinelError | null;
}

export function checkpointLocationOf({ disk, path, directoryId }: JournalLocation): SlotFileLocation {
  const identity = new TextEncoder().encode(`${JOURNAL_FILE} ${directoryId}`);
  return { disk, directory: path, name: JOURNAL_CHECKPOINT_FILE, identity };
}

export function encodeCheckpoint({ isOpen, salt, ringBytes, tail }: JournalCheckpoint): Uint8Array {
  const writer = new ByteWriter(17);
  writer.uint8(isOpen ? 1 : 0);
  writer.uint32(salt);
  writer.uint32(ringBytes);
  writer.int64(tail);
  return writer.written;
}

export function decodeCheckpoint(row: Uint8Array): JournalCheckpoint {
  const reader = new ByteReader(row);
  return { isOpen: reader.uint8() === 1, salt: reader.uint32(), ringBytes: reader.uint32(), tail: reader.int64() };
}

export function roundUpToBlock(bytes: number): number {
  return Math.ceil(bytes / BLOCK_BYTES) * BLOCK_BYTES;
}

/** Encodes the fields that all entries of a log share. */
export function entryPrefixOf(name: string, identity: Uint8Array): Uint8Array {
  const writer = new ByteWriter(64);
  writer.uint16(utf8Bytes(name));
  writer.text(name);
  writer.bytes(identity);
  return writer.copy();
}

export function entryBytesOf(prefix: Uint8Array, batchBytes: number): number {
  return prefix.length + ENTRY_FIELDS_BYTES + batchBytes;
}

/** Writes an entry at `at`. `into` must be large enough, and `view` must cover the same memory. */
export function writeEntry(
  { into, view, at }: { readonly into: Uint8Array; readonly view: DataView; readonly at: number },
  prefix: Uint8Array,
  place: WritePlace,
  slices: readonly Uint8Array[],
): void {
  into.set(prefix, at);
  const fieldsAt = at + prefix.length;
  let end = fieldsAt + ENTRY_FIELDS_BYTES;
  for (const slice of slices) {
    into.set(slice, end);
    end += slice.length;
  }
  view.setUint32(fieldsAt, place.generation);
  view.setBigInt64(fieldsAt + 4, BigInt(place.baseOffset));
  view.setUint32(fieldsAt + 12, place.position);
  view.setUint32(fieldsAt + 16, end - fieldsAt - ENTRY_FIELDS_BYTES);
}

/** Fills in the header of a group, which is all of `group`. */
export function sealGroup(group: Uint8Array, address: number, salt: number): void {
  const view = new DataView(group.buffer, group.byteOffset);
  view.setUint32(4, group.length);
  view.setBigInt64(8, BigInt(address));
  view.setUint32(0, crc32c(group, 4, group.length, salt));
}

/** Reads the journal of a data directory that must have one; see `hasJournal`. Modifies nothing. */
export async function readJournal(location: JournalLocation): Promise<JournalContents> {
  const { disk, path } = location;
  const unreadable = (name: string): JournalContents => ({
    entries: [],
    tornPosition: null,
    corruption: corruption(`${path}/${name}`, 0, "the file is missing or corrupt"),
  });
  const checkpointFile = await SlotFile.read(checkpointLocationOf(location));
  if (checkpointFile === null) return unreadable(JOURNAL_CHECKPOINT_FILE);
  const checkpoint = decodeCheckpoint(checkpointFile.rows[0]!);
  if (!checkpoint.isOpen) return { entries: [], tornPosition: null, corruption: null };
  const ring = await readSmallFile(disk, `${path}/${JOURNAL_FILE}`, checkpoint.ringBytes);
  return ring === null ? unreadable(JOURNAL_FILE) : scanRing(ring, checkpoint, `${path}/${JOURNAL_FILE}`);
}

/**
 * Scans one lap from the tail. A group is written only after the previous one was synced, so anything but a group before
 * a later valid group is corruption.
 */
export function scanRing(ring: Uint8Array, checkpoint: JournalCheckpoint, path: string): JournalContents {
  const { tail, ringBytes } = checkpoint;
  const entries: JournalEntry[] = [];
  let end: { readonly address: number; readonly position: number; readonly isMarked: boolean } | null = null;
  let corrupt: SentinelError | null = null;
  for (let address = tail; address < tail + ringBytes;) {
    const group = groupAt(ring, address, checkpoint);
    const position = address % ringBytes;
    if (group === null || group.length === GROUP_HEADER_BYTES) {
      end ??= { address, position, isMarked: group !== null };
      address += BLOCK_BYTES;
      continue;
    }
    if (end !== null) corrupt ??= corruption(path, end.position, `invalid group before the valid one at ${position}`);
    end = null;
    readEntries(group, position, entries);
    address += roundUpToBlock(group.length);
  }
  let tornPosition = end?.isMarked === false ? end.position : null;
  if (end?.isMarked === false && isTruncatedAt(ring, end.address, ringBytes)) {
    corrupt ??= corruption(path, ring.length, "the file is truncated");
    tornPosition = null;
  }
  return { entries, tornPosition, corruption: corrupt };
}

/** Whether the file is too short for the invalid group or end marker at `address`, which no torn write can cause. */
function isTruncatedAt(ring: Uint8Array, address: number, ringBytes: number): boolean {
  if (ring.length >= ringBytes) return false;
  if (address + BLOCK_BYTES > ring.length) return true;
  const view = new DataView(ring.buffer, ring.byteOffset + address);
  const length = view.getUint32(4);
  return view.getBigInt64(8) === BigInt(address) && length <= ringBytes && address + length > ring.length;
}

/** Returns the group with this address, or null if there is no valid one. */
function groupAt(ring: Uint8Array, address: number, { ringBytes, salt }: JournalCheckpoint): Uint8Array | null {
  const position = address % ringBytes;
  if (position + GROUP_HEADER_BYTES > ring.length) return null;
  const view = new DataView(ring.buffer, ring.byteOffset + position);
  const length = view.getUint32(4);
  if (view.getBigInt64(8) !== BigInt(address) || length < GROUP_HEADER_BYTES || length > ringBytes) return null;
  let group = ring.subarray(position, position + length);
  if (group.length < length) {
    // The group continues at the start of the ring.
    const joined = new Uint8Array(length);
    joined.set(group);
    joined.set(ring.subarray(0, length - group.length), group.length);
    group = joined;
  }
  return view.getUint32(0) === crc32c(group, 4, length, salt) ? group : null;
}

function readEntries(group: Uint8Array, groupPosition: number, entries: JournalEntry[]): void {
  const reader = new ByteReader(group, GROUP_HEADER_BYTES);
  while (reader.left > 0) {
    entries.push({
      name: reader.text(reader.uint16()),
      identity: reader.take(IDENTITY_BYTES),
      generation: reader.uint32(),
      baseOffset: reader.int64(),
      position: reader.uint32(),
      bytes: reader.take(reader.uint32()),
      groupPosition,
    });
  }
}
