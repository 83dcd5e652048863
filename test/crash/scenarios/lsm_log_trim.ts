import { LogScript } from "../log_script.ts";
import type { Scenario } from "../scenario.ts";
import { lsmLogHost } from "../lsm/lsm_log_host.ts";

/** Trims an LSM log that spans several tables. Tables that are entirely within the trimmed range are dropped. */
export const lsmLogTrim: Scenario = {
  name: "lsm_log_trim",
  prepare: (seed) => {
    const script = new LogScript(seed, { segmentBytes: 4_000 }, lsmLogHost({ syncMode: "always", tableBytes: 4_096 }));
    const run = async (): Promise<void> => {
      await script.create();
      for (let time = 0; time < 50; time++) await script.append(0, 2, 180);
      // Let background compactions run.
      await script.pass(20);
      script.beginCrashes();
      await script.trim(41);
      for (let time = 0; time < 6; time++) await script.append(1, 2, 180);
      await Promise.all([script.trim(93), script.append(1)]);
      await script.close();
      await script.start();
      await script.append(2);
    };
    return { script, run };
  },
};
