import { equal, notEqual, ok } from "node:assert/strict";
import { test } from "node:test";
import { BufferPool, POISON_BYTE } from "../../src/bytes/buffer_pool.ts";

const KIB = 1024;

test("BufferPool reuses a buffer only after its last release", () => {
  const pool = new BufferPool();
  const first = pool.take(100 * KIB, 100 * KIB)!;
  ok(first.bytes.length >= 100 * KIB);
  const second = pool.take(100 * KIB, 100 * KIB)!;
  notEqual(second.bytes, first.bytes);
  first.refCount.release();
  equal(pool.take(120 * KIB, 120 * KIB)!.bytes, first.bytes);
});

test("BufferPool allocates only for received bytes, but reuses a free buffer for the declared size", () => {
  const pool = new BufferPool();
  const small = pool.take(50 * KIB, 1_000 * KIB)!;
  equal(small.bytes.length, 64 * KIB);
  const large = pool.take(1_000 * KIB, 1_000 * KIB)!;
  equal(large.bytes.length, 1_088 * KIB);
  large.refCount.release();
  equal(pool.take(50 * KIB, 1_000 * KIB)!.bytes, large.bytes);
});

test("BufferPool returns null for sizes outside the pooled range", () => {
  const pool = new BufferPool();
  equal(pool.take(1_000, 1_000), null);
  equal(pool.take(64 * KIB, 1_089 * KIB), null);
});

test("BufferPool limits the total size of free buffers", () => {
  const pool = new BufferPool({ freeBytesMax: 300 * KIB });
  const taken = Array.from({ length: 4 }, () => pool.take(128 * KIB, 128 * KIB)!);
  for (const { refCount } of taken) refCount.release();
  equal(pool.freeBytes, 256 * KIB);
  pool.take(128 * KIB, 128 * KIB);
  equal(pool.freeBytes, 128 * KIB);
});

test("BufferPool poisons released buffers when configured to", () => {
  const pool = new BufferPool({ poisons: true });
  const { bytes, refCount } = pool.take(64 * KIB, 64 * KIB)!;
  bytes.fill(1);
  refCount.release();
  ok(bytes.every((byte) => byte === POISON_BYTE));
});
