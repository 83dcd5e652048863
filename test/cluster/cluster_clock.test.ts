import assert from "node:assert/strict";
import { test } from "node:test";
import { SimulatedClock } from "../../adapters/simulation/clock.ts";
import { Scheduler } from "../../adapters/simulation/scheduler.ts";
import { LIMITS } from "../../src/base/limits.ts";
import { ClusterClock } from "../../src/cluster/cluster_clock.ts";

/** The error of the first node's cluster clock, given the error of each node's own clock. */
function errorMs(...errorsMs: number[]): number {
  const scheduler = new Scheduler();
  const clocks: ClusterClock[] = errorsMs.map((wallOffsetMs, node) => {
    const own = Object.assign(new SimulatedClock(scheduler), { wallOffsetMs });
    return new ClusterClock(own, [], { send: (to, [frame]) => void clocks[to]!.receive(node, frame!) });
  });
  for (const other of clocks.slice(1)) other.sendTime(0);
  return clocks[0]!.nowMs() - new SimulatedClock(scheduler).nowMs();
}

test("ClusterClock uses the local clock unless it is far from the median", () => {
  const near = LIMITS.clockSkewMsMax;
  const far = near + 1;
  assert.deepEqual([near - 1, near, far, -near, -far].map((own) => errorMs(own, 0, 0)), [near - 1, near, 0, -near, 0]);
  assert.deepEqual([errorMs(0, far, 0), errorMs(0, -far, 0), errorMs(0, far, far)], [0, 0, far]);
  assert.deepEqual([errorMs(far), errorMs(far, 0), errorMs(0, far), errorMs(0, NaN, NaN)], [far, 0, 0, 0]);
});
