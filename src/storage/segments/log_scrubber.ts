/**
 * Scrubs the sealed segments of one open log. Each file is read through its own descriptor, concurrently with readers
 * and writers. If the segment is deleted, compacted or truncated during the read, the findings are discarded.
 */
import { isPlatformError, PlatformError, SentinelError } from "../../base/errors.ts";
import type { DiskFile } from "../../platform/disk.ts";
import type { RecordBatch } from "../../records/record_batch.ts";
import type { OpenLog } from "../log_storage.ts";
import { type CorruptRange, type Scrubbing, type ScrubThrottle, type ScrubUnit, throttledFile } from "../scrub.ts";
import { readSmallFile } from "../file_io.ts";
import { OffsetIndex } from "./offset_index.ts";
import { type ScrubbedSegment, scrubSegment, type StoredIndexes } from "./scrub_segment.ts";
import type { Segment } from "./segment.ts";
import type { SegmentStorage } from "./segment_storage.ts";
import { INDEX_BYTES_MAX } from "./segment_indexes.ts";
import { TimeIndex } from "./time_index.ts";

type IndexKind = "index" | "timeindex";

export class LogScrubber implements Scrubbing {
  readonly #storage: SegmentStorage;
  readonly #log: OpenLog;
  readonly #corruption = new Map<Segment, readonly CorruptRange[]>();

  constructor(storage: SegmentStorage, log: OpenLog) {
    this.#storage = storage;
    this.#log = log;
  }

  get coldBytes(): number {
    return this.#sealed().reduce((sum, { sizeBytes }) => sum + sizeBytes, 0);
  }

