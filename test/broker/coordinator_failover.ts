/**
 * A broker whose internal topic gets another leader now and then, as a node of a cluster sees it: it loses its partitions
 * with or without what was not committed, and leads them again in a later epoch.
 */
import assert from "node:assert/strict";
import { setImmediate as nextPartition } from "node:timers/promises";
import { SentinelError } from "../../src/base/errors.ts";
import type { Settings } from "../../src/base/settings.ts";
import type { Broker } from "../../src/broker/broker.ts";
import type { CommitPolicy } from "../../src/cluster/commit_policy.ts";
import type { RuleOf } from "../../src/cluster/partition_store.ts";
import type { PartitionLog } from "../../src/storage/partition_log.ts";
import { ManualClock } from "../manual_clock.ts";
import { SeededRandom } from "../seeded_random.ts";
import { openBroker } from "./broker_fixture.ts";
import { FaultyDisk } from "../storage/faulty_disk.ts";

const TURNS_MAX = 10_000;

/** What is durable here is committed, whoever leads. */
class SwitchedRule implements CommitPolicy {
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

  handOverTo(): boolean {
    return false;
  }

  close(): void {}

  /** The new leader has what was not committed here, or it never got it. */
  lose(hasUncommitted: boolean): void {
    this.isLeader = false;
    this.epoch += 1;
    this.onLeadershipLost?.(new SentinelError("not_leader", "Node 2 leads now"));
    this.onRole?.();
    if (!hasUncommitted) this.#log.truncateFrom(this.#log.committedOffset);
  }

  /** A leader knows all that is committed. */
  async lead(): Promise<void> {
    while (this.#log.committedOffset < this.#log.endOffset) await nextPartition();
    this.epoch += 1;
    this.isLeader = true;
    this.onRole?.();
  }
}

export class MovingCoordinator implements AsyncDisposable {
  readonly broker: Broker;
  readonly clock: ManualClock;
  readonly random: SeededRandom;
  readonly #rules: readonly SwitchedRule[];
  /** Actors end what they do. */
  isOver = false;
  moves = 0;

  private constructor(broker: Broker, clock: ManualClock, random: SeededRandom, rules: readonly SwitchedRule[]) {
    this.broker = broker;
    this.clock = clock;
    this.random = random;
    this.#rules = rules;
  }

  static async open(seed: number, movingTopic: string, settings: Partial<Settings>): Promise<MovingCoordinator> {
    const random = new SeededRandom(seed);
    const rules: SwitchedRule[] = [];
    const ruleOf: RuleOf = (topic, _partition, log) => {
      if (topic !== movingTopic) return null;
      const rule = new SwitchedRule(log);
      rules.push(rule);
      return rule;
    };
    const clock = new ManualClock();
    const disk = new FaultyDisk();
    // Leaders change while records wait for their sync.
    disk.before = async ({ operation, path }) => {
      if (operation !== "sync" || !path.includes(movingTopic)) return;
      for (let turns = random.below(4); turns > 0; turns--) await nextPartition();
    };
    const { broker } = await openBroker({ ...settings, ruleOf }, disk, clock);
    return new MovingCoordinator(broker, clock, random, rules);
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

  /** For a few turns of the event loop, or until the end. */
  async pause(turnsMax: number): Promise<void> {
    for (let turns = this.random.below(turnsMax); turns >= 0 && !this.isOver; turns--) await nextPartition();
  }

  /** Runs actors while the coordinator moves. Then it is gone for good, and every actor must be answered without any time. */
  async run(actors: readonly (() => Promise<void>)[], turns: number): Promise<void> {
    const failures: unknown[] = [];
    let running = actors.length;
    for (const actor of actors) {
      actor().then(() => running -= 1, (thrown: unknown) => failures.push(thrown));
    }
    for (let turn = 0; turn < turns && failures.length === 0; turn++) {
      await nextPartition();
      if (this.random.below(3) === 0) this.clock.advance(this.random.below(1_000));
      if (this.random.below(40) === 0) await this.#move();
    }
    this.isOver = true;
    this.loseAll();
    for (let turn = 0; running > 0 && failures.length === 0; turn++) {
      assert.ok(turn < TURNS_MAX, `${running} actors wait for an answer`);
      await nextPartition();
    }
    if (failures.length > 0) throw failures[0];
  }

  loseAll(): void {
    for (const rule of this.#rules) if (rule.isLeader) rule.lose(this.random.below(2) === 0);
  }

  async leadAll(): Promise<void> {
    for (const rule of this.#rules) if (!rule.isLeader) await rule.lead();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.broker.close();
  }

  async #move(): Promise<void> {
    if (this.#rules.length === 0) return;
    const rule = this.random.pick(this.#rules);
    if (rule.isLeader) {
      this.moves += 1;
      rule.lose(this.random.below(2) === 0);
      // Sometimes the same node leads again before anybody has noticed, sometimes while it still reads its log.
      if (this.random.below(3) > 0) return;
    }
    await rule.lead();
  }
}
