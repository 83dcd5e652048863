/** What the workers with leases were told, and what therefore must hold. */
import { Violation } from "./observation.ts";

export const LEASE_GROUP = "workers";
export const LEASE_TOPIC = "lease.topic";

export class LeaseModel {
  /** Rises when all that was told may be gone: without fsync a start may find less. */
  epoch = 0;
  /** Records that are stored for certain. */
  #stored = new Set<number>();
  /** Each record's newest lease that a worker was told of. */
  #told = new Map<number, number>();
  /** The lease with which each record was acknowledged. */
  #acknowledged = new Map<number, number>();
  /** Records whose worker has done them and said so, whether it was heard or not. */
  #worked = new Set<number>();
  #generations = new Set<number>();
  /** Below it an offset may have been given out, lost, and used again: the group takes the new record for the old one. */
  #reusedBelow = 0;

  /** A start that may have lost what was not synced. */
  forget(): void {
    this.epoch += 1;
    for (const offset of this.#told.keys()) this.#reusedBelow = Math.max(this.#reusedBelow, offset + 1);
    this.#stored = new Set();
    this.#told = new Map();
    this.#acknowledged = new Map();
    this.#worked = new Set();
    this.#generations = new Set();
  }

  store(offset: number, epoch: number): void {
    if (epoch === this.epoch && offset >= this.#reusedBelow) this.#stored.add(offset);
  }

  /** Records that no worker has done. */
  get left(): number {
    return [...this.#stored].filter((offset) => !this.#worked.has(offset)).length;
  }

  /** An acknowledgement is sent: it may count from now on. */
  work(offsets: readonly number[], epoch: number): void {
    if (epoch === this.epoch) { for (const offset of offsets) this.#worked.add(offset); }
  }

  /** A worker has these records now, and whoever had them before has them no more. */
  tell(generation: number, offsets: readonly number[], epoch: number): void {
    if (epoch !== this.epoch) return;
    if (this.#generations.has(generation)) throw new Violation("lease", `lease ${generation} was given out twice`);
    this.#generations.add(generation);
    for (const offset of offsets) {
      this.#told.set(offset, Math.max(generation, this.#told.get(offset) ?? 0));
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

  /** In whatever order the answers came: an acknowledged record is in no newer lease, and an old lease acknowledges nothing. */
  #check(offset: number): void {
    const done = this.#acknowledged.get(offset);
    const told = this.#told.get(offset);
    if (done === undefined || told === undefined || told <= done || offset < this.#reusedBelow) return;
    throw new Violation(
      "lease",
      `record ${offset} was acknowledged with lease ${done}, and given out again as ${told}`,
    );
  }
}
