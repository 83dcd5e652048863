/**
 * A file of small rows that are overwritten in place, so that an update needs no free disk space. The second half of
 * the file is a copy of the first, and one half is synced before the other is written. If one copy is torn, corrupt or
 * stale, the other is used.
 *
 * Layout of a slot, 256 bytes (big-endian), 16 per page:
 *
 *   0  crc u32        CRC-32C over the file's identity, the number of slots, the slot number and bytes 4 … 255, which
 *                     detects a slot from another file or position, and a truncated file
 *   4  sequence i64   the copy with the larger value is current
 *  12  row            padded with zeros
 *
 * The file is replaced atomically when it must grow, and after a failed write or sync, which leaves its contents
 * unknown.
 */
import { assert } from "../base/assert.ts";
import { isPlatformError, PlatformError } from "../base/errors.ts";
import { LIMITS } from "../base/limits.ts";
import { crc32c } from "../bytes/crc32c.ts";
import type { Disk } from "../platform/disk.ts";
import { Mutex } from "../base/async.ts";
import { readSmallFile, replaceFile } from "./file_io.ts";

const SLOT_BYTES = 256;
const ROW_AT = 12;
const PAGE_BYTES = 4096;
const PAGE_SLOTS = PAGE_BYTES / SLOT_BYTES;

export interface SlotFileLocation {
  readonly disk: Disk;
  readonly directory: string;
  readonly name: string;
  /** Included in every checksum, to detect a file that belongs elsewhere. */
  readonly identity: Uint8Array;
}

interface Slot {
  readonly sequence: number;
  readonly row: Uint8Array;
}

const EMPTY: Slot = { sequence: 0, row: new Uint8Array(0) };

export class SlotFile {
  readonly #location: SlotFileLocation;
  readonly #path: string;
  readonly #slots: Slot[] = [];
  /** The number of slots in the file on disk, or 0 if it must be replaced before it can be updated in place. */
  #storedSlots = 0;
  /** For each copy, the pages that differ from memory. */
  readonly #stalePages = [new Set<number>(), new Set<number>()] as const;
  readonly #mutex = new Mutex();
  /** The queued write that has not started yet. It includes every earlier `set`. */
  #next: Promise<void> | null = null;
  #isClosed = false;

  /** Creates an empty slot file in memory. The first store replaces any file on disk. */
  constructor(location: SlotFileLocation) {
    this.#location = location;
    this.#path = `${location.directory}/${location.name}`;
  }

