import { assert } from "../../base/assert.ts";
import type { Offset } from "../../base/ids.ts";
import { SentinelError } from "../../base/errors.ts";
import { LIMITS } from "../../base/limits.ts";
import { ByteWriter } from "../../bytes/byte_writer.ts";
import type { DiskFile } from "../../platform/disk.ts";
import type { RecordBatch } from "../../records/record_batch.ts";
import { CompactedSummary } from "./compaction_checkpoint.ts";
import type { CompactedSegment } from "./compaction_checkpoint.ts";
import type { SegmentStorage } from "./segment_storage.ts";
import { Segment } from "./segment.ts";
import { compactedFileName } from "./segment_file_name.ts";

/** Writes the segment that takes the place of a group, under a name that the next start removes. */
export class CompactedSegmentWriter {
  readonly segment: Segment;
  readonly path: string;
  readonly #storage: SegmentStorage;
  readonly #endOffset: Offset;
  readonly #summary = new CompactedSummary();
  #file: DiskFile | null = null;
  /** Copies of the batches that are not written yet: the scan reads its next piece over the originals. */
  readonly #unwritten = new ByteWriter();
  #writtenBytes = 0;

  constructor(storage: SegmentStorage, baseOffset: Offset, endOffset: Offset) {
    this.#storage = storage;
    this.#endOffset = endOffset;
    this.segment = new Segment(storage.disk, storage.directory, baseOffset);
    this.path = `${storage.directory}/${compactedFileName(baseOffset, "cleaned")}`;
  }

  get sizeBytes(): number {
    return this.#summary.sizeBytes;
  }

  async open(): Promise<void> {
    this.#file = await this.#storage.disk.open(this.path, "write");
    // Remove the file that a stopped pass left under this name.
    await this.#file.truncate(0);
  }

  async append(batch: RecordBatch): Promise<void> {
    if (this.sizeBytes + batch.sizeBytes > LIMITS.segmentBytesMax) {
      const detail = `Cannot compact ${this.path}: the recompressed batches exceed ${LIMITS.segmentBytesMax} bytes`;
      throw new SentinelError("storage_error", detail);
    }
    this.#summary.add(batch);
    this.segment.noteAppended(batch, this.#storage.settings.indexIntervalBytes);
    this.#unwritten.bytes(batch.bytes);
    if (this.#unwritten.at >= LIMITS.segmentReadBytes) await this.#write();
  }

  /** Everything is on the disk; the segment can be read, under its old name, from now on. */
  async finish(): Promise<void> {
    await this.#write();
    await this.#file!.sync();
    await this.#closeFile();
    const { endOffset, batches, checksum, sizeBytes } = this.#summary;
    assert(endOffset === this.#endOffset, () => `a compacted segment ends at ${endOffset}, not at ${this.#endOffset}`);
    const reader = await this.#storage.disk.open(this.path, "read");
    const compacted: CompactedSegment = {
      baseOffset: this.segment.baseOffset,
      endOffset,
      sizeBytes,
      batches,
      checksum,
    };
    this.segment.adoptCompacted(reader, compacted);
  }

  /** Leaves nothing behind, as far as the disk lets it; the next start removes the rest. */
  async discard(): Promise<void> {
    await this.#closeFile();
    await this.segment.closeFile();
    await this.#storage.disk.remove(this.path);
  }

  async #closeFile(): Promise<void> {
    const file = this.#file;
    this.#file = null;
    await file?.close();
  }

  async #write(): Promise<void> {
    if (this.#unwritten.at === 0) return;
    await this.#file!.writeAt(this.#writtenBytes, [this.#unwritten.written]);
    this.#writtenBytes += this.#unwritten.at;
    this.#unwritten.at = 0;
  }
}
