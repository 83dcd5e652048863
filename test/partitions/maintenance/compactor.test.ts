import assert from "node:assert/strict";
import { test } from "node:test";
import { Compactor } from "../../../src/partitions/maintenance/compactor.ts";
import type { Topic, TopicRegistry } from "../../../src/partitions/topic_registry.ts";
import { emptyCounters } from "../../../src/partitions/counters.ts";
import type { Replica } from "../../../src/cluster/replica.ts";
import { currentPlatform } from "../../adapters/current.ts";
import { ManualClock } from "../../manual_clock.ts";

const PARTITIONS = 100;

test("Compactor ranks the due partitions once and compacts them dirtiest first", async () => {
  const clock = new ManualClock();
  const compacted: number[] = [];
  let needCalls = 0;
  const replicas = Array.from({ length: PARTITIONS }, (_, partition) => {
    const dirtyRatio = ((partition * 37) % PARTITIONS + 1) / PARTITIONS;
    return {
      topic: "tables",
      partition,
      compaction: {
        need: async () => {
          needCalls += 1;
          return { isDue: !compacted.includes(dirtyRatio), dirtyRatio };
        },
        compact: async () => {
          compacted.push(dirtyRatio);
          return { outcome: "compacted", compactedOffset: 1, readBytes: 0, writtenBytes: 0, removedRecords: 0 };
        },
      },
    } as unknown as Replica;
  });
  const topic = { settings: { isCompacted: true }, replicas } as unknown as Topic;
  const topics = { values: () => [topic].values() } as unknown as TopicRegistry;
  const { compression, random } = currentPlatform({ memory: true });
  const compactor = new Compactor({ clock, compression, random }, {
    topics,
    counters: emptyCounters(),
    everyMs: 1_000,
    onFailure: (error) => assert.fail(error),
  });
  compactor.start();
  clock.advance(1_000);
  await compactor.ended;
  assert.deepEqual(compacted, Array.from({ length: PARTITIONS }, (_, at) => (PARTITIONS - at) / PARTITIONS));
  assert.equal(needCalls, 2 * PARTITIONS);
  compactor.stop();
});
