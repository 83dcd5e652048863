import assert from "node:assert/strict";
import { test } from "node:test";
import { LIMITS } from "../../src/base/limits.ts";
import { RefCount } from "../../src/bytes/ref_count.ts";
import { RecordBatch } from "../../src/records/record_batch.ts";
import { SMALL_BATCH_OVERHEAD_BYTES, TailCache, TailCacheBudget } from "../../src/storage/tail_cache.ts";
import { batchOf } from "./log_fixture.ts";

const at = (offset: number, valueBytes = 1_000): RecordBatch => {
  const batch = batchOf(offset, { valueBytes });
  batch.stamp(offset, 0);
  return batch;
};

test("TailCache: keeps the latest batches up to its limit and serves only cached offsets", () => {
  const sizeBytes = at(0).sizeBytes;
  const budget = new TailCacheBudget(1_000_000);
  const cache = new TailCache(budget, 5 * sizeBytes);
  for (let offset = 0; offset < 300; offset++) {
    cache.append(at(offset));
    assert.equal(cache.startOffset, Math.max(0, offset - 4));
    assert.ok(budget.usedBytes <= 5 * sizeBytes);
  }
  assert.equal(cache.read(294, 1, 300), null);
  assert.deepEqual(cache.read(295, 2 * sizeBytes, 300)!.map((batch) => batch.baseOffset), [295, 296]);
  assert.deepEqual(cache.read(298, 1_000, 299)!.map((batch) => batch.baseOffset), [298]);
  cache.truncateFrom(297);
  assert.deepEqual(cache.read(295, Infinity, 300)!.length, 2);
  cache.clear();
  assert.equal(budget.usedBytes, 0);
  assert.equal(cache.read(299, 1, 300), null);
});

test("TailCache: keeps batches that followers still need beyond its limit, up to the unsent limit", () => {
  const chunkBytes = LIMITS.tailCacheUnsentBytesMax / 4;
  const cache = new TailCache(new TailCacheBudget(), chunkBytes);
  const starts = [0, 0, 0, 0, 0, 0, 4, Infinity].map((unsentOffset, offset) => {
    const bytes = new Uint8Array(chunkBytes);
    bytes.set(at(offset).bytes);
    cache.append(new RecordBatch(bytes), unsentOffset);
    return cache.startOffset;
  });
  assert.deepEqual(starts, [0, 0, 0, 0, 0, 1, 4, 7]);
});

test("TailCacheBudget: enforces the broker-wide limit by evicting from the least recently appended cache", () => {
  const sizeBytes = at(0).sizeBytes;
  const budget = new TailCacheBudget(10 * sizeBytes);
  const caches = Array.from({ length: 4 }, () => new TailCache(budget, 5 * sizeBytes));
  for (let offset = 0; offset < 5; offset++) {
    for (const cache of caches) cache.append(at(offset));
    assert.ok(budget.usedBytes <= 10 * sizeBytes);
  }
  for (let offset = 5; offset < 15; offset++) caches[0]!.append(at(offset));
  assert.equal(caches[0]!.startOffset, 10);
  caches[0]!.append(at(15, 2_000));
  assert.ok(budget.usedBytes <= 10 * sizeBytes);
});

test("TailCache: copies a batch that is a small part of its buffer, so that the buffer can be freed", () => {
  const budget = new TailCacheBudget();
  const cache = new TailCache(budget);
  const frame = new Uint8Array(100_000);
  const batch = at(0);
  frame.set(batch.bytes, 500);
  cache.append(new RecordBatch(frame.subarray(500, 500 + batch.sizeBytes)));
  assert.equal(cache.read(0, 1, 1)![0]!.bytes.buffer.byteLength, batch.sizeBytes);
});

