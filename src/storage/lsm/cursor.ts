import { compareBytes } from "../../bytes/compare_bytes.ts";
import type { MaybePromise } from "../key_value_store.ts";

/** Several cursors as one, in one direction. */
export class MergeCursor {
  readonly #cursors: readonly EntryCursor[];
  readonly #isDown: boolean;
  #here: EntryCursor | null = null;

  private constructor(cursors: readonly EntryCursor[], isDown: boolean) {
    this.#cursors = cursors;
    this.#isDown = isDown;
    this.#choose();
  }

  /** Over cursors that stand where they shall begin. */
  static over(cursors: readonly EntryCursor[], direction: "up" | "down"): MergeCursor {
    return new MergeCursor(cursors, direction === "down");
  }

  /** The cursor with the entry that is next; null at the end. */
  get here(): EntryCursor | null {
    return this.#here;
  }

  /** Goes to the next entry. */
  step(): MaybePromise<void> {
    const moved = this.#isDown ? this.#here!.down() : this.#here!.up();
    if (moved !== undefined) return moved.then(() => this.#choose());
    this.#choose();
  }

  /** There are few of them: as many as tables in level 0, and levels. */
  #choose(): void {
    let best: EntryCursor | null = null;
    for (const cursor of this.#cursors) {
      if (cursor.key === null) continue;
      if (best === null || this.#isBefore(cursor, best)) best = cursor;
    }
    this.#here = best;
  }

  #isBefore(one: EntryCursor, other: EntryCursor): boolean {
    const order = compareBytes(one.key!, other.key!);
    if (order === 0) return one.sequence > other.sequence;
    return this.#isDown ? order > 0 : order < 0;
  }
}

/**
 * A walk over the entries of one memtable, table or level, all versions of every key. Going up, keys ascend and of one key
 * the newest entry comes first; going down, keys descend and the entries of one key come together, in any order.
 */

export interface EntryCursor {
  /** The key here, or null at the end. Must not be changed. */
  readonly key: Uint8Array | null;
  readonly sequence: number;
  readonly timestamp: number;
  /** A copy; null for a deletion. */
  value(): Uint8Array | null;
  /** Goes to the first entry at or after a key; null: to the first of all. */
  seekUp(key: Uint8Array | null): MaybePromise<void>;
  /** Goes to the last entry before a key; null: to the last of all. */
  seekDown(key: Uint8Array | null): MaybePromise<void>;
  /** Goes to the next entry up. */
  up(): MaybePromise<void>;
  down(): MaybePromise<void>;
}
