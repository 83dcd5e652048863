/** Mutants of Durable Streams. */
import { type Mutant, mutant } from "./mutant.ts";

const FOLDER = "src/coordinator/streams";
const SCENARIO = "cluster-streams";

export const STREAM_MUTANTS: readonly Mutant[] = [
  mutant("streams: the index omits producer state", SCENARIO, [
    `${FOLDER}/stream_store.ts`,
    "if (producer !== undefined) changes.put(",
    "if (producer?.seq === -1) changes.put(",
  ]),
  mutant("streams: an append is acknowledged before it commits", SCENARIO, [
    `${FOLDER}/stream_writer.ts`,
    "      await committed;\n",
    "      if (!hasWritten) await committed;\n",
  ]),
  mutant("streams: a fork ignores its sub-offset", SCENARIO, [
    `${FOLDER}/stream_rules.ts`,
    "[messages[0]!.subarray(0, subOffset)]",
    "[messages[0]!.subarray(0)]",
  ]),
  mutant("streams: requests do not reset the TTL", SCENARIO, [
    `${FOLDER}/stream_writer.ts`,
    "deadline.deadlineMs = this.#clock.monotonicMs() + deadline.ttlMs;",
    "deadline.deadlineMs += 0;",
  ]),
  mutant("streams: compaction keeps only the last message", SCENARIO, [
    "src/metadata/topic_config.ts",
    "keepsHistory: true",
    "keepsHistory: false",
  ]),
  mutant("streams: tombstones stay in the active segment", SCENARIO, [
    `${FOLDER}/stream_leader.ts`,
    "if (unsealedDeleteMs > 0 &&",
    "if (unsealedDeleteMs < 0 &&",
  ]),
].map((each) => ({ ...each, isSimulated: true }));
