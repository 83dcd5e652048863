/**
 * Starts a cleanly stopped broker on a completely full disk. The broker must start, serve existing records, reject
 * writes, survive another restart, and accept writes once space is freed. Covers both storage engines.
 */
import assert from "node:assert/strict";
import { type BrokerProcess, startBroker } from "../processes/broker_process.ts";
import { compareTopics, Ledger } from "../processes/ledger.ts";
import { SeededRandom } from "../seeded_random.ts";
import type { Fault, FaultRun, FaultStats } from "./fault.ts";
import { type FileSystemKind, mountSmallDisk } from "./small_disk.ts";
import { Writer } from "./writer.ts";

/** Leaves space for the LSM store's memtable and WAL in addition to the segments. */
const DISK_MEBIBYTES = 40;
const TOPICS = { "segments": "log", "tree": "lsm" } as const;
const NAMES = Object.keys(TOPICS);
const FULL_STARTS = 2;
const SYSTEMS: readonly FileSystemKind[] = ["tmpfs", "ext4"];

export const fullStart: Fault = {
  name: "enospc-start",
  summary: "start on a full tmpfs or ext4: all records are readable, writes resume when space is freed",
  cycles: 4,
  async run({ kind, cycles, seed, onProgress }: FaultRun): Promise<FaultStats> {
    const random = new SeededRandom(seed);
    let acknowledged = 0;
    for (let done = 0; done < cycles; done++) {
      await using disk = await mountSmallDisk(SYSTEMS[done % SYSTEMS.length]!, DISK_MEBIBYTES);
      const { dataPath } = disk;
      const ledger = new Ledger();
      {
        await using broker = await startBroker({ kind, dataPath });
        await createTopics(broker);
        await write(broker, ledger, random, null);
        await stop(broker);
      }
      await disk.fill();
      for (let start = 0; start < FULL_STARTS; start++) {
        await using broker = await startBroker({ kind, dataPath });
        await compareTopics(broker, ledger, NAMES);
        await write(broker, ledger, random, "storage_error");
        await compareTopics(broker, ledger, NAMES);
        if (start === FULL_STARTS - 1) {
          await disk.release();
          await write(broker, ledger, random, null);
        }
        await stop(broker);
      }
      await using restarted = await startBroker({ kind, dataPath });
      await compareTopics(restarted, ledger, NAMES);
      await restarted.kill();
      acknowledged += ledger.acknowledgedCount;
      onProgress(done + 1, `${acknowledged} records acknowledged`);
    }
    return { cycles, acknowledged, lost: 0 };
  },
};

async function createTopics(broker: BrokerProcess): Promise<void> {
  const client = await broker.connect();
  for (const [name, engine] of Object.entries(TOPICS)) {
    await client.createTopic(name, { partitions: 1, config: { "storage.engine": engine } });
  }
  client.close();
}

/**
 * Produces to each topic and expects the error code `expected`, or success if null. The records are large because a
 * small one might still fit into the last block of a file.
 */
async function write(broker: BrokerProcess, ledger: Ledger, random: SeededRandom, expected: string | null) {
  const writer = await Writer.open(broker, ledger);
  for (const name of NAMES) {
    for (let time = 0; time < 5; time++) {
      assert.equal(await writer.send(name, 0, { chars: 100_000 + random.below(1_000) }), expected, name);
    }
  }
  writer.close();
}

async function stop(broker: BrokerProcess): Promise<void> {
  assert.deepEqual(await broker.stop(), { code: 0, signal: null }, broker.errors);
}
