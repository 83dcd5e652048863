import { SentinelError } from "../../base/errors.ts";
import type { LiveSnapshots } from "./live_snapshots.ts";
import { SkipList } from "./skip_list.ts";

/**
 * The skip list stores sequence numbers as 32-bit deltas. This limit leaves headroom for one write group. Crash
 * recovery leaves a gap in the sequence numbers, which counts toward the limit.
 */
const SEQUENCES_MAX = 2 ** 32 - 2 ** 22;
/** Extra arena space for the last entry, which may exceed the size limit before the memtable is rotated. */
const SPARE_BYTES = 64 * 1024;

/** The writes of one WAL, sorted in memory. */
export class Memtable {
  /** The number of the WAL that holds the same writes. */
  readonly logNumber: number;
  readonly list: SkipList;
  /** The last sequence number that precedes this memtable. */
  readonly previousSequence: number;
  readonly #sequenceBase: number;
  readonly #bytesMax: number;
  #isFrozen = false;
  lastSequence: number;

  /** `sequenceBase` must be lower than every sequence number that will be inserted. */
  constructor(
    log: { readonly number: number; readonly previousSequence: number },
    sequenceBase: number,
    bytesMax: number,
    snapshots: LiveSnapshots,
  ) {
    this.logNumber = log.number;
    this.previousSequence = log.previousSequence;
    this.lastSequence = log.previousSequence;
    this.#sequenceBase = sequenceBase;
    this.#bytesMax = bytesMax;
    this.list = new SkipList(bytesMax + Math.min(bytesMax, SPARE_BYTES), sequenceBase, snapshots);
  }

  get isFrozen(): boolean {
    return this.#isFrozen;
  }

  get isEmpty(): boolean {
    return this.list.count === 0;
  }

  /** Whether the memtable must be rotated. Tombstones count toward its size like other entries. */
  isFull(nextSequence: number): boolean {
    return this.list.arenaBytes >= this.#bytesMax || nextSequence - this.#sequenceBase >= SEQUENCES_MAX;
  }

  /** Makes the memtable immutable. It stays readable. */
  freeze(): void {
    this.#isFrozen = true;
  }

  put(key: Uint8Array, value: Uint8Array, timestamp: number, sequence: number): void {
    this.#requireMutable();
    this.list.put(key, value, timestamp, sequence);
    this.lastSequence = sequence;
  }

  delete(key: Uint8Array, timestamp: number, sequence: number): void {
    this.#requireMutable();
    this.list.delete(key, timestamp, sequence);
    this.lastSequence = sequence;
  }

  /**
   * Inserts a key and value that are adjacent in `bytes`, as in a WAL record. A `valueBytes` of −1 means a tombstone.
   */
  write(
    bytes: Uint8Array,
    keyAt: number,
    keyBytes: number,
    valueBytes: number,
    timestamp: number,
    sequence: number,
  ): void {
    this.#requireMutable();
    this.list.write(bytes, keyAt, keyBytes, valueBytes, timestamp, sequence);
    this.lastSequence = sequence;
  }

  #requireMutable(): void {
    if (this.#isFrozen) throw new SentinelError("storage_error", "Cannot write to a frozen memtable");
  }
}
