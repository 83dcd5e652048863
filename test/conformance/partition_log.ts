/** Conformance suite for `PartitionLog`. Each engine's test supplies a factory for empty logs that can be reopened. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextTick } from "node:timers/promises";
import { type ErrorCode, SentinelError } from "../../src/base/errors.ts";
import type { PartitionLog } from "../../src/storage/partition_log.ts";
import { batchOf, NOW_MS, readAll, store, textOf } from "../storage/log_fixture.ts";

export interface LogUnderTest extends AsyncDisposable {
  readonly log: PartitionLog;
  /** Closes the log and opens it again. */
  reopen(): Promise<PartitionLog>;
}

async function rejectsWith(code: ErrorCode, work: () => unknown): Promise<void> {
  await assert.rejects(async () => await work(), (thrown) => {
    assert.ok(thrown instanceof SentinelError, `wanted ${code}, got ${thrown}`);
    assert.equal(thrown.code, code, thrown.message);
    return true;
  });
}

/** `open` returns a log with segments of about 1,000 bytes, whose commit offset is controlled by the test. */
export function describePartitionLog(name: string, open: () => Promise<LogUnderTest>): void {
  const scenario = (title: string, run: (log: PartitionLog, fixture: LogUnderTest) => Promise<void>): void => {
    test(`${name}: ${title}`, async () => {
      await using fixture = await open();
      await run(fixture.log, fixture);
    });
  };

  scenario("appendAsLeader() assigns consecutive offsets and the epoch", async (log) => {
    for (const [records, first] of [[1, 0], [3, 1], [2, 4]] as const) {
      const batch = batchOf(first, { records });
      assert.deepEqual(log.appendAsLeader(batch, 7), { baseOffset: first, endOffset: first + records });
      assert.equal(batch.leaderEpoch, 7);
    }
    assert.equal(log.endOffset, 6);
    await log.flush();
    assert.equal(log.epochAt(6), 7);
    assert.equal(log.durableOffset, 6);
    assert.equal(log.writtenOffset, 6);
    assert.equal(log.pendingBytes, 0);
  });

  scenario("appendAsFollower() keeps the leader's offsets and epochs", async (log) => {
    const batches = [batchOf(1, { records: 2 }), batchOf(2)];
    batches[0]!.stamp(0, 3);
    batches[1]!.stamp(2, 4);
    log.appendAsFollower(batches);
    await log.flush();
    assert.deepEqual([log.endOffset, log.epochAt(0), log.epochAt(2)], [3, 3, 4]);
    assert.throws(() => log.appendAsFollower([batches[0]!]), /batch starts at offset 0, expected 3/);
  });

  scenario("read() starts with the batch that holds the offset, at every offset", async (log) => {
    const stored = [];
    for (let seed = 0; seed < 30; seed++) stored.push(await store(log, batchOf(seed, { records: 1 + seed % 4 })));
    const all = await readAll(log);
    assert.deepEqual(textOf(all), textOf(stored));
    for (let offset = 0; offset < log.endOffset; offset++) {
      const [first] = await log.read(offset, { maxBytes: 1, upTo: log.endOffset });
      assert.ok(
        first!.baseOffset <= offset && first!.lastOffset >= offset,
        `${first!.baseOffset}–${first!.lastOffset} for ${offset}`,
      );
    }
  });

  scenario("read() always returns the first batch, and further ones within maxBytes", async (log) => {
    for (let seed = 0; seed < 4; seed++) await store(log, batchOf(seed, { valueBytes: 100 }));
    const sizeBytes = (await log.read(0, { maxBytes: 1, upTo: 4 }))[0]!.sizeBytes;
    for (
      const [maxBytes, count] of [[0, 1], [1, 1], [2 * sizeBytes - 1, 1], [2 * sizeBytes, 2], [3 * sizeBytes - 1, 2], [
        3 * sizeBytes,
        3,
      ]] as const
    ) {
      assert.equal((await log.read(0, { maxBytes, upTo: 4 })).length, count, `maxBytes ${maxBytes}`);
    }
  });

  scenario("read() returns no batch that extends past upTo", async (log) => {
    for (let seed = 0; seed < 3; seed++) await store(log, batchOf(seed, { records: 2 }));
    for (const [upTo, count] of [[0, 0], [1, 0], [2, 1], [3, 1], [4, 2], [6, 3], [100, 3]] as const) {
      assert.equal((await log.read(0, { maxBytes: 10_000, upTo })).length, count, `upTo ${upTo}`);
    }
  });

  scenario("read() outside the log fails with offset_out_of_range and reports the valid range", async (log) => {
    await store(log, batchOf(1, { records: 3 }));
    assert.deepEqual(await log.read(3, { maxBytes: 100, upTo: 3 }), []);
    for (const offset of [-1, 4, 1.5, NaN]) {
      await rejectsWith("offset_out_of_range", () => log.read(offset, { maxBytes: 100, upTo: 3 }));
    }
    await assert.rejects(
      async () => await log.read(9, { maxBytes: 1, upTo: 3 }),
      (thrown) => thrown instanceof SentinelError && thrown.details["earliest"] === 0 && thrown.details["tail"] === 3,
    );
  });

  scenario("truncateFrom() works at batch boundaries, and appends continue from there", async (log, fixture) => {
    const stored = [];
    for (let seed = 0; seed < 24; seed++) stored.push(await store(log, batchOf(seed, { records: 2 })));
    let current = log;
    for (const boundary of [48, 46, 30, 28, 2, 0]) {
      current.truncateFrom(boundary);
      assert.deepEqual([current.endOffset, current.writtenOffset, current.durableOffset], [
        boundary,
        boundary,
        boundary,
      ]);
      assert.deepEqual(textOf(await readAll(current)), textOf(stored.slice(0, boundary / 2)));
      current = await fixture.reopen();
      assert.equal(current.endOffset, boundary);
      assert.deepEqual(textOf(await readAll(current)), textOf(stored.slice(0, boundary / 2)));
    }
    assert.equal(current.appendAsLeader(batchOf(99), 1).baseOffset, 0);
    await current.flush();
  });

  scenario("truncateFrom() throws for committed offsets", async (log) => {
    for (let seed = 0; seed < 3; seed++) await store(log, batchOf(seed, { records: 2 }));
    log.commitTo(4);
    for (const offset of [0, 2, 7]) assert.throws(() => log.truncateFrom(offset), /truncation offset/);
    assert.throws(() => log.commitTo(7), /commit offset 7/);
    log.truncateFrom(4);
    await store(log, batchOf(3));
    assert.equal((await readAll(log)).length, 3);
  });

  scenario("truncateFrom() fails pending flushes of the truncated batches", async (log) => {
    await store(log, batchOf(1));
    log.appendAsLeader(batchOf(2), 0);
    const waited = log.flush();
    log.truncateFrom(1);
    await rejectsWith("storage_error", () => waited);
    assert.equal(log.endOffset, 1);
    await log.flush();
  });

  scenario("an in-flight write of a truncated batch is never mistaken for its replacement", async (log) => {
    for (let round = 0; round < 20; round += 1) {
      log.appendAsLeader(batchOf(100 + round, { records: 2 }), 2 * round);
      for (let turns = 0; turns < round; turns += 1) await Promise.resolve();
      log.truncateFrom(round);
      assert.ok(log.writtenOffset <= round && log.durableOffset <= round);
      await store(log, batchOf(round), 2 * round + 1);
    }
    assert.deepEqual(
      (await readAll(log)).map(({ leaderEpoch }) => leaderEpoch),
      [...Array(20).keys()].map((at) => 2 * at + 1),
    );
  });

  scenario("read() returns appended batches that are not written yet", async (log) => {
    const batches = [batchOf(1), batchOf(2, { records: 2 }), batchOf(3)];
    for (const batch of batches) log.appendAsLeader(batch, 0);
    const found = log.read(1, { maxBytes: 10_000, upTo: 3 });
    assert.ok(Array.isArray(found), "it is in memory");
    assert.deepEqual(textOf(found), textOf([batches[1]!]));
  });

  scenario("trimBefore() only advances the start offset, which survives a restart", async (log, fixture) => {
    for (let seed = 0; seed < 24; seed++) await store(log, batchOf(seed, { records: 2 }));
    let current = log;
    for (const offset of [1, 2, 7, 30, 30, 29, 48]) {
      current.commitTo(48);
      const expected = Math.max(current.startOffset, offset);
      await current.trimBefore(offset);
      assert.equal(current.startOffset, expected);
      await rejectsWith("offset_out_of_range", () => current.read(expected - 1, { maxBytes: 1, upTo: 48 }));
      current = await fixture.reopen();
      assert.equal(current.startOffset, expected);
      assert.equal(current.endOffset, 48);
      if (expected < 48) assert.ok((await readAll(current))[0]!.lastOffset >= expected);
    }
    await rejectsWith("offset_out_of_range", () => current.trimBefore(49));
    await rejectsWith("offset_out_of_range", () => current.trimBefore(48.5));
    assert.equal(current.failure, null);
    assert.equal(current.appendAsLeader(batchOf(99), 1).baseOffset, 48);
    await current.flush();
  });

  scenario("batchForTimestamp() finds the first batch at or after a timestamp", async (log) => {
    const times = [50, 10, 70, 30, 70, 90];
    for (const [seed, time] of times.entries()) await store(log, batchOf(seed, { timestamp: time, valueBytes: 300 }));
    for (let timestamp = 0; timestamp <= 91; timestamp++) {
      const expected = times.findIndex((time) => time >= timestamp);
      const found = await log.batchForTimestamp(timestamp, 6);
      assert.equal(found?.baseOffset ?? -1, expected, `at ${timestamp}`);
    }
    assert.equal(await log.batchForTimestamp(90, 5), null);
    assert.equal((await log.batchForTimestamp(60, 6, 3))!.baseOffset, 4);
    log.commitTo(3);
    await log.trimBefore(3);
    assert.equal((await log.batchForTimestamp(0, 6))!.baseOffset, 3);
  });

  scenario("epochAt() and endOffsetForEpoch() follow the epochs", async (log, fixture) => {
    for (const [seed, epoch] of [[0, 1], [1, 1], [2, 4], [3, 6]] as const) {
      await store(log, batchOf(seed, { records: 2 }), epoch);
    }
    const check = (current: PartitionLog): void => {
      assert.deepEqual([0, 3, 4, 5, 6, 7, 8].map((offset) => current.epochAt(offset)), [1, 1, 4, 4, 6, 6, 6]);
      assert.deepEqual([0, 1, 2, 4, 6, 7].map((epoch) => current.endOffsetForEpoch(epoch)), [
        null,
        4,
        null,
        6,
        8,
        null,
      ]);
    };
    check(log);
    const reopened = await fixture.reopen();
    check(reopened);
    reopened.truncateFrom(4);
    assert.equal(reopened.endOffsetForEpoch(4), null);
    assert.equal(reopened.epochAt(9), 1);
    assert.throws(() => reopened.appendAsLeader(batchOf(9), 0), /epoch 0/);
  });

  scenario("close() is idempotent, persists all appends and rejects later calls", async (log, fixture) => {
    const batches = [batchOf(1), batchOf(2)];
    for (const batch of batches) log.appendAsLeader(batch, 0);
    await Promise.all([log.close(), log.close()]);
    await log.close();
    await rejectsWith("storage_error", () => log.appendAsLeader(batchOf(3), 0));
    await rejectsWith("storage_error", () => log.flush());
    await rejectsWith("storage_error", () => log.read(0, { maxBytes: 1, upTo: 2 }));
    const reopened = await fixture.reopen();
    assert.deepEqual(textOf(await readAll(reopened)), textOf(batches));
  });

  scenario("reads during appends see only complete batches, in order", async (log) => {
    let next = 0;
    const reader = async (): Promise<void> => {
      while (next < 60) {
        const batches = await log.read(next, { maxBytes: 400, upTo: log.durableOffset });
        for (const batch of batches) {
          assert.ok(batch.baseOffset === next && batch.hasValidCrc());
          next = batch.endOffset;
        }
        // Yield to the event loop so that disk I/O can complete.
        await nextTick();
      }
    };
    const reading = reader();
    for (let seed = 0; seed < 60; seed++) await store(log, batchOf(seed, { timestamp: NOW_MS }));
    await reading;
    assert.equal(next, 60);
  });
}
