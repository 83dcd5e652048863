/**
 * EIO on write and on fsync. The affected partition must stop acknowledging records, other partitions must continue, and a
 * restart must recover it.
 */
import assert from "node:assert/strict";
import { join } from "node:path";
import { createTemporaryDirectory } from "../adapters/temporary_directory.ts";
import { type BrokerProcess, startBroker } from "../processes/broker_process.ts";
import { compareTopics, Ledger } from "../processes/ledger.ts";
import { SeededRandom } from "../seeded_random.ts";
import { HANG_MS_MAX } from "../test_timeout.ts";
import type { Fault, FaultRun, FaultStats } from "./fault.ts";
import { failCalls, type FailingCall } from "./system_call_fault.ts";
import { Writer } from "./writer.ts";

const TOPICS = ["hit", "spared"];
const SEGMENT = "00000000000000000000.log";

/** Produces to both topics while the system calls of one fail. Returns the number of rejected requests. */
async function sendDuringFault(broker: BrokerProcess, ledger: Ledger, random: SeededRandom): Promise<number> {
  const hit = await Writer.open(broker, ledger);
  const spared = await Writer.open(broker, ledger);
  let rejections = 0;
  for (let request = 0; request < 6; request++) {
    const [code, other] = await Promise.all([
      hit.send("hit", 0, { count: 1 + random.below(5), mayBeStored: true }),
      spared.send("spared", 0, { count: 1 + random.below(5) }),
    ]);
    assert.equal(code, "storage_error", "A record was acknowledged although its write or sync failed");
    assert.equal(other, null, "A write to an unaffected partition was rejected");
    rejections += 1;
  }
  hit.close();
  spared.close();
  return rejections;
}

/** Small writes are durable through the journal, and succeed until a checkpoint tries to sync the segment. */
async function sendUntilRejected(writer: Writer): Promise<void> {
  const endMs = performance.now() + HANG_MS_MAX;
  while (await writer.send("hit", 0, { mayBeStored: true }) === null) {
    assert.ok(performance.now() < endMs, "The partition still accepts records although its segment cannot be synced");
  }
}

function ioErrors(name: string, calls: FailingCall): Fault {
  return {
    name,
    summary: `EIO on every ${calls} of one segment: only that partition rejects writes, and it recovers on restart`,
    cycles: 20,
    async run({ kind, cycles, seed, onProgress }: FaultRun): Promise<FaultStats> {
      const random = new SeededRandom(seed);
      let rejections = 0;
      let failedCalls = 0;
      let acknowledged = 0;
      for (let done = 0; done < cycles; done++) {
        await using directory = await createTemporaryDirectory();
        const ledger = new Ledger();
        {
          await using broker = await startBroker({ kind, dataPath: directory.path });
          const writer = await Writer.open(broker, ledger);
          for (let request = 0; request < 10; request++) {
            for (const topic of TOPICS) assert.equal(await writer.send(topic, 0, { count: 1 + random.below(9) }), null);
          }
          await using fault = await failCalls(broker.pid, calls, join(directory.path, "hit-0", SEGMENT));
          if (calls === "sync") await sendUntilRejected(writer);
          rejections += await sendDuringFault(broker, ledger, random);
          assert.ok(fault.failedCount > 0, "No system call failed, so the fault was not tested");
          failedCalls += fault.failedCount;
          await fault.end();
          // After a failed sync the partition rejects writes until a restart, even though the disk works again, because
          // data in the page cache may never have reached the disk.
          if (calls === "sync") assert.equal(await writer.send("hit", 0, { mayBeStored: true }), "storage_error");
          // Durable records remain readable.
          await compareTopics(broker, ledger, TOPICS, { mayBeOffline: true });
          assert.equal(broker.hasExited, false);
          writer.close();
          if (done % 2 === 0) await broker.kill();
          else await broker.stop();
        }
        await using restarted = await startBroker({ kind, dataPath: directory.path });
        await compareTopics(restarted, ledger, TOPICS);
        const writer = await Writer.open(restarted, ledger);
        for (const topic of TOPICS) {
          assert.equal(await writer.send(topic, 0), null, "A write was rejected after the restart");
        }
        writer.close();
        await compareTopics(restarted, ledger, TOPICS);
        await restarted.kill();
        acknowledged += ledger.acknowledgedCount;
        onProgress(done + 1, `${rejections} rejections, ${failedCalls} failed calls`);
      }
      return { cycles, rejections, failedCalls, acknowledged, lost: 0 };
    },
  };
}

export const writeErrors: Fault = ioErrors("eio-write", "write");
export const syncErrors: Fault = ioErrors("eio-sync", "sync");