  /**
   * Returns null if the file is missing or both copies of a slot are corrupt. Does not write: `store` repairs bad
   * copies.
   */
  static async read(location: SlotFileLocation): Promise<SlotFile | null> {
    const file = new SlotFile(location);
    const bytes = await readSmallFile(location.disk, file.#path, LIMITS.slotFileBytesMax);
    if (bytes === null || bytes.length === 0 || bytes.length % (2 * PAGE_BYTES) !== 0) return null;
    const count = file.#storedSlots = bytes.length / SLOT_BYTES / 2;
    for (let slot = 0; slot < count; slot++) {
      const copies = [slot, count + slot].map((at) => bytes.subarray(at * SLOT_BYTES, (at + 1) * SLOT_BYTES));
      const sequences = copies.map((copy) => {
        const view = new DataView(copy.buffer, copy.byteOffset);
        return view.getUint32(0) === file.#crcOf(copy, slot, count) ? Number(view.getBigInt64(4)) : -1;
      });
      const sequence = Math.max(...sequences);
      if (sequence < 0) return null;
      file.#slots.push({ sequence, row: copies[sequences.indexOf(sequence)]!.subarray(ROW_AT) });
      for (const [copy, stale] of file.#stalePages.entries()) if (sequences[copy] !== sequence) stale.add(pageOf(slot));
    }
    return file;
  }

  /** The rows, indexed by slot. A row that was never set is all zeros. */
  get rows(): Uint8Array[] {
    return this.#slots.map(({ row }) => row);
  }

  /** Whether the file differs from memory. */
  get isStale(): boolean {
    return this.#stalePages.some((pages) => pages.size > 0);
  }

  /** Sets a row of at most 244 bytes in memory. `store` persists it. */
  set(slot: number, row: Uint8Array): void {
    assert(row.length <= SLOT_BYTES - ROW_AT, () => `a row of ${row.length} bytes does not fit into a slot`);
    this.#slots[slot] = { sequence: (this.#slots[slot]?.sequence ?? 0) + 1, row };
    for (const pages of this.#stalePages) pages.add(pageOf(slot));
  }

  /**
   * Makes the slots up to `slotMax` durable. Concurrent callers share syncs. A full disk fails only the callers that
   * need the file to grow. Rejects with a `PlatformError`.
   */
  async store(slotMax: number): Promise<void> {
    if (this.#isClosed) throw new PlatformError("closed", "write", this.#path);
    if (slotMax >= this.#storedSlots) {
      return await this.#mutex.run(() => slotMax >= this.#storedSlots ? this.#replace() : this.#overwrite());
    }
    await (this.#next ??= this.#mutex.run(() => {
      this.#next = null;
      return this.#storedSlots === 0 ? this.#replace() : this.#overwrite();
    }));
  }

  /** Waits for pending writes and rejects later ones. */
  async close(): Promise<void> {
    this.#isClosed = true;
    await this.#mutex.run(async () => {});
  }

  async #overwrite(): Promise<void> {
    if (!this.isStale) return;
    const count = this.#storedSlots;
    const file = await this.#location.disk.open(this.#path, "write");
    const copies = this.#stalePages.map((stale, copy) => {
      const firstSlots = [...stale].map((page) => page * PAGE_SLOTS).filter((slot) => slot < count);
      stale.clear();
      return firstSlots.map((slot) => ({ at: copy * count + slot, bytes: this.#encode(slot, PAGE_SLOTS, count) }));
    });
    try {
      for (const pages of copies) {
        for (const { at, bytes } of pages) await file.writeAt(at * SLOT_BYTES, [bytes]);
        await file.sync();
      }
    } catch (thrown) {
      this.#storedSlots = 0;
      throw thrown;
    } finally {
      await file.close();
    }
  }

  async #replace(): Promise<void> {
    const { disk, directory, name } = this.#location;
    let count = PAGE_SLOTS;
    while (count < this.#slots.length) count *= 2;
    const written = [...this.#slots];
    const bytes = new Uint8Array(2 * count * SLOT_BYTES);
    bytes.set(this.#encode(0, count, count));
    bytes.copyWithin(count * SLOT_BYTES, 0);
    const before = this.#storedSlots;
    this.#storedSlots = 0;
    try {
      await replaceFile(disk, directory, name, bytes);
    } catch (thrown) {
      const status = isPlatformError(thrown, "no_space") ? await disk.status(this.#path) : null;
      // The old file is still intact.
      if (status?.sizeBytes === 2 * before * SLOT_BYTES) this.#storedSlots = before;
      throw thrown;
    }
    this.#storedSlots = count;
    for (const stale of this.#stalePages) {
      stale.clear();
      for (const [at, slot] of this.#slots.entries()) if (slot !== written[at]) stale.add(pageOf(at));
    }
  }

  /** Encodes `length` slots from `first` on, for a file with `count` slots. */
  #encode(first: number, length: number, count: number): Uint8Array {
    const bytes = new Uint8Array(length * SLOT_BYTES);
    const view = new DataView(bytes.buffer);
    for (let slot = first, at = 0; at < bytes.length; slot++, at += SLOT_BYTES) {
      const { sequence, row } = this.#slots[slot] ?? EMPTY;
      view.setBigInt64(at + 4, BigInt(sequence));
      bytes.set(row, at + ROW_AT);
      view.setUint32(at, this.#crcOf(bytes.subarray(at), slot, count));
    }
    return bytes;
  }

  #crcOf(bytes: Uint8Array, slot: number, count: number): number {
    // `count` is a power of two and `slot < count`, so their sum identifies both.
    return crc32c(bytes, 4, SLOT_BYTES, (crc32c(this.#location.identity) ^ (count + slot)) >>> 0);
  }
}

function pageOf(slot: number): number {
  return Math.floor(slot / PAGE_SLOTS);
}
