import { Violation } from "../../observation.ts";
import type { ClusterObservation } from "../cluster_observation.ts";

/**
 * No missing records (I18): a record that was read or acknowledged is in every response that covers its offset, earlier
 * or later. A gap in a response is not a violation by itself, because fetches skip Raft control batches.
 */
export function nothingMissing(observation: ClusterObservation): void {
  const { name, records, skipped } = observation.partition;
  const present = new Set(
    observation.kind === "read"
      ? observation.records.map(({ offset }) => offset)
      : observation.values.map((_, at) => observation.first + at),
  );
  for (const offset of present) {
    if (skipped.has(offset)) throw new Violation("I18", `${name}: a fetch skipped the record at offset ${offset}`);
  }
  if (observation.kind !== "read") return;
  const { from, next, node } = observation;
  for (let offset = from; offset < next; offset += 1) {
    if (present.has(offset)) continue;
    if (records.has(offset)) {
      throw new Violation("I18", `${name}: ${node} does not have ${records.get(offset)} at offset ${offset}`);
    }
    skipped.add(offset);
  }
}
