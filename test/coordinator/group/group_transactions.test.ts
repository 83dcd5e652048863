import assert from "node:assert/strict";
import { test } from "node:test";
import { type ErrorCode, SentinelError } from "../../../src/base/errors.ts";
import { formatUuid } from "../../../src/base/ids.ts";
import type { TxnOutcome, TxnRef } from "../../../src/base/transaction.ts";
import type { GroupCoordinator } from "../../../src/coordinator/group/group_coordinator.ts";
import { decodeGroupRecord, encodeGroupRecord } from "../../../src/coordinator/group/group_records.ts";
import { GroupTransactions } from "../../../src/coordinator/group/group_transactions.ts";
import type { LeaseAck, LeaseChange, LeaseClaim } from "../../../src/coordinator/group/lease/types.ts";
import { done, type GroupRecord, type MemberIdentity, type RequestId } from "../../../src/coordinator/group/types.ts";
import { formatRecord, GroupHarness } from "./group_harness.ts";

const NO_MEMBER: MemberIdentity = { memberId: "", instanceId: null, generation: -1 };
const T0 = { topic: "t", partition: 0 };
const LEASE_MS = 1_000;

const A: TxnRef = { transactionalId: "a", producerId: 1n, epoch: 0, number: 1 };
const B: TxnRef = { ...A, transactionalId: "b", producerId: 2n };

class Harness extends GroupHarness {
  /** Whether each append since the last `run` waits for fsync. */
  syncs: boolean[] = [];

  /** Sends a request and completes its appends. Returns its error. */
  run(request: (requestId: RequestId) => void, failure: ErrorCode | null = null): ErrorCode | null {
    let error: ErrorCode | null | undefined;
    this.onResponse = (_, result) => error = result.error;
    this.syncs = [];
    this.submit(request);
    while (true) {
      for (const effect of this.drainEffects()) if (effect.kind === "append") this.syncs.push(effect.sync);
      if (this.pending.size === 0) break;
      this.completeAppend(failure);
    }
    assert.notEqual(error, undefined, "the request got no response");
    return error!;
  }

  /** Reloads the group from the encoded records. */
  override restart(): void {
    for (const [at, record] of this.records.entries()) {
      const { key, value } = encodeGroupRecord(record);
      this.records[at] = decodeGroupRecord(key, value) as GroupRecord;
    }
    super.restart();
  }

  write(ref: TxnRef | null, offsets: Readonly<Record<number, number>>, member = NO_MEMBER, metadata = "") {
    const common = { leaderEpoch: -1, metadata, commitTimestampMs: this.now.wallMs, expireTimestampMs: -1 };
    const request = {
      ...member,
      offsets: Object.entries(offsets).map(([partition, offset]) => ({
        topic: "t",
        partition: Number(partition),
        committed: { ...common, offset, topicId: null },
      })),
    };
    return this.run((id) =>
      ref === null
        ? this.group.commit(request, id, this.now)
        : this.group.commitTransactional(ref, request, id, this.now)
    );
  }

  complete(ref: TxnRef, outcome: TxnOutcome, failure: ErrorCode | null = null) {
    return this.run((id) => this.group.completeTransaction(ref, outcome, id, this.now), failure);
  }

  /** The committed offsets of the first two partitions, with `?` if they are unstable. */
  get offsets(): string {
    const { offsets, pending } = this.group;
    return [0, 1].map((partition) =>
      `${offsets.get("t", partition)?.offset ?? "-"}${pending.isStable({ topic: "t", partition }) ? "" : "?"}`
    ).join(" ");
  }

  /** Leases the available records among offsets 0 to 2. */
  acquire(secret: string): LeaseClaim & { readonly offsets: readonly number[]; readonly attempt: number } | undefined {
    const { leases } = this.group;
    const [offer] = leases.offers(T0, "share", 3, this.now);
    const offsets = offer!.kind === "again" ? offer!.offsets : [0, 1, 2].slice(offer!.from);
    const offers = [{
      ...T0,
      topicId: formatUuid(new Uint8Array(16).fill(1)),
      offer: offer!,
      read: { offsets, end: 3 },
      secret,
    }];
    let granted: ReturnType<typeof leases.grant> = [];
    this.run((id) =>
      granted = leases.grant(offers, { mode: "share", leaseMs: LEASE_MS, attemptsMax: 5 }, id, this.now)
    );
    return granted[0]![0] && { ...T0, ...granted[0]![0], secret };
  }

  pin(ref: TxnRef, claim: LeaseClaim, ...acks: Pick<LeaseAck, "offsets" | "upTo">[]): number | null {
    let fenced: number | null = null;
    const changes = acks.map((ack): LeaseAck => ({ kind: "ack", claim, ...ack }));
    this.run((id) => fenced = this.group.leases.pin(ref, changes, id, this.now));
    return fenced;
  }

  change(change: LeaseChange): string {
    let result = "";
    this.run((id) => {
      const [outcome] = this.group.leases.change([change], id, this.now);
      result = outcome!.error ?? (outcome!.isDuplicate ? "duplicate" : "ok");
    });
    return result;
  }
}

