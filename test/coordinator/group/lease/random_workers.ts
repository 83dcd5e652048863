/** Workers that do at random what functions do, right and wrong, while the broker crashes; and what they may be told. */
import assert from "node:assert/strict";
import type { LeaseMode, LeaseTerms } from "../../../../src/coordinator/group/lease/types.ts";
import { SeededRandom } from "../../../seeded_random.ts";
import { LeaseDriver, PLACE, type ToldLease } from "./lease_harness.ts";

const LEASE_MS = 10_000;

interface Held extends ToldLease {
  readonly untilMs: number;
  /** What the worker has not spoken of. */
  left: readonly number[];
  /** A change is on its way: what it will come to is not known. */
  isAsking: boolean;
}

export class RandomWorkers {
  readonly #driver = new LeaseDriver();
  readonly #random: SeededRandom;
  readonly #terms: LeaseTerms;
  #held: Held[] = [];
  /** Leases that ended: nobody may acknowledge with them. */
  readonly #ended: ToldLease[] = [];
  /** Generations whose worker has acknowledged all that was left, in time: it may say so again. */
  readonly #finished = new Set<number>();
  readonly #acknowledged = new Set<number>();
  readonly #told = new Set<number>();
  readonly #generations = new Set<number>();
  #position = 0;
  readonly seen = { taken: 0, again: 0, acknowledged: 0, fenced: 0, refused: 0, restarts: 0, dead: 0 };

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
    this.seen.dead += this.#driver.dead.length;
  }

  #step(): void {
    const choice = this.#random.below(100);
    if (choice < 15) this.#driver.end += this.#random.below(5);
    else if (choice < 40) this.#take(this.#random.below(8) + 1);
    else if (choice < 65) this.#change();
    else if (choice < 70) this.#zombie();
    else if (choice < 80) this.#driver.groups.advance(this.#random.below(LEASE_MS / 2));
    else if (choice < 96) this.#settle(null);
    else if (choice < 98) this.#settle("coordinator_unavailable");
    else this.#restart();
  }

  #take(recordsMax: number): void {
    const untilMs = this.#driver.groups.nowMs + LEASE_MS;
    this.#driver.take(this.#terms, recordsMax, (leases) => {
      if (typeof leases === "string") return;
      for (const lease of leases) this.#hold({ ...lease, untilMs, left: lease.offsets, isAsking: false });
    });
    this.#transferLeadership();
  }

  /** Nobody else has these records now, they are not done, and no two leases have one generation. */
  #hold(lease: Held): void {
    const { generation } = lease.claim;
    assert.ok(!this.#generations.has(generation), `generation ${generation} was given out twice`);
    this.#generations.add(generation);
    this.#endLate();
    for (const other of this.#held) {
      const isShared = other.left.some((offset) => lease.offsets.includes(offset));
      assert.ok(!isShared, `leases ${generation} and ${other.claim.generation} have the same record`);
      if (this.#terms.mode === "ordered" && other.left.length > 0) {
        assert.fail(`leases ${generation} and ${other.claim.generation} are both in order`);
      }
    }
    for (const offset of lease.offsets) {
      assert.ok(!this.#acknowledged.has(offset), `record ${offset} comes again after its acknowledgement`);
      this.#told.add(offset);
    }
    this.seen.taken += 1;
    if (lease.attempt > 1) this.seen.again += 1;
    if (lease.untilMs > this.#driver.groups.nowMs) this.#held.push(lease);
    else this.#ended.push(lease);
  }

  #change(): void {
    this.#endLate();
    const idle = this.#held.filter(({ isAsking, left }) => !isAsking && left.length > 0);
    if (idle.length === 0) return;
    const held = this.#random.pick(idle);
    const { claim, left } = held;
    const isAck = this.#random.below(4) > 0;
    const isAll = this.#random.below(2) === 0;
    const offsets = isAll ? left : left.filter(() => this.#random.below(2) === 0);
    if (offsets.length === 0) return;
    const named = isAll ? undefined : offsets;
    if (isAck && offsets.length === left.length) this.#finished.add(claim.generation);
    held.isAsking = true;
    const change = isAck
      ? { kind: "ack" as const, claim, offsets: named }
      : { kind: "nack" as const, claim, offsets: named, delayMs: this.#random.below(3) * 1_000, isDead: false };
    // What is given back may be somebody else's before the worker hears that it was taken.
    if (!isAck) held.left = left.filter((offset) => !offsets.includes(offset));
    this.#driver.change(change, ({ error }) => {
      held.isAsking = false;
      if (error !== null) {
        assert.equal(error, "coordinator_unavailable", "a live lease is not refused");
        // The change may count or not: the worker lets the lease end.
        held.left = [];
        return;
      }
      if (isAck) { for (const offset of offsets) this.#acknowledged.add(offset); }
      held.left = held.left.filter((offset) => !offsets.includes(offset));
      this.seen.acknowledged += 1;
    });
    this.#transferLeadership();
  }

  /** Someone whose lease has ended, or who makes one up. */
  #zombie(): void {
    if (this.#ended.length === 0) return;
    const { claim } = this.#random.pick(this.#ended);
    const isMadeUp = this.#random.below(2) === 0 || this.#finished.has(claim.generation);
    const shown = isMadeUp ? { ...claim, generation: claim.generation + 1 } : claim;
    this.#driver.change({ kind: "ack", claim: shown }, ({ error }) => {
      assert.notEqual(error, null, `an old claim on lease ${claim.generation} was taken`);
      this.seen.fenced += 1;
    });
    this.#transferLeadership();
  }

  #endLate(): void {
    const { nowMs } = this.#driver.groups;
    for (const held of this.#held) if (held.untilMs <= nowMs) this.#ended.push(held);
    this.#held = this.#held.filter(({ untilMs }) => untilMs > nowMs);
  }

  #settle(failure: "coordinator_unavailable" | null): void {
    if (this.#driver.groups.pending.size === 0) return;
    if (failure !== null) this.seen.refused += 1;
    this.#driver.groups.settle(failure);
    this.#transferLeadership();
  }

  /** Who was told of a lease still has it. Who waited for an answer does not know, and gives up. */
  #restart(): void {
    this.#driver.restart(this.#random.below(this.#driver.groups.pending.size + 1));
    for (const held of this.#held.filter(({ isAsking }) => isAsking)) held.left = [];
    this.#held = this.#held.filter(({ isAsking }) => !isAsking);
    this.seen.restarts += 1;
  }

  #transferLeadership(): void {
    while (this.#driver.groups.take().length > 0);
  }

  /** The committed position never goes back, and passes nothing that is not done. */
  #check(): void {
    const { group } = this.#driver.groups;
    const position = group.offsets.get(PLACE.topic, PLACE.partition)?.offset ?? 0;
    assert.ok(position >= this.#position, `the position went from ${this.#position} back to ${position}`);
    for (let offset = this.#position; offset < position; offset++) {
      assert.ok(this.#wasGiven(offset), `the position ${position} passed record ${offset}, which nobody was given`);
    }
    this.#position = position;
  }

  /** Each attempt counts, also one whose answer a crash has taken: a record may be dead before a worker sees it. */
  #wasGiven(offset: number): boolean {
    return this.#told.has(offset) || this.#driver.dead.includes(offset);
  }

  /** When nothing goes wrong any more, every record is done. */
  #finish(): void {
    for (let round = 0; round < 10_000 && this.#position < this.#driver.end; round++) {
      this.#driver.groups.advance(LEASE_MS);
      this.#endLate();
      this.#take(100);
      this.#settleAll();
      for (const held of this.#held) {
        this.#driver.change({ kind: "ack", claim: held.claim }, ({ error }) => assert.equal(error, null));
        this.#transferLeadership();
        this.#settleAll();
        for (const offset of held.left) this.#acknowledged.add(offset);
        held.left = [];
      }
      this.#check();
    }
    assert.equal(this.#position, this.#driver.end, "some record was never done");
    for (let offset = 0; offset < this.#driver.end; offset++) {
      assert.ok(this.#wasGiven(offset), `record ${offset} was never given out`);
    }
  }

  #settleAll(): void {
    while (this.#driver.groups.pending.size > 0) this.#settle(null);
  }
}
