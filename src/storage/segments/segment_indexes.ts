/**
 * The offset index and time index of one segment, in memory and on disk.
 *
 * The files are derived data, but missing entries must be detectable: with an incomplete time index, retention and
 * timestamp lookups would consider a segment older than it is. The time index is therefore synced before the offset
 * index is written, so an `.index` entry proves that the time entries up to its offset are on disk. Recovery replays
 * everything after the last `.index` entry.
 */
import type { Offset, TimestampMs } from "../../base/ids.ts";
import type { Disk } from "../../platform/disk.ts";
import { Mutex } from "../../base/async.ts";
import { readSmallFile, replaceFile } from "../file_io.ts";
import { OFFSET_INDEX_ENTRY_BYTES, OffsetIndex } from "./offset_index.ts";
import { segmentFileName } from "./segment_file_name.ts";
import { TIME_INDEX_ENTRY_BYTES, TimeIndex } from "./time_index.ts";

/** A segment rolls when its index is full. This is Kafka's `segment.index.bytes` (10 MiB) in entries. */
const INDEX_ENTRIES_MAX = 1_310_720;
/** Larger index files are treated as invalid and are not read into memory. */
export const INDEX_BYTES_MAX = (INDEX_ENTRIES_MAX + 1) * TIME_INDEX_ENTRY_BYTES;
/**
 * The index files of the active segment are updated after this many new entries, which limits the replay at startup.
 */
const UNSTORED_ENTRIES_MAX = 256;

/** The known state of one index file. */
interface IndexFile {
  readonly kind: "index" | "timeindex";
  readonly entryBytes: number;
  /** The number of leading entries that match the in-memory index. */
  stored: number;
  /** Whether the file exists and contains only those entries. */
  isExact: boolean;
  isSynced: boolean;
}

