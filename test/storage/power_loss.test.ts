/**
 * Verifies that after a power loss at any point of a random workload, the log opens, is readable and contains
 * everything that was durable. Appends are not synced individually, so most power losses fall between two syncs.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { SeededRandom } from "../seeded_random.ts";
import type { FaultyDisk } from "./faulty_disk.ts";
import type { LogEngine } from "./log_engines.ts";
import { batchOf } from "./log_fixture.ts";
import { bySize } from "../test_size.ts";
import { ENGINES, LogLifecycle } from "./log_lifecycle.ts";

const SMALL = { segmentBytes: 600, indexIntervalBytes: 100 };
const STEPS = 25;

interface Image {
  readonly during: string;
  readonly disk: FaultyDisk;
  /** Everything below this offset was durable when the power failed. */
  readonly durable: number;
}

/** Runs a seeded workload and returns power loss images taken at random points. */
async function imagesOf(
  engine: LogEngine,
  seed: number,
): Promise<{ readonly lifecycle: LogLifecycle; readonly images: Image[] }> {
  const random = new SeededRandom(seed);
  const lifecycle = await LogLifecycle.create(engine, SMALL);
  const images: Image[] = [];
  let during = "start";
  let durable = 0;
  let epoch = 0;
  lifecycle.disk.after = () => {
    if (random.below(6) !== 0) return;
    images.push({ during, disk: lifecycle.crash(random.below(2) === 0 ? "lost" : "some", random), durable });
  };
  for (let step = 0; step < STEPS; step += 1) {
    const draw = random.below(11);
    const { startOffset, committedOffset, endOffset } = lifecycle.log;
    if (draw < 6) {
      during = "append";
      lifecycle.append(batchOf(seed * 100 + step, { records: 1 + random.below(3) }), epoch);
      if (random.below(2) === 0) await lifecycle.write();
    } else if (draw < 7) {
      during = "sync";
      await lifecycle.sync();
      durable = lifecycle.log.durableOffset;
      // The commit offset is independent of the local sync, because other replicas can form the quorum.
      if (random.below(2) === 0) lifecycle.commitTo(endOffset);
    } else if (draw < 8) {
      during = "trim";
      await lifecycle.trimBefore(startOffset + random.below(committedOffset - startOffset + 1));
    } else if (draw === 10) {
      during = "reset";
      // Reset to an offset before or after the log end. A power loss must leave the old log or the new one.
      const newStart = Math.max(0, endOffset - 3 + random.below(10));
      durable = Math.min(durable, newStart);
      await lifecycle.resetTo({ startOffset: newStart, epoch: newStart === 0 ? 0 : epoch, voters: [], producers: [] });
      durable = newStart;
    } else if (endOffset > committedOffset) {
      during = "truncate";
      await lifecycle.write();
      const [batch] = await lifecycle.log.read(committedOffset + random.below(endOffset - committedOffset), {
        maxBytes: 1,
        upTo: endOffset,
      });
      if (batch === undefined) continue;
      durable = Math.min(durable, batch.baseOffset);
      await lifecycle.truncateFrom(batch.baseOffset);
      epoch += 1;
    }
  }
  lifecycle.disk.after = () => {};
  return { lifecycle, images };
}

/** Recovers the log from the image. Returns a description of the failure, or null. */
async function checkImage(lifecycle: LogLifecycle, { disk, durable }: Image): Promise<string | null> {
  try {
    const next = await lifecycle.reopen(disk);
    if (next.log.endOffset < durable) return `the log ends at ${next.log.endOffset}, but was durable up to ${durable}`;
    await next.content();
    await next.close();
    return null;
  } catch (thrown) {
    return (thrown as Error).message;
  }
}

for (const engine of ENGINES) {
  test(`PartitionLog (${engine.name}): recovers after a power loss at any point`, async () => {
    const failures: string[] = [];
    for (let seed = 1; seed <= bySize(10, 200, 10_000); seed += 1) {
      const { lifecycle, images } = await imagesOf(engine, seed);
      for (const image of images) {
        const failure = await checkImage(lifecycle, image);
        if (failure !== null) failures.push(`seed ${seed}, ${image.during}: ${failure}`);
      }
      await lifecycle.close();
    }
    assert.deepEqual(failures.slice(0, 10), []);
  });
}
