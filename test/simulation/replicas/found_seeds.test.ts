/**
 * Regression seeds, each of which once found a bug. They must keep passing, although a change to the simulation may
 * alter what they exercise.
 */
import assert from "node:assert/strict";
import { immediateMacrotask } from "../../../adapters/simulation/macrotask.ts";
import { deepTest } from "../../test_size.ts";
import { runScript, StrayFailures } from "../run_script.ts";
import { scriptOf } from "../script.ts";

const SEEDS = {
  "compaction does not read records that a truncation is about to remove": 835,
  "leader sends its followers a trim that it has not yet applied to its own files after an election": 1_220,
  "LSM log resumes a reset when disk space is available again": 2_228,
  "log deduplicates a retry of a batch that compaction removed before a crash": 2_843,
  "leader with a failed log does not change the voter set": 2_845,
  "follower learns a producer's last batch even if the leader has compacted it away": 5_825,
  "producer state survives a trim on a full disk followed by a crash": 5_045,
  "LSM log reset deletes no table before the new log bounds are durable": 8_249,
  "leader exposes a log start offset after an election only once a majority has it": 9_460,
  "LSM log resumes a truncation when disk space is available again": 12_818,
  "votes are written to a file whose directory entry is durable": 13_559,
  "trim clears the clean shutdown marker before it creates a segment": 13_505,
  "log reset that was interrupted by a kill is not repeated after a power loss": 13_622,
  "checkpoint that reads corrupt bytes triggers a rebuild of the replica": 13,
  "leader detects corruption in bytes that it has read before": 1_766,
};

for (const [title, seed] of Object.entries(SEEDS)) {
  deepTest(title, async () => {
    const { violation } = await runScript(scriptOf(seed, "replicas"), immediateMacrotask, new StrayFailures());
    assert.equal(violation, null);
  });
}
