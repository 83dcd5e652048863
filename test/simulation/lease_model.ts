/** A model of the lease group. It checks the responses that workers receive against each other. */
import { Violation } from "./observation.ts";

export const LEASE_GROUP = "workers";
export const LEASE_TOPIC = "lease.topic";

export class LeaseModel {
  /** Incremented when earlier responses may no longer hold. Without fsync, a restart can lose acknowledged state. */
  epoch = 0;
  /** Offsets of the records that are known to be stored. */
  #stored = new Set<number>();
  /** The generation of the newest lease granted for each record. */
  #granted = new Map<number, number>();
  /** The generation of the lease under which each record was acknowledged. */
  #acknowledged = new Map<number, number>();
  /**
   * Records for which a worker has sent an acknowledgement, whether or not the broker received it. A lost response hides
   * which it was, and at-least-once delivery holds either way, because the worker has processed the record.
   */
  #processed = new Set<number>();
  #generations = new Set<number>();
  /**
   * Offsets below this one may have been leased, lost and reused. The group then mistakes the new record for the old
   * one. They are exempt from the checks because that is the documented cost of a durability below `fsync`. With `fsync`
   * this stays 0.
   */
  #reusedBelow = 0;

  /** Call after a restart that may have lost unsynced data. */
  forget(): void {
    this.epoch += 1;
    for (const offset of this.#granted.keys()) this.#reusedBelow = Math.max(this.#reusedBelow, offset + 1);
    this.#stored = new Set();
    this.#granted = new Map();
    this.#acknowledged = new Map();
    this.#processed = new Set();
    this.#generations = new Set();
  }

  store(offset: number, epoch: number): void {
    if (epoch === this.epoch && offset >= this.#reusedBelow) this.#stored.add(offset);
  }

  /** The number of records that no worker has processed. */
  get remaining(): number {
    return [...this.#stored].filter((offset) => !this.#processed.has(offset)).length;
  }

  /** Records that an acknowledgement was sent. It may take effect at any time from now on. */
  onAckSent(offsets: readonly number[], epoch: number): void {
    if (epoch === this.epoch) { for (const offset of offsets) this.#processed.add(offset); }
  }

  /** Records a new lease, which supersedes all earlier leases of these records. */
  onGranted(generation: number, offsets: readonly number[], epoch: number): void {
    if (epoch !== this.epoch) return;
    if (this.#generations.has(generation)) throw new Violation("lease", `lease ${generation} was granted twice`);
    this.#generations.add(generation);
    for (const offset of offsets) {
      this.#granted.set(offset, Math.max(generation, this.#granted.get(offset) ?? 0));
      this.#check(offset);
    }
  }

  acknowledge(generation: number, offsets: readonly number[], epoch: number): void {
    if (epoch !== this.epoch) return;
    for (const offset of offsets) {
      this.#acknowledged.set(offset, generation);
      this.#check(offset);
    }
  }

  /**
   * Regardless of response order, an acknowledged record must not be in a newer lease, and a superseded lease must not
   * acknowledge a record.
   */
  #check(offset: number): void {
    const done = this.#acknowledged.get(offset);
    const granted = this.#granted.get(offset);
    if (done === undefined || granted === undefined || granted <= done || offset < this.#reusedBelow) return;
    throw new Violation(
      "lease",
      `record ${offset} was acknowledged under lease ${done}, but leased again as ${granted}`,
    );
  }
}
