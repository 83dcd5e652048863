import { SentinelError } from "../../base/errors.ts";
import type { Epoch, Offset, TimestampMs } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import { assertLeads } from "../../cluster/offline_replica.ts";
import { type Replica, withDeadline } from "../../cluster/replica.ts";
import type { Clock } from "../../platform/clock.ts";
import type { Compression } from "../../platform/compression.ts";
import { decompressRecords } from "../../records/compressed_batch.ts";
import { isRecordsDecodeError, readRecords } from "../../records/read_records.ts";
import type { RecordBatch } from "../../records/record_batch.ts";
import type { EpochEnd, Isolation, ListedOffset, OffsetSpec } from "../types.ts";
import { readableEnd } from "./read_visible.ts";

/** Offset lookups in a partition that this node leads: by timestamp, earliest and latest, and by leader epoch. */

/** Greater than any valid record timestamp. */
const TIMESTAMP_END: TimestampMs = Number.MAX_SAFE_INTEGER;

/** Resolves `spec` to an offset, or to null if no record that this isolation level can reach matches. */
export async function lookUpOffset(
  replica: Replica,
  spec: OffsetSpec,
  compression: Compression,
  isolation: Isolation,
): Promise<ListedOffset | null> {
  if (spec !== "earliest" && spec !== "earliest-local") await replica.confirmLeadership?.();
  if (spec === "latest") {
    const end = isolation === "committed" ? replica.lastStableOffset : replica.highWatermark;
    return { ...endAt(replica, end), offset: readableEnd(replica, isolation) };
  }
  const { remote: remoteLog } = replica;
  if (spec === "earliest-local") return endAt(replica, remoteLog?.localStartOffset ?? replica.startOffset);
  if (remoteLog) {
    await remoteLog.whenKnown();
    assertLeads(replica);
  }
  if (spec === "earliest") return endAt(replica, replica.startOffset);
  if (spec === "latest-uploaded" || spec === "earliest-pending") {
    const uploadedEnd = Math.min(remoteLog?.endOffset ?? 0, replica.visibleHighWatermark);
    if (!remoteLog || uploadedEnd <= remoteLog.startOffset) return null;
    return endAt(replica, uploadedEnd - Number(spec === "latest-uploaded"));
  }
  const timestamp = spec === "newest" ? await newestTimestamp(replica) : spec;
  const found = timestamp === null ? null : await firstAtOrAfter(replica, timestamp, compression);
  return found !== null && found.offset < readableEnd(replica, isolation) ? found : null;
}

/** See `BrokerApi.offsetForLeaderEpoch`. */
export function lookUpEpochEnd(replica: Replica, epoch: Epoch): EpochEnd | null {
  return replica.endOfEpoch(epoch);
}

/**
 * Compares the client's leader epoch with the partition's (KIP-320). An older epoch means that the client's metadata is
 * stale, and a newer one that this node's is. A negative or undefined epoch skips the check.
 */
export function checkEpoch(replica: Replica, currentEpoch: Epoch | undefined): void {
  if (currentEpoch === undefined || currentEpoch < 0 || currentEpoch === replica.epoch) return;
  const isOld = currentEpoch < replica.epoch;
  throw new SentinelError(
    isOld ? "fenced_leader_epoch" : "unknown_leader_epoch",
    `The leader epoch of ${replica.topic}-${replica.partition} is ${replica.epoch}, not ${currentEpoch}`,
  );
}

function endAt(replica: Replica, offset: Offset): ListedOffset {
  const epoch = replica.epochAt(offset);
  // An empty log has no epoch, so report the leader's. Kafka also records the epoch before the first record.
  return { offset, timestamp: -1, epoch: epoch < 0 ? replica.epoch : epoch };
}

async function firstAtOrAfter(
  replica: Replica,
  timestamp: TimestampMs,
  compression: Compression,
): Promise<ListedOffset | null> {
  let from = replica.startOffset;
  while (true) {
    const batch = await withDeadline(replica, replica.batchForTimestamp(timestamp, from));
    if (batch === null) return null;
    const found = await recordAt(batch, timestamp, from, compression);
    if (found !== null) return found;
    // The batch's newest record is below the log start offset, or its header overstates the maximum timestamp. Try the
    // next batch.
    from = batch.endOffset;
  }
}

