import { Violation } from "../../observation.ts";
import type { ClusterObservation } from "../cluster_observation.ts";
import type { PartitionHistory } from "../history.ts";

/**
 * One record per offset (I3, I19, I21): all responses agree on the record at an offset, no record has two offsets, and
 * every record was sent by a client.
 */
export function oneRecordPerOffset(observation: ClusterObservation): void {
  const { partition } = observation;
  if (observation.kind === "read") {
    for (const { offset, value } of observation.records) recordOffset(partition, offset, value);
    return;
  }
  for (const [at, value] of observation.values.entries()) {
    recordOffset(partition, observation.first + at, value);
    partition.acknowledged.add(observation.first + at);
  }
}

function recordOffset(partition: PartitionHistory, offset: number, value: string): void {
  const { name, sent, records, offsets } = partition;
  if (!sent.has(value)) throw new Violation("I19", `${name}: ${value} is at offset ${offset} but was never sent`);
  const other = records.get(offset);
  if (other !== undefined && other !== value) {
    throw new Violation("I3", `${name}: offset ${offset} changed from ${other} to ${value}`);
  }
  const before = offsets.get(value);
  if (before !== undefined && before !== offset) {
    throw new Violation("I21", `${name}: ${value} is at both offset ${before} and offset ${offset}`);
  }
  records.set(offset, value);
  offsets.set(value, offset);
}
