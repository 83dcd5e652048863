/**
 * Key lookups (I28): a lookup returns the newest record of the key that was acknowledged before the lookup started, or
 * a later one. It may return nothing only if no such record exists, a tombstone may have been stored, or the record was
 * trimmed.
 */
import type { Model, PartitionModel } from "../model.ts";
import type { Checker, LookupResponse } from "../observation.ts";
import { Violation } from "../observation.ts";

/** Returns the offset of the key's newest acknowledged record that no power loss may have removed, or −1. */
export function newestAcknowledged(partition: PartitionModel, key: string): number {
  let newest = -1;
  for (const offset of partition.acked) {
    if (offset > newest && !partition.maybeLost.has(offset) && partition.known.get(offset)?.key === key) {
      newest = offset;
    }
  }
  return newest;
}

export const newestOfKey: Checker = (observation, model) => {
  if (observation.kind !== "lookup") return;
  const { partition, key, records, highWatermark, before } = observation;
  const context = `${partition.name}: lookup of key ${key}`;
  if (highWatermark < before.highWatermark) {
    throw new Violation("I24", `${context} reports high watermark ${highWatermark}, down from ${before.highWatermark}`);
  }
  const [record] = records;
  if (record === undefined) return checkNotFound(observation, model, context);
  if (record.value === null) throw new Violation("I28", `${context} returned the tombstone at offset ${record.offset}`);
  if (model.sentRecordOf(record)?.key !== key) {
    throw new Violation("I28", `${context} returned a record of another key, at offset ${record.offset}`);
  }
  if (record.offset < before.newest) {
    throw new Violation(
      "I28",
      `${context} returned offset ${record.offset}, but ${before.newest} was already acknowledged`,
    );
  }
};

function checkNotFound({ partition, key, before: { newest } }: LookupResponse, model: Model, context: string): void {
  if (newest < 0 || partition.known.get(newest)?.isTombstone === true) return;
  if (newest < Math.max(partition.logStart, partition.trimRequestedMax) || partition.topic.hasRetention) return;
  for (const sent of model.records.values()) {
    if (!sent.isTombstone || sent.key !== key || sent.outcome === "rejected") continue;
    if (sent.topicName !== partition.topic.name || sent.partition !== partition.partition) continue;
    const offset = partition.offsetOf.get(sent);
    if (offset === undefined || offset > newest) return;
  }
  throw new Violation(
    "I28",
    `${context} returned nothing, but the record at offset ${newest} was already acknowledged`,
  );
}
