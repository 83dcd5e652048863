import { LIMITS } from "../../../../src/base/limits.ts";
import type { PartitionLog } from "../../../../src/storage/partition_log.ts";
import { Violation } from "../../observation.ts";
import { entriesUpTo, type Entry, type Ledger, nameOf, votersUpTo } from "../ledger.ts";
import type { ReplicaChecker } from "../replica_checker.ts";

/**
 * I27: what a log knows of epochs, voters and producers is what a replay of all its batches gives, also of those that
 * it has trimmed or never had.
 */
export function historiesReplayed(ledger: Ledger): ReplicaChecker {
  const proposed: Entry[] = [];
  const check = (name: string, log: PartitionLog): void => {
    const entries = entriesUpTo(ledger.before(log, log.endOffset));
    const due = votersUpTo(entries.at(-1));
    const voters = log.epochs.voterSets.at(-1)?.voters.map(nameOf).join();
    if (due !== undefined && voters !== due) {
      throw new Violation("I27", `${name} has the voters ${voters}, and not ${due}`);
    }
    // One that catches up is told only of each producer's last batches.
    if (
      log.endOffset < ledger.committed.length || ledger.before(log, ledger.committed.length) !== ledger.committed.at(-1)
    ) return;
    for (const [producerId, { baseOffset, sequence }] of new Map(entries.map((entry) => [entry.producerId, entry]))) {
      if (producerId === null) continue;
      const known = log.producers.get(producerId, 0)?.batches.at(-1)?.baseOffset;
      if (known === baseOffset) continue;
      // A snapshot lacks a batch behind which its leader had so many more: nobody sends that one again.
      const later = proposed.filter((entry) => entry.producerId === producerId && entry.sequence > sequence);
      if (known === undefined && baseOffset < ledger.trimAsked && later.length >= LIMITS.producerBatchesMax) continue;
      throw new Violation("I27", `${name} has the last batch of producer ${producerId} at ${known}, not ${baseOffset}`);
    }
  };
  return {
    proposes: (_, entry) => void proposed.push(entry),
    audited(replica, log, batches) {
      const wrong = batches.find((batch) =>
        batch.recordCount > 0 && log.epochAt(batch.lastOffset) !== batch.leaderEpoch
      );
      if (wrong !== undefined) throw new Violation("I27", `${replica.name} has a wrong epoch for ${wrong.lastOffset}`);
      if (replica.log.failure === null) check(replica.name, replica.log);
    },
    recovered: ({ name }, log) => check(`after a start ${name}`, log),
  };
}
