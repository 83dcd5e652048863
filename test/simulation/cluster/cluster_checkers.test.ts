/** Each checker of the simulated clusters sees what it is there for. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Violation } from "../observation.ts";
import { EqualTables } from "./checkers/metadata_convergence.ts";
import { GroupPosition } from "./checkers/committed_offsets.ts";
import { Membership } from "./checkers/membership.ts";
import { nothingMissing } from "./checkers/nothing_missing.ts";
import { oneRecordPerOffset } from "./checkers/one_record_per_offset.ts";
import { ReplicaLives } from "./checkers/replica_lifecycle.ts";
import type { ReadPart } from "./cluster_observation.ts";
import { PartitionHistory } from "./history.ts";

function violates(check: () => void, invariant: string): void {
  assert.throws(check, (thrown) => thrown instanceof Violation && thrown.message.startsWith(invariant));
}

function historyOf(...sent: string[]): PartitionHistory {
  const partition = new PartitionHistory("topic", "id", 0);
  for (const value of sent) partition.sent.add(value);
  return partition;
}

const readOf = (partition: PartitionHistory, values: Readonly<Record<number, string>>): ReadPart => ({
  kind: "read",
  partition,
  node: "n1",
  from: 0,
  next: 3,
  records: Object.entries(values).map(([offset, value]) => ({ offset: Number(offset), value })),
  highWatermark: 3,
});

test("I18: an acknowledged record that an answer leaves out", () => {
  const partition = historyOf("a", "b");
  oneRecordPerOffset({ kind: "acknowledged", partition, first: 0, values: ["a", "b"] });
  nothingMissing(readOf(partition, { 0: "a", 1: "b" }));
  violates(() => nothingMissing(readOf(partition, { 0: "a" })), "I18");
});

test("I18: a record that is acknowledged after a fetch skipped its offset", () => {
  const partition = historyOf("a", "b");
  nothingMissing(readOf(partition, { 2: "b" }));
  violates(() => nothingMissing({ kind: "acknowledged", partition, first: 0, values: ["a"] }), "I18");
});

test("I3, I19, I21: another record at an offset, one that nobody has sent, one at two offsets", () => {
  const partition = historyOf("a", "b");
  oneRecordPerOffset(readOf(partition, { 0: "a" }));
  violates(() => oneRecordPerOffset(readOf(partition, { 0: "b" })), "I3");
  violates(() => oneRecordPerOffset(readOf(partition, { 1: "c" })), "I19");
  violates(() => oneRecordPerOffset(readOf(partition, { 1: "a" })), "I21");
});

test("I14: nodes whose topics differ at one offset of the metadata", () => {
  const tables = new EqualTables();
  assert.equal(tables.look("n1", 5, "orders"), false);
  assert.equal(tables.look("n2", 5, "orders"), true);
  assert.equal(tables.look("n2", 6, ""), false);
  violates(() => tables.look("n1", 6, "orders"), "I14");
});

test("I30: a group's position that goes back, or that nobody has sent", () => {
  const position = new GroupPosition("group");
  position.sent = 3;
  position.show("n1", 2, 0);
  position.show("n2", 3, position.known);
  violates(() => position.show("n1", 2, position.known), "I30");
  violates(() => position.show("n1", 4, 0), "I30");
});

test("one cluster: a second cluster, a host with another id, two hosts with one id", () => {
  const membership = new Membership();
  membership.note("n1", "cluster", 1);
  membership.note("n2", "cluster", 2);
  membership.note("n1", "cluster", 1);
  violates(() => membership.note("n3", "another", 3), "one cluster");
  violates(() => membership.note("n1", "cluster", 3), "one cluster");
  violates(() => membership.note("n3", "cluster", 2), "one cluster");
});

test("I14: a voter's replica is removed, or made again", () => {
  const lives = new ReplicaLives();
  const seen = { node: 1, isVoter: true, endOffset: 5, keptOffset: 5, voters: { nodes: [1, 2], endOffset: 0 } };
  lives.opened("orders", () => seen);
  violates(() => lives.removed("orders", 1), "I14");
  violates(() => lives.opened("orders", () => ({ ...seen, endOffset: 0 })), "I14");
  lives.opened("orders", () => ({ ...seen, node: 2, voters: { nodes: [2], endOffset: 4 } }));
  lives.removed("orders", 1);
});
