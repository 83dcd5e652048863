/**
 * The recovery point of an LSM store: the synced sizes of the newest WAL and of the manifest. It reuses the file format
 * of a partition log's recovery point, with two alternating slots. The WAL number is stored in the segment base offset
 * field, and the manifest's generation and size in the offset fields.
 */
import type { Disk } from "../../platform/disk.ts";
import { type RecoveryPoint, RecoveryPointFile } from "../recovery_point.ts";
import { Mutex } from "../../base/async.ts";

export interface SyncPoint {
  readonly logNumber: number;
  readonly logBytes: number;
  readonly manifestGeneration: number;
  readonly manifestBytes: number;
  /** Whether the store was closed cleanly at this point, with no writes since. */
  readonly clean: boolean;
}

export function syncPointOf(point: RecoveryPoint): SyncPoint {
  return {
    logNumber: point.segmentBaseOffset,
    logBytes: point.position,
    manifestGeneration: point.endOffset,
    manifestBytes: point.logStartOffset,
    clean: point.clean,
  };
}

export class SyncPointFile {
  readonly #file: RecoveryPointFile;
  readonly #mutex = new Mutex();
  /** The point that the file contained when it was opened, or null if it had no valid one. */
  readonly found: SyncPoint | null;

  private constructor(file: RecoveryPointFile, found: SyncPoint | null) {
    this.#file = file;
    this.found = found;
  }

  static async open(disk: Disk, directory: string, identity: Uint8Array): Promise<SyncPointFile> {
    const { file, point } = await RecoveryPointFile.open(disk, directory, identity);
    return new SyncPointFile(file, point === null ? null : syncPointOf(point));
  }

  /** Durably writes a point. `getPoint` is called under the lock, so an older point never overwrites a newer one. */
  async write(getPoint: () => SyncPoint, slots: "next" | "both" = "next"): Promise<void> {
    await this.#mutex.run(async () => {
      const { logNumber, logBytes, manifestGeneration, manifestBytes, clean } = getPoint();
      const point = {
        segmentBaseOffset: logNumber,
        position: logBytes,
        endOffset: manifestGeneration,
        logStartOffset: manifestBytes,
        clean,
      };
      await (slots === "both" ? this.#file.writeBoth(point) : this.#file.write(point));
    });
  }

  close(): Promise<void> {
    return this.#mutex.run(() => this.#file.close());
  }
}
