/** Conformance suite for log compaction, run against every storage engine. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { rebuiltBatch } from "../../src/records/rebuild_batch.ts";
import type { RecordBatch } from "../../src/records/record_batch.ts";
import { buildMarkerBatch } from "../../src/records/transaction_marker.ts";
import type { CompactionResult } from "../../src/storage/log_compaction.ts";
import type { LogSettings, PartitionLog } from "../../src/storage/partition_log.ts";
import {
  type BatchOptions,
  boundsOf,
  COMPACTION,
  keyedBatch,
  lineOf,
  recordsOf,
  TOOLS,
} from "../storage/compaction/compaction_fixture.ts";
import { NOW_MS, readAll, store } from "../storage/log_fixture.ts";
import type { LogUnderTest } from "./partition_log.ts";

/** Small enough that every batch of the tests gets a segment of its own. */
export const ONE_BATCH_EACH: Partial<LogSettings> = {
  segmentBytes: 90,
  indexIntervalBytes: 0,
  compaction: COMPACTION,
};
export const MERGING: Partial<LogSettings> = { ...ONE_BATCH_EACH, segmentBytes: 1_000 };

export const settingsOf = (settings: Partial<LogSettings>): LogSettings => ({
  segmentBytes: 1_000_000,
  segmentMs: Number.MAX_SAFE_INTEGER,
  indexIntervalBytes: 200,
  retentionMs: -1,
  retentionBytes: -1,
  batchBytesMax: 1_048_588,
  ...settings,
});

/** Appends a batch. For example, `k=v k2= k3=x` is three records, of which the second is a tombstone. */
export async function append(log: PartitionLog, text: string, options: BatchOptions = {}): Promise<Uint8Array> {
  const records = text.split(" ").map((part) => {
    const [key, value] = part.split("=");
    return { key: key === "" ? null : key!, value: value === "" ? null : value! };
  });
  return await store(log, await keyedBatch(records, options));
}

/** Seals the active segment by appending a batch to a new one. */
export async function seal(log: PartitionLog, settings: Partial<LogSettings>): Promise<void> {
  log.configure({ ...settingsOf(settings), segmentBytes: 1 });
  await append(log, "seal=1");
  log.configure(settingsOf(settings));
}

export async function compact(log: PartitionLog, nowMs = NOW_MS, upTo = log.endOffset): Promise<CompactionResult> {
  return await log.compaction!.compact(boundsOf(upTo, { nowMs }), TOOLS);
}

export const lines = async (log: PartitionLog): Promise<string[]> => (await recordsOf(await readAll(log))).map(lineOf);

export const shape = ({ baseOffset, lastOffset, recordCount }: RecordBatch): string =>
  `${baseOffset}–${lastOffset}: ${recordCount}`;

/**
 * `open` returns a new log with these settings. Its clock must run zero-delay timers, so that work that yields
 * continues.
 */
