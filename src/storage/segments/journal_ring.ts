/**
 * Writes the journal's ring with group commit: one group is in flight, and the entries that arrive meanwhile form the
 * next one. `journal_format.ts` specifies the files.
 */
import { PlatformError } from "../../base/errors.ts";
import { LIMITS } from "../../base/limits.ts";
import type { DiskFile } from "../../platform/disk.ts";
import type { SlotFile } from "../slot_file.ts";
import {
  BLOCK_BYTES,
  encodeCheckpoint,
  entryBytesOf,
  GROUP_HEADER_BYTES,
  JOURNAL_FILE,
  type JournalCheckpoint,
  type JournalLocation,
  roundUpToBlock,
  sealGroup,
  writeEntry,
  type WritePlace,
} from "./journal_format.ts";

export interface JournalGroup {
  readonly address: number;
  /** Resolves with true when the group is durable, and with false if the ring has failed. */
  readonly isDurable: Promise<boolean>;
}

/** The memory of one group. Two of them take turns. */
class GroupBuffer {
  into = new Uint8Array(2 * BLOCK_BYTES);
  view = new DataView(this.into.buffer);
  /** The end of the last entry. */
  at = GROUP_HEADER_BYTES;

  reserve(sizeBytes: number): void {
    if (sizeBytes <= this.into.length) return;
    const larger = new Uint8Array(2 * sizeBytes);
    larger.set(this.into.subarray(0, this.at));
    this.into = larger;
    this.view = new DataView(larger.buffer);
  }
}

export class JournalRing {
  /** The error after which nothing more is written, or null. */
  failure: PlatformError | null = null;
  readonly #file: DiskFile;
  readonly #checkpointFile: SlotFile;
  /** As stored in the file. The space before its tail can be overwritten. */
  #checkpoint: JournalCheckpoint;
  #fileBytes = 0;
  /** The address of the next group to be written. */
  #head = 0;
  /** The address below which all groups are durable. */
  #durableHead = 0;
  #filling = new GroupBuffer();
  #spare = new GroupBuffer();
  #next: (JournalGroup & { readonly resolve: (isDurable: boolean) => void }) | null = null;
  #writing: Promise<void> | null = null;

  private constructor(file: DiskFile, checkpointFile: SlotFile, checkpoint: JournalCheckpoint) {
    this.#file = file;
    this.#checkpointFile = checkpointFile;
    this.#checkpoint = checkpoint;
  }

  /** Durably creates an empty ring. No entry of a previous ring may be needed any more. */
  static async create(
    { disk, path }: JournalLocation,
    checkpointFile: SlotFile,
    { salt, ringBytes }: Pick<JournalCheckpoint, "salt" | "ringBytes">,
  ): Promise<JournalRing> {
    const file = await disk.open(`${path}/${JOURNAL_FILE}`, "write");
    const ring = new JournalRing(file, checkpointFile, { isOpen: true, salt, ringBytes, tail: 0 });
    try {
      // The end marker, and room for a first small group.
      const blocks = new Uint8Array(Math.min(ringBytes, 2 * BLOCK_BYTES));
      sealGroup(blocks.subarray(0, GROUP_HEADER_BYTES), 0, salt);
      await file.truncate(0);
      await file.writeAt(0, [blocks]);
      await file.sync();
      await disk.syncDirectory(path);
      ring.#fileBytes = blocks.length;
      await ring.#storeCheckpoint(ring.#checkpoint);
    } catch (thrown) {
      await file.close();
      throw thrown;
    }
    return ring;
  }

