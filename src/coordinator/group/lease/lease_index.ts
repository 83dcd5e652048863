/** The data structures that let a partition with many leases do a constant or logarithmic amount of work per change. */
import type { Offset } from "../../../base/ids.ts";

/** A binary min-heap that can remove any item. Each item stores its position in the field `slot`. */
export class IntrusiveHeap<Slot extends string, Item extends Record<Slot, number>> {
  readonly #items: Item[] = [];
  readonly #slot: Slot;
  readonly #keyOf: (item: Item) => number;

  /** An item's key must not change while it is in the heap. */
  constructor(slot: Slot, keyOf: (item: Item) => number) {
    this.#slot = slot;
    this.#keyOf = keyOf;
  }

  get first(): Item | undefined {
    return this.#items[0];
  }

  add(item: Item): void {
    this.#items.push(item);
    this.#sift(item, this.#items.length - 1);
  }

  remove(item: Item): void {
    const last = this.#items.pop()!;
    if (last !== item) this.#sift(last, item[this.#slot]);
  }

  /** Returns up to `count` items in key order. */
  lowest(count: number): Item[] {
    const found: Item[] = [];
    for (let item = this.first; item !== undefined && found.length < count; item = this.first) {
      found.push(item);
      this.remove(item);
    }
    for (const item of found) this.add(item);
    return found;
  }

  /** Returns the items whose key is below `limit`, in no particular order. */
  below(limit: number): Item[] {
    const found: Item[] = [];
    for (const stack = [0]; stack.length > 0;) {
      const at = stack.pop()!;
      const item = this.#items[at];
      if (item === undefined || this.#keyOf(item) >= limit) continue;
      found.push(item);
      stack.push(2 * at + 1, 2 * at + 2);
    }
    return found;
  }

  /** Moves `item` up or down from the vacant position `at` to where it belongs. */
  #sift(item: Item, at: number): void {
    const items = this.#items;
    const key = this.#keyOf(item);
    for (let parent = (at - 1) >> 1; at > 0 && this.#keyOf(items[parent]!) > key; parent = (at - 1) >> 1) {
      this.#place(items[parent]!, at);
      at = parent;
    }
    for (let child = 2 * at + 1; child < items.length; child = 2 * at + 1) {
      if (child + 1 < items.length && this.#keyOf(items[child + 1]!) < this.#keyOf(items[child]!)) child += 1;
      if (this.#keyOf(items[child]!) >= key) break;
      this.#place(items[child]!, at);
      at = child;
    }
    this.#place(item, at);
  }

  #place(item: Item, at: number): void {
    this.#items[at] = item;
    (item as Record<Slot, number>)[this.#slot] = at;
  }
}

/** Offsets per word, so that a word stays a small integer. */
const WORD_BITS = 30;

/** A sparse bitmap of offsets. */
export class OffsetSet {
  readonly #words = new Map<number, number>();

  has(offset: Offset): boolean {
    return ((this.#words.get(Math.floor(offset / WORD_BITS)) ?? 0) & (1 << offset % WORD_BITS)) !== 0;
  }

  /**
   * Adds the offsets that are absent and removes those that are present. Toggling commutes, so the result is correct
   * even though an offset can briefly be in two leases while the log is replayed.
   */
  toggle(offsets: readonly Offset[]): void {
    for (const offset of offsets) {
      const at = Math.floor(offset / WORD_BITS);
      const word = (this.#words.get(at) ?? 0) ^ (1 << offset % WORD_BITS);
      if (word === 0) this.#words.delete(at);
      else this.#words.set(at, word);
    }
  }
}
