/**
 * Scrubs an open LSM store: every byte of the live tables and the manifest. Tables are immutable, and the version is
 * pinned during the read so that compaction cannot delete the file. Cached blocks were verified when they were read,
 * and every read from disk is verified again, so corrupt data is never served.
 */
import { isPlatformError, PlatformError, SentinelError } from "../../base/errors.ts";
import { corruptionOf } from "../corruption.ts";
import { type CorruptRange, type Scrubbing, type ScrubThrottle, type ScrubUnit, throttledFile } from "../scrub.ts";
import { BlockCache } from "./block_cache.ts";
import { MANIFEST_FILE } from "./file_names.ts";
import { TableCache } from "./table_cache.ts";
import { emptyTableCounts, TableReader } from "./table_reader.ts";
import type { LsmState } from "./state.ts";
import type { Version } from "./version.ts";

/** Disables the block cache, because a scrub must read from disk. */
const NO_CACHE_BYTES = 0;

export class LsmScrubber implements Scrubbing {
  readonly #state: LsmState;
  /** Keyed by path. */
  readonly #corruptions = new Map<string, CorruptRange>();

  constructor(state: LsmState) {
    this.#state = state;
  }

  get coldBytes(): number {
    return tablesOf(this.#state.versions.current).reduce((sum, { meta }) => sum + meta.sizeBytes, 0);
  }

  get corruption(): readonly CorruptRange[] {
    const live = new Set([this.#manifestPath, ...tablesOf(this.#state.versions.current).map(({ path }) => path)]);
    for (const path of [...this.#corruptions.keys()]) if (!live.has(path)) this.#corruptions.delete(path);
    return [...this.#corruptions.values()];
  }

  units(): ScrubUnit[] {
    const { versions, manifest } = this.#state;
    const units = tablesOf(versions.current).map((table): ScrubUnit => ({
      path: table.path,
      sizeBytes: table.meta.sizeBytes,
      scrub: (throttle) => this.#recordResult(table.path, this.#scrubTable(table, throttle)),
    }));
    units.push({
      path: this.#manifestPath,
      sizeBytes: manifest.sizeBytes,
      scrub: (throttle) => this.#recordResult(this.#manifestPath, this.#scrubManifest(throttle)),
    });
    return units.sort((left, right) => (left.path < right.path ? -1 : left.path > right.path ? 1 : 0));
  }

  get #manifestPath(): string {
    return `${this.#state.location.directory}/${MANIFEST_FILE}`;
  }

  async #recordResult(
    path: string,
    scrubbing: Promise<CorruptRange | null | undefined>,
  ): Promise<readonly CorruptRange[] | null> {
    const found = await scrubbing;
    if (found === undefined) return null;
    if (found === null) this.#corruptions.delete(path);
    else this.#corruptions.set(path, found);
    return found === null ? [] : [found];
  }

  /** Returns the corruption found, null if the table is intact, or undefined if it is no longer live. */
  async #scrubTable(table: TableReader, throttle: ScrubThrottle): Promise<CorruptRange | null | undefined> {
    const { versions, location } = this.#state;
    const version = versions.pin();
    const files = new TableCache(location.disk, 1);
    const throttledFiles = {
      readAt: (path: string, position: number, into: Uint8Array) =>
        throttledFile({ readAt: (at, piece) => files.readAt(path, at, piece) }, throttle).readAt(position, into),
      close: (path: string) => files.close(path),
    };
    try {
      if (!version.contains(table)) return undefined;
      const source = {
        ...versions.source,
        files: throttledFiles,
        cache: new BlockCache(NO_CACHE_BYTES),
        counts: emptyTableCounts(),
      };
      return await this.#runCheck(table.path, () => new TableReader(source, table.meta).verify());
    } finally {
      await files.closeAll();
      versions.unpin(version);
    }
  }

  async #scrubManifest(throttle: ScrubThrottle): Promise<CorruptRange | null | undefined> {
    return await this.#runCheck(this.#manifestPath, () => this.#state.manifest.verify(throttle));
  }

  async #runCheck(path: string, verify: () => Promise<void>): Promise<CorruptRange | null | undefined> {
    try {
      await verify();
      return null;
    } catch (thrown) {
      if (this.#state.isClosing) return undefined;
      if (thrown instanceof SentinelError && thrown.code === "storage_error") return corruptionOf(thrown, path);
      if (!(thrown instanceof PlatformError)) throw thrown;
      const isLost = isPlatformError(thrown, "io") || isPlatformError(thrown, "not_found");
      if (!isLost) return undefined;
      return { path, position: 0, detail: `read failed: ${thrown.message}`, isRepaired: false };
    }
  }
}

function tablesOf(version: Version): TableReader[] {
  return version.levels.flat();
}
