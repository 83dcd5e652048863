/**
 * An object store, scoped to one key prefix. Writes are atomic, and reads are consistent after a write. Failures are
 * `PlatformError`s. A failed write may have been applied, or may still be applied later.
 */
import type { DiskFile } from "./disk.ts";

export interface ObjectStore {
  /** Display name: `s3://NAME/PREFIX`. */
  readonly name: string;
  /** Reads an entire object. Returns null if it does not exist. */
  get(key: string): Promise<{ readonly bytes: Uint8Array; readonly etag: string } | null>;
  /** Fills all of `into` from an object. */
  getRange(key: string, position: number, into: Uint8Array): Promise<void>;
  /** Writes an object of any size, with bounded memory. */
  put(key: string, source: Pick<DiskFile, "readAt">, sizeBytes: number): Promise<void>;
  /**
   * Conditional write: succeeds if the object has this ETag or, if `etag` is null, does not exist. Returns the new
   * ETag, or null if the condition failed.
   */
  swap(key: string, bytes: Uint8Array, etag: string | null): Promise<string | null>;
  /** Does nothing if the object does not exist. */
  remove(key: string): Promise<void>;
  /** Lists one page of objects with this prefix. `from` is the previous page's `next`, or null for the first page. */
  list(prefix: string, from: string | null): Promise<ObjectPage>;
  /** Aborts incomplete uploads that started at least `ageMsMin` ago. */
  removeUnfinished(prefix: string, ageMsMin: number): Promise<void>;
  /** Fails all in-flight and future requests. */
  close(): void;
}

export interface ObjectPage {
  /** `ageMs` is the time since the object was written, by the store's clock. */
  readonly objects: readonly { readonly key: string; readonly ageMs: number }[];
  readonly next: string | null;
}
