/**
 * The most recent producer snapshots of one partition in a store. Each covers the batches below its offset, which
 * limits what recovery and truncation must replay. A snapshot is written after the batches that it covers, and the
 * store persists writes in order, so only a truncation can leave a snapshot ahead of the log. Such a snapshot is
 * deleted before the next append. Otherwise it would be trusted once the log had grown past it with different batches.
 */
import { SentinelError } from "../../base/errors.ts";
import type { Offset } from "../../base/ids.ts";
import type { KeyValueStore } from "../key_value_store.ts";
import { decodeProducerSnapshot, encodeProducerSnapshot } from "../producer_snapshot.ts";
import type { ProducerSnapshot, ProducerState } from "../producer_states.ts";
import { WriteBatch } from "../write_batch.ts";
import { PartitionKeys } from "./partition_keys.ts";

/** Truncations are usually short, so the second newest snapshot is usually below the new end offset. */
const SNAPSHOTS_MAX = 2;

export class LsmProducerSnapshots {
  readonly #store: KeyValueStore;
  readonly #keys: PartitionKeys;
  readonly #name: string;
  /** The offsets of the stored snapshots, newest first. */
  #offsets: Offset[] = [];

  constructor(store: KeyValueStore, keys: PartitionKeys, name: string) {
    this.#store = store;
    this.#keys = keys;
    this.#name = name;
  }

  /** The offset of the newest snapshot, or −1 if there is none. */
  get newest(): Offset {
    return this.#offsets[0] ?? -1;
  }

  async store(offset: Offset, { states, transactions }: ProducerSnapshot): Promise<void> {
    const kept = [offset, ...this.#offsets.filter((other) => other !== offset)];
    const write = new WriteBatch().put(this.#keys.producers(offset), encodeProducerSnapshot(states, transactions));
    for (const old of kept.splice(SNAPSHOTS_MAX)) write.delete(this.#keys.producers(old));
    await this.#store.write(write);
    this.#offsets = kept;
  }

  /** Adds operations to `write` that replace all snapshots with one at `offset`. Call `restarted` after the write. */
  restart(write: WriteBatch, offset: Offset, states: readonly ProducerState[]): void {
    for (const old of this.#offsets) write.delete(this.#keys.producers(old));
    write.put(this.#keys.producers(offset), encodeProducerSnapshot(states));
  }

  restarted(offset: Offset): void {
    this.#offsets = [offset];
  }

  /** Loads the newest snapshot at or below `endOffset`. Deletes snapshots above it and snapshots in the old format. */
  async restore(
    endOffset: Offset,
  ): Promise<ProducerSnapshot & { readonly offset: Offset } | null> {
    const deletions = new WriteBatch();
    let found: ProducerSnapshot & { readonly offset: Offset } | null = null;
    this.#offsets = [];
    const scan = this.#store.scan({ ...this.#keys.allProducers, reverse: true });
    try {
      for (let pair = await scan.next(); pair !== null; pair = await scan.next()) {
        const [offset] = PartitionKeys.numbersOf(pair.key);
        if (offset === undefined || offset > endOffset || this.#offsets.length === SNAPSHOTS_MAX) {
          deletions.delete(pair.key);
          continue;
        }
        this.#offsets.push(offset);
        found ??= { offset, ...this.#decode(pair.value, offset) };
      }
    } finally {
      scan.close();
    }
    if (deletions.count > 0) await this.#store.write(deletions);
    return found;
  }

  #decode(bytes: Uint8Array, offset: Offset): ProducerSnapshot {
    const snapshot = decodeProducerSnapshot(bytes, offset);
    if (snapshot === null) {
      throw new SentinelError("storage_error", `A producer snapshot of ${this.#name} in the LSM store is corrupt`);
    }
    return snapshot;
  }
}
