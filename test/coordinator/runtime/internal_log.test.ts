import assert from "node:assert/strict";
import { test } from "node:test";
import { SentinelError } from "../../../src/base/errors.ts";
import type { InternalFormat } from "../../../src/cluster/internal_batch.ts";
import { CoordinatorShard } from "../../../src/coordinator/runtime/coordinator_shard.ts";
import { InternalLog, type ReplayTarget } from "../../../src/coordinator/runtime/internal_log.ts";
import { LIMITS } from "../../../src/base/limits.ts";
import type { AppendOptions, Replica, ReplicaAppend } from "../../../src/cluster/replica.ts";
import type { Clock } from "../../../src/platform/clock.ts";
import { buildRecordBatch } from "../../../src/records/build_batch.ts";
import { readRecords } from "../../../src/records/read_records.ts";
import { BATCH_HEADER_BYTES, type RecordBatch } from "../../../src/records/record_batch.ts";
import { currentPlatform } from "../../adapters/current.ts";
import { ManualClock } from "../../manual_clock.ts";
import { deepTest } from "../../test_size.ts";

const TEXT: InternalFormat<string> = {
  encode: (text) => ({ key: null, value: new TextEncoder().encode(text), headers: [] }),
  decode: ({ value }) => {
    if (value === null) return "tombstone";
    const text = new TextDecoder().decode(value);
    if (text === "invalid") return { invalidReason: "bad value" };
    return text === "unknown" ? null : text;
  },
};

/** A replica whose append capacity is controlled by the test. */
class FakeReplica {
  readonly topic = "__texts";
  readonly partition = 0;
  readonly startOffset = 0;
  readonly failure = null;
  epoch = 3;
  readonly isLeader = true;
  readonly onRole = new Set<() => void>();
  /** The result of the following appends. */
  acknowledged = Promise.resolve();
  readonly batches: RecordBatch[] = [];
  #onCapacity: (() => void) | null = null;

  get highWatermark(): number {
    return this.batches.length;
  }

  fill(): void {
    this.#onCapacity = () => {};
  }

  freeCapacity(): void {
    const resolve = this.#onCapacity;
    this.#onCapacity = null;
    resolve?.();
  }

  waitForCapacity(): Promise<void> | null {
    return this.#onCapacity === null ? null : new Promise((resolve) => this.#onCapacity = resolve);
  }

  append(batches: readonly RecordBatch[], { epoch }: AppendOptions = {}): ReplicaAppend {
    if (epoch !== this.epoch) throw new SentinelError("not_leader", "another epoch");
    const first = this.batches.length;
    this.batches.push(...batches);
    return { first, acknowledged: this.acknowledged };
  }

  read(from: number): RecordBatch[] {
    return this.batches.slice(from, from + 2);
  }
}

function open(replica: FakeReplica, errors: string[] = [], clock: Clock = new ManualClock()): InternalLog<string> {
  const { compression } = currentPlatform({ memory: true });
  const options = {
    replica: replica as unknown as Replica,
    epoch: replica.epoch,
    onError: ({ message }: SentinelError) => void errors.push(message),
    format: TEXT,
    clock,
    compression,
  };
  return new InternalLog(options);
}

function collect(read: string[]): ReplayTarget<string> {
  return {
    restore: (text) => void read.push(text),
    restoreInvalid: (tombstone) => {
      read.push(`invalid ${tombstone}`);
      return "The key is ignored";
    },
  };
}

function put(replica: FakeReplica, text: string, isControl = false): void {
  const baseOffset = replica.batches.length;
  replica.batches.push(buildRecordBatch([TEXT.encode(text)], { nowMs: 0, baseOffset, isControl }));
}

test("InternalLog.replay reads records in order, skipping control batches and unknown record types", async () => {
  const replica = new FakeReplica();
  for (const text of ["a", "unknown", "b", "c"]) put(replica, text);
  put(replica, "invalid", true);
  put(replica, "d");
  const read: string[] = [];
  await open(replica).replay(collect(read));
  assert.deepEqual(read, ["a", "b", "c", "d"]);
});

test("InternalLog.replay logs an invalid record and continues, but fails at a corrupt batch", async () => {
  const replica = new FakeReplica();
  for (const text of ["a", "invalid", "b"]) put(replica, text);
  const read: string[] = [];
  const errors: string[] = [];
  await open(replica, errors).replay(collect(read));
  assert.deepEqual(read, ["a", "invalid tombstone", "b"]);
  assert.deepEqual(errors, ["Invalid record in __texts-0 at offset 1: bad value. The key is ignored"]);
  replica.batches[2]!.bytes.fill(0xff, BATCH_HEADER_BYTES);
  await assert.rejects(open(replica).replay(collect([])), { code: "storage_error", message: /at offset 2/ });
});