test("TailCache: charges a shared buffer once, in full, until its last batch is evicted", () => {
  const sizeBytes = at(0, 1_000).sizeBytes;
  const bufferBytes = 4 * sizeBytes;
  const budget = new TailCacheBudget(1_000_000);
  const cache = new TailCache(budget, 2 * bufferBytes);
  let chunk = new Uint8Array(bufferBytes);
  const appendView = (offset: number) => {
    const start = (offset % 4) * sizeBytes;
    if (start === 0) chunk = new Uint8Array(bufferBytes);
    chunk.set(at(offset, 1_000).bytes, start);
    cache.append(new RecordBatch(chunk.subarray(start, start + sizeBytes)));
  };
  for (let offset = 0; offset < 40; offset++) {
    appendView(offset);
    // Compute the retained memory from the buffers themselves.
    const kept = cache.read(cache.startOffset!, Infinity, offset + 1)!;
    assert.equal(kept.at(-1)!.bytes.buffer, chunk.buffer);
    const buffers = new Set(kept.map((batch) => batch.bytes.buffer));
    assert.equal(budget.usedBytes, buffers.size * bufferBytes, `${offset}`);
    assert.ok(buffers.size <= 2);
    assert.equal(cache.startOffset, Math.max(0, offset - offset % 4 - 4));
  }
  cache.truncateFrom(38);
  assert.equal(budget.usedBytes, 2 * bufferBytes);
  cache.truncateFrom(36);
  assert.equal(budget.usedBytes, bufferBytes);
  cache.append(at(36));
  cache.evict(1);
  assert.equal(cache.startOffset, 36);
  assert.equal(budget.usedBytes, at(36).sizeBytes);
  cache.evict(1);
  assert.equal(budget.usedBytes, 0);
});

interface PooledBatch {
  readonly batch: RecordBatch;
  /** Releases the references held outside the cache and returns whether the buffer is now free. Call it only once. */
  readonly releaseOthers: () => boolean;
  readonly isFreed: () => boolean;
}

/** Builds a batch in a reference-counted buffer. */
function pooledBatch(offset: number): PooledBatch {
  const batch = at(offset, 1_000);
  let isFreed = false;
  const refCount = new RefCount(() => isFreed = true);
  batch.setRefCount(refCount);
  // Two references are held outside the cache: the frame's, and the batch's own, which the writer releases.
  const append = (): void => {
    refCount.release();
    refCount.release();
  };
  return { batch, releaseOthers: () => (append(), isFreed), isFreed: () => isFreed };
}

test("TailCache: holds a reference to each batch until any kind of removal releases it", () => {
  const ways: Readonly<Record<string, (cache: TailCache) => void>> = {
    evict: (cache) => cache.evict(1),
    dropBefore: (cache) => cache.dropBefore(1),
    truncateFrom: (cache) => cache.truncateFrom(0),
    clear: (cache) => cache.clear(),
  };
  for (const [way, remove] of Object.entries(ways)) {
    const cache = new TailCache(new TailCacheBudget());
    const held = pooledBatch(0);
    cache.append(held.batch);
    assert.equal(held.releaseOthers(), false, way);
    const removed = pooledBatch(0);
    const other = new TailCache(new TailCacheBudget());
    other.append(removed.batch);
    remove(other);
    assert.equal(removed.releaseOthers(), true, way);
  }
});

test("TailCache: a buffer is not reused before its reader releases it", () => {
  const cache = new TailCache(new TailCacheBudget());
  const seen = pooledBatch(0);
  const unseen = pooledBatch(1);
  cache.append(seen.batch);
  cache.append(unseen.batch);
  const read = cache.read(0, 1, 1)!;
  cache.clear();
  assert.equal(seen.releaseOthers(), false);
  read[0]!.refCount!.release();
  assert.equal(seen.isFreed(), true);
  assert.equal(unseen.releaseOthers(), true);
});

test("TailCache: copies a small batch, charges its object overhead and releases the request buffer", () => {
  const budget = new TailCacheBudget();
  const batch = at(0, 1);
  let isFreed = false;
  const refCount = new RefCount(() => isFreed = true);
  batch.setRefCount(refCount);
  const cache = new TailCache(budget);
  cache.append(batch);
  refCount.release();
  refCount.release();
  assert.ok(isFreed);
  batch.bytes.fill(0);
  assert.deepEqual(cache.read(0, 1, 1)![0]!.bytes, at(0, 1).bytes);
  assert.equal(budget.usedBytes, batch.sizeBytes + SMALL_BATCH_OVERHEAD_BYTES);
});
