/** Mutants of delayed delivery. */
import { type Mutant, mutant } from "./mutant.ts";

const SHARD = "src/coordinator/scheduler/scheduler_shard.ts";

export const SCHEDULER_MUTANTS: readonly Mutant[] = [
  ...[
    mutant("scheduler: a record that is being published can be canceled", "cluster-delayed", [
      SHARD,
      "if (this.index.publishing(topicId).includes(offset)) {",
      "if (this.index.publishing(topicId).includes(-1)) {",
    ]),
    mutant("scheduler: a round ignores a cancellation in flight", "cluster-delayed", [
      SHARD,
      "    return this.#locks.run(topicId, async () => {",
      '    return this.#locks.run("", async () => {',
    ]),
    mutant("scheduler: a repeated publication is not deduplicated", "cluster-delayed", [
      SHARD,
      "dedupId: encodeBase64(key),",
      "dedupId: encodeBase64(newScheduleKey(this.#options.random)),",
    ]),
    mutant("scheduler: records are published a second early", "cluster-delayed", [
      SHARD,
      "this.#due(topicId, expiryTimeOf(clock))",
      "this.#due(topicId, expiryTimeOf(clock) + 1_000)",
    ]),
  ].map((each) => ({ ...each, isSimulated: true })),
  mutant("scheduler: tombstones are written before the fsync", "test/coordinator/scheduler", [
    SHARD,
    'const PUBLISH_OPTIONS = { acks: "all", flushes: true,',
    'const PUBLISH_OPTIONS = { acks: "all", flushes: false,',
  ]),
];
