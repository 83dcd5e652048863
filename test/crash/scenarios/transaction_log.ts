import { LogScript } from "../log_script.ts";
import { JOURNALED_HOST, type LogHost, SEGMENTS_HOST } from "../log_sut.ts";
import { lsmLogHost } from "../lsm/lsm_log_host.ts";
import type { Scenario } from "../scenario.ts";

/** Interleaved transactions across segments and snapshots, with a truncated marker and a trim inside a transaction. */
function transactionsOver(name: string, host: LogHost): Scenario {
  const prepare: Scenario["prepare"] = (seed) => {
    const script = new LogScript(seed, {}, host);
    const append = async (epoch: number, steps: string): Promise<void> => {
      for (const step of steps.split(" ")) await script.appendTransactional(epoch, step);
    };
    const run = async (): Promise<void> => {
      await script.create();
      await append(0, "7:aborted 8:committed 7:aborted 7:abort 7:committed");
      script.beginCrashes();
      script.log.commitTo(5);
      await script.log.checkpointAt(5);
      await append(0, "8:commit 9:aborted 7:commit 9:abort");
      await script.truncate(7);
      await append(1, "7:committed 9:aborted 7:commit 8:aborted 9:abort");
      script.log.commitTo(12);
      await script.trim(7);
      await append(1, "7:committed 8:abort");
      script.log.commitTo(14);
      await script.close();
    };
    return { script, run };
  };
  return { name, prepare };
}

export const transactionLog = transactionsOver("transaction_log", SEGMENTS_HOST);
export const journalTransactions = transactionsOver("journal_transactions", JOURNALED_HOST);
export const lsmLogTransactions = transactionsOver("lsm_log_transactions", lsmLogHost({ syncMode: "always" }));