test("Group keeps transactional offsets pending across a restart, until the transaction commits or aborts", () => {
  const harness = new Harness();
  harness.write(A, { 0: 5 });
  assert.deepEqual(harness.syncs, [true]);
  harness.write(A, { 0: 6, 1: 2 });
  harness.restart();
  assert.equal(harness.offsets, "-? -?");
  assert.equal(harness.complete(A, "commit"), null);
  assert.deepEqual(harness.syncs, [true]);
  assert.deepEqual(harness.records.slice(-3).map(formatRecord), ["t-0 at 6", "t-1 at 2", "a pending deleted"]);

  harness.write({ ...A, number: 2 }, { 0: 9 });
  assert.equal(harness.complete(A, "commit"), null);
  assert.deepEqual(harness.syncs, [true], "a repeated outcome is confirmed by an append");
  assert.equal(harness.offsets, "6? 2", "and does not apply to the next transaction");
  harness.complete({ ...A, number: 2 }, "abort");
  assert.equal(harness.offsets, "6 2");
  harness.restart();
  assert.equal(harness.offsets, "6 2");
});

test("Group reports an offset as unstable until the transaction's outcome is durable", () => {
  const harness = new Harness();
  harness.write(A, { 0: 5 });
  harness.submit((id) => harness.group.completeTransaction(A, "commit", id, harness.now));
  const [append] = harness.drainEffects();
  assert.ok(append?.kind === "append" && append.reloadOnFailure);
  assert.equal(harness.offsets, "-? -");
  harness.completeAppend(null);
  assert.equal(harness.offsets, "5 -");
});

test("Group lets the later write of an offset win, whatever the order of the commits", () => {
  const laterWrites: Record<string, [(harness: Harness) => unknown, string]> = {
    "a plain commit": [(harness) => harness.write(null, { 0: 2 }), "2 1"],
    "a deletion": [(harness) => harness.run((id) => harness.group.deleteOffsets([T0], id)), "- 1"],
    "a transaction that commits first": [
      (harness) => [harness.write(B, { 0: 2 }), harness.complete(B, "commit")],
      "2 1",
    ],
    "a transaction that commits last": [(harness) => harness.write(B, { 0: 2 }), "2 1"],
    "a transaction that aborts": [(harness) => [harness.write(B, { 0: 2 }), harness.complete(B, "abort")], "1 1"],
  };
  for (const [name, [write, expected]] of Object.entries(laterWrites)) {
    const harness = new Harness();
    harness.write(A, { 0: 1, 1: 1 });
    harness.restart();
    write(harness);
    harness.restart();
    harness.complete(A, "commit");
    harness.complete(B, "commit");
    assert.equal(harness.offsets, expected, name);
  }
});

test("Group validates the member of a transactional commit, but accepts one during a rebalance or without a member", () => {
  const harness = new Harness();
  harness.join("m", { memberId: "", requiresKnownMemberId: false });
  harness.advance(harness.settings.groupInitialRebalanceDelayMs);
  harness.drainEffects();
  const member = { memberId: "m-1", instanceId: null, generation: 1 };
  assert.equal(harness.write(null, { 0: 1 }, member), "rebalance_in_progress");
  assert.equal(harness.write(A, { 0: 1 }, { ...member, generation: 0 }), "illegal_generation");
  assert.equal(harness.write(A, { 0: 1 }, { ...member, memberId: "other" }), "unknown_member");
  assert.equal(harness.offsets, "- -");
  assert.equal(harness.write(A, { 0: 1 }, member), null);
  assert.equal(harness.write(A, { 1: 1 }), null);
});

test("Group with pending offsets is not deleted, expired or leased, and drops those of a deleted topic", () => {
  const harness = new Harness();
  harness.write(null, { 1: 1 });
  harness.write(A, { 0: 1 });
  harness.advance(harness.settings.offsetsRetentionMinutes * 60_000);
  harness.group.expire(harness.now);
  assert.deepEqual(harness.drainEffects(), []);
  assert.equal(harness.run((id) => harness.group.delete(id, harness.now)), "group_not_empty");
  assert.equal(harness.group.validateLeaseRequest(), "coordinator_unavailable");
  harness.group.onTopicDeleted("t");
  harness.complete(A, "commit");
  harness.restart();
  assert.equal(harness.offsets, "- -");
});

test("Group rejects writes that would make a batch with pending offsets too large to append", () => {
  const harness = new Harness();
  const many = Object.fromEntries(Array.from({ length: 1_000 }, (_, partition) => [partition, 1]));
  assert.equal(harness.write(A, many, NO_MEMBER, "x".repeat(4_096)), "too_large");
  harness.write(A, { 0: 1 });
  assert.equal(harness.write(null, many, NO_MEMBER, "x".repeat(4_096)), "too_large");
  assert.equal(harness.offsets, "-? -");
});

