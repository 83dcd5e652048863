import assert from "node:assert/strict";
import { test } from "node:test";
import { AccumulatedBytes } from "../../../src/partitions/fetch/fetch_service.ts";
import type { Replica } from "../../../src/cluster/replica.ts";
import type { RecordBatch } from "../../../src/records/record_batch.ts";
import { batchOf } from "../../storage/log_fixture.ts";

/** A partition of batches with one record each, which counts the bytes that are read of it. */
class CountedReplica {
  readonly batches: RecordBatch[] = [];
  readBytes = 0;
  failure: Error | null = null;

  get highWatermark(): number {
    return this.batches.length;
  }

  get visibleHighWatermark(): number {
    return this.highWatermark;
  }

  append(): void {
    const batch = batchOf(this.batches.length, { valueBytes: 200 });
    batch.stamp(this.batches.length, 0);
    this.batches.push(batch);
  }

  read(from: number, maxBytes: number): RecordBatch[] {
    if (this.failure !== null) throw this.failure;
    const read: RecordBatch[] = [];
    for (let bytes = 0; from < this.batches.length && (read.length === 0 || bytes < maxBytes); from += 1) {
      read.push(this.batches[from]!);
      bytes += this.batches[from]!.sizeBytes;
      this.readBytes += this.batches[from]!.sizeBytes;
    }
    return read;
  }

  awaited(maxBytes = 1_000_000): AccumulatedBytes {
    return new AccumulatedBytes([{ replica: this as unknown as Replica, offset: 0, maxBytes, batches: [] }]);
  }
}

test("each batch that comes while a fetch waits is read once to be counted", async () => {
  const replica = new CountedReplica();
  const awaited = replica.awaited();
  replica.append();
  const batchBytes = replica.batches[0]!.sizeBytes;
  for (let count = 1; count < 100; count += 1) {
    assert.equal(await awaited.reach(100 * batchBytes), false, `${count} batches`);
    replica.append();
  }
  assert.equal(await awaited.reach(100 * batchBytes), true);
  assert.ok(replica.readBytes <= 100 * batchBytes, `${replica.readBytes} bytes were read of ${100 * batchBytes}`);
});

test("the next batch is not looked at when any batch would be enough", async () => {
  const replica = new CountedReplica();
  const awaited = replica.awaited();
  assert.equal(await awaited.reach(1), false);
  replica.append();
  assert.equal(await awaited.reach(1), true);
  assert.equal(replica.readBytes, 0);
});

test("a partition counts up to what the fetch takes of it, and one that cannot be read ends the wait", async () => {
  const replica = new CountedReplica();
  const awaited = replica.awaited(300);
  for (let count = 0; count < 5; count += 1) replica.append();
  assert.equal(await awaited.reach(301), false);
  assert.equal(await awaited.reach(300), true);
  const failing = new CountedReplica();
  failing.failure = new Error("closed");
  assert.equal(await failing.awaited().reach(1), true);
});
