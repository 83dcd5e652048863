/** Helpers that create segment logs and batches for tests. */
import type { Epoch, Offset } from "../../src/base/ids.ts";
import type { Clock } from "../../src/platform/clock.ts";
import type { Disk } from "../../src/platform/disk.ts";
import { buildRecordBatch } from "../../src/records/build_batch.ts";
import type { RecordBatch } from "../../src/records/record_batch.ts";
import type { LogSettings, PartitionLog } from "../../src/storage/partition_log.ts";
import type { RecoveryGuard } from "../../src/storage/recovery_guard.ts";
import { type RecoveryReport } from "../../src/storage/segments/recover_segments.ts";
import { createLog, type LogLocation } from "../../src/storage/segments/create_log.ts";
import { openSegmentLog } from "../../src/storage/segments/segment_storage.ts";
import { TailCacheBudget } from "../../src/storage/tail_cache.ts";
import { ManualClock } from "../manual_clock.ts";

export const DIRECTORY = "/data/orders-0";
export const IDENTITY = Uint8Array.from({ length: 20 }, (_, index) => index);
export const SETTINGS: LogSettings = {
  segmentBytes: 1_000_000,
  segmentMs: Number.MAX_SAFE_INTEGER,
  indexIntervalBytes: 200,
  retentionMs: -1,
  retentionBytes: -1,
  batchBytesMax: 1_048_588,
};
export const NOW_MS = 1_700_000_000_000;

/** Builds a batch whose contents are unique to `seed`. */
export function batchOf(
  seed: number,
  options: { readonly records?: number; readonly valueBytes?: number; readonly timestamp?: number } = {},
): RecordBatch {
  const { records = 1, valueBytes = 20, timestamp = NOW_MS + seed } = options;
  const value = (index: number): Uint8Array =>
    Uint8Array.from({ length: valueBytes }, (_, at) => Math.imul(seed * 31 + index + at, 2_654_435_761) >>> 24);
  const inputs = Array.from(
    { length: records },
    (_, index) => ({ key: null, value: value(index), headers: [], timestamp }),
  );
  return buildRecordBatch(inputs, { nowMs: NOW_MS });
}

/** Builds an idempotent producer's batch whose contents are unique to `seed`. */
export function sequencedBatch(
  seed: number,
  producer: { readonly id: number; readonly epoch?: number; readonly sequence: number; readonly records?: number },
): RecordBatch {
  const { id, epoch = 0, sequence, records = 1 } = producer;
  const inputs = Array.from({ length: records }, (_, index) => ({
    key: null,
    value: new TextEncoder().encode(`${seed} ${index}`),
    headers: [],
    timestamp: NOW_MS + seed,
  }));
  const options = { nowMs: NOW_MS, producerId: BigInt(id), producerEpoch: epoch, baseSequence: sequence };
  return buildRecordBatch(inputs, options);
}

export function locationOf(disk: Disk, clock: Clock = new ManualClock()): LogLocation {
  return { disk, clock, directory: DIRECTORY, identity: IDENTITY };
}

/**
 * Attaches the listener of a single-replica partition: durable batches are committed and rejected writes are truncated.
 * If `commits` is false, the test commits explicitly, so that it can still truncate durable batches.
 */
export function own(log: PartitionLog, commits = true): PartitionLog {
  const onProgress = (): void => {
    if (commits) log.commitTo(log.durableOffset);
  };
  log.owner = { onProgress, onWriteRejected: () => log.truncateFrom(log.writtenOffset), onFailure: () => {} };
  onProgress();
  return log;
}

export async function newLog(
  disk: Disk,
  settings: Partial<LogSettings> = {},
  clock?: Clock,
  commits = true,
): Promise<PartitionLog> {
  await createLog(locationOf(disk, clock));
  await disk.syncDirectory("/data");
  await disk.syncDirectory("/");
  return (await openLog(disk, settings, clock, 0, commits)).log;
}

export async function openLog(
  disk: Disk,
  settings: Partial<LogSettings> = {},
  clock?: Clock,
  cacheBytes = 0,
  commits = true,
  guard?: RecoveryGuard,
): Promise<{ readonly log: PartitionLog; readonly report: RecoveryReport }> {
  // The tail cache is off by default, so that reads come from the files.
  const budget = new TailCacheBudget(cacheBytes);
  const location = { ...locationOf(disk, clock), guard };
  const { log, report } = await openSegmentLog(location, { ...SETTINGS, ...settings }, budget);
  return { log: own(log, commits), report };
}

/** Reads every batch from `from` on, in small reads. */
export async function readAll(log: PartitionLog, from: Offset = log.startOffset): Promise<RecordBatch[]> {
  const found: RecordBatch[] = [];
  let next = from;
  while (next < log.endOffset) {
    const batches = await log.read(next, { maxBytes: 500, upTo: log.endOffset });
    if (batches.length === 0) throw new Error(`Empty read at offset ${next} of ${log.startOffset}–${log.endOffset}`);
    found.push(...batches);
    next = batches.at(-1)!.endOffset;
  }
  return found;
}

/** Waits for the checkpoint that follows a sync, after which the log makes no background writes. */
export function settled(log: PartitionLog): Promise<void> {
  return log.checkpointAt(log.committedOffset);
}

/** Appends a batch, waits until it is durable, and returns a copy of its stored bytes. */
export async function store(log: PartitionLog, batch: RecordBatch, epoch: Epoch = 0): Promise<Uint8Array> {
  log.appendAsLeader(batch, epoch);
  await log.flush();
  return batch.bytes.slice();
}

export function segmentPath(baseOffset: Offset, kind: "log" | "index" | "timeindex" = "log"): string {
  return `${DIRECTORY}/${String(baseOffset).padStart(20, "0")}.${kind}`;
}

/** Formats each batch as one hex string, for readable diffs. */
export function textOf(batches: readonly (RecordBatch | Uint8Array)[]): string[] {
  return batches.map((batch) => {
    const bytes = batch instanceof Uint8Array ? batch : batch.bytes;
    return Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join("");
  });
}
