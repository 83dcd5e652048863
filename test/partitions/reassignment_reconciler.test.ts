/** Fear: a node that comes and goes, or is about to stop, is given partitions to lead, each time with a pause for writers. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { NodeId } from "../../src/base/ids.ts";
import { LIMITS } from "../../src/base/limits.ts";
import { ReassignmentReconciler } from "../../src/partitions/reassignment_reconciler.ts";
import type { Topic } from "../../src/partitions/topic_registry.ts";
import { ManualClock } from "../manual_clock.ts";

const PARTITIONS = LIMITS.leaderTransfersConcurrentMax + 1;

/** Node 1 leads all partitions of a topic, the first half of which node 2 should lead, and the last one node 3. */
function openKeeper() {
  const clock = new ManualClock();
  const gone = new Set<NodeId>();
  const handed: string[] = [];
  const assignment = Array.from({ length: PARTITIONS + 1 }, (_, at) => at < PARTITIONS ? [2, 1] : [3, 1]);
  const moves = new Map();
  const replicas = assignment.map((_, partition) => ({
    partition,
    isLeader: true,
    leader: 1,
    handOverTo(node: NodeId): boolean {
      handed.push(`${partition} to ${node}`);
      this.isLeader = false;
      return true;
    },
  }));
  const topics = { values: () => [{ entry: { assignment, moves }, replicas } as unknown as Topic] };
  const view = { isStaying: (node: NodeId) => !gone.has(node) };
  const keeper = new ReassignmentReconciler({ topics, view, clock, settings: LIMITS, finish: async () => {} });
  keeper.start();
  const pass = (ms: number): string[] => {
    for (let passedMs = 0; passedMs < ms; passedMs += LIMITS.membershipCheckMs) clock.advance(LIMITS.membershipCheckMs);
    return handed.splice(0);
  };
  return { keeper, gone, pass };
}

test("a node gets back what it should lead when it has been there for a while, some partitions at a time", () => {
  const { keeper, gone, pass } = openKeeper();
  gone.add(3);
  assert.deepEqual(pass(LIMITS.preferredLeaderMs), []);
  const first = Array.from({ length: LIMITS.leaderTransfersConcurrentMax }, (_, at) => `${at} to 2`);
  assert.deepEqual(pass(LIMITS.membershipCheckMs), first);
  assert.deepEqual(pass(LIMITS.membershipCheckMs), [`${PARTITIONS - 1} to 2`]);
  assert.deepEqual(pass(LIMITS.preferredLeaderMs), []);
  gone.delete(3);
  assert.deepEqual(pass(LIMITS.preferredLeaderMs), []);
  assert.deepEqual(pass(LIMITS.membershipCheckMs), [`${PARTITIONS} to 3`]);
  keeper.stop();
});

test("the time of a node that was gone for a moment begins anew", () => {
  const { keeper, gone, pass } = openKeeper();
  gone.add(3);
  pass(LIMITS.preferredLeaderMs);
  gone.add(2);
  assert.deepEqual(pass(LIMITS.membershipCheckMs), []);
  gone.delete(2);
  assert.deepEqual(pass(LIMITS.preferredLeaderMs), []);
  assert.equal(pass(LIMITS.membershipCheckMs).length, LIMITS.leaderTransfersConcurrentMax);
  keeper.stop();
});