test("InternalLog.replay yields to the event loop, so that a long load does not delay Raft heartbeats", async () => {
  const replica = new FakeReplica();
  const texts = Array.from({ length: 2 * LIMITS.raftElectionMs }, (_, at) => String(at));
  for (const text of texts) put(replica, text);
  const read: string[] = [];
  const turnsMs = [0];
  // Each record takes a millisecond to restore.
  const clock: Clock = {
    nowMs: () => 0,
    monotonicMs: () => read.length,
    after: (delayMs, run) => {
      // On Deno, a delay of 0 does not let sockets be read.
      if (delayMs > 0) turnsMs.push(read.length);
      queueMicrotask(run);
      return () => {};
    },
  };
  await open(replica, [], clock).replay(collect(read));
  assert.deepEqual(read, texts);
  const slicesMs = turnsMs.map((startMs, at) => (turnsMs[at + 1] ?? read.length) - startMs);
  assert.equal(Math.max(...slicesMs), LIMITS.coordinatorReplaySliceMs);
});

test("InternalLog.append rejects and logs a batch that could not be loaded, and writes none of it", async () => {
  const replica = new FakeReplica();
  const errors: string[] = [];
  const log = open(replica, errors);
  await assert.rejects(log.append(["a", "invalid"]), { code: "invalid_parameter", message: /bad value/ });
  await assert.rejects(log.append(["unknown"]), { code: "invalid_parameter" });
  await assert.rejects(log.append(new Array<string>(LIMITS.batchRecordsMax + 1).fill("")), { code: "too_large" });
  assert.equal(replica.batches.length, 0);
  assert.equal(errors.length, 3);
  await log.append(["a"]);
  assert.equal(replica.batches.length, 1);
});

deepTest(
  "InternalLog.append accepts a batch of exactly the reader's size limit, and rejects one byte more",
  async () => {
    const replica = new FakeReplica();
    const log = open(replica);
    const probe = "x".repeat(LIMITS.batchBytesMax - 1_000);
    await log.append(["a", probe]);
    const largest = probe + "x".repeat(LIMITS.batchBytesMax - replica.batches.pop()!.sizeBytes);
    await assert.rejects(log.append(["ab", largest]), { code: "too_large" });
    await log.append(["a", largest]);
    assert.deepEqual(replica.batches.map(({ sizeBytes }) => sizeBytes), [LIMITS.batchBytesMax]);
  },
);

test("InternalLog.append keeps the order of queued appends, and rejects them after an epoch change", async () => {
  const replica = new FakeReplica();
  const log = open(replica);
  replica.fill();
  const waiting = ["a", "b"].map((text) => log.append([text]));
  replica.freeCapacity();
  const next = log.append(["c"]);
  await Promise.all([...waiting, next]);
  const stored = replica.batches.map((batch) => readRecords(batch)).flatMap((records) => {
    assert.ok(Array.isArray(records));
    return records.map(({ value }) => new TextDecoder().decode(value!));
  });
  assert.deepEqual(stored, ["a", "b", "c"]);

  replica.fill();
  const late = ["d", "e"].map((text) => log.append([text]));
  replica.epoch += 1;
  replica.freeCapacity();
  for (const each of late) await assert.rejects(each, { code: "not_leader" });
  assert.equal(replica.batches.length, 3);
});

test("CoordinatorShard reloads after a failed append with reloadOnFailure, once earlier appends have settled", async () => {
  const replica = new FakeReplica();
  const clock = new ManualClock();
  const shard = new CoordinatorShard({
    replica: replica as unknown as Replica,
    format: TEXT,
    clock,
    compression: currentPlatform({ memory: true }).compression,
    onError: () => {},
    createStateMachine: (log: InternalLog<string>) => {
      const read: string[] = [];
      return { ...collect(read), read, log, onLoaded: () => {}, onUnloaded: () => void read.push("unloaded") };
    },
  });
  const loaded = async () => {
    await shard.loaded;
    assert.ok(typeof shard.machine !== "string");
    return shard.machine;
  };
  const advance = async (ms: number) => {
    clock.advance(ms);
    await new Promise((resolve) => setTimeout(resolve, 0));
  };
  const failAppend = (log: InternalLog<string>, reloadOnFailure: boolean) => {
    replica.epoch += 1;
    const failed = log.append(["failed"], { reloadOnFailure });
    replica.epoch -= 1;
    return assert.rejects(failed, { code: "not_leader" });
  };

  const first = await loaded();
  await failAppend(first.log, false);
  assert.equal(shard.machine, first);

  const slow = Promise.withResolvers<void>();
  replica.acknowledged = slow.promise;
  const earlier = first.log.append(["earlier"]);
  await Promise.all([failAppend(first.log, true), assert.rejects(first.log.append(["later"]), { code: "not_leader" })]);
  assert.deepEqual(first.read, ["unloaded"]);
  await advance(LIMITS.coordinatorReloadBackoffMsMax);
  assert.equal(shard.machine, "coordinator_loading");
  slow.resolve();
  await earlier;
  const second = await loaded();
  assert.deepEqual(second.read, ["earlier"]);

  await failAppend(second.log, true);
  await advance(LIMITS.coordinatorReloadBackoffMsMin);
  assert.equal(shard.machine, "coordinator_loading", "the backoff doubles");
  await advance(LIMITS.coordinatorReloadBackoffMsMin);
  assert.deepEqual((await loaded()).read, ["earlier"]);
});
