/**
 * The compaction checkpoint: how far a log is compacted and which segments compaction wrote. It distinguishes
 * compaction gaps from corruption. A batch's CRC does not cover its base offset. In a contiguous log the adjacent
 * batches validate that offset, but in a compacted segment only this file can. It stores each compacted segment's size,
 * batch count and a checksum of the header bytes that the batch CRCs omit. Any other gap is corruption.
 *
 * Layout, as text lines (Kafka's cleaner-offset-checkpoint stores only the clean offset, for an entire log directory):
 *
 *   0                                             version
 *   <sequence> <clean offset> <count>
 *   <base> <end> <bytes> <batches> <checksum>     a line for each compacted segment, ascending; the checksum in decimal
 *   <checksum>                                    CRC-32C over the log's identity and all lines before, in decimal
 *
 * The checkpoint is stored in two files, so that corruption of one does not take the log offline. The higher sequence
 * wins. A swap commits when the first file is durable. After a crash, recovery completes the remaining renames and
 * deletions.
 */
import type { Offset } from "../../base/ids.ts";
import { crc32c } from "../../bytes/crc32c.ts";
import { decodeUtf8 } from "../../bytes/utf8.ts";
import type { Disk } from "../../platform/disk.ts";
import type { RecordBatch } from "../../records/record_batch.ts";
import { readSmallFile, replaceFile } from "../file_io.ts";
import { isFull } from "../write_errors.ts";

/** The primary file and its copy. */
export const COMPACTION_CHECKPOINT_FILES = ["cleaner-checkpoint", "cleaner-checkpoint.twin"] as const;
/** Larger files are treated as invalid. The limit allows for 600,000 segments at 100 bytes each. */
const FILE_BYTES_MAX = 64 * 1024 * 1024;
/** The header bytes before a batch's CRC: base offset, length, leader epoch and magic. */
const UNCOVERED_BYTES = 17;
const LINE_REGEXP = /^(\d{1,16}) (\d{1,16}) (\d{1,10}) (\d{1,10}) (\d{1,10})$/;

/** A segment that compaction wrote. */
export interface CompactedSegment {
  readonly baseOffset: Offset;
  /** The next segment's base offset, which is also the end offset of this segment's last batch. */
  readonly endOffset: Offset;
  readonly sizeBytes: number;
  readonly batches: number;
  /** The checksum of the leading header bytes of all batches. See `CompactedSummary`. */
  readonly checksum: number;
}

export interface CompactionCheckpoint {
  /** The log is compacted below this offset. */
  readonly compactedOffset: Offset;
  readonly segments: readonly CompactedSegment[];
}

/** Accumulates the values that identify the batches of a compacted segment. */
export class CompactedSummary {
  batches = 0;
  sizeBytes = 0;
  checksum = 0;
  endOffset: Offset = 0;

  add(batch: RecordBatch): void {
    this.batches += 1;
    this.sizeBytes += batch.sizeBytes;
    this.checksum = crc32c(batch.bytes, 0, UNCOVERED_BYTES, this.checksum);
    this.endOffset = batch.endOffset;
  }

  matches(segment: CompactedSegment): boolean {
    return this.batches === segment.batches && this.sizeBytes === segment.sizeBytes &&
      this.checksum === segment.checksum && this.endOffset === segment.endOffset;
  }
}

export function encodeCompactionCheckpoint(
  checkpoint: CompactionCheckpoint,
  sequence: number,
  identity: Uint8Array,
): Uint8Array {
  const lines = checkpoint.segments.map(({ baseOffset, endOffset, sizeBytes, batches, checksum }) =>
    `${baseOffset} ${endOffset} ${sizeBytes} ${batches} ${checksum}\n`
  );
  const text = `0\n${sequence} ${checkpoint.compactedOffset} ${lines.length}\n${lines.join("")}`;
  const bytes = new TextEncoder().encode(text);
  return new TextEncoder().encode(`${text}${crc32c(bytes, 0, bytes.length, crc32c(identity))}\n`);
}

