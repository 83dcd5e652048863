import assert from "node:assert/strict";
import { test } from "node:test";
import { AccumulatedBytes } from "../../../src/partitions/fetch/fetch_service.ts";
import type { Replica } from "../../../src/cluster/replica.ts";
import type { RecordBatch } from "../../../src/records/record_batch.ts";
import { batchOf } from "../../storage/log_fixture.ts";

/** A fake replica with one record per batch, which counts the bytes read from it. */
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

  accumulated(maxBytes = 1_000_000): AccumulatedBytes {
    return new AccumulatedBytes([{ replica: this as unknown as Replica, offset: 0, maxBytes, batches: [] }], {
      isolation: "uncommitted",
      omittedBytes: 0,
    });
  }
}

test("AccumulatedBytes reads each new batch only once", async () => {
  const replica = new CountedReplica();
  const accumulated = replica.accumulated();
  replica.append();
  const batchBytes = replica.batches[0]!.sizeBytes;
  for (let count = 1; count < 100; count += 1) {
    assert.equal(await accumulated.reach(100 * batchBytes), false, `${count} batches`);
    replica.append();
  }
  assert.equal(await accumulated.reach(100 * batchBytes), true);
  assert.ok(
    replica.readBytes <= 100 * batchBytes,
    `read ${replica.readBytes} bytes, expected at most ${100 * batchBytes}`,
  );
});

test("AccumulatedBytes does not read the next batch if any batch would be enough", async () => {
  const replica = new CountedReplica();
  const accumulated = replica.accumulated();
  assert.equal(await accumulated.reach(1), false);
  replica.append();
  assert.equal(await accumulated.reach(1), true);
  assert.equal(replica.readBytes, 0);
});

test("AccumulatedBytes counts a partition only up to its byte limit, and ends the wait on a read error", async () => {
  const replica = new CountedReplica();
  const accumulated = replica.accumulated(300);
  for (let count = 0; count < 5; count += 1) replica.append();
  assert.equal(await accumulated.reach(301), false);
  assert.equal(await accumulated.reach(300), true);
  const failing = new CountedReplica();
  failing.failure = new Error("closed");
  assert.equal(await failing.accumulated().reach(1), true);
});
