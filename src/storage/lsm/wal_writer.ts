/**
 * Appends buffered records to one WAL file, with at most one write and one sync in flight. Data written during a sync
 * is covered by the next sync, which all waiters share (group commit).
 *
 * After a failed *write*, the file is truncated to its last valid byte. The records either stay buffered and are
 * retried at the same position, or are rolled back. A failed *sync* is fatal and sets `failure` permanently.
 */
import { assert } from "../../base/assert.ts";
import { Mutex } from "../../base/async.ts";
import type { Disk, DiskFile } from "../../platform/disk.ts";
import { OPERATION_HEADER_BYTES } from "../write_batch.ts";
import { fileSeed, seedAt } from "./checksum_seed.ts";
import { encodeRecordHeader, encodeWalHeader, RECORD_HEADER_BYTES, WAL_HEADER_BYTES } from "./wal_format.ts";

const INITIAL_BUFFER_BYTES = 64 * 1024;
/** A buffer that a large record has grown beyond this size is not reused. */
const KEPT_BYTES_MAX = 4 * 1024 * 1024;

export class WalWriter {
  readonly number: number;
  readonly path: string;
  readonly #file: DiskFile;
  readonly #seed: number;
  readonly #mutex = new Mutex();
  #buffer = new Uint8Array(INITIAL_BUFFER_BYTES);
  #view = new DataView(this.#buffer.buffer);
  #spare = new Uint8Array(INITIAL_BUFFER_BYTES);
  /** The number of buffered bytes. */
  #used = 0;
  /** The number of bytes successfully written to the file. */
  #position: number;
  /** The size of the in-flight write, which starts at `#position`. */
  #writing = 0;
  #syncedBytes: number;
  #syncing: Promise<void> | null = null;
  /** The error of a failed sync or truncation, after which the state of the file is unknown. */
  failure: unknown = null;

  /** `sizeBytes` is the current file size. All of those bytes must be valid and synced. */
  constructor(opened: { number: number; path: string; file: DiskFile; seed: number; sizeBytes: number }) {
    this.number = opened.number;
    this.path = opened.path;
    this.#file = opened.file;
    this.#seed = opened.seed;
    this.#position = opened.sizeBytes;
    this.#syncedBytes = opened.sizeBytes;
  }

  /** The position of the next record. */
  get endPosition(): number {
    return this.#position + this.#writing + this.#used;
  }

  /** The bytes that are appended but not yet written. */
  get pendingBytes(): number {
    return this.#writing + this.#used;
  }

  get writtenBytes(): number {
    return this.#position;
  }

  get syncedBytes(): number {
    return this.#syncedBytes;
  }

  // -- Appending to the buffer --------------------------------------------------------------------------------------

  /** Appends a single operation. A null `value` is a deletion. */
  append(key: Uint8Array, value: Uint8Array | null, timestamp: number, sequence: number): void {
    const operationsBytes = OPERATION_HEADER_BYTES + key.length + (value === null ? 0 : value.length);
    const at = this.#reserve(RECORD_HEADER_BYTES + operationsBytes);
    const buffer = this.#buffer;
    const view = this.#view;
    let to = at + RECORD_HEADER_BYTES;
    view.setUint32(to, key.length, true);
    view.setInt32(to + 4, value === null ? -1 : value.length, true);
    to += OPERATION_HEADER_BYTES;
    buffer.set(key, to);
    if (value !== null) buffer.set(value, to + key.length);
    this.#seal(at, operationsBytes, timestamp, sequence, 1);
  }

  /** Appends the operations of a batch as one record. */
  appendBatch(operations: Uint8Array, count: number, timestamp: number, firstSequence: number): void {
    const at = this.#reserve(RECORD_HEADER_BYTES + operations.length);
    this.#buffer.set(operations, at + RECORD_HEADER_BYTES);
    this.#seal(at, operations.length, timestamp, firstSequence, count);
  }

