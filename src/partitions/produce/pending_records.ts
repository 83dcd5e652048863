import { SentinelError } from "../../base/errors.ts";
import { accountOf, FairShare, type Owner } from "../../base/fair_share.ts";
import { LIMITS } from "../../base/limits.ts";
import type { ProducerRecord } from "../types.ts";

/** Only requests up to this size may use the last quarter of the limit. */
const SMALL_REQUEST_OBJECTS_MAX = 1_000;

/**
 * Limits the records and headers that are held as objects while they wait for topic creation, another node or the disk.
 * A byte budget cannot limit them, because two bytes of a request can become hundreds of bytes in memory.
 */
export class PendingRecords {
  readonly #objects = new FairShare(LIMITS.brokerPendingObjectsMax, "records and headers waiting to be stored");

  /** Calls `produce` synchronously, or fails with `overloaded`. A request is always accepted if no other is pending. */
  async hold<Result>(
    records: readonly ProducerRecord[],
    produce: () => Promise<Result>,
    owner: Owner = null,
  ): Promise<Result> {
    let objects = records.length;
    for (const { record } of records) objects += record.headers.length;
    const objectsMax = LIMITS.brokerPendingObjectsMax * (objects <= SMALL_REQUEST_OBJECTS_MAX ? 1 : 0.75);
    const held = this.#objects;
    if (held.used > 0 && held.used + objects > objectsMax) {
      const detail = `Too many records and headers are waiting to be stored: ${held.used}; the limit is ${objectsMax}`;
      throw new SentinelError("overloaded", detail);
    }
    if (held.usedBy(accountOf(owner)) > 0 && objects > held.available(owner)) throw held.error(owner, "Retry later");
    held.add(owner, objects);
    try {
      return await produce();
    } finally {
      held.release(owner, objects);
    }
  }
}
