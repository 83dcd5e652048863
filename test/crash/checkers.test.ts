/** Verifies that each checker detects the violations that it is meant to detect. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { checkObserved } from "./checkers/check_observed.ts";
import { committedOffsets } from "./checkers/committed_offsets.ts";
import { expectationOf } from "./expectation.ts";
import type { LedgerEvent, ProduceRequested } from "./ledger.ts";
import type { ObservedPartition, ObservedTopic } from "./observed.ts";

const PLACE = { incarnation: 1, partition: 0 };
const STATE = { name: "orders", incarnation: 1, partitions: 1, config: { "segment.bytes": "500" } };

const sent = (connection: string, ...digests: string[]): ProduceRequested => ({
  kind: "produce requested",
  place: PLACE,
  connection,
  digests,
});
const acked = sent("a", "r0", "r1");
const rejected = sent("b", "bad");
const LEDGER: readonly LedgerEvent[] = [
  { kind: "topic requested", name: "orders", state: STATE },
  { kind: "topic id", incarnation: 1, topicId: "id" },
  { kind: "topic done", name: "orders" },
  acked,
  { kind: "produce acked", request: acked, first: 0 },
  sent("a", "r2"),
  rejected,
  { kind: "produce rejected", request: rejected },
];

const PARTITION: ObservedPartition = {
  partition: 0,
  start: 0,
  end: 2,
  records: [{ offset: 0, digest: "r0" }, { offset: 1, digest: "r1" }],
  error: null,
  contradictions: [],
};

function violationsOf(
  partition: Partial<ObservedPartition>,
  topic: Partial<ObservedTopic> = {},
  more: LedgerEvent[] = [],
): string {
  const { config } = STATE;
  const partitions = [{ ...PARTITION, ...partition }];
  const observed = { topics: [{ name: "orders", topicId: "id", config, partitions, ...topic }] };
  return checkObserved(observed, expectationOf([...LEDGER, ...more])).join("\n");
}

const withThird = (digest: string, offset = 2): Partial<ObservedPartition> => ({
  end: 3,
  records: [...PARTITION.records, { offset, digest }],
});

test("checkObserved(): accepts the acknowledged state, with or without in-flight records", () => {
  assert.equal(violationsOf({}), "");
  assert.equal(violationsOf(withThird("r2")), "");
});

test("checkObserved(): detects a lost or changed record (I18, I19)", () => {
  assert.match(violationsOf({ end: 1, records: PARTITION.records.slice(0, 1) }), /I18: offset 1/);
  assert.match(violationsOf({ records: [PARTITION.records[0]!, { offset: 1, digest: "r2" }] }), /I19: offset 1/);
});

test("checkObserved(): detects an offset gap and a wrong end offset (I20)", () => {
  assert.match(violationsOf(withThird("r2", 3)), /I20: offset 3/);
  assert.match(violationsOf({ end: 5 }), /I20: 2 records/);
});

test("checkObserved(): detects reordered records (I22)", () => {
  assert.match(violationsOf({ records: [{ offset: 0, digest: "r1" }, { offset: 1, digest: "r0" }] }), /I22/);
});

test("checkObserved(): detects a record that was never sent, was rejected or is duplicated (I23)", () => {
  assert.match(violationsOf(withThird("unknown")), /was never sent/);
  assert.match(violationsOf(withThird("bad")), /was rejected/);
  assert.match(violationsOf(withThird("r1")), /is duplicated/);
});

test("checkObserved(): detects a log start offset that was never requested or that moved backwards (I26)", () => {
  assert.match(violationsOf({ start: 1, records: PARTITION.records.slice(1) }), /I26.*never requested/);
  assert.match(violationsOf({}, {}, [{ kind: "start reported", place: PLACE, offset: 1 }]), /I26.*below the reported/);
});

test("checkObserved(): detects a response that contradicts the records, and an offline partition (I42, I44)", () => {
  assert.match(violationsOf({ contradictions: ["the search is wrong"] }), /I42/);
  assert.match(violationsOf({ error: "corrupt" }), /I44: corrupt/);
});

test("checkObserved(): detects a topic that is missing, unexpected, or has the wrong id or config", () => {
  for (const topic of [{ topicId: "other" }, { config: {} }, { name: "unknown" }]) {
    assert.match(violationsOf({}, topic), /topics: /);
  }
});

test("committedOffsets(): detects a lost, regressed or unexpected offset, and a reused generation (I29, I30)", () => {
  const commit = (offset: number | null) =>
    ({ kind: "commit requested", group: "g", place: "orders-0", offset }) as const;
  const first = commit(5);
  const events: LedgerEvent[] = [first, { kind: "commit done", request: first }, commit(7)];
  const reported: LedgerEvent = { kind: "generation reported", group: "g", generation: 2 };
  const groupViolations = (offsets: Record<string, number>, generation: number, more: LedgerEvent[] = []): string => {
    const groups = [{ group: "g", generation, offsets }];
    return committedOffsets({ topics: [], groups }, expectationOf([...events, ...more])).join("\n");
  };
  assert.equal(groupViolations({ "orders-0": 5 }, 0), "");
  assert.equal(groupViolations({ "orders-0": 7 }, 2, [reported]), "");
  assert.match(groupViolations({ "orders-0": 4 }, 0), /is at 4/);
  assert.match(groupViolations({}, 0), /is at null/);
  assert.match(groupViolations({ "orders-0": 5, "orders-1": 1 }, 0), /never committed for orders-1/);
  const shown: LedgerEvent = { kind: "commit reported", group: "g", place: "orders-0", offset: 7 };
  assert.match(groupViolations({ "orders-0": 5 }, 0, [shown]), /is at 5/);
  assert.match(groupViolations({ "orders-0": 7 }, 1, [reported]), /generation 1, but members received 2/);
});

test("checkObserved(): records may disappear once a truncation starts, and must be absent once it completes", () => {
  const request: LedgerEvent = { kind: "truncate requested", place: PLACE, boundary: 1 };
  const shorter = { end: 1, records: PARTITION.records.slice(0, 1) };
  assert.equal(violationsOf({}, {}, [request]), "");
  assert.equal(violationsOf(shorter, {}, [request]), "");
  assert.match(violationsOf({}, {}, [request, { kind: "truncate done", place: PLACE, boundary: 1 }]), /was rejected/);
});