  /** The share of the ring that the groups from `address` on occupy, between 0 and 1. */
  usageFrom(address = this.#checkpoint.tail): number {
    return (this.#head - address) / this.#checkpoint.ringBytes;
  }

  /** Copies a write into the next group and returns that group. Returns null if it does not fit. */
  add(prefix: Uint8Array, place: WritePlace, slices: readonly Uint8Array[], batchBytes: number): JournalGroup | null {
    const buffer = this.#filling;
    const { tail, ringBytes } = this.#checkpoint;
    const length = buffer.at + entryBytesOf(prefix, batchBytes);
    const writeBytes = roundUpToBlock(length) + BLOCK_BYTES;
    if (this.failure !== null || writeBytes > LIMITS.journalGroupBytesMax) return null;
    if (this.#head + writeBytes > tail + ringBytes) return null;
    buffer.reserve(writeBytes);
    writeEntry(buffer, prefix, place, slices);
    buffer.at = length;
    if (this.#next === null) {
      const { promise, resolve } = Promise.withResolvers<boolean>();
      this.#next = { address: this.#head, isDurable: promise, resolve };
      this.#writing ??= this.#writeGroups();
    }
    return this.#next;
  }

  /** Durably frees the groups before `address`, or all durable groups if it is absent. */
  async freeBefore(address = Infinity): Promise<void> {
    // Recovery starts at the tail, where it must find a group or an end marker.
    const tail = Math.min(address, this.#durableHead);
    if (tail > this.#checkpoint.tail) await this.#storeCheckpoint({ ...this.#checkpoint, tail });
  }

  /** Waits for the groups in flight. No entry may be added any more. */
  async close(): Promise<void> {
    await this.#writing;
    await this.#file.close();
  }

  async #storeCheckpoint(checkpoint: JournalCheckpoint): Promise<void> {
    this.#checkpointFile.set(0, encodeCheckpoint(checkpoint));
    await this.#checkpointFile.store(0);
    this.#checkpoint = checkpoint;
  }

  async #writeGroups(): Promise<void> {
    await null;
    for (let group = this.#next; group !== null; group = this.#next) {
      const buffer = this.#filling;
      [this.#filling, this.#spare] = [this.#spare, buffer];
      this.#filling.at = GROUP_HEADER_BYTES;
      this.#next = null;
      this.#head += roundUpToBlock(buffer.at);
      try {
        if (this.failure === null) await this.#writeGroup(buffer, group.address);
      } catch (thrown) {
        if (!(thrown instanceof PlatformError)) throw thrown;
        this.failure = thrown;
      }
      group.resolve(this.failure === null);
    }
    this.#writing = null;
  }

  async #writeGroup({ into, at: length }: GroupBuffer, address: number): Promise<void> {
    const { salt, ringBytes } = this.#checkpoint;
    const markerAt = roundUpToBlock(length);
    const bytes = into.subarray(0, markerAt + BLOCK_BYTES).fill(0, length);
    sealGroup(bytes.subarray(0, length), address, salt);
    sealGroup(bytes.subarray(markerAt, markerAt + GROUP_HEADER_BYTES), address + markerAt, salt);
    const position = address % ringBytes;
    const fitting = Math.min(bytes.length, ringBytes - position);
    if (position + fitting > this.#fileBytes) await this.#growTo(position + fitting);
    // The old end marker is overwritten last, so that a kill between the two writes does not leave a torn group.
    if (fitting < bytes.length) await this.#file.writeAt(0, [bytes.subarray(fitting)]);
    await this.#file.writeAt(position, [bytes.subarray(0, fitting)]);
    await this.#file.sync();
    this.#durableHead = address + markerAt;
  }

  /**
   * Durably extends the file with zeros. A full disk then cannot tear a group, a power loss cannot look like a truncated
   * file, and the syncs of groups change no file system metadata, which makes them faster.
   */
  async #growTo(bytesMin: number): Promise<void> {
    const from = this.#fileBytes;
    const ample = from + Math.min(from, LIMITS.journalGrowthBytesMax);
    const to = Math.min(this.#checkpoint.ringBytes, Math.max(bytesMin, ample));
    await this.#file.writeAt(from, [new Uint8Array(to - from)]);
    await this.#file.sync();
    this.#fileBytes = to;
  }
}