  get corruption(): readonly CorruptRange[] {
    const { segments } = this.#storage;
    for (const segment of [...this.#corruption.keys()]) {
      if (!segments.includes(segment)) this.#corruption.delete(segment);
    }
    return [...this.#corruption.values()].flat();
  }

  units(): ScrubUnit[] {
    return this.#sealed().map((segment) => ({
      path: segment.logPath,
      sizeBytes: segment.sizeBytes,
      scrub: (throttle) => this.#scrub(segment, throttle),
    }));
  }

  /** A failed log has already been reported, and a closed log has no files. */
  #sealed(): Segment[] {
    return this.#log.failure === null ? this.#storage.segments.slice(0, -1) : [];
  }

  async #scrub(segment: Segment, throttle: ScrubThrottle): Promise<readonly CorruptRange[] | null> {
    const storage = this.#storage;
    const { truncations } = storage;
    const found = await this.#read(segment, throttle);
    if (found === null || !this.#isSealed(segment)) return null;
    if (found.length > 0 && truncations !== storage.truncations) return null;
    if (found.some(({ path }) => path === segment.logPath)) segment.invalidateChecks();
    const isIndexWrong = found.some(({ path }) => path !== segment.logPath);
    const areIndexesRebuilt = isIndexWrong && await this.#repair(segment);
    if (!this.#isSealed(segment)) return null;
    const findings = found.map((each) => ({ ...each, isRepaired: each.path !== segment.logPath && areIndexesRebuilt }));
    const unrepaired = findings.filter(({ isRepaired }) => !isRepaired);
    if (unrepaired.length > 0) this.#corruption.set(segment, unrepaired);
    else this.#corruption.delete(segment);
    return findings;
  }

  #isSealed(segment: Segment): boolean {
    return !segment.isRetired && this.#sealed().includes(segment);
  }

  async #read(segment: Segment, throttle: ScrubThrottle): Promise<CorruptRange[] | null> {
    const { logPath } = segment;
    let file: DiskFile | null = null;
    try {
      file = await this.#open(segment);
      if (file === null) return null;
      const bytes = await this.#indexBytes(segment, throttle);
      const throttled = throttledFile(file, throttle);
      const indexes = decode(segment, bytes);
      const scrubbed = await scrubSegment(throttled, await file.sizeBytes(), this.#expected(segment), indexes);
      const found = scrubbed.errors.map(({ position, detail }) => corruptionAt(logPath, position, detail));
      for (const kind of ["index", "timeindex"] as const) {
        const detail = validateIndex(kind, segment, bytes, scrubbed);
        if (detail === null || !(await this.#isUnchanged(segment, kind, bytes[kind]))) continue;
        found.push(corruptionAt(segment.indexes.path(kind), 0, detail));
      }
      return found;
    } catch (thrown) {
      if (!(thrown instanceof PlatformError)) throw thrown;
      // A device read error counts as corruption. Other errors may be transient.
      if (isPlatformError(thrown, "io")) return [corruptionAt(logPath, 0, `read failed: ${thrown.message}`)];
      if (isPlatformError(thrown, "not_found")) return [corruptionAt(logPath, 0, "the file is missing")];
      return null;
    } finally {
      await file?.close().catch(ignore);
    }
  }

  /** Holds the mutex, because during a compaction swap the file name may refer to another segment. */
  #open(segment: Segment): Promise<DiskFile | null> {
    const { disk, segmentsMutex } = this.#storage;
    return segmentsMutex.run(async () => this.#isSealed(segment) ? await disk.open(segment.logPath, "read") : null);
  }

  #expected(segment: Segment) {
    const { epochs } = this.#storage;
    const { baseOffset, endOffset, sizeBytes, compacted } = segment;
    const epochOf = (batch: RecordBatch) => {
      const { startOffset } = this.#storage;
      // Epochs below the log start offset have been trimmed, and those records are never read.
      return batch.endOffset <= startOffset ? null : epochs.epochAt(Math.max(batch.baseOffset, startOffset));
    };
    return { baseOffset, endOffset, sizeBytes, compacted, epochOf };
  }

  /** Reads the index files. A missing file is null and is not corruption. */
  async #indexBytes(segment: Segment, throttle: ScrubThrottle): Promise<Record<IndexKind, Uint8Array | null>> {
    const { disk } = this.#storage;
    const bytes: Record<IndexKind, Uint8Array | null> = { index: null, timeindex: null };
    for (const kind of ["index", "timeindex"] as const) {
      const path = segment.indexes.path(kind);
      await throttle.acquire((await disk.status(path))?.sizeBytes ?? 0);
      bytes[kind] = await readSmallFile(disk, path, INDEX_BYTES_MAX);
    }
    return bytes;
  }

  /** The index files may have been rewritten during the scrub, by a recent roll or by a reader that rebuilt them. */
  async #isUnchanged(segment: Segment, kind: IndexKind, before: Uint8Array | null): Promise<boolean> {
    const now = await readSmallFile(this.#storage.disk, segment.indexes.path(kind), INDEX_BYTES_MAX);
    return now !== null && before !== null && now.length === before.length &&
      now.every((byte, at) => byte === before[at]);
  }

  /** Rebuilds the indexes from the batches, as a reader would. Returns false if that fails. */
  async #repair(segment: Segment): Promise<boolean> {
    const storage = this.#storage;
    try {
      await segment.withReader(() => segment.rebuildIndexes(storage.settings.indexIntervalBytes));
      storage.markUsed(segment);
      return true;
    } catch (thrown) {
      if (thrown instanceof SentinelError || thrown instanceof PlatformError) return false;
      throw thrown;
    }
  }
}

function decode(segment: Segment, bytes: Record<IndexKind, Uint8Array | null>): StoredIndexes {
  const { baseOffset, endOffset, sizeBytes } = segment;
  return {
    offsets: bytes.index === null ? null : OffsetIndex.decode(baseOffset, bytes.index, sizeBytes),
    times: bytes.timeindex === null ? null : TimeIndex.decode(baseOffset, bytes.timeindex, endOffset),
  };
}

function validateIndex(
  kind: IndexKind,
  segment: Segment,
  bytes: Record<IndexKind, Uint8Array | null>,
  { offsetIndexError, timeIndexError }: ScrubbedSegment,
): string | null {
  const stored = bytes[kind];
  if (stored === null) return null;
  const { offsets, times } = decode(segment, { index: null, timeindex: null, [kind]: stored });
  if (kind === "index") return offsets === null ? "invalid offset index" : offsetIndexError;
  return times === null ? "invalid time index" : timeIndexError;
}

function corruptionAt(path: string, position: number, detail: string): CorruptRange {
  return { path, position, detail, isRepaired: false };
}

function ignore(): void {}
