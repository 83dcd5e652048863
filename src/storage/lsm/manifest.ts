/**
 * The manifest records the live tables, their levels, and the first WAL that recovery must replay. It is an append-only
 * file of edits, which are applied in order on load. Recovery writes a new manifest and renames it over the old one,
 * because edits that a killed process left in the page cache cannot be relied on until they are durable.
 */
import { LIMITS } from "../../base/limits.ts";
import type { Disk, DiskFile } from "../../platform/disk.ts";
import { corruption } from "../corruption.ts";
import { type ScrubThrottle, throttledFile } from "../scrub.ts";
import { readSmallFile, rewriteRange } from "../file_io.ts";
import { MANIFEST_FILE, TEMPORARY_SUFFIX } from "./file_names.ts";
import { fileSeed } from "./checksum_seed.ts";
import {
  decodeManifestEdit,
  decodeManifestHeader,
  encodeManifestEdit,
  encodeManifestHeader,
  hasEditAfter,
  MANIFEST_HEADER_BYTES,
  type ManifestEdit,
  type PlacedTable,
} from "./manifest_edit.ts";

/** The result of applying all edits. */
export interface ManifestState {
  readonly flushedSequence: number;
  readonly lastSequence: number;
  readonly logNumber: number;
  readonly nextFileNumber: number;
  readonly tables: readonly PlacedTable[];
}

export interface LoadedManifest extends ManifestState {
  readonly generation: number;
  /** The size up to the end of the last valid edit. */
  readonly sizeBytes: number;
  /** The length of the prefix that is known to be synced. */
  readonly syncedBytes: number;
}

interface ManifestLocation {
  readonly disk: Disk;
  readonly directory: string;
  readonly identity: Uint8Array;
}

/**
 * Loads the manifest, or returns null if there is none. `trusted` specifies how many bytes of a generation are known to
 * be synced. An invalid edit is a torn write only if it is the last edit and starts after those bytes. Otherwise it is
 * corruption.
 */
export async function loadManifest(
  location: ManifestLocation,
  trusted: { readonly generation: number; readonly bytes: number; readonly isEnd: boolean } | null,
): Promise<LoadedManifest | null> {
  const path = `${location.directory}/${MANIFEST_FILE}`;
  const status = await location.disk.status(path);
  if (status === null) return null;
  const bytes = await readSmallFile(location.disk, path, LIMITS.lsmManifestBytesMax);
  if (bytes === null) throw corruption(path, 0, `the manifest is too large: ${status.sizeBytes} bytes`);
  const generation = decodeManifestHeader(bytes, fileSeed(location.identity, "manifest", 0));
  if (typeof generation === "string") throw corruption(path, 0, generation);
  const trustedBytes = trusted !== null && trusted.generation === generation ? trusted.bytes : 0;
  const seed = fileSeed(location.identity, "manifest", generation);
  let state: ManifestState | null = null;
  let at = MANIFEST_HEADER_BYTES;
  while (at < bytes.length) {
    const decoded = decodeManifestEdit(bytes, seed, at);
    if (typeof decoded === "string") {
      if (state === null || at < trustedBytes || hasEditAfter(bytes, seed, at)) throw corruption(path, at, decoded);
      break;
    }
    const next = applyEdit(state, decoded.edit);
    if (typeof next === "string") throw corruption(path, at, next);
    state = next;
    at = decoded.end;
  }
  if (state === null || at < trustedBytes) throw corruption(path, at, "the manifest is truncated");
  if (trustedBytes > 0 && trusted!.isEnd && at !== trustedBytes) {
    throw corruption(path, trustedBytes, "the manifest extends past the end recorded at clean shutdown");
  }
  return { ...state, generation, sizeBytes: at, syncedBytes: trustedBytes };
}

/** Returns the state after an edit, or an error message if the edit is invalid. */
function applyEdit(state: ManifestState | null, edit: ManifestEdit): ManifestState | string {
  const { flushedSequence, lastSequence, logNumber, nextFileNumber } = edit;
  const numbers = [flushedSequence, lastSequence, logNumber, nextFileNumber];
  if (!numbers.every((number) => Number.isSafeInteger(number))) return "edit contains a number that is too large";
  if (
    state !== null && (flushedSequence < state.flushedSequence || lastSequence < state.lastSequence ||
      logNumber < state.logNumber || nextFileNumber < state.nextFileNumber)
  ) return "edit decreases a sequence or file number";
  const tables = new Map((state?.tables ?? []).map((table) => [table.meta.number, table]));
  for (const number of edit.removed) {
    if (!tables.delete(number)) return `edit removes table ${number}, which does not exist`;
  }
  for (const table of edit.added) {
    const { number, sizeBytes } = table.meta;
    if (tables.has(number)) return `edit adds table ${number}, which already exists`;
    if (number >= nextFileNumber || !Number.isSafeInteger(sizeBytes)) {
      return `edit adds table ${number} with an invalid number or size`;
    }
    tables.set(number, table);
  }
  return { flushedSequence, lastSequence, logNumber, nextFileNumber, tables: [...tables.values()] };
}

