/**
 * Divides the capacity of a shared table among the owners of its entries.
 *
 * An owner may use half of what the other owners leave free. One owner alone therefore gets half of the table, and it
 * takes about log2(capacity) owners to fill it. The rule needs no configuration and no list of owners. It is the dynamic
 * threshold with which switches share packet buffers (Choudhury and Hahne, 1998).
 */
import { assert } from "./assert.ts";
import { SentinelError } from "./errors.ts";

/**
 * The name to which an entry is charged, usually `Caller.owner`. Null is limited only by the capacity. It stands for the
 * broker itself, the administrator, clients of a broker without authentication, and stored entries with no known owner.
 */
export type Owner = string | null;

/** Counts the entries or bytes of one table by owner. The table stores each entry's owner, in order to release it. */
export class FairShare {
  readonly capacity: number;
  readonly #unit: string;
  readonly #usedByOwner = new Map<Owner, number>();
  #used = 0;

  /** `unit` is a plural noun for error messages, such as "consumer groups". */
  constructor(capacity: number, unit: string) {
    this.capacity = capacity;
    this.#unit = unit;
  }

  /** The total of all owners. */
  get used(): number {
    return this.#used;
  }

  usedBy(owner: Owner): number {
    return this.#usedByOwner.get(owner) ?? 0;
  }

  /** Returns how much more `owner` may add now. Never negative. */
  available(owner: Owner): number {
    const own = this.usedBy(owner);
    const leftByOthers = this.capacity - (this.#used - own);
    return Math.max(0, (owner === null ? leftByOthers : Math.ceil(leftByOthers / 2)) - own);
  }

  /** Charges `amount` to `owner` if it is available, and returns whether it was. */
  tryAdd(owner: Owner, amount = 1): boolean {
    if (amount > this.available(owner)) return false;
    this.add(owner, amount);
    return true;
  }

  /** Charges `amount` even above the limit, for entries that were already admitted or are loaded from disk. */
  add(owner: Owner, amount = 1): void {
    if (amount === 0) return;
    const own = this.usedBy(owner) + amount;
    assert(own >= 0, "An owner cannot release more than it was charged");
    if (own === 0) this.#usedByOwner.delete(owner);
    else this.#usedByOwner.set(owner, own);
    this.#used += amount;
  }

  release(owner: Owner, amount = 1): void {
    this.add(owner, -amount);
  }

  /** Returns the `overloaded` error for an owner that has reached its limit. `remedy` is a sentence without a period. */
  error(owner: Owner, remedy: string): SentinelError {
    const detail = owner === null
      ? `This node has ${this.#used} ${this.#unit}, and the limit is ${this.capacity}`
      : `${owner} has ${this.usedBy(owner)} ${this.#unit} on this node, and may use half of the ` +
        `${Math.max(0, this.capacity - this.#used + this.usedBy(owner))} that other clients leave free`;
    return new SentinelError("overloaded", `${detail}. ${remedy}`);
  }
}
