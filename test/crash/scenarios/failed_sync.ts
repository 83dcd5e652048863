import { BrokerScript } from "../broker_script.ts";
import type { Scenario } from "../scenario.ts";

/**
 * A sync fails and the kernel marks its pages clean (Rebello et al., ATC '20). The log must reject further writes, and
 * the next startup must not trust the page cache.
 */
export const failedSync: Scenario = {
  name: "failed_sync",
  prepare: (seed, engine) => {
    const script = new BrokerScript(seed, engine);
    const run = async (): Promise<void> => {
      await script.start();
      await script.create("orders", 2);
      await script.produce("orders", 0, { count: 2 });
      script.beginCrashes();
      const injected = {
        operation: "sync",
        pathPart: script.logOf("orders-0"),
        code: "io",
        times: 1,
        effect: "lost",
      } as const;
      script.process.disk.faults.add(injected);
      await Promise.all([
        script.produce("orders", 0, { connection: "a", count: 2 }),
        script.produce("orders", 0, { connection: "b" }),
        script.produce("orders", 1, { connection: "c" }),
      ]);
      if (await script.produce("orders", 0)) throw new Error("A log accepted a record after a failed sync");
      await script.produce("orders", 1, { connection: "c" });
      script.kill();
      const { platform } = script.startProcess();
      const sut = await script.opens(platform);
      script.recordObserved(await sut.observe(), (topic) => script.partitionOf(topic).incarnation);
      script.kill();
      await script.start();
      await script.produce("orders", 0, { count: 2 });
      await script.stop();
    };
    return { script, run };
  },
};