export function describeLogCompaction(name: string, open: (settings: LogSettings) => Promise<LogUnderTest>): void {
  const scenario = (
    title: string,
    settings: Partial<LogSettings>,
    run: (log: PartitionLog, fixture: LogUnderTest) => Promise<void>,
  ): void => {
    test(`${name}: ${title}`, async () => {
      await using fixture = await open(settingsOf(settings));
      await run(fixture.log, fixture);
    });
  };

  scenario(
    "compaction keeps the newest record of each key at its offset and preserves batch ranges",
    ONE_BATCH_EACH,
    async (log) => {
      await append(log, "a=1 b=1 a=2");
      await append(log, "c=1 b=2");
      await append(log, "a=3 d=1 a=4");
      await append(log, "active=1");
      const result = await compact(log);
      assert.deepEqual([result.outcome, result.compactedOffset, result.removedRecords], ["compacted", 8, 4]);
      assert.deepEqual(await lines(log), ["3 c=1", "4 b=2", "6 d=1", "7 a=4", "8 active=1"]);
      // The emptied first batch stays because it is last in its segment, which must end where the next one starts.
      assert.deepEqual((await readAll(log)).map(shape), ["0–2: 0", "3–4: 2", "5–7: 2", "8–8: 1"]);
    },
  );

  scenario(
    "compaction keeps an unreadable compressed batch, which supersedes no other record",
    MERGING,
    async (log) => {
      await append(log, "a=1 b=1 c=1");
      const good = await keyedBatch([{ key: "a", value: "2" }, { key: "b", value: "2" }], { codec: "gzip" });
      const { maxTimestamp } = good;
      // One batch contains garbage, and the other has a wrong record count.
      const garbage = new Uint8Array(20).fill(0x41);
      const bad = [
        rebuiltBatch(good, { payload: garbage, recordCount: 2, maxTimestamp }),
        rebuiltBatch(good, { payload: good.payload, recordCount: 1, maxTimestamp }),
      ];
      const payloads = bad.map(({ payload }) => payload.slice());
      for (const batch of bad) await store(log, batch);
      await append(log, "c=2");
      await seal(log, MERGING);
      const result = await compact(log);
      assert.deepEqual([result.outcome, result.removedRecords], ["compacted", 1]);
      const [first, ...others] = await readAll(log);
      assert.deepEqual((await recordsOf([first!])).map(lineOf), ["0 a=1", "1 b=1"]);
      assert.deepEqual(others.slice(0, 2).map(({ payload }) => payload), payloads);
      assert.equal(others[2]!.recordCount, 1);
    },
  );

  scenario("a read in a gap returns the next batch, and a timestamp lookup skips emptied batches", {
    ...ONE_BATCH_EACH,
    segmentBytes: 1_000,
  }, async (log) => {
    await store(log, await keyedBatch([{ key: "a", value: "1", timestamp: 9_000 }]));
    await store(log, await keyedBatch([{ key: "a", value: "2", timestamp: 5_000 }]));
    await store(log, await keyedBatch([{ key: "b", value: "1", timestamp: 7_000 }]));
    await seal(log, MERGING);
    await compact(log);
    assert.deepEqual((await log.read(0, { maxBytes: 1, upTo: 4 })).map(shape), ["1–1: 1"]);
    assert.equal((await log.batchForTimestamp(8_000, 4))?.baseOffset, 3);
    assert.equal((await log.batchForTimestamp(6_000, 4))?.baseOffset, 2);
  });

  scenario(
    "records at or above the compaction bound are neither compacted nor supersede others",
    ONE_BATCH_EACH,
    async (log) => {
      for (const text of ["a=1", "a=2", "a=3", "b=1"]) await append(log, text);
      assert.equal((await compact(log, NOW_MS, 2)).compactedOffset, 2);
      assert.deepEqual(await lines(log), ["1 a=2", "2 a=3", "3 b=1"]);
      // The active segment is never compacted, so the pass stops before the log end.
      assert.equal((await compact(log)).compactedOffset, 3);
      assert.deepEqual(await lines(log), ["2 a=3", "3 b=1"]);
      assert.equal((await compact(log)).outcome, "nothing");
    },
  );

  scenario(
    "a tombstone is removed delete.retention.ms after its first pass (KIP-534)",
    ONE_BATCH_EACH,
    async (log) => {
      await append(log, "a=1");
      await append(log, "a= b=1");
      await append(log, "c=1");
      await compact(log, NOW_MS);
      assert.deepEqual(await lines(log), ["1 a=", "2 b=1", "3 c=1"]);
      const [tombstoned] = await log.read(1, { maxBytes: 1, upTo: 4 });
      assert.equal(tombstoned!.deleteHorizonMs, NOW_MS + 1_000);
      // The deltas are now relative to the delete horizon, but the record timestamps are unchanged.
      assert.deepEqual((await recordsOf([tombstoned!])).map(({ timestamp }) => timestamp), [NOW_MS, NOW_MS]);
      await append(log, "d=1");
      await compact(log, NOW_MS + 999);
      assert.equal((await lines(log))[0], "1 a=");
      await append(log, "e=1");
      await compact(log, NOW_MS + 1_000);
      assert.deepEqual(await lines(log), ["2 b=1", "3 c=1", "4 d=1", "5 e=1"]);
    },
  );

  scenario(
    "compaction merges adjacent segments up to segment.bytes, and the result survives a restart",
    ONE_BATCH_EACH,
    async (log, fixture) => {
      for (let round = 0; round < 20; round++) await append(log, `k${round % 3}=${round}`);
      log.configure(settingsOf({ ...MERGING, segmentBytes: 600 }));
      await compact(log);
      const expected = ["16 k1=16", "17 k2=17", "18 k0=18", "19 k1=19"];
      assert.deepEqual(await lines(log), expected);
      const again = await fixture.reopen();
      assert.deepEqual(await lines(again), expected);
      assert.equal(await again.compaction!.need(boundsOf(20)), null);
    },
  );

  scenario("compaction rewrites compressed batches with their original codec", ONE_BATCH_EACH, async (log) => {
    for (const codec of ["gzip", "snappy", "lz4", "zstd"] as const) await append(log, `a=1 ${codec}=1 a=2`, { codec });
    await append(log, "active=1");
    await compact(log);
    assert.deepEqual(await lines(log), ["1 gzip=1", "4 snappy=1", "7 lz4=1", "10 zstd=1", "11 a=2", "12 active=1"]);
    assert.deepEqual((await readAll(log)).map(({ codec }) => codec), ["gzip", "snappy", "lz4", "zstd", "none"]);
  });

  scenario(
    "the last batch of an active producer is kept as an empty batch with its sequence",
    MERGING,
    async (log) => {
      await append(log, "a=1 b=1", { producerId: 7n });
      await append(log, "a=2 b=2");
      await seal(log, MERGING);
      await compact(log);
      const [first] = await readAll(log);
      assert.equal(shape(first!), "0–1: 0");
      assert.deepEqual([first!.producerId, first!.baseSequence, first!.lastOffsetDelta], [7n, 0, 1]);
      assert.ok(first!.hasValidCrc());
    },
  );

  scenario("aborted transactional records are removed and supersede nothing", MERGING, async (log) => {
    await append(log, "a=kept b=old");
    await append(log, "a=aborted", { producerId: 5n, isTransactional: true });
    await append(log, "b=new", { producerId: 6n, isTransactional: true });
    await store(log, buildMarkerBatch({ producerId: 5n, producerEpoch: 0, outcome: "abort" }, NOW_MS));
    await store(log, buildMarkerBatch({ producerId: 6n, producerEpoch: 0, outcome: "commit" }, NOW_MS));
    await seal(log, MERGING);
    await compact(log);
    assert.deepEqual(await lines(log), ["0 a=kept", "3 b=new", "6 seal=1"]);
  });

  scenario("keyless records from before the topic was compacted are removed", MERGING, async (log) => {
    await append(log, "=1 a=1 =2");
    await seal(log, MERGING);
    assert.equal((await compact(log)).removedRecords, 2);
    assert.deepEqual(await lines(log), ["1 a=1", "3 seal=1"]);
  });

  scenario("need() accounts for dirty bytes, compaction lags and the dirty ratio", ONE_BATCH_EACH, async (log) => {
    const compaction = (change: Partial<typeof COMPACTION>): void =>
      log.configure(settingsOf({ ...ONE_BATCH_EACH, compaction: { ...COMPACTION, ...change } }));
    for (const [text, timestamp] of [["a", 100], ["b", 200], ["c", 300], ["d", 400]] as const) {
      await store(log, await keyedBatch([{ key: text, value: "1", timestamp }]));
    }
    const need = (nowMs: number) => log.compaction!.need(boundsOf(4, { nowMs }));
    compaction({ dirtyRatioMin: 1 });
    assert.deepEqual([(await need(0))!.dirtyRatio, (await need(0))!.isDue], [1, false]);
    compaction({ dirtyRatioMin: 0.99 });
    assert.ok((await need(0))!.isDue);
    const allDirtyBytes = (await need(0))!.dirtyBytes;
    compaction({ lagMsMin: 150 });
    assert.equal((await need(350))!.dirtyBytes, allDirtyBytes / 3 * 2);
    assert.equal(await need(240), null);
    compaction({ dirtyRatioMin: 1, lagMsMax: 50 });
    assert.equal((await need(150))!.isDue, false);
    assert.equal((await need(151))!.isDue, true);
    log.configure(settingsOf({ segmentBytes: 90 }));
    assert.equal(await need(0), null);
  });

  scenario(
    "trimming stops a running compaction pass",
    ONE_BATCH_EACH,
    async (log) => {
      for (let round = 0; round < 6; round++) await append(log, `k=${round}`);
      const compaction = compact(log);
      await log.trimBefore(3);
      assert.equal((await compaction).outcome, "stopped");
      await compact(log);
      assert.deepEqual(await lines(log), ["4 k=4", "5 k=5"]);
    },
  );

  const KEPT_A_SECOND = { ...ONE_BATCH_EACH, retentionMs: 1_000 };

  scenario("retention uses record timestamps if a batch has no maximum timestamp", KEPT_A_SECOND, async (log) => {
    for (const timestamp of [100, 200, 5_000]) {
      const batch = await keyedBatch([{ key: "a", value: "1", timestamp }], { codec: "gzip" });
      const { payload, recordCount } = batch;
      await store(log, rebuiltBatch(batch, { payload, recordCount, maxTimestamp: -1 }));
    }
    await log.applyRetention(1_200);
    assert.equal(log.startOffset, 1);
    await log.applyRetention(1_201);
    assert.equal(log.startOffset, 2);
  });

  scenario("retention ages records without timestamps from when it first saw them", KEPT_A_SECOND, async (log) => {
    const untimed = () => keyedBatch([{ key: "a", value: "1", timestamp: -1 }]);
    for (let round = 0; round < 3; round += 1) await store(log, await untimed());
    await log.applyRetention(5_000);
    await log.applyRetention(6_000);
    assert.equal(log.startOffset, 0);
    await store(log, await untimed());
    await log.applyRetention(6_001);
    // The last record was appended later than the others.
    assert.equal(log.startOffset, 3);
    await log.applyRetention(7_001);
    assert.equal(log.startOffset, 3);
    await log.applyRetention(7_002);
    assert.equal(log.startOffset, 4);
  });

  scenario("retention deletes a segment with only an emptied batch together with the next expired one", {
    ...ONE_BATCH_EACH,
    retentionMs: 1_000,
  }, async (log) => {
    for (const [value, timestamp] of [["1", 100], ["2", 200], ["3", 5_000]] as const) {
      await store(log, await keyedBatch([{ key: "a", value, timestamp }]));
    }
    await store(log, await keyedBatch([{ key: "b", value: "1", timestamp: 5_000 }]));
    await compact(log, NOW_MS, 2);
    assert.ok(await log.applyRetention(2_000) > 0);
    assert.equal(log.startOffset, 2);
  });
}
