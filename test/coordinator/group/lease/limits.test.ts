import assert from "node:assert/strict";
import { test } from "node:test";
import { LIMITS } from "../../../../src/base/limits.ts";
import { deadLetterTopic } from "../../../../src/coordinator/group/lease/dead_letters.ts";
import { decodeLeaseRecord, encodeLeaseRecord } from "../../../../src/coordinator/group/lease/lease_records.ts";
import type { LeaseRecord, LeaseTerms } from "../../../../src/coordinator/group/lease/types.ts";
import { LeaseHarness, type WorkerLease } from "./lease_harness.ts";

const SHARE: LeaseTerms = { mode: "share", leaseMs: 1_000, attemptsMax: null };

test("GroupLeases leases at most leasedPartitionRecordsMax records of a partition", () => {
  const harness = new LeaseHarness();
  harness.end = LIMITS.leasedPartitionRecordsMax + LIMITS.leaseRecordsMax;
  const granted: WorkerLease[] = [];
  const settle = () => {
    while (harness.groups.drainEffects().length > 0) {
      while (harness.groups.pending.size > 0) harness.groups.completeAppend(null);
    }
  };
  const acquire = (): number => {
    const before = granted.length;
    harness.acquire(SHARE, LIMITS.leaseRecordsMax, (leases) => {
      assert.ok(typeof leases !== "string");
      granted.push(...leases);
    });
    settle();
    return granted.slice(before).reduce((sum, { offsets }) => sum + offsets.length, 0);
  };
  for (let acquired = 0; acquired < LIMITS.leasedPartitionRecordsMax; acquired += LIMITS.leaseRecordsMax) {
    assert.equal(acquire(), LIMITS.leaseRecordsMax);
  }
  assert.equal(acquire(), 0);
  harness.change({ kind: "ack", claim: granted[3]!.claim, upTo: granted[3]!.offsets[0]! }, ({ error }) => {
    assert.equal(error, null);
  });
  settle();
  assert.equal(acquire(), 1);
});

test("decodeLeaseRecord round-trips valid records and rejects invalid ones", () => {
  const source = { group: 'a "group"\ud800', topic: "t", partition: 3 };
  const lease = { attempt: 2, attemptsMax: 5, secret: "ab", isLive: true, untilMs: 7, lengthMs: 9 };
  const all = Array.from({ length: LIMITS.leaseRecordsMax }, (_, at) => at * 2);
  const records: LeaseRecord[] = [
    { type: "leased partition", ...source, value: { mode: "share", generation: 9, next: 12, finished: ["8:00ff"] } },
    { type: "leased partition", ...source, value: null },
    { type: "lease", ...source, generation: 9, value: { ...lease, offsets: [1, 2, 3, 7] } },
    { type: "lease", ...source, generation: 9, value: { ...lease, offsets: all, attemptsMax: null } },
    { type: "lease", ...source, generation: 9, value: null },
  ];
  for (const record of records) {
    const { key, value } = encodeLeaseRecord(record);
    assert.deepEqual(decodeLeaseRecord(key, value), record);
  }
  const bytes = (value: unknown) => new TextEncoder().encode(typeof value === "string" ? value : JSON.stringify(value));
  const key = ["g", "t", 0, 1];
  const stored = { ...lease, offsets: [[0, 1]] };
  for (
    const [badKey, badValue] of [
      ["{", stored],
      [{}, stored],
      [["g", "t", -1, 1], stored],
      [["g", "t", 0, "1"], stored],
      [["g", "t", 0], { mode: "other", generation: 1, next: 1 }],
      [key, "null"],
      [key, { ...stored, offsets: [] }],
      [key, { ...stored, offsets: [[5, 1], [5, 1]] }],
      [key, { ...stored, offsets: [[0, LIMITS.leaseRecordsMax + 1]] }],
      [key, { ...stored, attempt: -1 }],
      [key, { ...stored, secret: 1 }],
      [key, { ...stored, lengthMs: null }],
    ]
  ) {
    const decoded = decodeLeaseRecord(bytes(badKey), bytes(badValue));
    assert.ok("invalidReason" in decoded, `${JSON.stringify([badKey, badValue])} was accepted`);
  }
});

test("deadLetterTopic returns a distinct, valid topic name for every group", () => {
  assert.equal(deadLetterTopic("orders", "billing"), "orders.dead.billing");
  const names = ["a b", "a_b", "a/b", "é", "x".repeat(300), "x".repeat(301)].map((id) => deadLetterTopic("t", id));
  assert.equal(new Set(names).size, names.length);
  for (const name of names) assert.match(name, /^[a-zA-Z0-9._-]{1,249}$/);
});
