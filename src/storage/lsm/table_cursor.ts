import { LIMITS } from "../../base/limits.ts";
import type { MaybePromise } from "../key_value_store.ts";
import type { Block } from "./block.ts";
import type { EntryCursor } from "./cursor.ts";
import { findTable } from "./table_meta.ts";
import type { TableReader } from "./table_reader.ts";

/** Readahead starts small, because most scans are short, and doubles with each read. */
const READ_AHEAD_BYTES_MIN = 8 * 1024;
const READ_AHEAD_BYTES_MAX = 128 * 1024;

/**
 * A cursor over sorted, non-overlapping tables: one level, or a single table. With `fillCache`, blocks are added to the
 * block cache, which suits user reads. Without it, each read fetches a full slice.
 */
export class TableCursor implements EntryCursor {
  readonly #tables: readonly TableReader[];
  readonly #fillCache: boolean;
  #table = 0;
  #index: Block | null = null;
  #blockNumber = 0;
  #block: Block | null = null;
  #entry = 0;
  /** Blocks after the current one that have been read ahead. */
  #ahead: Block[] = [];
  #aheadBytes = READ_AHEAD_BYTES_MIN;
  key: Uint8Array | null = null;

  constructor(tables: readonly TableReader[], fillCache: boolean) {
    this.#tables = tables;
    this.#fillCache = fillCache;
  }

  get sequence(): number {
    return this.#block!.sequenceAt(this.#entry);
  }

  get timestamp(): number {
    return this.#block!.timestampAt(this.#entry);
  }

  value(): Uint8Array | null {
    return this.#block!.valueAt(this.#entry);
  }

  seek(key: Uint8Array | null): MaybePromise<void> {
    this.#reset();
    const table = key === null ? 0 : findTable(this.#tables, key);
    if (table < this.#tables.length) return this.#seekIn(table, key);
  }

  seekBefore(key: Uint8Array | null): MaybePromise<void> {
    this.#reset();
    const last = this.#tables.length - 1;
    // The first table that ends at or after the key may contain smaller keys. If it does not, the previous table does.
    const table = key === null ? last : Math.min(findTable(this.#tables, key), last);
    if (table >= 0) return this.#seekBeforeIn(table, key);
  }

  next(): MaybePromise<void> {
    this.#entry += 1;
    if (this.#entry < this.#block!.count) {
      this.key = this.#block!.keyAt(this.#entry);
      return;
    }
    return this.#nextBlock();
  }

  prev(): MaybePromise<void> {
    this.#entry -= 1;
    if (this.#entry >= 0) {
      this.key = this.#block!.keyAt(this.#entry);
      return;
    }
    this.#ahead = [];
    return this.#previousBlock();
  }

  #reset(): void {
    this.#index = this.#block = this.key = null;
    this.#ahead = [];
    this.#aheadBytes = READ_AHEAD_BYTES_MIN;
  }

  #setPosition(block: Block, entry: number): void {
    this.#block = block;
    this.#entry = entry;
    this.key = block.keyAt(entry);
  }

  async #seekIn(table: number, key: Uint8Array | null): Promise<void> {
    this.#table = table;
    const index = this.#index = await this.#tables[table]!.index();
    this.#blockNumber = key === null ? 0 : Math.max(0, index.lastAtOrBefore(key));
    const block = await this.#readCurrentBlock();
    const entry = key === null ? 0 : block.lowerBound(key);
    if (entry < block.count) return this.#setPosition(block, entry);
    this.#block = block;
    await this.#nextBlock();
  }

  async #seekBeforeIn(table: number, key: Uint8Array | null): Promise<void> {
    this.#table = table;
    const index = this.#index = await this.#tables[table]!.index();
    this.#blockNumber = key === null ? index.count - 1 : Math.max(0, index.lastAtOrBefore(key));
    const block = await this.#tables[table]!.blockAt(index, this.#blockNumber);
    const entry = (key === null ? block.count : block.lowerBound(key)) - 1;
    if (entry >= 0) return this.#setPosition(block, entry);
    await this.#previousBlock();
  }

  #nextBlock(): MaybePromise<void> {
    const ready = this.#ahead.shift();
    if (ready !== undefined) {
      this.#blockNumber += 1;
      return this.#setPosition(ready, 0);
    }
    const index = this.#index!;
    if (this.#blockNumber + 1 >= index.count) return this.#nextTable();
    this.#blockNumber += 1;
    const cached = this.#tables[this.#table]!.cachedBlockAt(index, this.#blockNumber);
    if (cached !== null) return this.#setPosition(cached, 0);
    return this.#readCurrentBlock().then((block) => this.#setPosition(block, 0));
  }

  /** Reads the current block and reads ahead. */
  async #readCurrentBlock(): Promise<Block> {
    const bytes = this.#fillCache ? this.#aheadBytes : LIMITS.lsmSliceBytes;
    this.#aheadBytes = Math.min(READ_AHEAD_BYTES_MAX, 2 * this.#aheadBytes);
    const blocks = await this.#tables[this.#table]!.blocksFrom(this.#index!, this.#blockNumber, bytes, this.#fillCache);
    this.#ahead = blocks.slice(1);
    return blocks[0]!;
  }

  async #nextTable(): Promise<void> {
    this.#block = this.key = null;
    if (this.#table + 1 >= this.#tables.length) return;
    this.#table += 1;
    this.#index = await this.#tables[this.#table]!.index();
    this.#blockNumber = 0;
    this.#setPosition(await this.#readCurrentBlock(), 0);
  }

  async #previousBlock(): Promise<void> {
    this.#block = this.key = null;
    if (this.#blockNumber === 0) {
      if (this.#table === 0) return;
      this.#table -= 1;
      this.#index = await this.#tables[this.#table]!.index();
      this.#blockNumber = this.#index.count;
    }
    this.#blockNumber -= 1;
    const block = await this.#tables[this.#table]!.blockAt(this.#index!, this.#blockNumber);
    this.#setPosition(block, block.count - 1);
  }
}
