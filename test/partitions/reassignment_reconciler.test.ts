/**
 * Verifies that leadership is not transferred to a node that is flapping or shutting down, since each transfer stalls
 * producers.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { NodeId } from "../../src/base/ids.ts";
import { LIMITS } from "../../src/base/limits.ts";
import { ReassignmentReconciler } from "../../src/partitions/reassignment_reconciler.ts";
import type { Topic } from "../../src/partitions/topic_registry.ts";
import { ManualClock } from "../manual_clock.ts";

const PARTITIONS = LIMITS.leaderTransfersConcurrentMax + 1;

/** Node 1 leads all partitions of a topic. Node 3 is the preferred leader of the last one, and node 2 of the others. */
function startReconciler() {
  const clock = new ManualClock();
  const unavailable = new Set<NodeId>();
  const transfers: string[] = [];
  const assignment = Array.from({ length: PARTITIONS + 1 }, (_, at) => at < PARTITIONS ? [2, 1] : [3, 1]);
  const moves = new Map();
  const replicas = assignment.map((_, partition) => ({
    partition,
    isLeader: true,
    leader: 1,
    transferLeadershipTo(node: NodeId): boolean {
      transfers.push(`${partition} to ${node}`);
      this.isLeader = false;
      return true;
    },
  }));
  const topics = { values: () => [{ entry: { assignment, moves }, replicas } as unknown as Topic] };
  const view = { isEligibleLeader: (node: NodeId) => !unavailable.has(node) };
  const reconciler = new ReassignmentReconciler({ topics, view, clock, settings: LIMITS, finish: async () => {} });
  reconciler.start();
  const pass = (ms: number): string[] => {
    for (let passedMs = 0; passedMs < ms; passedMs += LIMITS.membershipCheckMs) clock.advance(LIMITS.membershipCheckMs);
    return transfers.splice(0);
  };
  return { reconciler, unavailable, pass };
}

test("ReassignmentReconciler restores preferred leaders after preferredLeaderMs, a limited number at a time", () => {
  const { reconciler, unavailable, pass } = startReconciler();
  unavailable.add(3);
  assert.deepEqual(pass(LIMITS.preferredLeaderMs), []);
  const first = Array.from({ length: LIMITS.leaderTransfersConcurrentMax }, (_, at) => `${at} to 2`);
  assert.deepEqual(pass(LIMITS.membershipCheckMs), first);
  assert.deepEqual(pass(LIMITS.membershipCheckMs), [`${PARTITIONS - 1} to 2`]);
  assert.deepEqual(pass(LIMITS.preferredLeaderMs), []);
  unavailable.delete(3);
  assert.deepEqual(pass(LIMITS.preferredLeaderMs), []);
  assert.deepEqual(pass(LIMITS.membershipCheckMs), [`${PARTITIONS} to 3`]);
  reconciler.stop();
});

test("ReassignmentReconciler restarts the preferredLeaderMs delay if a node is briefly unavailable", () => {
  const { reconciler, unavailable, pass } = startReconciler();
  unavailable.add(3);
  pass(LIMITS.preferredLeaderMs);
  unavailable.add(2);
  assert.deepEqual(pass(LIMITS.membershipCheckMs), []);
  unavailable.delete(2);
  assert.deepEqual(pass(LIMITS.preferredLeaderMs), []);
  assert.equal(pass(LIMITS.membershipCheckMs).length, LIMITS.leaderTransfersConcurrentMax);
  reconciler.stop();
});
