/**
 * Groups that start with classic members and migrate to the consumer protocol (KIP-848) during faults, while members come
 * and go, topics change, and the offsets topic is compacted. Members check I64 to I66, and `finish` checks I67.
 */
import type { Settings } from "../../../../src/base/settings.ts";
import type { BrokerApi } from "../../../../src/broker/broker_api.ts";
import { OFFSETS_TOPIC } from "../../../../src/metadata/internal_topics.ts";
import { Violation } from "../../observation.ts";
import { ClusterClient } from "../cluster_client.ts";
import type { ClusterWorld } from "../cluster_world.ts";
import { failureOf } from "../sequenced_producer.ts";
import { ClassicMember } from "./classic_member.ts";
import { ConsumerMember } from "./consumer_member.ts";
import {
  CONSUMER_HEARTBEAT_MS,
  CONSUMER_SESSION_MS,
  CONSUMER_TOPICS,
  GROWING_TOPIC,
  type Member,
  RECREATED_TOPIC,
  type SimulatedGroup,
} from "./member.ts";
import { imbalanceOf } from "./ownership_model.ts";

export const CONSUMER_SETTINGS: Partial<Settings> = {
  groupConsumerSessionTimeoutMs: CONSUMER_SESSION_MS,
  groupConsumerHeartbeatIntervalMs: CONSUMER_HEARTBEAT_MS,
  groupConsumerAssignmentIntervalMs: CONSUMER_HEARTBEAT_MS / 2,
  compactionCheckMs: 300,
};
const COMPACT_OFTEN = { "segment.bytes": "2000", "min.cleanable.dirty.ratio": "0.01" };
const GROUPS = 2;
const APPLICATIONS = 3;
const PARTITIONS_MAX = 6;

export class ConsumerScenario {
  readonly #world: ClusterWorld;
  readonly #admin: ClusterClient;
  readonly #groups: SimulatedGroup[];
  #isFinished = false;