export class SegmentIndexes {
  readonly #disk: Disk;
  readonly #directory: string;
  readonly #baseOffset: Offset;
  /** Serializes file changes, because the writer can store entries while a reader is rebuilding the indexes. */
  readonly #mutex = new Mutex();
  #hasNoFiles = true;
  #offsets: OffsetIndex;
  #times: TimeIndex;
  #offsetFile: IndexFile = {
    kind: "index",
    entryBytes: OFFSET_INDEX_ENTRY_BYTES,
    stored: 0,
    isExact: false,
    isSynced: false,
  };
  #timeFile: IndexFile = {
    kind: "timeindex",
    entryBytes: TIME_INDEX_ENTRY_BYTES,
    stored: 0,
    isExact: false,
    isSynced: false,
  };

  constructor(disk: Disk, directory: string, baseOffset: Offset) {
    this.#disk = disk;
    this.#directory = directory;
    this.#baseOffset = baseOffset;
    this.#offsets = new OffsetIndex(baseOffset);
    this.#times = new TimeIndex(baseOffset);
  }

  get offsets(): OffsetIndex {
    return this.#offsets;
  }

  get times(): TimeIndex {
    return this.#times;
  }

  get isFull(): boolean {
    return this.#offsets.count >= INDEX_ENTRIES_MAX;
  }

  /** Whether enough entries exist only in memory to justify a write. */
  get shouldStore(): boolean {
    return this.#offsets.count - this.#offsetFile.stored >= UNSTORED_ENTRIES_MAX;
  }

  /**
   * The position from which a startup would scan the segment to complete the indexes. Null if the files may contain
   * something else than the first entries.
   */
  get storedUpTo(): number | null {
    if (this.#hasNoFiles) return 0;
    const { stored, isExact } = this.#offsetFile;
    if (!isExact || !this.#timeFile.isExact) return null;
    return stored === 0 ? 0 : this.#offsets.at(stored - 1).position;
  }

  /**
   * Indexes the batch if it starts more than `intervalBytes` after the last entry. `largest` is the segment's max
   * timestamp so far.
   */
  maybeAppend(
    batch: { readonly lastOffset: Offset; readonly position: number },
    intervalBytes: number,
    largest: { readonly timestamp: TimestampMs; readonly lastOffset: Offset },
  ): void {
    if (batch.position - (this.#offsets.last()?.position ?? 0) <= intervalBytes) return;
    this.#offsets.append(batch.lastOffset, batch.position);
    this.#times.maybeAppend(largest.timestamp, largest.lastOffset);
  }

  /** Loads both files. Returns false if one is missing or is invalid for a segment with this size and end offset. */
  async load(segmentBytes: number, endOffset: Offset): Promise<boolean> {
    return await this.#mutex.run(async () => {
      const offsetBytes = await readSmallFile(this.#disk, this.path("index"), INDEX_BYTES_MAX);
      const timeBytes = await readSmallFile(this.#disk, this.path("timeindex"), INDEX_BYTES_MAX);
      this.#hasNoFiles = offsetBytes === null && timeBytes === null;
      const offsets = offsetBytes === null ? null : OffsetIndex.decode(this.#baseOffset, offsetBytes, segmentBytes);
      const times = timeBytes === null ? null : TimeIndex.decode(this.#baseOffset, timeBytes, endOffset);
      if (offsets === null || times === null) return false;
      this.#offsets = offsets;
      this.#times = times;
      const loaded = { isExact: true, isSynced: false };
      this.#offsetFile = { ...this.#offsetFile, ...loaded, stored: offsets.count };
      this.#timeFile = { ...this.#timeFile, ...loaded, stored: times.count };
      return true;
    });
  }

  /** Takes over the entries of rebuilt indexes. The next store replaces the files. */
  adopt(built: SegmentIndexes): void {
    this.#offsets = built.#offsets;
    this.#times = built.#times;
    this.#invalidateFiles();
  }

  /** Drops all in-memory entries without changing the files. */
  clear(): void {
    this.#offsets = new OffsetIndex(this.#baseOffset);
    this.#times = new TimeIndex(this.#baseOffset);
    this.#invalidateFiles();
  }

  /** Drops the entries of batches at or after `position`, where `endOffset` starts. */
  truncateFrom(position: number, endOffset: Offset): void {
    this.#offsets.truncateFrom(position);
    this.#times.truncateFrom(endOffset);
    this.#offsetFile = afterTruncation(this.#offsetFile, this.#offsets.count);
    this.#timeFile = afterTruncation(this.#timeFile, this.#times.count);
  }

  /**
   * Durably removes dropped entries from the `.index` file. Must precede the next advance of the recovery point, below
   * which recovery would take them as proof of time entries that no longer exist. Needs no free space.
   */
  truncateOffsetFile(): Promise<void> {
    return this.#mutex.run(async () => {
      if (await this.#disk.status(this.path("index")) === null) return;
      const opened = await this.#disk.open(this.path("index"), "write");
      try {
        await opened.truncate(this.#offsetFile.stored * OFFSET_INDEX_ENTRY_BYTES);
        await opened.sync();
      } finally {
        await opened.close();
      }
    });
  }

  /** Adds the final time entry, as Kafka does when a segment is sealed or closed. */
  appendFinalTimeEntry(largest: { readonly timestamp: TimestampMs; readonly lastOffset: Offset }): void {
    this.#times.maybeAppend(largest.timestamp, largest.lastOffset);
  }

  /** Updates both files. The time index is always synced, and the offset index only if `durable` is set. */
  store(options: { readonly durable: boolean }): Promise<void> {
    return this.#mutex.run(async () => {
      this.#hasNoFiles = false;
      await this.#storeFile(this.#timeFile, this.#times, true);
      await this.#storeFile(this.#offsetFile, this.#offsets, options.durable);
    });
  }

  async #storeFile(file: IndexFile, index: OffsetIndex | TimeIndex, durable: boolean): Promise<void> {
    const { stored, entryBytes, kind } = file;
    const count = index.count;
    if (count === stored && file.isExact && (file.isSynced || !durable)) return;
    if (stored === 0) {
      // Replace atomically, because a partly written index would look complete.
      await replaceFile(this.#disk, this.#directory, segmentFileName(this.#baseOffset, kind), index.encode());
      Object.assign(file, { stored: count, isExact: true, isSynced: true });
      return;
    }
    file.isExact = false;
    file.isSynced = false;
    const opened = await this.#disk.open(this.path(kind), "write");
    try {
      await opened.truncate(stored * entryBytes);
      const entries = index.encode(stored).subarray(0, (count - stored) * entryBytes);
      if (entries.length > 0) await opened.writeAt(stored * entryBytes, [entries]);
      if (durable) await opened.sync();
    } finally {
      await opened.close();
    }
    // If the indexes were cleared in the meantime, `file` is no longer in use and this update has no effect.
    Object.assign(file, { stored: count, isExact: true, isSynced: durable });
  }

  #invalidateFiles(): void {
    const unknown = { stored: 0, isExact: false, isSynced: false };
    this.#offsetFile = { ...this.#offsetFile, ...unknown };
    this.#timeFile = { ...this.#timeFile, ...unknown };
  }

  path(kind: "index" | "timeindex"): string {
    return `${this.#directory}/${segmentFileName(this.#baseOffset, kind)}`;
  }
}

function afterTruncation(file: IndexFile, count: number): IndexFile {
  return file.stored <= count ? file : { ...file, stored: count, isExact: false, isSynced: false };
}
