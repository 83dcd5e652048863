/** Reads remote segments with the same `SegmentReader` as local ones. Recently used indexes are cached in memory. */
import { Semaphore } from "../base/async.ts";
import { SentinelError } from "../base/errors.ts";
import type { TimestampMs } from "../base/ids.ts";
import { BUCKET_LIMITS } from "../base/tiered_storage_limits.ts";
import { crc32c } from "../bytes/crc32c.ts";
import type { ObjectStore } from "../platform/object_store.ts";
import { corruption, isCorruption } from "../storage/corruption.ts";
import { RaftBatchRuns } from "../storage/raft_batch_runs.ts";
import { OffsetIndex } from "../storage/segments/offset_index.ts";
import { scanSegment } from "../storage/segments/scan_segment.ts";
import { Segment } from "../storage/segments/segment.ts";
import { SegmentReader } from "../storage/segments/segment_reader.ts";
import type { SegmentStorage } from "../storage/segments/segment_storage.ts";
import { TimeIndex } from "../storage/segments/time_index.ts";
import type { TransactionRange, TransactionRanges } from "../storage/transaction_states.ts";
import { ABORTED_RANGE_BYTES, AbortedRangesWriter, decodeAbortedRanges, type OutcomeLookup } from "./aborted_ranges.ts";
import type { UploadedSegment } from "./manifests.ts";
import type { CachedObject, RangeCache } from "./range_cache.ts";

/** The memory overhead of a reader, expressed in index entries. */
const READER_ENTRIES = 500;
/** The same for one aborted range. */
const ABORTED_RANGE_ENTRIES = 8;

type AbortedRanges = TransactionRanges<TransactionRange>;

/** `abortedRanges` returns null if the segment has none. */
export type SegmentRead<Found> = (
  reader: SegmentReader,
  abortedRanges: () => Promise<AbortedRanges> | null,
) => Promise<Found>;

interface OpenSegment {
  readonly reader: Promise<SegmentReader>;
  /** Loaded by the first committed read. */
  aborted?: Promise<AbortedRanges>;
  entries: number;
}

export class RemoteSegments {
  readonly #bucket: ObjectStore;
  readonly #cache: RangeCache;
  /** Keyed by segment name, in LRU order. */
  readonly #open = new Map<string, OpenSegment>();
  readonly #loads = new Semaphore(BUCKET_LIMITS.downloadsMax);

  constructor(bucket: ObjectStore, cache: RangeCache) {
    this.#bucket = bucket;
    this.#cache = cache;
  }

