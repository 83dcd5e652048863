/** Repeatedly runs `kill -9`, or cuts the power, under load. Every acknowledged record must survive. */
import { setTimeout as pause } from "node:timers/promises";
import { createTemporaryDirectory } from "../adapters/temporary_directory.ts";
import { BrokerProcess, startBroker } from "../processes/broker_process.ts";
import { compareTopics, Ledger } from "../processes/ledger.ts";
import { LOAD_TOPICS, makeLoadTopics, startLoad } from "../processes/load.ts";
import { SeededRandom } from "../seeded_random.ts";
import type { Fault, FaultRun, FaultStats } from "./fault.ts";
import { mountSmallDisk, waitForJournal } from "./small_disk.ts";

/** Cycles after which a fresh data directory is used, because every startup verifies all records and must stay fast. */
const CYCLES_PER_DIRECTORY = 10;
const RECORDS_MIN = 50;
const RECORDS_SPREAD = 500;
/** One in this many cycles also kills the broker during startup, at a random point before recovery completes. */
const KILLED_START_ONE_IN = 4;
const DISK_MEBIBYTES = 512;

export const killCycles: Fault = crashCycles({
  name: "kill",
  summary: "kill -9 under load: every acknowledged record is present after each restart",
  cycles: 200,
}, { cutsPower: false });

export const powerCycles: Fault = crashCycles({
  name: "power",
  summary: "cut power under load, on ext4: every acknowledged record is present after each restart",
  cycles: 50,
}, { cutsPower: true });

/**
 * Each cycle starts the broker, verifies all earlier records, runs seven producers over two protocols, and kills the
 * broker.
 */
function crashCycles(fault: Omit<Fault, "run">, { cutsPower }: { readonly cutsPower: boolean }): Fault {
  return {
    ...fault,
    async run({ kind, cycles, seed, onProgress }: FaultRun): Promise<FaultStats> {
      const random = new SeededRandom(seed);
      let acknowledged = 0;
      let killedStarts = 0;
      for (let done = 0; done < cycles;) {
        await using disk = cutsPower ? await mountSmallDisk("ext4", DISK_MEBIBYTES) : null;
        await using directory = await createTemporaryDirectory();
        const dataPath = disk?.dataPath ?? directory.path;
        const ledger = new Ledger();
        const end = Math.min(cycles, done + CYCLES_PER_DIRECTORY);
        for (let isFirst = true; done < end; done++, isFirst = false) {
          if (!isFirst && random.below(KILLED_START_ONE_IN) === 0) {
            const starting = new BrokerProcess({ kind, dataPath });
            await pause(random.below(150));
            await starting.kill();
            disk?.losePower();
            killedStarts += 1;
          }
          await using broker = await startBroker({ kind, dataPath });
          if (isFirst) await makeLoadTopics(broker);
          else await compareTopics(broker, ledger, LOAD_TOPICS);
          const load = startLoad(broker, ledger, seed + done);
          await load.acknowledged(RECORDS_MIN + random.below(RECORDS_SPREAD));
          if (cutsPower) await waitForJournal(dataPath);
          await broker.kill();
          await load.ended;
          disk?.losePower();
          onProgress(done + 1, `${acknowledged + ledger.acknowledgedCount} records acknowledged`);
        }
        await using broker = await startBroker({ kind, dataPath });
        await compareTopics(broker, ledger, LOAD_TOPICS);
        acknowledged += ledger.acknowledgedCount;
      }
      return { kills: cycles, killedStarts, acknowledged, lost: 0 };
    },
  };
}