test("GroupLeases.pin holds records beyond their expiry and across a restart, and a commit finishes them", () => {
  const harness = new Harness();
  const claim = harness.acquire("s1")!;
  assert.equal(harness.pin(A, claim, { offsets: [0] }, { upTo: 1 }), null);
  assert.deepEqual(harness.syncs, [true]);
  assert.equal(harness.pin(A, claim, { offsets: [0] }, { upTo: 1 }), null, "a repeated call succeeds");
  assert.deepEqual(harness.syncs, [true]);
  assert.equal(harness.change({ kind: "ack", claim, offsets: [0] }), "lease_fenced");
  harness.advance(100 * LEASE_MS);
  harness.restart();
  assert.deepEqual(harness.acquire("s2")?.offsets, [2]);
  assert.equal(harness.acquire("s3"), undefined);

  assert.equal(harness.complete(A, "commit", "coordinator_unavailable"), "coordinator_unavailable");
  assert.equal(harness.complete(A, "commit"), null);
  assert.equal(harness.syncs.at(-1), true);
  harness.restart();
  assert.equal(harness.offsets, "2 -");
  assert.deepEqual(harness.group.openTransactions, []);
});

test("GroupLeases.pin pins nothing unless the lease still holds every listed offset", () => {
  const harness = new Harness();
  const claim = harness.acquire("s1")!;
  harness.change({ kind: "ack", claim, offsets: [0] });
  for (const ack of [{ offsets: [0, 1] }, { upTo: 0 }, { upTo: 3 }, { offsets: [] }]) {
    assert.equal(harness.pin(A, claim, { offsets: [2] }, ack), 1, JSON.stringify(ack));
  }
  assert.equal(harness.pin(A, { ...claim, secret: "other" }, {}), 0);
  assert.deepEqual(harness.group.openTransactions, []);

  assert.equal(harness.pin(A, claim, {}), null);
  assert.equal(harness.pin(B, claim, {}), 0, "the lease is pinned");
  harness.complete(A, "commit");
  assert.equal(harness.change({ kind: "ack", claim }), "duplicate");
  assert.equal(harness.pin(B, claim, {}), 0, "the lease is finished");
});

test("GroupLeases returns the records of an aborted transaction to their worker", () => {
  const meanwhile: Record<string, (harness: Harness, claim: LeaseClaim) => unknown> = {
    "the worker keeps the rest": (harness, claim) => harness.pin(A, claim, { offsets: [1] }),
    "the whole lease is pinned": (harness, claim) => harness.pin(A, claim, {}),
    "the worker finishes the rest": (harness, claim) => {
      harness.pin(A, claim, { offsets: [1] });
      harness.change({ kind: "ack", claim });
    },
    "another transaction commits the rest": (harness, claim) => {
      harness.pin(A, claim, { offsets: [1] });
      harness.pin(B, claim, {});
    },
  };
  for (const [name, act] of Object.entries(meanwhile)) {
    const harness = new Harness();
    const claim = harness.acquire("s1")!;
    act(harness, claim);
    harness.complete(A, "abort");
    harness.complete(B, "commit");
    harness.restart();
    assert.equal(harness.change({ kind: "nack", claim, offsets: [1], delayMs: 0 }), "ok", name);
    const { offsets, attempt } = harness.acquire("s2")!;
    assert.deepEqual({ offsets, attempt }, { offsets: [1], attempt: 2 }, name);
  }
});

test("GroupLeases redelivers the records of an aborted transaction if their worker has been fenced", () => {
  const harness = new Harness();
  const claim = harness.acquire("s1")!;
  harness.pin(A, claim, { offsets: [0] });
  harness.change({ kind: "nack", claim, delayMs: 10 * LEASE_MS });
  harness.complete(A, "abort");
  assert.equal(harness.pin(B, claim, { offsets: [0] }), 0);
  harness.advance(LEASE_MS);
  assert.deepEqual(harness.acquire("s2")?.offsets, [0]);
});

/** A coordinator of one group, for `GroupTransactions`. */
function coordinatorOf(harness: Harness): GroupCoordinator {
  const completeTransaction = (_: string, ref: TxnRef, outcome: TxnOutcome) => done(harness.complete(ref, outcome));
  return { of: () => ({ completeTransaction }), groups: () => [harness.group] } as unknown as GroupCoordinator;
}

test("GroupTransactions verifies again if the transaction completes while its verification is in flight", async () => {
  const delayed = Promise.withResolvers<TxnRef>();
  let calls = 0;
  const transactions = new GroupTransactions(coordinatorOf(new Harness()), {
    verify: () => calls++ === 0 ? delayed.promise : Promise.reject(new SentinelError("producer_fenced", "Aborted")),
    isActive: () => assert.fail(),
  });
  const result = transactions.whenVerified("g", { ...A, adds: false }, () => assert.fail("would stay pending forever"));
  await transactions.complete("g", A, "abort");
  delayed.resolve(A);
  assert.equal(await result, "producer_fenced");
});

test("GroupTransactions.sweep aborts only the transactions that their coordinator has forgotten", async () => {
  const harness = new Harness();
  harness.write(A, { 0: 1 });
  harness.write(B, { 1: 1 });
  const client = { verify: () => assert.fail(), isActive: (ref: TxnRef) => Promise.resolve(ref === B) };
  await new GroupTransactions(coordinatorOf(harness), client).sweep();
  assert.equal(harness.offsets, "- -?");
});
