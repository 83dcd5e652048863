import { compareBytes } from "../../bytes/compare_bytes.ts";
import type { KeyRange, KeyValue, MaybePromise, Scan } from "../key_value_store.ts";
import { type EntryCursor, MergeCursor } from "./cursor.ts";

/** The inputs of a scan. */
export interface ScanInputs extends KeyRange {
  readonly cursors: readonly EntryCursor[];
  readonly sequence: number;
  readonly reverse: boolean;
  /** Returns an error if the store can no longer be read, otherwise null. */
  readonly readError: () => Error | null;
  /** Called once, when the scan is exhausted or closed. */
  readonly onClose: () => void;
}

/** Iterates over a snapshot. Returns the newest visible entry of each key and skips deleted keys. */
export class StoreScan implements Scan {
  readonly #inputs: ScanInputs;
  #merge: MergeCursor | null = null;
  #isClosed = false;
  /** The key whose versions are being examined, and the newest visible version so far. */
  #key: Uint8Array | null = null;
  #sequence = -1;
  #value: Uint8Array | null = null;

  constructor(inputs: ScanInputs) {
    this.#inputs = inputs;
  }

  next(): MaybePromise<KeyValue | null> {
    if (this.#isClosed) return null;
    const readError = this.#inputs.readError();
    if (readError !== null) throw readError;
    if (this.#merge !== null) return this.#advance(this.#merge);
    const seeking = this.#seek();
    return seeking === undefined ? this.next() : seeking.then(() => this.next());
  }

  close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#merge = null;
    this.#inputs.onClose();
  }

  #seek(): MaybePromise<void> {
    const { cursors, reverse, from, to } = this.#inputs;
    const seeking: Promise<void>[] = [];
    for (const cursor of cursors) {
      const moved = reverse ? cursor.seekBefore(to ?? null) : cursor.seek(from ?? null);
      if (moved !== undefined) seeking.push(moved);
    }
    const merge = (): void => void (this.#merge = MergeCursor.over(cursors, reverse ? "down" : "up"));
    if (seeking.length === 0) return merge();
    return Promise.all(seeking).then(merge);
  }

  /** Advances to the next live key. Returns a promise only if a block must be read from disk. */
  #advance(merge: MergeCursor): MaybePromise<KeyValue | null> {
    while (true) {
      const current = merge.current;
      const key = current?.key ?? null;
      if (this.#key !== null && (key === null || compareBytes(key, this.#key) !== 0)) {
        const found = this.#value === null ? null : { key: this.#key.slice(), value: this.#value };
        this.#key = this.#value = null;
        this.#sequence = -1;
        if (found !== null) return found;
      }
      if (current === null || key === null || !this.#isInRange(key)) {
        this.close();
        return null;
      }
      this.#key = key;
      const { sequence } = current;
      if (sequence <= this.#inputs.sequence && sequence > this.#sequence) {
        this.#sequence = sequence;
        this.#value = current.value();
      }
      const moved = merge.step();
      if (moved !== undefined) return moved.then(() => this.next());
    }
  }

  #isInRange(key: Uint8Array): boolean {
    const { reverse, from, to } = this.#inputs;
    if (reverse) return from === undefined || compareBytes(key, from) >= 0;
    return to === undefined || compareBytes(key, to) < 0;
  }
}
