/** Adapts the backup of `__consumer_offsets` to the restored logs, which may end earlier than the lost ones. */
import { SentinelError } from "../base/errors.ts";
import type { Offset, PartitionId } from "../base/ids.ts";
import { LIMITS } from "../base/limits.ts";
import { decodeGroupRecord, encodeGroupRecord } from "../coordinator/group/group_records.ts";
import type { GroupRecord } from "../coordinator/group/types.ts";
import type { Compression } from "../platform/compression.ts";
import { buildRecordBatch } from "../records/build_batch.ts";
import { decompressRecords } from "../records/compressed_batch.ts";
import { isRecordsDecodeError, readRecords } from "../records/read_records.ts";
import type { RecordInput } from "../records/record.ts";
import type { Rewrite } from "./log_backup.ts";

/**
 * Whether a restore keeps each type of record. Members, leases and pending transactional offsets are dropped, because
 * they refer to clients, offsets and transactions of the lost cluster.
 */
const IS_RESTORED: Readonly<Record<GroupRecord["type"], boolean>> = {
  "offset": true,
  "queue": true,
  "group": false,
  "consumerGroup": false,
  "consumerMember": false,
  "consumerAssignment": false,
  "pending offsets": false,
  "lease": false,
  "leased partition": false,
};

/**
 * Committed offsets are clamped to `endOf`, the restored log end: a group may have consumed records that were never
 * uploaded, and must not skip the new records that reuse their offsets.
 */
export function rewriteGroups(
  compression: Compression,
  endOf: (topic: string, partition: PartitionId) => Offset | undefined,
): Rewrite {
  return async (batch) => {
    const plain = batch.codec !== "none" &&
      { plain: await decompressRecords(batch, compression, LIMITS.decompressedBytesMax) };
    const stored = readRecords(batch, { ...plain });
    if (isRecordsDecodeError(stored)) {
      throw new SentinelError("storage_error", `The backup of the groups is corrupt: ${stored.error}`);
    }
    const kept = stored.flatMap(({ key, value, timestamp }): RecordInput[] => {
      const record = key && decodeGroupRecord(key, value);
      if (record === null || "invalidReason" in record || !IS_RESTORED[record.type]) return [];
      if (record.type !== "offset" || record.value === null) return [{ key, value, timestamp, headers: [] }];
      const end = endOf(record.topic, record.partition);
      const clamped = { ...record.value, offset: Math.min(record.value.offset, end ?? 0), leaderEpoch: -1 };
      return [{
        ...encodeGroupRecord({ ...record, value: end === undefined ? null : clamped }),
        timestamp,
        headers: [],
      }];
    });
    return kept.length === 0 ? null : buildRecordBatch(kept, { nowMs: batch.maxTimestamp });
  };
}
