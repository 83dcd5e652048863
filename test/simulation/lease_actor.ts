/**
 * A simulated lease worker. It acquires records and then acknowledges them, releases them, responds too late or
 * disappears.
 */
import type { SimulatedRandom } from "../../adapters/simulation/random.ts";
import { SentinelError } from "../../src/base/errors.ts";
import { type LeaseChange, parseLeaseToken } from "../../src/coordinator/group/lease/types.ts";
import type { AcquiredLease } from "../../src/coordinator/group/lease/leases_api.ts";
import { type Ordering, QUEUE_DEFAULTS } from "../../src/coordinator/group/lease/queue_settings.ts";
import type { Broker } from "../../src/broker/broker.ts";
import { HALTED, unlessHalted } from "./broker_actions.ts";
import { LEASE_GROUP, LEASE_TOPIC } from "./lease_model.ts";
import { recordError } from "./outcomes.ts";
import type { World } from "./world.ts";

const VALUE = new TextEncoder().encode("work");
const BACKOFF = { initialMs: 50, maxMs: 400 };

export class LeaseActor {
  readonly #world: World;
  readonly #name: string;
  readonly #ordering: Ordering;

  constructor(world: World, index: number) {
    this.#world = world;
    this.#name = `worker${index}`;
    // All workers of a group must store the same settings.
    this.#ordering = world.random.stream("lease mode").pick(["partition", "none", "key"]);
  }

  async run(): Promise<void> {
    const world = this.#world;
    for (let step = 0; !world.isEnding; step++) {
      const random = world.random.stream(`${this.#name} ${step}`);
      await world.sleep(random.skewed(200, 2_000) + 1);
      if (world.isEnding || !world.decides(`${this.#name} ${step}`, "lease")) continue;
      if (random.chance(1, 3)) await this.#produce(random.between(1, 5));
      else await this.#work(random);
    }
  }

  /**
   * Runs one round as the only worker after all faults are healed. Returns the number of acquired leases plus
   * unprocessed records, which is 0 when all work is done.
   */
  async finish(): Promise<number> {
    const leases = await this.#acquire({ recordsMax: 100, waitMs: 1_000, leaseMs: 5_000 });
    for (const lease of leases) await this.#acknowledge(lease);
    return leases.length + this.#world.leases.remaining;
  }

  async #produce(count: number): Promise<void> {
    const { epoch } = this.#world.leases;
    await this.#request(async (broker) => {
      if (broker.describeTopic(LEASE_TOPIC) === null) await broker.createTopic(LEASE_TOPIC, { partitions: 1 });
      const records = Array.from(
        { length: count },
        (_, at) => ({ record: { key: at === 0 ? null : Uint8Array.of(at), value: VALUE, headers: [] } }),
      );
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
    for (const lease of await this.#acquire(request)) {
      probes.sometimes("a lease was redelivered", lease.attempt > 1);
      // The work sometimes outlasts the lease.
      await world.sleep(random.skewed(200, 2_000) + 1);
      if (random.chance(1, 8)) continue;
      if (random.chance(1, 6)) {
        const claim = parseLeaseToken(lease.token);
        const delayMs = random.pick([0, 300, undefined]);
        await this.#change(random.chance(1, 4) ? { kind: "release", claim } : { kind: "nack", claim, delayMs });
      } else if (!await this.#acknowledge(lease)) probes.sometimes("a late acknowledgement was rejected");
    }
  }

  async #acquire(
    limits: { readonly recordsMax: number; readonly waitMs: number; readonly leaseMs: number },
  ): Promise<readonly AcquiredLease[]> {
    const world = this.#world;
    const { epoch } = world.leases;
    const request = { topics: [LEASE_TOPIC], bytesMax: 100_000, ...limits };
    const acquired = await this.#request(async ({ groups: { leases, queues } }) => {
      // A crash can lose the settings if the durability is below fsync.
      if ((await queues.status(LEASE_GROUP))?.settings == null) {
        const settings = { topics: [LEASE_TOPIC], ordering: this.#ordering, maxAttempts: null, backoff: BACKOFF };
        await queues.configure(LEASE_GROUP, { ...QUEUE_DEFAULTS, ...settings });
      }
      return await leases.acquire(LEASE_GROUP, request).result;
    }) ?? [];
    for (const { token, records } of acquired) {
      const { generation } = parseLeaseToken(token)!;
      world.check(() => world.leases.onGranted(generation, records.map(({ offset }) => offset), epoch));
    }
    return acquired;
  }

  async #acknowledge({ token, records }: AcquiredLease): Promise<boolean> {
    const world = this.#world;
    const { epoch } = world.leases;
    const claim = parseLeaseToken(token)!;
    const offsets = records.map(({ offset }) => offset);
    world.leases.onAckSent(offsets, epoch);
    if (!await this.#change({ kind: "ack", claim })) return false;
    world.probes.sometimes("a worker acknowledged records");
    world.check(() => world.leases.acknowledge(claim.generation, offsets, epoch));
    return true;
  }

  /** Returns whether the broker accepted the change, which means that the worker was not fenced. */
  async #change(change: LeaseChange): Promise<boolean> {
    const outcomes = await this.#request((broker) => broker.groups.leases.change(LEASE_GROUP, [change]));
    return outcomes?.[0]?.error === null;
  }

  /** Calls the broker. Returns null if the broker is down, dies during the request, or rejects it. */
  async #request<Result>(request: (broker: Broker) => Promise<Result>): Promise<Result | null> {
    const { running } = this.#world.node;
    if (running === null) return null;
    try {
      const result = await unlessHalted(request(running.broker), running.process.disk.halted);
      return result === HALTED ? null : result;
    } catch (thrown) {
      if (!(thrown instanceof SentinelError)) throw thrown;
      recordError(this.#world, thrown);
      return null;
    }
  }
}