/** Finds the largest timestamp in any batch header by binary search. Each step is one time index lookup. */
async function newestTimestamp(replica: Replica): Promise<TimestampMs | null> {
  const has = async (timestamp: TimestampMs): Promise<boolean> =>
    (await withDeadline(replica, replica.batchForTimestamp(timestamp))) !== null;
  if (!(await has(0))) return null;
  let low = 0;
  let high = TIMESTAMP_END;
  while (high - low > 1) {
    const middle = low + Math.floor((high - low) / 2);
    if (await has(middle)) low = middle;
    else high = middle;
  }
  return low;
}

/** Returns the first record of the batch at or after both `timestamp` and `startOffset`, or null. */
async function recordAt(
  batch: RecordBatch,
  timestamp: TimestampMs,
  startOffset: Offset,
  compression: Compression,
): Promise<ListedOffset | null> {
  // As in Kafka, a transaction marker matches too. It can have the largest timestamp in the log.
  if (batch.isControl) return { offset: batch.baseOffset, timestamp: batch.maxTimestamp, epoch: batch.leaderEpoch };
  const plain = batch.codec === "none"
    ? undefined
    : await decompressRecords(batch, compression, LIMITS.decompressedBytesMax);
  const records = readRecords(batch, { from: startOffset, ...(plain === undefined ? {} : { plain }) });
  if (isRecordsDecodeError(records)) {
    const detail = `The batch at offset ${batch.baseOffset} cannot be read: ${records.error}`;
    throw new SentinelError("storage_error", detail);
  }
  const found = records.find((record) => record.timestamp >= timestamp);
  return found === undefined ? null : { offset: found.offset, timestamp: found.timestamp, epoch: batch.leaderEpoch };
}

/**
 * Deletes all records before `offset`, which must not exceed the high watermark. Returns the new log start offset. Unlike
 * Kafka, it first waits up to `waitMs` for transactions that are open below `offset`, and then fails with `timed_out`.
 */
export async function deleteRecordsBefore(
  replica: Replica,
  offset: Offset,
  clock: Clock,
  waitMs: number,
): Promise<Offset> {
  assertLeads(replica);
  const { highWatermark, visibleHighWatermark, startOffset } = replica;
  if (!(Number.isSafeInteger(offset) && offset >= 0 && offset <= highWatermark)) {
    throw new SentinelError(
      "offset_out_of_range",
      `Cannot delete records before offset ${offset}: ${replica.topic}-${replica.partition} has offsets ` +
        `${startOffset} to ${visibleHighWatermark}`,
      { details: { earliest: startOffset, tail: visibleHighWatermark } },
    );
  }
  // Trailing Raft control batches stay, so that deleting records does not move the visible end.
  const trimTo = Math.min(offset, visibleHighWatermark);
  if (trimTo > replica.lastStableOffset) await untilStable(replica, trimTo, clock, waitMs);
  await withDeadline(replica, replica.trimBefore(trimTo));
  return replica.startOffset;
}

async function untilStable(replica: Replica, offset: Offset, clock: Clock, waitMs: number): Promise<void> {
  const { promise, resolve } = Promise.withResolvers<void>();
  const check = (): void => {
    if (replica.lastStableOffset >= offset || !replica.isLeader || replica.failure !== null) resolve();
  };
  const cancelTimer = clock.after(Math.max(0, Math.min(waitMs, LIMITS.deleteRecordsWaitMsMax)), resolve);
  for (const listeners of [replica.onAdvance, replica.onRole]) listeners.add(check);
  await promise;
  cancelTimer();
  for (const listeners of [replica.onAdvance, replica.onRole]) listeners.delete(check);
  assertLeads(replica);
  if (replica.failure !== null) throw replica.failure;
  const { topic, partition, lastStableOffset } = replica;
  if (lastStableOffset >= offset) return;
  throw new SentinelError(
    "timed_out",
    `Cannot delete records before offset ${offset}: ${topic}-${partition} has an open transaction at offset ` +
      `${lastStableOffset}. Retry when it has ended, or delete only the records before it`,
  );
}
