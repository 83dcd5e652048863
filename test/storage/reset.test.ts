/** Fear: a crash while a log begins anew leaves a part of the old one, or nothing that opens. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { decodeLogSnapshot, encodeLogSnapshot, type LogSnapshot } from "../../src/storage/log_snapshot.ts";
import { buildVotersBatch } from "../../src/storage/voters_batch.ts";
import { SeededRandom } from "../seeded_random.ts";
import type { FaultyDisk } from "./faulty_disk.ts";
import { type LogEngine, treeEngine } from "./log_engines.ts";
import { batchOf, sequencedBatch, textOf } from "./log_fixture.ts";
import { ENGINES, LogLife } from "./log_lifecycle.ts";

const SMALL = { segmentBytes: 300, indexIntervalBytes: 100 };
const PRODUCER = {
  producerId: 7n,
  epoch: 1,
  batches: [{ firstSequence: 3, lastSequence: 4, baseOffset: 8, lastOffset: 9, timestamp: 1_000 }],
};
const VOTERS = [{ node: 2, incarnation: 0 }, { node: 5, incarnation: 4_503_599_627_370_496 }];
/** Inside of the old log, at one of its segments, behind its end, and before its start. */
const STARTS = [13, 12, 40, 2];

/** A log of several segments that begins at offset 4, with three batches that are not committed. */
async function oldLog(engine: LogEngine): Promise<LogLife> {
  const life = await LogLife.begin(engine, SMALL);
  for (const node of [1, 2]) life.append(buildVotersBatch([{ node, incarnation: 0 }], 1), 1);
  for (let seed = 1; seed < 8; seed += 1) life.append(batchOf(seed, { records: 2 }), 1);
  await life.sync();
  life.commitTo(10);
  await life.trimBefore(4);
  return life;
}

/** Bounds, the last epoch, the producers, and the batches. */
async function describe(life: LogLife): Promise<string> {
  const { log } = life;
  const { voterSets } = log.epochs;
  const found = [log.startOffset, log.endOffset, log.epochAt(log.endOffset), voterSets, log.producers.active(0)];
  return JSON.stringify([found, await life.content()], (_, value) => typeof value === "bigint" ? `${value}` : value);
}

async function descriptionOf(life: LogLife, disk: FaultyDisk): Promise<string> {
  const next = await life.openAgain(disk);
  const description = await describe(next);
  await next.close();
  return description;
}

for (const engine of ENGINES) {
  for (const startOffset of STARTS) {
    test(`${engine.name}: a crash leaves the old log, or the one that begins at ${startOffset}`, async () => {
      const producers = startOffset > 9 ? [PRODUCER] : [];
      const snapshot: LogSnapshot = { startOffset, epoch: 3, voters: VOTERS, producers };
      const life = await oldLog(engine);
      const random = new SeededRandom(startOffset);
      const before = await describe(life);
      const images: { readonly effect: string; readonly disk: FaultyDisk }[] = [];
      life.disk.after = ({ operation, path }) => {
        for (const mode of ["kill", "lost", "some"] as const) {
          images.push({ effect: `${operation} ${path}, ${mode}`, disk: life.crash(mode, random) });
        }
      };
      await life.resetTo(snapshot);
      life.disk.after = () => {};
      const after = await describe(life);
      assert.deepEqual(
        [life.log.startOffset, life.log.endOffset, life.log.committedOffset],
        Array(3).fill(startOffset),
      );
      assert.equal(life.log.epochAt(startOffset), 3);
      assert.equal(await descriptionOf(life, life.crash("lost")), after, "it is durable when it is written");
      for (const { effect, disk } of images) {
        // A power loss inside of that start, too.
        const again: FaultyDisk[] = [];
        disk.after = () => void (random.below(8) === 0 && again.push(disk.crash("some", random)));
        for (const each of [disk, ...again]) {
          const description = await descriptionOf(life, each);
          assert.ok(description === before || description === after, `${effect}: ${description}`);
        }
      }
      await life.close();
    });
  }

  test(`${engine.name}: a log that has begun anew takes batches at once, and keeps them`, async () => {
    const life = await oldLog(engine);
    life.append(batchOf(20), 1);
    life.log.resetTo({ startOffset: 40, epoch: 3, voters: [], producers: [PRODUCER] });
    life.log.resetTo({ startOffset: 50, epoch: 3, voters: [], producers: [PRODUCER] });
    const batches = [sequencedBatch(1, { id: 7, epoch: 1, sequence: 5 }), batchOf(21)];
    for (const batch of batches) life.append(batch, 4);
    assert.deepEqual([life.log.startOffset, life.log.endOffset, life.log.durableOffset], [50, 52, 0]);
    assert.deepEqual(await life.content(), textOf(batches));
    await life.sync();
    const next = await life.openAgain(life.crash("lost"));
    assert.deepEqual(await next.content(), textOf(batches));
    assert.deepEqual(next.log.producers.get(7n, 0)!.batches.map(({ lastSequence }) => lastSequence), [4, 5]);
    assert.deepEqual([next.log.epochAt(49), next.log.epochAt(50)], [3, 4]);
    await next.close();
  });

  test(`${engine.name}: a full disk puts it off`, async () => {
    const life = await oldLog(engine);
    for (let skip = 0; skip < 12; skip += 1) {
      life.disk.failNext("write", "no_space", { skip });
      let refusals = 0;
      life.log.owner = { onProgress: () => {}, onWriteRefused: () => void (refusals += 1), onFailure: () => {} };
      const startOffset = 100 + skip;
      await life.resetTo({ startOffset, epoch: 3, voters: [], producers: [] }).catch(() => {});
      if (life.log.failure !== null) break;
      if (refusals > 0) {
        assert.equal(life.log.isFull, true);
        life.log.retryWrite();
        await life.log.flushToSystem();
      }
      life.disk.before = () => {};
      assert.deepEqual([life.log.isFull, life.log.durableOffset], [false, startOffset]);
    }
    assert.equal(life.log.failure, null);
    await life.close();
  });
}

