/** Verifies that each cluster checker detects the violations that it is meant to detect. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Violation } from "../observation.ts";
import { MetadataConvergence } from "./checkers/metadata_convergence.ts";
import { CommittedOffsetChecker } from "./checkers/committed_offsets.ts";
import { HonestStatus } from "./checkers/honest_status.ts";
import { NoGrowth } from "./checkers/no_growth.ts";
import { ReadyReplacements } from "./checkers/ready_replacements.ts";
import { VoterTolerance } from "./checkers/voter_tolerance.ts";
import { Membership } from "./checkers/membership.ts";
import { nothingMissing } from "./checkers/nothing_missing.ts";
import { oneRecordPerOffset } from "./checkers/one_record_per_offset.ts";
import { ReplicaLifecycle } from "./checkers/replica_lifecycle.ts";
import type { FetchedRange } from "./cluster_observation.ts";
import type { GroupState, VoterState } from "./ground_truth.ts";
import { PartitionHistory } from "./history.ts";

function violates(check: () => void, invariant: string): void {
  assert.throws(check, (thrown) => thrown instanceof Violation && thrown.message.startsWith(invariant));
}

function historyOf(...sent: string[]): PartitionHistory {
  const partition = new PartitionHistory("topic", "id", 0);
  for (const value of sent) partition.sent.add(value);
  return partition;
}

const readOf = (partition: PartitionHistory, values: Readonly<Record<number, string>>): FetchedRange => ({
  kind: "read",
  partition,
  node: "n1",
  from: 0,
  next: 3,
  records: Object.entries(values).map(([offset, value]) => ({ offset: Number(offset), value })),
  highWatermark: 3,
});

test("nothingMissing rejects a response that omits an acknowledged record (I18)", () => {
  const partition = historyOf("a", "b");
  oneRecordPerOffset({ kind: "acknowledged", partition, first: 0, values: ["a", "b"] });
  nothingMissing(readOf(partition, { 0: "a", 1: "b" }));
  violates(() => nothingMissing(readOf(partition, { 0: "a" })), "I18");
});

test("nothingMissing rejects a record that is acknowledged after a fetch skipped its offset (I18)", () => {
  const partition = historyOf("a", "b");
  nothingMissing(readOf(partition, { 2: "b" }));
  violates(() => nothingMissing({ kind: "acknowledged", partition, first: 0, values: ["a"] }), "I18");
});

test("oneRecordPerOffset rejects a changed record, a phantom record and a duplicate (I3, I19, I21)", () => {
  const partition = historyOf("a", "b");
  oneRecordPerOffset(readOf(partition, { 0: "a" }));
  violates(() => oneRecordPerOffset(readOf(partition, { 0: "b" })), "I3");
  violates(() => oneRecordPerOffset(readOf(partition, { 1: "c" })), "I19");
  violates(() => oneRecordPerOffset(readOf(partition, { 1: "a" })), "I21");
});

test("MetadataConvergence rejects nodes whose topics differ at the same metadata offset (I14)", () => {
  const convergence = new MetadataConvergence();
  assert.equal(convergence.observe("n1", 5, "orders"), false);
  assert.equal(convergence.observe("n2", 5, "orders"), true);
  assert.equal(convergence.observe("n2", 6, ""), false);
  violates(() => convergence.observe("n1", 6, "orders"), "I14");
});

test("CommittedOffsetChecker rejects an offset that decreased or was never sent (I30)", () => {
  const checker = new CommittedOffsetChecker("group");
  checker.sent = 3;
  checker.observe("n1", 2, 0);
  checker.observe("n2", 3, checker.known);
  violates(() => checker.observe("n1", 2, checker.known), "I30");
  violates(() => checker.observe("n1", 4, 0), "I30");
});

test("CommittedOffsetChecker lets an unacknowledged commit overwrite later ones only once (I30)", () => {
  const checker = new CommittedOffsetChecker("group");
  checker.sent = 3;
  checker.inFlight.add(1);
  checker.observe("n1", 2, 0);
  checker.observe("n1", 1, checker.known);
  checker.observe("n1", 3, 0);
  violates(() => checker.observe("n1", 1, checker.known), "I30");
});

test("CommittedOffsetChecker lets a forwarded commit take effect again until it is acknowledged (I30)", () => {
  const checker = new CommittedOffsetChecker("group", true);
  checker.sent = 2;
  checker.inFlight.add(1).add(2);
  checker.observe("n1", 1, 0);
  checker.acknowledge("n1", 2);
  checker.observe("n1", 1, checker.known);
  checker.acknowledge("n1", 1);
  checker.observe("n1", 2, 0);
  violates(() => checker.observe("n1", 1, checker.known), "I30");
});

test("Membership rejects a second cluster, a changed node id and a shared node id", () => {
  const membership = new Membership();
  membership.observe("n1", "cluster", 1);
  membership.observe("n2", "cluster", 2);
  membership.observe("n1", "cluster", 1);
  violates(() => membership.observe("n3", "another", 3), "one cluster");
  violates(() => membership.observe("n1", "cluster", 3), "one cluster");
  violates(() => membership.observe("n3", "cluster", 2), "one cluster");
  membership.lostDisk("n1");
  violates(() => membership.observe("n1", "cluster", 1), "one cluster");
  membership.observe("n1", "cluster", 3);
});

test("ReplicaLifecycle rejects removing or recreating a voter's replica (I14)", () => {
  const lifecycle = new ReplicaLifecycle();
  const seen = { node: 1, isVoter: true, endOffset: 5, keptOffset: 5, voters: { nodes: [1, 2], endOffset: 0 } };
  lifecycle.opened("orders", () => seen);
  violates(() => lifecycle.removed("orders", 1), "I14");
  violates(() => lifecycle.opened("orders", () => ({ ...seen, endOffset: 0 })), "I14");
  lifecycle.opened("orders", () => ({ ...seen, node: 2, voters: { nodes: [2], endOffset: 4 } }));
  lifecycle.removed("orders", 1);
});

/** A group that has committed 10 offsets. `last` describes its last voter, and the others are healthy. */
function groupOf(nodes: readonly number[], last: Partial<VoterState> = {}): GroupState[] {
  const voters = nodes.map((node) => ({ node, problem: null, durableOffset: 10, ...node === nodes.at(-1) && last }));
  return [{ id: "id-0", name: "orders-0", isMetadata: false, committedOffset: 10, voters }];
}

