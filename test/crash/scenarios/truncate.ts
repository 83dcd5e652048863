import { LogScript } from "../log_script.ts";
import type { Scenario } from "../scenario.ts";

/**
 * Follower behavior: several epochs, truncations within and across segments, and new batches at the truncated offsets.
 */
export const truncate: Scenario = {
  name: "truncate",
  prepare: (seed) => {
    const script = new LogScript(seed);
    const append = async (epoch: number, times: number): Promise<void> => {
      for (let time = 0; time < times; time++) await script.append(epoch, 2);
    };
    const run = async (): Promise<void> => {
      await script.create();
      await append(0, 3);
      await append(1, 3);
      script.beginCrashes();
      await append(3, 3);
      // The write of this batch may still be in flight during the truncation.
      const truncated = script.append(3, 2).catch(() => {});
      await script.pass(script.random.pick([1, script.random.below(300)]) / 1_000);
      await script.truncate(18);
      await truncated;
      await script.truncate(14);
      await append(4, 2);
      script.log.commitTo(4);
      await script.truncate(4);
      await append(5, 4);
      script.log.commitTo(8);
      await script.pass(1_100);
      await script.trim(3);
      await script.truncate(10);
      // Truncating at the log end must change nothing.
      await script.truncate(10);
      await append(6, 1);
      script.log.commitTo(script.log.endOffset);
      await script.close();
    };
    return { script, run };
  },
};