test("decodeLogSnapshot() takes what encodeLogSnapshot() wrote, and no other bytes", () => {
  const snapshot: LogSnapshot = { startOffset: 12, epoch: 3, voters: VOTERS, producers: [PRODUCER] };
  const bytes = encodeLogSnapshot(snapshot);
  assert.deepEqual(decodeLogSnapshot(bytes), snapshot);
  const random = new SeededRandom(1);
  for (let count = 0; count < 2_000; count += 1) {
    const mutated = random.mutate(bytes);
    assert.ok(decodeLogSnapshot(mutated) === null || mutated.every((byte, at) => byte === bytes[at]));
  }
});

test("a tree removes the old log's tables only when the new bounds are durable", async () => {
  const life = await LogLife.begin(treeEngine("written"), { segmentBytes: 1_000_000 });
  for (let seed = 0; seed < 60; seed += 1) {
    life.append(batchOf(seed, { valueBytes: 1_500 }), 1);
    await life.sync();
  }
  const before = await describe(life);
  const images: FaultyDisk[] = [];
  life.disk.after = () => void images.push(life.crash("lost"));
  await life.resetTo({ startOffset: 100, epoch: 3, voters: [], producers: [] });
  life.disk.after = () => {};
  const after = await describe(life);
  for (const image of images) assert.ok([before, after].includes(await descriptionOf(life, image)));
  await life.close();
});

test("a full disk at any write of a cut in a tree puts it off, and the log goes on", async () => {
  for (let skip = 0; skip < 4; skip += 1) {
    const life = await oldLog(treeEngine("written"));
    const { log } = life;
    const kept = (await life.content()).slice(0, -3);
    const refused = Promise.withResolvers<void>();
    log.owner = { onProgress: () => {}, onWriteRefused: () => refused.resolve(), onFailure: refused.reject };
    life.disk.failNext("write", "no_space", { skip });
    log.truncateFrom(10);
    const batch = batchOf(30, { records: 5 });
    life.append(batch, 2);
    await refused.promise;
    await life.content();
    log.retryWrite();
    await life.sync();
    assert.deepEqual(await (await life.openAgain(life.crash("lost"))).content(), [...kept, ...textOf([batch])]);
  }
});

test("a log is not full any more when a cut that was refused has passed", async () => {
  const { log, disk } = await oldLog(treeEngine("written"));
  disk.failNext("write", "no_space");
  await new Promise<void>((resolve) => {
    log.owner = { onProgress: () => {}, onWriteRefused: () => resolve(), onFailure: () => {} };
    log.truncateFrom(10);
  });
  await log.read(4, { maxBytes: 1, upTo: 10 });
  log.retryWrite();
  await log.flushToSystem();
  assert.equal(log.isFull, false);
});
