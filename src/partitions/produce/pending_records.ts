import { SentinelError } from "../../base/errors.ts";
import { LIMITS } from "../../base/limits.ts";
import type { ProducerRecord } from "../types.ts";

/** A call up to this size may use the last quarter of the limit. */
const SMALL_CALL_OBJECTS_MAX = 1_000;

/**
 * Counts the records and headers that wait as objects, for their topic, another node or the disk. A budget of bytes
 * cannot bound them: two bytes of a request may become some hundred in memory.
 */
export class PendingRecords {
  #objects = 0;

  /** Calls `produce` at once, or fails with `overloaded`. A call that is alone is always taken. */
  async hold<Result>(records: readonly ProducerRecord[], produce: () => Promise<Result>): Promise<Result> {
    let objects = records.length;
    for (const { record } of records) objects += record.headers.length;
    const objectsMax = LIMITS.brokerPendingObjectsMax * (objects <= SMALL_CALL_OBJECTS_MAX ? 1 : 0.75);
    if (this.#objects > 0 && this.#objects + objects > objectsMax) {
      const detail = `${this.#objects} records and headers wait to be stored; the limit is ${objectsMax}`;
      throw new SentinelError("overloaded", detail);
    }
    this.#objects += objects;
    try {
      return await produce();
    } finally {
      this.#objects -= objects;
    }
  }
}
