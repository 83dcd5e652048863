/** Mutants of deduplication. */
import { type Mutant, mutant } from "./mutant.ts";

const SERVICE = "src/partitions/dedup/dedup_service.ts";
const INDEX = "src/partitions/dedup/dedup_index.ts";
const RESERVATIONS = "src/partitions/dedup/reservations.ts";
const TESTS = "test/partitions/dedup";

export const DEDUP_MUTANTS: readonly Mutant[] = [
  ...[
    mutant("dedup: reservation dropped before indexing", "cluster-dedup", [
      SERVICE,
      "reservations.releaseWhenIndexed(reservation, first + count);",
      "reservations.release(reservation);",
    ]),
    mutant("dedup: outdated partition count accepted", "cluster-dedup", [
      SERVICE,
      "      assertPartitionCount(topic, request.partitionCount);\n",
      "",
    ]),
    mutant("dedup: index forgotten after a crash", "cluster-dedup", [
      INDEX,
      "this.#appliedOffset = isValid ? stored.appliedOffset : 0;",
      "this.#appliedOffset = highWatermark;",
    ]),
    mutant("dedup: previous partition counts are not searched", "cluster-dedup", [
      "src/broker/operations/deduplication.ts",
      "if (found[at]) routes[group] = route;",
      "if (found[at] === null) routes[group] = route;",
    ]),
    mutant("dedup: ids are shared between principals", "cluster-dedup", [
      "src/partitions/dedup/dedup_routing.ts",
      "${owner.length} ${owner}${text}",
      "${text}",
    ]),
  ].map((each) => ({ ...each, isSimulated: true })),
  mutant("dedup: duplicate acknowledged before commit", TESTS, [
    SERVICE,
    "    const reserved = reservations.reserve(plan.ids);\n",
    `    const early = ((globalThis as any).early ??= new WeakMap()).get(replica)?.get(plan.ids.join());
    if (early !== undefined) return early;
    const reserved = reservations.reserve(plan.ids);\n`,
  ], [
    SERVICE,
    "      isAppending = true;\n",
    `      isAppending = true;
      const acks = (globalThis as any).early;
      const ack = { ranges: plan.ranges(replica.endOffset), logStart: 0, logAppendTimeMs: -1, durability: "fsync" };
      acks.set(replica, new Map([[plan.ids.join(), ack]]));\n`,
  ]),
  mutant("dedup: a failed append leaves no fence", TESTS, [
    RESERVATIONS,
    "    this.#fenceOffset = this.#replica.endOffset;\n    this.release(",
    "    this.release(",
  ]),
  mutant("dedup: the producer snapshot omits the range of ids", TESTS, [
    "src/storage/producer_states.ts",
    "    if (dedupRange !== null) states.push(rangeAsProducer(dedupRange));\n",
    "",
  ]),
  mutant("dedup: compaction drops an unexpired id", TESTS, [
    "src/storage/compaction/filter_batch.ts",
    "hasLiveDedupId(batch, filter.dedupWindowMs ?? 0, filter.nowMs)",
    "false",
  ]),
  mutant("dedup: an interrupted request restarts instead of resuming", "idempotency_key", [
    "src/partitions/dedup/append_plan.ts",
    "      while (entry !== null) {",
    "      while (entry !== null && (entry.isLast || group.position > 0)) {",
  ]),
];