  /** Calls `read` with a reader for the manifest's segment at index `at`. */
  async withReader<Found>(
    folder: string,
    segments: readonly UploadedSegment[],
    at: number,
    read: SegmentRead<Found>,
  ): Promise<Found> {
    const segment = segments[at]!;
    const open: OpenSegment = this.#open.get(segment.name) ??
      { reader: this.#loads.run(() => this.#load(folder, segment, segments[at + 1])), entries: 0 };
    this.#open.delete(segment.name);
    this.#open.set(segment.name, open);
    try {
      return await read(
        await open.reader,
        () => segment.aborted ? open.aborted ??= this.#loads.run(() => this.#loadAborted(folder, segment)) : null,
      );
    } catch (thrown) {
      this.#open.delete(segment.name);
      if (isCorruption(thrown)) this.#cache.evict(objectOf(folder, segment));
      throw thrown;
    }
  }

  async #load(folder: string, segment: UploadedSegment, next: UploadedSegment | undefined): Promise<SegmentReader> {
    const { name, baseOffset, endOffset, sizeBytes, indexCrcs } = segment;
    const [offsetBytes, timeBytes] = await Promise.all(["index", "timeindex"].map(async (kind, at) => {
      const found = await this.#bucket.get(`${folder}${name}.${kind}`);
      // If an index is missing or corrupt, the segment is scanned from its start.
      return found !== null && crc32c(found.bytes) === indexCrcs[at] ? found.bytes : new Uint8Array();
    }));
    const offsets = OffsetIndex.decode(baseOffset, offsetBytes!, sizeBytes) ?? new OffsetIndex(baseOffset);
    const times = TimeIndex.decode(baseOffset, timeBytes!, endOffset) ?? new TimeIndex(baseOffset);
    const abortedEntries = (segment.aborted?.count ?? 0) * ABORTED_RANGE_ENTRIES;
    this.#evictFor(name, READER_ENTRIES + offsets.count + times.count + abortedEntries);
    const [object, nextObject] = [objectOf(folder, segment), next === undefined ? null : objectOf(folder, next)];
    const logPath = `${this.#bucket.name}/${object.key}`;
    return new SegmentReader({
      baseOffset,
      endOffset,
      sizeBytes,
      logPath,
      indexes: { offsets, times },
      compacted: segment.hasGaps ? {} : null,
      file: { readAt: (position, into) => this.#cache.readAt(object, position, into, nextObject) },
      rebuildIndexes: () => Promise.reject(corruption(logPath, 0, "the batch does not match its index entry")),
    });
  }

  /** Unlike an index, it cannot be rebuilt from the segment, because a marker can be in a later one. */
  async #loadAborted(folder: string, { name, aborted }: UploadedSegment): Promise<AbortedRanges> {
    const key = `${folder}${name}.aborted`;
    const bytes = (await this.#bucket.get(key))?.bytes;
    if (bytes?.length === aborted!.count * ABORTED_RANGE_BYTES && crc32c(bytes) === aborted!.crc) {
      return decodeAbortedRanges(bytes);
    }
    const detail = `${this.#bucket.name}/${key} is ${bytes === undefined ? "missing" : "corrupt"}`;
    throw new SentinelError("storage_error", `${detail}, so committed reads cannot omit the segment's aborted records`);
  }

  #evictFor(name: string, entries: number): void {
    let total = 0;
    for (const [each, open] of [...this.#open].reverse()) {
      if (each === name) open.entries = entries;
      total += open.entries;
      if (total > BUCKET_LIMITS.indexEntriesMax && each !== name) this.#open.delete(each);
    }
  }
}

function objectOf(folder: string, { name, sizeBytes }: UploadedSegment): CachedObject {
  return { key: `${folder}${name}.log`, sizeBytes };
}

export interface UploadTarget {
  readonly bucket: ObjectStore;
  readonly folder: string;
  readonly name: string;
  readonly nowMs: TimestampMs;
  readonly isAborted: OutcomeLookup;
}

/**
 * Uploads a sealed segment, which must end at or below the last stable offset, with its indexes and aborted ranges.
 * They become part of the remote log once the manifest references them.
 *
 * Every batch is verified first, because the other replicas will delete their copies. The indexes are rebuilt during
 * that scan, since the local index files are only caches. The file is opened separately so that trimming never waits
 * for the object store.
 */
export async function uploadSegment(
  { disk, directory, settings }: SegmentStorage,
  { baseOffset, endOffset, sizeBytes, logPath, compacted }: Segment,
  { bucket, folder, name, nowMs: uploadedMs, isAborted }: UploadTarget,
): Promise<UploadedSegment> {
  const scanned = new Segment(disk, directory, baseOffset);
  const contiguous = compacted === null;
  let lastBatchCrc = 0;
  const raftBatches = new RaftBatchRuns();
  const abortedRanges = new AbortedRangesWriter();
  const file = await disk.open(logPath, "read");
  try {
    const range = { from: 0, to: sizeBytes, expectedOffset: baseOffset, epochMin: -1, contiguous };
    const end = await scanSegment(file, range, (batch) => {
      scanned.recordAppended(batch, settings.indexIntervalBytes);
      lastBatchCrc = batch.crc;
      raftBatches.append(batch);
      abortedRanges.add(batch);
      return null;
    });
    const error = end.error ??
      (end.nextOffset === endOffset ? null : `the segment does not end at offset ${endOffset}`);
    if (error !== null) throw corruption(logPath, end.position, error);
    await bucket.put(`${folder}${name}.log`, file, sizeBytes);
  } finally {
    await file.close();
  }
  const { indexes, maxTimestamp, maxTimestampOffset } = scanned;
  indexes.appendFinalTimeEntry({ timestamp: maxTimestamp, lastOffset: maxTimestampOffset });
  const put = async (kind: string, bytes: Uint8Array): Promise<number> => {
    await bucket.put(`${folder}${name}.${kind}`, sourceOf(bytes), bytes.length);
    return crc32c(bytes);
  };
  const visibleEndOffset = raftBatches.visibleEnd(endOffset);
  const aborted = await abortedRanges.finish(endOffset, isAborted);
  const count = aborted.length / ABORTED_RANGE_BYTES;
  return {
    name,
    baseOffset,
    endOffset,
    sizeBytes,
    maxTimestamp,
    uploadedMs,
    ...(contiguous ? {} : { hasGaps: true }),
    ...(visibleEndOffset < endOffset ? { visibleEndOffset } : {}),
    ...(count > 0 ? { aborted: { count, crc: await put("aborted", aborted) } } : {}),
    lastBatchCrc,
    indexCrcs: [await put("index", indexes.offsets.encode()), await put("timeindex", indexes.times.encode())],
  };
}

/** Wraps a buffer as a source for `ObjectStore.put`. */
export function sourceOf(bytes: Uint8Array): Parameters<ObjectStore["put"]>[1] {
  return {
    async readAt(position, into) {
      const chunk = bytes.subarray(position, position + into.length);
      into.set(chunk);
      return chunk.length;
    },
  };
}
