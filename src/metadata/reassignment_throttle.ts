/**
 * The `--throttle` of `sentinel cluster remove` and `balance`: a rate for every replica that a reassignment adds. It is
 * stored in the metadata log, so that it outlives the command, and the controller clears it when the work is done.
 */
import { Mutex } from "../base/async.ts";
import { SentinelError } from "../base/errors.ts";
import { LIMITS } from "../base/limits.ts";
import type { MetadataLog, MetadataRecord } from "./metadata_log.ts";

export class ReassignmentThrottle {
  readonly #metadata: Pick<MetadataLog, "append" | "whenCurrent">;
  readonly #mutex = new Mutex();
  #bytesPerSecond: number | null = null;
  #idleChecks = 0;

  constructor(metadata: Pick<MetadataLog, "append" | "whenCurrent">) {
    this.#metadata = metadata;
  }

  /** The limit for each node and direction, or null. */
  get bytesPerSecond(): number | null {
    return this.#bytesPerSecond;
  }

  /** Throws if `apply` would, without changing anything. Returns false for records of other tables. */
  validate({ type, bytesPerSecond }: MetadataRecord): boolean {
    if (type !== "reassignment_throttle") return false;
    if (bytesPerSecond === null || (typeof bytesPerSecond === "number" && bytesPerSecond > 0)) return true;
    throw new SentinelError("storage_error", "Invalid reassignment_throttle record in the metadata log");
  }

  /** Applies a metadata record. Returns false if other tables must also see the record. */
  apply(record: MetadataRecord): boolean {
    if (record.type === "snapshot") this.#bytesPerSecond = null;
    if (!this.validate(record)) return false;
    this.#bytesPerSecond = record["bytesPerSecond"] as number | null;
    this.#idleChecks = 0;
    return true;
  }

  snapshot(): MetadataRecord[] {
    return this.#bytesPerSecond === null ? [] : [throttleRecord(this.#bytesPerSecond)];
  }

  /** Runs on the controller. Null removes the throttle. */
  set(bytesPerSecond: number | null): Promise<void> {
    return this.#mutex.run(async () => {
      await this.#metadata.whenCurrent();
      await this.#metadata.append([throttleRecord(bytesPerSecond)]);
    });
  }

  /** The controller calls this once per `membershipCheckMs`. `isIdle`: no reassignment or removal is in progress. */
  expire(isIdle: () => boolean): Promise<void> {
    return this.#mutex.run(async () => {
      if (this.#bytesPerSecond === null) return;
      this.#idleChecks = isIdle() ? this.#idleChecks + 1 : 0;
      if (this.#idleChecks * LIMITS.membershipCheckMs < LIMITS.reassignmentThrottleIdleMs) return;
      await this.#metadata.append([throttleRecord(null)]);
    });
  }
}

function throttleRecord(bytesPerSecond: number | null): MetadataRecord {
  return { type: "reassignment_throttle", bytesPerSecond };
}
