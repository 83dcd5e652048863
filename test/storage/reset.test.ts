/** Verifies that a crash during a log reset leaves either the complete old log or the new one. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { decodeLogSnapshot, encodeLogSnapshot, type LogSnapshot } from "../../src/storage/log_snapshot.ts";
import { buildVotersBatch } from "../../src/storage/voters_batch.ts";
import { SeededRandom } from "../seeded_random.ts";
import type { FaultyDisk } from "./faulty_disk.ts";
import { type LogEngine, lsmEngine } from "./log_engines.ts";
import { batchOf, sequencedBatch, textOf } from "./log_fixture.ts";
import { ENGINES, LogLifecycle } from "./log_lifecycle.ts";
import { deepTest } from "../test_size.ts";

const SMALL = { segmentBytes: 300, indexIntervalBytes: 100 };
const PRODUCER = {
  producerId: 7n,
  epoch: 1,
  batches: [{ firstSequence: 3, lastSequence: 4, baseOffset: 8, lastOffset: 9, timestamp: 1_000 }],
};
const VOTERS = [{ node: 2, incarnation: 0 }, { node: 5, incarnation: 4_503_599_627_370_496 }];
/** Reset offsets: inside a segment of the old log, at a segment boundary, after its end, and before its start. */
const STARTS = [13, 12, 40, 2];

/** Creates a log of several segments that starts at offset 4 and has three uncommitted batches. */
async function oldLog(engine: LogEngine): Promise<LogLifecycle> {
  const lifecycle = await LogLifecycle.create(engine, SMALL);
  for (const node of [1, 2]) lifecycle.append(buildVotersBatch([{ node, incarnation: 0 }], 1), 1);
  for (let seed = 1; seed < 8; seed += 1) lifecycle.append(batchOf(seed, { records: 2 }), 1);
  await lifecycle.sync();
  lifecycle.commitTo(10);
  await lifecycle.trimBefore(4);
  return lifecycle;
}

/** Serializes the offset range, latest epoch, voter sets, producers and batches of a log. */
async function describe(lifecycle: LogLifecycle): Promise<string> {
  const { log } = lifecycle;
  const { voterSets } = log.epochs;
  const found = [log.startOffset, log.endOffset, log.epochAt(log.endOffset), voterSets, log.producers.active(0)];
  return JSON.stringify(
    [found, await lifecycle.content()],
    (_, value) => typeof value === "bigint" ? `${value}` : value,
  );
}

async function descriptionOf(lifecycle: LogLifecycle, disk: FaultyDisk): Promise<string> {
  const next = await lifecycle.reopen(disk);
  const description = await describe(next);
  await next.close();
  return description;
}

for (const engine of ENGINES) {
  for (const startOffset of STARTS) {
    test(`resetTo() (${engine.name}): a crash leaves the old log or the new one at offset ${startOffset}`, async () => {
      const producers = startOffset > 9 ? [PRODUCER] : [];
      const snapshot: LogSnapshot = { startOffset, epoch: 3, voters: VOTERS, producers };
      const lifecycle = await oldLog(engine);
      const random = new SeededRandom(startOffset);
      const before = await describe(lifecycle);
      const images: { readonly effect: string; readonly disk: FaultyDisk }[] = [];
      lifecycle.disk.after = ({ operation, path }) => {
        for (const mode of ["kill", "lost", "some"] as const) {
          images.push({ effect: `${operation} ${path}, ${mode}`, disk: lifecycle.crash(mode, random) });
        }
      };
      await lifecycle.resetTo(snapshot);
      lifecycle.disk.after = () => {};
      const after = await describe(lifecycle);
      assert.deepEqual(
        [lifecycle.log.startOffset, lifecycle.log.endOffset, lifecycle.log.committedOffset],
        Array(3).fill(startOffset),
      );
      assert.equal(lifecycle.log.epochAt(startOffset), 3);
      assert.equal(
        await descriptionOf(lifecycle, lifecycle.crash("lost")),
        after,
        "the reset is durable once it is written",
      );
      for (const { effect, disk } of images) {
        // Also inject power losses during the recovery.
        const again: FaultyDisk[] = [];
        disk.after = () => void (random.below(8) === 0 && again.push(disk.crash("some", random)));
        for (const each of [disk, ...again]) {
          const description = await descriptionOf(lifecycle, each);
          assert.ok(description === before || description === after, `${effect}: ${description}`);
        }
      }
      await lifecycle.close();
    });
  }

  test(`resetTo() (${engine.name}): the log accepts appends immediately and stores them durably`, async () => {
    const lifecycle = await oldLog(engine);
    lifecycle.append(batchOf(20), 1);
    lifecycle.log.resetTo({ startOffset: 40, epoch: 3, voters: [], producers: [PRODUCER] });
    lifecycle.log.resetTo({ startOffset: 50, epoch: 3, voters: [], producers: [PRODUCER] });
    const batches = [sequencedBatch(1, { id: 7, epoch: 1, sequence: 5 }), batchOf(21)];
    for (const batch of batches) lifecycle.append(batch, 4);
    assert.deepEqual([lifecycle.log.startOffset, lifecycle.log.endOffset, lifecycle.log.durableOffset], [50, 52, 0]);
    assert.deepEqual(await lifecycle.content(), textOf(batches));
    await lifecycle.sync();
    const next = await lifecycle.reopen(lifecycle.crash("lost"));
    assert.deepEqual(await next.content(), textOf(batches));
    assert.deepEqual(next.log.producers.get(7n, 0)!.batches.map(({ lastSequence }) => lastSequence), [4, 5]);
    assert.deepEqual([next.log.epochAt(49), next.log.epochAt(50)], [3, 4]);
    await next.close();
  });

  test(`resetTo() (${engine.name}): a full disk defers the reset until the retry`, async () => {
    const lifecycle = await oldLog(engine);
    for (let skip = 0; skip < 12; skip += 1) {
      lifecycle.disk.failNext("write", "no_space", { skip });
      let rejections = 0;
      lifecycle.log.owner = {
        onProgress: () => {},
        onWriteRejected: () => void (rejections += 1),
        onFailure: () => {},
      };
      const startOffset = 100 + skip;
      await lifecycle.resetTo({ startOffset, epoch: 3, voters: [], producers: [] }).catch(() => {});
      if (lifecycle.log.failure !== null) break;
      if (rejections > 0) {
        assert.equal(lifecycle.log.isFull, true);
        lifecycle.log.retryWrite();
        await lifecycle.log.flushToSystem();
      }
      lifecycle.disk.before = () => {};
      assert.deepEqual([lifecycle.log.isFull, lifecycle.log.durableOffset], [false, startOffset]);
    }
    assert.equal(lifecycle.log.failure, null);
    await lifecycle.close();
  });
}

