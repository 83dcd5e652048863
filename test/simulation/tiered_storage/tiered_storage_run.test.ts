import assert from "node:assert/strict";
import { immediateMacrotask } from "../../../adapters/simulation/macrotask.ts";
import { RemotePartition } from "../../../src/tiered_storage/remote_partition.ts";
import { deepTest } from "../../test_size.ts";
import { runScript, StrayFailures } from "../run_script.ts";
import { scriptOf } from "../script.ts";

deepTest("tiered storage simulation detects a mutant leader that treats all segments as uploaded", async () => {
  const endOffset = Object.getOwnPropertyDescriptor(RemotePartition.prototype, "endOffset")!;
  Object.defineProperty(RemotePartition.prototype, "endOffset", { configurable: true, get: () => Infinity });
  try {
    for (let seed = 1; seed <= 30; seed += 1) {
      const { violation } = await runScript(scriptOf(seed, "bucket"), immediateMacrotask, new StrayFailures());
      if (violation?.message.includes("and not in the object store")) return;
    }
    assert.fail("no seed detected the mutant");
  } finally {
    Object.defineProperty(RemotePartition.prototype, "endOffset", endOffset);
  }
});
