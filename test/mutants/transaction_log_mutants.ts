/** Mutants of the transaction state in the log, and of committed reads. */
import { type Mutant, mutant } from "./mutant.ts";

const STATES = "src/storage/transaction_states.ts";
const PASS = "src/storage/compaction/compaction_pass.ts";
const LOG_TESTS = "test/storage/transactions.test.ts";
const READER_TESTS = "test/partitions/committed_reads.test.ts";

export const TRANSACTION_LOG_MUTANTS: readonly Mutant[] = [
  mutant("transactions: the last stable offset passes an uncommitted marker", LOG_TESTS, [
    STATES,
    `if (markerOffset >= highWatermark) return`,
    `if (markerOffset === NO_MARKER) return`,
  ]),
  mutant("transactions: truncation does not reopen a transaction", LOG_TESTS, [
    STATES,
    `if (entry.firstOffset < endOffset) this.#open.set(entry.producerId, entry);`,
    ``,
  ]),
  mutant("transactions: a trimmed gap is not flagged", LOG_TESTS, [
    "src/cluster/fill_gaps.ts",
    `endOffset <= trimmedTo ? "trimmed" : null`,
    `null`,
  ]),
  mutant("transactions: a trimmed gap commits", LOG_TESTS, [
    STATES,
    `this.#close(entry, batch.baseOffset, true)`,
    `this.#close(entry, batch.baseOffset, false)`,
  ]),
  mutant("transactions: a stale snapshot is trusted", LOG_TESTS, [
    "src/storage/segments/recover_segments.ts",
    `const isStale =`,
    `const isStale = from < 0 &&`,
  ]),
  mutant("transactions: a marker is removed with its records", LOG_TESTS, [PASS, `return endsRecords || `, `return `]),
  mutant("transactions: a marker is removed before every replica has it", LOG_TESTS, [
    PASS,
    ` || batch.endOffset > filter.tombstonesBelow`,
    ``,
  ]),
  mutant("transactions: knownFrom is not advanced", LOG_TESTS, [
    STATES,
    `this.#knownFrom = oldest.markerOffset + 1;`,
    ``,
  ]),
  mutant("transactions: a read does not start again after a compaction", LOG_TESTS, [
    "src/storage/committed_reader.ts",
    `this.#invalidations += 1;`,
    ``,
  ]),
  mutant("transactions: retention passes the last stable offset", LOG_TESTS, [
    "src/storage/partition_log.ts",
    `upTo: Math.min(this.lastStableOffset,`,
    `upTo: Math.min(this.#committedOffset,`,
  ]),
  mutant("transactions: a trim passes the last stable offset", READER_TESTS, [
    "src/cluster/local_replica.ts",
    `if (offset > this.lastStableOffset) return`,
    `if (offset > this.highWatermark) return`,
  ]),
  mutant("transactions: an upload passes the last stable offset", READER_TESTS, [
    "src/tiered_storage/remote_partition.ts",
    `Math.min(log.lastStableOffset, log.durableOffset)`,
    `Math.min(log.committedOffset, log.durableOffset)`,
  ]),
  mutant("transactions: leases read up to the high watermark", READER_TESTS, [
    "src/coordinator/group/lease/poll.ts",
    `Math.min(offer.to, log.visibleLastStableOffset)`,
    `Math.min(offer.to, log.visibleHighWatermark)`,
  ]),
  mutant("transactions: the snapshot omits open transactions", "transaction_log", [
    STATES,
    `entry.firstOffset < offset && entry.markerOffset >= offset`,
    `entry.firstOffset < 0`,
  ]),
];
