/**
 * Implements `sentinel log verify` for an LSM store that no broker has open. Checks every byte of the manifest, tables
 * and WALs by the same rules as `recovery.ts`. It modifies nothing and continues after finding corruption.
 */
import { SentinelError } from "../../base/errors.ts";
import type { Disk } from "../../platform/disk.ts";
import { corruptionOf } from "../corruption.ts";
import { decodeSlot, RECOVERY_POINT_FILE } from "../recovery_point.ts";
import { readSmallFile } from "../file_io.ts";
import type { VerifyOptions } from "../scrub.ts";
import { BlockCache } from "./block_cache.ts";
import { MANIFEST_FILE, parseNumberedFile, tableFileName, walFileName } from "./file_names.ts";
import { fileSeed } from "./checksum_seed.ts";
import { WAL_HEADER_BYTES } from "./wal_format.ts";
import { readWalHeader, scanWal } from "./wal_reader.ts";
import { type LoadedManifest, loadManifest } from "./manifest.ts";
import { type SyncPoint, syncPointOf } from "./sync_point.ts";
import { TableCache } from "./table_cache.ts";
import type { TableMeta } from "./table_meta.ts";
import { emptyTableCounts, TableReader } from "./table_reader.ts";
import { groupByLevel, validateLevels } from "./version.ts";

export interface LsmVerifySummary {
  tables: number;
  logs: number;
  bytes: number;
  corruptions: number;
}

export interface LsmVerifyTarget {
  readonly disk: Disk;
  readonly directory: string;
  readonly identity: Uint8Array;
}

/** Reports corruption through `options`. Throws only on disk errors. */
export async function verifyLsm(target: LsmVerifyTarget, options: VerifyOptions): Promise<LsmVerifySummary> {
  return await new LsmVerifier(target, options).run();
}

class LsmVerifier {
  readonly #target: LsmVerifyTarget;
  readonly #options: VerifyOptions;
  readonly #summary: LsmVerifySummary = { tables: 0, logs: 0, bytes: 0, corruptions: 0 };
  #point: SyncPoint | null = null;

  constructor(target: LsmVerifyTarget, options: VerifyOptions) {
    this.#target = target;
    this.#options = options;
  }

  async run(): Promise<LsmVerifySummary> {
    await this.#readPoint();
    const manifest = await this.#readManifest();
    if (manifest === null) return this.#summary;
    for (const { meta } of manifest.tables) await this.#verifyTable(meta);
    await this.#verifyWals(manifest);
    return this.#summary;
  }

