/**
 * The control batch that changes the voter set (Kafka's VotersRecord). The last eight bytes of a voter's directory id
 * hold the replica's incarnation.
 */
import { type Epoch, formatUuid, parseUuid, type ReplicaId, type TimestampMs } from "../base/ids.ts";
import { ByteReader } from "../bytes/byte_reader.ts";
import { int64At, putInt64 } from "../bytes/big_endian.ts";
import { buildRecordBatch } from "../records/build_batch.ts";
import type { RecordBatch } from "../records/record_batch.ts";
import { RecordCursor } from "../records/record_cursor.ts";
import { isSchemaError } from "../schema/message_schema.ts";
import { controlRecordKey, VOTERS_TYPE, votersRecord } from "../schema/internal/raft_records.ts";

/** `epoch`: see `buildRaftBatch`. */
export function buildVotersBatch(voters: readonly ReplicaId[], nowMs: TimestampMs, epoch: Epoch = -1): RecordBatch {
  const value = votersRecord.encode({
    version: 0,
    voters: voters.map(({ node, incarnation }) => {
      const directoryId = new Uint8Array(16);
      putInt64(directoryId, 8, incarnation);
      const kRaftVersionFeature = { minSupportedVersion: 0, maxSupportedVersion: 1 };
      return { voterId: node, voterDirectoryId: formatUuid(directoryId), endpoints: [], kRaftVersionFeature };
    }),
  }, 0);
  const key = controlRecordKey.encodeVersioned({ type: VOTERS_TYPE }, 0);
  return buildRaftBatch(key, value, nowMs, epoch);
}

/**
 * A control batch with one record. The batch checksum does not cover the leader epoch field, so the epoch is repeated in
 * the unused `baseSequence`, where recovery can verify it. Older versions write −1 there.
 */
export function buildRaftBatch(key: Uint8Array, value: Uint8Array, nowMs: TimestampMs, epoch: Epoch): RecordBatch {
  return buildRecordBatch([{ key, value, headers: [] }], { nowMs, isControl: true, baseSequence: epoch });
}

/** Whether this is a batch of `buildRaftBatch` whose leader epoch has been corrupted. */
export function hasCorruptEpoch(batch: RecordBatch): boolean {
  return batch.isControl && !batch.hasProducerId && batch.baseSequence >= 0 && batch.baseSequence !== batch.leaderEpoch;
}

/** Returns null if the batch does not contain a voter set. */
export function votersOf(batch: RecordBatch): readonly ReplicaId[] | null {
  if (!batch.isControl || batch.codec !== "none") return null;
  const cursor = new RecordCursor(batch, null);
  if (!cursor.next() || cursor.keyBytes < 0) return null;
  const valueStart = cursor.keyStart + cursor.keyBytes;
  const key = controlRecordKey.decodeVersioned(cursor.bytes.subarray(cursor.keyStart, valueStart));
  if (isSchemaError(key) || key.type !== VOTERS_TYPE) return null;
  const reader = new ByteReader(cursor.bytes, valueStart);
  const value = votersRecord.decode(reader.take(Math.max(0, reader.varint())), 0);
  if (reader.error !== null || isSchemaError(value)) return null;
  return value.voters.map(({ voterId, voterDirectoryId }) => {
    const directoryId = parseUuid(voterDirectoryId) ?? new Uint8Array(16);
    return { node: voterId, incarnation: int64At(directoryId, 8) };
  });
}
