/**
 * An object store, below one prefix. An object is there whole or not at all, and whoever reads after a write sees it.
 * Failures are `PlatformError`s. A write that failed may have happened, or may still happen.
 */
import type { DiskFile } from "./disk.ts";

export interface ObjectStore {
  /** For people: `s3://NAME/PREFIX`. */
  readonly name: string;
  /** A whole object; null when there is none. */
  get(key: string): Promise<{ readonly bytes: Uint8Array; readonly etag: string } | null>;
  /** Fills all of `into` from an object. */
  getRange(key: string, position: number, into: Uint8Array): Promise<void>;
  /** Writes an object of any size, with bounded memory. */
  put(key: string, source: Pick<DiskFile, "readAt">, sizeBytes: number): Promise<void>;
  /** Writes an object if it has this ETag; with null, if there is none. Returns its new ETag, or null: it was not so. */
  swap(key: string, bytes: Uint8Array, etag: string | null): Promise<string | null>;
  /** Nothing happens when there is no such object. */
  remove(key: string): Promise<void>;
  /** A page of the objects whose keys begin so. `from`: the `next` of the page before, null for the first. */
  list(prefix: string, from: string | null): Promise<ObjectPage>;
  /** Frees what is left of writes that were begun at least so long ago, and never ended. */
  removeUnfinished(prefix: string, ageMsMin: number): Promise<void>;
  /** What is under way fails, and all that comes later. */
  close(): void;
}

export interface ObjectPage {
  /** `ageMs`: since it was written, by the store's own clock. */
  readonly objects: readonly { readonly key: string; readonly ageMs: number }[];
  readonly next: string | null;
}
