/** Workers that take records by lease while their group's coordinator moves, and a model of what they may be told. */
import { SentinelError } from "../../../../src/base/errors.ts";
import type { Broker } from "../../../../src/broker/broker.ts";
import { type LeaseChange, type LeaseMode, parseLeaseToken } from "../../../../src/coordinator/group/lease/types.ts";
import type { AcquiredLease } from "../../../../src/coordinator/group/lease/leases_api.ts";
import { LEASE_GROUP, LEASE_TOPIC, LeaseModel } from "../../../simulation/lease_model.ts";
import { produce } from "../../../broker/broker_fixture.ts";
import type { MembersWorld } from "../failover_members.ts";

export interface WorkersWorld extends MembersWorld {
  /** Whom a producer holds for the leader of the topic's only partition. */
  leader(): Broker;
  /** Whether a call may fail so: then nobody knows whether it was done. */
  isExpected(error: SentinelError): boolean;
}

/** Workers of one group, and a model of what they may be told. */
export class MovingWorkers {
  readonly #world: WorkersWorld;
  readonly #mode: LeaseMode;
  readonly #leaseMs: number;
  readonly #model = new LeaseModel();
  readonly seen = { acknowledged: 0, refused: 0, again: 0 };

  constructor(world: WorkersWorld, mode: LeaseMode, leaseMs: number) {
    this.#world = world;
    this.#mode = mode;
    this.#leaseMs = leaseMs;
  }

  get left(): number {
    return this.#model.left;
  }

  async produce(): Promise<void> {
    while (!this.#world.isOver) {
      await this.#world.pause(20);
      const offset = await this.#unlessMoved(produce(this.#world.leader(), LEASE_TOPIC, "work"));
      if (offset !== null) this.#model.store(offset, 0);
    }
  }

  async work(): Promise<void> {
    const { random } = this.#world;
    while (!this.#world.isOver) {
      await this.#world.pause(6);
      for (const lease of await this.take(random.below(2) * 2 * this.#leaseMs)) {
        await this.#world.pause(12);
        if (random.below(8) === 0) continue;
        const claim = parseLeaseToken(lease.token);
        if (random.below(6) === 0) await this.#change({ kind: "nack", claim, delayMs: 100, isDead: false });
        else await this.acknowledge(lease);
      }
    }
  }

  async take(waitMs: number): Promise<readonly AcquiredLease[]> {
    const { leases } = this.#world.coordinator().groups;
    const terms = { mode: this.#mode, leaseMs: this.#leaseMs, attemptsMax: null, recordsMax: 5, bytesMax: 100_000 };
    const taken = await this.#unlessMoved(leases.take(LEASE_GROUP, { topics: [LEASE_TOPIC], ...terms, waitMs }).result);
    for (const { token, records, attempt } of taken ?? []) {
      this.#model.tell(parseLeaseToken(token)!.generation, records.map(({ offset }) => offset), 0);
      if (attempt > 1) this.seen.again += 1;
    }
    return taken ?? [];
  }

  async acknowledge({ token, records }: AcquiredLease): Promise<void> {
    const claim = parseLeaseToken(token)!;
    const offsets = records.map(({ offset }) => offset);
    this.#model.work(offsets, 0);
    if (!await this.#change({ kind: "ack", claim })) return;
    this.#model.acknowledge(claim.generation, offsets, 0);
    this.seen.acknowledged += 1;
  }

  async #change(change: LeaseChange): Promise<boolean> {
    const changing = this.#world.coordinator().groups.leases.change(LEASE_GROUP, [change]);
    return (await this.#unlessMoved(changing))?.[0]?.error === null;
  }

  /** Null when who was asked leads no longer. */
  async #unlessMoved<Result>(work: Promise<Result>): Promise<Result | null> {
    try {
      return await work;
    } catch (thrown) {
      if (!(thrown instanceof SentinelError) || !this.#world.isExpected(thrown)) throw thrown;
      this.seen.refused += 1;
      return null;
    }
  }
}
