/** Verifies that the cluster simulation is deterministic and detects an injected bug. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { immediateMacrotask } from "../../../adapters/simulation/macrotask.ts";
import { ReplicatedLog } from "../../../src/cluster/replicated_log.ts";
import { deepTest } from "../../test_size.ts";
import { runScript, StrayFailures } from "../run_script.ts";
import { scriptOf } from "../script.ts";

const run = (seed: number, scenario = "cluster") =>
  runScript(scriptOf(seed, scenario), immediateMacrotask, new StrayFailures());

test("cluster simulation keeps acknowledged records on three nodes and is deterministic", async () => {
  const first = await run(SHORT_SEED);
  assert.equal(first.violation, null);
  assert.ok(first.probes.fired.has("a record was acknowledged"));
  assert.equal((await run(SHORT_SEED)).traceHash, first.traceHash);
});

const SHORT_SEED = 5;

/** Runs the seeds from 1 to `seeds` and returns the message of the first violation. */
async function findViolation(seeds: number): Promise<string> {
  for (let seed = 1; seed <= seeds; seed += 1) {
    const { violation } = await run(seed, "cluster-power");
    if (violation !== null) return violation.message;
  }
  return "nothing";
}

deepTest("cluster simulation detects a mutant whose replicas treat unsynced records as durable", async () => {
  const durable = Object.getOwnPropertyDescriptor(ReplicatedLog.prototype, "durableOffset")!;
  Object.defineProperty(ReplicatedLog.prototype, "durableOffset", {
    configurable: true,
    get(this: ReplicatedLog) {
      return this.endOffset;
    },
  });
  try {
    assert.match(await findViolation(30), /^I\d+/);
  } finally {
    Object.defineProperty(ReplicatedLog.prototype, "durableOffset", durable);
  }
});