  #seal(at: number, operationsBytes: number, timestamp: number, firstSequence: number, count: number): void {
    const recordSeed = seedAt(this.#seed, this.#position + this.#writing + at);
    encodeRecordHeader(this.#buffer, this.#view, at, { operationsBytes, firstSequence, timestamp, count }, recordSeed);
    this.#used = at + RECORD_HEADER_BYTES + operationsBytes;
  }

  #reserve(sizeBytes: number): number {
    const end = this.#used + sizeBytes;
    if (end > this.#buffer.length) {
      const larger = new Uint8Array(Math.max(end, 2 * this.#buffer.length));
      larger.set(this.#buffer.subarray(0, this.#used));
      this.#setBuffer(larger);
    }
    return this.#used;
  }

  #setBuffer(buffer: Uint8Array<ArrayBuffer>): void {
    this.#buffer = buffer;
    this.#view = new DataView(buffer.buffer);
  }

  // -- Writing and syncing ------------------------------------------------------------------------------------------

  /**
   * Writes all records appended so far. If the write fails, the records from position `rollBackFrom` onward are
   * discarded. Earlier records stay buffered for the next write.
   */
  write(rollBackFrom: number | null = null): Promise<void> {
    const end = this.endPosition;
    return this.#mutex.run(async () => {
      if (this.failure !== null) throw this.failure;
      if (this.#position >= end) return;
      try {
        await this.#writeBuffer();
      } catch (thrown) {
        if (rollBackFrom !== null) this.#rollBackFrom(rollBackFrom);
        throw thrown;
      }
    });
  }

  /** Makes all records appended so far durable. */
  async sync(rollBackFrom: number | null = null): Promise<void> {
    const end = this.endPosition;
    await this.write(rollBackFrom);
    await this.#syncUpTo(end);
  }

  /** Makes the bytes written so far durable. Buffered bytes are not included. */
  syncWritten(): Promise<void> {
    return this.#syncUpTo(this.#position);
  }

  async #syncUpTo(end: number): Promise<void> {
    while (this.#syncedBytes < end) {
      if (this.failure !== null) throw this.failure;
      this.#syncing ??= this.#sync();
      await this.#syncing;
    }
    if (this.failure !== null) throw this.failure;
  }

  #rollBackFrom(position: number): void {
    assert(this.#writing === 0 && position >= this.#position, "Cannot roll back records that are already written");
    this.#used = Math.min(this.#used, position - this.#position);
  }

  async #sync(): Promise<void> {
    const position = this.#position;
    try {
      await this.#file.sync();
      this.#syncedBytes = Math.max(this.#syncedBytes, position);
    } catch (thrown) {
      this.failure ??= thrown;
    }
    this.#syncing = null;
  }

  async #writeBuffer(): Promise<void> {
    const buffer = this.#buffer;
    const bytes = this.#used;
    this.#writing = bytes;
    this.#setBuffer(this.#spare);
    this.#used = 0;
    try {
      await this.#file.writeAt(this.#position, [buffer.subarray(0, bytes)]);
    } catch (thrown) {
      this.#putBack(buffer, bytes);
      await this.#truncateFailedWrite();
      throw thrown;
    }
    this.#position += bytes;
    this.#writing = 0;
    this.#spare = buffer.length <= KEPT_BYTES_MAX ? buffer : new Uint8Array(INITIAL_BUFFER_BYTES);
  }

  /** Returns the bytes of a failed write to the buffer, ahead of the records that were appended meanwhile. */
  #putBack(buffer: Uint8Array<ArrayBuffer>, bytes: number): void {
    const combined = new Uint8Array(Math.max(INITIAL_BUFFER_BYTES, bytes + this.#used));
    combined.set(buffer.subarray(0, bytes));
    combined.set(this.#buffer.subarray(0, this.#used), bytes);
    this.#spare = buffer;
    this.#setBuffer(combined);
    this.#used += bytes;
    this.#writing = 0;
  }

  /** Durably truncates the file to its last valid byte, so that a rejected write cannot reappear after a power loss. */
  async #truncateFailedWrite(): Promise<void> {
    try {
      await this.#file.truncate(this.#position);
      await this.#file.sync();
      this.#syncedBytes = this.#position;
    } catch (thrown) {
      this.failure ??= thrown;
      throw thrown;
    }
  }

  async close(): Promise<void> {
    await this.#mutex.run(async () => {
      if (this.#syncing !== null) await this.#syncing;
      await this.#file.close();
    });
  }
}

/**
 * Creates a WAL and syncs the file and its directory. On failure, deletes the partial file, because the next recovery
 * would mistake it for the newest WAL.
 */
export async function createWal(
  location: { readonly disk: Disk; readonly directory: string; readonly identity: Uint8Array; readonly path: string },
  log: { readonly number: number; readonly previousSequence: number },
  orFail: (sync: () => Promise<void>) => Promise<void>,
): Promise<WalWriter> {
  const { disk, directory, identity, path } = location;
  const seed = fileSeed(identity, "log", log.number);
  const file = await disk.open(path, "create");
  try {
    await file.writeAt(0, [encodeWalHeader(log, seed)]);
    await orFail(() => file.sync());
    await orFail(() => disk.syncDirectory(directory));
  } catch (thrown) {
    await file.close();
    await orFail(async () => {
      await disk.remove(path);
      await disk.syncDirectory(directory);
    });
    throw thrown;
  }
  return new WalWriter({ number: log.number, path, file, seed, sizeBytes: WAL_HEADER_BYTES });
}
