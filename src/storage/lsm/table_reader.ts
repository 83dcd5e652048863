/**
 * Reads one table with positional reads through the block cache. The footer, filter and index are loaded once, and data
 * blocks on demand. Every length is validated against the file size before allocating, and every block against its
 * checksum. Corruption raises a `storage_error` that names the file.
 */
import type { SentinelError } from "../../base/errors.ts";
import { LIMITS } from "../../base/limits.ts";
import { compareBytes } from "../../bytes/compare_bytes.ts";
import type { MaybePromise } from "../key_value_store.ts";
import { corruption } from "../corruption.ts";
import { type Block, BLOCK_HEADER_BYTES, decodeBlock, verifyBlock } from "./block.ts";
import type { BlockCache, TableBlocks } from "./block_cache.ts";
import { type BloomFilter, decodeBloomFilter, filterHash } from "./bloom_filter.ts";
import { tableFileName } from "./file_names.ts";
import { fileSeed, seedAt } from "./checksum_seed.ts";
import { readUint64 } from "./int64_le.ts";
import type { TableCache } from "./table_cache.ts";
import { decodeTableFooter, FOOTER_END_BYTES, footerBytesOf, type TableFooter } from "./table_footer.ts";
import type { TableMeta } from "./table_meta.ts";

/** The position and size of a block in the table file. */
interface BlockHandle {
  readonly position: number;
  readonly sizeBytes: number;
}

export interface TableSource {
  readonly directory: string;
  readonly identity: Uint8Array;
  readonly files: Pick<TableCache, "readAt" | "close">;
  readonly cache: BlockCache;
  readonly counts: TableCounts;
}

/** Table read statistics. See `StoreStats`. */
export interface TableCounts {
  blocksRead: number;
  tablesProbed: number;
  filterRejections: number;
  filterFalsePositives: number;
}

export function emptyTableCounts(): TableCounts {
  return { blocksRead: 0, tablesProbed: 0, filterRejections: 0, filterFalsePositives: 0 };
}

export class TableReader {
  readonly meta: TableMeta;
  readonly path: string;
  readonly #files: TableSource["files"];
  readonly #seed: number;
  readonly #blocks: TableBlocks;
  readonly #counts: TableCounts;
  #footer: TableFooter | null = null;

  constructor(source: TableSource, meta: TableMeta) {
    this.meta = meta;
    this.path = `${source.directory}/${tableFileName(meta.writtenLevel, meta.number)}`;
    this.#files = source.files;
    this.#seed = fileSeed(source.identity, "table", meta.number);
    this.#blocks = source.cache.blocksOf();
    this.#counts = source.counts;
  }

  /**
   * Returns the newest value visible at `sequence`, null for a tombstone, or undefined if the table has no such entry.
   */
  get(key: Uint8Array, sequence: number): MaybePromise<Uint8Array | null | undefined> {
    if (compareBytes(key, this.meta.minKey) < 0 || compareBytes(key, this.meta.maxKey) > 0) return undefined;
    this.#counts.tablesProbed += 1;
    const footer = this.#footer;
    if (footer === null) return this.#getAsync(key, sequence);
    const filter = this.#blocks.get(footer.filterPosition) as BloomFilter | null;
    if (filter === null) return this.#getAsync(key, sequence);
    if (!filter.mayContain(filterHash(key))) return this.#rejected();
    const index = this.#blocks.get(footer.indexPosition) as Block | null;
    if (index === null) return this.#getAsync(key, sequence);
    const blockNumber = index.lastAtOrBefore(key);
    if (blockNumber < 0) return this.#falsePositive();
    const block = this.#blocks.get(this.#handleAt(index, blockNumber).position) as Block | null;
    return block === null ? this.#getAsync(key, sequence) : this.#valueIn(block, key, sequence);
  }

  async #getAsync(borrowed: Uint8Array, sequence: number): Promise<Uint8Array | null | undefined> {
    // The caller may reuse its buffer as soon as `get` returns.
    const key = new Uint8Array(borrowed);
    if (!(await this.#filter()).mayContain(filterHash(key))) return this.#rejected();
    const index = await this.index();
    const blockNumber = index.lastAtOrBefore(key);
    if (blockNumber < 0) return this.#falsePositive();
    return this.#valueIn(await this.blockAt(index, blockNumber), key, sequence);
  }

  #rejected(): undefined {
    this.#counts.filterRejections += 1;
    return undefined;
  }

