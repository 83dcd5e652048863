import { LogScript } from "../log_script.ts";
import type { Scenario } from "../scenario.ts";
import { lsmLogHost } from "../lsm/lsm_log_host.ts";

/**
 * Truncations, trims and retention of an LSM log, within a segment and across several. Producer snapshots and time
 * entries must not outlive their batches.
 */
export const lsmLogTruncation: Scenario = {
  name: "lsm_log_truncation",
  prepare: (seed) => {
    const script = new LogScript(seed, {}, lsmLogHost({ syncMode: "written" }));
    const append = async (epoch: number, times: number): Promise<void> => {
      for (let time = 0; time < times; time++) {
        if (time % 2 === 0) await script.appendSequenced(epoch, BigInt(1 + time % 3), 2);
        else await script.append(epoch, 2);
      }
    };
    const run = async (): Promise<void> => {
      await script.create();
      await append(0, 6);
      script.beginCrashes();
      await append(1, 5);
      await script.truncate(16);
      await append(2, 4);
      // Truncate across sealed segments that have producer snapshots.
      await script.truncate(6);
      await append(3, 6);
      await script.trim(3);
      await script.trim(11);
      await script.truncate(14);
      await append(4, 5);
      await script.retain(400, script.log.endOffset - 2);
      await script.truncate(script.log.endOffset - 2);
      await append(5, 2);
      await script.trim(script.log.endOffset);
      await append(5, 1);
      await script.close();
    };
    return { script, run };
  },
};
