/** Tests the sequence checks, rollback and expiration of `ProducerStates`. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { LIMITS } from "../../src/base/limits.ts";
import { ProducerBudget, ProducerStates, SEQUENCE_MAX } from "../../src/storage/producer_states.ts";
import { sequencedBatch } from "./log_fixture.ts";

/** A minimal partition: a log end offset and its producer state. */
class Partition {
  readonly budget = new ProducerBudget();
  readonly producers: ProducerStates;
  nowMs = 0;
  end = 0;
  #seed = 0;

  constructor(producersMax?: number) {
    this.producers = new ProducerStates(this.budget, producersMax);
  }

  /** Returns `append N` for an append at offset N, `duplicate N` for a retry of the batch at N, or the error code. */
  send(id: number, sequence: number, records = 1, epoch = 0): string {
    const batch = sequencedBatch(this.#seed++, { id, epoch, sequence, records });
    const verdict = this.producers.check(batch, this.nowMs);
    if (verdict.kind === "duplicate") return `duplicate ${verdict.original.baseOffset}`;
    if (verdict.kind === "rejected") return verdict.code;
    batch.stamp(this.end, 0);
    this.producers.append(batch, this.nowMs);
    this.end = batch.endOffset;
    return `append ${batch.baseOffset}`;
  }

  rollBackTo(offset: number): void {
    this.producers.rollBackTo(offset);
    this.end = offset;
  }
}

test("ProducerStates: accepts each sequence once and in order", () => {
  const partition = new Partition();
  assert.equal(partition.send(1, 0, 2), "append 0");
  assert.equal(partition.send(1, 2), "append 2");
  assert.equal(partition.send(1, 2), "duplicate 2");
  assert.equal(partition.send(1, 0, 2), "duplicate 0");
  assert.equal(partition.send(1, 0, 1), "out_of_order_sequence", "a different last sequence is not a duplicate");
  assert.equal(partition.send(1, 4), "out_of_order_sequence");
  assert.equal(partition.send(2, 0), "append 3", "producers are independent");
  assert.equal(partition.send(1, 3), "append 4");
});

test("ProducerStates: detects duplicates of a producer's last five batches", () => {
  const partition = new Partition();
  for (let sequence = 0; sequence < 6; sequence++) partition.send(1, sequence);
  for (let sequence = 1; sequence < 6; sequence++) assert.equal(partition.send(1, sequence), `duplicate ${sequence}`);
  assert.equal(partition.send(1, 0), "out_of_order_sequence");
});

test("ProducerStates: accepts any first sequence from an unknown producer", () => {
  const partition = new Partition();
  assert.equal(partition.send(1, 42), "append 0");
  assert.equal(partition.send(1, 42), "duplicate 0");
  assert.equal(partition.send(1, 43), "append 1");
});

test("ProducerStates: a new epoch must start at sequence 0 and fences older epochs", () => {
  const partition = new Partition();
  partition.send(1, 0);
  assert.equal(partition.send(1, 1, 1, 1), "out_of_order_sequence");
  assert.equal(partition.send(1, 0, 1, 2), "append 1");
  assert.equal(partition.send(1, 0, 1, 2), "duplicate 1");
  assert.equal(partition.send(1, 1, 1, 1), "invalid_producer_epoch");
  assert.equal(partition.send(1, 0), "invalid_producer_epoch", "also for a retry of a batch from the old epoch");
});

test("ProducerStates: wraps sequences at 2^31 - 1", () => {
  const partition = new Partition();
  assert.equal(partition.send(1, SEQUENCE_MAX - 1, 2), "append 0");
  assert.equal(partition.send(1, 0), "append 2");
  assert.equal(partition.send(2, SEQUENCE_MAX - 1, 4), "append 3");
  assert.equal(partition.send(2, SEQUENCE_MAX - 1, 4), "duplicate 3");
  assert.equal(partition.send(2, 2), "append 7");
});

test("ProducerStates: rolls back when the log is truncated", () => {
  const partition = new Partition();
  partition.send(1, 0);
  partition.producers.settle(1);
  partition.send(1, 1);
  partition.send(2, 0);
  partition.send(1, 0, 1, 1);
  assert.deepEqual(
    partition.producers.statesAt(1).map(({ producerId, epoch, batches }) => [
      producerId,
      epoch,
      batches.map(({ lastSequence }) => lastSequence),
    ]),
    [[1n, 0, [0]]],
  );
  partition.rollBackTo(1);
  assert.equal(partition.producers.size, 1);
  assert.equal(partition.budget.used, 1);
  assert.equal(partition.send(1, 0), "duplicate 0");
  assert.equal(partition.send(1, 1), "append 1", "a rolled-back sequence is accepted again");
  assert.equal(partition.send(2, 0), "append 2");
});

test("ProducerStates: does not roll back settled batches", () => {
  const partition = new Partition();
  partition.send(1, 0);
  partition.send(1, 1);
  partition.producers.settle(2);
  partition.rollBackTo(2);
  assert.equal(partition.send(1, 1), "duplicate 1");
});

test("ProducerStates: expires a producer after exactly producer.id.expiration.ms of inactivity", () => {
  const partition = new Partition();
  partition.send(1, 0);
  partition.nowMs = LIMITS.producerIdExpirationMs - 1;
  assert.equal(partition.send(1, 0), "duplicate 0");
  assert.equal(partition.producers.lastOffsets(partition.nowMs).get(1n), 0);
  partition.nowMs += 1;
  assert.equal(partition.producers.active(partition.nowMs).length, 0);
  assert.equal(partition.send(1, 7), "append 1");
  partition.nowMs += LIMITS.producerIdExpirationMs;
  partition.producers.expire(partition.nowMs);
  assert.equal(partition.producers.size, 0);
  assert.equal(partition.budget.used, 0);
});

test("ProducerStates: rejects new producers at the limit until an idle one can be evicted", () => {
  const partition = new Partition(2);
  partition.send(1, 0);
  partition.nowMs = 1_000;
  partition.send(2, 0);
  assert.equal(partition.send(3, 0), "overloaded");
  assert.equal(partition.send(1, 1), "append 2", "known producers are still accepted");
  partition.nowMs = 1_000 + LIMITS.producerIdleMsMin;
  partition.send(2, 1);
  assert.equal(partition.send(3, 0), "append 4");
  assert.equal(partition.producers.get(1n, partition.nowMs), null);
  assert.equal(partition.send(2, 1), "duplicate 3");
});

test("ProducerStates: enforces the broker-wide producer limit", () => {
  const partition = new Partition();
  partition.budget.add(null, LIMITS.brokerProducersMax);
  assert.equal(partition.send(1, 0), "overloaded");
  partition.budget.release(null);
  assert.equal(partition.send(1, 0), "append 0");
});

test("ProducerStates: ignores control batches and batches without a producer id", () => {
  const partition = new Partition();
  const plain = sequencedBatch(1, { id: -1, epoch: -1, sequence: -1 });
  const control = sequencedBatch(2, { id: 1, epoch: 0, sequence: -1 });
  for (const batch of [plain, control]) {
    partition.producers.append(batch, 0);
    partition.producers.replay(batch, 0);
  }
  assert.equal(partition.producers.size, 0);
});
