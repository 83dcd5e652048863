import assert from "node:assert/strict";
import { test } from "node:test";
import { SimulatedClock } from "../../adapters/simulation/clock.ts";
import { Scheduler } from "../../adapters/simulation/scheduler.ts";
import { LIMITS } from "../../src/base/limits.ts";
import { ClusterClock } from "../../src/cluster/cluster_clock.ts";

/** The first node's cluster clock, given the error of each node's own clock. A node with NaN does not report. */
function clockAmong(...errorsMs: number[]): { clock: ClusterClock; trueMs: number } {
  const scheduler = new Scheduler();
  const clocks: ClusterClock[] = errorsMs.map((wallOffsetMs, node) => {
    const own = Object.assign(new SimulatedClock(scheduler), { wallOffsetMs });
    const others = [...errorsMs.keys()].filter((other) => other !== node);
    const send = (to: number, [frame]: readonly Uint8Array[]) => void clocks[to]!.receive(node, frame!);
    return new ClusterClock(own, { node, others, peers: { send } });
  });
  for (const other of clocks.slice(1)) other.sendTime(0);
  return { clock: clocks[0]!, trueMs: new SimulatedClock(scheduler).nowMs() };
}

function errorMs(...errorsMs: number[]): number {
  const { clock, trueMs } = clockAmong(...errorsMs);
  return clock.nowMs() - trueMs;
}

function boundErrorsMs(...errorsMs: number[]): number[] | null {
  const { clock, trueMs } = clockAmong(...errorsMs);
  const bounds = clock.bounds();
  return bounds && [bounds.earliestMs - trueMs, bounds.latestMs - trueMs];
}

test("ClusterClock uses the local clock unless it is far from the median", () => {
  const near = LIMITS.clockSkewMsMax;
  const far = near + 1;
  assert.deepEqual([near - 1, near, far, -near, -far].map((own) => errorMs(own, 0, 0)), [near - 1, near, 0, -near, 0]);
  assert.deepEqual([errorMs(0, far, 0), errorMs(0, -far, 0), errorMs(0, far, far)], [0, 0, far]);
  assert.deepEqual([errorMs(far), errorMs(far, 0), errorMs(0, far), errorMs(0, NaN, NaN)], [far, far, 0, 0]);
});

test("ClusterClock has bounds once a majority has reported, and a minority cannot move them past the true time", () => {
  const far = 10 * LIMITS.clockSkewMsMax;
  assert.deepEqual([boundErrorsMs(far, NaN, NaN), boundErrorsMs(far, far, NaN, NaN, NaN)], [null, null]);
  assert.deepEqual([boundErrorsMs(far, 0), boundErrorsMs(0, -far, NaN)], [[0, far], [-far, 0]]);
  assert.deepEqual(boundErrorsMs(far, far, 0, NaN, NaN), [0, far]);
  for (const errorsMs of [[0], [far, 0, 0], [0, -far, 0, 0], [-far, far, 0, 0, 0], [far, 0, 0, 0, NaN]]) {
    assert.deepEqual(boundErrorsMs(...errorsMs), [0, 0], String(errorsMs));
  }
});
