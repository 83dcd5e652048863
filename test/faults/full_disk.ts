/**
 * A disk that fills up. Rejected records must not be stored, reads must continue, and writes must resume once space is
 * freed.
 */
import assert from "node:assert/strict";
import { startBroker } from "../processes/broker_process.ts";
import { compareTopics, Ledger } from "../processes/ledger.ts";
import { SeededRandom } from "../seeded_random.ts";
import type { Fault, FaultRun, FaultStats } from "./fault.ts";
import { type FileSystemKind, mountSmallDisk } from "./small_disk.ts";
import { Writer } from "./writer.ts";

const DISK_MEBIBYTES = 12;
const TOPICS = ["one", "two"];
/** Consecutive rejections after which the disk counts as full even for small batches. */
const REJECTIONS = 20;
const REQUESTS_MAX = 4_000;

/** Produces to both topics until the broker accepts nothing more. Returns the number of rejected requests. */
async function fill(writer: Writer, random: SeededRandom): Promise<number> {
  let rejections = 0;
  for (let request = 0, consecutive = 0; consecutive < REJECTIONS; request++) {
    assert.ok(request < REQUESTS_MAX, "The disk did not fill up");
    const chars = consecutive > 0 ? 50 : random.pick([100, 5_000, 60_000]);
    const code = await writer.send(random.pick(TOPICS), 0, { count: 1 + random.below(4), chars });
    assert.ok(code === null || code === "storage_error", `Unexpected error ${code}`);
    consecutive = code === null ? 0 : consecutive + 1;
    if (code !== null) rejections += 1;
  }
  return rejections;
}

/**
 * Each cycle fills the disk, reads, frees space, fills it again, kills or stops the broker, restarts it on the full
 * disk, and verifies the records.
 */
function fullDisk(name: string, system: FileSystemKind): Fault {
  return {
    name,
    summary: `full ${system}: no acknowledged record is lost, reads continue, writes resume when space is freed`,
    cycles: 20,
    async run({ kind, cycles, seed, onProgress }: FaultRun): Promise<FaultStats> {
      const random = new SeededRandom(seed);
      let rejections = 0;
      let acknowledged = 0;
      for (let done = 0; done < cycles; done++) {
        await using disk = await mountSmallDisk(system, DISK_MEBIBYTES);
        const { dataPath } = disk;
        const ledger = new Ledger();
        {
          await using broker = await startBroker({ kind, dataPath });
          const writer = await Writer.open(broker, ledger);
          for (const topic of TOPICS) assert.equal(await writer.send(topic, 0), null);
          rejections += await fill(writer, random);
          await compareTopics(broker, ledger, TOPICS);
          await disk.release();
          for (const topic of TOPICS) {
            assert.equal(
              await writer.send(topic, 0, { chars: 10_000 }),
              null,
              "A write was rejected after space was freed",
            );
          }
          rejections += await fill(writer, random);
          writer.close();
          if (done % 2 === 0) await broker.kill();
          else assert.deepEqual(await broker.stop(), { code: 0, signal: null }, broker.errors);
        }
        await using restarted = await startBroker({ kind, dataPath });
        await compareTopics(restarted, ledger, TOPICS);
        await restarted.kill();
        acknowledged += ledger.acknowledgedCount;
        onProgress(done + 1, `${rejections} rejections`);
      }
      return { cycles, rejections, acknowledged, lost: 0 };
    },
  };
}

export const fullTmpfs: Fault = fullDisk("enospc", "tmpfs");
export const fullExt4: Fault = fullDisk("enospc-ext4", "ext4");