  #falsePositive(): undefined {
    this.#counts.filterFalsePositives += 1;
    return undefined;
  }

  #valueIn(block: Block, key: Uint8Array, sequence: number): Uint8Array | null | undefined {
    const entry = block.find(key, sequence);
    return entry < 0 ? this.#falsePositive() : block.valueAt(entry);
  }

  /** Returns the index block. Entry n holds the first key and the handle of data block n. */
  index(): MaybePromise<Block> {
    const cached = this.#footer === null ? null : this.#blocks.get(this.#footer.indexPosition);
    return cached === null ? this.#loadIndex() : cached as Block;
  }

  blockAt(index: Block, blockNumber: number): MaybePromise<Block> {
    const handle = this.#handleAt(index, blockNumber);
    const cached = this.#blocks.get(handle.position);
    if (cached !== null) return cached as Block;
    return this.#loadBlocks(index, blockNumber, 1, true).then((blocks) => blocks[0]!);
  }

  /** Returns the block if it is cached, otherwise null. */
  cachedBlockAt(index: Block, blockNumber: number): Block | null {
    return this.#blocks.get(this.#handleAt(index, blockNumber).position) as Block | null;
  }

  /**
   * Reads consecutive blocks from `blockNumber` in one call: up to `bytesMax` in total, but at least one. `fillCache`
   * adds them to the block cache. Compaction does not set it, because it reads each block only once.
   */
  async blocksFrom(index: Block, blockNumber: number, bytesMax: number, fillCache: boolean): Promise<Block[]> {
    let bytes = this.#handleAt(index, blockNumber).sizeBytes;
    let count = 1;
    while (blockNumber + count < index.count) {
      bytes += this.#handleAt(index, blockNumber + count).sizeBytes;
      if (bytes > bytesMax) break;
      count += 1;
    }
    return await this.#loadBlocks(index, blockNumber, count, fillCache);
  }

  /** Reads every block from disk, and throws if the table is corrupt. */
  async verify(): Promise<void> {
    this.#footer = null;
    const index = await this.#loadIndex();
    await this.#filter();
    let entries = 0;
    for (let blockNumber = 0; blockNumber < index.count;) {
      const blocks = await this.blocksFrom(index, blockNumber, LIMITS.lsmSliceBytes, false);
      for (const block of blocks) entries += block.count;
      blockNumber += blocks.length;
    }
    const { entryCount } = this.meta;
    if (entries !== entryCount) throw this.#corruption(0, `the table has ${entries} entries, expected ${entryCount}`);
  }

  /** Evicts the table's blocks from the cache and closes its file. */
  async release(): Promise<void> {
    this.#blocks.clear();
    await this.#files.close(this.path);
  }

  // -- Internals ----------------------------------------------------------------------------------------------------

  #handleAt(index: Block, blockNumber: number): BlockHandle {
    const value = index.valueViewAt(blockNumber)!;
    const view = new DataView(value.buffer, value.byteOffset, value.length);
    return { position: readUint64(view, 0), sizeBytes: readUint64(view, 8) };
  }

  async #loadFooter(): Promise<TableFooter> {
    if (this.#footer !== null) return this.#footer;
    const { sizeBytes, footerCrc } = this.meta;
    const end = new Uint8Array(FOOTER_END_BYTES);
    const count = await this.#files.readAt(this.path, Math.max(0, sizeBytes - FOOTER_END_BYTES), end);
    if (count !== FOOTER_END_BYTES) {
      throw this.#corruption(0, `the file is shorter than the ${sizeBytes} bytes in the manifest`);
    }
    const footerBytes = footerBytesOf(end, sizeBytes);
    if (typeof footerBytes === "string") throw this.#corruption(sizeBytes - FOOTER_END_BYTES, footerBytes);
    const position = sizeBytes - footerBytes;
    const bytes = new Uint8Array(footerBytes);
    await this.#readFully(position, bytes);
    const footer = decodeTableFooter(bytes, this.#seed, position);
    if (typeof footer === "string") throw this.#corruption(position, footer);
    if (new DataView(bytes.buffer).getUint32(footerBytes - 8, true) !== footerCrc) {
      throw this.#corruption(position, "the footer checksum does not match the manifest");
    }
    this.#footer = footer;
    return footer;
  }

  async #loadIndex(): Promise<Block> {
    const footer = await this.#loadFooter();
    const { indexPosition, indexBytes, filterPosition } = footer;
    const contents = await this.#readBlock(indexPosition, indexBytes);
    const index = decodeBlock(contents);
    if (typeof index === "string") throw this.#corruption(indexPosition, index);
    if (index.count === 0) throw this.#corruption(indexPosition, "index block is empty");
    // Validate every block handle once, so that later reads do not have to.
    let position = 0;
    for (let blockNumber = 0; blockNumber < index.count; blockNumber++) {
      if (index.valueViewAt(blockNumber)?.length !== 16) {
        throw this.#corruption(indexPosition, `index entry ${blockNumber} is not a block handle`);
      }
      const handle = this.#handleAt(index, blockNumber);
      if (handle.position !== position || handle.sizeBytes <= BLOCK_HEADER_BYTES) {
        throw this.#corruption(indexPosition, `index entry ${blockNumber} is not contiguous with the previous block`);
      }
      position += handle.sizeBytes;
    }
    if (position !== filterPosition) {
      throw this.#corruption(indexPosition, "the data blocks do not end where the filter block starts");
    }
    this.#blocks.put(indexPosition, index);
    return index;
  }

  async #filter(): Promise<BloomFilter> {
    const { filterPosition, filterBytes } = await this.#loadFooter();
    const cached = this.#blocks.get(filterPosition);
    if (cached !== null) return cached as BloomFilter;
    const filter = decodeBloomFilter(await this.#readBlock(filterPosition, filterBytes));
    if (filter === null) throw this.#corruption(filterPosition, "invalid filter block");
    this.#blocks.put(filterPosition, filter);
    return filter;
  }

  async #loadBlocks(index: Block, blockNumber: number, count: number, fillCache: boolean): Promise<Block[]> {
    const first = this.#handleAt(index, blockNumber);
    const last = this.#handleAt(index, blockNumber + count - 1);
    const bytes = new Uint8Array(last.position + last.sizeBytes - first.position);
    await this.#readFully(first.position, bytes);
    if (fillCache) this.#counts.blocksRead += count;
    const blocks: Block[] = [];
    for (let at = blockNumber; at < blockNumber + count; at++) {
      const { position, sizeBytes } = this.#handleAt(index, at);
      const from = position - first.position;
      // Copy a block that will be cached, so that it does not keep the entire read buffer alive.
      const blockBytes = count === 1 || !fillCache
        ? bytes.subarray(from, from + sizeBytes)
        : bytes.slice(from, from + sizeBytes);
      const contents = verifyBlock(blockBytes, seedAt(this.#seed, position));
      const block = typeof contents === "string" ? contents : decodeBlock(contents);
      if (typeof block === "string") throw this.#corruption(position, block);
      if (block.count === 0) throw this.#corruption(position, "data block is empty");
      if (fillCache) this.#blocks.put(position, block);
      blocks.push(block);
    }
    return blocks;
  }

  async #readBlock(position: number, sizeBytes: number): Promise<Uint8Array> {
    const bytes = new Uint8Array(sizeBytes);
    await this.#readFully(position, bytes);
    const contents = verifyBlock(bytes, seedAt(this.#seed, position));
    if (typeof contents === "string") throw this.#corruption(position, contents);
    return contents;
  }

  async #readFully(position: number, into: Uint8Array): Promise<void> {
    const count = await this.#files.readAt(this.path, position, into);
    if (count !== into.length) throw this.#corruption(position + count, "the file is truncated");
  }

  #corruption(position: number, detail: string): SentinelError {
    return corruption(this.path, position, detail);
  }
}
