/**
 * One record per offset (I19): all readers always see the same record at an offset. No duplicates (I21): a record has
 * only one offset.
 */
import type { PartitionModel, SentRecord } from "../model.ts";
import type { Checker } from "../observation.ts";
import { Violation } from "../observation.ts";

export const oneRecordPerOffset: Checker = (observation, model) => {
  if (observation.kind === "acknowledged") {
    observation.records.forEach((sent, at) => recordOffset(observation.partition, observation.first + at, sent));
  } else if (observation.kind === "read" || observation.kind === "lookup") {
    for (const record of observation.records) {
      const sent = model.sentRecordOf(record);
      if (sent !== undefined) recordOffset(observation.partition, record.offset, sent);
    }
  }
};

function recordOffset(partition: PartitionModel, offset: number, sent: SentRecord): void {
  const known = partition.known.get(offset);
  if (known === sent) {
    partition.maybeLost.delete(offset);
    return;
  }
  if (known !== undefined) {
    if (!partition.maybeLost.has(offset)) {
      throw new Violation(
        "I19",
        `${partition.name} offset ${offset} changed from record ${known.id} to record ${sent.id}`,
      );
    }
    // A power loss removed the old record, and therefore all later records too.
    for (const later of [...partition.maybeLost]) if (later >= offset) partition.forget(later);
  }
  const otherOffset = partition.offsetOf.get(sent);
  if (otherOffset !== undefined) {
    throw new Violation(
      "I21",
      `${partition.name} has record ${sent.id} at offset ${otherOffset} and at offset ${offset}`,
    );
  }
  partition.known.set(offset, sent);
  partition.offsetOf.set(sent, offset);
}
