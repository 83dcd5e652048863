/** Workers that acquire leases during coordinator failovers. A model checks every response. */
import { SentinelError } from "../../../../src/base/errors.ts";
import type { Broker } from "../../../../src/broker/broker.ts";
import { type LeaseChange, type LeaseMode, parseLeaseToken } from "../../../../src/coordinator/group/lease/types.ts";
import type { AcquiredLease } from "../../../../src/coordinator/group/lease/leases_api.ts";
import { LEASE_GROUP, LEASE_TOPIC, LeaseModel } from "../../../simulation/lease_model.ts";
import { produce } from "../../../broker/broker_fixture.ts";
import type { MembersEnvironment } from "../failover_members.ts";

export interface WorkersEnvironment extends MembersEnvironment {
  /** The node that a producer currently believes leads the topic's only partition. */
  leader(): Broker;
  /** Whether a call is allowed to fail with this error, which leaves its outcome unknown. */
  isExpected(error: SentinelError): boolean;
}

/** The workers of one group. */
export class FailoverWorkers {
  readonly #env: WorkersEnvironment;
  readonly #mode: LeaseMode;
  readonly #leaseMs: number;
  readonly #model = new LeaseModel();
  readonly seen = { acknowledged: 0, rejected: 0, redelivered: 0 };

  constructor(env: WorkersEnvironment, mode: LeaseMode, leaseMs: number) {
    this.#env = env;
    this.#mode = mode;
    this.#leaseMs = leaseMs;
  }

  get remaining(): number {
    return this.#model.remaining;
  }

  async produce(): Promise<void> {
    while (!this.#env.isOver) {
      await this.#env.pause(20);
      const offset = await this.#tolerateFailover(produce(this.#env.leader(), LEASE_TOPIC, "work"));
      if (offset !== null) this.#model.store(offset, 0);
    }
  }

  async work(): Promise<void> {
    const { random } = this.#env;
    while (!this.#env.isOver) {
      await this.#env.pause(6);
      for (const lease of await this.acquire(random.below(2) * 2 * this.#leaseMs)) {
        await this.#env.pause(12);
        if (random.below(8) === 0) continue;
        const claim = parseLeaseToken(lease.token);
        if (random.below(6) === 0) await this.#change({ kind: "nack", claim, delayMs: 100, isDead: false });
        else await this.acknowledge(lease);
      }
    }
  }

  async acquire(waitMs: number): Promise<readonly AcquiredLease[]> {
    const { leases } = this.#env.coordinator().groups;
    const terms = { mode: this.#mode, leaseMs: this.#leaseMs, attemptsMax: null, recordsMax: 5, bytesMax: 100_000 };
    const acquired = await this.#tolerateFailover(
      leases.acquire(LEASE_GROUP, { topics: [LEASE_TOPIC], ...terms, waitMs }).result,
    );
    for (const { token, records, attempt } of acquired ?? []) {
      this.#model.onGranted(parseLeaseToken(token)!.generation, records.map(({ offset }) => offset), 0);
      if (attempt > 1) this.seen.redelivered += 1;
    }
    return acquired ?? [];
  }

  async acknowledge({ token, records }: AcquiredLease): Promise<void> {
    const claim = parseLeaseToken(token)!;
    const offsets = records.map(({ offset }) => offset);
    this.#model.onAckSent(offsets, 0);
    if (!await this.#change({ kind: "ack", claim })) return;
    this.#model.acknowledge(claim.generation, offsets, 0);
    this.seen.acknowledged += 1;
  }

  async #change(change: LeaseChange): Promise<boolean> {
    const changing = this.#env.coordinator().groups.leases.change(LEASE_GROUP, [change]);
    return (await this.#tolerateFailover(changing))?.[0]?.error === null;
  }

  /** Returns null if the call fails because of a failover. */
  async #tolerateFailover<Result>(work: Promise<Result>): Promise<Result | null> {
    try {
      return await work;
    } catch (thrown) {
      if (!(thrown instanceof SentinelError) || !this.#env.isExpected(thrown)) throw thrown;
      this.seen.rejected += 1;
      return null;
    }
  }
}
