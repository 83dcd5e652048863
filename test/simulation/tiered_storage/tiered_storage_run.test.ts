import assert from "node:assert/strict";
import { immediateMacrotask } from "../../../adapters/simulation/macrotask.ts";
import { RemotePartition } from "../../../src/tiered_storage/remote_partition.ts";
import { deepTest } from "../../test_size.ts";
import { runScript, StrayFailures } from "../run_script.ts";
import { scriptOf } from "../script.ts";

deepTest("mutant: a leader that takes everything for uploaded is found", async () => {
  const endOffset = Object.getOwnPropertyDescriptor(RemotePartition.prototype, "endOffset")!;
  Object.defineProperty(RemotePartition.prototype, "endOffset", { configurable: true, get: () => Infinity });
  try {
    for (let seed = 1; seed <= 30; seed += 1) {
      const { violation } = await runScript(scriptOf(seed, "bucket"), immediateMacrotask, new StrayFailures());
      if (violation?.message.includes("and not in the bucket")) return;
    }
    assert.fail("no seed has found it");
  } finally {
    Object.defineProperty(RemotePartition.prototype, "endOffset", endOffset);
  }
});
