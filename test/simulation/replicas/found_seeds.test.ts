/** Seeds that once found a fault. A change of the simulation may lead them elsewhere; they must still pass. */
import assert from "node:assert/strict";
import { immediateMacrotask } from "../../../adapters/simulation/macrotask.ts";
import { deepTest } from "../../test_size.ts";
import { runScript, StrayFailures } from "../run_script.ts";
import { scriptOf } from "../script.ts";

const SEEDS = {
  "compaction does not read records that a truncation is about to remove": 835,
  "a new leader tells its followers of a trim that its own files have not followed yet": 1_220,
  "a reset of a log in a tree goes on when the disk has room again": 2_228,
  "a log knows a retry of a batch that compaction removed before a crash": 2_843,
  "a leader whose log has failed changes no voters": 2_845,
  "a follower learns a producer's last batch that its leader has compacted away": 5_825,
  "producers outlast a trim on a full disk and a crash": 5_045,
  "a reset in a tree removes no table before the new bounds are durable": 8_249,
  "a new leader shows a log start only when a majority has it": 9_460,
  "a cut in a tree goes on when the disk has room again": 12_818,
  "votes go into a file whose name is durable": 13_559,
  "a trim takes the clean mark back before it begins a segment": 13_505,
  "a reset that a kill has ended is not done again after a power loss": 13_622,
  "a checkpoint that reads corrupt bytes has the replica rebuilt": 13,
  "a leader notices corruption in bytes that it has read before": 1_766,
};

for (const [title, seed] of Object.entries(SEEDS)) {
  deepTest(title, async () => {
    const { violation } = await runScript(scriptOf(seed, "replicas"), immediateMacrotask, new StrayFailures());
    assert.equal(violation, null);
  });
}
