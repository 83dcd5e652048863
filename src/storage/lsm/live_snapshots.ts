/** Tracks the sequence numbers of open snapshots, which determine the versions of a key that must be retained. */
import { assert } from "../../base/assert.ts";
import { SentinelError } from "../../base/errors.ts";
import { LIMITS } from "../../base/limits.ts";
import type { StoreSnapshot } from "../key_value_store.ts";

export class LiveSnapshots {
  /** Sorted in ascending order, with one element per open snapshot. */
  readonly #sequences: number[] = [];

  get count(): number {
    return this.#sequences.length;
  }

  /** Returns the sequence number of the oldest snapshot, or `latest` if there is none. */
  oldest(latest: number): number {
    return this.#sequences[0] ?? latest;
  }

  /** Opens a snapshot at `sequence`, which must not be lower than that of any open snapshot. */
  acquire(sequence: number): StoreSnapshot {
    assert(sequence >= (this.#sequences.at(-1) ?? 0), "A new snapshot must not be older than an open one");
    return this.#register(sequence, this.#sequences.length);
  }

  /** Opens another snapshot at the sequence number of an unreleased one. */
  duplicate({ sequence }: StoreSnapshot): StoreSnapshot {
    const at = this.#sequences.lastIndexOf(sequence);
    assert(at >= 0, "The snapshot was released or belongs to another store");
    return this.#register(sequence, at);
  }

  #register(sequence: number, at: number): StoreSnapshot {
    const sequences = this.#sequences;
    if (sequences.length >= LIMITS.storeSnapshotsMax) {
      throw new SentinelError("overloaded", `Too many open snapshots and scans: the limit is ${sequences.length}`);
    }
    sequences.splice(at, 0, sequence);
    let isReleased = false;
    return {
      sequence,
      release: () => {
        if (isReleased) return;
        isReleased = true;
        sequences.splice(sequences.lastIndexOf(sequence), 1);
      },
    };
  }

  /** Whether a snapshot exists in [from, to), and so can see a version written at `from` and overwritten at `to`. */
  hasSnapshotBetween(from: number, to: number): boolean {
    const sequences = this.#sequences;
    if (sequences.length === 0) return false;
    let low = 0;
    let high = sequences.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (sequences[middle]! < from) low = middle + 1;
      else high = middle;
    }
    return low < sequences.length && sequences[low]! < to;
  }
}
