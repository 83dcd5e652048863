/** Makes and deletes topics, at whichever node takes the change. */
import { type ErrorCode, SentinelError } from "../../../src/base/errors.ts";
import type { BrokerApi } from "../../../src/broker/broker_api.ts";
import { GROUP_PARTITIONS, GROUP_TOPIC } from "../group_model.ts";
import { Violation } from "../observation.ts";
import { ClusterClient, LeaderSearch } from "./cluster_client.ts";
import type { ClusterWorld } from "./cluster_world.ts";
import { TopicHistory } from "./history.ts";
import { failureOf } from "./sequenced_producer.ts";

const STEP_MS = 2_000;
const PATIENCE_MS = 10_000;
/** Time for a change while things go wrong. */
const CHANGE_MS_MAX = 120_000;

export class TopicAdmin {
  readonly #client: ClusterClient;
  readonly #controller: LeaderSearch;
  /** Of all topics that were made. */
  readonly #ids = new Set<string>();
  readonly #former: TopicHistory[] = [];
  #deleted: string[] = [];
  #lastNumber = 0;

  constructor(world: ClusterWorld) {
    this.#client = new ClusterClient(world, "admin");
    this.#controller = new LeaderSearch(world.hosts, 0);
  }

  /** The topics with which the clients begin. */
  async begin(): Promise<void> {
    const { world } = this.#client;
    const { topics, groups, groupMembers } = world.configuration;
    if (groupMembers > 0) await this.#make(GROUP_TOPIC, GROUP_PARTITIONS);
    if (groups > 0) await this.#make("positions", 1);
    for (let at = 0; at < topics; at++) await this.#add(this.#newName());
  }

  async run(): Promise<void> {
    const { world, random } = this.#client;
    const { deleteOneIn, topics } = world.configuration;
    for (let turn = 0; !world.isEnding && deleteOneIn > 0; turn++) {
      await world.sleep(random.between(1, STEP_MS));
      const deletes = world.topics.length > 1 && random.chance(1, deleteOneIn);
      const name = random.chance(1, 2) ? this.#deleted.pop() ?? this.#newName() : this.#newName();
      if (!deletes && world.topics.length > topics) continue;
      if (!world.decides(`admin ${turn}`, deletes ? "deletes a topic" : `makes ${name}`)) continue;
      if (deletes) await this.#delete(random.pick(world.topics));
      else await this.#add(name);
    }
  }

  #newName(): string {
    return `topic.${this.#lastNumber++}`;
  }

  /** A new topic, which the clients use from now on. */
  async #add(name: string): Promise<void> {
    const { world, random } = this.#client;
    const partitions = random.between(1, world.configuration.partitionsMax);
    const topicId = await this.#make(name, partitions);
    const topic = new TopicHistory(name, topicId, partitions);
    const before = this.#former.filter((each) => each.name === name).flatMap((each) => each.partitions);
    for (const { partition, underWay } of before) {
      underWay.forEach((value) => topic.partitions[partition]?.sent.add(value));
    }
    world.topics.push(topic);
    world.probes.sometimes("a topic was made again under its old name", before.length > 0);
  }

  /** Resolves with the topic's id when a majority has it: then no older one of its name can take a record. */
  async #make(name: string, partitions: number): Promise<string> {
    const { world } = this.#client;
    const config = { "segment.bytes": String(world.configuration.segmentBytes), ...world.topicConfig };
    let topicId: string | undefined;
    await this.#change(`${name} cannot be made`, async (broker) => {
      await unless("topic_exists", broker.createTopic(name, { partitions, config }));
      topicId = broker.describeTopic(name)?.topicId;
    }, () => topicId !== undefined && !this.#ids.has(topicId) && world.isKnownToMost(name, topicId));
    this.#ids.add(topicId!);
    return topicId!;
  }

  async #delete(topic: TopicHistory): Promise<void> {
    const { world } = this.#client;
    const { name, topicId } = topic;
    world.topics.splice(world.topics.indexOf(topic), 1);
    let isDeleted = false;
    await this.#change(`${name} cannot be deleted`, async (broker) => {
      await unless("unknown_topic", broker.deleteTopic(name, topicId));
      isDeleted = true;
      // A CreateTopics request that timed out may arrive only now, and create a second topic with this name.
      const late = broker.describeTopic(name)?.topicId;
      if (late !== undefined && !this.#ids.has(late)) await unless("unknown_topic", broker.deleteTopic(name, late));
    }, () => isDeleted && world.isKnownToMost(name, null));
    this.#former.push(topic);
    this.#deleted.push(name);
    world.probes.sometimes("a topic was deleted");
  }

  /** Asks until it is so: an answer may be lost, and a node may be behind. */
  async #change(fault: string, work: (broker: BrokerApi) => Promise<void>, condition: () => boolean): Promise<void> {
    const { world } = this.#client;
    const endMs = world.nowMs + CHANGE_MS_MAX;
    let restartMs = world.nowMs + PATIENCE_MS;
    let lastFailure = "";
    while (!condition()) {
      if (world.violation !== null) throw world.violation;
      if (world.nowMs > endMs) throw new Violation("I52", `${fault}: ${lastFailure}`);
      // He does what the log of a node asks for whose disk has failed.
      if (world.nowMs > restartMs) {
        restartMs = world.nowMs + PATIENCE_MS;
        world.restartFailed();
      }
      const { host } = this.#controller;
      try {
        await this.#client.call(host, work);
      } catch (thrown) {
        lastFailure = `${host.name}: ${failureOf(thrown)}`;
        this.#controller.next();
      }
      await world.sleep(50);
    }
  }
}

/** What a change answers that was made before: the answer to it was lost. */
async function unless(code: ErrorCode, change: Promise<unknown>): Promise<void> {
  try {
    await change;
  } catch (thrown) {
    if (!(thrown instanceof SentinelError) || thrown.code !== code) throw thrown;
  }
}
