/**
 * Workers that send random valid and invalid lease requests while the broker crashes. A model checks every response.
 */
import assert from "node:assert/strict";
import type { LeaseMode, LeaseTerms } from "../../../../src/coordinator/group/lease/types.ts";
import { SeededRandom } from "../../../seeded_random.ts";
import { LeaseHarness, PARTITION, type WorkerLease } from "./lease_harness.ts";

const LEASE_MS = 10_000;

interface Held extends WorkerLease {
  readonly untilMs: number;
  /** The offsets that the worker has neither acknowledged nor released. */
  remaining: readonly number[];
  /** A change is in flight, so its outcome is unknown. */
  isInFlight: boolean;
}

export class RandomWorkers {
  readonly #harness = new LeaseHarness();
  readonly #random: SeededRandom;
  readonly #terms: LeaseTerms;
  #held: Held[] = [];
  /** Expired leases. Their acknowledgements must be rejected once any of their records has been leased again. */
  readonly #expired: Held[] = [];
  /** The newest generation in which each record was delivered. */
  readonly #newest = new Map<number, number>();
  readonly #acknowledged = new Set<number>();
  readonly #delivered = new Set<number>();
  readonly #generations = new Set<number>();
  #committedOffset = 0;
  readonly seen = {
    acquired: 0,
    redelivered: 0,
    acknowledged: 0,
    fenced: 0,
    late: 0,
    failedAppends: 0,
    restarts: 0,
    dead: 0,
  };

  constructor(seed: number, mode: LeaseMode) {
    this.#random = new SeededRandom(seed);
    this.#terms = { mode, leaseMs: LEASE_MS, attemptsMax: seed % 2 === 0 ? 3 : null };
  }

  run(steps: number): void {
    for (let step = 0; step < steps; step++) {
      this.#step();
      this.#check();
    }
    this.#finish();
    this.seen.dead += this.#harness.dead.length;
  }