  constructor(world: ClusterWorld) {
    this.#world = world;
    this.#admin = new ClusterClient(world, "consumer admin", true);
    this.#groups = Array.from({ length: GROUPS }, (_, at) => (
      { groupId: `consumers${at}`, assignor: this.#admin.random.pick(["uniform", "range"]), members: new Set() }
    ));
  }

  /** Starts the members, which keep running through `finish`, and changes topics until the faults end. */
  async run(): Promise<void> {
    const { world, random } = this.#admin;
    for (const topic of CONSUMER_TOPICS) {
      await this.#administer((broker) => broker.createTopic(topic, { partitions: 2 }));
    }
    for (const group of this.#groups) {
      const upgradeMs = world.nowMs + random.below(world.configuration.durationMs / 2);
      for (let at = 0; at < APPLICATIONS; at++) {
        void world.guard(() => this.#runApplication(group, `${group.groupId}-app${at}`, upgradeMs));
      }
    }
    for (let step = 0; !world.isEnding; step++) {
      await world.sleep(random.between(1, 2_000));
      if (world.decides(`consumer admin ${step}`, "changes a topic")) {
        await this.#administer((broker) => this.#change(broker));
      }
    }
  }

  /** Call it after the faults have ended. */
  async finish(): Promise<void> {
    const world = this.#world;
    world.revive();
    await world.eventually("not all nodes are up", () => world.hosts.every(({ broker }) => broker?.isReady === true));
    const group = this.#admin.random.pick(this.#groups);
    // The first newcomer converts the group if it is still classic.
    this.#addMember(group, "first newcomer");
    await this.#settle(group);

    const newcomer = this.#addMember(group, "second newcomer");
    await world.eventually("a new member cannot join", () => newcomer.lastBeatMs >= 0);
    await this.#heartbeats(group, 3);
    const imbalance = this.#imbalanceOf(group);
    if (imbalance !== null) throw new Violation("I67", `three heartbeats after a member joined, ${imbalance}`);

    await this.#settle(group);
    const assignment = (): string =>
      [...group.members].map(({ name, owned }) => `${name}: ${[...owned].sort()}`).join("; ");
    const before = assignment();
    const coordinator = world.hosts.find(({ broker, nodeId }) =>
      broker!.groups.coordinatorOf(group.groupId) === nodeId
    );
    coordinator?.kill();
    coordinator?.start();
    await this.#heartbeats(group, 3);
    if (assignment() !== before) throw new Violation("I67", `a failover changed ${before} to ${assignment()}`);
    this.#isFinished = true;
  }

  /** Restarts one application again and again. After `upgradeMs` it mostly uses the consumer protocol. */
  async #runApplication(group: SimulatedGroup, name: string, upgradeMs: number): Promise<void> {
    const world = this.#world;
    for (let run = 0; !world.isEnding; run++) {
      const client = new ClusterClient(world, `${name}.${run}`, false);
      const { random } = client;
      await world.sleep(random.below(500));
      if (world.isEnding || !world.decides(client.name, "a group member starts")) continue;
      const instanceId = random.chance(1, 3) ? name : null;
      // Applications that share an instance id by mistake must exclude each other. Classic ones cannot (KIP-345).
      const member = world.nowMs > upgradeMs && random.chance(3, 4)
        ? new ConsumerMember(client, group, random.chance(1, 4) ? "shared" : instanceId)
        : new ClassicMember(client, group, instanceId);
      const endMs = world.nowMs + random.between(500, 5_000);
      await member.run(() => world.isEnding ? this.#isFinished : world.nowMs > endMs);
    }
  }

  #addMember(group: SimulatedGroup, name: string): Member {
    const member = new ConsumerMember(new ClusterClient(this.#world, name, false), group, null);
    void this.#world.guard(() => member.run(() => this.#isFinished));
    return member;
  }

  async #administer(change: (broker: BrokerApi) => Promise<unknown>): Promise<void> {
    const { world, random } = this.#admin;
    await this.#admin.call(random.pick(world.hosts), change).catch(failureOf);
  }

  async #change(broker: BrokerApi): Promise<unknown> {
    const missing = CONSUMER_TOPICS.find((topic) => broker.describeTopic(topic) === null);
    if (missing !== undefined) return await broker.createTopic(missing, { partitions: 2 });
    const offsets = broker.describeTopic(OFFSETS_TOPIC);
    if (offsets !== null && offsets.config["segment.bytes"] !== COMPACT_OFTEN["segment.bytes"]) {
      return await broker.alterTopic(OFFSETS_TOPIC, { config: COMPACT_OFTEN });
    }
    const partitions = broker.describeTopic(GROWING_TOPIC)!.partitions.length + 1;
    if (partitions <= PARTITIONS_MAX && this.#admin.random.chance(1, 2)) {
      return await broker.alterTopic(GROWING_TOPIC, { partitions });
    }
    await broker.deleteTopic(RECREATED_TOPIC);
    return await broker.createTopic(RECREATED_TOPIC, { partitions: 3 });
  }

  /** Waits until the sessions of departed members have expired, and every member has its target. */
  async #settle(group: SimulatedGroup): Promise<void> {
    const world = this.#world;
    let problem = "";
    await world.eventually(() => `${group.groupId} does not settle: ${problem}`, async () => {
      await this.#heartbeats(group, 1);
      const described = await world.hosts[0]!.broker?.routed.groups.describe(group.groupId).catch(() => null);
      if (typeof described === "string" || described?.type !== "consumer") problem = "it is not a consumer group";
      else if (described.members.length !== group.members.size) problem = `it has ${described.members.length} members`;
      else problem = described.state === "Stable" ? this.#imbalanceOf(group) ?? "" : `it is ${described.state}`;
      return problem === "";
    });
    await this.#heartbeats(group, 1);
  }

  /** Waits for rounds in each of which every member starts and completes a heartbeat. */
  async #heartbeats({ members }: SimulatedGroup, rounds: number): Promise<void> {
    const world = this.#world;
    for (let round = 0; round < rounds; round++) {
      const startMs = world.nowMs;
      const late = (): Member | undefined => [...members].find(({ lastBeatMs }) => lastBeatMs <= startMs);
      await world.eventually(() => `${late()?.name} completes no heartbeat`, () => late() === undefined);
    }
  }

  #imbalanceOf({ members, assignor }: SimulatedGroup): string | null {
    const broker = this.#world.hosts[0]!.broker!;
    const existing = (names: readonly string[]) => names.flatMap((name) => broker.describeTopic(name) ?? []);
    const settled = [...members].map(({ name, owned, topics }) => (
      { name, owned, topicIds: new Set(existing(topics).map(({ topicId }) => topicId)) }
    ));
    const counts = new Map(existing(CONSUMER_TOPICS).map(({ topicId, partitions }) => [topicId, partitions.length]));
    return imbalanceOf(settled, counts, assignor);
  }
}
