/**
 * No phantom records (I23, I36): every record that is read was sent to this partition with these bytes, and was not
 * rejected.
 */
import { digestOf } from "../model.ts";
import type { Checker } from "../observation.ts";
import { Violation } from "../observation.ts";

export const noPhantom: Checker = (observation, model) => {
  if (observation.kind !== "read" && observation.kind !== "lookup") return;
  const { partition } = observation;
  for (const record of observation.records) {
    const sent = model.sentRecordOf(record);
    const where = `${partition.name} offset ${record.offset}`;
    if (sent === undefined) throw new Violation("I23", `${where} holds a record that was never sent`);
    if (sent.digest !== digestOf(record, record.timestamp)) {
      throw new Violation("I36", `${where} holds record ${sent.id} with modified contents`);
    }
    if (sent.topicName !== partition.topic.name || sent.partition !== partition.partition) {
      throw new Violation("I23", `${where} holds record ${sent.id}, sent to ${sent.topicName}-${sent.partition}`);
    }
    if (sent.outcome === "rejected") throw new Violation("I23", `${where} holds record ${sent.id}, which was rejected`);
  }
};
