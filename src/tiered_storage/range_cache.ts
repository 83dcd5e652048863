/**
 * An LRU cache of object ranges, stored in one file with a fixed number of blocks. The file is never synced, and its
 * content is discarded on restart. Disk errors only make reads slower.
 */
import { PlatformError, SentinelError } from "../base/errors.ts";
import { BUCKET_LIMITS } from "../base/tiered_storage_limits.ts";
import { Mutex, Semaphore } from "../base/async.ts";
import type { ObjectStore } from "../platform/object_store.ts";
import type { Disk, DiskFile } from "../platform/disk.ts";

export interface RangeCacheOptions {
  readonly bucket: ObjectStore;
  readonly disk: Disk;
  readonly path: string;
  readonly bytesMax: number;
  readonly blockBytes: number;
  readonly onDownloaded: (bytes: number) => void;
}

/** An immutable object. */
export interface CachedObject {
  readonly key: string;
  readonly sizeBytes: number;
}

/** An in-flight block download, with the readers that are waiting for parts of it. */
interface Download {
  readonly readers: { readonly from: number; readonly into: Uint8Array }[];
  readonly done: Promise<void>;
}

export class RangeCache {
  readonly #options: RangeCacheOptions;
  /** Both maps are keyed by object key and block number. `#stored` is in LRU order. */
  readonly #stored = new Map<string, { readonly slot: number }>();
  readonly #loading = new Map<string, Download>();
  readonly #buffers: Uint8Array[] = [];
  readonly #freeSlots: number[];
  readonly #downloads = new Semaphore(BUCKET_LIMITS.downloadsMax);
  readonly #writes = new Mutex();
  #file: DiskFile | null = null;
  #isClosed = false;

  constructor(options: RangeCacheOptions) {
    this.#options = options;
    const length = Math.floor(options.bytesMax / options.blockBytes);
    this.#freeSlots = Array.from({ length }, (_, at) => length - 1 - at);
  }

  /** Like `DiskFile.readAt`. Prefetches the following blocks, continuing into the `next` object. */
  async readAt(object: CachedObject, position: number, into: Uint8Array, next: CachedObject | null): Promise<number> {
    const { blockBytes } = this.#options;
    const end = Math.min(position + into.length, object.sizeBytes);
    for (let at = position; at < end;) {
      const block = Math.floor(at / blockBytes);
      const upTo = Math.min(end, (block + 1) * blockBytes);
      const read = this.#readBlock(object, block, at % blockBytes, into.subarray(at - position, upTo - position));
      this.#readAhead(object, block, next);
      await read;
      at = upTo;
    }
    return Math.max(0, end - position);
  }

  /** Evicts an object whose cached data was corrupt. The copy in the object store may be intact. */
  evict({ key }: CachedObject): void {
    for (const id of this.#stored.keys()) if (id.startsWith(`${key} `)) this.#drop(id);
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    await this.#writes.run(async () => await this.#file?.close());
  }

  async #readBlock(object: CachedObject, block: number, from: number, into: Uint8Array): Promise<void> {
    const id = `${object.key} ${block}`;
    const stored = this.#stored.get(id);
    if (stored !== undefined) {
      this.#stored.delete(id);
      this.#stored.set(id, stored);
      const count = await this.#file!.readAt(stored.slot * this.#options.blockBytes + from, into).catch(() => 0);
      // The slot may have been reused for another block during the read.
      if (count === into.length && this.#stored.get(id) === stored) return;
    }
    const { readers, done } = this.#load(object, block);
    readers.push({ from, into });
    await done;
  }

  #readAhead(object: CachedObject, block: number, next: CachedObject | null): void {
    const { blockBytes } = this.#options;
    const blocks = Math.ceil(object.sizeBytes / blockBytes);
    for (let ahead = block + 1; ahead <= block + BUCKET_LIMITS.readAheadBlocks; ahead += 1) {
      const [of, at] = ahead < blocks ? [object, ahead] : [next, ahead - blocks];
      if (of === null || at * blockBytes >= of.sizeBytes || this.#loading.size >= BUCKET_LIMITS.downloadsMax) return;
      // Ignore prefetch errors. A reader that needs the block retries and gets the error itself.
      if (!this.#stored.has(`${of.key} ${at}`)) this.#load(of, at).done.catch(() => {});
    }
  }

  #load({ key, sizeBytes }: CachedObject, block: number): Download {
    const { bucket, blockBytes, onDownloaded } = this.#options;
    const id = `${key} ${block}`;
    const known = this.#loading.get(id);
    if (known !== undefined) return known;
    if (this.#loading.size >= BUCKET_LIMITS.readsMax) {
      throw new SentinelError(
        "storage_error",
        `Too many pending reads from ${bucket.name}: the limit is ${BUCKET_LIMITS.readsMax}`,
      );
    }
    const readers: Download["readers"] = [];
    const done = this.#downloads.run(async () => {
      const position = block * blockBytes;
      const buffer = this.#buffers.pop() ?? new Uint8Array(blockBytes);
      try {
        const bytes = buffer.subarray(0, sizeBytes - position);
        await bucket.getRange(key, position, bytes);
        onDownloaded(bytes.length);
        await this.#writes.run(() => this.#store(id, bytes));
        for (const { from, into } of readers) into.set(bytes.subarray(from, from + into.length));
      } finally {
        this.#loading.delete(id);
        this.#buffers.push(buffer);
      }
    });
    this.#loading.set(id, { readers, done });
    return { readers, done };
  }

  async #store(id: string, bytes: Uint8Array): Promise<void> {
    if (this.#isClosed) return;
    const { disk, path, blockBytes } = this.#options;
    this.#drop(id);
    if (this.#freeSlots.length === 0) this.#drop(this.#stored.keys().next().value!);
    const slot = this.#freeSlots.pop()!;
    try {
      if (this.#file === null) await (this.#file = await disk.open(path, "write")).truncate(0);
      await this.#file.writeAt(slot * blockBytes, [bytes]);
      this.#stored.set(id, { slot });
    } catch (thrown) {
      this.#freeSlots.push(slot);
      if (!(thrown instanceof PlatformError)) throw thrown;
    }
  }

  #drop(id: string): void {
    const stored = this.#stored.get(id);
    if (this.#stored.delete(id)) this.#freeSlots.push(stored!.slot);
  }
}
