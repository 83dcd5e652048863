import type { LogSnapshot } from "../../../../src/storage/log_snapshot.ts";
import { Violation } from "../../observation.ts";
import { type Ledger, nameOf, votersUpTo } from "../ledger.ts";
import type { ReplicaChecker } from "../replica_checker.ts";

/** I13: a snapshot has the epoch and the voters of the committed log at its offset. */
export function validSnapshots(ledger: Ledger): ReplicaChecker {
  return {
    sent({ name }, { message }) {
      if (message.kind !== "InstallSnapshot" || message.snapshot.startOffset === 0) return;
      const { startOffset, epoch, voters } = message.snapshot as LogSnapshot;
      const last = ledger.committed[startOffset - 1];
      if (last?.epoch === epoch && [undefined, voters.map(nameOf).join()].includes(votersUpTo(last))) return;
      throw new Violation(
        "I13",
        `${name} sends a snapshot at ${startOffset} with epoch ${epoch} and voters ${voters.map(nameOf)}`,
      );
    },
  };
}
