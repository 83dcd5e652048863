/**
 * Transaction markers (KIP-98): the control batches that commit or abort a producer's open transaction in a partition.
 *
 * A marker is transactional, has the producer's id and epoch, no sequence number, and one record (big-endian):
 *
 *   key    version i16 (0), type i16 (0 abort, 1 commit)
 *   value  version i16 (0), coordinatorEpoch i32
 */
import type { Epoch, ProducerId, TimestampMs } from "../base/ids.ts";
import { int16At, putInt32 } from "../bytes/big_endian.ts";
import { buildRecordBatch } from "./build_batch.ts";
import type { RecordBatch } from "./record_batch.ts";
import { RecordCursor } from "./record_cursor.ts";

export type TransactionOutcome = "commit" | "abort";

export interface TransactionMarker {
  readonly producerId: ProducerId;
  readonly producerEpoch: number;
  readonly outcome: TransactionOutcome;
  /** Written for Kafka's tools. Sentinel does not fence by it. Default: 0. */
  readonly coordinatorEpoch?: Epoch;
}

const KEY_BYTES = 4;
const VALUE_BYTES = 6;
const COMMIT_TYPE = 1;

export function buildMarkerBatch(marker: TransactionMarker, nowMs: TimestampMs): RecordBatch {
  const { producerId, producerEpoch, outcome, coordinatorEpoch = 0 } = marker;
  const key = Uint8Array.of(0, 0, 0, outcome === "commit" ? COMMIT_TYPE : 0);
  const value = new Uint8Array(VALUE_BYTES);
  putInt32(value, 2, coordinatorEpoch);
  const options = { nowMs, producerId, producerEpoch, isTransactional: true, isControl: true };
  return buildRecordBatch([{ key, value, headers: [] }], options);
}

/** Builds an abort marker that takes the place of an aborted batch in a response, at the batch's last offset. */
export function abortMarkerFor(batch: RecordBatch): RecordBatch {
  const { producerId, producerEpoch, maxTimestamp, lastOffset, leaderEpoch } = batch;
  const marker = buildMarkerBatch({ producerId, producerEpoch, outcome: "abort" }, Math.max(0, maxTimestamp));
  marker.stamp(lastOffset, leaderEpoch);
  return marker;
}

/** Returns null unless the batch is a marker. A marker that does not clearly say "commit" is an abort. */
export function markerOutcome(batch: RecordBatch): TransactionOutcome | null {
  if (!batch.isControl || !batch.isTransactional) return null;
  if (batch.codec !== "none") return "abort";
  const cursor = new RecordCursor(batch, null);
  const hasType = cursor.next() && cursor.keyBytes >= KEY_BYTES;
  return hasType && int16At(cursor.bytes, cursor.keyStart + 2) === COMMIT_TYPE ? "commit" : "abort";
}

/** Whether the batch has records that a marker commits or aborts. */
export function hasTransactionalRecords(batch: RecordBatch): boolean {
  return batch.isTransactional && !batch.isControl && batch.recordCount > 0;
}

/**
 * Whether the batch is a gap batch that stands for records that the leader has trimmed. Markers may have been among
 * them, so it acts as an abort marker for every open transaction. See `cluster/fill_gaps.ts`.
 */
export function isTrimmedGap(batch: RecordBatch): boolean {
  return batch.isTransactional && !batch.isControl && !batch.hasProducerId && batch.recordCount === 0;
}
