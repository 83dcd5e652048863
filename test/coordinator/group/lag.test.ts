import assert from "node:assert/strict";
import { test } from "node:test";
import { LIMITS } from "../../../src/base/limits.ts";
import type { GroupLag } from "../../../src/coordinator/group/groups_api.ts";
import { TimeLag } from "../../../src/coordinator/group/lag.ts";
import type { TopicRegistry } from "../../../src/partitions/topic_registry.ts";
import { buildRecordBatch } from "../../../src/records/build_batch.ts";
import { ManualClock } from "../../manual_clock.ts";

const lagAt = (offset: number, lag = 1): GroupLag => ({
  groupId: "g",
  topic: "t",
  partition: 0,
  offset,
  end: offset + lag,
  lag,
  advancedMs: 0,
});

/** Builds a partition in which the record at offset N has a timestamp of N seconds. */
function open() {
  const reads: number[] = [];
  const read = (offset: number) => {
    reads.push(offset);
    const batch = buildRecordBatch([{ key: null, value: null, headers: [] }], { nowMs: offset * 1_000 });
    return [batch];
  };
  const topic = { replicas: [{ startOffset: 5, visibleHighWatermark: Infinity, read }] };
  const topics = { get: () => topic } as unknown as TopicRegistry;
  return { times: new TimeLag(topics, new ManualClock(100_000)), reads };
}

test("TimeLag returns the age of the first uncommitted record, 0 without lag, and skips trimmed records", async () => {
  const { times, reads } = open();
  assert.deepEqual(await times.read([lagAt(40), lagAt(90), lagAt(90, 0), lagAt(2)]), [60_000, 10_000, 0, 95_000]);
  assert.deepEqual(reads, [40, 90, 5]);
});

test("TimeLag caches the timestamp for a stalled group", async () => {
  const { times, reads } = open();
  for (let round = 0; round < 3; round++) await times.read([lagAt(40)]);
  assert.deepEqual(reads, [40]);
});

test("TimeLag reads at most groupLagReadsMax offsets per call and reports the rest as unknown", async () => {
  const { times, reads } = open();
  const found = await times.read(Array.from({ length: LIMITS.groupLagReadsMax + 1 }, (_, at) => lagAt(10 + at)));
  assert.equal(reads.length, LIMITS.groupLagReadsMax);
  assert.notEqual(found.at(-2), null);
  assert.equal(found.at(-1), null);
});
