/**
 * Divides the capacity of a shared table among the owners of its entries.
 *
 * An owner may use half of what the other owners leave free. One owner alone therefore gets half of the table, and it
 * takes about log2(capacity) owners to fill it. The rule needs no configuration and no list of owners. It is the dynamic
 * threshold with which switches share packet buffers (Choudhury and Hahne, 1998).
 *
 * The same rule divides the share of a signing key among the subjects of its tokens.
 */
import { assert } from "./assert.ts";
import { SentinelError } from "./errors.ts";

/**
 * The name to which an entry is charged, usually `Caller.owner`. Null is limited only by the capacity. It stands for the
 * broker itself, the administrator, clients of a broker without authentication, and stored entries with no known owner.
 */
export type Owner = string | null;

/** The owner of a subject's entries is its signing key's name, a line feed and the subject. Returns the name. */
export function accountOf(owner: Owner): Owner {
  const end = owner === null ? -1 : owner.indexOf("\n");
  return end === -1 ? owner : owner!.slice(0, end);
}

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

  /** For the name of a signing key, this includes its subjects. */
  usedBy(owner: Owner): number {
    return this.#usedByOwner.get(owner) ?? 0;
  }

  /** Returns how much more `owner` may add now. Never negative. */
  available(owner: Owner): number {
    const own = this.usedBy(owner);
    const leftByOthers = this.#leftByOthers(owner);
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
    this.#count(owner, amount);
    const account = accountOf(owner);
    if (account !== owner) this.#count(account, amount);
    this.#used += amount;
  }

  release(owner: Owner, amount = 1): void {
    this.add(owner, -amount);
  }

  /** Returns the `overloaded` error for an owner that has reached its limit. `remedy` is a sentence without a period. */
  error(owner: Owner, remedy: string): SentinelError {
    const account = accountOf(owner);
    // The error can reach other subjects, for example as the problem of a group, so it does not name this one.
    const [who, others] = account === owner ? [owner, "clients"] : [`A subject of signing key ${account}`, "subjects"];
    const detail = owner === null
      ? `This node has ${this.#used} ${this.#unit}, and the limit is ${this.capacity}`
      : `${who} has ${this.usedBy(owner)} ${this.#unit} on this node, and may use half of the ` +
        `${Math.max(0, this.#leftByOthers(owner))} that other ${others} leave free`;
    return new SentinelError("overloaded", `${detail}. ${remedy}`);
  }

  #leftByOthers(owner: Owner): number {
    const account = accountOf(owner);
    return this.usedBy(owner) + (account === owner ? this.capacity - this.#used : this.available(account));
  }

  #count(owner: Owner, amount: number): void {
    const own = this.usedBy(owner) + amount;
    assert(own >= 0, "An owner cannot release more than it was charged");
    if (own === 0) this.#usedByOwner.delete(owner);
    else this.#usedByOwner.set(owner, own);
  }
}
