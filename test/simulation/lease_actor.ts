/** A function that takes records by lease: it works, acknowledges, gives back, comes too late, or is never heard of again. */
import type { SimulatedRandom } from "../../adapters/simulation/random.ts";
import { SentinelError } from "../../src/base/errors.ts";
import { type LeaseChange, type LeaseMode, parseLeaseToken } from "../../src/coordinator/group/lease/types.ts";
import type { AcquiredLease } from "../../src/coordinator/group/lease/leases_api.ts";
import type { Broker } from "../../src/broker/broker.ts";
import { GONE, unlessGone } from "./broker_actions.ts";
import { LEASE_GROUP, LEASE_TOPIC } from "./lease_model.ts";
import { noteRefusal } from "./outcomes.ts";
import type { World } from "./world.ts";

const VALUE = new TextEncoder().encode("work");

export class LeaseActor {
  readonly #world: World;
  readonly #name: string;
  readonly #mode: LeaseMode;

  constructor(world: World, index: number) {
    this.#world = world;
    this.#name = `worker${index}`;
    // All workers of a group use one mode.
    this.#mode = world.random.stream("lease mode").pick(["ordered", "share"]);
  }

  async run(): Promise<void> {
    const world = this.#world;
    for (let turn = 0; !world.isEnding; turn++) {
      const random = world.random.stream(`${this.#name} ${turn}`);
      await world.sleep(random.skewed(200, 2_000) + 1);
      if (world.isEnding || !world.decides(`${this.#name} ${turn}`, "lease")) continue;
      if (random.chance(1, 3)) await this.#produce(random.between(1, 5));
      else await this.#work(random);
    }
  }

  /** Alone, when nothing is wrong any more: how many records one more call gave, or are left after it. */
  async finish(): Promise<number> {
    const leases = await this.#take({ recordsMax: 100, waitMs: 1_000, leaseMs: 5_000 });
    for (const lease of leases) await this.#acknowledge(lease);
    return leases.length + this.#world.leases.left;
  }

  // -- Inside -------------------------------------------------------------------------------------------------------

  async #produce(count: number): Promise<void> {
    const { epoch } = this.#world.leases;
    await this.#ask(async (broker) => {
      if (broker.describeTopic(LEASE_TOPIC) === null) await broker.createTopic(LEASE_TOPIC, { partitions: 1 });
      const records = Array.from({ length: count }, () => ({ record: { key: null, value: VALUE, headers: [] } }));
      for (const outcome of await broker.produceRecords(LEASE_TOPIC, records, { acks: "all" })) {
        if (!outcome.ok) throw outcome.error;
        for (let at = 0; at < outcome.ack.count; at++) this.#world.leases.store(outcome.ack.first + at, epoch);
      }
    });
  }

  async #work(random: SimulatedRandom): Promise<void> {
    const world = this.#world;
    const { probes } = world;
    const leaseMs = random.pick([100, 1_000, 5_000]);
    const request = { recordsMax: random.between(1, 10), waitMs: random.pick([0, 0, 500]), leaseMs };
    for (const lease of await this.#take(request)) {
      probes.sometimes("a lease was given out again", lease.attempt > 1);
      // Sometimes longer than the lease.
      await world.sleep(random.skewed(200, 2_000) + 1);
      if (random.chance(1, 8)) continue;
      if (random.chance(1, 6)) {
        const claim = parseLeaseToken(lease.token);
        await this.#change({ kind: "nack", claim, delayMs: random.pick([0, 300]), isDead: false });
      } else if (!await this.#acknowledge(lease)) probes.sometimes("a late acknowledgement was refused");
    }
  }

  async #take(
    bounds: { readonly recordsMax: number; readonly waitMs: number; readonly leaseMs: number },
  ): Promise<readonly AcquiredLease[]> {
    const world = this.#world;
    const { epoch } = world.leases;
    const request = { topics: [LEASE_TOPIC], mode: this.#mode, bytesMax: 100_000, attemptsMax: null, ...bounds };
    const taken = await this.#ask((broker) => broker.groups.leases.take(LEASE_GROUP, request).result) ?? [];
    for (const { token, records } of taken) {
      const { generation } = parseLeaseToken(token)!;
      world.check(() => world.leases.tell(generation, records.map(({ offset }) => offset), epoch));
    }
    return taken;
  }

  async #acknowledge({ token, records }: AcquiredLease): Promise<boolean> {
    const world = this.#world;
    const { epoch } = world.leases;
    const claim = parseLeaseToken(token)!;
    const offsets = records.map(({ offset }) => offset);
    world.leases.work(offsets, epoch);
    if (!await this.#change({ kind: "ack", claim })) return false;
    world.probes.sometimes("a worker acknowledged records");
    world.check(() => world.leases.acknowledge(claim.generation, offsets, epoch));
    return true;
  }

  /** Whether the worker still had the lease, as far as it was told. */
  async #change(change: LeaseChange): Promise<boolean> {
    const outcomes = await this.#ask((broker) => broker.groups.leases.change(LEASE_GROUP, [change]));
    return outcomes?.[0]?.error === null;
  }

  /** Null when the broker is away, dies under the request, or refuses it as requests may be refused. */
  async #ask<Result>(request: (broker: Broker) => Promise<Result>): Promise<Result | null> {
    const { running } = this.#world.node;
    if (running === null) return null;
    try {
      const answer = await unlessGone(request(running.broker), running.process.disk.halted);
      return answer === GONE ? null : answer;
    } catch (thrown) {
      if (!(thrown instanceof SentinelError)) throw thrown;
      noteRefusal(this.#world, thrown);
      return null;
    }
  }
}
