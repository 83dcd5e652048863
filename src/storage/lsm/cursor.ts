import { compareBytes } from "../../bytes/compare_bytes.ts";
import type { MaybePromise } from "../key_value_store.ts";

/** Merges several cursors into one that iterates in a single direction. */
export class MergeCursor {
  readonly #cursors: readonly EntryCursor[];
  readonly #isReverse: boolean;
  #current: EntryCursor | null = null;

  private constructor(cursors: readonly EntryCursor[], isReverse: boolean) {
    this.#cursors = cursors;
    this.#isReverse = isReverse;
    this.#choose();
  }

  /** Requires that the cursors are already positioned. */
  static over(cursors: readonly EntryCursor[], direction: "up" | "down"): MergeCursor {
    return new MergeCursor(cursors, direction === "down");
  }

  /** The cursor that holds the current entry, or null at the end. */
  get current(): EntryCursor | null {
    return this.#current;
  }

  /** Advances to the next entry. */
  step(): MaybePromise<void> {
    const moved = this.#isReverse ? this.#current!.prev() : this.#current!.next();
    if (moved !== undefined) return moved.then(() => this.#choose());
    this.#choose();
  }

  /** A linear search is enough: there is only one cursor per level-0 table and per deeper level. */
  #choose(): void {
    let best: EntryCursor | null = null;
    for (const cursor of this.#cursors) {
      if (cursor.key === null) continue;
      if (best === null || this.#isBefore(cursor, best)) best = cursor;
    }
    this.#current = best;
  }

  #isBefore(one: EntryCursor, other: EntryCursor): boolean {
    const order = compareBytes(one.key!, other.key!);
    if (order === 0) return one.sequence > other.sequence;
    return this.#isReverse ? order > 0 : order < 0;
  }
}

/**
 * An iterator over all versions of all keys in a memtable, table or level. Forward iteration returns keys in ascending
 * order, newest version first. Reverse iteration returns keys in descending order; the versions of a key are adjacent
 * but unordered.
 */

export interface EntryCursor {
  /** The current key, or null at the end. The caller must not modify it. */
  readonly key: Uint8Array | null;
  readonly sequence: number;
  readonly timestamp: number;
  /** Returns a copy of the value, or null for a tombstone. */
  value(): Uint8Array | null;
  /** Positions the cursor at the first entry at or after `key`, or at the very first entry if `key` is null. */
  seek(key: Uint8Array | null): MaybePromise<void>;
  /** Positions the cursor at the last entry before `key`, or at the very last entry if `key` is null. */
  seekBefore(key: Uint8Array | null): MaybePromise<void>;
  /** Advances to the next entry in ascending order. */
  next(): MaybePromise<void>;
  prev(): MaybePromise<void>;
}