test("decodeLogSnapshot(): round-trips and rejects any mutation", () => {
  const snapshot: LogSnapshot = { startOffset: 12, epoch: 3, voters: VOTERS, producers: [PRODUCER] };
  const bytes = encodeLogSnapshot(snapshot);
  assert.deepEqual(decodeLogSnapshot(bytes), snapshot);
  const random = new SeededRandom(1);
  for (let count = 0; count < 2_000; count += 1) {
    const mutated = random.mutate(bytes);
    assert.ok(decodeLogSnapshot(mutated) === null || mutated.every((byte, at) => byte === bytes[at]));
  }
});

deepTest("resetTo() (LSM): drops the old log's tables only after the new offset range is durable", async () => {
  const lifecycle = await LogLifecycle.create(lsmEngine("written"), { segmentBytes: 1_000_000 });
  for (let seed = 0; seed < 60; seed += 1) {
    lifecycle.append(batchOf(seed, { valueBytes: 1_500 }), 1);
    await lifecycle.sync();
  }
  const before = await describe(lifecycle);
  const images: FaultyDisk[] = [];
  lifecycle.disk.after = () => void images.push(lifecycle.crash("lost"));
  await lifecycle.resetTo({ startOffset: 100, epoch: 3, voters: [], producers: [] });
  lifecycle.disk.after = () => {};
  const after = await describe(lifecycle);
  for (const image of images) assert.ok([before, after].includes(await descriptionOf(lifecycle, image)));
  await lifecycle.close();
});

test("truncateFrom() (LSM): a full disk at any write defers the truncation, and the log continues after a retry", async () => {
  for (let skip = 0; skip < 4; skip += 1) {
    const lifecycle = await oldLog(lsmEngine("written"));
    const { log } = lifecycle;
    const kept = (await lifecycle.content()).slice(0, -3);
    const rejected = Promise.withResolvers<void>();
    log.owner = { onProgress: () => {}, onWriteRejected: () => rejected.resolve(), onFailure: rejected.reject };
    lifecycle.disk.failNext("write", "no_space", { skip });
    log.truncateFrom(10);
    const batch = batchOf(30, { records: 5 });
    lifecycle.append(batch, 2);
    await rejected.promise;
    await lifecycle.content();
    log.retryWrite();
    await lifecycle.sync();
    assert.deepEqual(await (await lifecycle.reopen(lifecycle.crash("lost"))).content(), [...kept, ...textOf([batch])]);
  }
});

test("truncateFrom() (LSM): isFull is cleared when a rejected truncation succeeds on retry", async () => {
  const { log, disk } = await oldLog(lsmEngine("written"));
  disk.failNext("write", "no_space");
  await new Promise<void>((resolve) => {
    log.owner = { onProgress: () => {}, onWriteRejected: () => resolve(), onFailure: () => {} };
    log.truncateFrom(10);
  });
  await log.read(4, { maxBytes: 1, upTo: 10 });
  log.retryWrite();
  await log.flushToSystem();
  assert.equal(log.isFull, false);
});
