/** Repeatedly runs `kill -9` under load. Every acknowledged record must survive. */
import { setTimeout as pause } from "node:timers/promises";
import { createTemporaryDirectory } from "../adapters/temporary_directory.ts";
import { BrokerProcess, startBroker } from "../processes/broker_process.ts";
import { compareTopics, Ledger } from "../processes/ledger.ts";
import { LOAD_TOPICS, makeLoadTopics, startLoad } from "../processes/load.ts";
import { SeededRandom } from "../seeded_random.ts";
import type { Fault, FaultRun, FaultStats } from "./fault.ts";

/** Cycles after which a fresh data directory is used, because every startup verifies all records and must stay fast. */
const CYCLES_PER_DIRECTORY = 10;
const RECORDS_MIN = 50;
const RECORDS_SPREAD = 500;
/** One in this many cycles also kills the broker during startup, at a random point before recovery completes. */
const KILLED_START_ONE_IN = 4;

/**
 * Each cycle starts the broker, verifies all earlier records, runs seven producers over two protocols, and kills the
 * broker.
 */
export const killCycles: Fault = {
  name: "kill",
  summary: "kill -9 under load: every acknowledged record is present after each restart",
  cycles: 200,
  async run({ kind, cycles, seed, onProgress }: FaultRun): Promise<FaultStats> {
    const random = new SeededRandom(seed);
    let acknowledged = 0;
    let killedStarts = 0;
    for (let done = 0; done < cycles;) {
      await using directory = await createTemporaryDirectory();
      const ledger = new Ledger();
      const end = Math.min(cycles, done + CYCLES_PER_DIRECTORY);
      for (let isFirst = true; done < end; done++, isFirst = false) {
        if (!isFirst && random.below(KILLED_START_ONE_IN) === 0) {
          const starting = new BrokerProcess({ kind, dataPath: directory.path });
          await pause(random.below(150));
          await starting.kill();
          killedStarts += 1;
        }
        await using broker = await startBroker({ kind, dataPath: directory.path });
        if (isFirst) await makeLoadTopics(broker);
        else await compareTopics(broker, ledger, LOAD_TOPICS);
        const load = startLoad(broker, ledger, seed + done);
        await load.acknowledged(RECORDS_MIN + random.below(RECORDS_SPREAD));
        await broker.kill();
        await load.ended;
        onProgress(done + 1, `${acknowledged + ledger.acknowledgedCount} records acknowledged`);
      }
      await using broker = await startBroker({ kind, dataPath: directory.path });
      await compareTopics(broker, ledger, LOAD_TOPICS);
      acknowledged += ledger.acknowledgedCount;
    }
    return { kills: cycles, killedStarts, acknowledged, lost: 0 };
  },
};