/** Returns null if the file is torn or corrupt, or belongs to another log. */
export function decodeCompactionCheckpoint(
  bytes: Uint8Array,
  identity: Uint8Array,
): { readonly sequence: number; readonly checkpoint: CompactionCheckpoint } | null {
  const text = decodeUtf8(bytes);
  const end = text?.lastIndexOf("\n", text.length - 2) ?? -1;
  if (text === null || end < 0) return null;
  // A valid file is ASCII, so character positions are byte positions.
  if (text.slice(end + 1) !== `${crc32c(bytes, 0, end + 1, crc32c(identity))}\n`) return null;
  const lines = text.slice(0, end).split("\n");
  const head = /^(\d{1,16}) (\d{1,16}) (\d{1,7})$/.exec(lines[1] ?? "");
  if (lines[0] !== "0" || head === null || lines.length !== 2 + Number(head[3])) return null;
  const segments: CompactedSegment[] = [];
  for (const line of lines.slice(2)) {
    const match = LINE_REGEXP.exec(line);
    if (match === null) return null;
    const [baseOffset, endOffset, sizeBytes, batches, checksum] = match.slice(1).map(Number) as [
      number,
      number,
      number,
      number,
      number,
    ];
    if (baseOffset < (segments.at(-1)?.endOffset ?? 0) || endOffset <= baseOffset) return null;
    segments.push({ baseOffset, endOffset, sizeBytes, batches, checksum });
  }
  return { sequence: Number(head[1]), checkpoint: { compactedOffset: Number(head[2]), segments } };
}

/** The two checkpoint files of one log. Calls must not overlap. */
export class CompactionCheckpointFiles {
  readonly #disk: Disk;
  readonly #directory: string;
  readonly #identity: Uint8Array;
  #sequence = 0;
  #isCopyStale = false;
  current: CompactionCheckpoint = { compactedOffset: 0, segments: [] };

  private constructor(disk: Disk, directory: string, identity: Uint8Array) {
    this.#disk = disk;
    this.#directory = directory;
    this.#identity = identity;
  }

  /**
   * Loads the newer valid file. The checkpoint is empty if the log was never compacted or neither file is valid. `names`
   * lists the directory, if the caller has that list.
   */
  static async load(
    disk: Disk,
    directory: string,
    identity: Uint8Array,
    names: readonly string[] = COMPACTION_CHECKPOINT_FILES,
  ): Promise<CompactionCheckpointFiles> {
    const files = new CompactionCheckpointFiles(disk, directory, identity);
    const sequences: number[] = [];
    for (const name of COMPACTION_CHECKPOINT_FILES) {
      const bytes = names.includes(name) ? await readSmallFile(disk, `${directory}/${name}`, FILE_BYTES_MAX) : null;
      const decoded = bytes === null ? null : decodeCompactionCheckpoint(bytes, identity);
      sequences.push(decoded?.sequence ?? 0);
      if (decoded === null || decoded.sequence <= files.#sequence) continue;
      files.#sequence = decoded.sequence;
      files.current = decoded.checkpoint;
    }
    files.#isCopyStale = sequences[0] !== sequences[1];
    return files;
  }

  /**
   * Rewrites both files if they differ, so that corruption of the newer one cannot bring back the older contents. Returns
   * whether it did.
   */
  async repair(): Promise<boolean> {
    if (!this.#isCopyStale) return false;
    await this.store(this.current);
    this.#isCopyStale = false;
    return true;
  }

  /**
   * Durably writes both files. After a failure it is unknown whether the old or the new checkpoint is in effect, except
   * if the disk was too full for the first file: then nothing has changed, and the disk's error is rethrown.
   */
  async store(checkpoint: CompactionCheckpoint): Promise<void> {
    const sequence = this.#sequence + 1;
    const bytes = encodeCompactionCheckpoint(checkpoint, sequence, this.#identity);
    await replaceFile(this.#disk, this.#directory, COMPACTION_CHECKPOINT_FILES[0], bytes);
    this.#sequence = sequence;
    this.current = checkpoint;
    try {
      await replaceFile(this.#disk, this.#directory, COMPACTION_CHECKPOINT_FILES[1], bytes);
    } catch (thrown) {
      // The first file has committed the checkpoint. The copy stays stale until the next store.
      if (!isFull(thrown)) throw thrown;
      this.#isCopyStale = true;
    }
  }
}
