/**
 * Simulates coordinator failover on a single broker. The broker repeatedly loses leadership of an internal topic's
 * partitions, keeping or losing their uncommitted records, and regains it in a later epoch.
 */
import assert from "node:assert/strict";
import { setImmediate as nextTick } from "node:timers/promises";
import { SentinelError } from "../../src/base/errors.ts";
import type { Settings } from "../../src/base/settings.ts";
import type { Broker } from "../../src/broker/broker.ts";
import type { CommitPolicy } from "../../src/cluster/commit_policy.ts";
import type { CommitPolicyFactory } from "../../src/cluster/partition_store.ts";
import type { PartitionLog } from "../../src/storage/partition_log.ts";
import { ManualClock } from "../manual_clock.ts";
import { SeededRandom } from "../seeded_random.ts";
import { openBroker } from "./broker_fixture.ts";
import { FaultyDisk } from "../storage/faulty_disk.ts";

const TICKS_MAX = 10_000;

/** A commit policy whose leadership the test controls. Durable records count as committed, regardless of the leader. */
class ManualCommitPolicy implements CommitPolicy {
  epoch = 0;
  isLeader = true;
  onRole: (() => void) | null = null;
  onLeadershipLost: ((error: SentinelError) => void) | null = null;
  readonly #log: PartitionLog;

  constructor(log: PartitionLog) {
    this.#log = log;
    this.logAdvanced();
  }

  get leader(): number {
    return this.isLeader ? 1 : 2;
  }

  get acceptsAppends(): boolean {
    return this.isLeader;
  }

  logAdvanced(): void {
    this.#log.commitTo(this.#log.durableOffset);
  }

  onWriteRejected(): void {
    this.#log.truncateFrom(this.#log.writtenOffset);
  }

  transferLeadershipTo(): boolean {
    return false;
  }

  close(): void {}

  /** Steps down. `hasUncommitted` specifies whether the new leader has this node's uncommitted records. */
  lose(hasUncommitted: boolean): void {
    this.isLeader = false;
    this.epoch += 1;
    this.onLeadershipLost?.(new SentinelError("not_leader", "Node 2 is now the leader"));
    this.onRole?.();
    if (!hasUncommitted) this.#log.truncateFrom(this.#log.committedOffset);
  }

  /** Becomes leader once the entire log is committed, as a newly elected leader would. */
  async lead(): Promise<void> {
    while (this.#log.committedOffset < this.#log.endOffset) await nextTick();
    this.epoch += 1;
    this.isLeader = true;
    this.onRole?.();
  }
}

export class FailoverCoordinator implements AsyncDisposable {
  readonly broker: Broker;
  readonly clock: ManualClock;
  readonly random: SeededRandom;
  readonly #policies: readonly ManualCommitPolicy[];
  /** Tells the actors to stop. */
  isOver = false;
  moves = 0;

  private constructor(
    broker: Broker,
    clock: ManualClock,
    random: SeededRandom,
    policies: readonly ManualCommitPolicy[],
  ) {
    this.broker = broker;
    this.clock = clock;
    this.random = random;
    this.#policies = policies;
  }

  static async open(seed: number, internalTopic: string, settings: Partial<Settings>): Promise<FailoverCoordinator> {
    const random = new SeededRandom(seed);
    const policies: ManualCommitPolicy[] = [];
    const commitPolicyOf: CommitPolicyFactory = (topic, _partition, log) => {
      if (topic !== internalTopic) return null;
      const policy = new ManualCommitPolicy(log);
      policies.push(policy);
      return policy;
    };
    const clock = new ManualClock();
    const disk = new FaultyDisk();
    // Delay syncs, so that leadership changes while records are waiting to become durable.
    disk.before = async ({ operation, path }) => {
      if (operation !== "sync" || !path.includes(internalTopic)) return;
      for (let ticks = random.below(4); ticks > 0; ticks--) await nextTick();
    };
    const { broker } = await openBroker({ ...settings, commitPolicyOf }, disk, clock);
    return new FailoverCoordinator(broker, clock, random, policies);
  }

  coordinator(): Broker {
    return this.broker;
  }

  leader(): Broker {
    return this.broker;
  }

  isExpected({ code }: SentinelError): boolean {
    return code === "not_coordinator";
  }

  /** Waits a random number of event-loop ticks, or until the run ends. */
  async pause(ticksMax: number): Promise<void> {
    for (let ticks = this.random.below(ticksMax); ticks >= 0 && !this.isOver; ticks--) await nextTick();
  }

  /**
   * Runs the actors during random failovers, then gives up leadership permanently. Every pending request must then
   * complete without the clock advancing.
   */
  async run(actors: readonly (() => Promise<void>)[], ticks: number): Promise<void> {
    const failures: unknown[] = [];
    let running = actors.length;
    for (const actor of actors) {
      actor().then(() => running -= 1, (thrown: unknown) => failures.push(thrown));
    }
    for (let tick = 0; tick < ticks && failures.length === 0; tick++) {
      await nextTick();
      if (this.random.below(3) === 0) this.clock.advance(this.random.below(1_000));
      if (this.random.below(40) === 0) await this.#changeLeader();
    }
    this.isOver = true;
    this.loseAll();
    for (let tick = 0; running > 0 && failures.length === 0; tick++) {
      assert.ok(tick < TICKS_MAX, `${running} actors are still waiting for a response`);
      await nextTick();
    }
    if (failures.length > 0) throw failures[0];
  }

  loseAll(): void {
    for (const policy of this.#policies) if (policy.isLeader) policy.lose(this.random.below(2) === 0);
  }

  async leadAll(): Promise<void> {
    for (const policy of this.#policies) if (!policy.isLeader) await policy.lead();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.broker.close();
  }

  async #changeLeader(): Promise<void> {
    if (this.#policies.length === 0) return;
    const policy = this.random.pick(this.#policies);
    if (policy.isLeader) {
      this.moves += 1;
      policy.lose(this.random.below(2) === 0);
      // Sometimes regain leadership immediately: before any client notices, or while the log is still loading.
      if (this.random.below(3) > 0) return;
    }
    await policy.lead();
  }
}
