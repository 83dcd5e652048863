/** Mutants of leases and queues, each with the tests that must detect it. */
import { type Mutant, mutant } from "./mutant.ts";

const TESTS = "test/coordinator/group/lease/queues.test.ts";
const LEASE = "src/coordinator/group/lease";
const PARTITION = `${LEASE}/leased_partition.ts`;

export const QUEUE_MUTANTS: readonly Mutant[] = [
  mutant("stale offer granted after a late ack", TESTS, [PARTITION, " || lease.version !== offer.version", ""]),
  mutant("lease secret survives a partial reacquisition", TESTS, [
    PARTITION,
    `read.end), { secret: "" });`,
    "read.end));",
  ]),
  mutant("release counts as an attempt", TESTS, [PARTITION, "? lease.attempt - 1 :", "? lease.attempt :"]),
  mutant("redrive passes its end", TESTS, [
    PARTITION,
    "const to = this.#redrive?.end ?? Infinity;",
    "const to = Infinity;",
  ]),
  mutant("key hash not restored", TESTS, [
    `${LEASE}/lease_records.ts`,
    "keyHash === undefined ? {} : { keyHash }",
    "{}",
  ]),
  mutant("empty poll does not refresh the offsets", TESTS, [
    `${LEASE}/group_leases.ts`,
    "if (!isFresh) this",
    "if (!isFresh && committed === null) this",
  ]),
  mutant("retention ignores unfinished jobs", TESTS, [
    "src/storage/retention_point.ts",
    "segment.endOffset > (log.retainedFrom ?? Infinity)",
    "false",
  ]),
  mutant("storing queue settings keeps the previous owner", "test/security/dead_letters.test.ts", [
    `${LEASE}/queue_service.ts`,
    "updateQueue({ settings, owner })",
    "updateQueue({ settings, owner: leases.queue?.owner ?? owner })",
  ]),
  mutant("leader elections count as dead letters", "test/coordinator/group/lease/dead_letter_count.test.ts", [
    `${LEASE}/dead_letter_count.ts`,
    "to - from - scan.gaps",
    "to - from",
  ]),
  mutant("expired jobs of a new partition are not counted", TESTS, [
    `${LEASE}/group_leases.ts`,
    "(this.isConfiguredFor(target.topic) ? 0 : Infinity)",
    "Infinity",
  ]),
  ...[
    mutant("queue: a key is unblocked before its dead letter is stored", "cluster-queue", [
      `${LEASE}/dead_letter_mover.ts`,
      "    const rejection = await append(",
      `    await queue.commit((leases) => {
      for (const { lease, end } of step.ends) leases.modify(target).markDeadLettered(lease, end);
      onProgress();
    });
    const rejection = await append(`,
    ]),
    mutant("queue: retention proceeds without the coordinator", "cluster-queue", [
      "src/partitions/maintenance/maintenance.ts",
      "retainedFrom?.(replica.partition) ?? 0",
      "retainedFrom?.(replica.partition) ?? Infinity",
    ]),
  ].map((each) => ({ ...each, isSimulated: true })),
];