  async #readPoint(): Promise<void> {
    const { disk, directory, identity } = this.#target;
    const path = `${directory}/${RECOVERY_POINT_FILE}`;
    const bytes = await readSmallFile(disk, path, 1024 * 1024) ?? new Uint8Array(0);
    let newest = -1;
    for (const slot of [0, 1]) {
      const decoded = decodeSlot(bytes.subarray(slot * 4_096, slot * 4_096 + 64), slot, identity);
      if (decoded === null) this.#reportNote(path, slot * 4_096, `slot ${slot} is invalid`);
      else if (decoded.sequence > newest) {
        newest = decoded.sequence;
        this.#point = syncPointOf(decoded.point);
      }
    }
  }

  async #readManifest(): Promise<LoadedManifest | null> {
    const path = `${this.#target.directory}/${MANIFEST_FILE}`;
    const point = this.#point;
    const trusted = point === null
      ? null
      : { generation: point.manifestGeneration, bytes: point.manifestBytes, isEnd: point.clean };
    try {
      const loaded = await loadManifest(this.#target, trusted);
      if (loaded === null) {
        // A crash during the first startup leaves an empty directory, which is not corruption.
        const names = await this.#target.disk.list(this.#target.directory);
        if (names.some((name) => parseNumberedFile(name) !== null)) {
          this.#reportCorruption(path, 0, "the manifest is missing");
        }
        return null;
      }
      const placed = loaded.tables.map(({ level, meta }) => ({ level, table: { meta } }));
      const error = validateLevels(groupByLevel(placed));
      if (error !== null) this.#reportCorruption(path, 0, error);
      this.#recordProgress(loaded.sizeBytes);
      return loaded;
    } catch (thrown) {
      this.#reportThrown(thrown, path);
      return null;
    }
  }

  async #verifyTable(meta: TableMeta): Promise<void> {
    const { disk, directory, identity } = this.#target;
    const path = `${directory}/${tableFileName(meta.writtenLevel, meta.number)}`;
    this.#summary.tables += 1;
    const status = await disk.status(path);
    if (status === null) return this.#reportCorruption(path, 0, "the file is listed in the manifest but is missing");
    if (status.sizeBytes !== meta.sizeBytes) {
      return this.#reportCorruption(
        path,
        0,
        `the file has ${status.sizeBytes} bytes, but the manifest specifies ${meta.sizeBytes}`,
      );
    }
    const files = new TableCache(disk, 1);
    try {
      const source = { directory, identity, files, cache: new BlockCache(0), counts: emptyTableCounts() };
      await new TableReader(source, meta).verify();
      this.#recordProgress(meta.sizeBytes);
    } catch (thrown) {
      this.#reportThrown(thrown, path);
    } finally {
      await files.closeAll();
    }
  }

  async #verifyWals({ logNumber, flushedSequence }: LoadedManifest): Promise<void> {
    const { disk, directory } = this.#target;
    const point = this.#point;
    const numbers = (await disk.list(directory)).map(parseNumberedFile)
      .flatMap((file) => (file?.kind === "log" && file.number >= logNumber ? [file.number] : []))
      .sort((left, right) => left - right);
    if (point !== null && point.logNumber >= logNumber && !numbers.includes(point.logNumber)) {
      this.#reportCorruption(
        `${directory}/${walFileName(point.logNumber)}`,
        0,
        "the WAL of the recovery point is missing",
      );
    }
    let expected: number | null = flushedSequence;
    for (const number of numbers) {
      expected = await this.#verifyWal(number, number === numbers.at(-1), expected);
    }
  }

  /** Returns the WAL's last sequence number, or null if it is unknown. `expected` is the last one before this WAL. */
  async #verifyWal(number: number, isNewest: boolean, expected: number | null): Promise<number | null> {
    const { disk, directory, identity } = this.#target;
    const path = `${directory}/${walFileName(number)}`;
    const seed = fileSeed(identity, "log", number);
    const point = this.#point;
    this.#summary.logs += 1;
    const file = await disk.open(path, "read");
    try {
      const header = await readWalHeader(file, seed, number);
      if (typeof header === "string") {
        const isPartiallyCreated = isNewest && point !== null && point.logNumber < number && !point.clean;
        if (isPartiallyCreated) {
          this.#reportNote(path, 0, "a crash interrupted the creation of this WAL; the next startup deletes it");
        } else this.#reportCorruption(path, 0, header);
        return null;
      }
      if (expected !== null && header.previousSequence !== expected) {
        const detail = `the WAL continues from sequence ${header.previousSequence}, but the preceding data ends at`;
        this.#reportCorruption(path, 0, `${detail} ${expected}`);
      }
      const end = await scanWal(file, seed, header.previousSequence, () => {});
      this.#recordProgress(end.position);
      const knownBytes = point !== null && point.logNumber === number ? point.logBytes : WAL_HEADER_BYTES;
      const isTruncated = end.position < knownBytes;
      if (end.error === null && !isTruncated) return end.lastSequence;
      const detail = end.error ?? `the WAL ends before its recovery point ${knownBytes}`;
      if (isNewest && !isTruncated && point?.clean !== true) {
        this.#reportNote(path, end.position, `${detail}; the next startup truncates this unsynced tail`);
        return end.lastSequence;
      }
      this.#reportCorruption(path, end.position, detail);
      return null;
    } finally {
      await file.close();
    }
  }

  #recordProgress(bytes: number): void {
    this.#summary.bytes += bytes;
    this.#options.onProgress?.(this.#summary.bytes);
  }

  #reportThrown(thrown: unknown, path: string): void {
    if (!(thrown instanceof SentinelError) || thrown.code !== "storage_error") throw thrown;
    const { path: file, position, detail } = corruptionOf(thrown, path);
    this.#reportCorruption(file, position, detail);
  }

  #reportCorruption(path: string, position: number, detail: string): void {
    this.#summary.corruptions += 1;
    this.#options.onFinding({ severity: "corruption", path, position, detail });
  }

  #reportNote(path: string, position: number, detail: string): void {
    this.#options.onFinding({ severity: "note", path, position, detail });
  }
}
