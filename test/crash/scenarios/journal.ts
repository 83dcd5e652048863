/** Scenarios for the journal, which has 8 blocks here. Writes above 2 KiB bypass it. */
import { hasJournal } from "../../../src/storage/data_directory.ts";
import { LIMITS } from "../../../src/base/limits.ts";
import { BrokerScript } from "../broker_script.ts";
import { LogScript } from "../log_script.ts";
import { JOURNALED_HOST } from "../log_sut.ts";
import type { Scenario } from "../scenario.ts";
import type { Script } from "../script.ts";

const LARGE_BYTES = 2_500;

/** Writes until the journal exists, so that the scenario does not pass without using it. */
async function startJournal(script: Script, write: () => Promise<unknown>): Promise<void> {
  for (let times = 0; times < 2; times++) await write();
  await script.pass(100);
  if (!await hasJournal(script.process.disk, "/data")) throw new Error("The journal was not created");
}

function produceToAll(script: BrokerScript, partitions: readonly number[], count = 1): Promise<boolean[]> {
  return Promise.all(partitions.map((at) => script.produce("orders", at, { connection: `c${at}`, count })));
}

/** Creation, shared groups, bypass, checkpoints, reuse, a roll, a topic that reuses a name, replay and removal. */
export const journal: Scenario = {
  name: "journal",
  prepare: (seed) => {
    const script = new BrokerScript(seed, "log", { hasJournal: true });
    const run = async (): Promise<void> => {
      await script.start();
      await script.create("orders", 2, { "segment.bytes": "4000" });
      await script.create("again");
      script.beginCrashes();
      await startJournal(script, () => script.produce("orders"));
      await produceToAll(script, [0, 1]);
      // The small write can share the sync of the large one, which has no entry.
      const large = script.produce("orders", 0, { connection: "large", valueBytes: LARGE_BYTES });
      await script.pass(0.01);
      await Promise.all([large, script.produce("orders", 0)]);
      await script.produce("orders", 1);
      // Partition 1 is idle while the ring wraps around and partition 0 rolls.
      for (let times = 0; times < 9; times++) await produceToAll(script, [0], 2);
      await script.pass(LIMITS.recoveryPointMsMax + 100);
      await script.produce("again");
      await script.delete("again");
      await script.create("again");
      await script.produce("again", 0, { valueBytes: LARGE_BYTES });
      await produceToAll(script, [0, 1]);
      script.losePower({ kind: "all-lost" });
      await script.start();
      await startJournal(script, () => script.produce("orders"));
      await produceToAll(script, [0, 1]);
      await script.stop();
    };
    return { script, run };
  },
};

/** A follower replaces journaled batches with batches that bypass the journal, and with journaled ones. */
export const journalTruncation: Scenario = {
  name: "journal_truncation",
  prepare: (seed) => {
    const script = new LogScript(seed, { segmentBytes: 4_000 }, JOURNALED_HOST);
    const run = async (): Promise<void> => {
      await script.create();
      await startJournal(script, () => script.append(0));
      script.beginCrashes();
      for (let times = 0; times < 2; times++) await script.append(1);
      await script.truncate(3);
      await script.append(2, 1, LARGE_BYTES);
      await script.append(2);
      script.log.commitTo(5);
      await script.pass(LIMITS.recoveryPointMsMax + 100);
      await script.append(2);
      // This batch rolls the segment, and the truncation returns to the previous one.
      await script.append(2, 1, 1_500);
      await script.truncate(5);
      await script.append(3, 2);
      await script.append(3);
      script.log.commitTo(script.log.endOffset);
      await script.close();
    };
    return { script, run };
  },
};

/** A failed sync of the journal loses nothing and fails no log. After a failed sync of a segment, its entries stay. */
export const journalFailures: Scenario = {
  name: "journal_failures",
  prepare: (seed) => {
    const script = new BrokerScript(seed, "log", { hasJournal: true });
    const failSync = (pathPart: string): void =>
      script.process.disk.faults.add({ operation: "sync", pathPart, code: "io", times: 1, effect: "lost" });
    const mustProduce = async (partitions: readonly number[]): Promise<void> => {
      if ((await produceToAll(script, partitions)).includes(false)) throw new Error("A healthy log rejected a record");
    };
    const run = async (): Promise<void> => {
      await script.start();
      await script.create("orders", 2);
      await startJournal(script, () => script.produce("orders"));
      script.beginCrashes();
      await mustProduce([0, 1]);
      failSync("/data/journal");
      for (let times = 0; times < 2; times++) await mustProduce([0, 1]);
      await script.pass(LIMITS.journalRetryMs + 2 * LIMITS.recoveryPointMsMax);
      await startJournal(script, () => script.produce("orders"));
      await mustProduce([0, 1]);
      failSync(script.logOf("orders-1"));
      await script.pass(LIMITS.recoveryPointMsMax + 100);
      if (await script.produce("orders", 1)) throw new Error("A log accepted a record after a failed sync");
      for (let times = 0; times < 9; times++) await mustProduce([0]);
      await script.stop();
      await script.start();
      await mustProduce([0, 1]);
    };
    return { script, run };
  },
};
