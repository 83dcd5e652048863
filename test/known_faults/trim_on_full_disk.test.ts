/**
 * A trim must work on a full disk, so it goes on when the producer snapshot finds no room. After a crash before the next
 * snapshot, the log does not know the trimmed batches: it takes a retry of one for new, or refuses the next sequence.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { immediateMacrotask } from "../../adapters/simulation/macrotask.ts";
import { runScript, StrayFailures } from "../simulation/run_script.ts";
import { scriptOf } from "../simulation/script.ts";

test("producers outlast a trim on a full disk and a crash", { todo: true }, async () => {
  const { violation } = await runScript(scriptOf(5_045, "replicas"), immediateMacrotask, new StrayFailures());
  assert.equal(violation, null);
});
