import { LIMITS } from "../../../../src/base/limits.ts";
import type { PartitionLog } from "../../../../src/storage/partition_log.ts";
import { Violation } from "../../observation.ts";
import { entriesUpTo, type Entry, type Ledger, nameOf, votersUpTo } from "../ledger.ts";
import type { ReplicaChecker } from "../replica_checker.ts";

/**
 * I27: a log's epoch, voter and producer state equals the result of replaying all of its batches, including batches
 * that it has trimmed or never received.
 */
export function historiesReplayed(ledger: Ledger): ReplicaChecker {
  const proposed: Entry[] = [];
  const check = (name: string, log: PartitionLog): void => {
    const entries = entriesUpTo(ledger.before(log, log.endOffset));
    const expected = votersUpTo(entries.at(-1));
    const voters = log.epochs.voterSets.at(-1)?.voters.map(nameOf).join();
    if (expected !== undefined && voters !== expected) {
      throw new Violation("I27", `${name} has voters ${voters}, expected ${expected}`);
    }
    // A replica that is catching up receives only the latest batches of each producer.
    if (
      log.endOffset < ledger.committed.length || ledger.before(log, ledger.committed.length) !== ledger.committed.at(-1)
    ) return;
    for (const [producerId, { baseOffset, sequence }] of new Map(entries.map((entry) => [entry.producerId, entry]))) {
      if (producerId === null) continue;
      const known = log.producers.get(producerId, 0)?.batches.at(-1)?.baseOffset;
      if (known === baseOffset) continue;
      // A snapshot omits a batch once the leader has `producerBatchesMax` later ones from that producer, which then
      // never retries it.
      const later = proposed.filter((entry) => entry.producerId === producerId && entry.sequence > sequence);
      if (known === undefined && baseOffset < ledger.trimRequested && later.length >= LIMITS.producerBatchesMax) {
        continue;
      }
      throw new Violation("I27", `${name} has producer ${producerId}'s last batch at ${known}, expected ${baseOffset}`);
    }
  };
  return {
    proposes: (_, entry) => void proposed.push(entry),
    audited(replica, log, batches) {
      const wrong = batches.find((batch) =>
        batch.recordCount > 0 && log.epochAt(batch.lastOffset) !== batch.leaderEpoch
      );
      if (wrong !== undefined) {
        throw new Violation("I27", `${replica.name} has the wrong epoch for ${wrong.lastOffset}`);
      }
      if (replica.log.failure === null) check(replica.name, replica.log);
    },
    recovered: ({ name }, log) => check(`after recovery ${name}`, log),
  };
}