test("HonestStatus rejects a safe status while a group has no voter to spare (I54)", () => {
  const report = (before: GroupState[], after = before): void => {
    const checker = new HonestStatus();
    checker.observe(0, before);
    checker.observe(200, after);
    checker.reportedSafe("n1", 100);
  };
  const down = { problem: "is not running" };
  report(groupOf([1, 2, 3]));
  report(groupOf([1, 2, 3, 4, 5], down));
  report(groupOf([1, 2, 3]), groupOf([1, 2, 3], down));
  violates(() => report(groupOf([1, 2, 3], down)), "I54");
  violates(() => report(groupOf([1, 2, 3, 4], down)), "I54");
  violates(() => report(groupOf([1, 2, 3], { durableOffset: 9 })), "I54");
  violates(() => report(groupOf([1, 2])), "I54");
});

test("ReadyReplacements rejects a ready node that lacks a vote or a record of the node that it replaces (I55)", () => {
  const becomeReady = (groups: GroupState[]): void => {
    const checker = new ReadyReplacements();
    checker.lostDisk("n3", 3, groupOf([1, 2, 3]));
    checker.becameReady("n3", 4, groups, new Map());
  };
  becomeReady(groupOf([1, 2, 4]));
  violates(() => becomeReady(groupOf([1, 2, 3])), "I55");
  violates(() => becomeReady(groupOf([1, 2])), "I55");
  violates(() => becomeReady(groupOf([1, 2, 4], { durableOffset: 9 })), "I55");
});

test("VoterTolerance rejects a change after which the metadata voters tolerate fewer failures (I56)", () => {
  const change = (sets: number[][], lost: number[], staying: number, silent: number[] = []): void => {
    const checker = new VoterTolerance();
    for (const voters of sets) checker.observe(voters, { lost: new Set(lost), silent: new Set(silent) }, staying);
  };
  change([[1, 2, 3], [1, 2], [1, 2, 4]], [3], 3);
  change([[1, 2, 3, 4, 5], [1, 2, 3, 4], [1, 2, 3]], [], 4);
  change([[1, 2, 3], [1, 2]], [], 3, [3]);
  violates(() => change([[1, 2, 3], [1, 2]], [], 3, [2]), "I56");
  violates(() => change([[1, 2, 3], [1, 2, 3, 4]], [3, 4], 3), "I56");
  violates(() => change([[1, 2, 3, 4, 5], [1, 2, 3, 4]], [], 5), "I56");
});

test("NoGrowth rejects linear growth, and accepts a sawtooth (I57)", () => {
  const check = (sizeOn: (day: number) => number): void => {
    const checker = new NoGrowth();
    for (let day = 0; day < 42; day++) checker.observe([["producers", sizeOn(day)]]);
    checker.check();
  };
  check((day) => 10 * (day % 9));
  violates(() => check((day) => day), "I57");
});
