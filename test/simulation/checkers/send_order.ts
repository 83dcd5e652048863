/** Send order (I22): records that one connection sends to one partition get offsets in send order. */
import type { SentRecord } from "../model.ts";
import type { Checker } from "../observation.ts";
import { Violation } from "../observation.ts";

export const sendOrder: Checker = (observation, model) => {
  if (observation.kind !== "read") return;
  const { partition, records } = observation;
  /** The latest record of each connection. Offsets increase within a read, so `order` must increase too. */
  const newest = new Map<string, SentRecord>();
  for (const record of records) {
    const sent = model.sentRecordOf(record);
    if (sent === undefined) continue;
    const before = newest.get(sent.session);
    if (before !== undefined && before.order >= sent.order) {
      throw new Violation(
        "I22",
        `${partition.name}: record ${sent.id} is stored after record ${before.id}, which was sent later`,
      );
    }
    newest.set(sent.session, sent);
  }
};
