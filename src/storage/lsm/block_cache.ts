/** An LRU cache of verified table blocks, with one byte limit for the entire LSM store. */

interface CacheEntry {
  readonly owner: TableBlocks;
  readonly position: number;
  readonly block: Cacheable;
  before: CacheEntry | null;
  after: CacheEntry | null;
}

export interface Cacheable {
  readonly sizeBytes: number;
}

/** The approximate memory overhead of a cache entry. */
const ENTRY_OVERHEAD_BYTES = 200;

export class BlockCache {
  budgetBytes: number;
  usedBytes = 0;
  hits = 0;
  misses = 0;
  #newest: CacheEntry | null = null;
  #oldest: CacheEntry | null = null;

  constructor(budgetBytes: number) {
    this.budgetBytes = budgetBytes;
  }

  /** Creates the cache handle for one table. */
  blocksOf(): TableBlocks {
    return new TableBlocks(this);
  }

  /** Only `TableBlocks` may call this method. */
  touch(entry: CacheEntry): void {
    if (entry === this.#newest) return;
    this.#unlink(entry);
    this.#linkNewest(entry);
  }

  add(entry: CacheEntry): void {
    this.#linkNewest(entry);
    this.usedBytes += entry.block.sizeBytes + ENTRY_OVERHEAD_BYTES;
    while (this.usedBytes > this.budgetBytes && this.#oldest !== null) this.#oldest.owner.drop(this.#oldest.position);
  }

  remove(entry: CacheEntry): void {
    this.#unlink(entry);
    this.usedBytes -= entry.block.sizeBytes + ENTRY_OVERHEAD_BYTES;
  }

  #linkNewest(entry: CacheEntry): void {
    entry.before = null;
    entry.after = this.#newest;
    if (this.#newest !== null) this.#newest.before = entry;
    this.#newest = entry;
    this.#oldest ??= entry;
  }

  #unlink(entry: CacheEntry): void {
    if (entry.before === null) this.#newest = entry.after;
    else entry.before.after = entry.after;
    if (entry.after === null) this.#oldest = entry.before;
    else entry.after.before = entry.before;
  }
}

/** The cached blocks of one table, keyed by file position. */
export class TableBlocks {
  readonly #cache: BlockCache;
  readonly #entries = new Map<number, CacheEntry>();

  constructor(cache: BlockCache) {
    this.#cache = cache;
  }

  get(position: number): Cacheable | null {
    const entry = this.#entries.get(position);
    if (entry === undefined) {
      this.#cache.misses += 1;
      return null;
    }
    this.#cache.hits += 1;
    this.#cache.touch(entry);
    return entry.block;
  }

  put(position: number, block: Cacheable): void {
    this.drop(position);
    const entry: CacheEntry = { owner: this, position, block, before: null, after: null };
    this.#entries.set(position, entry);
    this.#cache.add(entry);
  }

  drop(position: number): void {
    const entry = this.#entries.get(position);
    if (entry === undefined) return;
    this.#entries.delete(position);
    this.#cache.remove(entry);
  }

  clear(): void {
    for (const position of [...this.#entries.keys()]) this.drop(position);
  }
}
