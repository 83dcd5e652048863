/** Builds transactional batches from a short notation, for tests that append to a log or a replica directly. */
import type { LocalReplica } from "../../src/cluster/local_replica.ts";
import type { CommitPolicyFactory } from "../../src/cluster/partition_store.ts";
import type { Replica } from "../../src/cluster/replica.ts";
import { buildRecordBatch } from "../../src/records/build_batch.ts";
import { readRecords } from "../../src/records/read_records.ts";
import type { StoredRecord } from "../../src/records/record.ts";
import type { RecordBatch } from "../../src/records/record_batch.ts";
import { buildMarkerBatch } from "../../src/records/transaction_marker.ts";
import type { PartitionLog } from "../../src/storage/partition_log.ts";
import { NOW_MS } from "./log_fixture.ts";

/**
 * `7:commit` and `7:abort` are markers of producer 7, `7:a,b` is its transactional batch with two values, and `a` is a
 * non-transactional batch. The key of a value is the part before `=`, or all of it.
 */
export function stepBatch(step: string, baseSequence = 0, nowMs = NOW_MS): RecordBatch {
  const [text, producer] = step.split(":").reverse() as [string, string?];
  if (text === "commit" || text === "abort") {
    return buildMarkerBatch({ producerId: BigInt(producer!), producerEpoch: 0, outcome: text }, nowMs);
  }
  const encoder = new TextEncoder();
  const records = text.split(",").map((value) => (
    { key: encoder.encode(value.split("=")[0]), value: encoder.encode(value), headers: [] }
  ));
  if (producer === undefined) return buildRecordBatch(records, { nowMs });
  const options = { nowMs, producerId: BigInt(producer), producerEpoch: 0, baseSequence, isTransactional: true };
  return buildRecordBatch(records, options);
}

/** Appends space-separated steps and waits until they are durable. */
export async function appendSteps(log: PartitionLog, steps: string): Promise<void> {
  for (const step of steps.split(" ")) {
    log.appendAsLeader(stepBatch(step), 0);
    await log.flush();
  }
}

/** Collects the replica of the topic `orders` when it is passed to a broker as its hooks. */
export class OrdersHook {
  #log: PartitionLog | null = null;

  readonly commitPolicyOf: CommitPolicyFactory = (topic, _partition, log) => {
    if (topic === "orders") this.#log = log;
    return null;
  };

  get replica(): Replica {
    return this.#log!.owner as LocalReplica;
  }
}

/** Like `appendSteps`, through a leader's sequence check. Resolves when the last step is acknowledged. */
export async function appendToReplica(replica: Replica, steps: string, nowMs = NOW_MS): Promise<void> {
  for (const step of steps.split(" ")) {
    const last = replica.producer(stepBatch(step).producerId)?.batches.at(-1);
    await replica.append([stepBatch(step, (last?.lastSequence ?? -1) + 1, nowMs)]).acknowledged;
  }
}

export function valuesIn(batches: readonly RecordBatch[], from = 0): string[] {
  return batches.flatMap((batch) => readRecords(batch, { from }) as StoredRecord[])
    .map(({ value }) => new TextDecoder().decode(value!));
}

/** Reads up to the last stable offset as a consumer does, and fails if a read does not advance. */
export async function committedValues(log: PartitionLog, from = log.startOffset, maxBytes = 200): Promise<string[]> {
  const values: string[] = [];
  for (let next = from; next < log.lastStableOffset;) {
    const batches = await log.committed.read(next, maxBytes);
    if (!((batches.at(-1)?.endOffset ?? 0) > next)) throw new Error(`A committed read at ${next} did not advance`);
    values.push(...valuesIn(batches, next));
    next = batches.at(-1)!.endOffset;
  }
  return values;
}