/** The open manifest file. Calls must not overlap. */
export class Manifest {
  readonly #location: ManifestLocation;
  #file: DiskFile | null = null;
  #seed = 0;
  generation: number;
  /** The number of valid, synced bytes. */
  sizeBytes = 0;

  /** `generation` is the highest generation that may exist on disk. */
  constructor(location: ManifestLocation, generation: number) {
    this.#location = location;
    this.generation = generation;
  }

  get #path(): string {
    return `${this.#location.directory}/${MANIFEST_FILE}`;
  }

  /** Durably writes the full state as the next generation. On failure, the previous generation stays in effect. */
  async rewrite(state: ManifestState, orFail: (sync: () => Promise<void>) => Promise<void>): Promise<void> {
    const { disk, directory, identity } = this.#location;
    const generation = this.generation + 1;
    const seed = fileSeed(identity, "manifest", generation);
    const header = encodeManifestHeader(generation, fileSeed(identity, "manifest", 0));
    const { tables, ...numbers } = state;
    const edit = encodeManifestEdit({ ...numbers, removed: [], added: tables }, seed, MANIFEST_HEADER_BYTES);
    const temporary = `${this.#path}${TEMPORARY_SUFFIX}`;
    const file = await disk.open(temporary, "write");
    try {
      await file.truncate(0);
      await file.writeAt(0, [header, edit]);
      await orFail(() => file.sync());
      await disk.rename(temporary, this.#path);
      await orFail(() => disk.syncDirectory(directory));
    } catch (thrown) {
      await file.close();
      // Free the space in case the disk is full. If this fails, the next recovery cleans up the file.
      await disk.remove(temporary).catch(() => {});
      throw thrown;
    }
    await this.#file?.close();
    this.#file = file;
    this.#seed = seed;
    this.generation = generation;
    this.sizeBytes = header.length + edit.length;
  }

  /** Reopens the loaded manifest for appending and makes it durable. Used when the disk is too full for a rewrite. */
  async resume(loaded: LoadedManifest, orFail: (sync: () => Promise<void>) => Promise<void>): Promise<void> {
    const { disk, directory, identity } = this.#location;
    const file = this.#file = await disk.open(this.#path, "write");
    if (await file.sizeBytes() > loaded.sizeBytes) await file.truncate(loaded.sizeBytes);
    await rewriteRange(file, loaded.syncedBytes, loaded.sizeBytes);
    await orFail(() => file.sync());
    await orFail(() => disk.syncDirectory(directory));
    this.#seed = fileSeed(identity, "manifest", loaded.generation);
    this.generation = loaded.generation;
    this.sizeBytes = loaded.sizeBytes;
  }

  /** Durably appends an edit. If the write fails, the file is truncated to its previous size. */
  async append(edit: ManifestEdit, orFail: (sync: () => Promise<void>) => Promise<void>): Promise<void> {
    const file = this.#file!;
    const bytes = encodeManifestEdit(edit, this.#seed, this.sizeBytes);
    try {
      await file.writeAt(this.sizeBytes, [bytes]);
    } catch (thrown) {
      await orFail(async () => {
        await file.truncate(this.sizeBytes);
        await file.sync();
      });
      throw thrown;
    }
    await orFail(() => file.sync());
    this.sizeBytes += bytes.length;
  }

  /** Rereads the synced part of the manifest, and throws if it is corrupt. */
  async verify(throttle: ScrubThrottle): Promise<void> {
    const { disk, identity } = this.#location;
    const { sizeBytes, generation } = this;
    const seed = this.#seed;
    const bytes = new Uint8Array(sizeBytes);
    const file = await disk.open(this.#path, "read");
    let count: number;
    try {
      count = await throttledFile(file, throttle).readAt(0, bytes);
    } finally {
      await file.close();
    }
    const found = decodeManifestHeader(bytes.subarray(0, count), fileSeed(identity, "manifest", 0));
    if (typeof found === "string") throw corruption(this.#path, 0, found);
    // A concurrent rewrite has already renamed the next generation into place.
    if (found > generation) return;
    if (found < generation) {
      throw corruption(this.#path, 0, `the manifest has generation ${found}, expected ${generation}`);
    }
    if (count < sizeBytes) throw corruption(this.#path, count, "the manifest is truncated");
    for (let at = MANIFEST_HEADER_BYTES; at < sizeBytes;) {
      const decoded = decodeManifestEdit(bytes, seed, at);
      if (typeof decoded === "string") throw corruption(this.#path, at, decoded);
      at = decoded.end;
    }
  }

  async close(): Promise<void> {
    await this.#file?.close();
  }
}
