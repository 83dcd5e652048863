import { BrokerScript } from "../broker_script.ts";
import type { Scenario } from "../scenario.ts";

/** Retention by size and by time deletes segments during concurrent produce requests. */
export const retention: Scenario = {
  name: "retention",
  prepare: (seed, engine) => {
    const script = new BrokerScript(seed, engine);
    /** Records in the ledger that retention may advance the log start offset up to the current end. */
    const allowRetention = (topic: string): void => {
      const place = script.partitionOf(topic);
      script.ledger.push({ kind: "start requested", place, offset: script.endOf(topic), isLimit: true });
    };
    const send = async (connection: string, topic: string): Promise<void> => {
      for (let time = 0; time < 4; time++) {
        await script.produce(topic, 0, { connection, count: 2, valueBytes: 80 });
        allowRetention(topic);
        await script.pass(40);
      }
    };
    const run = async (): Promise<void> => {
      await script.start({ retentionCheckMs: 100 });
      const settings = { "segment.bytes": "600", "index.interval.bytes": "100" };
      await script.create("by-size", 1, { ...settings, "retention.bytes": "1000" });
      await script.create("by-time", 1, { ...settings, "retention.ms": "150" });
      script.beginCrashes();
      await Promise.all([send("a", "by-size"), send("b", "by-time")]);
      await script.pass(150);
      await Promise.all([send("c", "by-size"), send("d", "by-time")]);
      await Promise.all([script.read("by-size"), script.read("by-time")]);
    };
    return { script, run };
  },
};