  #step(): void {
    const choice = this.#random.below(100);
    if (choice < 15) this.#harness.end += this.#random.below(5);
    else if (choice < 40) this.#acquire(this.#random.below(8) + 1);
    else if (choice < 65) this.#change();
    else if (choice < 70) this.#zombie();
    else if (choice < 80) this.#harness.groups.advance(this.#random.below(LEASE_MS / 2));
    else if (choice < 96) this.#settle(null);
    else if (choice < 98) this.#settle("coordinator_unavailable");
    else this.#restart();
  }

  #acquire(recordsMax: number): void {
    const untilMs = this.#harness.groups.nowMs + LEASE_MS;
    this.#harness.acquire(this.#terms, recordsMax, (leases) => {
      if (typeof leases === "string") return;
      for (const lease of leases) this.#hold({ ...lease, untilMs, remaining: lease.offsets, isInFlight: false });
    });
    this.#drainEffects();
  }

  /** Checks that the generation is unique, and that the records are neither held by another worker nor acknowledged. */
  #hold(lease: Held): void {
    const { generation } = lease.claim;
    assert.ok(!this.#generations.has(generation), `generation ${generation} was granted twice`);
    this.#generations.add(generation);
    this.#expireLeases();
    for (const other of this.#held) {
      const isShared = other.remaining.some((offset) => lease.offsets.includes(offset));
      assert.ok(!isShared, `leases ${generation} and ${other.claim.generation} have the same record`);
      if (this.#terms.mode === "ordered" && other.remaining.length > 0) {
        assert.fail(`leases ${generation} and ${other.claim.generation} are both active in ordered mode`);
      }
    }
    for (const offset of lease.offsets) {
      assert.ok(!this.#acknowledged.has(offset), `record ${offset} was redelivered after its acknowledgement`);
      this.#delivered.add(offset);
      this.#newest.set(offset, generation);
    }
    this.seen.acquired += 1;
    if (lease.attempt > 1) this.seen.redelivered += 1;
    if (lease.untilMs > this.#harness.groups.nowMs) this.#held.push(lease);
    else this.#expired.push(lease);
  }

  #change(): void {
    this.#expireLeases();
    const idle = this.#held.filter(({ isInFlight, remaining }) => !isInFlight && remaining.length > 0);
    if (idle.length === 0) return;
    const held = this.#random.pick(idle);
    const { claim, remaining } = held;
    const isAck = this.#random.below(4) > 0;
    const isAll = this.#random.below(2) === 0;
    const offsets = isAll ? remaining : remaining.filter(() => this.#random.below(2) === 0);
    if (offsets.length === 0) return;
    const named = isAll ? undefined : offsets;
    held.isInFlight = true;
    const change = isAck
      ? { kind: "ack" as const, claim, offsets: named }
      : { kind: "nack" as const, claim, offsets: named, delayMs: this.#random.below(3) * 1_000, isDead: false };
    // Released records can be leased to another worker before this one receives its response.
    if (!isAck) held.remaining = remaining.filter((offset) => !offsets.includes(offset));
    this.#harness.change(change, ({ error }) => {
      held.isInFlight = false;
      if (error !== null) {
        assert.equal(error, "coordinator_unavailable", "a change to an active lease was rejected");
        // The outcome is unknown, so the worker lets the lease expire.
        held.remaining = [];
        return;
      }
      if (isAck) { for (const offset of offsets) this.#acknowledged.add(offset); }
      held.remaining = held.remaining.filter((offset) => !offsets.includes(offset));
      this.seen.acknowledged += 1;
    });
    this.#drainEffects();
  }

  /** Acknowledges with an expired or forged lease. */
  #zombie(): void {
    // Sometimes a worker is just too late, so that its records have not been leased again.
    if (this.#random.below(3) === 0) this.#harness.groups.advance(LEASE_MS);
    this.#expireLeases();
    if (this.#expired.length === 0) return;
    const lease = this.#random.pick(this.#random.below(2) === 0 ? this.#expired : this.#expired.slice(-2));
    const { claim } = lease;
    const isForged = this.#random.below(3) === 0;
    const presented = isForged ? { ...claim, generation: claim.generation + 1 } : claim;
    this.#harness.change({ kind: "ack", claim: presented }, ({ error, isDuplicate }) => {
      if (error !== null) return void (this.seen.fenced += 1);
      assert.ok(!isForged, `a forged claim on lease ${claim.generation} was accepted`);
      for (const offset of lease.remaining) {
        const isTaken = this.#newest.get(offset) !== claim.generation || this.#harness.dead.includes(offset);
        assert.ok(!isTaken, `a stale claim on lease ${claim.generation} was accepted`);
        this.#acknowledged.add(offset);
      }
      if (isDuplicate !== true) this.seen.late += 1;
    });
    this.#drainEffects();
  }

  #expireLeases(): void {
    const { nowMs } = this.#harness.groups;
    for (const held of this.#held) if (held.untilMs <= nowMs) this.#expired.push(held);
    this.#held = this.#held.filter(({ untilMs }) => untilMs > nowMs);
  }

  #settle(failure: "coordinator_unavailable" | null): void {
    if (this.#harness.groups.pending.size === 0) return;
    if (failure !== null) this.seen.failedAppends += 1;
    this.#harness.groups.completeAppend(failure);
    this.#drainEffects();
  }

  /** Granted leases survive the crash. A worker that was waiting for a response abandons its lease. */
  #restart(): void {
    this.#harness.restart(this.#random.below(this.#harness.groups.pending.size + 1));
    for (const held of this.#held.filter(({ isInFlight }) => isInFlight)) held.remaining = [];
    this.#held = this.#held.filter(({ isInFlight }) => !isInFlight);
    this.seen.restarts += 1;
  }

  #drainEffects(): void {
    while (this.#harness.groups.drainEffects().length > 0);
  }

  /** Checks that the committed offset never decreases and never skips an undelivered record. */
  #check(): void {
    const { group } = this.#harness.groups;
    const committed = group.offsets.get(PARTITION.topic, PARTITION.partition)?.offset ?? 0;
    assert.ok(
      committed >= this.#committedOffset,
      `the committed offset went back from ${this.#committedOffset} to ${committed}`,
    );
    for (let offset = this.#committedOffset; offset < committed; offset++) {
      assert.ok(this.#wasDelivered(offset), `committed offset ${committed} skipped undelivered record ${offset}`);
    }
    this.#committedOffset = committed;
  }

  /**
   * An attempt counts even if a crash loses its response, so a record can be dead-lettered before any worker sees it.
   */
  #wasDelivered(offset: number): boolean {
    return this.#delivered.has(offset) || this.#harness.dead.includes(offset);
  }

  /** Checks that every record is processed once the faults stop. */
  #finish(): void {
    for (let round = 0; round < 10_000 && this.#committedOffset < this.#harness.end; round++) {
      this.#harness.groups.advance(LEASE_MS);
      this.#expireLeases();
      this.#acquire(100);
      this.#settleAll();
      for (const held of this.#held) {
        this.#harness.change({ kind: "ack", claim: held.claim }, ({ error }) => assert.equal(error, null));
        this.#drainEffects();
        this.#settleAll();
        for (const offset of held.remaining) this.#acknowledged.add(offset);
        held.remaining = [];
      }
      this.#check();
    }
    assert.equal(this.#committedOffset, this.#harness.end, "a record was never processed");
    for (let offset = 0; offset < this.#harness.end; offset++) {
      assert.ok(this.#wasDelivered(offset), `record ${offset} was never delivered`);
    }
  }

  #settleAll(): void {
    while (this.#harness.groups.pending.size > 0) this.#settle(null);
  }
}
