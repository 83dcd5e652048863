/**
 * The producer snapshot files of a log. Each holds the producer state below its offset and is written once that part of
 * the log is durable: at each roll, and periodically and at a clean shutdown to limit the startup time. Snapshots are
 * derived data. If one is corrupt or missing, recovery uses an older one or replays the entire log.
 *
 * A snapshot above the log end offset must be deleted. Otherwise the log would grow past it with different batches, and
 * a later recovery would trust it.
 */
import type { Offset } from "../../base/ids.ts";
import { LIMITS } from "../../base/limits.ts";
import type { Disk } from "../../platform/disk.ts";
import type { ProducerSnapshot } from "../producer_states.ts";
import { readSmallFile, replaceFile } from "../file_io.ts";
import { corruption } from "../corruption.ts";
import { decodeProducerSnapshot, encodeProducerSnapshot } from "../producer_snapshot.ts";
import { parseSnapshotFileName, snapshotFileName } from "./segment_file_name.ts";

const SNAPSHOTS_MAX = 2;

export class ProducerSnapshots {
  readonly #disk: Disk;
  readonly #directory: string;
  /** The offsets of the existing snapshots, ascending. */
  #offsets: Offset[];
  /** The log bytes above the latest snapshot, which crash recovery must replay. */
  bytesAbove = 0;

  /** `names` lists the directory. */
  constructor(disk: Disk, directory: string, names: readonly string[]) {
    this.#disk = disk;
    this.#directory = directory;
    this.#offsets = names.flatMap((name) => parseSnapshotFileName(name) ?? []).sort((left, right) => left - right);
  }

  /** The offset of the latest snapshot, or null. */
  get newest(): Offset | null {
    return this.#offsets.at(-1) ?? null;
  }

  /** Whether enough has been written since the latest snapshot to take another one. */
  get isDue(): boolean {
    return this.bytesAbove >= LIMITS.producerSnapshotBytesMax;
  }

  /** Durably writes a snapshot at `offset`. The log must be durable below that offset. */
  async store(offset: Offset, { states, transactions }: ProducerSnapshot): Promise<void> {
    this.bytesAbove = 0;
    await replaceFile(
      this.#disk,
      this.#directory,
      snapshotFileName(offset),
      encodeProducerSnapshot(states, transactions),
    );
    this.#offsets = [...this.#offsets.filter((other) => other !== offset), offset].sort((left, right) => left - right);
  }

  /**
   * Loads the latest valid snapshot and deletes newer corrupt ones. With `isStrict`, rejects on a corrupt snapshot
   * instead.
   */
  async loadNewest(
    { isStrict = false } = {},
  ): Promise<ProducerSnapshot & { readonly offset: Offset } | null> {
    for (const offset of [...this.#offsets].reverse()) {
      const path = `${this.#directory}/${snapshotFileName(offset)}`;
      const bytes = await readSmallFile(this.#disk, path, LIMITS.producerSnapshotFileBytesMax);
      const snapshot = bytes === null ? null : decodeProducerSnapshot(bytes, offset);
      if (snapshot !== null) return { offset, ...snapshot };
      if (isStrict) throw corruption(path, 0, "the producer snapshot is corrupt");
      await this.#remove((other) => other === offset);
    }
    return null;
  }

  /** Deletes the snapshots above `endOffset` and returns true if there were any. The caller must sync the directory. */
  removeAbove(endOffset: Offset): Promise<boolean> {
    return this.#remove((offset) => offset > endOffset);
  }

  /** Deletes all but the latest two snapshots. The older one limits the replay if the latest is corrupt. */
  async removeOld(): Promise<void> {
    const kept = this.#offsets.slice(-SNAPSHOTS_MAX);
    await this.#remove((offset) => !kept.includes(offset));
  }

  async #remove(isUnwanted: (offset: Offset) => boolean): Promise<boolean> {
    const unwanted = this.#offsets.filter(isUnwanted);
    for (const offset of unwanted) {
      const path = `${this.#directory}/${snapshotFileName(offset)}`;
      if (await this.#disk.status(path) !== null) await this.#disk.remove(path);
      this.#offsets = this.#offsets.filter((other) => other !== offset);
    }
    return unwanted.length > 0;
  }
}
