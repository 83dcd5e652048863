/**
 * What holds of a log after a power loss at any moment of any life: it opens, it has all that was durable, and nothing
 * that was never appended. Appends are not synced one by one here: most faults lie between two syncs.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { SeededRandom } from "../seeded_random.ts";
import type { FaultyDisk } from "./faulty_disk.ts";
import type { LogEngine } from "./log_engines.ts";
import { batchOf } from "./log_fixture.ts";
import { bySize } from "../test_size.ts";
import { ENGINES, LogLife } from "./log_lifecycle.ts";

const SMALL = { segmentBytes: 600, indexIntervalBytes: 100 };
const STEPS = 25;

interface Image {
  readonly during: string;
  readonly disk: FaultyDisk;
  /** Below it everything was durable when the power failed. */
  readonly durable: number;
}

/** A log's life from a seed; the disks that power losses in it would leave. */
async function imagesOf(
  engine: LogEngine,
  seed: number,
): Promise<{ readonly life: LogLife; readonly images: Image[] }> {
  const random = new SeededRandom(seed);
  const life = await LogLife.begin(engine, SMALL);
  const images: Image[] = [];
  let during = "start";
  let durable = 0;
  let epoch = 0;
  life.disk.after = () => {
    if (random.below(6) !== 0) return;
    images.push({ during, disk: life.crash(random.below(2) === 0 ? "lost" : "some", random), durable });
  };
  for (let step = 0; step < STEPS; step += 1) {
    const draw = random.below(11);
    const { startOffset, committedOffset, endOffset } = life.log;
    if (draw < 6) {
      during = "append";
      life.append(batchOf(seed * 100 + step, { records: 1 + random.below(3) }), epoch);
      if (random.below(2) === 0) await life.write();
    } else if (draw < 7) {
      during = "sync";
      await life.sync();
      durable = life.log.durableOffset;
      // Also without a sync of our own, when others have it.
      if (random.below(2) === 0) life.commitTo(endOffset);
    } else if (draw < 8) {
      during = "trim";
      await life.trimBefore(startOffset + random.below(committedOffset - startOffset + 1));
    } else if (draw === 10) {
      during = "reset";
      // Behind the end, or before it: a power loss leaves the old log or the new one.
      const newStart = Math.max(0, endOffset - 3 + random.below(10));
      durable = Math.min(durable, newStart);
      await life.resetTo({ startOffset: newStart, epoch: newStart === 0 ? 0 : epoch, voters: [], producers: [] });
      durable = newStart;
    } else if (endOffset > committedOffset) {
      during = "truncate";
      await life.write();
      const [batch] = await life.log.read(committedOffset + random.below(endOffset - committedOffset), {
        maxBytes: 1,
        upTo: endOffset,
      });
      if (batch === undefined) continue;
      durable = Math.min(durable, batch.baseOffset);
      await life.truncateFrom(batch.baseOffset);
      epoch += 1;
    }
  }
  life.disk.after = () => {};
  return { life, images };
}

/** What is wrong with a start on this disk, or null. */
async function faultOf(life: LogLife, { disk, durable }: Image): Promise<string | null> {
  try {
    const next = await life.openAgain(disk);
    if (next.log.endOffset < durable) return `it ends at ${next.log.endOffset}, and ${durable} was durable`;
    await next.content();
    await next.close();
    return null;
  } catch (thrown) {
    return (thrown as Error).message;
  }
}

for (const engine of ENGINES) {
  test(`a log in ${engine.name} opens after a power loss anywhere`, async () => {
    const faults: string[] = [];
    for (let seed = 1; seed <= bySize(10, 200, 10_000); seed += 1) {
      const { life, images } = await imagesOf(engine, seed);
      for (const image of images) {
        const fault = await faultOf(life, image);
        if (fault !== null) faults.push(`seed ${seed}, ${image.during}: ${fault}`);
      }
      await life.close();
    }
    assert.deepEqual(faults.slice(0, 10), []);
  });
}
