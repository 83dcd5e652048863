/** Reads a write-ahead log sequentially, up to its end or its first invalid record. */
import { LIMITS } from "../../base/limits.ts";
import type { DiskFile } from "../../platform/disk.ts";
import { seedAt } from "./checksum_seed.ts";
import {
  decodeRecordHeader,
  decodeWalHeader,
  RECORD_BYTES_MAX,
  RECORD_HEADER_BYTES,
  type RecordHeader,
  validateRecord,
  WAL_HEADER_BYTES,
  type WalHeader,
} from "./wal_format.ts";

/** The end of the valid records. */
export interface WalEnd {
  readonly position: number;
  readonly lastSequence: number;
  /** Why the record at `position` is invalid, or null if the file ends there. */
  readonly error: string | null;
}

/** Returns the header of a WAL file, or an error message if it is invalid. */
export async function readWalHeader(file: DiskFile, seed: number, number: number): Promise<WalHeader | string> {
  const bytes = new Uint8Array(WAL_HEADER_BYTES);
  const count = await file.readAt(0, bytes);
  const header = decodeWalHeader(bytes.subarray(0, count), seed);
  if (typeof header === "string" || header.number === number) return header;
  return `header has file number ${header.number}, expected ${number}`;
}

/** Calls `visit` for each valid record, with its operations in `bytes[from, end)`. Sequence numbers must increase. */
export async function scanWal(
  file: DiskFile,
  seed: number,
  previousSequence: number,
  visit: (header: RecordHeader, bytes: Uint8Array, from: number, end: number) => void,
): Promise<WalEnd> {
  const window = new FileWindow(file, await file.sizeBytes());
  let position = WAL_HEADER_BYTES;
  let lastSequence = previousSequence;
  while (position < window.fileBytes) {
    const error = await readRecord(position);
    if (error !== null) return { position, lastSequence, error };
  }
  return { position, lastSequence, error: null };

  async function readRecord(from: number): Promise<string | null> {
    const remainingBytes = window.fileBytes - from;
    if (remainingBytes < RECORD_HEADER_BYTES) return "record header is truncated";
    await window.load(from, RECORD_HEADER_BYTES);
    const header = decodeRecordHeader(window.bytes, from - window.position);
    const recordBytes = RECORD_HEADER_BYTES + header.operationsBytes;
    // Check the length before allocating, because it is untrusted until the checksum is verified.
    if (recordBytes > remainingBytes || recordBytes > RECORD_BYTES_MAX) {
      return `invalid record length ${recordBytes}: ${remainingBytes} bytes remain`;
    }
    await window.load(from, recordBytes);
    const at = from - window.position;
    const error = validateRecord(window.bytes, at, at + recordBytes, seedAt(seed, from));
    if (error !== null) return error;
    if (header.firstSequence <= lastSequence || !Number.isSafeInteger(header.firstSequence + header.count)) {
      return `invalid sequence number ${header.firstSequence} after ${lastSequence}`;
    }
    visit(header, window.bytes, at + RECORD_HEADER_BYTES, at + recordBytes);
    lastSequence = header.firstSequence + header.count - 1;
    position = from + recordBytes;
    return null;
  }
}

/** A sliding read buffer over a file. */
class FileWindow {
  readonly fileBytes: number;
  readonly #file: DiskFile;
  bytes = new Uint8Array(0);
  position = 0;

  constructor(file: DiskFile, fileBytes: number) {
    this.#file = file;
    this.fileBytes = fileBytes;
  }

  /** Ensures that `bytes` covers `sizeBytes` from `position`. The range must be within the file. */
  async load(position: number, sizeBytes: number): Promise<void> {
    if (position >= this.position && position + sizeBytes <= this.position + this.bytes.length) return;
    const wanted = Math.min(this.fileBytes - position, Math.max(sizeBytes, LIMITS.segmentReadBytes));
    const bytes = new Uint8Array(wanted);
    const count = await this.#file.readAt(position, bytes);
    // If the file shrank during the read, the missing bytes are zeros, which fail the checksum.
    this.bytes = bytes;
    this.position = position;
    if (count < wanted) bytes.fill(0, count);
  }
}
